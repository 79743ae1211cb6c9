/* This file decides where the requests of a group go. README.md describes forwarding sessions.
 * - If this node is the leader, writes are proposed and reads wait for a ReadIndex round (reads.c).
 * - If another node is the leader, local requests are forwarded in one message. A follower serves
 *   most reads itself (follower.h).
 * - If no leader is reachable, requests wait for up to cluster.wait.
 *
 * Only the first request of a session is ever examined, so requests are never reordered. */
#include "plugins/wal/replica/stream/route.h"

#include <stdio.h>

#include "plugins/wal/replica/stream/forward.h"

#define RETRY_MS 5u /* Interval between retries of waiting requests. */
#define LOOK_MS 20u /* Interval between checks of the batches in flight. */
/* These are the limits on the requests that form one log entry or one forwarded message. */
#define TOGETHER_REQUESTS 4096u
#define TOGETHER_BYTES (4u << 20)
/* While the replies kept for a node exceed this size, its next message waits. */
#define WINDOW_BYTES (32u << 20)

/* route_target() returns the current destination of this node's commands. A leader that temporarily
 * accepts no commands, as a new leader does, remains the target. It either lets the commands wait
 * or returns them. The caller holds the group's lock. */
static struct way route_way(const struct group *group)
{
    const struct streams *all = &group->member->streams;

    if (member_leads(group))
        return (struct way){group->replica->self, adapter_term(group->adapter), 0};
    struct leader_hint hint = leader_now(cluster_of(group), group->index);

    if (hint.id == 0 && hint.term == all->way.term) hint.id = all->way.id;
    const struct peer *peer = peer_of_id(cluster_of(group), hint.id);

    if (!peer_reachable(peer) || (hint.id == all->refused.id && hint.term == all->refused.term))
        return (struct way){0};
    return (struct way){hint.id, hint.term, METRIC_READ(peer->epoch)};
}

/* ---- one request ----------------------------------------------------------------------------- */

/* A step collects the requests that are proposed or forwarded together. */
struct step {
    struct submit_queue *queue;
    struct group *group;
    uint64_t boot_ms;
    /* leads is true if this node is the leader. open is true if local requests have a usable
     * target. */
    bool leads, open;
    const char *refusal; /* Error reply if this leader refuses writes, or NULL. */
    bool has_kept;       /* True once this step has returned a kept reply. */
    struct request_list taken;
    uint32_t n;
    size_t bytes;
};

enum verdict {
    VERDICT_GO,
    VERDICT_WAIT,
    VERDICT_KEPT, /* The request has already been applied, or never will be. */
    VERDICT_BACK, /* The request is returned to the node that forwarded it. */
    VERDICT_LOST  /* No leader was found in time, or the request cannot be sent again. */
};

/* leader_decision() decides how the leader handles a request that may be a duplicate. A leader has
 * applied all entries of earlier terms. An unapplied command is therefore either in one of the
 * leader's own entries or not in the log at all. */
static enum verdict leader_verdict(struct group *group, const struct stream *stream,
                                   const struct request *request)
{
    if (!request_is_numbered(request)) return VERDICT_GO;
    const struct kept_stream *kept = replies_of(&group->replies, request->stream);

    if (kept != NULL && request->number <= kept->applied) return VERDICT_KEPT;
    if (request->repeated && request->number <= stream->taken && group->applied < stream->index)
        return VERDICT_WAIT;
    /* The limit applies only between messages, because a message is replied to and acknowledged as
     * a whole. */
    if (request->opens && kept != NULL && reply_waiting(&kept->bytes) > WINDOW_BYTES)
        return VERDICT_WAIT;
    return VERDICT_GO;
}

static enum verdict route_verdict(const struct step *step, const struct stream *stream,
                                  const struct request *request)
{
    if (request->repeated && request->once && request->stream == 0) return VERDICT_LOST;
    /* A forwarded request is addressed to the leader of one term, and a term has at most one
     * leader. This node accepts all such requests until that term ends here. From then on it
     * returns all of them. A session therefore has no gaps. */
    if (request->from != STREAM_OWN) {
        uint64_t term = adapter_term(step->group->adapter);

        if (request->term < term ||
            (request->term == term && adapter_state(step->group->adapter) == ADAPTER_FOLLOWER))
            return VERDICT_BACK;
    }
    if (step->boot_ms > request->until_ms) return VERDICT_LOST;
    if (request->from == STREAM_OWN && !step->open) return VERDICT_WAIT;
    if (request->from == STREAM_OWN && !step->leads) return VERDICT_GO;
    if (step->boot_ms < step->group->member->streams.retry_ms) return VERDICT_WAIT;
    if (!step->leads || request->term > adapter_term(step->group->adapter)) return VERDICT_WAIT;
    return leader_verdict(step->group, stream, request);
}

static void answer_lost(const struct step *step, struct request *request)
{
    char why[200];

    if (!request->repeated || !request->once) {
        snprintf(why, sizeof why,
                 "CLUSTERDOWN no leader of group %u can be reached: fewer than a majority of its "
                 "members are there, or an election takes long",
                 step->group->index);
        request_fail(step->queue, request, why);
    } else if (!request->logged) {
        request_fail(step->queue, request,
                     "TRYAGAIN the leader was lost before it answered this read, and changes that "
                     "this connection sent behind it may have been carried out");
    } else if (request->command != NULL && (request->command->flags & COMMAND_WATCHES)) {
        request_fail(step->queue, request,
                     "TRYAGAIN the leader was lost before it answered WATCH: EXEC will refuse");
    } else {
        __atomic_fetch_add(&cluster_of(step->group)->n_uncertain, 1, __ATOMIC_RELAXED);
        request_fail(step->queue, request,
                     "UNCERTAIN the leader was lost before it answered: this command may have been "
                     "carried out, or not");
    }
}

/* invalidate_all() invalidates all client-side caches before a kept reply is returned. The leader
 * that applied the command may have died before it sent its invalidation messages, and the reply
 * must not arrive before them (plugins/tracking/README.md). */
static void invalidate_all(const struct step *step)
{
    struct partition *p =
        store_partition(step->queue->replica->store, step->group->first_partition);

    partition_lock(p, step->queue->now_ms);
    observer_changed_all(p);
    partition_unlock(p);
}

static void answer_kept(struct step *step, struct request *request)
{
    const struct kept_stream *kept = replies_of(&step->group->replies, request->stream);
    struct reply *reply = &step->queue->reply;

    if (!step->has_kept) invalidate_all(step);
    step->has_kept = request->repeated = true;
    reply_begin(reply, request->proto, 0);
    if (replies_find(kept, request->number, reply)) {
        __atomic_fetch_add(&cluster_of(step->group)->n_replies_repeated, 1, __ATOMIC_RELAXED);
        request_keep_reply(request, reply);
        request_deliver(step->queue, request);
    } else if (request->number <= kept->forgotten) {
        answer_lost(step, request);
    } else {
        request_fail(step->queue, request,
                     "TRYAGAIN the leader refused this command, and was lost before it said why");
    }
}

static void step_take(struct step *step, struct stream *stream, struct request *request)
{
    if (step->refusal != NULL && request->logged) {
        request_fail(step->queue, request, step->refusal);
        return;
    }
    /* The write after this read is refused too, so the read does not need to be logged. */
    if (step->refusal != NULL) request->once = false;
    if (step->leads && request_is_numbered(request)) {
        stream->taken = request->number;
        stream->index = UINT64_MAX; /* step_propose() fills in the index of the entry. */
    }
    request_list_add(&step->taken, request);
    step->n++;
    step->bytes += request->bytes;
}

/* ---- requests that are proposed or forwarded together ---------------------------------------- */

static bool step_is_full(const struct step *step)
{
    return step->n == TOGETHER_REQUESTS || step->bytes > TOGETHER_BYTES;
}

static void step_through(struct step *step, struct stream *stream)
{
    while (stream->first != NULL && !step_is_full(step)) {
        enum verdict verdict = route_verdict(step, stream, stream->first);

        if (verdict == VERDICT_WAIT) return;
        struct request *request = streams_pop(&step->group->member->streams, stream);

        request->bounced = verdict == VERDICT_BACK;
        if (verdict == VERDICT_GO) step_take(step, stream, request);
        else if (verdict == VERDICT_KEPT) answer_kept(step, request);
        else if (verdict == VERDICT_LOST) answer_lost(step, request);
        else request_deliver(step->queue, request);
    }
}

/* step_propose() proposes the collected requests, or queues them as reads if none needs logging. It
 * returns the requests that the log cannot accept now. */
static struct request *step_propose(struct step *step, uint32_t n_streams, uint64_t now_ms)
{
    struct group *group = step->group;
    struct request *left = NULL;
    bool changes = false, follows = false;

    for (const struct request *t = step->taken.first; t != NULL; t = t->next) {
        changes |= t->logged || request_is_numbered(t);
        follows |= t->follows;
    }
    if (changes) left = group_propose(step->queue, group, step->taken.first, now_ms);
    else reads_add(step->queue, group, step->taken.first, follows);
    for (struct stream *s = group->member->streams.of; n_streams-- > 0; s++)
        if (s->index == UINT64_MAX) s->index = group->last_index;
    return left;
}

/* route_step() routes one batch of waiting requests. It returns true if more requests may be
 * waiting. The caller holds the group's lock. */
static bool route_step(struct submit_queue *queue, struct group *group, uint64_t now_ms,
                       uint64_t boot_ms)
{
    struct streams *all = &group->member->streams;
    struct step step = {.queue = queue, .group = group, .boot_ms = boot_ms};
    uint32_t n_streams = 1 + cluster_n_peers(cluster_of(group));
    char why[400];

    step.taken.last = &step.taken.first;
    step.leads = member_leads(group);
    const struct way way = route_way(group);

    step.open = forward_follow(group, way, boot_ms) && way.id != 0 && boot_ms >= all->retry_ms;
    if (step.leads) step.refusal = replica_refusal(queue->replica, why, sizeof why);
    /* The first session varies, so that a busy session cannot starve the others. */
    for (uint32_t i = 0; i < n_streams; i++)
        step_through(&step, &all->of[(all->last_order + i) % n_streams]);
    if (step.n == 0) return false;
    struct request *left =
        step.leads ? step_propose(&step, n_streams, now_ms)
                   : forward_send(group, follower_sort(group, way.term, step.taken.first), boot_ms);

    streams_put_back(group, left, false);
    if (left != NULL) all->retry_ms = boot_ms + RETRY_MS;
    if (step.leads) member_advance(queue, group);
    return left == NULL && step_is_full(&step);
}

static void route_and_unlock(struct submit_queue *queue, struct group *group, uint64_t now_ms,
                             uint64_t boot_ms)
{
    while (route_step(queue, group, now_ms, boot_ms)) {
        pthread_mutex_unlock(&group->lock);
        stall_lock(&group->lock);
    }
    pthread_mutex_unlock(&group->lock);
}

/* ---- new and waiting requests ---------------------------------------------------------------- */

/* pin_reads() marks each read that precedes a write of the same client to run only once, like the
 * write. If such a read were sent again, it could see that write. Clients share slots in the table,
 * so more reads than necessary may be marked. */
static void pin_reads(struct request *requests)
{
    const struct request *last_change[256] = {NULL};

    for (const struct request *t = requests; t != NULL; t = t->next)
        if (t->logged && t->from == STREAM_OWN) last_change[t->client % 256] = t;
    for (struct request *t = requests; t != NULL; t = t->next) {
        const struct request **change = &last_change[t->client % 256];

        if (*change == t) *change = NULL;
        t->once |=
            *change != NULL && t->from == STREAM_OWN && !t->logged && apply_takes_read(t->command);
    }
}

void route(struct submit_queue *queue, struct group *group, struct request *requests,
           uint64_t now_ms)
{
    struct cluster *c = cluster_of(group);
    struct streams *all = &group->member->streams;
    uint64_t stream = protocol_in_force(c, PROTOCOL_5) ? c->stream : 0;

    if (queue->mixed) pin_reads(requests);
    stall_lock(&group->lock);
    uint64_t boot_ms = clock_boot_ms();

    while (requests != NULL) {
        struct request *request = request_pop(&requests);

        request_in_group(request, group);
        request->once |= request->logged;
        request->until_ms = boot_ms + c->settings.wait_ms;
        streams_add(all, request);
        if (request->from != STREAM_OWN) continue;
        request->stream = stream;
        request->number = request->order;
    }
    route_and_unlock(queue, group, now_ms, boot_ms);
    if (METRIC_READ(all->n_waiting) > 0) cluster_wake(c);
}

uint64_t route_turn(struct cluster *c, struct group *group, uint64_t boot_ms)
{
    struct streams *all = &group->member->streams;
    bool looks = METRIC_READ(all->n_batches) > 0 && boot_ms >= all->look_ms;

    /* After this interval, no command can be sent again, so its reply is no longer needed. */
    if (boot_ms >= all->sweep_ms) {
        all->sweep_ms = boot_ms + STREAM_ANSWER_MS + 2 * (uint64_t)c->settings.wait_ms;
        stall_lock(&group->lock);
        replies_sweep(&group->replies);
        pthread_mutex_unlock(&group->lock);
    }
    if (looks || METRIC_READ(all->n_waiting) > 0) {
        stall_lock(&group->lock);
        if (looks) {
            all->look_ms = boot_ms + LOOK_MS;
            forward_look(group, boot_ms);
        }
        route_and_unlock(c->queue, group, c->queue->now_ms, clock_boot_ms());
    }
    if (METRIC_READ(all->n_waiting) > 0) return boot_ms + RETRY_MS;
    return METRIC_READ(all->n_batches) > 0 ? all->look_ms : UINT64_MAX;
}
