/* This file implements the submit queue, through which one I/O thread proposes its requests. */
#include "plugins/internal/wal/write/submit_queue.h"

#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/base/stall.h"
#include "core/command/transaction.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/state/wakeups.h"
#include "plugins/internal/wal/write/batch.h"
#include "plugins/internal/wal/write/housekeeping.h"
#include "plugins/internal/wal/write/worker.h"

/* Above these limits on the requests in flight, the queue reports congestion. */
#define QUEUE_REQUESTS_MAX 65536u
#define QUEUE_BYTES_MAX (128ull << 20)
/* A client waits this long for its true reply after a disk fault has been detected. */
#define FAULT_WAIT_MS 5000u

/* ---- opening and closing --------------------------------------------------------------------- */

static void list_clear(struct request_list *list)
{
    list->first = NULL;
    list->last = &list->first;
}

struct submit_queue *submit_queue_open(struct wal_node *wal_node, struct executor *executor,
                                       const struct submit_queue_hooks *hooks, struct error *error)
{
    struct submit_queue *queue = mem_zalloc(MEM_OTHER, sizeof *queue);

    ASSERT(wal_node->n_queues < WAL_NODE_QUEUES_MAX);
    if (queue == NULL) {
        error_set(error, LOOM_E_NOMEM,
                  "cannot open the submit queue of an I/O thread: out of memory");
        return NULL;
    }
    queue->wal_node = wal_node;
    queue->executor = executor;
    executor->epochs = &wal_node->epochs;
    queue->hooks = *hooks;
    session_init(&queue->session, 0);
    queue->session.authenticated = true;
    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++) list_clear(&queue->batches[i]);
    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++) list_clear(&queue->reads.waiting[i]);
    list_clear(&queue->done);
    list_clear(&queue->inbox);
    list_clear(&queue->routes.held);
    queue->routes.version = group_map_copy_routes(&wal_node->map, queue->routes.of);
    queue_count_groups(queue);
    mutex_init_adaptive(&queue->inbox_lock);
    queue->open = queue->is_worker = true;
    queue->batch = 1;
    queue->index = wal_node->n_queues;
    wal_node->queues[queue->index] = queue;
    __atomic_store_n(&wal_node->n_queues, queue->index + 1, __ATOMIC_RELEASE);
    return queue;
}

static void free_all(struct request_list *list)
{
    request_free_all(list->first);
    list_clear(list);
}

void submit_queue_close(struct submit_queue *queue)
{
    if (queue == NULL) return;
    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++) free_all(&queue->batches[i]);
    for (uint32_t i = 0; i < WAL_NODE_IDS_MAX; i++) free_all(&queue->reads.waiting[i]);
    free_all(&queue->done);
    free_all(&queue->routes.held);
    request_free_all(queue->routes.stale);
    queue->routes.stale = NULL;
    submit_queue_mute(queue);
    reply_free(&queue->reply);
}

void submit_queue_mute(struct submit_queue *queue)
{
    pthread_mutex_lock(&queue->inbox_lock);
    queue->open = false;
    free_all(&queue->inbox);
    pthread_mutex_unlock(&queue->inbox_lock);
}

void submit_queue_free(struct submit_queue *queue)
{
    pthread_mutex_destroy(&queue->inbox_lock);
    mem_free(MEM_OTHER, queue);
}

/* ---- taking commands ------------------------------------------------------------------------- */

/* exec_needs_recovery() returns true for a transaction that needs a worker before there is one. Its
 * commands may be allowed during recovery because they otherwise run on the client's thread. */
static bool exec_needs_recovery(const struct call *call)
{
    return call_is_exec(call) && LOAD_RELAXED(call->executor->loading) &&
           (transaction_flags(call->session) & (COMMAND_ROUTED | COMMAND_INSPECTS));
}

/* refuses_wrapped() is not inlined, so that other commands do not pay for its stack frame. */
static __attribute__((noinline)) bool refuses_wrapped(struct submit_queue *queue, struct call *call,
                                                      struct request **ret)
{
    struct call inner;
    char why[400];

    if (dedup_inner(call, &inner, why, sizeof why) == NULL) return false;
    submit_queue_refuse(queue, call, why, ret);
    return true;
}

enum execute_action submit_queue_propose(struct submit_queue *queue, struct call *call,
                                         const struct store_key *key, struct request **ret)
{
    *ret = NULL;
    if (call->session->waiting == SESSION_CLEAR) call->session->in_steps = false;
    if (call->session->in_steps) return EXECUTE_HOLD;
    if (dedup_is_command(call->command) && refuses_wrapped(queue, call, ret)) return EXECUTE_TAKEN;
    if (exec_needs_recovery(call)) return submit_queue_refuse(queue, call, REQUEST_LOADING, ret);
    return queue->wal_node->sequencer->propose(queue, call, key, ret);
}

/* ---- delivering ------------------------------------------------------------------------------ */

/* Recovery also changes the routes when it replays a split, but owns the groups and the WAL. */
static bool must_reroute(const struct submit_queue *queue)
{
    const struct wal_node *w = queue->wal_node;

    return (queue->routes.n_closed > 0 || queue->routes.version != LOAD_RELAXED(w->map.version)) &&
           w->sequencer->reroute != NULL && wal_node_ready(w);
}

static void deliver_one(struct submit_queue *queue, struct request *request)
{
    if (request->is_out) {
        queue->routes.n_out[request->group]--;
        request_client_slot(request)->n_routed--;
        request->is_out = false;
    }
    if (request->is_stale && request->origin != REQUEST_OF_PEER) {
        request->next = queue->routes.stale;
        queue->routes.stale = request;
        return;
    }
    request->done = true;
    STORE_RELAXED(queue->n_in_flight, queue->n_in_flight - 1);
    queue->bytes_in_flight -= request->bytes;
    /* After a split, a part can itself consist of parts. */
    while (request != NULL && request->origin != REQUEST_OF_CLIENT &&
           request->origin != REQUEST_OF_PEER)
        request = queue->wal_node->sequencer->part_done(queue, request);
    if (request != NULL) queue->hooks.done(queue->hooks.arg, request);
}

/* This function makes the WAL store the appended entries, and passes finished requests to the
 * done() hook. A WAL without threads writes at once, and fails while the disk is full. The requests
 * then stay in the queue. The next tick, or newly freed space, triggers a retry. */
void submit_queue_deliver(struct submit_queue *queue)
{
    struct wal_node *w = queue->wal_node;

    if (wal_node_ready(w) && wal_write_soon(w->log) != 0) return;
    do {
        struct request *requests = queue->done.first;

        /* A request returns to the queue that submitted it. */
        ASSERT(requests == NULL || (requests->queue == queue && queue->n_in_flight > 0));
        list_clear(&queue->done);
        while (requests != NULL) deliver_one(queue, request_pop(&requests));
        if (must_reroute(queue)) w->sequencer->reroute(queue);
    } while (queue->done.first != NULL);
}

/* ---- the event-loop iteration ---------------------------------------------------------------- */

/* collects_wakeups() returns true if the queue's thread wakes the cluster thread once for all
 * groups, and then starts collecting. */
static bool collects_wakeups(const struct submit_queue *queue)
{
    const struct wal_node *w = queue->wal_node;

    if (w->cluster == NULL || wal_node_n_groups(w) == 1 || !queue->is_worker) return false;
    wakeups_collect(WAKEUP_CLUSTER_THREAD);
    return true;
}

/* advance_all() releases the batches that have become durable, and does the work for which this
 * thread was woken. */
static void advance_all(struct submit_queue *queue)
{
    struct wal_node *w = queue->wal_node;

    DATA_GROUPS_EACH (i, w) {
        struct group *group = &w->groups[i];

        if (!__atomic_load_n(&group->waiting, __ATOMIC_ACQUIRE) &&
            !__atomic_load_n(&group->worker.woken_ms, __ATOMIC_ACQUIRE))
            continue;
        stall_lock(&group->lock);
        worker_run(queue, group);
        pthread_mutex_unlock(&group->lock);
    }
}

void submit_queue_set_time(struct submit_queue *queue, uint64_t now_ms) { queue->now_ms = now_ms; }

void submit_queue_flush_all(struct submit_queue *queue, uint64_t now_ms)
{
    struct wal_node *w = queue->wal_node;
    uint32_t n = wal_node_n_ids(w), start = queue->next_share++ % n;

    queue->now_ms = now_ms;
    if (queue->n_in_flight == 0 && queue->done.first == NULL && !must_reroute(queue)) return;
    bool collects = collects_wakeups(queue);

    /* Submit queues begin at different groups, so that they seldom wait for each other. */
    for (uint32_t k = 0; k < n; k++) {
        uint32_t i = (start + k) % n;

        if (group_set_has(&queue->dirty, i)) submit_queue_flush(queue, i, now_ms);
    }
    if (collects) wakeups_send();
    queue->mixed = false;
    /* Fast writers would reach the bound of the WAL before the next tick. */
    if (wal_node_ready(w) && wal_position(w->log) >= LOAD_RELAXED(w->limits.snapshot_at))
        snapshotter_start_if_due(w);
    submit_queue_deliver(queue);
}

void submit_queue_run(struct submit_queue *queue)
{
    const struct sequencer *sequencer = queue->wal_node->sequencer;

    if (sequencer->before_work != NULL) sequencer->before_work(queue);
    bool collects = collects_wakeups(queue);

    advance_all(queue);
    if (collects) wakeups_send();
    pthread_mutex_lock(&queue->inbox_lock);
    struct request *inbox = queue->inbox.first;

    list_clear(&queue->inbox);
    pthread_mutex_unlock(&queue->inbox_lock);
    while (inbox != NULL) request_list_add(&queue->done, request_pop(&inbox));
    submit_queue_deliver(queue);
}

/* ---- housekeeping ---------------------------------------------------------------------------- */

bool submit_queue_tick(struct submit_queue *queue, uint64_t now_ms, uint32_t budget_us)
{
    struct wal_node *w = queue->wal_node;
    uint32_t n = LOAD_RELAXED(w->n_queues),
             n_mine = w->cluster != NULL ? (wal_node_n_groups(w) + n - 1) / n : 1;
    bool has_more = false;

    if (!wal_node_ready(w)) return false;
    queue->now_ms = now_ms;
    for (uint32_t i = queue->index; i < wal_node_n_groups(w); i += n) {
        struct group *group = &w->groups[group_map_id(&w->map, i)];

        if (w->sequencer->leads(group) && wal_node_disk_fault(w) == DISK_FAULT_NONE)
            has_more |= housekeeping_request(queue, group, (budget_us + n_mine - 1) / n_mine);
    }
    submit_queue_deliver(queue);
    if (queue->index == 0) snapshotter_start_if_due(w);
    return has_more;
}

bool submit_queue_applies(const struct submit_queue *queue, const struct partition *p)
{
    return queue->wal_node->sequencer->applies(group_of_partition(queue->wal_node, p->index));
}

bool submit_queue_congested(const struct submit_queue *queue)
{
    const struct wal_node *w = queue->wal_node;

    /* The congestion would last as long as the fault, and new writes are refused meanwhile. */
    if (wal_node_is_blocked(w)) return false;
    if (queue->n_in_flight > QUEUE_REQUESTS_MAX || queue->bytes_in_flight > QUEUE_BYTES_MAX)
        return true;
    if (LOAD_RELAXED(w->disk_stalled)) return false;
    /* In a cluster, the leader of each group makes writes wait for a snapshot (route.c). */
    return checkpoint_full(w->store) ||
           (w->cluster == NULL && wal_node_ready(w) && wal_node_writes_wait(w));
}

uint32_t submit_queue_wait_limit_ms(const struct submit_queue *queue)
{
    const struct wal_node *w = queue->wal_node;

    return wal_node_disk_fault(w) != DISK_FAULT_NONE || wal_node_is_blocked(w) ? FAULT_WAIT_MS : 0;
}
