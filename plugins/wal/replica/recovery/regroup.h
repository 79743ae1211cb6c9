/* Regrouping rewrites the snapshot of a restored backup at the node's first start, so that each
 * group's file holds exactly the keys of that group on this node. The backup may have had another
 * number of groups, or other unsharded databases. A group's file is later sent to other members as
 * it is, so loading the keys into the right partitions would not be enough.
 *
 * `loomctl restore --groups N` requests a number of groups in the file `restore`:
 *
 *   loomcache restore 1
 *   groups 16
 *
 * Thread: the thread that opens the replica. */
#ifndef PLUGINS_WAL_REPLICA_RECOVERY_REGROUP_H
#define PLUGINS_WAL_REPLICA_RECOVERY_REGROUP_H

#include "plugins/wal/replica/replica.h"

#define REGROUP_FILE "restore"
#define REGROUP_FORMAT "loomcache restore 1\ngroups %u\n"

/* regroup_requested() stores the requested number of groups in *ret, if there is a request.
 * Errors: LOOM_E_CORRUPT, LOOM_E_IO. */
int regroup_requested(const struct replica *r, uint32_t *ret, struct error *error);
/* regroup() replaces the n_found snapshots in `found` with a copy of the first, which has n_from
 * data groups, and then deletes the request. The copy has n_to data groups and no membership group.
 * The old files are deleted last, so the function can be repeated after a crash.
 * Errors: those of snapshot_load() and snapshot_commit().
 * Cost: one pass over the data, and disk space for a second snapshot. */
int regroup(const struct replica *r, const struct snapshot_found *found, size_t n_found,
            uint32_t n_from, uint32_t n_to, struct error *error);

#endif
