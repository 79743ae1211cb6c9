/* Housekeeping removes keys that no command deletes: expired keys, and keys that must be evicted
 * because a member is over its memory limit. It also removes expired elements from objects. The
 * group's leader proposes these removals. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_HOUSEKEEPING_H
#define PLUGINS_WAL_REPLICA_GROUP_HOUSEKEEPING_H

#include "plugins/wal/replica/state/node.h"

/* housekeeping_step() proposes one entry with about as many keys as can be found and removed in
 * budget_us. A budget of 0 disables expiry. The function takes the group's lock. It returns true if
 * more work remains that should not wait for the next tick. */
bool housekeeping_step(struct submit_queue *queue, struct group *group, uint64_t now_ms,
                       uint32_t budget_us);
/* housekeeping_trim() proposes one entry that evicts keys if this node leads a group that exceeds
 * its share (share.h). Call it when the share has changed, so that the other groups cannot
 * overfill a member until the next tick. It takes the group's lock. */
void housekeeping_trim(struct submit_queue *queue, struct group *group, uint64_t now_ms);

#endif
