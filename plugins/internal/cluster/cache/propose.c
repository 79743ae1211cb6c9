/* This file implements the submit queue of cache mode, which runs each request in its own thread
 * or forwards it to the owner of its group.
 *
 * Most commands at the owner never get here: the executor checks the lease of a command with one
 * key itself (executor.leases_ms). */
#include <stdio.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/command/transaction.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/forwarding/divide.h"
#include "plugins/internal/cluster/forwarding/scatter.h"
#include "plugins/internal/cluster/forwarding/script_route.h"
#include "plugins/internal/cluster/forwarding/submit_call.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/write/batch.h"

/* Above these limits on the requests in flight, the queue reports congestion. */
#define QUEUE_REQUESTS_MAX 65536u
#define QUEUE_BYTES_MAX (128ull << 20)
#define RUN_MESSAGES_MAX 256u /* A thread returns to its own clients after this many messages. */

/* ---- commands -------------------------------------------------------------------------------- */

/* may_run_now() returns true if the executor may run a command of one group without a request. A
 * script needs a request to stay in its group, and a write needs one to wait for invalidations. */
static bool may_run_now(const struct cache_mode *cache, const struct call *call, uint32_t group)
{
    uint32_t flags = call->command->flags;

    return call->session->waiting == SESSION_CLEAR && !call_is_exec(call) &&
           !(flags & (COMMAND_SCRIPT | COMMAND_BLOCKS | COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS)) &&
           !((flags & COMMAND_WRITE) &&
             LOAD_RELAXED(store_partition(call->store, group)->notifies_changes)) &&
           cache_may_use(cache, group, clock_boot_ms());
}

static void copy_routes(struct cache_queue *q)
{
    struct cache_mode *cache = q->cache;

    if (__atomic_load_n(&cache->routes_version, __ATOMIC_ACQUIRE) == q->routes_version) return;
    pthread_mutex_lock(&cache->lock);
    memcpy(q->routes, cache->routes, cache->n_groups * sizeof *q->routes);
    q->routes_version = cache->routes_version;
    pthread_mutex_unlock(&cache->lock);
}

/* owner_of() returns the connected peer that holds the lease of a group, or NULL. */
static struct peer *owner_of(const struct cache_queue *q, uint32_t group)
{
    const struct cache_route *route = &q->routes[group];

    if (route->generation == 0 || route->node == CACHE_SELF) return NULL;
    struct peer *peer = &q->cache->cluster->transport->peers[route->node];

    return peer_is_linked(peer) ? peer : NULL;
}

/* propose_metadata_write() holds the client's later commands, which may need the result. */
static enum execute_action propose_metadata_write(struct submit_queue *queue, struct call *call,
                                                  bool strict, struct request **ret)
{
    submit_call(queue, call, NULL, 0, ret);
    if (*ret == NULL) return EXECUTE_TAKEN;
    (*ret)->is_fanned_out = strict;
    call->session->in_steps = true;
    return EXECUTE_TAKEN;
}

static enum execute_action cache_propose(struct submit_queue *queue, struct call *call,
                                         const struct store_key *key, struct request **ret)
{
    struct cache_queue *q = cache_queue_of(queue);
    bool strict =
        call->session->cluster_client || cluster_redirects(q->cache->cluster, call->session);
    enum scatter_where where = SCATTER_ONE;
    const char *error = NULL;
    uint32_t group = 0;
    char why[400];

    call->wait_id = 0; /* Blocked clients of other nodes poll, and have no place in a queue. */
    if (dedup_is_command(call->command)) return here_or_held(call); /* It replies with an error. */
    if (cache_is_metadata_write(call->command))
        return propose_metadata_write(queue, call, strict, ret);
    if (key != NULL) group = key->partition->index;
    else if (call_is_exec(call)) where = divide_classify(queue, call, &group, &error);
    else where = scatter_classify(queue, call, strict, &group, &error);
    if (where == SCATTER_NOWHERE) return here_or_held(call);
    if (call->command->flags & COMMAND_WATCHES)
        return session_in_multi(call->session) ? EXECUTE_NOW
                                               : submit_watch(queue, call, group, error, ret);
    if (where == SCATTER_REFUSED) return submit_queue_refuse(queue, call, error, ret);
    if (where != SCATTER_ONE && call_is_exec(call)) return divide_propose(queue, call, strict, ret);
    if (where != SCATTER_ONE) return scatter_propose(queue, call, strict, ret);
    if (may_run_now(q->cache, call, group)) return EXECUTE_NOW;
    if (key == NULL && script_is_keyless(queue, call))
        return cache_propose_script(q, call, group, strict, ret);
    copy_routes(q);
    if (strict && !call_is_exec(call) &&
        submit_describe_move(q->cache->cluster, call, owner_of(q, group), why, sizeof why))
        return submit_queue_refuse(queue, call, why, ret);
    return submit_call(queue, call, key, group, ret);
}

static void cache_submit(struct submit_queue *queue, struct group *group,
                         struct request_list *requests)
{
    struct cache_queue *q = cache_queue_of(queue);
    struct request_list *waiting = &q->streams[group->index].waiting;

    *waiting->last = requests->first;
    waiting->last = requests->last;
    group_set_add(&q->waiting, group->index);
}

static bool cache_owns(const struct group *group)
{
    return cache_may_use(cache_of(group->wal_node->cluster), group->index, clock_boot_ms());
}

/* cache_has_keys() chooses the groups for the KEYS of a cluster client. It must not depend on
 * the lease, because a lease that has expired may resume with its keys. */
static bool cache_has_keys(const struct group *group)
{
    struct cache_mode *cache = cache_of(group->wal_node->cluster);

    pthread_mutex_lock(&cache->lock);
    bool has_keys = cache->groups[group->index].generation != 0;

    pthread_mutex_unlock(&cache->lock);
    return has_keys;
}

const struct sequencer sequencer_cache = {.propose = cache_propose,
                                          .submit = cache_submit,
                                          .leads = cache_has_keys,
                                          .applies = cache_owns};

/* ---- requests -------------------------------------------------------------------------------- */

static void execute_waiting(struct cache_queue *q, uint32_t group)
{
    struct request_list *waiting = &q->streams[group].waiting;

    while (waiting->first != NULL && cache_execute(q->queue, group, waiting->first))
        cache_finish(q, request_pop(&waiting->first), LOAD_RELAXED(q->cache->metadata.version));
}

/* expire_waiting() fails the requests that have waited too long for an owner. */
static void expire_waiting(struct cache_queue *q, uint32_t group, uint64_t now_ms)
{
    struct cache_mode *cache = q->cache;
    struct request_list *waiting = &q->streams[group].waiting;
    char why[400];

    for (struct request *t = waiting->first; t != NULL; t = t->next)
        if (t->until_ms == 0) t->until_ms = now_ms + cache->cluster->settings.wait_ms;
    if (waiting->first == NULL || waiting->first->until_ms > now_ms) return;
    pthread_mutex_lock(&cache->lock);
    snprintf(why, sizeof why, "CLUSTERDOWN no reachable node serves group %u%s%s", group,
             cache->problem[0] != '\0' ? ": " : "", cache->problem);
    pthread_mutex_unlock(&cache->lock);
    while (waiting->first != NULL && waiting->first->until_ms <= now_ms)
        request_fail(q->queue, request_pop(&waiting->first), why);
}

/* refuse_if_stalled() fails the requests that wait behind a batch for a busy owner. */
static void refuse_if_stalled(struct cache_queue *q, struct cache_stream *s, uint64_t now_ms)
{
    uint8_t busy = LOAD_RELAXED(q->cache->nodes[s->peer].busy);

    while (busy != 0 && now_ms >= s->sent_ms + CACHE_STALLED_MS && s->waiting.first != NULL)
        request_fail(q->queue, request_pop(&s->waiting.first), unit_busy_text(busy - 1));
}

static bool awaits_memory(struct cache_stream *s)
{
    return write_awaits_reply_memory(&s->reply_wait_until_ms, s->expected_reply_bytes);
}

/* dispatch() reads the clock after the requests have arrived, as the leases require. */
static void dispatch(struct cache_queue *q)
{
    uint32_t n = q->cache->n_groups;
    uint64_t now_ms = clock_boot_ms();
    struct group_set remote = {{0}};
    bool needs_retry = q->held != NULL;

    copy_routes(q);
    for (uint32_t i = group_set_next(&q->waiting, 0); i < n;
         i = group_set_next(&q->waiting, i + 1)) {
        if (group_set_has(&q->sent, i)) refuse_if_stalled(q, &q->streams[i], now_ms);
        else if (cache_may_use(q->cache, i, now_ms)) execute_waiting(q, i);
        else if (now_ms >= q->streams[i].retry_ms && owner_of(q, i) != NULL &&
                 !awaits_memory(&q->streams[i]))
            group_set_add(&remote, i);
    }
    cache_forward(q, &remote, now_ms);
    for (uint32_t i = group_set_next(&q->waiting, 0); i < n;
         i = group_set_next(&q->waiting, i + 1)) {
        struct request_list *waiting = &q->streams[i].waiting;
        bool is_stuck = waiting->first != NULL && !group_set_has(&q->sent, i);

        if (is_stuck && now_ms >= q->streams[i].checked_ms + CACHE_RETRY_MS) {
            q->streams[i].checked_ms = now_ms;
            expire_waiting(q, i, now_ms);
        }
        needs_retry |= is_stuck;
        if (waiting->first != NULL) continue;
        waiting->last = &waiting->first;
        group_set_remove(&q->waiting, i);
    }
    cache_confirm(q, now_ms);
    if (q->node_scripts != NULL) cache_run_node_scripts(q);
    needs_retry |= q->unconfirmed != NULL || q->node_scripts != NULL;
    if (needs_retry == q->needs_retry) return;
    STORE_RELAXED(q->needs_retry, needs_retry);
    if (needs_retry) cluster_wake(q->cache->cluster);
}

void cache_queue_flush(struct submit_queue *queue, uint64_t now_ms)
{
    struct cache_queue *q = cache_queue_of(queue);
    uint32_t n = q->cache->n_groups;

    queue->now_ms = now_ms;
    if (queue->n_in_flight == 0 && q->held == NULL && !q->needs_retry) return;
    /* A finished request may submit another one, such as the next step of a SCAN. */
    do {
        for (uint32_t i; (i = group_set_next(&queue->dirty, 0)) < n;)
            submit_queue_flush(queue, i, now_ms);
        dispatch(q);
        submit_queue_deliver(queue);
    } while (group_set_next(&queue->dirty, 0) < n);
}

void cache_queue_run(struct submit_queue *queue, uint64_t now_ms)
{
    struct cache_queue *q = cache_queue_of(queue);
    struct cache_message *message;
    uint32_t n = 0;

    queue->now_ms = executor_read_clock(queue->executor, now_ms);
    cache_clear_groups(q->cache, now_ms);
    STORE_RELAXED(q->n_steps, q->n_steps + 1);
    /* The other messages stay in the inbox, where they can be refused if this one is slow. */
    for (; n < RUN_MESSAGES_MAX && (message = cache_pop_message(q, false)) != NULL; n++) {
        if (message->kind == LINK_REPLY) cache_take_replies(q, message);
        else cache_serve(q, message);
        mem_free(MEM_LOG, message);
        STORE_RELAXED(q->n_steps, q->n_steps + 2);
    }
    STORE_RELAXED(q->n_steps, q->n_steps + 1);
    if (n == RUN_MESSAGES_MAX) submit_queue_wake_worker(queue);
    cache_recall(q);
    cache_send_held(q);
    cache_queue_flush(queue, now_ms);
}

bool cache_queue_congested(const struct submit_queue *queue)
{
    return queue->n_in_flight > QUEUE_REQUESTS_MAX || queue->bytes_in_flight > QUEUE_BYTES_MAX;
}

/* ---- opening and closing --------------------------------------------------------------------- */

struct submit_queue *cache_queue_open(struct cache_mode *cache, struct executor *executor,
                                      const struct submit_queue_hooks *hooks, struct error *error)
{
    struct cache_queue *q = mem_zalloc(MEM_OTHER, sizeof *q);

    if (q == NULL)
        error_set(error, LOOM_E_NOMEM, "cannot open the submit queue of cache mode: out of memory");
    else q->queue = submit_queue_open(cache->wal_node, executor, hooks, error);
    if (q == NULL || q->queue == NULL) {
        mem_free(MEM_OTHER, q);
        return NULL;
    }
    q->cache = cache;
    q->inbox_end = &q->inbox;
    random_entropy(&q->last_batch, sizeof q->last_batch);
    for (struct cache_stream *s = q->streams; s < q->streams + cache->n_groups; s++) {
        s->waiting.last = &s->waiting.first;
        s->sent.last = &s->sent.first;
    }
    q->queue->cache = cache->queues[q->queue->index] = q;
    /* Cache mode negotiates no epochs, so all commands of this node are available. */
    executor->epochs = epochs_newest();
    executor->leases_ms = cache->usable_until_ms;
    return q->queue;
}

static void free_messages(struct cache_message **list)
{
    for (struct cache_message *message; (message = *list) != NULL;) {
        *list = message->next;
        mem_free(MEM_LOG, message);
    }
}

void cache_queue_close(struct submit_queue *queue)
{
    struct cache_queue *q = cache_queue_of(queue);

    submit_queue_close(queue);
    for (struct cache_stream *s = q->streams; s < q->streams + q->cache->n_groups; s++) {
        request_free_all(s->waiting.first);
        request_free_all(s->sent.first);
    }
    request_free_all(q->unconfirmed);
    request_free_all(q->node_scripts);
    free_messages(&q->inbox);
    free_messages(&q->held);
    reply_free(&q->out);
    record_free(&q->records);
}
