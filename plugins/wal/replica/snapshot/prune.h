/* prune.h - which snapshots stay in the folder, and how much of the log: the newest two, since one
 * may turn out to be damaged, and the log from the older of them on.
 *
 * Thread: the snapshotter's.
 */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_PRUNE_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_PRUNE_H

#include "plugins/wal/replica/state/node.h"

/* prune_leave_bytes - what a snapshot must leave free: the log needs it to go on, and changes must
 * not be refused for its sake.  0 once they are refused: then a snapshot is the way out. */
uint64_t prune_leave_bytes(const struct replica *r);
/* prune_old - delete what is not kept.  Older ones that are being read (is_pinned()) stay, and
 * while there is room those of the last persistence.retain, which may just be being copied.  true:
 * there are, or may be, some of the latter. */
bool prune_old(struct replica *r, bool (*is_pinned)(void *arg, uint64_t sequence), void *arg);

#endif
