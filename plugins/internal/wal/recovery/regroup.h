/* Regrouping rewrites the snapshot of a restored backup at the node's first start, so that each
 * group's file holds exactly the keys of that group on this node. The backup may have had another
 * number of groups, or other unsharded databases. A group's file is later sent to other members as
 * it is, so loading the keys into the right partitions would not be enough.
 *
 * `loomctl restore` passes its options --groups and --evict in the state file `restore`:
 *
 *   groups 16              0 means as many as the backup has
 *   evict 0                1 allows the node to evict the keys that do not fit (fit.h)
 *
 * Thread: the thread that opens the WAL node. */
#ifndef PLUGINS_INTERNAL_WAL_RECOVERY_REGROUP_H
#define PLUGINS_INTERNAL_WAL_RECOVERY_REGROUP_H

#include "plugins/internal/wal/wal_node.h"

#define REGROUP_FORMAT "groups %u\nevict %u\n"

static inline bool group_count_is_valid(uint32_t n)
{
    return n > 0 && n <= WAL_NODE_GROUPS_MAX && (n & (n - 1)) == 0;
}

struct regroup_request {
    uint32_t n_groups;
    bool may_evict;
};

/* regroup_requested() reads the request. Without one, *ret asks for all keys in n_from groups.
 * Errors: those of state_file_read(). */
int regroup_requested(const struct wal_node *w, uint32_t n_from, struct regroup_request *ret,
                      struct error *error);
/* regroup() replaces the n_found snapshots in `found` with a copy of the first, which has n_from
 * data groups. The copy has no membership group. The old files are
 * deleted last, so the function can be repeated after a crash.
 * Errors: those of snapshot_load() and snapshot_commit().
 * Cost: one pass over the data, and disk space for a second snapshot. */
int regroup(const struct wal_node *w, const struct snapshot_found *found, size_t n_found,
            uint32_t n_from, const struct regroup_request *request, struct error *error);
/* regroup_forget() deletes the request, once the node has started. */
void regroup_forget(const struct wal_node *w);

#endif
