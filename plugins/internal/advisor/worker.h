/* The worker runs a node's advisor on a thread of its own.
 *
 * The thread starts when there is first something to simulate, and has no timer. The node's tick
 * wakes it if the store has had traffic or the state has changed. A backlog of events wakes it too.
 *
 * The thread takes the configuration's lock and then the partitions' locks, like a setter. */
#ifndef PLUGINS_INTERNAL_ADVISOR_WORKER_H
#define PLUGINS_INTERNAL_ADVISOR_WORKER_H

#include "core/server/server.h"
#include "plugins/internal/advisor/advisor.h"
#include "plugins/internal/advisor/board.h"

struct advisor_worker { /* A zeroed struct is a worker that has not started. */
    struct server *server;
    struct board board;

    pthread_mutex_t lock; /* A leaf lock that protects the next three flags. */
    pthread_cond_t woken;
    bool has_work, must_reset, must_stop;

    /* The tick owns these members. */
    pthread_t thread;
    bool has_thread;
    uint64_t activity, sent_ms;
    enum advisor_state sent_state;

    /* The thread writes these relaxed atomics. */
    bool is_simulating;
    uint64_t cpu_ns, n_events, n_dropped, memory_bytes;

    /* The thread owns these members. */
    struct candidates candidates;
    struct advisor *advisor;
    uint64_t candidates_digest;
    bool only_expiring;
};

/* advisor_worker_tick() wakes or starts the thread if necessary, and sends the estimates to the
 * other nodes. [first I/O thread] */
void advisor_worker_tick(struct advisor_worker *w);
/* advisor_worker_stop() ends the thread, after the last tick. [control] */
void advisor_worker_stop(struct advisor_worker *w);
/* advisor_worker_reset() makes the advisor forget its counts. [any-thread] */
void advisor_worker_reset(struct advisor_worker *w);
/* advisor_worker_estimates() is board_copy() with the present state of this node. It also returns
 * NULL on a server that has not started. [any-thread] */
struct estimates *advisor_worker_estimates(struct advisor_worker *w, bool local, size_t *ret_n);
/* advisor_worker_has_policies() implements the service of api.h. */
bool advisor_worker_has_policies(void);

#endif
