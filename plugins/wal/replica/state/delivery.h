/* This header defines struct submit_queue and the delivery of finished requests. The thread that
 * finishes a request delivers it to the submit queue from which it came. The parameter `from` is
 * always the calling thread's own queue. */
#ifndef PLUGINS_WAL_REPLICA_STATE_DELIVERY_H
#define PLUGINS_WAL_REPLICA_STATE_DELIVERY_H

#include "plugins/wal/replica/forwarding/submit_queue.h"
#include "plugins/wal/replica/state/node.h"

struct submit_queue {
    struct replica *replica;
    uint32_t index;
    struct executor *executor;
    struct submit_queue_hooks hooks;
    struct session session; /* Session in which applied commands run. */
    struct reply reply;
    struct group_set dirty; /* Groups that have a non-empty batch. */
    struct request_list batches[REPLICA_IDS_MAX], done;
    uint64_t batch_bytes[REPLICA_IDS_MAX];
    /* Number and size of the requests that have not been delivered yet. */
    uint64_t n_in_flight, bytes_in_flight;
    /* Total number of reads served under the lease, without a ReadIndex round. */
    uint64_t n_reads_lease;
    pthread_mutex_t inbox_lock;
    bool open; /* True while the I/O thread runs and may be woken. Protected by inbox_lock. */
    struct request_list inbox; /* Requests that other threads have finished. */
    uint32_t next_share;
    /* Odd id of the current batch. It changes after each flush and is compared with
     * session->reads_batch. */
    uint32_t batch;
    bool mixed; /* True if a client has sent a write after a read in this event-loop iteration. */
    uint64_t now_ms; /* Unix time of the current event-loop iteration. */
    /* True if the queue is woken whenever WAL data becomes durable, even without requests in
     * flight. */
    bool wake_always;
    bool is_worker; /* True if the thread may become a group's worker (relaxed atomic). */
};

/* submit_queue_count() counts a request as in flight. */
void submit_queue_count(struct submit_queue *queue, const struct request *request);
/* submit_queue_wake() wakes the queue's thread if it has requests in flight or `always` is set. Any
 * thread may call it. */
void submit_queue_wake(struct submit_queue *queue);
/* submit_queue_wake_worker() wakes the queue's thread and returns true if it can be a worker. */
bool submit_queue_wake_worker(struct submit_queue *queue);
void request_deliver(struct submit_queue *from, struct request *request);
void request_deliver_all(struct submit_queue *from, struct request *chain);
/* request_fail() delivers a request with the given error as its reply. */
void request_fail(struct submit_queue *from, struct request *request, const char *error);

#endif
