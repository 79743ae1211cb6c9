/* peer.c - who the other nodes are: their links, what they tell about themselves, who leads what,
 * and whom to connect to.
 *
 *   LINK_GOSSIP  u8 flags | u8 form | cluster id[16] | u64 epoch of the registry | u16 n |
 *                n x (u16 group | u64 term)    that it leads, and is ready in
 *   flags:       1 it wants to lead nothing, 2 its folder is empty, 4 PROTOCOL_2 is in force
 *   LINK_MEMBERS the registry, as members_encode() writes it
 *
 * Behind the gossip stand the checksums of the groups that both nodes hold: check_report.c.
 *
 * Gossip goes to everybody, every heartbeat, and at once when something has changed.  It steers
 * forwarding and what operators see; Raft does not depend on it.
 */
#include "core/replica/cluster_private.h"
#include "core/replica/placement/members.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"

#define HIGH_BYTES (16u << 20) /* of what waits for one peer */
#define FORGET_MS 60000u       /* a stranger's place is free after so long */
#define REMEMBER_MS 600000u    /* and until then it is dialled, for so long */
#define MEMBERS_EVERY_MS 1000u /* the registry to one peer */
#define FAREWELL_MS 3000u      /* for a removed node to learn that it was */
#define FLAG_STOPPING 1u
#define FLAG_EMPTY 2u
#define FLAG_PROTOCOL_2 4u
#define GOSSIP_BYTES (64 + CLUSTER_GROUPS_MAX * 10)

/* ---- the table ------------------------------------------------------------------------------- */

int peers_open_all(struct cluster *c, struct error *error)
{
    (void)error;
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        c->peers[i].index = i;
        pthread_mutex_init(&c->peers[i].forward_lock, NULL);
    }
    return 0;
}

void peers_close_all(struct cluster *c)
{
    forward_close(c);
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        link_out_free(c->peers[i].out);
        mem_free(MEM_OTHER, c->peers[i].acked);
        mem_free(MEM_OTHER, c->peers[i].log_ends);
        pthread_mutex_destroy(&c->peers[i].forward_lock);
    }
    mem_free(MEM_OTHER, c->discovered);
    c->discovered = NULL;
}

static uint32_t n_places(const struct cluster *c)
{
    return __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE);
}

static bool is(const bool *flag) { return __atomic_load_n(flag, __ATOMIC_RELAXED); }
static void set(bool *flag, bool value) { __atomic_store_n(flag, value, __ATOMIC_RELAXED); }

struct peer *peer_of_id(struct cluster *c, uint64_t id)
{
    uint32_t n = n_places(c);

    if (id == 0) return NULL;
    for (uint32_t i = 0; i < n; i++)
        if (__atomic_load_n(&c->peers[i].id, __ATOMIC_ACQUIRE) == id) return &c->peers[i];
    return NULL;
}

/* is_free - the lock is held. */
static bool is_free(const struct cluster *c, const struct peer *peer, uint64_t now_ms)
{
    enum member_state state;

    if (peer->id == 0) return true;
    if (peer->connected || now_ms - peer->down_ms < FORGET_MS) return false;
    state = members_state(c->members, peer->id);
    return state == MEMBER_UNKNOWN || state == MEMBER_REMOVED;
}

struct peer *peer_place(struct cluster *c, uint64_t id, uint64_t now_ms)
{
    struct peer *peer = peer_of_id(c, id);

    if (peer != NULL) return peer;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX && peer == NULL; i++)
        if (is_free(c, &c->peers[i], now_ms)) peer = &c->peers[i];
    if (peer != NULL && peer->out == NULL) peer->out = link_out_new(HIGH_BYTES);
    if (peer != NULL && peer->out != NULL) {
        peer->members_epoch = peer->members_sent_ms = peer->heard_ms = 0;
        peer->down_ms = now_ms;
        detector_init(&peer->detector, &(struct detector_settings){0});
        breaker_init(&peer->breaker, &(struct breaker_settings){0});
        __atomic_store_n(&peer->id, id, __ATOMIC_RELEASE);
        if (peer->index >= c->n_peers)
            __atomic_store_n(&c->n_peers, peer->index + 1, __ATOMIC_RELEASE);
    }
    pthread_mutex_unlock(&c->lock);
    return peer != NULL && peer->out != NULL ? peer : NULL;
}

struct link_out *cluster_out(struct cluster *c, uint32_t i)
{
    return i < n_places(c) ? c->peers[i].out : NULL;
}

bool peer_send(struct peer *peer, uint8_t kind, uint16_t stream, const struct slice *parts,
               size_t n_parts)
{
    return is(&peer->linked) && link_put(peer->out, kind, stream, parts, n_parts);
}

bool peer_admits(const struct peer *peer, uint8_t kind)
{
    return is(&peer->linked) || (is(&peer->connected) && kind == LINK_BOOTSTRAP);
}

/* ---- links ----------------------------------------------------------------------------------- */

void cluster_link_up(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct peer *peer = &c->peers[i];

    if (peer->connected) cluster_link_down(c, i, now_ms);
    link_out_open(peer->out);
    peer->connected_ms = now_ms;
    __atomic_fetch_add(&peer->epoch, 1, __ATOMIC_RELAXED);
    set(&peer->connected, true);
    if (c->settings.secret != NULL) {
        hello_prove(c, peer);
        cluster_wake(c);
    } else {
        peer_linked(c, peer, now_ms);
    }
}

void peer_linked(struct cluster *c, struct peer *peer, uint64_t now_ms)
{
    pthread_mutex_lock(&c->lock);
    peer->linked_ms = peer->heard_ms = now_ms;
    peer->members_epoch = peer->members_sent_ms = 0;
    set(&peer->removed, members_state(c->members, peer->id) == MEMBER_REMOVED);
    set(&peer->stopping, false);
    detector_init(&peer->detector, &(struct detector_settings){0});
    detector_heartbeat(&peer->detector, now_ms);
    pthread_mutex_unlock(&c->lock);
    pthread_mutex_lock(&peer->forward_lock);
    breaker_init(&peer->breaker, &(struct breaker_settings){0});
    pthread_mutex_unlock(&peer->forward_lock);
    set(&peer->suspected, false);
    set(&peer->linked, true);
    LOG_INFO("cluster", "'%s' (%016" PRIx64 ") is there, at %s:%u", peer->name, peer->id,
             peer->host, peer->peer_port);
    bootstrap_link_up(c, peer, now_ms);
    __atomic_store_n(&c->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake(c);
}

void cluster_link_down(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct peer *peer = &c->peers[i];
    bool was_linked = peer->linked;

    if (!peer->connected) return;
    set(&peer->linked, false);
    set(&peer->connected, false);
    peer->down_ms = now_ms;
    link_out_shut(peer->out);
    if (!was_linked) return;
    LOG_INFO("cluster", "the connection to '%s' (%016" PRIx64 ") is gone", peer->name, peer->id);
    forward_lost(c, peer);
    install_peer_lost(c, peer);
    cluster_wake(c);
}

bool peer_reachable(const struct peer *peer) { return is(&peer->linked) && !is(&peer->suspected); }

void peers_suspect(struct cluster *c, uint64_t now_ms)
{
    for (uint32_t i = 0; i < n_places(c); i++) {
        struct peer *peer = &c->peers[i];

        set(&peer->suspected, peer->linked && detector_suspects(&peer->detector, now_ms));
    }
}

/* ---- leaders --------------------------------------------------------------------------------- */

struct leader_hint leader_now(struct cluster *c, uint32_t group)
{
    struct leader_hint hint;

    pthread_mutex_lock(&c->lock);
    hint = c->leaders[group];
    pthread_mutex_unlock(&c->lock);
    return hint;
}

uint64_t leader_of(struct cluster *c, uint32_t group) { return leader_now(c, group).id; }

void leader_heard(struct cluster *c, uint32_t group, uint64_t term, uint64_t id)
{
    struct leader_hint *hint = &c->leaders[group];
    bool news = false;

    pthread_mutex_lock(&c->lock);
    if (term > hint->term || (term == hint->term && id != 0 && id != hint->id)) {
        news = id != 0 && id != hint->id;
        *hint = (struct leader_hint){term, id};
    }
    pthread_mutex_unlock(&c->lock);
    if (news) cluster_wake(c); /* commands may wait for it */
}

/* it_leads - exactly these; of the others that we took it to lead, nobody knows. */
static void it_leads(struct cluster *c, const struct peer *peer, struct unpack *u, uint32_t n)
{
    bool leads[CLUSTER_GROUPS_MAX] = {false};

    for (uint32_t i = 0; i < n; i++) {
        uint32_t group = unpack_u16(u);
        uint64_t term = unpack_u64(u);

        if (u->bad || group >= c->n_all) return;
        leads[group] = true;
        leader_heard(c, group, term, peer->id);
    }
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->n_all; i++)
        if (c->leaders[i].id == peer->id && !leads[i]) c->leaders[i].id = 0;
    pthread_mutex_unlock(&c->lock);
}

/* ---- gossip ---------------------------------------------------------------------------------- */

static uint64_t epoch_of(struct cluster *c)
{
    uint64_t epoch;

    pthread_mutex_lock(&c->lock);
    epoch = c->members->epoch;
    pthread_mutex_unlock(&c->lock);
    return epoch;
}

static size_t write_gossip(struct cluster *c, char *at, size_t room)
{
    struct pack p = pack_into(at, room);
    bool leaves = METRIC_READ(c->stopping) || reconciler_drained(c);
    uint32_t flags = (leaves ? FLAG_STOPPING : 0) | (bootstrap_pristine(c) ? FLAG_EMPTY : 0) |
                     (protocol_in_force(c, PROTOCOL_2) ? FLAG_PROTOCOL_2 : 0);
    char *n_at;
    uint16_t n = 0;

    pack_u8(&p, (uint8_t)flags);
    pack_u8(&p, (uint8_t)bootstrap_state(c));
    pack_bytes(&p, bootstrap_cluster_id(c), 16);
    pack_u64(&p, epoch_of(c));
    n_at = p.at;
    pack_u16(&p, 0);
    for (uint32_t i = 0; i < c->n_all; i++) {
        const struct member *m = cluster_group_at(c, i)->member;

        if (m == NULL || !__atomic_load_n(&m->leads, __ATOMIC_RELAXED)) continue;
        pack_u16(&p, (uint16_t)i);
        pack_u64(&p, __atomic_load_n(&m->term_now, __ATOMIC_RELAXED));
        n++;
    }
    n_at[0] = (char)(n & 0xff);
    n_at[1] = (char)(n >> 8);
    return pack_done(&p, at);
}

void peer_gossip(struct cluster *c, uint64_t now_ms)
{
    char at[GOSSIP_BYTES];
    struct slice parts[2];

    if (!__atomic_exchange_n(&c->gossip_soon, 0, __ATOMIC_ACQ_REL) && now_ms < c->next_gossip_ms)
        return;
    c->next_gossip_ms = now_ms + c->settings.heartbeat_ms;
    parts[0] = slice_of(at, write_gossip(c, at, sizeof at));
    for (uint32_t i = 0; i < n_places(c); i++) {
        parts[1] = check_report(c, &c->peers[i], now_ms);
        peer_send(&c->peers[i], LINK_GOSSIP, LINK_STREAM_CONTROL, parts, 2);
    }
}

void peer_send_members(struct cluster *c, struct peer *peer, uint64_t now_ms)
{
    char *at;
    struct slice part;

    if (peer->members_sent_ms != 0 && now_ms - peer->members_sent_ms < MEMBERS_EVERY_MS) return;
    at = mem_alloc(MEM_BUFFER, MEMBERS_BYTES_MAX);
    if (at == NULL) return;
    peer->members_sent_ms = now_ms;
    pthread_mutex_lock(&c->lock);
    part = slice_of(at, members_encode(c->members, at, MEMBERS_BYTES_MAX));
    pthread_mutex_unlock(&c->lock);
    if (part.bytes > 0) peer_send(peer, LINK_MEMBERS, LINK_STREAM_CONTROL, &part, 1);
    mem_free(MEM_BUFFER, at);
}

/* check_belongs - they may have become members of clusters, or been removed, since they met.  Who
 * was removed, be it while it was down, hears of it from us before the link ends. */
static int check_belongs(struct cluster *c, struct peer *peer, uint64_t now_ms, struct error *error)
{
    enum member_state state;
    uint64_t epoch;

    if (bootstrap_state(c) != BOOTSTRAP_FORMED) return 0;
    if (peer->version < c->protocol)
        return error_set(error, LOOM_E_INVALID,
                         "'%s' speaks version %u of the peer protocol, the cluster %u: update it",
                         peer->name, peer->version, c->protocol);
    if (peer->bootstrap == BOOTSTRAP_FORMED &&
        memcmp(peer->cluster_id, bootstrap_cluster_id(c), 16) != 0)
        return error_set(error, LOOM_E_INVALID, "'%s' has become a member of another cluster",
                         peer->name);
    pthread_mutex_lock(&c->lock);
    state = members_state(c->members, peer->id);
    epoch = c->members->epoch;
    pthread_mutex_unlock(&c->lock);
    set(&peer->removed, state == MEMBER_REMOVED);
    if (peer->bootstrap == BOOTSTRAP_FORMED && peer->members_epoch < epoch)
        peer_send_members(c, peer, now_ms);
    if (state == MEMBER_REMOVED && now_ms - peer->linked_ms >= FAREWELL_MS &&
        (peer->members_epoch >= epoch || now_ms - peer->linked_ms >= 3 * FAREWELL_MS))
        return error_set(error, LOOM_E_INVALID,
                         "'%s' (%016" PRIx64 ") was removed from the cluster", peer->name,
                         peer->id);
    return 0;
}

int peer_gossip_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                      struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint8_t flags = unpack_u8(&u), bootstrap = unpack_u8(&u), id[16];
    uint64_t epoch;
    uint32_t n;

    unpack_bytes(&u, id, 16);
    epoch = unpack_u64(&u);
    n = unpack_u16(&u);
    if (u.bad || bootstrap > BOOTSTRAP_FORMED || n > CLUSTER_GROUPS_MAX || unpack_left(&u) < n * 10)
        return error_set(error, LOOM_E_INVALID, "gossip of %zu bytes is damaged", payload.bytes);
    pthread_mutex_lock(&c->lock);
    peer->heard_ms = now_ms;
    detector_heartbeat(&peer->detector, now_ms);
    peer->bootstrap = bootstrap;
    memcpy(peer->cluster_id, id, 16);
    peer->members_epoch = epoch;
    peer->upgraded = (flags & FLAG_PROTOCOL_2) != 0;
    set(&peer->stopping, (flags & FLAG_STOPPING) != 0);
    set(&peer->pristine, (flags & FLAG_EMPTY) != 0);
    pthread_mutex_unlock(&c->lock);
    if (bootstrap_state(c) == BOOTSTRAP_FORMED && bootstrap == BOOTSTRAP_FORMED && !peer->removed &&
        memcmp(id, bootstrap_cluster_id(c), 16) == 0) {
        it_leads(c, peer, &u, n);
        if (check_report_heard(c, peer, &u, error) != 0) return LOOM_E_INVALID;
    }
    return check_belongs(c, peer, now_ms, error);
}

/* ---- whom to connect to ---------------------------------------------------------------------- */

void peer_address(const char *host, uint16_t port, char *ret, size_t room)
{
    snprintf(ret, room, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
}

bool peer_address_split(const char *address, char *ret_host, size_t room, uint16_t *ret_port)
{
    const char *colon = strrchr(address, ':');
    uint64_t port;
    size_t n;

    if (colon == NULL || !bytes_to_u64(slice_of(colon + 1, strlen(colon + 1)), &port) ||
        port == 0 || port > 65535)
        return false;
    n = (size_t)(colon - address);
    if (n >= 2 && address[0] == '[' && address[n - 1] == ']') address++, n -= 2;
    if (n == 0 || n >= room) return false;
    memcpy(ret_host, address, n);
    ret_host[n] = '\0';
    *ret_port = (uint16_t)port;
    return true;
}

void cluster_discovered(struct cluster *c, const struct cluster_target *all, size_t n)
{
    struct cluster_target *copy = mem_alloc(MEM_OTHER, (n > 0 ? n : 1) * sizeof *copy), *old;

    if (copy == NULL) return; /* the last set stays */
    if (n > 0) memcpy(copy, all, n * sizeof *copy);
    pthread_mutex_lock(&c->lock);
    old = c->discovered;
    c->discovered = copy;
    c->n_discovered = n;
    pthread_mutex_unlock(&c->lock);
    mem_free(MEM_OTHER, old);
    cluster_wake(c);
}

/* nodes_of - how many nodes the name of discovered target i stands for: one, or where it has
 * several addresses (a service's), one for each; of both kinds of addresses the more. */
static uint32_t nodes_of(const struct cluster *c, size_t i)
{
    const char *name = c->discovered[i].name;
    uint32_t n[2] = {0, 0};

    for (size_t k = 0; k < c->n_discovered; k++) {
        if (strcmp(c->discovered[k].name, name) != 0) continue;
        if (k < i) return 0; /* counted */
        n[strchr(c->discovered[k].host, ':') != NULL]++;
    }
    return n[0] > n[1] ? n[0] : n[1];
}

bool peer_most_are_here(struct cluster *c, uint32_t *ret_here, uint32_t *ret_all)
{
    uint32_t here = 1, all = 0;
    bool service = false; /* then our own address is one of its */

    for (uint32_t i = 0; i < __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE); i++)
        here += METRIC_READ(c->peers[i].linked);
    pthread_mutex_lock(&c->lock);
    for (size_t i = 0; i < c->n_discovered; i++) {
        uint32_t n = strcmp(c->discovered[i].name, c->replica->node_id) != 0 ? nodes_of(c, i) : 0;

        service |= n > 1;
        all += n;
    }
    pthread_mutex_unlock(&c->lock);
    all += !service;
    *ret_here = here;
    *ret_all = all > here ? all : here;
    return 2 * here > *ret_all;
}

struct targets {
    struct cluster *c;
    struct cluster_target *all;
    size_t n, room;
};

static void add_target(struct targets *t, const char *name, const char *host, uint16_t port,
                       bool wanted)
{
    const struct cluster *c = t->c;
    struct cluster_target *at = t->all;

    if (host[0] == '\0' || port == 0 || strcmp(name, c->replica->node_id) == 0 ||
        (port == c->settings.peer_port && strcmp(host, c->settings.host) == 0))
        return;
    while (at < t->all + t->n && (at->port != port || strcmp(at->host, host) != 0)) at++;
    if (at < t->all + t->n) {
        at->wanted |= wanted;
        return;
    }
    if (t->n == t->room) return;
    *at = (struct cluster_target){.port = port, .wanted = wanted};
    snprintf(at->name, sizeof at->name, "%s", name);
    snprintf(at->host, sizeof at->host, "%s", host);
    t->n++;
}

static void add_members(struct targets *t)
{
    const struct members *m = t->c->members;
    char host[CLUSTER_NAME_BYTES];
    uint16_t port;

    for (uint32_t i = 0; i < m->n; i++)
        if (m->all[i].id != t->c->replica->self &&
            peer_address_split(m->all[i].peer, host, sizeof host, &port))
            add_target(t, m->all[i].name, host, port, true);
}

static void add_met(struct targets *t, uint64_t now_ms)
{
    for (uint32_t i = 0; i < t->c->n_peers; i++) {
        const struct peer *peer = &t->c->peers[i];

        if (peer->id == 0 || members_state(t->c->members, peer->id) == MEMBER_REMOVED ||
            (!peer->connected && now_ms - peer->down_ms > REMEMBER_MS))
            continue;
        add_target(t, peer->name, peer->host, peer->peer_port, false);
    }
}

static bool is_connected(const struct cluster *c, const struct cluster_target *target)
{
    for (uint32_t i = 0; i < c->n_peers; i++) {
        const struct peer *peer = &c->peers[i];

        if (!peer->connected) continue;
        if (strcmp(peer->name, target->name) == 0) return true;
        if (peer->peer_port == target->port && strcmp(peer->host, target->host) == 0) return true;
    }
    return false;
}

size_t cluster_targets(struct cluster *c, struct cluster_target *ret, size_t room)
{
    struct targets t = {.c = c, .all = ret, .room = room};
    const struct roster *roster = bootstrap_roster(c);

    if (cluster_is_removed(c)) return 0;
    pthread_mutex_lock(&c->lock);
    add_members(&t);
    /* The registry is not made yet, or not heard of. */
    for (uint32_t i = 0; c->members->epoch == 0 && roster != NULL && i < roster->n; i++)
        if (roster->all[i].id != c->replica->self)
            add_target(&t, roster->all[i].name, roster->all[i].host, roster->all[i].peer_port,
                       true);
    for (size_t i = 0; i < c->n_discovered; i++)
        add_target(&t, c->discovered[i].name, c->discovered[i].host, c->discovered[i].port, false);
    add_met(&t, METRIC_READ(c->now_ms));
    for (size_t i = 0; i < t.n; i++) {
        const struct members_node *node = members_named(c->members, t.all[i].name);

        t.all[i].linked = is_connected(c, &t.all[i]);
        t.all[i].dials = node != NULL && node->id < c->replica->self;
    }
    pthread_mutex_unlock(&c->lock);
    return t.n;
}
