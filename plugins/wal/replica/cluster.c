/* cluster.c - the clustered half as a whole; see cluster.h. */
#include "plugins/wal/replica/membership/reconciler.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/random.h"
#include "plugins/wal/replica/check/check.h"
#include "plugins/wal/replica/snapshot/install.h"
#include "plugins/wal/replica/stream/forward.h"
#include "plugins/wal/replica/stream/route.h"

#define WAITING_MAX (16u << 20) /* bytes for the log that are in memory alone */

/* ---- coming and going ------------------------------------------------------------------------ */

int cluster_open(struct replica *replica, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error)
{
    struct cluster *c = mem_zalloc(MEM_OTHER, sizeof *c);
    int rc = 0;

    if (c == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the cluster");
    c->replica = replica;
    c->n_all = replica->n_groups + 1;
    pthread_mutex_init(&c->lock, NULL);
    replica->cluster = c;
    replica->sequencer = &sequencer_replicated;
    while (c->stream == 0) random_entropy(&c->stream, sizeof c->stream);
    replica->epochs = (struct epochs){{0}}; /* until its folder says which are in force */
    peers_open_all(c);
    bool has_secret = settings->secret != NULL && settings->secret[0] != '\0';

    c->settings = *settings;
    c->settings.host = c->host = mem_strdup(MEM_OTHER, settings->host);
    c->settings.secret = c->secret = has_secret ? mem_strdup(MEM_OTHER, settings->secret) : NULL;
    if (c->host == NULL || (has_secret && c->secret == NULL))
        rc = error_set(error, LOOM_E_NOMEM, "no memory for the cluster");
    if (rc == 0) rc = rounds_open(c, error);
    if (rc == 0) rc = reconciler_open(c, error);
    if (rc == 0) rc = checks_open(c, error);
    if (rc == 0) rc = installs_open(c, error);
    if (rc == 0) rc = cluster_file_open(c, error);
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
    for (uint32_t i = 0; i < c->n_all && c->replica->groups != NULL; i++) {
        forward_drop(cluster_group_at(c, i));
        member_close(cluster_group_at(c, i));
    }
    folder_close(c);
    installs_close(c);
    checks_close(c);
    reconciler_close(c);
    forward_close(c);
    peers_close_all(c);
    rounds_close(c);
    message_in_free(&c->in);
    pthread_mutex_destroy(&c->lock);
    mem_free(MEM_OTHER, c->host);
    mem_free(MEM_OTHER, c->secret);
    c->replica->cluster = NULL;
    c->replica->sequencer = &sequencer_standalone;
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

static uint64_t earlier_ms(uint64_t a, uint64_t b) { return a < b ? a : b; }

static uint64_t groups_turn(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms = now_ms + c->settings.heartbeat_ms;

    for (uint32_t i = 0; i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);
        struct member *m = group->member;

        if (m == NULL) continue;
        bool busy = __atomic_load_n(&group->waiting, __ATOMIC_ACQUIRE);

        if (now_ms >= METRIC_READ(m->election.deadline_ms) || busy)
            member_tick(c->queue, group, now_ms);
        if (METRIC_READ(m->follower.n) > 0) follower_turn(c, group, now_ms);
        next_ms = earlier_ms(next_ms, route_turn(c, group, now_ms));
        next_ms = earlier_ms(next_ms, METRIC_READ(m->election.deadline_ms));
    }
    return next_ms;
}

/* run_timers - what happens by the clock, not by the command. */
static uint64_t run_timers(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms;

    peers_suspect(c, now_ms);
    bootstrap_turn(c, now_ms);
    protocol_turn(c, now_ms);
    force_turn(c, now_ms);
    reconciler_turn(c, now_ms);
    barrier_turn(c, now_ms);
    next_ms = installs_turn(c, now_ms);
    next_ms = earlier_ms(next_ms, checks_turn(c, now_ms));
    if (bootstrap_state(c) == BOOTSTRAP_ACCEPTED)
        next_ms = earlier_ms(next_ms, now_ms + RECONCILE_HURRY_MS);
    forward_answer(c);
    peer_gossip(c, now_ms);
    return next_ms;
}

uint64_t cluster_turn(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms;

    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return now_ms + 100;
    METRIC_SET(c->now_ms, now_ms);
    next_ms = earlier_ms(groups_turn(c, now_ms), reads_turn(c, now_ms));
    /* Under load there are many turns in a millisecond: once in each is enough. */
    next_ms = earlier_ms(next_ms, now_ms == c->looked_ms ? now_ms + 1 : run_timers(c, now_ms));
    c->looked_ms = now_ms;
    if (__atomic_exchange_n(&c->fenced, false, __ATOMIC_SEQ_CST)) forward_answer(c);
    submit_queue_turn(c->queue, c->queue->now_ms);
    if (c->answers != NULL) next_ms = now_ms + 1; /* the next chunks of large ones */
    /* What was received is made durable, requests or no requests. */
    if (log_position(c->replica->log) != log_durable_position(c->replica->log))
        log_write(c->replica->log);
    return next_ms > now_ms ? next_ms : now_ms + 1;
}

void cluster_stalled(struct cluster *c, uint64_t now_ms)
{
    c->excused_until_ms = now_ms + CLUSTER_EXCUSED_MS;
    for (uint32_t i = 0; protocol_in_force(c, PROTOCOL_3) && i < cluster_n_peers(c); i++)
        peer_send(&c->peers[i], LINK_STALLED, LINK_STREAM_CONTROL, &(struct slice){"", 0}, 1);
}

static void stalled_heard(struct cluster *c, struct peer *peer, uint64_t now_ms)
{
    peer->excused_until_ms = now_ms + CLUSTER_EXCUSED_MS;
    pthread_mutex_lock(&c->lock);
    detector_heartbeat(&peer->detector, now_ms);
    pthread_mutex_unlock(&c->lock);
}

void cluster_done(void *arg, struct request *request)
{
    struct cluster *c = arg;

    if (request->origin == REQUEST_OF_PEER) forward_done(c, request);
    else request_free(request); /* its client is gone */
}

/* ---- broadcasts ------------------------------------------------------------------------------ */

void cluster_listen(struct cluster *c, enum broadcast_topic topic,
                    int (*heard)(void *arg, struct slice payload), void *arg)
{
    c->listeners[topic] = (struct broadcast_listener){heard, arg};
}

uint32_t cluster_broadcast(struct cluster *c, enum broadcast_topic topic, const struct slice *parts,
                           size_t n_parts)
{
    uint16_t stream = (uint16_t)(LINK_STREAM_BROADCAST + topic);
    uint32_t n_dropped = 0;

    if (!cluster_carries(c, topic)) return 0;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) {
        struct peer *peer = &c->peers[i];

        if (!peer_is_present(peer)) continue;
        n_dropped +=
            link_out_full(peer->out) || !peer_send(peer, LINK_BROADCAST, stream, parts, n_parts);
    }
    cluster_wake(c);
    return n_dropped;
}

bool cluster_send(struct cluster *c, uint64_t id, enum broadcast_topic topic,
                  const struct slice *parts, size_t n_parts)
{
    struct peer *peer = peer_of_id(c, id);
    bool sent =
        cluster_carries(c, topic) && peer_is_linked(peer) && !link_out_full(peer->out) &&
        peer_send(peer, LINK_BROADCAST, (uint16_t)(LINK_STREAM_BROADCAST + topic), parts, n_parts);

    if (sent) cluster_wake(c);
    return sent;
}

static bool is_member(const struct group *group, uint64_t id)
{
    const struct voters *voters = &group->member->voters;
    struct adapter_config config;

    for (uint32_t i = 0; i < voters->n_others; i++)
        if (voters->others[i] == id) return true;
    adapter_config_now(group->adapter, &config);
    for (uint32_t i = 0; i < config.n; i++)
        if (config.members[i].id == id) return true;
    return false;
}

void cluster_relay(struct cluster *c, const struct partition *p, enum broadcast_topic topic,
                   const struct slice *parts, size_t n_parts)
{
    if (!cluster_leads(c, p)) return;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) {
        const struct peer *peer = &c->peers[i];
        uint64_t id = METRIC_READ(peer->id);

        if (peer_is_present(peer) && !is_member(group_of_partition(c->replica, p->index), id))
            cluster_send(c, id, topic, parts, n_parts);
    }
}

bool cluster_carries(const struct cluster *c, enum broadcast_topic topic)
{
    if (topic == BROADCAST_USERS) return protocol_in_force(c, PROTOCOL_4);
    return protocol_in_force(c, topic < BROADCAST_EVENTS ? PROTOCOL_2 : PROTOCOL_3);
}

uint64_t cluster_self(const struct cluster *c) { return c->replica->self; }

uint64_t cluster_leader(struct cluster *c, uint32_t group) { return leader_of(c, group); }

bool cluster_leads(struct cluster *c, const struct partition *p)
{
    return leader_of(c, group_of_partition(c->replica, p->index)->index) == c->replica->self;
}

void cluster_fence_cleared(struct cluster *c)
{
    if (__atomic_load_n(&c->fenced, __ATOMIC_SEQ_CST)) cluster_wake(c);
}

const char *cluster_broadcast_refusal(struct cluster *c)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED) return "CLUSTERDOWN the cluster has not formed yet";
    if (cluster_is_removed(c)) return "CLUSTERDOWN " CLUSTER_REMOVED;
    if (!protocol_in_force(c, PROTOCOL_2)) return COMMAND_TOO_NEW;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (peer_reachable(&c->peers[i]) && link_out_full(c->peers[i].out))
            return "TRYAGAIN too much waits to be sent to another node";
    return NULL;
}

static int broadcast_frame(struct cluster *c, uint16_t stream, struct slice payload,
                           struct error *error)
{
    uint32_t topic = (uint32_t)stream - LINK_STREAM_BROADCAST;

    if (topic >= BROADCAST_TOPICS || c->listeners[topic].heard == NULL) return 0;
    int rc = c->listeners[topic].heard(c->listeners[topic].arg, payload);

    return rc != 0 ? error_set(error, rc, "a broadcast of topic %u that is none", topic) : 0;
}

/* ---- links and their frames ------------------------------------------------------------------ */

void cluster_link_up(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct peer *peer = &c->peers[i];

    if (peer->link != PEER_DOWN) cluster_link_down(c, i, now_ms);
    link_out_open(peer->out);
    peer->connected_ms = now_ms;
    __atomic_fetch_add(&peer->epoch, 1, __ATOMIC_RELAXED);
    peer_set_link(peer, PEER_PROVING);
    if (c->settings.secret != NULL) {
        hello_prove(c, peer);
        cluster_wake(c);
    } else {
        hello_accept(c, peer, now_ms);
    }
}

void cluster_link_down(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct peer *peer = &c->peers[i];
    bool was_linked = peer_is_linked(peer);

    if (peer->link == PEER_DOWN) return;
    peer_set_link(peer, PEER_DOWN);
    peer->down_ms = now_ms;
    peer->excused_until_ms = 0;
    link_out_shut(peer->out);
    if (!was_linked && peer->dialled && bootstrap_state(c) != BOOTSTRAP_FORMED)
        LOG_INFO("cluster",
                 "'%s' has not answered our proof; if that repeats, it has another cluster.secret",
                 peer->name);
    if (!was_linked) return;
    LOG_INFO("cluster", "the connection to '%s' (%016" PRIx64 ") is gone", peer->name, peer->id);
    install_peer_lost(c, peer);
    cluster_wake(c);
}

/* log_is_backed_up - the disk has no room for more than was set aside when the log stopped
 * accepting, or memory has enough of what should be on it: more entries count as lost, and come
 * again.  A message without any is shorter, and always heard. */
static bool log_is_backed_up(struct cluster *c)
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
    if (log_is_backed_up(c) && payload.bytes > MESSAGE_HEAD_MAX) return 0;
    return member_receive(c->queue, cluster_group_at(c, group), peer, payload, now_ms, error);
}

/* has_a_say - not a node of another cluster.  A removed node may have been down when that happened,
 * as another one was: together they could be a majority of what a group was then.  So neither side
 * believes the other in anything that groups are about; what its clients ask is carried out until
 * it knows. */
static bool has_a_say(const struct cluster *c, const struct peer *peer, uint8_t kind)
{
    if (!cluster_belongs(c) || (peer->bootstrap != BOOTSTRAP_NONE && !peer_is_ours(c, peer)))
        return false;
    if (kind == LINK_REPLY) return true;
    return !cluster_is_removed(c) && (!peer->removed || kind == LINK_FORWARD);
}

static int bootstrap_frame(struct cluster *c, struct peer *peer, struct unpack u, uint64_t now_ms,
                           struct error *error)
{
    switch (unpack_u8(&u)) {
    case BOOTSTRAP_SAYS_ROSTER: bootstrap_roster_heard(c, peer, now_ms); return 0;
    case BOOTSTRAP_SAYS_RELEASED: bootstrap_released(c, peer, unpack_rest(&u)); return 0;
    case BOOTSTRAP_SAYS_HAVE: return log_loss_heard(c, peer, &u, error);
    case BOOTSTRAP_SAYS_LOG_LOST: return log_loss_accused(c, peer, &u, error);
    case BOOTSTRAP_SAYS_SENTENCE: join_refused(c, peer, unpack_rest(&u)); return 0;
    default: return 0; /* of a later version */
    }
}

int cluster_frame(struct cluster *c, uint32_t index, uint8_t kind, uint16_t stream,
                  struct slice payload, uint64_t now_ms, struct error *error)
{
    struct peer *peer = &c->peers[index];
    struct unpack u = unpack_of(payload);
    bool proof = kind == LINK_BOOTSTRAP && payload.bytes > 0 && *payload.at == BOOTSTRAP_SAYS_PROOF;

    LOOM_ASSERT(index < c->n_peers);
    if (!(proof ? peer_admits(peer, kind) : peer_is_linked(peer)))
        return error_set(error, LOOM_E_INVALID, "'%s' has not proven that it knows cluster.secret",
                         peer->name);
    if (proof) return hello_proof_heard(c, peer, payload, now_ms, error);
    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return 0;
    switch (kind) {
    case LINK_GOSSIP: return peer_gossip_heard(c, peer, payload, now_ms, error);
    case LINK_BOOTSTRAP: return bootstrap_frame(c, peer, u, now_ms, error);
    case LINK_JOIN: join_heard(c, peer, now_ms); return 0;
    case LINK_MEMBERS: return reconciler_members_heard(c, peer, payload, error);
    default: break;
    }
    if (!has_a_say(c, peer, kind)) return 0;
    switch (kind) {
    case LINK_RAFT: return raft_frame(c, peer, stream, payload, now_ms, error);
    case LINK_ECHO: return reads_heard(c, peer, payload, now_ms, error);
    case LINK_READ: return follower_heard(c, peer, payload, error);
    case LINK_FORWARD: return forward_take(c, peer, stream, payload, error);
    case LINK_REPLY: return forward_replied(c, peer, payload, now_ms, error);
    case LINK_TIME: return cluster_time_heard(c, payload, now_ms, error);
    case LINK_BROADCAST: return broadcast_frame(c, stream, payload, error);
    case LINK_STALLED: stalled_heard(c, peer, now_ms); return 0;
    case LINK_RECONCILE: reconciler_heard(c, peer, &u, now_ms); return 0;
    case LINK_SNAPSHOT: return install_heard(c, peer, payload, now_ms, error);
    default: return error_set(error, LOOM_E_INVALID, "a frame of unknown kind %u", kind);
    }
}
