/* group.h - a group's entries, from their proposal until they are applied. */
#ifndef CORE_REPLICA_GROUP_GROUP_H
#define CORE_REPLICA_GROUP_GROUP_H

#include "core/replica/state/apply.h"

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
    uint64_t since_ms;        /* in a cluster: when it was proposed, boot time */
    uint64_t stamp_ms, allowance_bytes;
    struct request *requests;
    struct multi_group *multi_group;
    uint32_t n_swaps; /* its part of swaps_under_way */
    struct epochs epochs;
    bool arrived; /* at its multi_group: counted already */
    bool voided;  /* in a cluster: another leader's entry has its place in the log, so far */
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
/* group_void - an entry that will hardly be applied: victims are given back.
 * group_put_back - one that will not be: its requests are the caller's. */
void group_void(struct group *group, struct entry *entry);
struct request *group_put_back(struct group *group, struct entry *entry);
/* group_apply - an entry with its requests, done to the store; they go to their submit queues. */
void group_apply(struct submit_queue *queue, struct group *group, struct entry *entry);
/* group_name_key - append a key that leaves to the group's buffer; arg is one of these. */
struct leaving {
    struct group *group;
    struct entry *entry;
    enum record_kind kind;
};
void group_name_key(void *arg, const struct loom_key *key);
/* multi_group_apply - entry is next in its queue.  true: it has run, here or elsewhere, and may
 * go. */
bool multi_group_apply(struct submit_queue *queue, struct entry *entry, struct group_set *more);

/* group_has_waiters - does a client wait for anything that was proposed here? */
bool group_has_waiters(const struct group *group);

/* ---- group.c: with the group's lock held ----------------------------------------------------- */

/* group_submit - propose the group's buffer to the engine; *ret is the frame for the log. */
int group_submit(struct group *group, struct log_frame *ret);
/* group_commit - everything up to index is safe: what the engine says is committed. */
void group_commit(struct group *group, uint64_t index);
/* group_commit_at_once - where sync does not wait for the disk. */
void group_commit_at_once(struct group *group, uint64_t index);
/* group_propose_locked - one entry of these requests.  Returns those that could not be proposed
 * now, or here; in a cluster. */
struct request *group_propose_locked(struct submit_queue *queue, struct group *group,
                                     struct request *requests, uint64_t now_ms);
/* group_refuse - the request is done: it is answered why not.  LOOM_E_NOSPACE, LOOM_E_NOMEM. */
void group_refuse(struct submit_queue *queue, struct request *request, int rc);
/* group_propose_keys - an entry of nothing but the keys that leave, which the buffer holds. */
void group_propose_keys(struct group *group, struct entry *entry);
/* group_advance_and_unlock - what is durable is committed and applied. */
void group_advance_and_unlock(struct submit_queue *queue, struct group *group);

/* These take the locks themselves. */
/* group_propose - one entry of these requests (all of one group).  Takes the group's lock. */
void group_propose(struct submit_queue *queue, struct group *group, struct request *requests,
                   uint64_t now_ms);
/* group_advance - what is durable is committed and applied, over these groups and those that wait
 * for them. */
void group_advance(struct submit_queue *queue, struct group_set set);
void multi_group_propose(struct submit_queue *queue, struct request *request,
                         const struct group_set *groups, uint64_t now_ms);

#endif
