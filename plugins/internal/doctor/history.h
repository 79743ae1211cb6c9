/* The history is a short list of the events that explain a node's state: its starts and crashes,
 * its findings, its elections and the changes of its settings.
 *
 * When the list is full, it drops the oldest event of the most frequent kind, so a flood of one
 * kind displaces no other. The file `history` and the answer to a survey have one line for each
 * event, the oldest first:
 *
 *     UNIX_MS LEVEL KIND TEXT
 *
 * Thread: any. No other lock is taken while that of the history is held. */
#ifndef PLUGINS_INTERNAL_DOCTOR_HISTORY_H
#define PLUGINS_INTERNAL_DOCTOR_HISTORY_H

#include <pthread.h>

#include "core/server/survey.h"
#include "plugins/internal/doctor/api.h"

#define HISTORY_EVENTS_MAX 100u
#define HISTORY_KIND_BYTES 32u
#define HISTORY_TEXT_BYTES 240u /* A longer text is truncated. */

struct doctor_event {
    uint64_t unix_ms;
    enum finding_level level;
    char kind[HISTORY_KIND_BYTES], text[HISTORY_TEXT_BYTES];
};

struct doctor_history {
    int fd;               /* The file, or -1. */
    bool is_open;         /* Atomic. */
    pthread_mutex_t lock; /* This lock protects the members below. */
    bool is_saved;
    size_t n;
    struct doctor_event events[HISTORY_EVENTS_MAX];
};

/* doctor_history_open() loads the events of the previous runs from `dir`, unless that is "". It
 * records a crash if the last run did not stop cleanly, and then the start. Earlier events are
 * ignored, because they only repeat the configuration. doctor_history_save() writes the file if
 * there are new events, and doctor_history_close() records a clean stop. All three wait for the
 * disk, and need one thread at a time. */
void doctor_history_open(struct doctor_history *history, const char *dir);
void doctor_history_save(struct doctor_history *history);
void doctor_history_close(struct doctor_history *history);

/* doctor_history_add() copies an event. `kind` is one word. */
void doctor_history_add(struct doctor_history *history, enum finding_level level, const char *kind,
                        const char *text);
/* doctor_history_count_crashes() returns the number of crashes that starts after since_unix_ms
 * found. */
uint32_t doctor_history_count_crashes(struct doctor_history *history, uint64_t since_unix_ms);

/* doctor_history_write() appends the events as lines. doctor_history_reply() merges such answers of
 * the members into the reply of LOOM.HISTORY. */
void doctor_history_write(struct doctor_history *history, struct text *ret);
void doctor_history_reply(struct call *call, const struct survey *survey);

#endif
