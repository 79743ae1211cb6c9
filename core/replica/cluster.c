/* cluster.c - the clustered half as a whole; see cluster.h. */
#include "core/replica/membership/reconciler.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"

#define WAITING_MAX (16u << 20) /* bytes for the log that are in memory alone */

/* ---- coming and going ------------------------------------------------------------------------ */

static int copy_settings(struct cluster *c, const struct cluster_settings *settings,
                         struct error *error)
{
    c->settings = *settings;
    c->host = mem_strdup(MEM_OTHER, settings->host);
    c->secret = settings->secret != NULL && settings->secret[0] != '\0'
                    ? mem_strdup(MEM_OTHER, settings->secret)
                    : NULL;
    if (c->host == NULL ||
        (c->secret == NULL && settings->secret != NULL && settings->secret[0] != '\0'))
        return error_set(error, LOOM_E_NOMEM, "no memory for the cluster");
    c->settings.host = c->host;
    c->settings.secret = c->secret;
    return 0;
}

int cluster_open(struct replica *replica, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error)
{
    struct cluster *c = mem_zalloc(MEM_OTHER, sizeof *c);
    int rc;

    if (c == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the cluster");
    c->replica = replica;
    c->n_all = replica->n_groups + 1;
    pthread_mutex_init(&c->lock, NULL);
    replica->cluster = c;
    rc = copy_settings(c, settings, error);
    if (rc == 0) rc = rounds_open(c, error);
    if (rc == 0) rc = barrier_open(c, error);
    if (rc == 0) rc = peers_open_all(c, error);
    if (rc == 0) rc = reconciler_open(c, error);
    if (rc == 0) rc = checks_open(c, error);
    if (rc == 0) rc = installs_open(c, error);
    if (rc == 0) rc = bootstrap_open(c, error);
    if (rc != 0) {
        cluster_close(c);
        return rc;
    }
    *ret = c;
    return 0;
}

void cluster_close(struct cluster *c)
{
    if (c == NULL) return;
    for (uint32_t i = 0; i < c->n_all && c->replica->groups != NULL; i++)
        member_close(cluster_group_at(c, i));
    bootstrap_close(c);
    installs_close(c);
    checks_close(c);
    reconciler_close(c);
    peers_close_all(c);
    rounds_close(c);
    barrier_close(c);
    message_in_free(&c->in);
    pthread_mutex_destroy(&c->lock);
    mem_free(MEM_OTHER, c->host);
    mem_free(MEM_OTHER, c->secret);
    c->replica->cluster = NULL;
    mem_free(MEM_OTHER, c);
}

void cluster_start(struct cluster *c, struct submit_queue *queue, uint64_t now_ms)
{
    c->queue = queue;
    METRIC_SET(queue->always, true);
    METRIC_SET(c->now_ms, now_ms);
    __atomic_store_n(&c->started, true, __ATOMIC_RELEASE);
    cluster_wake(c);
}

/* ---- the turn -------------------------------------------------------------------------------- */

static uint64_t groups_turn(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms = now_ms + c->settings.heartbeat_ms;

    for (uint32_t i = 0; i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);
        struct member *m = group->member;

        if (m == NULL) continue;
        bool busy = __atomic_load_n(&group->waiting, __ATOMIC_ACQUIRE);

        if (now_ms >= METRIC_READ(m->deadline_ms) || busy) member_tick(c->queue, group, now_ms);
        if (METRIC_READ(m->follower.n) > 0) follower_turn(c, group, now_ms);
        if (METRIC_READ(m->n_parked) > 0) {
            route_parked(c->queue, group, now_ms);
            if (METRIC_READ(m->n_parked) > 0) next_ms = now_ms + 5;
        }
        uint64_t deadline_ms = METRIC_READ(m->deadline_ms);

        if (deadline_ms < next_ms) next_ms = deadline_ms;
    }
    return next_ms;
}

static uint64_t earlier(uint64_t a, uint64_t b) { return a < b ? a : b; }

/* look_around - what happens by the clock, not by the command. */
static uint64_t look_around(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms;

    peers_suspect(c, now_ms);
    bootstrap_turn(c, now_ms);
    protocol_turn(c, now_ms);
    force_turn(c, now_ms);
    reconciler_turn(c, now_ms);
    barrier_turn(c, now_ms);
    next_ms = installs_turn(c, now_ms);
    next_ms = earlier(next_ms, checks_turn(c, now_ms));
    forward_turn(c, now_ms);
    peer_gossip(c, now_ms);
    return next_ms;
}

uint64_t cluster_turn(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms;

    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return now_ms + 100;
    METRIC_SET(c->now_ms, now_ms);
    next_ms = earlier(groups_turn(c, now_ms), reads_turn(c, now_ms));
    /* Under load there are many turns in a millisecond: once in each is enough. */
    next_ms = earlier(next_ms, now_ms == c->looked_ms ? now_ms + 1 : look_around(c, now_ms));
    c->looked_ms = now_ms;
    submit_queue_turn(c->queue, c->queue->now_ms);
    if (c->answers != NULL) next_ms = now_ms + 1; /* the next chunks of large ones */
    /* What was received is made durable, requests or no requests. */
    if (log_position(c->replica->log) != log_durable_position(c->replica->log))
        log_write(c->replica->log);
    return next_ms > now_ms ? next_ms : now_ms + 1;
}

void cluster_done(void *arg, struct request *request)
{
    struct cluster *c = arg;

    if (request->foreign) forward_done(c, request);
    else request_free(request); /* its client is gone */
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* is_stuffed - the disk has no room for more than was set aside when the log stopped accepting, or
 * memory has enough of what should be on it: more entries count as lost, and come again.  A message
 * without any is shorter, and always heard. */
static bool is_stuffed(struct cluster *c)
{
    const struct log *log = c->replica->log;
    uint64_t position = log_position(log);

    if (log_accepts(log)) {
        c->full_at = 0;
        return false;
    }
    if (c->full_at == 0) c->full_at = position;
    return position - c->full_at > c->replica->settings.segment_bytes / 4 ||
           position - log_durable_position(log) > WAITING_MAX;
}

static int raft_frame(struct cluster *c, struct peer *peer, uint16_t stream, struct slice payload,
                      uint64_t now_ms, struct error *error)
{
    uint32_t group = (uint32_t)stream - LINK_STREAM_GROUP;

    if (stream < LINK_STREAM_GROUP || group >= c->n_all)
        return error_set(error, LOOM_E_INVALID, "a message for group %u, there are %u", group,
                         c->n_all);
    if (cluster_group_at(c, group)->member == NULL) return 0; /* not started yet */
    if (is_stuffed(c) && payload.bytes > MESSAGE_HEAD_MAX) return 0;
    return member_receive(c->queue, cluster_group_at(c, group), peer, payload, now_ms, error);
}

/* has_a_say - who was removed may have been down when that happened, as another one was: together
 * they could be a majority of what a group was then.  So neither side believes the other in
 * anything that groups are about; what its clients ask is carried out until it knows. */
static bool has_a_say(const struct cluster *c, const struct peer *peer, uint8_t kind)
{
    if (kind == LINK_REPLY) return true;
    return !cluster_is_removed(c) && (!peer->removed || kind == LINK_FORWARD);
}

int cluster_frame(struct cluster *c, uint32_t index, uint8_t kind, uint16_t stream,
                  struct slice payload, uint64_t now_ms, struct error *error)
{
    struct peer *peer = &c->peers[index];

    LOOM_ASSERT(index < c->n_peers);
    if (!peer_admits(peer, kind))
        return error_set(error, LOOM_E_INVALID, "'%s' has not proven that it knows cluster.secret",
                         peer->name);
    peer->heard_ms = now_ms;
    if (kind == LINK_BOOTSTRAP) return bootstrap_heard(c, peer, kind, payload, now_ms, error);
    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return 0;
    switch (kind) {
    case LINK_GOSSIP: return peer_gossip_heard(c, peer, payload, now_ms, error);
    case LINK_JOIN: return bootstrap_heard(c, peer, kind, payload, now_ms, error);
    case LINK_MEMBERS: return reconciler_heard(c, peer, kind, payload, now_ms, error);
    default: break;
    }
    if (bootstrap_state(c) != BOOTSTRAP_FORMED || !has_a_say(c, peer, kind)) return 0;
    switch (kind) {
    case LINK_RAFT: return raft_frame(c, peer, stream, payload, now_ms, error);
    case LINK_ECHO: return reads_heard(c, peer, payload, now_ms, error);
    case LINK_READ: return follower_heard(c, peer, payload, error);
    case LINK_FORWARD:
    case LINK_REPLY: return forward_heard(c, peer, kind, stream, payload, now_ms, error);
    case LINK_TIME: return cluster_time_heard(c, payload, now_ms, error);
    case LINK_RECONCILE: return reconciler_heard(c, peer, kind, payload, now_ms, error);
    case LINK_SNAPSHOT: return install_heard(c, peer, payload, now_ms, error);
    default: return error_set(error, LOOM_E_INVALID, "a frame of unknown kind %u", kind);
    }
}

/* ---- looking --------------------------------------------------------------------------------- */

bool cluster_is_led(struct cluster *c, uint32_t i)
{
    struct group *group = cluster_group_at(c, i);
    uint64_t id = leader_of(c, i);
    const struct peer *peer;
    bool leads;

    if (id != c->replica->self) {
        peer = peer_of_id(c, id);
        return peer != NULL && peer_reachable(peer);
    }
    pthread_mutex_lock(&group->lock); /* or did we lead it, and nobody does now? */
    leads = group->adapter != NULL && adapter_state(group->adapter) == ADAPTER_LEADER;
    pthread_mutex_unlock(&group->lock);
    return leads;
}

/* leaderless - the first group that nobody leads, as far as is known here. */
static uint32_t leaderless(struct cluster *c, uint32_t *ret_n)
{
    uint32_t first = c->n_all;

    *ret_n = 0;
    for (uint32_t i = c->n_all; i > 0; i--) {
        if (cluster_is_led(c, i - 1)) continue;
        first = i - 1;
        (*ret_n)++;
    }
    return first;
}

void cluster_view(struct cluster *c, struct cluster_view *ret)
{
    uint32_t n = 0, first = 0;

    memset(ret, 0, sizeof *ret);
    ret->formed = bootstrap_state(c) == BOOTSTRAP_FORMED;
    ret->n_groups = c->replica->n_groups;
    if (ret->formed) first = leaderless(c, &n);
    ret->quorum = ret->formed && n == 0 && !cluster_is_removed(c);
    if (!ret->formed)
        snprintf(ret->why, sizeof ret->why,
                 "the cluster has not formed yet: %u members are "
                 "expected to see each other",
                 c->settings.expect);
    else if (cluster_is_removed(c)) snprintf(ret->why, sizeof ret->why, "%s", CLUSTER_REMOVED);
    else if (n > 0)
        snprintf(ret->why, sizeof ret->why,
                 "%u of %u groups have no leader that can be reached, "
                 "the first is %u",
                 n, c->n_all, first);
    if (ret->formed) id_text(bootstrap_cluster_id(c), ret->id_text);
    ret->epoch = metadata_epoch(c);
    ret->n_nodes = 1 + __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE);
    ret->elections = METRIC_READ(c->n_elections);
    ret->forwards = METRIC_READ(c->n_forwards);
    ret->transfers = METRIC_READ(c->n_transfers);
    ret->reads_index = METRIC_READ(c->n_reads_index);
    for (uint32_t i = 0; i < __atomic_load_n(&c->replica->n_queues, __ATOMIC_ACQUIRE); i++)
        ret->reads_lease += METRIC_READ(c->replica->queues[i]->n_reads_lease);
    ret->uncertain = METRIC_READ(c->n_uncertain);
}

static void describe_members(const struct group *group, struct cluster_group *ret)
{
    struct adapter_config config;

    adapter_config_now(group->adapter, &config);
    for (int voters = 1; voters >= 0; voters--)
        for (uint32_t i = 0; i < config.n && ret->n_members < 8; i++)
            if ((config.members[i].role == ADAPTER_VOTER) == voters)
                ret->members[ret->n_members++] = config.members[i].id;
    for (uint32_t i = 0; i < config.n; i++)
        ret->n_voters += config.members[i].role == ADAPTER_VOTER;
}

/* describe_reported - a group that this node is not in, or not any more (who is removed is not
 * always told): what its leader said last.  That does not tell learners from voters; while members
 * come and go there may be one too many. */
static void describe_reported(struct cluster *c, uint32_t index, struct cluster_group *ret)
{
    const struct report *report = &c->reconciler->reports[index];
    bool in_it = false;

    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < report->n; i++) in_it |= report->ids[i] == c->replica->self;
    if (!ret->member || (report->n > 0 && report->term >= ret->term && !in_it)) {
        ret->term = report->term;
        ret->n_members = report->n < 8 ? report->n : 8;
        memcpy(ret->members, report->ids, ret->n_members * sizeof ret->members[0]);
        ret->n_voters = ret->n_members;
    }
    pthread_mutex_unlock(&c->lock);
}

bool cluster_group(struct cluster *c, uint32_t index, struct cluster_group *ret)
{
    struct group *group;

    memset(ret, 0, sizeof *ret);
    if (index >= c->n_all) return false;
    group = cluster_group_at(c, index);
    ret->group = index;
    ret->leader = leader_of(c, index);
    if (index < c->replica->n_groups) {
        uint32_t each = 16384 / c->replica->n_groups;

        ret->slot_first = (uint16_t)(index * each);
        ret->slot_last = (uint16_t)((index + 1) * each - 1);
    }
    pthread_mutex_lock(&group->lock);
    if (group->member != NULL && group->adapter != NULL) {
        ret->term = adapter_term(group->adapter);
        ret->commit = group->commit;
        ret->applied = group->applied;
        ret->last = group->last_index;
        ret->leads = member_leads(group);
        ret->member = group->member->belongs;
        ret->installing = group->member->installing;
        describe_members(group, ret);
    }
    pthread_mutex_unlock(&group->lock);
    if (!ret->leads) describe_reported(c, index, ret);
    return true;
}
