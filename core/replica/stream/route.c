/* route.c - where the commands of a client go, on a node of a cluster.
 *
 *   this node leads the group          changes are proposed, reads wait for a round (reads.c)
 *   another one does                   forwarded, in one message per turn and group; but a
 *                                      follower answers most reads itself (follower.h)
 *   nobody, or nobody can be reached   parked, for cluster.wait; then -CLUSTERDOWN
 *
 * A command must not overtake those that its connection has under way in the same group.  On one
 * way nobody overtakes anybody.  When the way changes, since the group is led elsewhere now, the
 * commands that follow others are parked until every command that went another way is answered, or
 * has come back.  Those that follow nobody need not wait.
 */
#include "core/replica/cluster_private.h"

#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"

#define RETRY_MS 5 /* of parked requests that somebody could have taken, and did not */
/* Of those that go on together, as one entry of the log or one message to another node. */
#define TOGETHER_REQUESTS 4096u
#define TOGETHER_BYTES (4u << 20)

/* ---- answers --------------------------------------------------------------------------------- */

void route_answer(struct submit_queue *queue, struct request *request, const char *error)
{
    reply_begin(&queue->reply, request->proto, 0);
    reply_error(&queue->reply, "%s", error);
    request_keep_reply(request, &queue->reply);
    submit_queue_deliver(queue, request);
}

void route_uncertain(struct submit_queue *queue, struct request *request)
{
    if (request->command != NULL && (request->command->flags & COMMAND_WATCHES)) {
        route_answer(queue, request,
                     "TRYAGAIN the leader was lost before it answered WATCH: EXEC will refuse");
        return;
    }
    __atomic_fetch_add(&queue->replica->cluster->n_uncertain, 1, __ATOMIC_RELAXED);
    route_answer(queue, request,
                 "UNCERTAIN the leader was lost before it answered: this command may have been "
                 "carried out, or not");
}

void route_overtaken(struct submit_queue *queue, struct request *request)
{
    route_answer(queue, request,
                 "TRYAGAIN the leader was lost before it answered this read, and changes that this "
                 "connection sent behind it may have been carried out");
}

static void no_leader(struct submit_queue *queue, const struct group *group,
                      struct request *request)
{
    char why[200];

    snprintf(why, sizeof why,
             "CLUSTERDOWN no leader of group %u can be reached: fewer than a majority of its "
             "members are there, or an election takes long",
             group->index);
    route_answer(queue, request, why);
}

/* bounce - forwarded to us, but we do not lead: whoever sent them looks elsewhere. */
static void bounce(struct submit_queue *queue, struct request *requests)
{
    for (struct request *next; requests != NULL; requests = next) {
        next = requests->next;
        requests->bounced = true;
        submit_queue_deliver(queue, requests);
    }
}

/* ---- parking --------------------------------------------------------------------------------- */

static void number(struct member *m, struct request *request)
{
    if (request->order == 0) request->order = ++m->last_order;
}

/* Where a request that is parked goes: they are in the order in which they came.  The last ones are
 * often next to each other. */
static struct request **parked_place(struct member *m, const struct request *request)
{
    struct request **at = &m->parked;

    if (m->parked_last != NULL && m->parked_last->order < request->order)
        return &m->parked_last->next;
    if (m->parked_near != NULL && m->parked_near->order < request->order)
        at = &m->parked_near->next;
    while (*at != NULL && (*at)->order < request->order) at = &(*at)->next;
    return at;
}

/* wait_until - some that are parked wait no longer than this. */
static void wait_until(struct member *m, uint64_t ms)
{
    if (m->parked_until_ms == 0 || ms < m->parked_until_ms) METRIC_SET(m->parked_until_ms, ms);
}

void route_park(struct group *group, struct request *requests)
{
    struct member *m = group->member;
    uint64_t until_ms = group_now_ms() + group->replica->cluster->settings.wait_ms, n = 0;

    for (struct request *request = requests, *next; request != NULL; request = next, n++) {
        next = request->next;
        number(m, request);
        if (request->until_ms == 0) request->until_ms = until_ms;
        wait_until(m, request->until_ms);
        struct request **at = parked_place(m, request);

        request->next = *at;
        *at = request;
        m->parked_near = request;
        if (request->next == NULL) m->parked_last = request;
        m->parked_foreign |= request->foreign;
    }
    if (n > 0) METRIC_SET(m->n_parked, m->n_parked + n);
}

static struct request *unpark(struct member *m)
{
    struct request *requests = m->parked;

    m->parked = m->parked_last = m->parked_near = NULL;
    m->parked_foreign = false;
    METRIC_SET(m->n_parked, 0);
    METRIC_SET(m->parked_until_ms, 0);
    return requests;
}

/* cut - the first ones of a list.  Without it: whatever has gathered while there was no leader
 * would be one entry, or one message. */
static struct request *cut(struct request **requests)
{
    struct request *first = *requests, **at = &first;
    size_t bytes = 0;

    for (uint32_t n = 0; *at != NULL && n < TOGETHER_REQUESTS; n++) {
        bytes += (*at)->bytes;
        if (n > 0 && bytes > TOGETHER_BYTES) break;
        at = &(*at)->next;
    }
    *requests = *at;
    *at = NULL;
    return first;
}

/* take_expired - those that have waited long enough; the others stay. */
static struct request *take_expired(struct member *m, uint64_t now_ms)
{
    struct request *expired = NULL, **last = &expired, **at = &m->parked;

    if (now_ms < m->parked_until_ms) return NULL;
    METRIC_SET(m->parked_until_ms, 0);
    m->parked_last = NULL;
    while (*at != NULL) {
        struct request *request = *at;

        if (now_ms < request->until_ms) {
            wait_until(m, request->until_ms);
            m->parked_last = request;
            at = &request->next;
            continue;
        }
        if (m->parked_near == request) m->parked_near = m->parked_last;
        *at = request->next;
        *last = request;
        last = &request->next;
        METRIC_SET(m->n_parked, m->n_parked - 1);
    }
    *last = NULL;
    return expired;
}

/* ---- the way --------------------------------------------------------------------------------- */

/* Where a group is led, as far as this node knows. */
struct place {
    bool here;
    struct peer *peer; /* NULL: nobody, or it cannot be reached */
    uint64_t term;
};

static struct peer *leading_peer(struct cluster *c, uint32_t group, uint64_t *ret_term)
{
    struct leader_hint hint = leader_now(c, group);
    struct peer *peer = hint.id == c->replica->self ? NULL : peer_of_id(c, hint.id);

    *ret_term = hint.term;
    return peer != NULL && peer_reachable(peer) ? peer : NULL;
}

static struct place place_of(const struct group *group)
{
    struct place to = {.here = member_leads(group)};

    if (!to.here) to.peer = leading_peer(group->replica->cluster, group->index, &to.term);
    return to;
}

/* is_elsewhere - has any command of this node's clients gone another way, and is not answered? */
static bool is_elsewhere(const struct group *group, const struct place *to)
{
    const struct away *away = &group->member->away;
    const struct follower *follower = &group->member->follower;

    if (follower->n > 0 && (to->peer == NULL || to->term != follower->term)) return true;
    if (to->here) return away->n > 0;
    if (member_waits(group) || group->member->reads.first != NULL) return true;
    if (to->peer == NULL || away->id != to->peer->id || away->term != to->term) return away->n > 0;
    return away->n > away->n_there;
}

/* mark_change - several clients may share a mark, and what was parked goes late: it only rises. */
static void mark_change(struct away *away, const struct request *request)
{
    uint64_t *mark = &away->changes[request->client % AWAY_CLIENTS];

    if (request->order > *mark) METRIC_SET(*mark, request->order);
}

/* go_away - these are sent to a peer.  Returns what route_return() wants to know. */
static uint64_t go_away(struct member *m, const struct place *to, const struct request *requests)
{
    struct away *away = &m->away;
    uint32_t n = 0;

    for (; requests != NULL; requests = requests->next, n++)
        if (requests->logged && requests->follows) mark_change(away, requests);

    if (away->id != to->peer->id || away->term != to->term) {
        away->id = to->peer->id;
        away->term = to->term;
        away->n_there = 0;
        away->way++;
    }
    away->n += n;
    away->n_there += n;
    return away->way;
}

bool route_may_repeat(const struct group *group, const struct request *request)
{
    return METRIC_READ(group->member->away.changes[request->client % AWAY_CLIENTS]) <
           request->order;
}

void route_return(struct group *group, uint64_t way, uint32_t n, struct request *requests)
{
    struct away *away = &group->member->away;

    pthread_mutex_lock(&group->lock);
    LOOM_ASSERT(away->n >= n);
    away->n -= n;
    if (away->way == way) away->n_there -= n;
    route_park(group, requests);
    pthread_mutex_unlock(&group->lock);
    if (requests != NULL) cluster_wake(group->replica->cluster);
}

static bool refuse_full(struct submit_queue *queue, struct request *request)
{
    char why[400];
    const char *refused = submit_queue_refusal(queue->replica, why, sizeof why);

    if (refused == NULL || !request->logged) return false;
    route_answer(queue, request, refused);
    return true;
}

/* here - this node leads, its group is locked.  Returns what must wait. */
static struct request *here(struct submit_queue *queue, struct group *group,
                            struct request *requests, uint64_t now_ms)
{
    struct request *all = NULL, **last = &all;
    bool changes = false, follows = false;

    for (struct request *request = requests, *next; request != NULL; request = next) {
        next = request->next;
        request->next = NULL;
        if (refuse_full(queue, request)) continue;
        changes |= request->logged;
        follows |= request->follows;
        *last = request;
        last = &request->next;
    }
    if (all == NULL) return NULL;
    if (changes) return group_propose_locked(queue, group, all, now_ms);
    reads_add(queue, group, all, follows);
    return NULL;
}

/* What becomes of requests. */
struct ways {
    struct request_list here, there, back, wait;
};

/* foreign_way - another node has sent it to the leader of a term.  A term is led by one node, once:
 * when it is over here, this and everything sent to it later goes back; until then all of it is
 * taken, and waits while it must.  So nothing overtakes what has gone back. */
static struct request_list *foreign_way(const struct group *group, const struct request *request,
                                        bool behind, struct ways *ways)
{
    uint64_t term = adapter_term(group->adapter), wanted = forward_term(request);

    if (wanted < term || (wanted == term && adapter_state(group->adapter) == ADAPTER_FOLLOWER))
        return &ways->back;
    return wanted == term && member_leads(group) && !behind ? &ways->here : &ways->wait;
}

/* own_way - of a client of this node. */
static struct request_list *own_way(const struct place *to, const struct request *request,
                                    bool behind, bool elsewhere, struct ways *ways)
{
    /* Who follows nobody may pass those that wait for answers from elsewhere, and only those. */
    if (request->follows ? behind || elsewhere : behind && !elsewhere) return &ways->wait;
    if (to->here) return &ways->here;
    return to->peer != NULL ? &ways->there : &ways->wait;
}

/* Whether others wait that came before: of this node's clients, of other nodes. */
struct before {
    bool own, foreign;
};

static void sort_out(struct group *group, const struct place *to, struct request *requests,
                     const struct before *before, struct ways *ret)
{
    bool elsewhere = is_elsewhere(group, to);

    memset(ret, 0, sizeof *ret);
    ret->here.last = &ret->here.first;
    ret->there.last = &ret->there.first;
    ret->back.last = &ret->back.first;
    ret->wait.last = &ret->wait.first;
    for (struct request *request = requests, *next; request != NULL; request = next) {
        next = request->next;
        number(group->member, request);
        request_list_add(request->foreign ? foreign_way(group, request, before->foreign, ret)
                                          : own_way(to, request, before->own, elsewhere, ret),
                         request);
    }
}

static uint32_t count(const struct request *requests)
{
    uint32_t n = 0;

    for (; requests != NULL; requests = requests->next) n++;
    return n;
}

/* stay - group locked: these cannot go now, and what comes after them may not pass.  Returns
 * whether there are any. */
static bool stay(struct group *group, struct request *requests, struct before *before)
{
    for (const struct request *request = requests; request != NULL; request = request->next)
        *(request->foreign ? &before->foreign : &before->own) = true;
    route_park(group, requests);
    return requests != NULL;
}

/* go - each its way.  before: of those that were parked, the ones that come before these and wait
 * again; some of these may be added.  NULL: these have just come. */
static void go(struct submit_queue *queue, struct group *group, struct request *requests,
               uint64_t now_ms, struct before *before)
{
    struct member *m = group->member;
    struct ways ways;
    uint64_t way = 0;

    pthread_mutex_lock(&group->lock);
    const struct place to = place_of(group);
    const bool any = m->parked != NULL || m->moving;
    struct before all = {any, any};

    if (before == NULL) before = &all;
    sort_out(group, &to, requests, before, &ways);
    bool some = stay(group, ways.wait.first, before);

    if (ways.here.first != NULL) {
        some |= stay(group, here(queue, group, ways.here.first, now_ms), before);
        member_advance(queue, group);
    }
    if (ways.there.first != NULL)
        ways.there.first = follower_sort(group, to.term, ways.there.first);
    if (ways.there.first != NULL) way = go_away(m, &to, ways.there.first);
    pthread_mutex_unlock(&group->lock);
    if (some) cluster_wake(queue->replica->cluster);
    bounce(queue, ways.back.first);
    if (ways.there.first == NULL) return;
    const struct forward_way sent = {.term = to.term, .way = way};

    struct request *rest = forward_send(queue, to.peer, group->index, &sent, ways.there.first);

    if (rest == NULL) return;
    before->own = true;
    route_return(group, way, count(rest), rest);
}

void route(struct submit_queue *queue, struct group *group, struct request *requests,
           uint64_t now_ms)
{
    go(queue, group, requests, now_ms, NULL);
}

void route_parked(struct submit_queue *queue, struct group *group, uint64_t now_ms)
{
    struct member *m = group->member;
    struct request *expired, *requests = NULL;
    struct before before = {false, false};

    if (METRIC_READ(m->n_parked) == 0 ||
        (now_ms < m->retry_ms && now_ms < METRIC_READ(m->parked_until_ms)))
        return;
    pthread_mutex_lock(&group->lock);
    const struct place to = place_of(group);

    expired = take_expired(m, now_ms);
    if (now_ms >= m->retry_ms && (to.here || to.peer != NULL || m->parked_foreign)) {
        requests = unpark(m);
        m->moving = true; /* nobody overtakes them meanwhile */
        m->retry_ms = now_ms + RETRY_MS;
    }
    pthread_mutex_unlock(&group->lock);
    for (struct request *next; expired != NULL; expired = next) {
        next = expired->next;
        no_leader(queue, group, expired);
    }
    if (requests == NULL) return;
    while (requests != NULL) go(queue, group, cut(&requests), queue->now_ms, &before);
    pthread_mutex_lock(&group->lock);
    m->moving = false;
    pthread_mutex_unlock(&group->lock);
}

/* ---- commands -------------------------------------------------------------------------------- */

static bool moved(struct submit_queue *queue, const struct call *call, struct group *group,
                  char *why, size_t room)
{
    struct cluster *c = queue->replica->cluster;
    bool wants = c->settings.redirect || call->session->cluster_client;
    uint64_t term;
    struct peer *peer = wants && !member_leads(group) ? leading_peer(c, group->index, &term) : NULL;
    uint32_t few[1];

    if (peer == NULL || command_keys(call->command, call->argc, call->argv, few, 1) < 1)
        return false;
    struct slice key = call->argv[few[0]];

    pthread_mutex_lock(&c->lock);
    snprintf(why, room, "MOVED %u %s:%u", hash_slot(key.at, key.bytes), peer->host,
             peer->client_port);
    pthread_mutex_unlock(&c->lock);
    return true;
}

/* stale_read - a READONLY connection may read what this member has, if that is not too old. */
static bool stale_read(const struct submit_queue *queue, const struct call *call,
                       const struct group *group, uint64_t now_ms)
{
    const struct member *m = group->member;

    return call->session->readonly && METRIC_READ(m->belongs) && !METRIC_READ(m->installing) &&
           !check_is_quarantined(group) &&
           METRIC_READ(m->fresh_ms) + queue->replica->cluster->settings.max_staleness_ms >= now_ms;
}

enum route_way route_look(struct submit_queue *queue, const struct call *call, bool exec,
                          const struct group_set *groups, char *why, size_t room)
{
    struct cluster *c = queue->replica->cluster;
    uint32_t n = group_set_count(groups);
    struct group *group = n == 1 ? cluster_group_at(c, group_set_next(groups, 0)) : NULL;
    bool reads = !exec && (call->command->flags & COMMAND_READ);
    uint64_t now_ms = clock_boot_ms();

    if (bootstrap_state(c) != BOOTSTRAP_FORMED) {
        snprintf(why, room,
                 "CLUSTERDOWN the cluster has not formed yet: this node waits for %u "
                 "members that see each other",
                 c->settings.expect);
        return ROUTE_REFUSED;
    }
    if (cluster_is_removed(c)) {
        snprintf(why, room, "CLUSTERDOWN %s", CLUSTER_REMOVED);
        return ROUTE_REFUSED;
    }
    if (group == NULL) return ROUTE_SCATTER;
    if (reads && call->session->waiting == SESSION_CLEAR &&
        (reads_lease(group, now_ms) || stale_read(queue, call, group, now_ms))) {
        if (call->session->readonly == 0) METRIC_ADD(queue->n_reads_lease, 1);
        return ROUTE_NOW;
    }
    if (!exec && moved(queue, call, group, why, room)) return ROUTE_REFUSED;
    return ROUTE_ON;
}
