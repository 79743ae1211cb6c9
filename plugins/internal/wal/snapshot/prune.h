/* Pruning deletes old snapshots and releases old WAL segments. The newest two snapshots are kept,
 * because one may turn out to be corrupt. The WAL is kept from the older of the two onwards.
 *
 * Thread: The snapshot thread. */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_PRUNE_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_PRUNE_H

#include "plugins/internal/wal/state/node.h"

/* prune_leave_bytes() returns the disk space that a new snapshot must leave free for the WAL, so
 * that the snapshot does not cause writes to be refused. It returns 0 if writes are already
 * refused, because a snapshot is then the only way to free space. */
uint64_t prune_leave_bytes(const struct wal_node *w);

enum prune_need { PRUNE_UNUSED, PRUNE_COPIED, PRUNE_PINNED };
/* prune_old() deletes the snapshots and WAL segments that are no longer needed. It keeps older
 * snapshots for which need_of() returns PRUNE_PINNED. While disk space allows, it also keeps those
 * that a copy of the directory needs (PRUNE_COPIED), and up to one interval (bound.h) of snapshots
 * that were superseded less than persistence.retain ago, in case a copy was not detected. It
 * returns true if snapshots may have been kept only because space allows. */
bool prune_old(struct wal_node *w, enum prune_need (*need_of)(void *arg, uint64_t sequence),
               void *arg);

#endif
