/* This file submits requests again after their group has been split (reroute.h). */
#include "plugins/internal/cluster/forwarding/reroute.h"

#include "plugins/internal/cluster/forwarding/divide.h"
#include "plugins/internal/cluster/forwarding/upload.h"
#include "plugins/internal/wal/write/batch.h"

/* sort_by_order() is a merge sort of a list of n requests. */
static struct request *sort_by_order(struct request *a, uint32_t n)
{
    struct request_list sorted = {NULL, &sorted.first};
    struct request **middle = &a;

    if (n < 2) return a;
    for (uint32_t i = 0; i < n / 2; i++) middle = &(*middle)->next;
    struct request *b = sort_by_order(*middle, n - n / 2);

    *middle = NULL;
    a = sort_by_order(a, n / 2);
    while (a != NULL && b != NULL)
        request_list_add(&sorted, request_pop(a->order < b->order ? &a : &b));
    *sorted.last = a != NULL ? a : b;
    return sorted.first;
}

/* take_group() removes and returns the requests of one group. *ret_last receives the end of the
 * remaining list. */
static struct request *take_group(struct request **at, uint32_t group, struct request ***ret_last)
{
    struct request_list taken = {NULL, &taken.first};

    while (*at != NULL) {
        if ((*at)->group == group) request_list_add(&taken, request_pop(at));
        else at = &(*at)->next;
    }
    *ret_last = at;
    return taken.first;
}

static void submit_again(struct submit_queue *queue, struct request *requests)
{
    while (requests != NULL) {
        struct request *request = request_pop(&requests);

        ASSERT(request->queue == queue && !request->is_out && !request->done);
        STORE_RELAXED(queue->n_in_flight, queue->n_in_flight - 1);
        queue->bytes_in_flight -= request->bytes;
        request = upload_cancel(request);
        request->is_stale = request->repeated = request->has_own_reply = false;
        request->took_ns = 0;
        pending_reply_clear(&request->head);
        if (request->transaction != NULL) divide_again(queue, request);
        else scatter_again(queue, request);
    }
}

static void reopen_group(struct submit_queue *queue, uint32_t group)
{
    struct queue_routes *routes = &queue->routes;
    struct group_map *map = &queue->wal_node->map;
    const struct group_range range = group_map_range(map, group, queue_depth_of(queue, group));
    struct group_route newest[STORE_PARTITIONS_MAX];
    struct request **last;

    /* No request may overtake one that was sent with the old routes. */
    ASSERT(routes->n_closed > 0 && routes->n_out[group] == 0);
    /* The current batch was made with the old routes, so it is held too. */
    submit_queue_flush(queue, group, queue->now_ms);
    struct request *stale = take_group(&routes->stale, group, &last);
    struct request *held = take_group(&routes->held.first, group, &routes->held.last);

    group_map_copy_routes(map, newest);
    memcpy(routes->of + range.first, newest + range.first, range.n * sizeof *newest);
    queue_count_groups(queue);
    group_set_remove(&routes->closed, group);
    routes->n_closed--;
    submit_again(queue, sort_by_order(stale, request_count(stale)));
    submit_again(queue, held);
    /* The batches of this event-loop iteration may already have been flushed. */
    submit_queue_wake(queue);
}

void reroute(struct submit_queue *queue)
{
    struct queue_routes *routes = &queue->routes;
    struct group_map *map = &queue->wal_node->map;

    if (LOAD_RELAXED(map->version) != routes->version) {
        struct group_route newest[STORE_PARTITIONS_MAX];

        routes->version = group_map_copy_routes(map, newest);
        for (uint32_t i = 0; i < map->n_partitions; i++)
            if (newest[i].depth != routes->of[i].depth) reroute_close(routes, routes->of[i].id);
    }
    for (uint32_t i = group_set_next(&routes->closed, 0); i < WAL_NODE_IDS_MAX;
         i = group_set_next(&routes->closed, i + 1))
        if (routes->n_out[i] == 0) reopen_group(queue, i);
}
