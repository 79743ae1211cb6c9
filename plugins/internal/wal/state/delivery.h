/* This header defines struct submit_queue and the delivery of finished requests. The thread that
 * finishes a request delivers it to the submit queue from which it came. The parameter `from` is
 * the calling thread's own queue. request_deliver() also accepts NULL. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_DELIVERY_H
#define PLUGINS_INTERNAL_WAL_STATE_DELIVERY_H

#include "plugins/internal/wal/state/node.h"
#include "plugins/internal/wal/write/submit_queue.h"

/* In a cluster, each submit queue routes by its own copy of the node's routes. After a split, that
 * copy changes only when no request for the group is out (reroute.h of the cluster plugin). */
struct queue_routes {
    struct group_route of[STORE_PARTITIONS_MAX];
    uint32_t version;  /* The version of the node's routes that the queue has last seen. */
    uint32_t n_groups; /* The number of groups in `of`. */
    /* The number of local requests that each group has received and not yet returned. */
    uint32_t n_out[WAL_NODE_IDS_MAX];
    struct group_set closed; /* The groups whose new requests are held. */
    uint32_t n_closed;
    /* The requests that came back stale, in any order, and the held requests, oldest first. */
    struct request *stale;
    struct request_list held;
};

#define QUEUE_CLIENT_SLOTS 2048u

/* These are the reads that wait on their own thread (local_reads.h of the cluster plugin). */
struct queue_reads {
    struct request_list waiting[WAL_NODE_IDS_MAX]; /* For each group, oldest first. */
    uint64_t last_ticket;
    /* These atomic members describe the running read, as in struct worker. */
    uint64_t n_steps;
    struct running_command running;
    uint16_t group;
    uint64_t polled_steps, command_ms; /* The cluster thread owns these (slow_command.h). */
    /* The requests of one client for one group that are out: the waiting reads, and all others.
     * Clients share slots. */
    struct client_requests {
        uint32_t n_waiting, n_routed;
    } clients[QUEUE_CLIENT_SLOTS];
};

struct submit_queue {
    struct wal_node *wal_node;
    uint32_t index;
    struct executor *executor;
    struct submit_queue_hooks hooks;
    struct session session; /* Session in which applied commands run. */
    struct reply reply;
    struct group_set dirty; /* Groups that have a non-empty batch. */
    struct request_list batches[WAL_NODE_IDS_MAX], done;
    uint64_t batch_bytes[WAL_NODE_IDS_MAX];
    /* Number and size of the requests that have not been delivered yet. */
    uint64_t n_in_flight, bytes_in_flight;
    /* Total number of reads served under the lease, without a ReadIndex round. */
    uint64_t n_reads_lease;
    uint64_t n_scripts; /* It makes the seeds of scripts differ (script_route.c). */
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
    struct cache_queue
        *cache;     /* The state of cache mode (plugins/internal/cluster/cache), or NULL. */
    bool is_worker; /* True if the thread may become a group's worker (relaxed atomic). */
    struct write_wait write_wait; /* Cache mode has no workers, so each queue waits by itself. */
    struct queue_routes routes;
    struct queue_reads reads;
};

static inline struct client_requests *request_client_slot(const struct request *request)
{
    uint64_t slot = (request->client + request->group * 613u) % QUEUE_CLIENT_SLOTS;

    return &request->queue->reads.clients[slot];
}

/* These functions return the id of the group to which the queue sends a slot's commands, and the
 * depth that the queue expects a group to have. */
static inline uint32_t queue_group_of_slot(const struct submit_queue *queue, uint16_t slot)
{
    return queue->routes.of[store_partition_of_slot(queue->wal_node->store, slot)->index].id;
}
static inline uint32_t queue_depth_of(const struct submit_queue *queue, uint32_t group)
{
    return queue->routes.of[queue->wal_node->groups[group].first_partition].depth;
}
/* queue_groups_of() returns the groups to which the queue sends the commands of some partitions. */
struct group_set queue_groups_of(const struct submit_queue *queue, const struct partition_set *set);
/* queue_count_groups() updates routes.n_groups. */
void queue_count_groups(struct submit_queue *queue);
/* request_set_route() addresses a request to a group at the given depth. A command without keys
 * affects only the partitions of that range. request_route() uses the depth that its queue
 * expects now. Call it when the group is chosen, if the request is submitted only later. */
void request_set_route(struct request *request, uint32_t group, uint32_t depth);
static inline void request_route(struct request *request, uint32_t group)
{
    request_set_route(request, group, queue_depth_of(request->queue, group));
}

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
