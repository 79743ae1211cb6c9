/* Housekeeping removes keys that no command deletes: expired keys, and keys that must be evicted
 * because a member is over its memory limit. It also removes expired elements from objects. The
 * group's leader does this in write batches that have no requests. */
#ifndef PLUGINS_INTERNAL_WAL_WRITE_HOUSEKEEPING_H
#define PLUGINS_INTERNAL_WAL_WRITE_HOUSEKEEPING_H

#include "plugins/internal/wal/write/group.h"

/* housekeeping_request() asks the group's worker to spend about budget_us on housekeeping. It takes
 * the group's lock, and returns true if more work remains. */
bool housekeeping_request(struct submit_queue *queue, struct group *group, uint32_t budget_us);

/* housekeeping_trim() requests housekeeping if this node leads the group. Call it when the group
 * exceeds a new share (share.h), so that the other groups cannot overfill a member until the next
 * tick. It takes the group's lock. */
void housekeeping_trim(struct submit_queue *queue, struct group *group);

/* housekeeping_execute() adds the removals to the open batch. The caller is the group's worker, and
 * does not hold the group's lock. */
void housekeeping_execute(struct group *group, uint32_t budget_us);

#endif
