/* This file computes the nodes to connect to: the members, the discovered nodes, nodes that
 * were connected recently, and the addresses that peers have supplied. */
#include <stdio.h>
#include <strings.h>

#include "core/base/mem.h"
#include "plugins/internal/cluster/membership/membership.h"

/* This node reconnects to a non-member for this long after the connection was lost. */
#define REMEMBER_MS 600000u

void targets_set_answered(struct cluster *c, const struct cluster_target *address, uint64_t id)
{
    for (size_t i = 0; id != 0 && i < c->membership->n_discovered; i++)
        if (c->membership->discovered[i].port == address->port &&
            strcmp(c->membership->discovered[i].host, address->host) == 0)
            c->membership->discovered[i].answered_id = id;
}

void cluster_discovered(struct cluster *c, const struct cluster_target *all, size_t n)
{
    struct cluster_target *copy = mem_alloc(MEM_OTHER, (n > 0 ? n : 1) * sizeof *copy), *old;
    size_t n_old = c->membership->n_discovered;

    if (copy == NULL) return; /* Without memory, keep the previous list. */
    if (n > 0) memcpy(copy, all, n * sizeof *copy);
    pthread_mutex_lock(&c->lock);
    old = c->membership->discovered;
    c->membership->discovered = copy;
    c->membership->n_discovered = n;
    for (size_t i = 0; i < n_old; i++) targets_set_answered(c, &old[i], old[i].answered_id);
    pthread_mutex_unlock(&c->lock);
    mem_free(MEM_OTHER, old);
    cluster_wake(c);
}

static void fill_labels(struct node_labels *labels, const char *zone, const char *machine)
{
    if (*labels->zone == '\0') snprintf(labels->zone, sizeof labels->zone, "%s", zone);
    if (*labels->machine == '\0') snprintf(labels->machine, sizeof labels->machine, "%s", machine);
}

struct node_labels targets_labels(const struct cluster *c, const struct peer *peer,
                                  const struct node_labels *listed)
{
    struct node_labels labels = peer != NULL ? peer->labels : c->settings.labels;
    const char *name = peer != NULL ? peer->name : c->wal_node->node_id;

    for (size_t i = 0; i < c->membership->n_discovered; i++) {
        if (strcmp(c->membership->discovered[i].name, name) != 0) continue;
        fill_labels(&labels, c->membership->discovered[i].zone,
                    c->membership->discovered[i].machine);
        return labels;
    }
    /* Replicas must not move merely because discovery is unavailable. */
    if (c->settings.discovers_labels && listed != NULL)
        fill_labels(&labels, listed->zone, listed->machine);
    return labels;
}

/* nodes_of() returns the number of nodes that the name of discovered target i represents. A name
 * with several addresses, such as a service name, counts once per address. If it has both IPv4 and
 * IPv6 addresses, the larger count is used. */
static uint32_t nodes_of(const struct cluster *c, size_t i)
{
    const char *name = c->membership->discovered[i].name;
    uint32_t n[2] = {0, 0};

    for (size_t k = 0; k < c->membership->n_discovered; k++) {
        if (strcmp(c->membership->discovered[k].name, name) != 0) continue;
        if (k < i) return 0; /* This name was already counted. */
        n[strchr(c->membership->discovered[k].host, ':') != NULL]++;
    }
    return n[0] > n[1] ? n[0] : n[1];
}

/* lists_node() returns true if a discovered target is the node with this name and address. DNS does
 * not know node ids: an SRV record lists the node cache-0 as cache-0.service. */
static bool lists_node(const struct cluster_target *target, const char *name, const char *host,
                       uint16_t port)
{
    size_t n = strlen(name);

    if (strcmp(target->name, name) == 0) return true;
    if (target->port != port) return false;
    /* A numeric id such as "10" must not match the address 10.0.0.1. */
    return strcasecmp(target->host, host) == 0 ||
           (strspn(name, "0123456789.") < n && strncasecmp(target->name, name, n) == 0 &&
            target->name[n] == '.');
}

static bool lists_this_node(const struct cluster *c, const struct cluster_target *target)
{
    return target->answered_id == c->wal_node->self ||
           lists_node(target, c->wal_node->node_id, c->settings.host, c->settings.peer_port);
}

uint32_t targets_n_discovered(struct cluster *c)
{
    uint32_t all = 0;
    bool has_self = false;

    pthread_mutex_lock(&c->lock);
    for (size_t i = 0; i < c->membership->n_discovered; i++) {
        uint32_t n = strcmp(c->membership->discovered[i].name, c->wal_node->node_id) != 0
                         ? nodes_of(c, i)
                         : 0;

        /* If a name has several addresses, this node is assumed to be among them. */
        has_self |= n > 1 || (n == 1 && lists_this_node(c, &c->membership->discovered[i]));
        all += n;
    }
    pthread_mutex_unlock(&c->lock);
    return all + !has_self;
}

uint32_t targets_n_nodes(struct cluster *c)
{
    uint32_t connected = 1, all = targets_n_discovered(c);

    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        connected += peer_is_linked(&c->transport->peers[i]);
    return all > connected ? all : connected;
}

struct targets {
    struct cluster *c;
    struct cluster_target *all;
    size_t n, capacity;
};

static void add_target(struct targets *t, const char *name, const char *host, uint16_t port,
                       bool wanted)
{
    const struct cluster *c = t->c;
    struct cluster_target *at = t->all;
    bool is_self = strcmp(name, c->wal_node->node_id) == 0 ||
                   (port == c->settings.peer_port && strcmp(host, c->settings.host) == 0);

    if (host[0] == '\0' || port == 0 || is_self) return;
    while (at < t->all + t->n && (at->port != port || strcmp(at->host, host) != 0)) at++;
    if (at < t->all + t->n) {
        at->wanted |= wanted;
        return;
    }
    if (t->n == t->capacity) return;
    *at = (struct cluster_target){.port = port, .wanted = wanted};
    snprintf(at->name, sizeof at->name, "%s", name);
    snprintf(at->host, sizeof at->host, "%s", host);
    t->n++;
}

static void add_members(struct targets *t)
{
    const struct members *m = t->c->members;
    char host[CLUSTER_HOST_BYTES];
    uint16_t port;

    for (uint32_t i = 0; i < m->n; i++)
        if (m->all[i].id != t->c->wal_node->self &&
            peer_address_split(m->all[i].peer, host, sizeof host, &port))
            add_target(t, m->all[i].name, host, port, true);
}

static void add_recent_peers(struct targets *t, uint64_t now_ms)
{
    for (uint32_t i = 0; i < t->c->transport->n_peers; i++) {
        const struct peer *peer = &t->c->transport->peers[i];
        bool is_forgotten = peer->link == PEER_DOWN && now_ms - peer->down_ms > REMEMBER_MS;

        if (peer->id == 0 || members_state(t->c->members, peer->id) == MEMBER_REMOVED ||
            is_forgotten)
            continue;
        add_target(t, peer->name, peer->host, peer->peer_port, false);
    }
}

static void add_learned_addresses(struct targets *t, uint64_t now_ms)
{
    const struct learned_address *all = t->c->membership->addresses.learned;

    for (const struct learned_address *at = all; at < all + CLUSTER_NODES_MAX; at++)
        if (now_ms < at->until_ms) add_target(t, at->name, at->ip, at->port, false);
}

static bool is_connected(const struct cluster *c, const struct cluster_target *target)
{
    for (uint32_t i = 0; i < c->transport->n_peers; i++) {
        const struct peer *peer = &c->transport->peers[i];

        if (peer->link == PEER_DOWN) continue;
        if (strcmp(peer->name, target->name) == 0) return true;
        if (peer->peer_port == target->port && strcmp(peer->host, target->host) == 0) return true;
    }
    return false;
}

size_t cluster_targets(struct cluster *c, struct cluster_target *ret, size_t capacity)
{
    struct targets t = {.c = c, .all = ret, .capacity = capacity};

    if (cluster_is_removed(c)) return 0;
    pthread_mutex_lock(&c->lock);
    add_members(&t);
    for (size_t i = 0; i < c->membership->n_discovered; i++)
        add_target(&t, c->membership->discovered[i].name, c->membership->discovered[i].host,
                   c->membership->discovered[i].port, false);
    add_recent_peers(&t, LOAD_RELAXED(c->now_ms));
    add_learned_addresses(&t, LOAD_RELAXED(c->now_ms));
    for (size_t i = 0; i < t.n; i++) {
        const struct members_node *node = members_named(c->members, t.all[i].name);

        t.all[i].linked = is_connected(c, &t.all[i]);
        t.all[i].dials = node != NULL && node->id < c->wal_node->self;
    }
    pthread_mutex_unlock(&c->lock);
    return t.n;
}

static bool lists_peer(const struct cluster_target *target, const struct peer *peer)
{
    return (target->answered_id != 0 && target->answered_id == peer->id) ||
           lists_node(target, peer->name, peer->host, peer->peer_port) ||
           lists_node(target, peer->name, peer->ip, peer->peer_port);
}

bool targets_is_running(const struct cluster *c, const struct cluster_target *target)
{
    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + c->transport->n_peers; peer++)
        if (LOAD_RELAXED(peer->link) != PEER_DOWN && lists_peer(target, peer)) return true;
    return lists_this_node(c, target);
}

bool targets_include(struct cluster *c, uint64_t id, const char *name, const char *host,
                     uint16_t port)
{
    const struct peer *peer = peer_of_id(c, id);

    for (size_t i = 0; i < c->membership->n_discovered; i++) {
        const struct cluster_target *target = &c->membership->discovered[i];
        bool matches =
            peer != NULL ? lists_peer(target, peer) : lists_node(target, name, host, port);

        if (matches && (peer_is_linked(peer) || !targets_is_running(c, target))) return true;
    }
    return id == c->wal_node->self;
}

static bool is_target_alive(const struct cluster *c, const struct cluster_target *target,
                            const bool *is_alive)
{
    for (uint32_t i = 0; i < c->transport->n_peers; i++)
        if (is_alive[i] && lists_peer(target, &c->transport->peers[i])) return true;
    return lists_this_node(c, target);
}

const struct cluster_target *targets_first_absent(const struct cluster *c, const bool *is_alive)
{
    for (size_t i = 0; i < c->membership->n_discovered; i++) {
        const struct cluster_target *absent = NULL;
        uint32_t n_nodes = nodes_of(c, i), n_alive[2] = {0, 0};

        for (size_t k = i; n_nodes > 0 && k < c->membership->n_discovered; k++) {
            const struct cluster_target *target = &c->membership->discovered[k];

            if (strcmp(target->name, c->membership->discovered[i].name) != 0) continue;
            if (is_target_alive(c, target, is_alive)) n_alive[strchr(target->host, ':') != NULL]++;
            else absent = target;
        }
        /* The nodes of a name need to answer in only one address family. */
        if (n_alive[0] < n_nodes && n_alive[1] < n_nodes) return absent;
    }
    return NULL;
}

bool cluster_next_lost_target(struct cluster *c, size_t *cursor, struct cluster_target *ret)
{
    bool found = false;

    pthread_mutex_lock(&c->lock);
    while (!found && *cursor < c->transport->n_peers) {
        const struct peer *peer = &c->transport->peers[(*cursor)++];

        for (size_t i = 0; !found && peer->id != 0 && i < c->membership->n_discovered; i++) {
            found = lists_peer(&c->membership->discovered[i], peer) &&
                    !targets_is_running(c, &c->membership->discovered[i]);
            if (!found) continue;
            *ret = c->membership->discovered[i];
            memcpy(ret->name, peer->name, sizeof ret->name);
        }
    }
    pthread_mutex_unlock(&c->lock);
    return found;
}
