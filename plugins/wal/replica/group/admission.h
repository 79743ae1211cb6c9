/* admission.h - a request against the memory limit, when it is proposed.
 *
 * Applying never evicts and never refuses, so the leader must know beforehand what a write needs.
 * While there is room its arguments say enough.  Else it is run dry (store/dry_run.h): a command
 * that will change nothing, or fail, needs nothing, and an overwrite needs the difference.
 *
 * A dry run sees what has been applied.  Where a change of the same key is still in flight, the
 * command is taken to store its arguments at least; what it stores beyond that is overshoot, for
 * which housekeeping evicts.
 *
 * Thread: with the locks of the request's groups held.
 */
#ifndef PLUGINS_WAL_REPLICA_GROUP_ADMISSION_H
#define PLUGINS_WAL_REPLICA_GROUP_ADMISSION_H

#include "plugins/wal/replica/state/node.h"

struct admission {
    int64_t bytes, items;
    struct partition *payer; /* NULL: all partitions */
};

/* admission_measure - of a request for its groups' next entries.  LOOM_E_NOSPACE: it can never
 * fit. */
int admission_measure(struct submit_queue *queue, const struct request *request, uint64_t stamp_ms,
                      struct admission *ret);
/* admission_reserve - that room; victims go into the group's buffer.  LOOM_E_NOSPACE. */
int admission_reserve(const struct admission *admission, struct group *group, struct entry *entry,
                      struct logged_reservation *reservation);

/* allowance_to_propose - for an entry of these epochs: half of the memory limit. */
uint64_t allowance_to_propose(const struct store *store, const struct epochs *epochs);

#endif
