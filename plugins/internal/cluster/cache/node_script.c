/* This file runs a cluster client's script without keys on all groups that this node owns. Such a
 * client sends the script to every master, as it does in Redis Cluster.
 *
 * The script waits while some group has no usable owner, because the client might visit no node
 * that covers that group. A group that moves loses its keys, so it cannot escape the client by
 * moving to a node that the client has already visited. */
#include "core/command/transaction.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/forwarding/scatter.h"
#include "plugins/internal/cluster/forwarding/script_route.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/state/request_execute.h"

/* has_only_scripts() returns false for a transaction with a command such as SCRIPT LOAD, which
 * must run at the owner of its group. */
static bool has_only_scripts(const struct call *call)
{
    if (!call_is_exec(call)) return true;
    for (const struct queued *q = call->session->transaction->first; q != NULL; q = q->next)
        if ((q->command->flags & (COMMAND_ROUTED | COMMAND_INSPECTS)) &&
            !command_runs_script(q->command))
            return false;
    return true;
}

/* The list needs no order, because each client has at most one script in it. */
static void add_node_script(struct cache_queue *q, struct request *request)
{
    request->next = q->node_scripts;
    q->node_scripts = request;
}

enum execute_action cache_propose_script(struct cache_queue *q, struct call *call, uint32_t group,
                                         bool strict, struct request **ret)
{
    bool may_move = script_may_move(q->queue, call);

    if (!strict || !may_move || !has_only_scripts(call))
        return script_propose(q->queue, call, group, may_move, ret);
    if (call->session->waiting != SESSION_CLEAR) return EXECUTE_HOLD;
    if (script_request(q->queue, call, true, ret) == NULL) return EXECUTE_TAKEN;
    (*ret)->until_ms = clock_boot_ms() + q->cache->cluster->settings.wait_ms;
    add_node_script(q, *ret);
    submit_queue_count(q->queue, *ret);
    return EXECUTE_TAKEN;
}

/* find_owned() collects the groups whose keys this node has. It returns false if one of them cannot
 * be used now, or if another group has no reachable owner. */
static bool find_owned(struct cache_queue *q, struct partition_set *ret, uint32_t *ret_first)
{
    struct cache_mode *cache = q->cache;
    struct group_set owned = {{0}};
    uint64_t now_ms = clock_boot_ms();
    bool are_usable = true;

    pthread_mutex_lock(&cache->lock);
    for (uint32_t i = 0; i < cache->n_groups; i++) {
        if (cache->groups[i].generation == 0) continue;
        group_set_add(&owned, i);
        partition_set_add(ret, i);
        are_usable &= cache_may_use(cache, i, now_ms);
    }
    pthread_mutex_unlock(&cache->lock);
    *ret_first = group_set_next(&owned, 0);
    return are_usable && !scatter_misses_group(q->queue, &owned);
}

/* run_on_node() leaves the reply in queue->reply, or returns false if the script must wait. */
static bool run_on_node(struct cache_queue *q, struct request *request)
{
    struct submit_queue *queue = q->queue;
    struct partition_set owned = {{0}};
    struct script_scope scope = {.owned = &owned};
    const char *error = NULL;

    for (uint32_t i = 0; error == NULL && i < q->cache->n_groups; i++)
        error = cache_await_partition(store_partition(queue->wal_node->store, i));
    if (error == NULL && !find_owned(q, &owned, &scope.metadata_partition)) return false;
    if (error == NULL && scope.metadata_partition >= q->cache->n_groups)
        error =
            "TRYAGAIN the script was not executed: this node owns no slots. Reload the slot map";
    if (error != NULL) {
        reply_begin(&queue->reply, request->proto, 0);
        reply_error(&queue->reply, "%s", error);
        return true;
    }
    if (!cache_install_metadata(q->cache, scope.metadata_partition, queue->now_ms)) return false;
    script_scope = &scope;
    request_execute(queue, request, NULL, queue->now_ms);
    script_scope = NULL;
    return true;
}

void cache_run_node_scripts(struct cache_queue *q)
{
    struct request *requests = q->node_scripts;

    for (q->node_scripts = NULL; requests != NULL;) {
        struct request *request = request_pop(&requests);

        if (run_on_node(q, request)) cache_finish(q, request, 0);
        else if (clock_boot_ms() < request->until_ms) add_node_script(q, request);
        else request_fail(q->queue, request, SCATTER_NO_LEADER);
    }
}
