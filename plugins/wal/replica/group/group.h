/* group.h - a group's entries, from their proposal until they are applied. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_GROUP_H
#define PLUGINS_WAL_REPLICA_GROUP_GROUP_H

#include "plugins/wal/replica/state/apply.h"

/* A command over several groups: one entry in each; it runs when it is next in all of them. */
struct multi_group {
    struct request *request;
    struct group_set groups;
    uint32_t n_groups;
    uint32_t n_arrived, n_left; /* atomic: groups that wait for it; groups that hold it */
    uint32_t done;              /* atomic */
    uint64_t stamp_ms, allowance_bytes;
    struct logged_reservation reservation;
};

/* Requests that one log entry carries; or, index 0, reads that come after the entry before. */
struct entry {
    struct entry *next;
    uint64_t index, position; /* of the log, after it */
    uint64_t before;          /* a position of the log not after its begin */
    uint64_t term;            /* in a cluster: another leader's entry may take its index */
    uint64_t stamp_ms, allowance_bytes;
    struct request *requests;
    struct multi_group *multi_group;
    uint32_t n_swaps; /* its part of swaps_under_way */
    struct epochs epochs;
    bool arrived; /* at its multi_group: counted already */
    struct logged_reservation reservation;
    uint32_t n_keys;           /* keys that leave: victims, expired */
    struct record_buffer keys; /* those, as a payload of their own, for applying */
};

/* ---- entry.c --------------------------------------------------------------------------------- */

struct entry *entry_new(void);
void entry_free(struct entry *entry);

/* All with the group's lock held. */
void group_push(struct group *group, struct entry *entry);
/* group_keep_keys - what the buffer holds so far are keys that leave: the entry needs them again
 * when it is applied.  group_restore_keys - it will not be: victims are given back. */
bool group_keep_keys(struct group *group, struct entry *entry);
void group_restore_keys(struct group *group, const struct entry *entry);
/* group_release - the entry is in flight no more: what was set aside for it is free again. */
void group_release(struct group *group, struct entry *entry);
/* group_put_back - an entry that will not be applied as it is: victims are given back, it is freed,
 * its requests are the caller's. */
struct request *group_put_back(struct group *group, struct entry *entry);
/* group_apply - an entry with its requests, done to the store; they go to their submit queues. */
void group_apply(struct submit_queue *queue, struct group *group, struct entry *entry);
/* group_applied - that, or an entry from its bytes, has been done up to this index. */
static inline void group_applied(struct group *group, uint64_t index)
{
    METRIC_SET(group->applied, index);
    METRIC_ADD(group->n_entries, 1);
    __atomic_fetch_add(&group->replica->entries_since_snapshot, 1, __ATOMIC_RELAXED);
}
/* group_name_key - append a key that leaves to the group's buffer; arg is one of these. */
struct leaving {
    struct group *group;
    struct entry *entry;
    enum record_kind kind;
};
void group_name_key(void *arg, const struct loom_key *key);

/* ---- group.c: with the group's lock held ----------------------------------------------------- */

/* group_propose - one entry of these requests.  Returns those that could not be proposed
 * now, or here; in a cluster. */
struct request *group_propose(struct submit_queue *queue, struct group *group,
                              struct request *requests, uint64_t now_ms);
/* group_refuse - the request is done: it is answered why not.  LOOM_E_NOSPACE, LOOM_E_NOMEM. */
void group_refuse(struct submit_queue *queue, struct request *request, int rc);
/* group_propose_keys - an entry of nothing but the keys that leave, which the buffer holds. */
void group_propose_keys(struct group *group, struct entry *entry);
/* group_advance_and_unlock - what is durable is committed and applied. */
void group_advance_and_unlock(struct submit_queue *queue, struct group *group);

/* group_advance - the same over these groups and those that wait for them; takes their locks. */
void group_advance(struct submit_queue *queue, struct group_set set);

#endif
