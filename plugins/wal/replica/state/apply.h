/* These functions apply log entries to the store.
 *
 * Thread: The caller holds the group's lock or is recovering the group. */
#ifndef PLUGINS_WAL_REPLICA_STATE_APPLY_H
#define PLUGINS_WAL_REPLICA_STATE_APPLY_H

#include "plugins/wal/replica/state/delivery.h"

/* apply_request() executes a request and stores the reply in it. dedup is the LOOM.ONCE table of
 * the request's group. It is NULL for a read and for a command that spans several groups. */
void apply_request(struct submit_queue *queue, struct request *request, struct request_dedup *dedup,
                   uint64_t timestamp_ms);
/* apply_keys() applies the eviction and expiry records in keys. It increments x->n_nomem if
 * memory is exhausted. */
void apply_keys(struct executor *x, const struct record_buffer *keys, uint64_t timestamp_ms);

/* apply_takes_read() returns true if a read command may be logged, so that every member keeps its
 * reply. Scripts and commands that scan all keys are excluded. For them it is cheaper to delay the
 * client's next write until the read has its reply. */
static inline bool apply_takes_read(const struct command *command)
{
    return (command->flags & COMMAND_READ) && command->first_key > 0 &&
           !(command->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS | COMMAND_SUBCOMMANDS));
}

/* An applier applies entries from their encoded payloads. Followers and recovery use it. */
struct applier *applier_open(struct store *store, struct error *error);
void applier_close(struct applier *applier);
/* applier_set_group() selects the group to which the following entries belong. If group_only is
 * true, as in a cluster, a command without keys (FLUSHALL) affects only that group's partitions. */
void applier_set_group(struct applier *applier, struct group *group, bool group_only);
/* applier_run() applies one entry. It stores the entry's timestamp in *ret_timestamp_ms and adds
 * the number of applied records to *ret_n. */
int applier_run(struct applier *applier, struct slice payload, uint64_t *ret_timestamp_ms,
                uint64_t *ret_n, struct error *error);
/* applier_check() checks that applier_run() could apply the payload, regardless of the store's
 * contents, and returns LOOM_E_CORRUPT if not. It also starts to prefetch the values that the entry
 * will need. */
int applier_check(struct applier *applier, struct slice payload, struct error *error);
/* applier_describe() writes a human-readable summary of an entry. It lists the first occurrence of
 * each command with its key. */
void applier_describe(struct applier *applier, struct slice payload, char *ret, size_t capacity);

#endif
