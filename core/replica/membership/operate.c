/* operate.c - what operators ask for, and a picture of the nodes for them. */
#include "core/replica/membership/reconciler.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/base/clock.h"
#include "core/base/mem.h"

/* ---- asking ---------------------------------------------------------------------------------- */

/* node_named - its id; 0: there is none, error says so. */
static uint64_t node_named(struct cluster *c, const char *name, struct error *error)
{
    const struct members_node *node;
    uint64_t id;

    pthread_mutex_lock(&c->lock);
    node = members_named(c->members, name);
    id = node != NULL ? node->id : 0;
    pthread_mutex_unlock(&c->lock);
    if (id == 0) error_set(error, LOOM_E_INVALID, "no member is called '%s'", name);
    return id;
}

static int propose(struct cluster *c, const struct members_command *command, struct error *error)
{
    char bytes[MEMBERS_COMMAND_BYTES];
    int n = members_command_encode(command, bytes, error);

    if (n < 0) return n;
    if (registry_propose(c, slice_of(bytes, (size_t)n)) == 0) return 0;
    return error_set(error, LOOM_E_STATE,
                     "the metadata group has no leader that can be reached: "
                     "try again, or on another node");
}

static void audit(struct cluster *c, const char *what, const char *name)
{
    struct members_command command = {.kind = MEMBERS_AUDIT, .at_ms = clock_unix_ms()};
    struct error error;

    snprintf(command.text, sizeof command.text, "%s %s, asked at %s", what, name,
             c->replica->node_id);
    propose(c, &command, &error);
}

int cluster_leave(struct cluster *c, const char *name, struct error *error)
{
    struct members_command command = {.kind = MEMBERS_LEAVE, .id = node_named(c, name, error)};
    uint32_t n_left = 0;
    int rc;

    if (command.id == 0) return LOOM_E_INVALID;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->members->n; i++)
        n_left += c->members->all[i].id != command.id && c->members->all[i].state != MEMBER_LEAVING;
    pthread_mutex_unlock(&c->lock);
    if (n_left == 0)
        return error_set(error, LOOM_E_STATE, "'%s' is the last one: somebody must hold the data",
                         name);
    rc = propose(c, &command, error);
    if (rc == 0) audit(c, "remove", name);
    return rc;
}

static void send_to(struct cluster *c, uint64_t id, const struct pack *p, const char *from)
{
    struct peer *peer = peer_of_id(c, id);
    const struct slice part = slice_of(from, pack_done(p, from));

    if (peer != NULL) peer_send(peer, LINK_RECONCILE, LINK_STREAM_CONTROL, &part, 1);
}

static bool is_there(struct cluster *c, uint64_t id)
{
    const struct peer *peer = peer_of_id(c, id);

    return id == c->replica->self || (peer != NULL && METRIC_READ(peer->linked));
}

int cluster_transfer(struct cluster *c, uint32_t group, const char *name, struct error *error)
{
    uint64_t to = node_named(c, name, error), leader;
    char at[16], hold[8];
    struct pack p = pack_into(at, sizeof at), q = pack_into(hold, sizeof hold);

    if (to == 0) return LOOM_E_INVALID;
    if (group >= c->n_all)
        return error_set(error, LOOM_E_INVALID, "there is no group %u, the last one is %u", group,
                         c->n_all - 1);
    leader = leader_of(c, group);
    if (leader == to) return 0;
    if (leader == 0 || !is_there(c, leader) || !is_there(c, to))
        return error_set(error, LOOM_E_STATE, "group %u has no leader, or '%s' cannot be reached",
                         group, name);
    pack_u8(&q, RECONCILE_HOLD);
    pack_u16(&q, (uint16_t)group);
    send_to(c, to, &q, hold);
    pack_u8(&p, RECONCILE_TRANSFER);
    pack_u16(&p, (uint16_t)group);
    pack_u64(&p, to);
    if (leader == c->replica->self) METRIC_SET(c->reconciler->changes[group].wish, to);
    else send_to(c, leader, &p, at);
    cluster_wake(c);
    return 0;
}

int cluster_drain(struct cluster *c, const char *name, bool on, struct error *error)
{
    uint64_t id = node_named(c, name, error);
    const char at[2] = {RECONCILE_DRAIN, (char)on};
    const struct pack p = {(char *)(uintptr_t)at + 2, NULL, false};

    if (id == 0) return LOOM_E_INVALID;
    if (!is_there(c, id)) return error_set(error, LOOM_E_STATE, "'%s' cannot be reached", name);
    if (id == c->replica->self) METRIC_SET(c->reconciler->drained, on);
    else send_to(c, id, &p, at);
    __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake(c);
    return 0;
}

int cluster_rebalance(struct cluster *c, struct error *error)
{
    const char at[1] = {RECONCILE_REBALANCE};
    const struct pack p = {(char *)(uintptr_t)at + 1, NULL, false};

    if (bootstrap_state(c) != BOOTSTRAP_FORMED)
        return error_set(error, LOOM_E_STATE, "there is no cluster yet");
    reconciler_broadcast(c, &p, at);
    METRIC_SET(c->reconciler->rebalance, 1);
    cluster_wake(c);
    return 0;
}

void cluster_progress(struct cluster *c, struct cluster_progress *ret)
{
    uint64_t now_ms = METRIC_READ(c->now_ms);

    memset(ret, 0, sizeof *ret);
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->n_all; i++) {
        const struct report *report = &c->reconciler->reports[i];

        if (report->heard_ms == 0 || now_ms - report->heard_ms > RECONCILE_FRESH_MS ||
            report->epoch != c->members->epoch)
            ret->n_unknown++;
        else if (!report->done) ret->n_moving++;
        ret->n_away += c->leaders[i].id != reconciler_preferred_leader(c, i);
    }
    for (uint32_t i = 0; i < c->members->n; i++) {
        ret->n_joining += c->members->all[i].state == MEMBER_JOINING;
        ret->n_leaving += c->members->all[i].state == MEMBER_LEAVING;
    }
    pthread_mutex_unlock(&c->lock);
}

/* ---- looking --------------------------------------------------------------------------------- */

/* long_id - 40 hex digits, as Redis has them: the uuid has 32. */
static void long_id(const uint8_t uuid[16], char ret[41])
{
    id_text(uuid, ret);
    strcpy(ret + ID_TEXT_BYTES - 1, "00000000");
}

static void describe_self(struct cluster *c, struct cluster_node *ret)
{
    const struct replica *r = c->replica;

    ret->id = r->self;
    long_id(r->uuid, ret->id_text);
    snprintf(ret->name, sizeof ret->name, "%s", r->node_id);
    snprintf(ret->host, sizeof ret->host, "%s", c->settings.host);
    ret->client_port = c->settings.client_port;
    ret->peer_port = c->settings.peer_port;
    ret->self = ret->linked = true;
}

static void describe_node(const struct members_node *node, struct cluster_node *ret)
{
    char host[CLUSTER_NAME_BYTES];
    uint16_t port;

    ret->id = node->id;
    long_id(node->uuid, ret->id_text);
    snprintf(ret->name, sizeof ret->name, "%s", node->name);
    if (peer_address_split(node->peer, ret->host, sizeof ret->host, &port)) ret->peer_port = port;
    if (peer_address_split(node->client, host, sizeof host, &port)) ret->client_port = port;
}

static void describe_peer(const struct peer *peer, uint64_t now_ms, struct cluster_node *ret)
{
    ret->id = peer->id;
    long_id(peer->uuid, ret->id_text);
    snprintf(ret->name, sizeof ret->name, "%s", peer->name);
    snprintf(ret->host, sizeof ret->host, "%s", peer->host);
    ret->client_port = peer->client_port;
    ret->peer_port = peer->peer_port;
    ret->linked = METRIC_READ(peer->linked);
    ret->phi = detector_phi(&peer->detector, now_ms);
    ret->breaker = (uint32_t)__atomic_load_n(&peer->breaker.state, __ATOMIC_RELAXED);
    ret->forwarded = METRIC_READ(peer->n_forwarded);
}

/* count_groups - c->lock is held. */
static void count_groups(const struct cluster *c, struct cluster_node *ret)
{
    for (uint32_t i = 0; i < c->n_all; i++) {
        const struct report *report = &c->reconciler->reports[i];

        ret->n_leads += c->leaders[i].id == ret->id;
        for (uint32_t k = 0; k < report->n; k++) ret->n_member += report->ids[k] == ret->id;
    }
}

/* measure_lag - no lock is held. */
static void measure_lag(struct cluster *c, struct cluster_node *all, size_t n)
{
    for (uint32_t i = 0; i < c->n_all; i++) {
        struct group *group = cluster_group_at(c, i);
        struct adapter_config config;

        if (group->member == NULL || !member_leads(group)) continue;
        pthread_mutex_lock(&group->lock);
        if (group->adapter != NULL && adapter_state(group->adapter) == ADAPTER_LEADER) {
            adapter_config_now(group->adapter, &config);
            for (uint32_t k = 0; k < config.n; k++)
                for (size_t at = 0; at < n; at++) {
                    uint64_t match = adapter_match(group->adapter, config.members[k].id);
                    uint64_t lag = group->last_index > match ? group->last_index - match : 0;

                    if (!all[at].self && all[at].id == config.members[k].id && lag > all[at].lag)
                        all[at].lag = lag;
                }
        }
        pthread_mutex_unlock(&group->lock);
    }
}

size_t cluster_nodes(struct cluster *c, struct cluster_node *ret, size_t room)
{
    uint64_t now_ms = METRIC_READ(c->now_ms);
    size_t n = 0;

    if (room == 0) return 0;
    memset(ret, 0, room * sizeof *ret);
    pthread_mutex_lock(&c->lock);
    describe_self(c, &ret[n++]);
    for (uint32_t i = 0; i < c->members->n && n < room; i++)
        if (c->members->all[i].id != c->replica->self)
            describe_node(&c->members->all[i], &ret[n++]);
    for (uint32_t i = 0; i < c->n_peers; i++) {
        const struct peer *peer = &c->peers[i];
        size_t at = 0;

        while (at < n && ret[at].id != peer->id) at++;
        if (peer->id == 0 || (at == n && (!METRIC_READ(peer->connected) || n == room))) continue;
        describe_peer(peer, now_ms, &ret[at]);
        if (at == n) n++;
    }
    for (size_t i = 0; i < n; i++) {
        enum member_state state = members_state(c->members, ret[i].id);

        ret[i].joining = state == MEMBER_JOINING || state == MEMBER_UNKNOWN;
        ret[i].leaving = state == MEMBER_LEAVING || state == MEMBER_REMOVED;
        count_groups(c, &ret[i]);
    }
    pthread_mutex_unlock(&c->lock);
    measure_lag(c, ret, n);
    return n;
}
