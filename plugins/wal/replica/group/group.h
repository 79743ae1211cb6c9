/* This header declares how a group's entries are proposed, queued and applied. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_GROUP_H
#define PLUGINS_WAL_REPLICA_GROUP_GROUP_H

#include "plugins/wal/replica/state/apply.h"

/* A multi_group is a command that spans several groups. It has one entry in each group, and it runs
 * when these entries are at the head of all their queues. */
struct multi_group {
    struct request *request;
    struct group_set groups;
    uint32_t n_groups;
    /* Number of groups that have reached the command, and number of groups that still reference it
     * (atomic). */
    uint32_t n_arrived, n_left;
    uint32_t done; /* Non-zero once the command has run (atomic). */
    uint64_t timestamp_ms, quota_bytes;
    struct logged_reservation reservation;
};

/* An entry holds the requests of one log entry. An entry with index 0 is not logged. It holds reads
 * that must run after the preceding entry. */
struct entry {
    struct entry *next;
    /* Index in the group's log, and the WAL position after the entry. */
    uint64_t index, position;
    uint64_t before; /* A WAL position at or before the start of the entry. */
    /* Raft term. In a cluster, another leader's entry may replace this entry at its index. */
    uint64_t term;
    uint64_t timestamp_ms, quota_bytes;
    struct request *requests;
    struct multi_group *multi_group;
    /* Number of SWAPDB requests that this entry contributes to replica.swaps_in_flight. */
    uint32_t n_swaps;
    struct epochs epochs;
    bool arrived; /* True if the entry is already counted in multi_group->n_arrived. */
    struct logged_reservation reservation;
    int64_t share_bytes, share_items; /* The entry's part of the reservations in group->share. */
    uint32_t n_keys;                  /* Number of keys that the entry evicts or expires. */
    /* The records of these keys, as a separate payload for applying. */
    struct record_buffer keys;
};

/* ---- entry.c --------------------------------------------------------------------------------- */

struct entry *entry_new(void);
void entry_free(struct entry *entry);

/* The caller of the following functions holds the group's lock. group_push() appends an entry to
 * the group's queue. */
void group_push(struct group *group, struct entry *entry);
/* group_keep_keys() copies the eviction and expiry records from the group's buffer into the entry,
 * which needs them when it is applied. It returns false if memory is exhausted.
 * group_restore_keys() returns the victims to the eviction policy when the entry will not be
 * applied. */
bool group_keep_keys(struct group *group, struct entry *entry);
void group_restore_keys(struct group *group, const struct entry *entry);
/* group_release() releases the reservations of an entry that is no longer in flight. */
void group_release(struct group *group, struct entry *entry);
/* group_put_back() cancels an entry that will not be applied in this form. It restores the victims,
 * frees the entry and returns its requests, which the caller then owns. */
struct request *group_put_back(struct group *group, struct entry *entry);
/* group_apply() applies an entry's requests to the store and delivers them to their submit
 * queues. */
void group_apply(struct submit_queue *queue, struct group *group, struct entry *entry);
/* group_applied() records that the log has been applied up to index. */
static inline void group_applied(struct group *group, uint64_t index)
{
    METRIC_SET(group->applied, index);
    METRIC_ADD(group->n_entries, 1);
    __atomic_fetch_add(&group->replica->entries_since_snapshot, 1, __ATOMIC_RELAXED);
}
/* A key_removal is the argument of the callback group_record_removal(), which appends the record of
 * an evicted or expired key to the group's buffer. */
struct key_removal {
    struct group *group;
    struct entry *entry;
    enum record_kind kind;
};
void group_record_removal(void *arg, const struct loom_key *key);

/* ---- group.c: with the group's lock held ----------------------------------------------------- */

/* group_propose() builds one entry from the requests and appends it to the log. In a cluster, it
 * returns the requests if this node cannot propose them at the moment. Otherwise it returns
 * NULL. */
struct request *group_propose(struct submit_queue *queue, struct group *group,
                              struct request *requests, uint64_t now_ms);
/* group_refuse() completes a request with the error reply for rc, which is LOOM_E_NOSPACE or
 * LOOM_E_NOMEM. */
void group_refuse(struct submit_queue *queue, struct request *request, int rc);
/* group_propose_keys() proposes an entry that contains only the eviction and expiry records in the
 * group's buffer. */
void group_propose_keys(struct group *group, struct entry *entry);
/* group_advance_and_unlock() commits and applies the durable entries, and then releases the group's
 * lock. */
void group_advance_and_unlock(struct submit_queue *queue, struct group *group);

/* group_advance() commits and applies the durable entries of the groups in set, and of any groups
 * that wait for them. It takes the groups' locks itself. */
void group_advance(struct submit_queue *queue, struct group_set set);

#endif
