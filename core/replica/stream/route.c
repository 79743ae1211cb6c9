/* route.c - where the commands of a client go, on a node of a cluster.
 *
 *   this node leads the group          changes are proposed, reads wait for a round (reads.c)
 *   another one does                   forwarded, in one message per turn and group; but a
 *                                      follower answers most reads itself (follower.h)
 *   no leader can be reached           parked, for cluster.wait; then -CLUSTERDOWN
 *
 * A command must not overtake those that its connection has under way in the same group.  On one
 * way nothing overtakes.  When the way changes, since the group is led elsewhere now, the
 * commands that follow others are parked until every command that went another way is answered, or
 * has come back.  Those that follow none need not wait.
 */

#include <stdio.h>

#include "core/base/clock.h"
#include "core/replica/check/check.h"
#include "core/replica/stream/forward.h"
#include "core/replica/stream/route.h"

#define RETRY_MS 5 /* of parked requests that a leader could have taken, and did not */
/* Of those that go on together, as one entry of the log or one message to another node. */
#define TOGETHER_REQUESTS 4096u
#define TOGETHER_BYTES (4u << 20)

/* ---- answers --------------------------------------------------------------------------------- */

/* take_batch - the first ones of a list.  Without it: whatever has gathered while there was no
 * leader would be one entry, or one message. */
static struct request *take_batch(struct request **requests)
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

/* ---- the way --------------------------------------------------------------------------------- */

/* Where a group is led, as far as this node knows. */
struct place {
    bool here;
    struct peer *peer; /* NULL: no leader, or it cannot be reached */
    uint64_t term;
};

static struct place place_of(const struct group *group)
{
    if (member_leads(group)) return (struct place){.here = true};
    struct leader_hint hint = leader_now(cluster_of(group), group->index);
    struct peer *peer = peer_of_id(cluster_of(group), hint.id);

    return (struct place){.peer = peer_reachable(peer) ? peer : NULL, .term = hint.term};
}

/* is_elsewhere - has any command of this node's clients gone another way, and is not answered? */
static bool is_elsewhere(const struct group *group, const struct place *to)
{
    const struct away *away = &group->member->away;
    const struct follower *follower = &group->member->follower;

    if (follower->n > 0 && (to->peer == NULL || to->term != follower->term)) return true;
    if (to->here) return away->n > 0;
    if (group_has_waiters(group) || group->member->reads.first != NULL) return true;
    if (to->peer == NULL || away->id != to->peer->id || away->term != to->term) return away->n > 0;
    return away->n > away->n_there;
}

/* submit_local - this node leads, its group is locked.  Returns the requests that must wait. */
static struct request *submit_local(struct submit_queue *queue, struct group *group,
                                    struct request *requests, uint64_t now_ms)
{
    struct request_list taken = {NULL, &taken.first};
    bool changes = false, follows = false;
    char why[400];
    const char *refusal = replica_refusal(queue->replica, why, sizeof why);

    while (requests != NULL) {
        struct request *request = request_pop(&requests);

        if (refusal != NULL && request->logged) {
            request_fail(queue, request, refusal);
            continue;
        }
        changes |= request->logged;
        follows |= request->follows;
        request_list_add(&taken, request);
    }
    if (changes) return group_propose_locked(queue, group, taken.first, now_ms);
    if (taken.first != NULL) reads_add(queue, group, taken.first, follows);
    return NULL;
}

/* Whether requests wait that came earlier: of this node's clients, of other nodes. */
struct earlier {
    bool own, foreign;
};

enum verdict { GO_LOCAL, GO_FORWARD, GO_BACK, GO_WAIT, VERDICTS };

/* route_decide - the whole decision for one request.  elsewhere: see is_elsewhere(). */
static enum verdict route_decide(const struct group *group, const struct request *request,
                                 const struct place *to, struct earlier earlier, bool elsewhere)
{
    /* Another node has sent it to the leader of a term.  A term is led by one node, once: when it
     * is over here, this and everything sent to it later goes back; until then all of it is taken,
     * and waits while it must.  So nothing overtakes what has gone back. */
    if (request->origin == REQUEST_OF_PEER) {
        uint64_t term = adapter_term(group->adapter), wanted = forward_term(request);

        if (wanted < term || (wanted == term && adapter_state(group->adapter) == ADAPTER_FOLLOWER))
            return GO_BACK;
        return wanted == term && to->here && !earlier.foreign ? GO_LOCAL : GO_WAIT;
    }
    /* The first of its connection may pass those that wait for answers from elsewhere, only. */
    if (request->follows ? earlier.own || elsewhere : earlier.own && !elsewhere) return GO_WAIT;
    if (to->here) return GO_LOCAL;
    return to->peer != NULL ? GO_FORWARD : GO_WAIT;
}

/* hold_back - park these; what comes after them may not pass.  Returns whether there are any. */
static bool hold_back(struct group *group, struct request *requests, struct earlier *earlier)
{
    for (const struct request *request = requests; request != NULL; request = request->next)
        *(request->origin == REQUEST_OF_PEER ? &earlier->foreign : &earlier->own) = true;
    parking_add(group, requests);
    return requests != NULL;
}

/* route_batch - each request its way.  earlier: for requests that were parked, what has been parked
 * again before them, and is kept up to date.  NULL: these have just come. */
static void route_batch(struct submit_queue *queue, struct group *group, struct request *requests,
                        uint64_t now_ms, struct earlier *earlier)
{
    struct member *m = group->member;
    struct request_list lists[VERDICTS];

    for (int i = 0; i < VERDICTS; i++) lists[i] = (struct request_list){NULL, &lists[i].first};
    stall_lock(&group->lock);
    const struct place to = place_of(group);
    const bool elsewhere = is_elsewhere(group, &to),
               any = m->parking.first != NULL || m->parking.moving;
    struct earlier all = {any, any};

    if (earlier == NULL) earlier = &all;
    while (requests != NULL) {
        struct request *request = request_pop(&requests);

        if (request->order == 0) request->order = ++m->parking.last_order;
        request_list_add(&lists[route_decide(group, request, &to, *earlier, elsewhere)], request);
    }
    struct request *local = lists[GO_LOCAL].first, *remote = lists[GO_FORWARD].first;
    struct forward_way way = {.term = to.term};
    bool parked = hold_back(group, lists[GO_WAIT].first, earlier);

    if (local != NULL) {
        parked |= hold_back(group, submit_local(queue, group, local, now_ms), earlier);
        member_advance(queue, group);
    }
    if (remote != NULL) remote = follower_sort(group, to.term, remote);
    if (remote != NULL) way.way = away_add(&m->away, to.peer->id, to.term, remote);
    pthread_mutex_unlock(&group->lock);

    if (parked) cluster_wake(cluster_of(group));
    for (struct request *r = lists[GO_BACK].first; r != NULL; r = r->next) r->bounced = true;
    request_deliver_all(queue, lists[GO_BACK].first);
    if (remote != NULL) remote = forward_send(queue, to.peer, group->index, &way, remote);
    if (remote == NULL) return;
    earlier->own = true; /* the link has not taken these */
    away_return(group, way.way, request_count(remote), remote);
}

void route(struct submit_queue *queue, struct group *group, struct request *requests,
           uint64_t now_ms)
{
    route_batch(queue, group, requests, now_ms, NULL);
}

void route_parked(struct submit_queue *queue, struct group *group, uint64_t now_ms)
{
    struct member *m = group->member;
    struct request *expired, *requests = NULL;
    struct earlier earlier = {false, false};

    if (METRIC_READ(m->parking.n) == 0 ||
        (now_ms < m->parking.retry_ms && now_ms < METRIC_READ(m->parking.until_ms)))
        return;
    stall_lock(&group->lock);
    const struct place to = place_of(group);

    expired = parking_take_expired(&m->parking, now_ms);
    if (now_ms >= m->parking.retry_ms && (to.here || to.peer != NULL || m->parking.has_foreign)) {
        requests = parking_take_all(&m->parking);
        m->parking.moving = true; /* nothing overtakes them meanwhile */
        m->parking.retry_ms = now_ms + RETRY_MS;
    }
    pthread_mutex_unlock(&group->lock);
    while (expired != NULL) {
        char why[200];

        snprintf(why, sizeof why,
                 "CLUSTERDOWN no leader of group %u can be reached: fewer than a majority of its "
                 "members are there, or an election takes long",
                 group->index);
        request_fail(queue, request_pop(&expired), why);
    }
    if (requests == NULL) return;
    while (requests != NULL)
        route_batch(queue, group, take_batch(&requests), queue->now_ms, &earlier);
    stall_lock(&group->lock);
    m->parking.moving = false;
    pthread_mutex_unlock(&group->lock);
}

/* ---- commands -------------------------------------------------------------------------------- */

static bool redirect_client(struct submit_queue *queue, const struct call *call,
                            struct group *group, char *why, size_t room)
{
    struct cluster *c = queue->replica->cluster;
    bool wants = c->settings.redirect || call->session->cluster_client;
    const struct peer *peer = wants ? place_of(group).peer : NULL;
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

    return call->session->readonly && !call->session->tracks && METRIC_READ(m->voters.belongs) &&
           !member_installing(m) && !check_is_quarantined(group) &&
           METRIC_READ(m->staleness.fresh_ms) +
                   queue->replica->cluster->settings.max_staleness_ms >=
               now_ms;
}

enum route_way route_look(struct submit_queue *queue, const struct call *call, bool exec,
                          const struct group_set *groups, char *why, size_t room)
{
    struct cluster *c = queue->replica->cluster;
    uint32_t n = group_set_count(groups);
    struct group *group = n == 1 ? cluster_group_at(c, group_set_next(groups, 0)) : NULL;
    /* A script needs a request, which confines it to its group. */
    bool reads = !exec && (call->command->flags & (COMMAND_READ | COMMAND_SCRIPT)) == COMMAND_READ;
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
    if (!exec && redirect_client(queue, call, group, why, room)) return ROUTE_REFUSED;
    return ROUTE_ON;
}
