/* standalone.h - between standalone.c and multi_group.c.  Thread: under the groups' locks, unless
 * said. */
#ifndef PLUGINS_WAL_REPLICA_SEQUENCER_STANDALONE_H
#define PLUGINS_WAL_REPLICA_SEQUENCER_STANDALONE_H

#include "plugins/wal/replica/group/group.h"

/* standalone_frame - the group's buffer as its next entry.  The term is that of this start. */
static inline struct log_frame standalone_frame(struct group *group)
{
    return (struct log_frame){.kind = LOG_ENTRY,
                              .type = ADAPTER_COMMAND,
                              .group = group->index,
                              .index = ++group->last_index,
                              .term = group->applied_term,
                              .payload = slice_of(group->buffer.at, group->buffer.bytes)};
}

/* standalone_push - the log has taken that frame, between these positions. */
static inline void standalone_push(struct group *group, struct entry *entry, uint64_t before,
                                   uint64_t position)
{
    entry->index = group->last_index;
    entry->before = before;
    entry->position = position;
    group_push(group, entry);
    if (METRIC_READ(group->replica->sync) != LOG_SYNC_ALWAYS) group->commit = entry->index;
}

/* multi_group_propose - takes the groups' locks itself. */
void multi_group_propose(struct submit_queue *queue, struct request *request,
                         const struct group_set *groups, uint64_t now_ms);
/* multi_group_apply - entry is next in its queue.  true: it has run, here or elsewhere, and may
 * go. */
bool multi_group_apply(struct submit_queue *queue, struct entry *entry, struct group_set *more);

#endif
