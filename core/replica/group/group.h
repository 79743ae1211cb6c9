/* group.h - the inside of a group, for the files of this room that propose and apply. */
#ifndef CORE_REPLICA_GROUP_GROUP_H
#define CORE_REPLICA_GROUP_GROUP_H

#include "core/replica/replica_private.h"

struct entry *entry_new(void);
void entry_free(struct entry *entry);

/* All with the group's lock held. */
void group_push(struct group *group, struct entry *entry);
/* group_stamp - the time stamp of the next entry: now, but never behind the one before. */
uint64_t group_stamp(struct group *group, uint64_t now_ms);
/* group_stamp_peek - the time for a read: not behind the newest entry either. */
static inline uint64_t group_stamp_peek(const struct group *group, uint64_t now_ms)
{
    return now_ms > group->stamp_ms ? now_ms : group->stamp_ms;
}
/* group_submit - propose a payload to the engine; *ret is the frame for the log. */
int group_submit(struct group *group, struct slice payload, struct log_frame *ret);
/* group_commit - everything up to index is safe: what the engine says is committed. */
void group_commit(struct group *group, uint64_t index);
/* group_keep_keys - what the buffer holds so far are keys that leave: the entry needs them again
 * when it is applied.  group_restore_keys - it will not be: victims are given back. */
bool group_keep_keys(struct group *group, struct entry *entry);
void group_restore_keys(struct group *group, const struct entry *entry);
/* group_release - the entry is in flight no more: what was set aside for it is free again. */
void group_release(struct group *group, struct entry *entry);
/* group_void - an entry that will hardly be applied: victims are given back.
 * group_put_back - one that will not be: its requests are the caller's. */
void group_void(struct group *group, struct entry *entry);
struct request *group_put_back(struct group *group, struct entry *entry);
/* group_propose_locked - one entry of these requests.  Returns those that could not be proposed
 * now, or here; in a cluster. */
struct request *group_propose_locked(struct submit_queue *queue, struct group *group,
                                     struct request *requests, uint64_t now_ms);
/* group_apply - an entry with its requests, done to the store; they go to their submit queues. */
void group_apply(struct submit_queue *queue, struct group *group, struct entry *entry);
/* group_commit_at_once - where sync does not wait for the disk. */
void group_commit_at_once(struct group *group, uint64_t index);
/* group_name_key - append a key that leaves to the group's buffer; arg: see group.c. */
struct leaving {
    struct group *group;
    struct entry *entry;
    enum record_kind kind;
};
void group_name_key(void *arg, const struct loom_key *key);
/* group_refuse - the request is done: it is answered why not.  LOOM_E_NOSPACE, LOOM_E_NOMEM. */
void group_refuse(struct submit_queue *queue, struct request *request, int rc);
uint64_t group_now_ms(void); /* the engine's clock */

/* multi_group_apply - entry is next in its queue.  true: it has run, here or elsewhere, and may
 * go. */
bool multi_group_apply(struct submit_queue *queue, struct entry *entry, struct group_set *more);

#endif
