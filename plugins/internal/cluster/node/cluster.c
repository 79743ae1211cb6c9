/* This file opens and closes the cluster, runs its timers and sends broadcasts. */
#include "plugins/internal/cluster/node/node_layer.h"

#include <inttypes.h>
#include <unistd.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/forwarding/forward.h"
#include "plugins/internal/cluster/forwarding/route.h"
#include "plugins/internal/cluster/forwarding/slow_command.h"
#include "plugins/internal/cluster/group/read_report.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/cluster/membership/addresses.h"
#include "plugins/internal/cluster/membership/level_report.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/cluster/snapshot/install.h"
#include "plugins/internal/wal/files/headroom.h"

/* ---- opening and closing --------------------------------------------------------------------- */

static const struct member_hooks member_hooks = {.is_quarantined = check_is_quarantined,
                                                 .awaits_snapshot = check_awaits_snapshot,
                                                 .drops_keys = check_drops_keys,
                                                 .applied = check_applied,
                                                 .replaced = check_replaced,
                                                 .split = check_split,
                                                 .send_snapshot = install_request_send};

struct cluster *cluster_connect_layers(struct cluster_layers *all)
{
    all->groups.hooks = &member_hooks;
    all->cluster = (struct cluster){.transport = &all->transport,
                                    .groups = &all->groups,
                                    .snapshots = &all->snapshots,
                                    .forwarding = &all->forwarding,
                                    .membership = &all->membership,
                                    .node = &all->node};
    return &all->cluster;
}

int cluster_open(struct wal_node *wal_node, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error)
{
    struct cluster_layers *all = mem_zalloc(MEM_OTHER, sizeof *all);
    int rc = 0;

    if (all == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    struct cluster *c = cluster_connect_layers(all);

    c->wal_node = wal_node;
    pthread_mutex_init(&c->lock, NULL);
    wal_node->cluster = c;
    wal_node->sequencer = &sequencer_replicated;
    while (c->forwarding->forward_session_id == 0)
        random_entropy(&c->forwarding->forward_session_id,
                       sizeof c->forwarding->forward_session_id);
    /* The active epochs are read from the data directory later. */
    wal_node->epochs = (struct epochs){{0}};
    peers_open_all(c);
    c->settings = *settings;
    c->settings.host = c->node->host = mem_strdup(MEM_OTHER, settings->host);
    c->settings.secret = c->settings.second_secret = NULL;
    c->membership->has_secret = settings->secret != NULL && *settings->secret != '\0';
    if (c->membership->has_secret)
        cluster_set_secrets(c, settings->secret,
                            settings->second_secret != NULL ? settings->second_secret : "");
    cluster_take_secrets(c);
    if (c->node->host == NULL)
        rc = error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    if (rc == 0 && !cluster_is_cache(c)) rc = wal_node_attach_logs(wal_node, error);
    if (rc == 0) rc = rounds_open(c, error);
    if (rc == 0) rc = reconciler_open(c, error);
    if (rc == 0) rc = level_reports_open(c, error);
    if (rc == 0) rc = checks_open(c, error);
    if (rc == 0) rc = read_report_open(c, error);
    if (rc == 0) rc = installs_open(c, error);
    /* Cache mode stores nothing, so each connection negotiates its own version. */
    if (cluster_is_cache(c)) c->transport->protocol = PROTOCOL_OLDEST;
    else if (rc == 0) rc = cluster_file_open(c, error);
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
    for (uint32_t i = 0; i < wal_node_ids_max(c->wal_node) && c->wal_node->groups != NULL; i++) {
        forward_drop(cluster_group_at(c, i));
        member_close(cluster_group_at(c, i));
        raft_close(cluster_group_at(c, i)->raft);
        cluster_group_at(c, i)->raft = NULL;
    }
    cluster_file_close(c);
    installs_close(c);
    read_report_close(c);
    checks_close(c);
    level_reports_close(c);
    reconciler_close(c);
    forward_close(c);
    peers_close_all(c);
    mem_free(MEM_OTHER, c->membership->discovered);
    rounds_close(c);
    message_in_free(&c->groups->in);
    pthread_mutex_destroy(&c->lock);
    mem_free(MEM_OTHER, c->node->host);
    c->wal_node->cluster = NULL;
    c->wal_node->sequencer = &sequencer_standalone;
    mem_free(MEM_OTHER, c);
}

void cluster_start(struct cluster *c, struct submit_queue *queue, uint64_t now_ms)
{
    c->queue = queue;
    STORE_RELAXED(queue->wake_always, true);
    STORE_RELAXED(queue->is_worker, false);
    STORE_RELAXED(c->now_ms, now_ms);
    __atomic_store_n(&c->started, true, __ATOMIC_RELEASE);
    cluster_wake(c);
}

/* ---- the event-loop iteration ---------------------------------------------------------------- */

static uint64_t earlier_ms(uint64_t a, uint64_t b) { return a < b ? a : b; }

static uint64_t poll_groups(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms = now_ms + c->settings.heartbeat_ms;

    next_ms = earlier_ms(next_ms, slow_command_poll_reads(c, now_ms));
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        struct group *group = cluster_group_at(c, i);
        struct member *m = group->member;

        if (m == NULL || !cluster_may_join_group(c, i)) continue;
        bool busy = __atomic_load_n(&group->waiting, __ATOMIC_ACQUIRE);

        if (now_ms >= LOAD_RELAXED(m->election.deadline_ms) || busy)
            member_tick(c->queue, group, now_ms);
        if (LOAD_RELAXED(m->follower.n) > 0) follower_poll(c, group, now_ms);
        next_ms = earlier_ms(next_ms, slow_command_poll(c, group, now_ms));
        next_ms = earlier_ms(next_ms, route_poll(c, group, now_ms));
        /* A node has a Raft for every group, but the timers of most have no effect. */
        if (LOAD_RELAXED(m->voters.belongs))
            next_ms = earlier_ms(next_ms, LOAD_RELAXED(m->election.deadline_ms));
        uint64_t apply_due_ms = LOAD_RELAXED(m->apply_due_ms);

        if (apply_due_ms > now_ms) next_ms = earlier_ms(next_ms, apply_due_ms);
    }
    return next_ms;
}

/* run_timers() does the work that is driven by time rather than by commands. It returns the time at
 * which more work is due. */
static uint64_t run_timers(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms;

    peers_update_suspicion(c, now_ms);
    peers_count_disk_faults(c);
    if (fitness_tick(c, now_ms)) __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
    bootstrap_tick(c, now_ms);
    addresses_tick(c, now_ms);
    protocol_tick(c, now_ms);
    unsharded_update(c);
    force_tick(c, now_ms);
    reconciler_tick(c, now_ms);
    barrier_tick(c, now_ms);
    next_ms = installs_tick(c, now_ms);
    next_ms = earlier_ms(next_ms, split_poll(c, now_ms));
    next_ms = earlier_ms(next_ms, checks_poll(c, now_ms));
    next_ms = earlier_ms(next_ms, level_reports_tick(c, now_ms));
    next_ms = earlier_ms(next_ms, read_report_poll(c, now_ms));
    if (bootstrap_state(c) == BOOTSTRAP_ACCEPTED)
        next_ms = earlier_ms(next_ms, now_ms + RECONCILE_BOOTSTRAP_TICK_MS);
    forward_send_replies(c);
    return next_ms;
}

/* may_rest() returns true if the groups and the timers need not be polled. That takes time in
 * proportion to the groups, and an idle node wakes for every heartbeat that it receives. */
static bool may_rest(struct cluster *c, uint64_t now_ms)
{
    uint64_t position = wal_position(c->wal_node->log);

    if (position != c->node->rest.wal_position || !cluster_is_formed(c)) cluster_disturb(c);
    c->node->rest.wal_position = position;
    if (now_ms < c->node->rest.review_ms)
        return now_ms < c->node->rest.due_ms && !c->node->rest.was_disturbed &&
               !LOAD_RELAXED(c->is_disturbed);
    c->node->rest.review_ms = cadence_next_ms(c, now_ms, c->settings.heartbeat_ms);
    c->node->rest.was_disturbed = __atomic_exchange_n(&c->is_disturbed, false, __ATOMIC_RELAXED);
    return false;
}

/* poll_all() returns the time at which it must be called again. */
static uint64_t poll_all(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms = earlier_ms(poll_groups(c, now_ms), reads_poll(c, now_ms));

    /* Under load the loop iterates many times per millisecond. The timers run at most once per
     * millisecond. */
    next_ms =
        earlier_ms(next_ms, now_ms == c->node->timers_ran_ms ? now_ms + 1 : run_timers(c, now_ms));
    c->node->timers_ran_ms = now_ms;
    return next_ms;
}

uint64_t cluster_run_once(struct cluster *c, uint64_t now_ms)
{
    uint64_t next_ms;

    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return now_ms + 100;
    STORE_RELAXED(c->now_ms, now_ms);
    if (!may_rest(c, now_ms)) c->node->rest.due_ms = poll_all(c, now_ms);
    next_ms = earlier_ms(c->node->rest.due_ms, gossip_send(c, now_ms));
    if (__atomic_exchange_n(&c->forwarding->fenced, false, __ATOMIC_SEQ_CST))
        forward_send_replies(c);
    submit_queue_flush_all(c->queue, c->queue->now_ms);
    /* Pending replies, such as the next chunks of a large reply, are sent in the next iteration. */
    if (c->forwarding->pending_replies != NULL) next_ms = now_ms + 1;
    /* Entries received from leaders must become durable even if this node has no requests of its
     * own. */
    if (wal_position(c->wal_node->log) != wal_durable_position(c->wal_node->log))
        wal_write_soon(c->wal_node->log);
    return next_ms > now_ms ? next_ms : now_ms + 1;
}

bool cluster_holds_group_lock(const struct cluster *c)
{
#ifdef __GLIBC__
    static thread_local pid_t self;

    if (self == 0) self = gettid();
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++)
        if (LOAD_RELAXED(c->wal_node->groups[i].lock.__data.__owner) == self) return true;
#endif
    return false;
}

void cluster_done(void *arg, struct request *request)
{
    struct cluster *c = arg;

    if (request->origin == REQUEST_OF_PEER) forward_done(c, request);
    else request_free(request); /* No client waits for the reply. */
}

/* ---- broadcasts ------------------------------------------------------------------------------ */

void cluster_listen(struct cluster *c, uint32_t topic,
                    int (*receive)(void *arg, struct loom_slice payload), void *arg)
{
    c->node->listeners[topic] = (struct broadcast_listener){receive, arg};
}

/* One script can produce any number of MONITOR lines. They may fill only a part of the queue, so
 * that they do not displace published messages, invalidations and forwarded commands. */
static bool may_queue(const struct peer *peer, uint32_t topic)
{
    return topic == BROADCAST_MONITOR ? !link_out_half_full(peer->out) : !link_out_full(peer->out);
}

bool cluster_send(struct cluster *c, uint64_t id, uint32_t topic, const struct loom_slice *parts,
                  size_t n_parts)
{
    struct peer *peer = peer_of_id(c, id);
    bool sent =
        cluster_is_formed(c) && peer_is_linked(peer) && may_queue(peer, topic) &&
        peer_send(peer, LINK_BROADCAST, (uint16_t)(LINK_CHANNEL_BROADCAST + topic), parts, n_parts);

    if (sent) cluster_wake_to_send(c);
    return sent;
}

static bool is_member(const struct group *group, uint64_t id)
{
    if (group->member == NULL) return false; /* In cache mode, only the owner has the data. */
    const struct voters *voters = &group->member->voters;
    struct raft_config config;

    for (uint32_t i = 0; i < voters->n_others; i++)
        if (voters->others[i] == id) return true;
    raft_config_latest(group->raft, &config);
    for (uint32_t i = 0; i < config.n; i++)
        if (config.members[i].id == id) return true;
    return false;
}

void cluster_relay(struct cluster *c, const struct partition *p, uint32_t topic,
                   const struct loom_slice *parts, size_t n_parts)
{
    if (!cluster_leads(c, p)) return;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) {
        const struct peer *peer = &c->transport->peers[i];
        uint64_t id = LOAD_RELAXED(peer->id);

        if (peer_is_present(peer) && !is_member(group_of_partition(c->wal_node, p->index), id))
            cluster_send(c, id, topic, parts, n_parts);
    }
}

bool cluster_is_formed(const struct cluster *c) { return bootstrap_state(c) == BOOTSTRAP_FORMED; }

uint64_t cluster_self(const struct cluster *c) { return c->wal_node->self; }

uint64_t cluster_leader(struct cluster *c, uint32_t group) { return leader_of(c, group); }

bool cluster_leads(struct cluster *c, const struct partition *p)
{
    return leader_of(c, group_of_partition(c->wal_node, p->index)->index) == c->wal_node->self;
}

uint64_t cluster_leaders_version(const struct cluster *c)
{
    return __atomic_load_n(&c->transport->leaders_version, __ATOMIC_SEQ_CST);
}

void cluster_fence_cleared(struct cluster *c)
{
    if (__atomic_load_n(&c->forwarding->fenced, __ATOMIC_SEQ_CST)) cluster_wake(c);
}

const char *cluster_broadcast_refusal(struct cluster *c, size_t message_bytes)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED) return "CLUSTERDOWN the cluster has not formed yet";
    if (cluster_is_removed(c)) return "CLUSTERDOWN " CLUSTER_REMOVED;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (peer_reachable(&c->transport->peers[i]) && link_out_full(c->transport->peers[i].out))
            return "TRYAGAIN cannot broadcast: the output queue to another node is full";
    if (!headroom_has_copies(message_bytes, 1 + cluster_n_peers(c))) return REQUEST_NO_MEMORY;
    return NULL;
}

/* ---- links ----------------------------------------------------------------------------------- */

struct link_out *cluster_out(struct cluster *c, uint32_t i)
{
    return i < cluster_n_peers(c) ? c->transport->peers[i].out : NULL;
}

uint32_t cluster_pause_ms(struct cluster *c, uint32_t i)
{
    return c->transport->peers[i].detector.pause_ms;
}

void cluster_link_up(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct peer *peer = &c->transport->peers[i];

    if (peer->link != PEER_DOWN) cluster_link_down(c, i, now_ms);
    link_out_open(peer->out);
    peer->connected_ms = now_ms;
    __atomic_fetch_add(&peer->connection_id, 1, __ATOMIC_RELAXED);
    peer_set_link(peer, PEER_AUTHENTICATING);
    if (c->membership->has_secret) {
        hello_prove(c, peer);
        cluster_wake(c);
    } else {
        hello_accept(c, peer, now_ms);
    }
}

void cluster_link_down(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct peer *peer = &c->transport->peers[i];
    bool was_linked = peer_is_linked(peer);

    if (peer->link == PEER_DOWN) return;
    peer_set_link(peer, PEER_DOWN);
    peer->down_ms = now_ms;
    link_out_close(peer->out);
    /* This also happens once if two nodes connect to each other at the same time. */
    if (!was_linked && peer->outbound && bootstrap_state(c) != BOOTSTRAP_FORMED)
        LOG_INFO("cluster",
                 "peer connection closed early: '%s' did not respond to this node's proof. If this "
                 "repeats, check that both nodes have the same cluster.secret",
                 peer->name);
    if (!was_linked) return;
    LOG_INFO("cluster", "peer disconnected: '%s' (id %016" PRIx64 ")", peer->name, peer->id);
    install_peer_lost(c, peer);
    cluster_wake(c);
}
