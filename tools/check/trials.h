/* trials.h - loomcache-check: a plugin is held to the rules of its kind, on the node's own store
 * and executor.  Each trial runs in a process of its own, so that a crash or a loop is a result.
 */
#ifndef TOOLS_CHECK_TRIALS_H
#define TOOLS_CHECK_TRIALS_H

#include "core/store/store.h"

#define TRIAL_NOW_MS 1700000000000ull

struct subject {
    const struct plugin *plugin;
    const struct option_setting *settings;
    size_t n_settings;
    uint64_t n_steps; /* of a trial that is made of random ones */
};

struct trial {
    const char *title;
    /* Not 0: the sentence says what is wrong.  With 0 it may say what was measured. */
    int (*run)(const struct subject *subject, struct error *said);
    bool is_quick; /* what a node runs before a swap */
};

/* Each up to a zeroed row. */
extern const struct trial trials_of_policy[], trials_of_commands[], trials_of_instance[];
extern const struct trial trials_of_values[], trials_of_node_wide[];

/* trial_store - one partition; the subject is its policy, if it is one.  policy: of
 * those that ship, where the subject is none or is not wanted.  NULL with a sentence. */
struct store *trial_store(const struct subject *subject, const char *policy, uint64_t max_items,
                          uint64_t seed, struct error *error);

#endif
