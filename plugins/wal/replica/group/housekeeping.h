/* housekeeping.h - keys that leave a group though no command asks for it: those that have expired,
 * and victims for what the node holds beyond its limit.  The group's leader proposes them. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_HOUSEKEEPING_H
#define PLUGINS_WAL_REPLICA_GROUP_HOUSEKEEPING_H

#include "plugins/wal/replica/state/node.h"

/* housekeeping_step - one entry, of about as many keys as are found and removed in budget_us; 0:
 * no expiry.  Takes the group's lock.  true: more is to be done, and should not wait for a tick. */
bool housekeeping_step(struct submit_queue *queue, struct group *group, uint64_t now_ms,
                       uint32_t budget_us);

#endif
