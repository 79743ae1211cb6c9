/* This file submits the attempts of a script until one runs in the right place (script_route.h). */
#include "plugins/internal/cluster/forwarding/script_route.h"

#include "core/base/hash.h"
#include "plugins/internal/cluster/forwarding/reach.h"
#include "plugins/internal/cluster/forwarding/submit_call.h"
#include "plugins/internal/cluster/forwarding/upload.h"
#include "plugins/internal/cluster/group/follower.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/group/read_report.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/state/request_execute.h"
#include "plugins/internal/wal/write/batch.h"

/* A script moves once. It moves again after a split, or if its first key depends on the time. */
#define SCRIPT_MOVES_MAX 8u
#define SCRIPT_NO_GROUP                                                                            \
    "ERR the script had no effect: its first key was in another group in every attempt. Declare "  \
    "that key in KEYS"
#define SCRIPT_IN_PIPELINE                                                                         \
    "TRYAGAIN the script had no effect: its first key is in another group, and moving it there "   \
    "would reorder the pipeline. Send it separately, or declare that key in KEYS"

/* ---- which calls ----------------------------------------------------------------------------- */

bool script_is_keyless(const struct submit_queue *queue, const struct call *call)
{
    struct key_positions keys;
    bool has_script = false;

    if (!call_is_exec(call)) {
        if (!command_runs_script(call->command)) return false;
        command_key_positions(call->command, call->argc, call->argv, &keys);
        return keys.n == 0;
    }
    const struct transaction *t = call->session->transaction;

    if (!(t->flags & COMMAND_SCRIPT) || t->watched.n > 0) return false;
    for (const struct queued *q = t->first; q != NULL; q = q->next) {
        if (reach_of(queue->wal_node, q).kind != REACH_ANY) return false;
        has_script |= command_runs_script(q->command);
    }
    return has_script;
}

bool script_may_move(const struct submit_queue *queue, const struct call *call)
{
    return queue->routes.n_groups > 1 &&
           !scatter_stays_in_db(queue->wal_node, call->command, call->session->db);
}

/* ---- attempts -------------------------------------------------------------------------------- */

struct request *script_request(struct submit_queue *queue, struct call *call, bool waits,
                               struct request **ret)
{
    struct group_set groups;
    struct request *request = call_is_exec(call) ? submit_queue_exec(queue, call, &groups)
                                                 : submit_queue_request(queue, call, NULL, ret);
    const uint64_t unique[] = {queue->wal_node->self, call->session->id, ++queue->n_scripts};

    if (request == NULL) return NULL;
    request->is_attempt = true;
    request->script = (struct request_script){
        .history.seed = 1 | hash_key(unique, sizeof unique, 0, clock_monotonic_ns()),
        .history.is_guess = waits && script_may_move(queue, call),
        .is_exclusive = waits,
        .may_read_here = call->session->readonly && !call->session->tracks && !call_is_exec(call) &&
                         waits && !cluster_is_cache(queue->wal_node->cluster)};
    call->session->in_steps = waits;
    queue->now_ms = call->now_ms;
    return *ret = request;
}

/* The locks are held, so neither a snapshot nor a split can change the group afterward. */
static bool is_readable_copy(const void *arg)
{
    const struct request *request = arg;
    const struct group *group = &request->queue->wal_node->groups[request->group];

    return follower_is_fresh(group, clock_boot_ms()) && store_log_is_quiet(&group->log) &&
           __atomic_load_n(&group->depth, __ATOMIC_ACQUIRE) == request->depth;
}

/* attempt_on_follower() returns false, and does nothing, unless this node may run the script. */
static bool attempt_on_follower(struct submit_queue *queue, struct request *request, uint32_t index)
{
    const struct group *group = &queue->wal_node->groups[index];
    struct script_scope scope = {.is_readable = is_readable_copy, .arg = request};

    if (!request->script.may_read_here || member_leads(group)) return false;
    request_route(request, index);
    if (!is_readable_copy(request)) return false;
    read_report_enable(queue->wal_node->cluster, queue->now_ms);
    script_scope = &scope;
    request_execute(queue, request, NULL, queue->now_ms);
    script_scope = NULL;
    request_keep_reply(request, &queue->reply);
    submit_queue_count(queue, request);
    request_deliver(queue, request);
    return true;
}

/* The connection owns the request, so there is no other owner to detach it from. */
static void forget_attempt(struct request *request) { (void)request; }

void script_submit(struct submit_queue *queue, struct request *request, uint32_t group)
{
    request->origin = REQUEST_OF_SCRIPT;
    request->forget = forget_attempt;
    if (!attempt_on_follower(queue, request, group))
        scatter_send_again(queue, request, group, NULL);
}

enum execute_action script_propose(struct submit_queue *queue, struct call *call, uint32_t group,
                                   bool waits, struct request **ret)
{
    if (waits && call->session->waiting != SESSION_CLEAR) return EXECUTE_HOLD;
    if (script_request(queue, call, waits, ret) == NULL) return EXECUTE_TAKEN;
    script_submit(queue, *ret, group);
    call->session->in_steps |= (*ret)->upload != 0;
    return EXECUTE_TAKEN;
}

/* ---- results --------------------------------------------------------------------------------- */

static struct request *finish_script(struct submit_queue *queue, struct request *request,
                                     const char *error)
{
    request->origin = REQUEST_OF_CLIENT;
    if (error == NULL) return request;
    reply_begin(&queue->reply, request->proto, 0);
    reply_error(&queue->reply, "%s", error);
    request_keep_reply(request, &queue->reply);
    return request;
}

/* describe_leader() writes the MOVED error that any other write gets after READONLY. It returns
 * false if the script has no key for that error, or if no leader is known. */
static bool describe_leader(const struct request *request, char *why, size_t capacity)
{
    struct wal_node *w = request->queue->wal_node;
    const struct peer *peer = peer_of_id(w->cluster, leader_of(w->cluster, request->group));
    struct session session = {.db = request->db};
    const struct call call = {.command = request->command,
                              .store = w->store,
                              .session = &session,
                              .argc = request->argc,
                              .argv = request->argv};

    return peer_reachable(peer) && submit_describe_move(w->cluster, &call, peer, why, capacity);
}

/* make_new() removes the traces of an attempt, so that the request counts as never sent. */
static void make_new(struct request *request)
{
    upload_cancel(request);
    pending_reply_clear(&request->head);
    request->done = request->once = request->repeated = request->is_suspect = false;
    request->until_ms = request->lost_term = 0;
    if (request->transaction != NULL)
        request->transaction->partitions = (struct partition_set){{0}};
}

struct request *script_done(struct submit_queue *queue, struct request *request)
{
    struct request_script *script = &request->script;
    struct script_scope stopped;
    uint32_t group = request->group;
    char why[400];

    if (!request_read_marker(request, &stopped)) return finish_script(queue, request, NULL);
    if (stopped.need == SCRIPT_NEEDS_TO_WRITE && describe_leader(request, why, sizeof why))
        return finish_script(queue, request, why);
    if (!script->is_exclusive && (request->follows || request->conn_next != NULL))
        return finish_script(queue, request, SCRIPT_IN_PIPELINE);
    if (stopped.need != SCRIPT_NEEDS_SLOT) script->may_read_here = false;
    else if (++script->n_moves <= SCRIPT_MOVES_MAX)
        group = queue_group_of_slot(queue, stopped.slot);
    else return finish_script(queue, request, SCRIPT_NO_GROUP);
    script->history = stopped.history;
    /* An earlier time could precede the time of a script that has run meanwhile. It is kept only
     * if the first key seems to depend on it. */
    if (script->n_moves < 2) script->history.time_us = 0;
    make_new(request);
    script_submit(queue, request, group);
    /* The batches of this event-loop iteration may already have been flushed. */
    submit_queue_wake(queue);
    return NULL;
}
