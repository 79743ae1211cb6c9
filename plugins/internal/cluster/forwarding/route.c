/* This file decides where the requests of a group go. wal/REPLICATION.md describes forwarding
 * sessions.
 * - Most reads of a member's own clients stay on their thread (local_reads.h).
 * - If this node is the leader, the group's worker executes the other requests (member_write.c).
 * - If another node is the leader, local requests are forwarded in one message.
 * - If no leader is reachable, requests wait for up to cluster.wait.
 *
 * Only the first request of a session is examined, so requests are not reordered. The exception is
 * a local read that depends on no other request: it overtakes writes that must wait at the
 * leader. */
#include "plugins/internal/cluster/forwarding/route.h"

#include <stdio.h>

#include "core/base/mem_limit.h"
#include "plugins/internal/cluster/forwarding/forward.h"
#include "plugins/internal/cluster/forwarding/local_reads.h"
#include "plugins/internal/cluster/forwarding/reroute.h"
#include "plugins/internal/cluster/forwarding/slow_command.h"
#include "plugins/internal/cluster/group/read_report.h"
#include "plugins/internal/common/mem_limit_part.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/state/request_execute.h"
#include "plugins/internal/wal/write/worker.h"

#define RETRY_MS 5u           /* Interval between retries of waiting requests. */
#define CHECK_INTERVAL_MS 20u /* Interval between checks of the batches in flight. */
/* These are the limits on the requests that form one log entry or one forwarded message. */
#define STEP_REQUESTS_MAX 4096u
#define STEP_BYTES_MAX (4u << 20)
/* While the replies kept for a node exceed this size, its next message waits. */
#define WINDOW_BYTES (32u << 20)
/* Requests may wait this much longer than cluster.wait if writes have waited for a snapshot within
 * the last SNAPSHOT_RECENT_MS. The sum should stay below FORWARD_REPLY_TIMEOUT_MS. */
#define SNAPSHOT_WAIT_MS 6000u
#define SNAPSHOT_RECENT_MS 1000u
#define NOT_REPEATED                                                                               \
    "TRYAGAIN the command had no effect: its leader was lost while executing it, and it may have " \
    "been the cause"

/* route_target() returns the current destination of this node's commands. A leader that temporarily
 * accepts no commands, as a new leader does, remains the target. It either lets the commands wait
 * or returns them. A suspected leader remains the target only for the commands in flight. The
 * caller holds the group's lock. */
static struct forward_target route_target(struct group *group, uint64_t boot_ms,
                                          bool *ret_is_suspected)
{
    const struct forward_sessions *all = &group->member->sessions;

    if (member_leads(group))
        return (struct forward_target){group->wal_node->self, raft_term(group->raft), 0};
    struct leader_hint hint = leader_with_term(cluster_of(group), group->index);

    if (hint.id == 0 && hint.term == all->target.term) hint.id = all->target.id;
    const struct peer *peer = peer_of_id(cluster_of(group), hint.id);

    if (!peer_is_linked(peer) || (hint.id == all->refused.id && hint.term == all->refused.term))
        return (struct forward_target){0};
    const struct forward_target target = {hint.id, hint.term, LOAD_RELAXED(peer->connection_id)};

    if (peer_reachable(peer)) return target;
    *ret_is_suspected = forward_awaits_suspect(group, target, boot_ms);
    return *ret_is_suspected ? target : (struct forward_target){0};
}

/* ---- one request ----------------------------------------------------------------------------- */

/* A step collects the requests that are executed or forwarded together. */
struct step {
    struct submit_queue *queue;
    struct group *group;
    uint64_t boot_ms;
    /* leads is true if this node is the leader. open is true if local requests have a usable
     * target. */
    bool leads, open;
    bool executes;       /* True if the caller is the group's worker and can open a batch. */
    const char *refusal; /* Error reply if this leader refuses writes, or NULL. */
    const char *busy;    /* Error reply if this leader is busy with a slow command, or NULL. */
    bool has_kept;       /* True once this step has returned a kept reply. */
    /* writes_wait is true if this leader's writes must wait for a snapshot or for the next leader.
     * delayed is true if they recently had to wait for a snapshot. */
    bool writes_wait, delayed;
    struct request_list taken;
    uint32_t n;
    size_t bytes;
};

enum route_decision {
    DECISION_PROCEED,
    DECISION_WAIT,
    DECISION_KEPT_REPLY, /* The request has already been applied, or never will be. */
    DECISION_RETURN,     /* The request is returned to the node that forwarded it. */
    DECISION_STALE,      /* The request was routed before a split, and is not in the log. */
    DECISION_BUSY,
    DECISION_GIVE_UP, /* The request is suspect, and is not in the log. */
    DECISION_FAIL     /* No leader was found in time, or the request cannot be sent again. */
};

/* first_decision() decides how the leader handles a request that is not in the log. */
static enum route_decision first_decision(const struct group *group, const struct request *request)
{
    /* The request is stale even if its keys have stayed, so that it cannot overtake an earlier
     * request of its client. */
    if (request->depth < group->depth) return DECISION_STALE;
    /* Only a leader that has been deposed can have missed a split. */
    if (request->depth > group->depth) return DECISION_WAIT;
    return request->is_suspect ? DECISION_GIVE_UP : DECISION_PROCEED;
}

/* leader_decision() decides how the leader handles a request that may be a duplicate. A leader has
 * applied all entries of earlier terms. An unapplied command is therefore either in one of the
 * leader's own entries or not in the log at all. */
static enum route_decision leader_decision(struct group *group,
                                           const struct forward_session *session,
                                           const struct request *request)
{
    if (!request_is_numbered(request)) return first_decision(group, request);
    const struct kept_session *kept = replies_of(&group->replies, request->session_id);

    if (kept != NULL && request->number <= kept->applied) return DECISION_KEPT_REPLY;
    if (request->repeated && request->number <= session->taken &&
        LOAD_RELAXED(group->log.resolved) < session->batch)
        return DECISION_WAIT;
    enum route_decision decision = first_decision(group, request);

    if (decision != DECISION_PROCEED) return decision;
    /* The limit applies only between messages, because a message is replied to and acknowledged as
     * a whole. */
    if (request->first_in_message && kept != NULL && reply_waiting(&kept->bytes) > WINDOW_BYTES)
        return DECISION_WAIT;
    return DECISION_PROCEED;
}

/* may_await_copies() is for a request that this node lacks the memory to send. */
static bool may_await_copies(const struct step *step, const struct request *request)
{
    uint64_t wait_ms = cluster_of(step->group)->settings.wait_ms;

    return request->repeated ||
           (request->logged && request->bytes <= mem_limit_part(HEADROOM_ORDINARY_PARTS) &&
            step->boot_ms + wait_ms < request->until_ms + WRITE_WAIT_MS);
}

static enum route_decision route_decision(const struct step *step,
                                          const struct forward_session *session,
                                          const struct request *request)
{
    /* A forwarded request is addressed to the leader of one term, and a term has at most one
     * leader. This node accepts all such requests until that term ends here. From then on it
     * returns all of them. A session therefore has no gaps. */
    if (request->from != FORWARD_SESSION_LOCAL) {
        uint64_t term = raft_term(step->group->raft);

        if (request->term < term ||
            (request->term == term && raft_state(step->group->raft) == RAFT_FOLLOWER))
            return DECISION_RETURN;
    }
    /* A request that only waits for earlier commands has no deadline. */
    bool is_queued = step->leads && !step->writes_wait &&
                     (step->group->open != NULL || member_may_execute(step->group));

    uint64_t slow_ms = step->group->member->sessions.slow_ms;
    bool is_overdue = step->boot_ms > request->until_ms + (step->delayed ? SNAPSHOT_WAIT_MS : 0);
    bool awaits_slow_command =
        slow_ms != 0 && step->boot_ms <= slow_ms + cluster_of(step->group)->settings.wait_ms;

    if (!is_queued && is_overdue && !awaits_slow_command) return DECISION_FAIL;
    /* A write that was sent before may be the slow command itself, or may have been executed. */
    if (step->busy != NULL && !(request->repeated && request->once)) return DECISION_BUSY;
    if (step->writes_wait && request->logged) return DECISION_WAIT;
    if (request->from == FORWARD_SESSION_LOCAL && !step->open) return DECISION_WAIT;
    if (request->from == FORWARD_SESSION_LOCAL && !step->leads)
        return !request_can_be_sent(request) && may_await_copies(step, request) ? DECISION_WAIT
                                                                                : DECISION_PROCEED;
    if (step->boot_ms < step->group->member->sessions.retry_ms) return DECISION_WAIT;
    if (!step->executes || request->term > raft_term(step->group->raft)) return DECISION_WAIT;
    return leader_decision(step->group, session, request);
}

static void answer_lost(const struct step *step, struct request *request)
{
    char why[200];

    if (step->delayed && !request->repeated) {
        request_fail(step->queue, request,
                     "TRYAGAIN the command was not executed: writes arrive faster than the leader "
                     "can write snapshots");
    } else if (!request->repeated || !request->once) {
        snprintf(why, sizeof why,
                 "CLUSTERDOWN no leader of group %u is reachable: a majority of its members is "
                 "down or an election is still in progress",
                 step->group->index);
        request_fail(step->queue, request, why);
    } else if (!request->logged) {
        request_fail(step->queue, request,
                     "TRYAGAIN the leader was lost before it replied to this read; later writes "
                     "from this connection may have been executed");
    } else if (request->command != NULL && (request->command->flags & COMMAND_WATCHES)) {
        request_fail(step->queue, request,
                     "TRYAGAIN the leader was lost before it replied to WATCH; the next EXEC will "
                     "be aborted");
    } else {
        __atomic_fetch_add(&cluster_of(step->group)->forwarding->n_uncertain, 1, __ATOMIC_RELAXED);
        request_fail(step->queue, request,
                     "UNCERTAIN the leader was lost before it replied: this command may or may not "
                     "have been executed");
    }
}

/* invalidate_all() invalidates all client-side caches before a kept reply is returned. The leader
 * that executed the command may have died before it sent its invalidation messages, and the reply
 * must not arrive before them (plugins/internal/tracking/README.md). */
static void invalidate_all(const struct step *step)
{
    struct partition *p =
        store_partition(step->queue->wal_node->store, step->group->first_partition);

    observer_changed_all(p);
}

static void answer_stale(const struct step *step, struct request *request)
{
    request->is_stale = true;
    request_deliver(step->queue, request);
}

static void answer_kept(struct step *step, struct request *request)
{
    const struct kept_session *kept = replies_of(&step->group->replies, request->session_id);
    struct reply *reply = &step->queue->reply;

    if (!step->has_kept) invalidate_all(step);
    step->has_kept = request->repeated = true;
    reply_begin(reply, request->proto, 0);
    if (replies_find(kept, request->number, reply)) {
        __atomic_fetch_add(&cluster_of(step->group)->forwarding->n_replies_repeated, 1,
                           __ATOMIC_RELAXED);
        request_keep_reply(request, reply);
        request_deliver(step->queue, request);
    } else if (request->number <= kept->forgotten) {
        answer_lost(step, request);
    } else if (request->depth < step->group->depth) {
        answer_stale(step, request); /* Requests of the new depth have passed it. */
    } else {
        request_fail(step->queue, request,
                     "TRYAGAIN the command was not executed: the previous leader refused it and "
                     "was lost before it sent the reason");
    }
}

static void step_take(struct step *step, struct forward_session *session, struct request *request)
{
    if (step->refusal != NULL && request->logged) {
        request_fail(step->queue, request, step->refusal);
        return;
    }
    /* A request that may have been executed must get its true reply. */
    if (!step->leads && !request->repeated && !request_can_be_sent(request)) {
        request_fail(step->queue, request, REQUEST_NO_MEMORY);
        return;
    }
    /* The write after this read is refused too, so its reply need not be logged. */
    if (step->refusal != NULL) request->once = false;
    if (step->leads && request_is_numbered(request)) {
        session->taken = request->number;
        session->batch = step->group->last_batch + 1;
    }
    request_list_add(&step->taken, request);
    step->n++;
    step->bytes += request->bytes;
}

/* ---- requests that are executed or forwarded together ---------------------------------------- */

static bool step_is_full(const struct step *step)
{
    return step->n == STEP_REQUESTS_MAX ||
           (step->bytes > MEM_STEP_BYTES &&
            (step->bytes > STEP_BYTES_MAX ||
             (!step->leads && step->bytes > forward_window_bytes(step->group) / 2)));
}

static void step_through(struct step *step, struct forward_session *session)
{
    while (session->first != NULL && !step_is_full(step)) {
        enum route_decision decision = route_decision(step, session, session->first);

        if (decision == DECISION_WAIT) return;
        struct request *request = forward_sessions_pop(&step->group->member->sessions, session);

        request->bounced = decision == DECISION_RETURN;
        if (decision == DECISION_PROCEED) step_take(step, session, request);
        else if (decision == DECISION_KEPT_REPLY) answer_kept(step, request);
        else if (decision == DECISION_STALE) answer_stale(step, request);
        else if (decision == DECISION_BUSY) request_fail(step->queue, request, step->busy);
        else if (decision == DECISION_GIVE_UP) request_fail(step->queue, request, NOT_REPEATED);
        else if (decision == DECISION_FAIL) answer_lost(step, request);
        else request_deliver(step->queue, request);
    }
}

/* majority_refusal() returns the error for writes if the disks of the other voters leave the group
 * without a majority that can store them, and otherwise NULL. */
static const char *majority_refusal(const struct group *group)
{
    const struct voters *voters = &group->member->voters;
    uint32_t n_usable = voters->self, n_faults = 0;

    if (!LOAD_RELAXED(group->wal_node->majority_at_fault)) return NULL;
    for (uint32_t i = 0; i < voters->n_others; i++) {
        const struct peer *peer = peer_of_id(cluster_of(group), voters->others[i]);

        if (peer_disk_fault(peer) != DISK_FAULT_NONE) n_faults++;
        else n_usable += peer_reachable(peer);
    }
    if (n_faults == 0 || n_usable >= member_majority(group->member)) return NULL;
    return "MISCONF cannot replicate this write: too many members have a full or stalled disk. Run "
           "loomctl doctor";
}

/* step_check_wal() decides whether a leader refuses or delays writes because of the WAL of its
 * own node or of the other members. */
static void step_check_wal(struct step *step, char *why, size_t capacity)
{
    struct wal_node *w = step->queue->wal_node;
    uint64_t waited_ms = LOAD_RELAXED(w->limits.waited_ms);

    step->refusal = wal_node_refusal(w, why, capacity);
    if (step->refusal == NULL) step->refusal = majority_refusal(step->group);
    step->writes_wait = step->refusal == NULL && wal_node_writes_wait(w);
    if (step->writes_wait) STORE_RELAXED(w->limits.waited_ms, waited_ms = step->boot_ms);
    step->delayed = waited_ms != 0 && step->boot_ms <= waited_ms + SNAPSHOT_RECENT_MS;
    /* A leader with a stalled disk is about to hand over, and its successor takes the writes. */
    if (LOAD_RELAXED(w->disk_stalled) && !wal_node_is_blocked(w) && !LOAD_RELAXED(w->stopping)) {
        step->refusal = NULL;
        step->writes_wait = true;
    }
}

/* route_step() routes one batch of waiting requests. It returns true if more requests may be
 * waiting. The caller holds the group's lock. */
static bool route_step(struct submit_queue *queue, struct group *group, bool executes,
                       uint64_t boot_ms)
{
    struct forward_sessions *all = &group->member->sessions;
    struct step step = {.queue = queue, .group = group, .boot_ms = boot_ms, .executes = executes};
    uint32_t n_sessions = 1 + cluster_n_peers(cluster_of(group));
    char why[400];

    step.taken.last = &step.taken.first;
    step.leads = member_leads(group);
    bool is_suspected = false;
    const struct forward_target target = route_target(group, boot_ms, &is_suspected);

    if (!is_suspected) all->suspected_ms = 0;
    step.open = forward_set_target(group, target) && target.id != 0 && !is_suspected &&
                boot_ms >= all->retry_ms;
    if (step.leads) step_check_wal(&step, why, sizeof why);
    if (step.leads && group->open != NULL) step.busy = slow_command_refusal(group);
    /* The first session varies, so that a busy session cannot starve the others. */
    for (uint32_t i = 0; i < n_sessions; i++)
        step_through(&step, &all->of[(all->last_order + i) % n_sessions]);
    if (executes && (step.n > 0 || group->housekeeping_us != 0)) {
        if (step.refusal != NULL || step.writes_wait) group->housekeeping_us = 0;
        member_execute(queue, group, step.taken.first);
        return true;
    }
    if (step.n == 0) return false;
    struct request *left = forward_send(group, step.taken.first, boot_ms);

    forward_sessions_put_back(group, left, false);
    if (left != NULL) all->retry_ms = boot_ms + RETRY_MS;
    return left == NULL && step_is_full(&step);
}

static void route_and_unlock(struct submit_queue *queue, struct group *group, uint64_t boot_ms)
{
    while (route_step(queue, group, false, boot_ms)) {
        pthread_mutex_unlock(&group->lock);
        stall_lock(&group->lock);
    }
    if (member_leads(group)) member_advance(queue, group);
    pthread_mutex_unlock(&group->lock);
}

/* serve_reads() executes the local reads that need not wait with the requests before them. It
 * returns false if there is none. */
static bool serve_reads(struct submit_queue *queue, struct group *group)
{
    struct forward_sessions *all = &group->member->sessions;
    struct forward_session *session = &all->of[FORWARD_SESSION_LOCAL];

    if (!member_may_read(group)) return false;
    for (const struct request *t = session->first; t != NULL; t = t->next)
        if (t->depth != group->depth) return false;
    struct request *reads = request_take_independent_reads(&session->first, &session->last);

    if (reads == NULL) return false;
    session->put_back = NULL;
    STORE_RELAXED(all->n_waiting, all->n_waiting - request_count(reads));
    group->housekeeping_us = 0;
    member_execute(queue, group, reads);
    return true;
}

bool route_work(struct submit_queue *queue, struct group *group)
{
    bool executes = member_may_execute(group);

    if (group->member->sessions.n_waiting == 0 && !(executes && group->housekeeping_us != 0))
        return false;
    return route_step(queue, group, executes, clock_boot_ms()) || serve_reads(queue, group);
}

/* ---- new and waiting requests ---------------------------------------------------------------- */

/* pin_reads() marks each read that precedes a write of the same client to run only once, like the
 * write. If such a read were sent again, it could see that write. Clients share slots in the table,
 * so more reads than necessary may be marked. */
static void pin_reads(struct request *requests)
{
    const struct request *last_write[256] = {NULL};

    for (const struct request *t = requests; t != NULL; t = t->next)
        if (t->logged && t->from == FORWARD_SESSION_LOCAL) last_write[t->client % 256] = t;
    for (struct request *t = requests; t != NULL; t = t->next) {
        const struct request **pending_write = &last_write[t->client % 256];

        if (*pending_write == t) *pending_write = NULL;
        t->once |= *pending_write != NULL && t->from == FORWARD_SESSION_LOCAL && !t->logged &&
                   request_may_keep_read(t->command);
    }
}

/* take_sendable() takes a batch for a group, and returns the requests that may be sent now. It
 * holds the others until reroute() runs. */
static struct request *take_sendable(struct submit_queue *queue, uint32_t group,
                                     struct request *requests)
{
    struct queue_routes *routes = &queue->routes;
    struct request_list admitted = {NULL, &admitted.first};
    uint32_t depth = queue_depth_of(queue, group);

    while (requests != NULL) {
        struct request *request = request_pop(&requests);

        if (request->from == FORWARD_SESSION_LOCAL) {
            if (request->n_partitions == 0) request_set_route(request, group, depth);
            /* A later step of a command may have been routed before the routes changed. */
            if (request->depth != depth) reroute_close(routes, group);
            if (routes->n_closed > 0 && group_set_has(&routes->closed, group)) {
                request_list_add(&routes->held, request);
                continue;
            }
            request->is_out = true;
            routes->n_out[group]++;
        }
        request_list_add(&admitted, request);
    }
    return admitted.first;
}

/* route_requests() adds requests to their forwarding sessions, and executes or forwards them. */
static void route_requests(struct submit_queue *queue, struct group *group,
                           struct request *requests)
{
    struct cluster *c = cluster_of(group);
    struct forward_sessions *all = &group->member->sessions;
    uint64_t session_id = c->forwarding->forward_session_id;

    if (requests == NULL) return;
    read_report_record(queue);
    stall_lock(&group->lock);
    uint64_t boot_ms = clock_boot_ms();

    while (requests != NULL) {
        struct request *request = request_pop(&requests);

        request->once |= request->logged;
        request->arrived_ms = queue->now_ms;
        request->until_ms = boot_ms + c->settings.wait_ms;
        forward_sessions_add(all, request);
        if (request->from != FORWARD_SESSION_LOCAL) continue;
        request->session_id = session_id;
        request->number = request->order;
    }
    if (member_leads(group)) {
        worker_run(queue, group);
        pthread_mutex_unlock(&group->lock);
    } else {
        route_and_unlock(queue, group, boot_ms);
        if (LOAD_RELAXED(all->n_waiting) > 0) cluster_wake(c);
    }
}

void route(struct submit_queue *queue, struct group *group, struct request_list *list)
{
    if (queue->mixed) pin_reads(list->first);
    route_requests(queue, group,
                   local_reads_keep(queue, group, take_sendable(queue, group->index, list->first)));
}

void route_ticket_done(struct submit_queue *queue, struct request *ticket)
{
    struct group *group = &queue->wal_node->groups[ticket->group];
    bool was_refusable = mem_set_refusable(false);
    struct request *left = local_reads_run(queue, group, read_ticket_of(ticket));

    route_requests(queue, group, left);
    /* The WAL may already have been written in this event-loop iteration. */
    if (left != NULL) submit_queue_wake(queue);
    mem_set_refusable(was_refusable);
}

uint64_t route_poll(struct cluster *c, struct group *group, uint64_t boot_ms)
{
    struct forward_sessions *all = &group->member->sessions;
    bool check_due = LOAD_RELAXED(all->n_batches) > 0 && boot_ms >= all->check_ms;

    /* After this interval, no command can be sent again, so its reply is no longer needed. A slow
     * leader extends the interval. */
    if (boot_ms >= all->sweep_ms) {
        all->sweep_ms = boot_ms + FORWARD_REPLY_TIMEOUT_MS + 2 * (uint64_t)c->settings.wait_ms;
        stall_lock(&group->lock);
        if (all->slow_ms == 0 || boot_ms > all->slow_ms + FORWARD_REPLY_TIMEOUT_MS)
            replies_sweep(&group->replies);
        pthread_mutex_unlock(&group->lock);
    }
    if (check_due || LOAD_RELAXED(all->n_waiting) > 0) {
        stall_lock(&group->lock);
        if (check_due) {
            all->check_ms = boot_ms + CHECK_INTERVAL_MS;
            forward_check_batches(group, boot_ms);
        }
        route_and_unlock(c->queue, group, clock_boot_ms());
    }
    if (LOAD_RELAXED(all->n_waiting) > 0) return boot_ms + RETRY_MS;
    return LOAD_RELAXED(all->n_batches) > 0 ? all->check_ms : UINT64_MAX;
}
