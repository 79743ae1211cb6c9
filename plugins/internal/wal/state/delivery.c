/* This file delivers finished requests to their submit queues. */
#include "plugins/internal/wal/state/delivery.h"

#include "plugins/internal/wal/state/wakeups.h"

void submit_queue_count(struct submit_queue *queue, const struct request *request)
{
    METRIC_ADD(queue->n_in_flight, 1);
    queue->bytes_in_flight += request->bytes;
}

struct group_set queue_groups_of(const struct submit_queue *queue, const struct partition_set *set)
{
    struct group_set groups = {{0}};

    for (uint32_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
        for (uint64_t bits = set->bits[w]; bits != 0; bits &= bits - 1)
            group_set_add(&groups, queue->routes.of[w * 64 + (uint32_t)__builtin_ctzll(bits)].id);
    return groups;
}

void queue_count_groups(struct submit_queue *queue)
{
    struct queue_routes *routes = &queue->routes;

    routes->n_groups = 1;
    for (uint32_t i = 1; i < queue->wal_node->map.n_partitions; i++)
        routes->n_groups += routes->of[i].id != routes->of[i - 1].id;
}

void request_set_route(struct request *request, uint32_t group, uint32_t depth)
{
    const struct wal_node *w = request->queue->wal_node;

    request->group = (uint16_t)group;
    request->depth = (uint8_t)depth;
    request->first_partition = w->groups[group].first_partition;
    request->n_partitions =
        w->map.n_partitions >> (depth + (uint32_t)__builtin_ctz(w->map.n_initial));
}

static void wake_if_open(void *arg)
{
    struct submit_queue *queue = arg;

    pthread_mutex_lock(&queue->inbox_lock);
    if (queue->open) queue->hooks.wake(queue->hooks.arg);
    pthread_mutex_unlock(&queue->inbox_lock);
}

/* wake_soon() wakes the thread of an open queue. The caller holds the queue's inbox_lock. */
static void wake_soon(struct submit_queue *queue)
{
    if (!LOAD_RELAXED(queue->is_worker) || !wakeups_defer(WAKEUP_IO_THREAD, wake_if_open, queue))
        queue->hooks.wake(queue->hooks.arg);
}

void submit_queue_wake(struct submit_queue *queue)
{
    if (LOAD_RELAXED(queue->n_in_flight) > 0 || LOAD_RELAXED(queue->wake_always))
        wake_if_open(queue);
}

bool submit_queue_wake_worker(struct submit_queue *queue)
{
    if (!LOAD_RELAXED(queue->is_worker)) return false;
    pthread_mutex_lock(&queue->inbox_lock);
    bool is_open = queue->open;

    if (is_open) wake_soon(queue);
    pthread_mutex_unlock(&queue->inbox_lock);
    return is_open;
}

static void list_splice(struct request_list *list, struct request *first, struct request *last)
{
    last->next = NULL;
    *list->last = first;
    list->last = &last->next;
}

/* deliver_to_inbox() adds the finished requests from first to last to the inbox of their submit
 * queue. If that queue is closed, it frees them. */
static void deliver_to_inbox(struct submit_queue *queue, struct request *first,
                             struct request *last)
{
    bool idle, open;

    pthread_mutex_lock(&queue->inbox_lock);
    open = queue->open;
    idle = queue->inbox.first == NULL;
    if (open) list_splice(&queue->inbox, first, last);
    if (open && idle) wake_soon(queue);
    pthread_mutex_unlock(&queue->inbox_lock);
    if (open) return;
    last->next = NULL;
    request_free_all(first);
}

void request_deliver_all(struct submit_queue *from, struct request *requests)
{
    while (requests != NULL) {
        struct request *first = requests, *last = requests;

        while (last->next != NULL && last->next->queue == first->queue) last = last->next;
        requests = last->next;
        if (first->queue == from) list_splice(&from->done, first, last);
        else deliver_to_inbox(first->queue, first, last);
    }
}

void request_deliver(struct submit_queue *from, struct request *request)
{
    request->next = NULL;
    request_deliver_all(from, request);
}

void request_fail(struct submit_queue *from, struct request *request, const char *error)
{
    reply_begin(&from->reply, request->proto, 0);
    reply_error(&from->reply, "%s", error);
    request_keep_reply(request, &from->reply);
    request_deliver(from, request);
}
