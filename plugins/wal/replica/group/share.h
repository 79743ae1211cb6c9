/* A group's share is the memory and the number of keys that all of its members can hold for it.
 *
 * Each member computes a level for the group (placement/level.h), and the share is the lowest of
 * these levels (membership/level_report.h). The leader keeps the group within its share, by
 * evicting the group's own keys or by refusing writes. It never evicts for another group. Only
 * proposals depend on the share, so applying stays deterministic.
 *
 * A standalone node has no shares. The only group of a cluster has one only if another member has a
 * lower limit than the leader, or a storage backend. The node's own limit (store/logged.h) applies
 * in both cases.
 *
 * Thread: The caller holds the group's lock. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_SHARE_H
#define PLUGINS_WAL_REPLICA_GROUP_SHARE_H

#include "plugins/wal/replica/group/group.h"

/* share_has_space() returns true if the group can grow by this much without evicting. It costs one
 * load if the group has no share, and O(partitions of the group) otherwise. */
bool share_has_space(const struct group *group, int64_t bytes, int64_t items);
/* share_can_evict() returns true if the group has keys that the policy may evict, or will have once
 * its writes are applied. */
bool share_can_evict(const struct group *group);
/* share_large_bytes() returns the size above which a write is large for this group. The keys of a
 * large write are protected while the group makes space for it (store/dry_run.h). */
int64_t share_large_bytes(const struct group *group);
/* share_make_space() adds victims to the entry until a write of this size fits in the share. It
 * prefers victims in `preferred`, which may be NULL. An earlier excess is left to share_trim(). It
 * returns LOOM_E_NOSPACE if the write must be refused. */
int share_make_space(struct key_removal *victims, struct partition *preferred, int64_t bytes,
                     int64_t items);
/* share_reserve() counts the growth of an admitted write until group_release(). */
void share_reserve(struct group *group, struct entry *entry, int64_t bytes, int64_t items);
/* share_needs_trim() returns true if the group exceeds its share and has evictable keys. */
bool share_needs_trim(const struct group *group);
/* share_trim() adds a batch of victims to the entry if the group exceeds its share. It returns true
 * if it added any, in which case the caller should call again. */
bool share_trim(struct key_removal *victims);
/* share_note_change() returns true if the group's size has changed by a notable part of its share
 * since the last such result. The members must then learn the commit index without delay, because
 * they compute their levels from the entries that they have applied. */
bool share_note_change(struct group *group);

#endif
