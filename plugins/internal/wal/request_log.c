/* This file implements struct request_ops, the interface through which the server proposes
 * commands, with the submit queues of plugins/internal/wal. */
#include "plugins/internal/wal/clients/clients.h"
#include "plugins/internal/wal/wal_plugin.h"
#include "plugins/internal/wal/write/submit_queue.h"

static void wake_loop(void *loop) { waker_wake(&((struct loop *)loop)->queue_waker); }

static void on_request_done(void *loop, struct request *request)
{
    requests_done(loop, &request->head);
}

static struct submit_queue *queue_open(struct loop *loop, struct error *error)
{
    const struct submit_queue_hooks hooks = {
        .wake = wake_loop, .done = on_request_done, .arg = loop};

    return submit_queue_open(loop->server->wal_node, &loop->executor, &hooks, error);
}

static enum execute_action queue_propose(struct submit_queue *queue, struct call *call,
                                         const struct store_key *key, struct pending_reply **ret)
{
    struct request *request = NULL;
    enum execute_action way = submit_queue_propose(queue, call, key, &request);

    *ret = (struct pending_reply *)request;
    return way;
}

static void queue_run(struct submit_queue *queue, uint64_t now_ms)
{
    submit_queue_set_time(queue, now_ms);
    submit_queue_run(queue);
}

static void head_free(struct pending_reply *head) { request_free((struct request *)head); }

const struct request_ops wal_request_ops = {
    .open = queue_open,
    .stop_waking = submit_queue_mute,
    .close = submit_queue_close,
    .propose = queue_propose,
    .propose_for_client = requests_propose,
    .inspect = inspection_run,
    .flush = submit_queue_flush_all,
    .run = queue_run,
    .tick = submit_queue_tick,
    .applies = submit_queue_applies,
    .congested = submit_queue_congested,
    .holds_read = intake_holds_read,
    .gives_turn = intake_gives_turn,
    .wait_limit_ms = submit_queue_wait_limit_ms,
    .abandon_overdue = requests_abandon_overdue,
    .review = review_request,
    .conclude = requests_conclude,
    .free = head_free,
};
