/* This file connects the server to cache mode, in place of the WAL. */
#include "plugins/internal/cluster/cache/cache.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/wal/clients/clients.h"
#include "plugins/internal/wal/state/delivery.h"
#include "plugins/internal/wal/wal_plugin.h"

const struct bus_calls bus_calls_cache = {.start = cache_start,
                                          .hello = cluster_hello,
                                          .accept_hello = cluster_accept_hello,
                                          .peer_address = cluster_peer_address,
                                          .answered = cluster_target_answered,
                                          .link_up = cluster_link_up,
                                          .link_down = cache_link_down,
                                          .out = cluster_out,
                                          .frame = cache_frame,
                                          .discovered = cluster_discovered,
                                          .targets = cluster_targets,
                                          .run_once = cache_run_once,
                                          .transfer_all = cache_release_all};

static void wake_cache_loop(void *loop) { waker_wake(&((struct loop *)loop)->queue_waker); }

static void on_cache_request_done(void *loop, struct request *request)
{
    requests_done(loop, &request->head);
}

static struct submit_queue *open_loop_queue(struct loop *loop, struct error *error)
{
    const struct submit_queue_hooks hooks = {
        .wake = wake_cache_loop, .done = on_cache_request_done, .arg = loop};

    return cache_queue_open(clustering_of(loop->server)->cache, &loop->executor, &hooks, error);
}

/* The event loop has already removed expired keys, as on any node without a WAL. */
static bool has_expired_keys(struct submit_queue *queue, uint64_t now_ms, uint32_t budget_us)
{
    const struct loop *loop = queue->hooks.arg;
    struct store *store = loop->server->store;
    bool has_more = false;

    (void)now_ms, (void)budget_us;
    for (uint32_t i = loop->index; i < store_n_partitions(store);
         i += LOAD_RELAXED(loop->server->n_loops))
        has_more |= LOAD_RELAXED(store_partition(store, i)->expire_behind);
    return has_more;
}

static uint32_t no_wait_limit_ms(const struct submit_queue *queue)
{
    (void)queue;
    return 0;
}

void cache_make_queue_ops(struct request_ops *ret)
{
    *ret = wal_request_ops;
    ret->open = open_loop_queue;
    ret->close = cache_queue_close;
    ret->inspect = NULL;
    ret->flush = cache_queue_flush;
    ret->run = cache_queue_run;
    ret->tick = has_expired_keys;
    ret->congested = cache_queue_congested;
    ret->wait_limit_ms = no_wait_limit_ms;
}
