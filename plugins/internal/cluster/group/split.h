/* A split halves the slot range of a data group, without copying a key. The lower half (the parent)
 * keeps the group's id and log. The upper half becomes a new Raft group (the child), which has the
 * same members. plugins/internal/wal/REPLICATION.md explains the rules.
 *
 * The leader logs a split as a barrier entry with this payload:
 *
 *   u8 SPLIT_TAG | u8 the new depth | u16 the mask of the unsharded databases
 *
 * A node halves a group in one of three ways:
 * - It applies that entry. The child then starts with its keys, as if from a snapshot at the index
 *   and term of the entry.
 * - It installs a snapshot from after the entry, which its own log lacks. The child starts empty.
 * - It has no replica of the group, and receives a message for the child. The child starts empty.
 *
 * Thread: The caller holds the group's lock unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_SPLIT_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_SPLIT_H

#include "plugins/internal/cluster/group/member.h"

#define SPLIT_TAG 2 /* The payload of a scrub's barrier begins with 1. */
#define SPLIT_BYTES 4u

/* split_depth_of() returns the depth that the payload of a barrier asks for, or 0 if the barrier is
 * not a split. An entry that does not ask for the group's next depth changes nothing. */
static inline uint32_t split_depth_of(struct loom_slice payload)
{
    return payload.len == SPLIT_BYTES && payload.data[0] == SPLIT_TAG ? (uint8_t)payload.data[1]
                                                                      : 0;
}

/* split_is_pending() returns true from this leader's proposal of a split until it has applied that
 * entry. The leader executes no command meanwhile. */
static inline bool split_is_pending(const struct group *group)
{
    return group->applied < group->member->split.proposed_index;
}

/* member_split() proposes to halve the group, after the batch that is being executed. It takes the
 * group's lock. The caller has checked that all members support splits and have enough partitions.
 * Errors: LOOM_E_STATE if this node is not the leader, and LOOM_E_BUSY if it cannot propose now. */
int member_split(struct submit_queue *queue, struct group *group, struct error *error);

/* split_apply() halves the group if the committed entry `index`, which is the next to be applied,
 * is a split. The caller is the group's worker, and the lock is released meanwhile. The cost is
 * that of copying the tokens and scripts. After an error the node must stop. */
int split_apply(struct group *group, uint64_t index, struct error *error);
/* split_without_keys() halves a group that holds no keys, and has the same rules. If is_saved is
 * false, a restart would undo this. The child then ignores messages until a snapshot includes
 * it. */
int split_without_keys(struct group *group, bool is_saved, struct error *error);
/* split_empty_group() does JOB_SPLIT. The caller is the group's worker. */
void split_empty_group(struct group *group);

/* split_reach() returns true if this node holds group `id` at `depth` or deeper, which must be a
 * valid depth that the group has reached. Otherwise it begins to halve the group that has those
 * slots here, unless this node has a replica of that group. The caller holds no lock. */
bool split_reach(struct cluster *c, uint32_t id, uint32_t depth);
/* split_admits() returns true if Raft and snapshot messages for the group may be processed. The
 * caller holds no lock. */
bool split_admits(struct group *group);

/* A split_history lists the committed splits of one group. points[d] is the entry that took it from
 * depth d to d + 1. It is zero if the group did not exist yet.
 *
 *   u8 depth | depth x (u64 index | u64 term) */
struct split_history {
    uint32_t depth;
    struct split_point points[SNAPSHOT_DEPTH_MAX];
};
#define SPLIT_HISTORY_BYTES (1u + 16u * SNAPSHOT_DEPTH_MAX)
void split_history_pack(struct pack *p, uint32_t depth, const struct split_point *points);
void split_history_unpack(struct unpack *u, struct split_history *ret);
/* split_must_apply() must be called before the group's log is discarded. It returns true if that
 * log holds one of the splits and has not applied it yet. The child may depend on this node's keys,
 * so the log must then be kept. The function makes the member apply the entry soon. */
bool split_must_apply(struct group *group, const struct split_history *history);

/* split_poll() hastens the first election of new groups. It returns the time of its next call. The
 * cluster thread calls it without a lock. */
uint64_t split_poll(struct cluster *c, uint64_t now_ms);

/* ---- also for recovery ----------------------------------------------------------------------- */

/* split_check_unsharded() returns misplaced_error() if this node would divide the group's keys
 * differently than the leader that proposed the payload. The caller is the worker or recovery. */
int split_check_unsharded(const struct group *group, struct loom_slice payload,
                          struct error *error);
/* split_move_data() gives the upper half of the group's partitions to its child, which it returns
 * in *ret. The child gets the clock, and a copy of the tokens and scripts if has_keys is true. The
 * caller is the group's worker without the lock, and calls split_hold() next.
 * Errors: LOOM_E_NOMEM, or LOOM_E_CONFIG if the store has too few partitions. */
int split_move_data(struct group *group, bool has_keys, struct group **ret, struct error *error);
/* split_hold() publishes the new ranges, and records the entry of the split, which is NULL if the
 * group had no keys. The caller holds the locks of both groups. */
void split_hold(struct group *group, struct group *child, const struct split_point *point);

#endif
