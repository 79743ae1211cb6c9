/* Pruning deletes old snapshots and releases old WAL segments. The newest two snapshots are kept,
 * because one may turn out to be corrupt. The WAL is kept from the older of the two onwards.
 *
 * Thread: The snapshot thread. */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_PRUNE_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_PRUNE_H

#include "plugins/wal/replica/state/node.h"

/* prune_leave_bytes() returns the disk space that a new snapshot must leave free for the WAL, so
 * that the snapshot does not cause writes to be refused. It returns 0 if writes are already
 * refused, because a snapshot is then the only way to free space. */
uint64_t prune_leave_bytes(const struct replica *r);
/* prune_old() deletes the snapshots and WAL segments that are no longer needed. It keeps older
 * snapshots for which is_pinned() returns true. While disk space allows, it also keeps snapshots
 * that were superseded less than persistence.retain ago, because a copy of them may be in progress.
 * It returns true if snapshots may have been kept for that last reason. */
bool prune_old(struct replica *r, bool (*is_pinned)(void *arg, uint64_t sequence), void *arg);

#endif
