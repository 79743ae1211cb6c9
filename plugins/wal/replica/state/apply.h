/* apply.h - what the log says, done to the store.  Thread: the one that holds the group's lock, or
 * recovers the group. */
#ifndef PLUGINS_WAL_REPLICA_STATE_APPLY_H
#define PLUGINS_WAL_REPLICA_STATE_APPLY_H

#include "plugins/wal/replica/state/delivery.h"

/* apply_request - dedup: its group's; NULL for a read, or a command over several groups. */
void apply_request(struct submit_queue *queue, struct request *request, struct request_dedup *dedup,
                   uint64_t stamp_ms);
void apply_keys(struct replica *r, const struct record_buffer *keys, uint64_t stamp_ms);

/* apply_takes_read - may this read stand in the log, for every member to keep its reply?  Not what
 * goes over all keys, nor a script: it is cheaper that the change behind it waits. */
static inline bool apply_takes_read(const struct command *command)
{
    return (command->flags & COMMAND_READ) && command->first_key > 0 &&
           !(command->flags & (COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS | COMMAND_SUBCOMMANDS));
}

/* An applier applies entries from their bytes: at a follower, and in a recovery. */
struct applier *applier_open(struct store *store, struct error *error);
void applier_close(struct applier *applier);
/* applier_set_group - the entries that follow are this group's.  confined: as in a cluster, a
 * command without keys (FLUSHALL) is about the group's partitions only. */
void applier_set_group(struct applier *applier, struct group *group, bool confined);
int applier_run(struct applier *applier, struct slice payload, uint64_t *ret_stamp_ms,
                uint64_t *ret_n, struct error *error);
/* applier_check - whether applier_run() could do it, whatever the store holds.  LOOM_E_CORRUPT.
 * The values that it will need are asked for. */
int applier_check(struct applier *applier, struct slice payload, struct error *error);
/* applier_describe - for people: the first command of each name in an entry, and its key. */
void applier_describe(struct applier *applier, struct slice payload, char *ret, size_t room);

#endif
