/* These functions apply log entries to a group: to its keys (records/redo.h), and to the state that
 * the group keeps besides them. Followers and recovery use them. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_APPLY_H
#define PLUGINS_INTERNAL_WAL_STATE_APPLY_H

#include "plugins/internal/wal/state/node.h"

struct applied {
    uint64_t timestamp_ms, n_records;
    uint32_t mismatches;     /* As in struct redo. It is 0 unless this replica has diverged. */
    struct loom_slice notes; /* These are borrowed from the payload. */
};

/* apply_log_entry() applies the records of one entry, but not its notes. If group_only is true, as
 * in a cluster, the entry may change only the partitions of that group.
 * Errors: LOOM_E_CORRUPT, LOOM_E_NOMEM, or LOOM_E_CONFIG if the entry needs other plugins or
 * settings. The entry may then be partly applied.
 * Thread: the group's worker (write/worker.h) without the group's lock, or recovery. */
int apply_log_entry(struct group *group, bool group_only, struct loom_slice payload,
                    struct applied *ret, struct error *error);

/* apply_notes() keeps the replies in the notes of a committed entry. If with_events is true, it
 * also publishes the keyspace events. The caller holds the group's lock or is recovering the
 * group. */
void apply_notes(struct group *group, struct loom_slice notes, bool with_events);

/* apply_check() checks the framing of a payload, and returns LOOM_E_CORRUPT if it is invalid. It
 * returns LOOM_E_CONFIG if the payload holds a value that no loaded type can read. */
int apply_check(struct loom_slice payload, struct error *error);

/* apply_describe() writes a summary of an entry for people. It lists the first record of each kind
 * with its key. */
void apply_describe(struct loom_slice payload, char *ret, size_t capacity);

#endif
