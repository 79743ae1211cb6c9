/* Admission checks a request against the memory limit at the time when it is proposed.
 *
 * Applying an entry never evicts keys and never refuses a write, so the leader must determine in
 * advance how much memory a write needs. While enough memory is free, the size of the arguments is
 * a sufficient estimate. Otherwise the command is executed as a dry run (store/dry_run.h). A
 * command that will fail or change nothing then needs no memory, and an overwrite needs only the
 * difference.
 *
 * A dry run sees only applied data. If a write to the same key is still in flight, the command is
 * assumed to store at least its arguments. Any memory that it uses beyond that exceeds the limit,
 * and housekeeping evicts keys to compensate.
 *
 * In a cluster, the write must also fit in its group's share (share.h).
 *
 * Thread: The caller holds the locks of the request's groups. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_ADMISSION_H
#define PLUGINS_WAL_REPLICA_GROUP_ADMISSION_H

#include "plugins/wal/replica/state/node.h"

struct admission {
    int64_t bytes, items;
    /* Partition from which keys are evicted, or NULL for all partitions. */
    struct partition *evict_from;
};

/* admission_measure() estimates the memory that a request needs if it goes into the next entries of
 * its groups. It returns LOOM_E_NOSPACE if the request can never fit. */
int admission_measure(struct submit_queue *queue, const struct request *request,
                      uint64_t timestamp_ms, struct admission *ret);
/* admission_reserve() reserves the measured memory and appends the keys that must be evicted to the
 * group's buffer. It returns LOOM_E_NOSPACE if it cannot free enough. */
int admission_reserve(const struct admission *admission, struct group *group, struct entry *entry,
                      struct logged_reservation *reservation);

/* quota_to_propose() returns the memory quota for a new entry with these epochs: half of the memory
 * limit, or 0 if the epochs predate quotas. */
uint64_t quota_to_propose(const struct store *store, const struct epochs *epochs);

#endif
