/* A group's share is the memory and the number of keys that all of its members can hold for it.
 *
 * Each member computes a level for the group (placement/level.h), and the share is the lowest of
 * these levels (membership/level_report.h). The leader keeps the group within its share, by
 * evicting the group's own keys or by refusing writes. It never evicts for another group.
 *
 * The group has a separate share of each pool (pool.h). A write is judged only by the pools that it
 * has added to.
 *
 * A standalone node has no shares. The only group of a cluster has one only if another member has a
 * lower limit than the leader, or a storage backend. The node's own limit applies in both cases.
 *
 * Thread: share_enforce() and share_trim() are for the group's worker while it records the open
 * batch, and use group->open_share. The caller of the other functions holds the group's lock. */
#ifndef PLUGINS_INTERNAL_WAL_WRITE_SHARE_H
#define PLUGINS_INTERNAL_WAL_WRITE_SHARE_H

#include "core/store/pool.h"
#include "plugins/internal/wal/write/group.h"

/* share_current_pools() returns the mask of the pools whose levels are valid. The levels of the
 * shared pool are outdated for a moment after a database has got or lost a limit of its own. */
static inline uint32_t share_current_pools(const struct group *group,
                                           const struct group_share *share)
{
    uint32_t pools = store_pools(group->wal_node->store);

    return pools == share->pools ? pools : pools & ~(1u << POOL_SHARED);
}

/* share_enforce() is called after a write has added this many bytes, and evicts to make space for
 * it. It returns false if the write does not fit and must be rolled back. */
bool share_enforce(struct group *group, uint64_t added_bytes);

/* share_trim() evicts up to n_most keys per pool while the group exceeds its share. */
void share_trim(struct group *group, uint64_t n_most);

/* share_needs_trim() returns true if the group exceeds its share and keys may be evicted. */
bool share_needs_trim(const struct group *group);

/* share_note_change() returns true if the group's size has changed by a notable part of its share
 * since the last such result. The members must then learn the commit index without delay, because
 * they compute their levels from the entries that they have applied. */
bool share_note_change(struct group *group);

/* share_sample() records the size of the group, whose data must be exactly those after this entry.
 * All members do so at every SHARE_SAMPLE_ENTRIES-th entry and while the group is idle. They can
 * therefore compare their copies of the same keys, however busy the group is. */
#define SHARE_SAMPLE_ENTRIES 32u
void share_sample(struct group *group, uint64_t index, uint64_t term);

#endif
