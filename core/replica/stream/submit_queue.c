/* submit_queue.c - see submit_queue.h. */
#include "core/replica/stream/submit_queue.h"
#include "core/command/rights.h"
#include "core/command/transaction.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/command/transaction_log.h"
#include "core/replica/check/check.h"
#include "core/replica/group/housekeeping.h"
#include "core/replica/snapshot/snapshotter.h"
#include "core/replica/stream/route.h"
#include "core/replica/stream/scatter.h"
#include "core/replica/stream/upload.h"

/* What may be under way before clients are asked to wait. */
#define QUEUE_REQUESTS_MAX 65536u
#define QUEUE_BYTES_MAX (128ull << 20)
/* ---- coming and going ------------------------------------------------------------------------ */

static void list_clear(struct request_list *list)
{
    list->first = NULL;
    list->last = &list->first;
}

struct submit_queue *submit_queue_open(struct replica *replica, struct executor *executor,
                                       const struct submit_queue_hooks *hooks, struct error *error)
{
    struct submit_queue *queue = mem_zalloc(MEM_OTHER, sizeof *queue);

    LOOM_ASSERT(replica->n_queues < REPLICA_QUEUES_MAX);
    if (queue == NULL) {
        error_set(error, LOOM_E_NOMEM, "no memory for an I/O thread's submit queue");
        return NULL;
    }
    queue->replica = replica;
    queue->executor = executor;
    executor->epochs = &replica->epochs;
    queue->hooks = *hooks;
    session_init(&queue->session, 0);
    queue->session.authenticated = true;
    for (uint32_t i = 0; i < REPLICA_GROUPS_MAX; i++) list_clear(&queue->batches[i]);
    list_clear(&queue->done);
    list_clear(&queue->inbox);
    pthread_mutex_init(&queue->inbox_lock, NULL);
    queue->open = true;
    queue->index = replica->n_queues;
    replica->queues[queue->index] = queue;
    __atomic_store_n(&replica->n_queues, queue->index + 1, __ATOMIC_RELEASE);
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
    for (uint32_t i = 0; i < REPLICA_GROUPS_MAX; i++) free_all(&queue->batches[i]);
    free_all(&queue->done);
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

/* ---- which groups ---------------------------------------------------------------------------- */

/* groups_of - every group whose data the command may touch.  false: its keys cannot be made out. */
static bool groups_of(struct replica *r, const struct call *call, struct group_set *ret)
{
    struct key_places keys;

    memset(ret, 0, sizeof *ret);
    if (call->command->flags & COMMAND_ALL_KEYS ||
        (r->cluster != NULL && call->command->first_key == 0)) {
        for (uint32_t i = 0; i < r->n_groups; i++) group_set_add(ret, i);
        return true;
    }
    if (!command_key_places(call->command, call->argc, call->argv, &keys) || keys.n == 0)
        return false;
    for (uint32_t i = 0; i < keys.n; i++) {
        struct slice name = call->argv[key_places_at(&keys, i)];

        if (name.bytes > STORE_KEY_MAX) return false;
        group_set_add(ret, group_of_slot(r, hash_slot(name.at, name.bytes))->index);
    }
    return true;
}

/* ---- taking commands ------------------------------------------------------------------------- */

/* submit_request - the request is on its way. */
static void submit_request(struct submit_queue *queue, struct request *request,
                           const struct group_set *groups, const struct call *call)
{
    uint32_t first = group_set_next(groups, 0);
    uint64_t now_ms = call->now_ms;

    if (upload_begin(queue, call, request, first)) return;
    submit_queue_count(queue, request);
    if (group_set_count(groups) == 1) {
        submit_queue_add(queue, request, first, now_ms);
        return;
    }
    /* What was gathered before comes before. */
    for (uint32_t i = first; i < queue->replica->n_groups; i++)
        if (group_set_has(groups, i)) submit_queue_flush(queue, i, now_ms);
    multi_group_propose(queue, request, groups, now_ms);
}

/* rights_to_carry - those that the scripts of this command, or of this EXEC, must keep within. */
static struct rights *rights_to_carry(const struct call *call, bool exec)
{
    if (call->session->rights == NULL) return NULL;
    if (!exec) return rights_travel(call->command) ? call->session->rights : NULL;
    for (const struct queued *q = call->session->transaction->first; q != NULL; q = q->next)
        if (rights_travel(q->command)) return call->session->rights;
    return NULL;
}

static enum execute_way propose_exec(struct submit_queue *queue, struct call *call,
                                     struct request **ret)
{
    struct partition_set partitions;
    struct group_set groups;
    uint8_t db = call->session->db;
    bool was_off = call->session->reply_off;
    struct rights *rights = rights_hold(rights_to_carry(call, true)); /* before an AUTH in it */
    struct transaction *t = transaction_take(call, &partitions);

    if (t == NULL) {
        rights_drop(rights);
        return EXECUTE_TAKEN;
    }
    /* As it is now, the same as in the executor: CLIENT REPLY may have been one of its commands. */
    call->silent = (call->silent && !was_off) || call->session->reply_off;
    struct request *request = request_new(queue, call, NULL);

    if (request == NULL) {
        rights_drop(rights);
        transaction_forget(t);
        call_failed(call, LOOM_E_NOMEM);
        return EXECUTE_TAKEN;
    }
    request_set_transaction(request, t);
    request->rights = rights;
    if (rights != NULL) request->bytes += rights->text.bytes;
    groups = groups_of_partitions(queue->replica, &partitions);
    if (group_set_next(&groups, 0) == REPLICA_GROUPS_MAX) group_set_add(&groups, 0);
    request->follows = call->session->waiting != SESSION_CLEAR;
    request->db = db;
    /* After a SELECT in it, the database of what follows depends on whether it runs. */
    request->concludes = call->session->db != db;
    if (request->concludes) call->session->waiting = SESSION_HELD;
    submit_request(queue, request, &groups, call);
    *ret = request;
    return EXECUTE_TAKEN;
}

/* propose_request - it touches these groups. */
static enum execute_way propose_request(struct submit_queue *queue, struct call *call,
                                        const struct store_key *key, const struct group_set *groups,
                                        struct request **ret)
{
    struct request *refused, *request = submit_queue_request(queue, call, key, &refused);

    *ret = request != NULL ? request : refused;
    if (request != NULL) submit_request(queue, request, groups, call);
    return EXECUTE_TAKEN;
}

static enum execute_way here_or_held(const struct call *call)
{
    return call->session->waiting == SESSION_CLEAR ? EXECUTE_NOW : EXECUTE_HOLD;
}

/* propose_watch - WATCH on a node of a cluster; refusal: why it cannot go into the log, or NULL. */
static enum execute_way propose_watch(struct submit_queue *queue, struct call *call, uint32_t group,
                                      const char *refusal, struct request **ret)
{
    struct cluster *c = queue->replica->cluster;
    struct group_set groups = {{0}};
    char why[400];

    if (session_in_multi(call->session) ||
        (bootstrap_state(c) == BOOTSTRAP_FORMED && !protocol_in_force(c, PROTOCOL_2)))
        return EXECUTE_NOW;
    group_set_add(&groups, group);
    if (refusal == NULL && METRIC_READ(call->executor->loading))
        refusal = "LOADING LoomCache is loading the dataset in memory";
    if (refusal == NULL && route_look(queue, call, true, &groups, why, sizeof why) == ROUTE_REFUSED)
        refusal = why;
    if (transaction_watch_ask(call)) {
        if (refusal != NULL) submit_queue_refuse(queue, call, refusal, ret);
        else propose_request(queue, call, NULL, &groups, ret);
    }
    if (*ret != NULL) (*ret)->concludes = true;
    else transaction_watch_answer(call->session, VERSIONS_NEVER);
    return EXECUTE_TAKEN;
}

/* is_in_force - if not, a member may still run a release that could not apply it.  What waits for
 * a cluster to form waits for one of this release, but not for one with the same plugins. */
static bool is_in_force(struct cluster *c, const struct command *command)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED) return command->set == EPOCH_OWN_SET;
    return command_in_force(command, &c->replica->epochs) &&
           (!(command->flags & COMMAND_PROTOCOL_2) || protocol_in_force(c, PROTOCOL_2));
}

static bool is_too_new(struct cluster *c, const struct call *call, bool exec)
{
    if (rights_to_carry(call, exec) != NULL && bootstrap_state(c) == BOOTSTRAP_FORMED &&
        !protocol_in_force(c, PROTOCOL_4))
        return true;
    if (dedup_is_command(call->command)) return !is_in_force(c, command_find(call->argv[2]));
    if (!exec) return !is_in_force(c, call->command);
    for (const struct queued *q = call->session->transaction->first; q != NULL; q = q->next)
        if (!is_in_force(c, q->command)) return true;
    return false;
}

/* keeps_places - may blocking commands have tickets?  A node that is no member of the group would
 * not know when it is its clients' turn. */
static bool keeps_places(const struct submit_queue *queue, uint32_t group)
{
    struct replica *r = queue->replica;

    return bootstrap_state(r->cluster) == BOOTSTRAP_FORMED &&
           protocol_in_force(r->cluster, PROTOCOL_3) &&
           submit_queue_applies(queue, store_partition(r->store, r->groups[group].first_partition));
}

/* propose_clustered - on a node of a cluster. */
static enum execute_way propose_clustered(struct submit_queue *queue, struct call *call,
                                          const struct store_key *key, bool exec,
                                          struct request **ret)
{
    struct replica *r = queue->replica;
    bool strict = call->session->cluster_client || r->cluster->settings.redirect;
    enum scatter_where where = SCATTER_ONE;
    struct group_set groups = {{0}};
    const char *error = NULL;
    uint32_t group = 0;
    char why[400];

    if (key != NULL) group = group_of_partition(r, key->partition->index)->index;
    else where = scatter_look(r, call, strict, &group, &error);
    if (where == SCATTER_NOWHERE) return here_or_held(call);
    if (call->command->flags & COMMAND_WATCHES)
        return propose_watch(queue, call, group, error, ret);
    if (where == SCATTER_REFUSED) return submit_queue_refuse(queue, call, error, ret);
    if (is_too_new(r->cluster, call, exec))
        return submit_queue_refuse(queue, call, COMMAND_TOO_NEW, ret);
    if (where == SCATTER_ONE) group_set_add(&groups, group);
    if (call->ticket != 0 && (where != SCATTER_ONE || !keeps_places(queue, group)))
        call->ticket = 0;
    switch (route_look(queue, call, exec, &groups, why, sizeof why)) {
    case ROUTE_NOW: return EXECUTE_NOW;
    case ROUTE_SCATTER: return scatter_propose(queue, call, strict, ret);
    case ROUTE_REFUSED: return submit_queue_refuse(queue, call, why, ret);
    case ROUTE_ON: break;
    }
    return exec ? propose_exec(queue, call, ret) : propose_request(queue, call, key, &groups, ret);
}

enum execute_way submit_queue_propose(struct submit_queue *queue, struct call *call,
                                      const struct store_key *key, struct request **ret)
{
    struct replica *r = queue->replica;
    bool exec = !(call->command->flags & COMMAND_ROUTED);
    bool logged = exec || (call->command->flags & COMMAND_WRITE);
    struct group_set groups = {{0}};
    char why[400];
    const char *refused;

    struct call inner;

    *ret = NULL;
    if (call->session->waiting == SESSION_CLEAR) call->session->in_steps = false;
    if (call->session->in_steps) return EXECUTE_HOLD;
    if (dedup_is_command(call->command) && dedup_inner(call, &inner, why, sizeof why) != NULL)
        return submit_queue_refuse(queue, call, why, ret);
    if (r->cluster != NULL) return propose_clustered(queue, call, key, exec, ret);
    if (call->command->flags & COMMAND_WATCHES) return EXECUTE_NOW;
    if (key != NULL) group_set_add(&groups, group_of_partition(r, key->partition->index)->index);
    else if (!exec && !groups_of(r, call, &groups)) return here_or_held(call);
    if (!logged && group_set_count(&groups) != 1) return EXECUTE_HOLD;
    refused = logged ? replica_refusal(r, why, sizeof why) : NULL;
    if (refused != NULL) return submit_queue_refuse(queue, call, refused, ret);
    if (exec) return propose_exec(queue, call, ret);
    return propose_request(queue, call, key, &groups, ret);
}

/* ---- delivering ------------------------------------------------------------------------------ */

/* deliver_done - what is done is answered once the log has it: with sync = interval or never that
 * means the kernel.  While the disk has no room the answers stay here; a tick, or space, tries
 * again. */
static void deliver_done(struct submit_queue *queue)
{
    struct replica *r = queue->replica;

    if (METRIC_READ(r->sync) != LOG_SYNC_ALWAYS && log_write(r->log) != 0) return;
    while (queue->done.first != NULL) {
        struct request *requests = queue->done.first;

        list_clear(&queue->done);
        while (requests != NULL) {
            struct request *request = request_pop(&requests);

            request->done = true;
            METRIC_SET(queue->n_under_way, queue->n_under_way - 1);
            queue->bytes_under_way -= request->bytes;
            if (request->origin == REQUEST_OF_UPLOAD) {
                upload_done(queue, request);
                continue;
            }
            if (request->origin == REQUEST_OF_SCATTER) request = scatter_done(queue, request);
            if (request != NULL) queue->hooks.done(queue->hooks.arg, request);
        }
    }
}

/* ---- the turn -------------------------------------------------------------------------------- */

/* advance_all - apply what is durable by now. */
static void advance_all(struct submit_queue *queue)
{
    struct replica *r = queue->replica;
    struct group_set waiting = {{0}};

    for (uint32_t i = 0; i < r->n_groups; i++)
        if (__atomic_load_n(&r->groups[i].waiting, __ATOMIC_ACQUIRE)) group_set_add(&waiting, i);
    group_advance(queue, waiting);
}

/* sync_on_idle_thread - with one client there is no other to keep waiting, and two switches between
 * threads cost as much as half an fdatasync. */
static bool sync_on_idle_thread(struct submit_queue *queue)
{
    struct replica *r = queue->replica;

    if (queue->hooks.idle_thread == NULL || !queue->hooks.idle_thread(queue->hooks.arg) ||
        log_sync_here(r->log) != 0)
        return false;
    advance_all(queue);
    for (uint32_t i = 0; i < __atomic_load_n(&r->n_queues, __ATOMIC_ACQUIRE); i++)
        if (r->queues[i] != queue) submit_queue_wake(r->queues[i]);
    return true;
}

void submit_queue_time(struct submit_queue *queue, uint64_t now_ms) { queue->now_ms = now_ms; }

void submit_queue_turn(struct submit_queue *queue, uint64_t now_ms)
{
    struct replica *r = queue->replica;
    uint32_t n = r->n_groups, start = queue->next_share++ % n;

    queue->now_ms = now_ms;
    if (queue->n_under_way == 0 && queue->done.first == NULL) return;
    /* Submit queues begin at different groups, so that they seldom wait for each other. */
    for (uint32_t k = 0; k < n; k++) {
        uint32_t i = (start + k) % n;

        if (group_set_has(&queue->dirty, i)) submit_queue_flush(queue, i, now_ms);
    }
    /* Reads of a cluster put nothing into the log. */
    if (METRIC_READ(r->sync) == LOG_SYNC_ALWAYS &&
        log_position(r->log) != log_durable_position(r->log) && !sync_on_idle_thread(queue))
        log_write(r->log);
    deliver_done(queue);
}

void submit_queue_run(struct submit_queue *queue)
{
    advance_all(queue);
    pthread_mutex_lock(&queue->inbox_lock);
    struct request *inbox = queue->inbox.first;

    list_clear(&queue->inbox);
    pthread_mutex_unlock(&queue->inbox_lock);
    while (inbox != NULL) request_list_add(&queue->done, request_pop(&inbox));
    deliver_done(queue);
}

/* ---- housekeeping ---------------------------------------------------------------------------- */

bool submit_queue_tick(struct submit_queue *queue, uint64_t now_ms, uint32_t budget_us)
{
    struct replica *r = queue->replica;
    uint32_t n = METRIC_READ(r->n_queues), n_mine = (r->n_groups + n - 1) / n;
    bool behind = false;

    if (!replica_ready(r)) return false;
    queue->now_ms = now_ms;
    for (uint32_t i = queue->index; i < r->n_groups; i += n) {
        struct group *group = &r->groups[i];
        bool clustered = __atomic_load_n(&group->member, __ATOMIC_ACQUIRE) != NULL;

        if (clustered && !member_leads(group)) continue;
        if (log_accepts(r->log))
            behind |= housekeeping_step(queue, group, now_ms, (budget_us + n_mine - 1) / n_mine);
    }
    if (METRIC_READ(r->sync) == LOG_SYNC_ALWAYS) log_write(r->log);
    deliver_done(queue);
    if (queue->index == 0) snapshotter_due(r);
    return behind;
}

bool submit_queue_applies(const struct submit_queue *queue, const struct partition *p)
{
    const struct group *group = group_of_partition(queue->replica, p->index);
    const struct member *m = __atomic_load_n(&group->member, __ATOMIC_ACQUIRE);

    return queue->replica->cluster == NULL ||
           (m != NULL && METRIC_READ(m->voters.belongs) && !check_is_quarantined(group));
}

bool submit_queue_congested(const struct submit_queue *queue)
{
    return queue->n_under_way > QUEUE_REQUESTS_MAX || queue->bytes_under_way > QUEUE_BYTES_MAX ||
           checkpoint_full(queue->replica->store);
}
