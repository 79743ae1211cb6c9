/* delivery.h - the inside of a submit queue, and the way back to it: the thread that finishes a
 * request delivers it to the queue that it came from.  `from` is the calling thread's own queue. */
#ifndef PLUGINS_WAL_REPLICA_STATE_DELIVERY_H
#define PLUGINS_WAL_REPLICA_STATE_DELIVERY_H

#include "plugins/wal/replica/state/node.h"
#include "plugins/wal/replica/stream/submit_queue.h"

struct submit_queue {
    struct replica *replica;
    uint32_t index;
    struct executor *executor;
    struct submit_queue_hooks hooks;
    struct session session; /* what applied commands see */
    struct reply reply;
    struct group_set dirty; /* groups with gathered requests */
    struct request_list batches[REPLICA_GROUPS_MAX], done;
    uint64_t batch_bytes[REPLICA_GROUPS_MAX];
    uint64_t n_under_way, bytes_under_way; /* requests not yet delivered */
    uint64_t n_reads_lease;                /* reads without a round, ever */
    pthread_mutex_t inbox_lock;
    bool open;                 /* under inbox_lock: the I/O thread still runs, and may be woken */
    struct request_list inbox; /* done by other threads */
    uint32_t next_share;
    uint32_t batch;  /* odd; another after each batch that has gone: session->reads_batch */
    bool mixed;      /* in this turn a client has sent a change behind a read */
    uint64_t now_ms; /* unix, of the turn */
    bool always;     /* it is woken whenever something is durable, requests or no requests */
};

/* submit_queue_count - one more of its requests is under way. */
void submit_queue_count(struct submit_queue *queue, const struct request *request);
/* submit_queue_wake - if it has requests under way.  [any-thread] */
void submit_queue_wake(struct submit_queue *queue);
void request_deliver(struct submit_queue *from, struct request *request);
void request_deliver_all(struct submit_queue *from, struct request *chain);
/* request_fail - deliver it with this error as its reply. */
void request_fail(struct submit_queue *from, struct request *request, const char *error);

#endif
