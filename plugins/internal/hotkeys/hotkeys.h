/* This header is shared by the files of the hotkeys module.
 *
 * Both commands are surveys (core/server/survey.h). A question begins with HOTKEYS_FORMAT and an
 * enum question_kind, in one byte each. An answer begins with HOTKEYS_FORMAT. A node that does not
 * understand a question gives an empty answer. */
#ifndef PLUGINS_INTERNAL_HOTKEYS_HOTKEYS_H
#define PLUGINS_INTERNAL_HOTKEYS_HOTKEYS_H

#include "core/server/survey.h"
#include "plugins/internal/hotkeys/measurement.h"
#include "plugins/internal/hotkeys/rows.h"
#include "plugins/internal/hotkeys/sizes.h"
#include "plugins/internal/hotkeys/traffic.h"

#define HOTKEYS_FORMAT 1u

enum question_kind {
    ASK_TOP,
    /* The remaining kinds are for HOTKEYS. START and RESET first check that no node is
     * measuring. */
    ASK_MAY_START,
    ASK_START,
    ASK_STOP,
    ASK_GET,
    ASK_MAY_RESET,
    ASK_RESET
};

struct hotkeys_config {
    bool sketches;
    uint32_t half_life_ms;
    const char *separators;
    uint32_t prefix_depth;
};

struct hotkeys {
    struct prefix_rule rule;
    uint32_t half_life_ms;
    /* This lock serializes the use of `traffic` and `sizes`. Its holder waits for partitions, so
     * take it with stall_lock(). */
    pthread_mutex_t lock;
    struct traffic *traffic; /* Both are NULL if hotkeys.sketches is off. */
    struct sizes *sizes;
    struct measurer measurer;
};

extern const struct module hotkeys_module;
extern const struct command command_defs_top[], command_defs_hotkeys[];

static inline struct hotkeys *hotkeys_of(const struct server *server)
{
    return module_state(server, &hotkeys_module);
}

/* hotkeys_input() describes the node for the scan. It runs on an I/O thread. */
struct sizes_input hotkeys_input(struct server *server);
/* top_answer() and hotkeys_answer() answer the rest of a question, after the format byte of the
 * answer has been written. */
void top_answer(struct server *server, struct unpack *question, struct text *answer);
void hotkeys_answer(struct server *server, enum question_kind kind, struct unpack *question,
                    struct text *answer);
/* hotkeys_open_answer() returns NULL and positions *ret after the format byte, or returns the
 * reason why the node's answer cannot be used. */
const char *hotkeys_open_answer(const struct survey_answer *answer, struct unpack *ret);

#endif
