/* This header is shared by standalone.c and multi_group.c.
 *
 * Thread: The caller holds the groups' locks unless stated otherwise. */
#ifndef PLUGINS_WAL_REPLICA_SEQUENCER_STANDALONE_H
#define PLUGINS_WAL_REPLICA_SEQUENCER_STANDALONE_H

#include "plugins/wal/replica/group/group.h"

/* standalone_frame() assigns the group's next index and returns the WAL frame for the group's
 * buffer. The term is fixed at startup. */
static inline struct wal_frame standalone_frame(struct group *group)
{
    return (struct wal_frame){.kind = WAL_ENTRY,
                              .type = RAFT_COMMAND,
                              .group = group->index,
                              .index = ++group->last_index,
                              .term = group->applied_term,
                              .payload = slice_of(group->buffer.at, group->buffer.bytes)};
}

/* standalone_push() queues an entry after its frame has been appended to the WAL between the
 * positions `before` and `position`. */
static inline void standalone_push(struct group *group, struct entry *entry, uint64_t before,
                                   uint64_t position)
{
    entry->index = group->last_index;
    entry->before = before;
    entry->position = position;
    group_push(group, entry);
    if (position <= wal_stored_position(group->replica->log)) group->commit = entry->index;
}

/* multi_group_propose() proposes a request that spans several groups. It takes the groups' locks
 * itself. */
void multi_group_propose(struct submit_queue *queue, struct request *request,
                         const struct group_set *groups, uint64_t now_ms);
/* multi_group_apply() processes a multi-group entry at the head of its queue. It returns true if
 * the command has run, on this thread or another, so that the entry may be removed. */
bool multi_group_apply(struct submit_queue *queue, struct entry *entry, struct group_set *more);

#endif
