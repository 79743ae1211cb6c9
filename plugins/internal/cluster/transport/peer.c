/* This file implements the table of peers and the record of group leaders (peer.h). It also sends
 * broadcasts to all peers. */
#include "plugins/internal/cluster/transport/transport_layer.h"

#include <stdio.h>

#include "core/base/mem.h"
#include "plugins/internal/common/sm.h"

#define HIGH_BYTES (16u << 20) /* High watermark of the send queue for one peer. */
/* The slot of a non-member can be reused after it has been disconnected for this long. */
#define FORGET_MS 60000u
/* ---- the table ------------------------------------------------------------------------------- */

void peers_open_all(struct cluster *c)
{
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) c->transport->peers[i].index = i;
}

void peers_close_all(struct cluster *c)
{
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX; i++) {
        link_out_free(c->transport->peers[i].out);
        mem_free(MEM_OTHER, c->transport->peers[i].acked);
        mem_free(MEM_OTHER, c->transport->peers[i].log_ends);
    }
}

struct peer *peer_of_id(struct cluster *c, uint64_t id)
{
    uint32_t n = cluster_n_peers(c);

    if (id == 0) return NULL;
    for (uint32_t i = 0; i < n; i++)
        if (__atomic_load_n(&c->transport->peers[i].id, __ATOMIC_ACQUIRE) == id)
            return &c->transport->peers[i];
    return NULL;
}

/* is_free() returns true if the slot can be assigned to another node. The caller holds c->lock. */
static bool is_free(const struct cluster *c, const struct peer *peer, uint64_t now_ms)
{
    enum member_state state;

    if (peer->id == 0) return true;
    if (peer->link != PEER_DOWN || now_ms - peer->down_ms < FORGET_MS) return false;
    state = members_state(c->members, peer->id);
    return state == MEMBER_UNKNOWN || state == MEMBER_REMOVED;
}

struct peer *peer_find_or_add(struct cluster *c, uint64_t id, uint64_t now_ms)
{
    struct peer *peer = peer_of_id(c, id);

    if (peer != NULL) return peer;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < CLUSTER_NODES_MAX && peer == NULL; i++)
        if (is_free(c, &c->transport->peers[i], now_ms)) peer = &c->transport->peers[i];
    if (peer != NULL && peer->out == NULL) peer->out = link_out_new(HIGH_BYTES);
    if (peer != NULL && peer->out != NULL) {
        peer->members_epoch = peer->members_sent_ms = 0;
        peer->down_ms = now_ms;
        peer->detector = (struct detector){0};
        __atomic_store_n(&peer->id, id, __ATOMIC_RELEASE);
        if (peer->index >= c->transport->n_peers)
            __atomic_store_n(&c->transport->n_peers, peer->index + 1, __ATOMIC_RELEASE);
    }
    pthread_mutex_unlock(&c->lock);
    return peer != NULL && peer->out != NULL ? peer : NULL;
}

bool peer_send(struct peer *peer, uint8_t kind, uint16_t channel, const struct loom_slice *parts,
               size_t n_parts)
{
    return peer_is_linked(peer) && link_put(peer->out, kind, channel, parts, n_parts);
}

bool peer_send_control(struct peer *peer, enum link_kind kind, struct loom_slice message)
{
    bool reads = kind == LINK_ECHO || kind == LINK_READ;

    return message.len > 0 &&
           peer_send(peer, kind, reads ? LINK_CHANNEL_READS : LINK_CHANNEL_CONTROL, &message, 1);
}

void peers_send_control_all(struct cluster *c, enum link_kind kind, struct loom_slice message)
{
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        peer_send_control(&c->transport->peers[i], kind, message);
}

/* ---- links ----------------------------------------------------------------------------------- */

void peer_set_link(struct peer *peer, enum peer_link link)
{
    static const struct sm_state states[] = {
        [PEER_DOWN] = {"down", SM_TO(PEER_AUTHENTICATING)},
        [PEER_AUTHENTICATING] = {"proving", SM_TO(PEER_LINKED) | SM_TO(PEER_DOWN)},
        [PEER_LINKED] = {"linked", SM_TO(PEER_DOWN)},
    };

    ASSERT(peer->id != 0 && peer->out != NULL);
    SM_MOVE(states, peer->link, link);
}

bool node_is_present(struct cluster *c, uint64_t id)
{
    return id == c->wal_node->self || peer_is_linked(peer_of_id(c, id));
}

bool peer_reachable(const struct peer *peer)
{
    return peer_is_linked(peer) && !LOAD_RELAXED(peer->suspected);
}

void peers_update_suspicion(struct cluster *c, uint64_t now_ms)
{
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) {
        struct peer *peer = &c->transport->peers[i];

        STORE_RELAXED(peer->suspected,
                      peer_is_linked(peer) && detector_suspects(&peer->detector, now_ms));
    }
}

/* ---- leaders --------------------------------------------------------------------------------- */

struct leader_hint leader_with_term(struct cluster *c, uint32_t group)
{
    struct leader_hint hint;

    pthread_mutex_lock(&c->lock);
    hint = c->transport->leaders[group];
    pthread_mutex_unlock(&c->lock);
    return hint;
}

uint64_t leader_of(struct cluster *c, uint32_t group) { return leader_with_term(c, group).id; }

void leader_set(struct cluster *c, uint32_t group, uint64_t term, uint64_t id)
{
    c->transport->leaders[group] = (struct leader_hint){term, id};
    if (group != wal_node_membership_id(c->wal_node))
        __atomic_fetch_add(&c->transport->leaders_version, 1, __ATOMIC_SEQ_CST);
}

void leader_update(struct cluster *c, uint32_t group, uint64_t term, uint64_t id)
{
    const struct leader_hint *hint = &c->transport->leaders[group];
    bool changed = false;

    pthread_mutex_lock(&c->lock);
    bool is_other_leader = id != 0 && id != hint->id;

    if (term > hint->term || (term == hint->term && is_other_leader)) {
        changed = is_other_leader;
        leader_set(c, group, term, id);
    }
    pthread_mutex_unlock(&c->lock);
    if (changed) cluster_wake(c); /* Commands may be waiting for a leader. */
}

/* ---- addresses ------------------------------------------------------------------------------- */

void peer_address(const char *host, uint16_t port, char *ret, size_t capacity)
{
    snprintf(ret, capacity, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
}

bool peer_address_split(const char *address, char *ret_host, size_t capacity, uint16_t *ret_port)
{
    const char *colon = strrchr(address, ':');
    uint64_t port;
    size_t n;
    bool has_port = colon != NULL && bytes_to_u64(slice_of(colon + 1, strlen(colon + 1)), &port);

    if (!has_port || port == 0 || port > 65535) return false;
    n = (size_t)(colon - address);
    if (n >= 2 && address[0] == '[' && address[n - 1] == ']') address++, n -= 2;
    if (n == 0 || n >= capacity) return false;
    memcpy(ret_host, address, n);
    ret_host[n] = '\0';
    *ret_port = (uint16_t)port;
    return true;
}

enum disk_fault peer_disk_fault(const struct peer *peer)
{
    return peer_reachable(peer) ? LOAD_RELAXED(peer->disk_fault) : DISK_FAULT_NONE;
}

/* The count ignores which nodes hold which group, so it may report a fault that blocks none. */
void peers_count_disk_faults(struct cluster *c)
{
    uint32_t n_faults = wal_node_disk_fault(c->wal_node) != DISK_FAULT_NONE, n_down = 0, n_nodes;

    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        n_faults += !c->transport->peers[i].is_reader &&
                    peer_disk_fault(&c->transport->peers[i]) != DISK_FAULT_NONE;
    if (n_faults == 0) {
        STORE_RELAXED(c->wal_node->majority_at_fault, false);
        return;
    }
    pthread_mutex_lock(&c->lock);
    n_nodes = 0;
    for (uint32_t i = 0; i < c->members->n; i++) {
        uint64_t id = c->members->all[i].id;

        if (c->members->all[i].labels.is_reader) continue;
        n_nodes++;
        n_down += id != c->wal_node->self && !peer_reachable(peer_of_id(c, id));
    }
    pthread_mutex_unlock(&c->lock);
    uint32_t n_voters = n_nodes < c->settings.replicas ? n_nodes : c->settings.replicas;

    STORE_RELAXED(c->wal_node->majority_at_fault, 2 * (n_faults + n_down) >= n_voters);
}

/* ---- broadcasts ------------------------------------------------------------------------------ */

uint32_t cluster_broadcast(struct cluster *c, uint32_t topic, const struct loom_slice *parts,
                           size_t n_parts)
{
    uint16_t channel = (uint16_t)(LINK_CHANNEL_BROADCAST + topic);
    uint32_t n_dropped = 0;

    if (bootstrap_state(c) != BOOTSTRAP_FORMED) return 0;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++) {
        struct peer *peer = &c->transport->peers[i];

        if (!peer_is_present(peer)) continue;
        n_dropped +=
            link_out_full(peer->out) || !peer_send(peer, LINK_BROADCAST, channel, parts, n_parts);
    }
    cluster_wake(c);
    return n_dropped;
}
