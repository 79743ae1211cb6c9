/* This file learns the address of an unreachable member from the peers that reach it. A host name
 * can resolve to an old address for as long as DNS answers are cached. Two nodes that have both
 * moved would not find each other for that long.
 *
 *   LINK_BOOTSTRAP  u8 BOOTSTRAP_MSG_ASK_ADDRESS | name
 *                   u8 BOOTSTRAP_MSG_ADDRESS | name | IP address | u16 peer port
 *
 * The answer is the remote address of the sender's own connection. It only adds a target for a few
 * seconds, and the handshake still decides who is there. */
#include "plugins/internal/cluster/membership/addresses.h"

#include <stdio.h>

#include "plugins/internal/cluster/membership/membership.h"

#define ASK_EVERY_MS 250u
#define KEEP_MS 3000u
#define MESSAGE_BYTES (CLUSTER_NAME_BYTES + PEER_IP_BYTES + 8)

void cluster_peer_address(struct cluster *c, uint32_t peer, const char *ip)
{
    /* A dual-stack listener reports an IPv4 address in its IPv6 form. */
    if (strncmp(ip, "::ffff:", 7) == 0 && strchr(ip, '.') != NULL) ip += 7;
    pthread_mutex_lock(&c->lock);
    snprintf(c->transport->peers[peer].ip, sizeof c->transport->peers[peer].ip, "%s", ip);
    pthread_mutex_unlock(&c->lock);
}

/* next_informant() returns the connected peers in turn, or NULL if there is none. */
static struct peer *next_informant(struct cluster *c)
{
    uint32_t n = cluster_n_peers(c);

    for (uint32_t i = 0; i < n; i++) {
        struct peer *peer = &c->transport->peers[c->membership->addresses.n_asked++ % n];

        if (peer_is_present(peer) && peer->ip[0] != '\0') return peer;
    }
    return NULL;
}

/* missing_name() returns the name of the i-th node that this node needs, "" if that is connected,
 * or NULL after the last. Cache mode needs all discovered nodes before it has members. The caller
 * holds c->lock. */
static const char *missing_name(struct cluster *c, uint32_t i)
{
    if (i < c->members->n)
        return node_is_present(c, c->members->all[i].id) ? "" : c->members->all[i].name;
    if (c->cache == NULL || i - c->members->n >= c->membership->n_discovered) return NULL;
    const struct cluster_target *target = &c->membership->discovered[i - c->members->n];

    return targets_is_running(c, target) ? "" : target->name;
}

static bool is_needed_name(struct cluster *c, const char *name)
{
    for (size_t i = 0; c->cache != NULL && i < c->membership->n_discovered; i++)
        if (strcmp(c->membership->discovered[i].name, name) == 0) return true;
    return members_named(c->members, name) != NULL;
}

void addresses_tick(struct cluster *c, uint64_t now_ms)
{
    if (now_ms < c->membership->addresses.next_ms) return;
    c->membership->addresses.next_ms = now_ms + ASK_EVERY_MS;
    struct peer *informant = next_informant(c);

    /* A node that has only just connected is given time to connect to the others by name. */
    if (informant == NULL || now_ms < informant->linked_ms + ASK_EVERY_MS) return;
    for (uint32_t i = 0;; i++) {
        char at[MESSAGE_BYTES];
        struct pack p = pack_into(at, sizeof at);

        pack_u8(&p, BOOTSTRAP_MSG_ASK_ADDRESS);
        pthread_mutex_lock(&c->lock);
        const char *name = missing_name(c, i);
        bool is_over = name == NULL, is_missing = !is_over && *name != '\0';

        if (is_missing) pack_text(&p, name);
        pthread_mutex_unlock(&c->lock);
        if (is_over) return;
        if (is_missing) peer_send_control(informant, LINK_BOOTSTRAP, packed(&p));
    }
}

static bool is_loopback(const char *ip)
{
    return strncmp(ip, "127.", 4) == 0 || strcmp(ip, "::1") == 0;
}

static void answer_question(struct cluster *c, struct peer *from, struct unpack *u)
{
    char name[CLUSTER_NAME_BYTES], at[MESSAGE_BYTES];
    struct pack p = pack_into(at, sizeof at);

    unpack_text(u, name, sizeof name);
    for (struct peer *peer = c->transport->peers;
         !u->bad && peer < c->transport->peers + cluster_n_peers(c); peer++) {
        if (!peer_is_present(peer) || strcmp(peer->name, name) != 0) continue;
        /* On another machine, a loopback address would lead elsewhere. */
        if (is_loopback(peer->ip) && !is_loopback(from->ip)) return;
        pack_u8(&p, BOOTSTRAP_MSG_ADDRESS);
        pack_text(&p, name);
        pack_text(&p, peer->ip);
        pack_u16(&p, peer->peer_port);
        peer_send_control(from, LINK_BOOTSTRAP, packed(&p));
        return;
    }
}

static void learn_address(struct cluster *c, struct unpack *u)
{
    struct learned_address new = {.until_ms = LOAD_RELAXED(c->now_ms) + KEEP_MS};
    struct learned_address *all = c->membership->addresses.learned, *slot = all;

    unpack_text(u, new.name, sizeof new.name);
    unpack_text(u, new.ip, sizeof new.ip);
    new.port = unpack_u16(u);
    if (u->bad || new.ip[strspn(new.ip, "0123456789abcdef.:")] != '\0') return;
    pthread_mutex_lock(&c->lock);
    for (struct learned_address *at = all; at < all + CLUSTER_NODES_MAX; at++) {
        bool is_same = strcmp(at->name, new.name) == 0;

        if (is_same || at->until_ms < slot->until_ms) slot = at;
        if (is_same) break;
    }
    if (is_needed_name(c, new.name)) *slot = new;
    pthread_mutex_unlock(&c->lock);
}

int addresses_on_question(struct peer_message *m)
{
    answer_question(m->c, m->peer, &m->body);
    return 0;
}

int addresses_on_answer(struct peer_message *m)
{
    learn_address(m->c, &m->body);
    return 0;
}
