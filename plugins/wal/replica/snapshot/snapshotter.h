/* snapshotter.h - the thread that takes this node's snapshots; replica.h has the rest. */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_SNAPSHOTTER_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_SNAPSHOTTER_H

#include "plugins/wal/replica/state/node.h"

int snapshotter_open(struct replica *r, struct error *error);
/* snapshotter_close - no more snapshots.  snapshotter_free - with the replica. */
void snapshotter_close(struct replica *r);
void snapshotter_free(struct replica *r);
void snapshotter_due(struct replica *r); /* perhaps begin one */
/* snapshotter_want - begin one now.  false: one is under way, or the last one failed just now.
 * snapshotter_idle - none is under way, nor wanted.  snapshotter_pin - any that is in the folder,
 * as replica_snapshot_pin(), unless there are too many.  [any-thread] */
bool snapshotter_want(struct replica *r);
bool snapshotter_idle(struct replica *r);
void snapshotter_pin(struct replica *r, uint64_t owner, uint64_t sequence, uint64_t lease_ms);

#endif
