/* A group's worker is the one thread that may change the group's data at the moment. It executes
 * requests, applies entries and undoes batches.
 *
 * Any I/O thread can become the worker, and stays it while there is work. A thread that finds
 * another worker leaves its requests to that worker and does not wait. The worker releases the
 * group's lock while it works on the data, so Raft continues during a slow command. The cluster
 * thread never becomes a worker. It wakes an I/O thread instead, and leaves other work on the data
 * to it as a job (member.h). Neither the cluster thread nor a holder of a group's lock may wait for
 * a partition lock. Development builds assert this (core/store/lock_rule.h).
 *
 * Thread: the caller holds the group's lock. */
#ifndef PLUGINS_INTERNAL_WAL_WRITE_WORKER_H
#define PLUGINS_INTERNAL_WAL_WRITE_WORKER_H

#include "plugins/internal/wal/state/node.h"

/* worker_run() releases the committed batches. It then does a bounded amount of the group's work,
 * if the calling thread can become the worker. The lock may be released meanwhile. */
void worker_run(struct submit_queue *queue, struct group *group);

/* worker_wake() makes some I/O thread call worker_run() soon, unless the group has a worker. */
void worker_wake(struct group *group);

/* worker_acquire() makes the calling thread the worker, for work that is not driven by requests. It
 * returns false if another worker has not finished within wait_ms. worker_release() ends the
 * role. */
bool worker_acquire(struct group *group, uint32_t wait_ms);
void worker_release(struct group *group);

#endif
