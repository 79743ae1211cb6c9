/* This file passes a received message to the handler in its row (dispatch.h). */
#include "plugins/internal/cluster/node/dispatch.h"

#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/cluster/node/node_layer.h"

static int topic_of(const struct peer_message *m)
{
    return m->channel - (int)LINK_CHANNEL_BROADCAST;
}

const struct peer_row *dispatch_find(const struct peer_row *table, const struct peer_message *m)
{
    int subtype = m->payload.len > 0 ? (uint8_t)m->payload.data[0] : ANY_SUBTYPE;

    if (m->kind == LINK_BROADCAST) subtype = topic_of(m);
    for (const struct peer_row *row = table; row->handle != NULL; row++)
        if (row->kind == m->kind && (row->subtype == subtype || row->subtype == ANY_SUBTYPE) &&
            row->since <= m->peer->version)
            return row;
    return NULL;
}

static bool is_authenticated_for(enum sender_state from, const struct peer *peer)
{
    return from == FROM_CONNECTED ? peer->link != PEER_DOWN : peer_is_linked(peer);
}

bool dispatch_accepts(const struct peer_row *row, const struct peer_message *m)
{
    const struct cluster *c = m->c;
    const struct peer *peer = m->peer;

    if (!is_authenticated_for(row->from, peer)) return false;
    if (row->from >= FROM_LINKED && !LOAD_ACQUIRE(c->started)) return false;
    if (row->from >= FROM_OURS &&
        (!cluster_belongs(c) || (peer->bootstrap != BOOTSTRAP_NONE && !peer_is_ours(c, peer))))
        return false;
    if (row->from >= FROM_ANY_MEMBER && cluster_is_removed(c)) return false;
    return row->from < FROM_MEMBER || !peer->removed;
}

int dispatch_frame(const struct peer_row *table, struct cluster *c, uint32_t peer, uint8_t kind,
                   uint16_t channel, struct loom_slice payload, uint64_t now_ms,
                   struct error *error)
{
    ASSERT(peer < c->transport->n_peers);
    struct peer_message m = {c,       &c->transport->peers[peer], kind,   channel,
                             payload, unpack_of(payload),         now_ms, error};
    const struct peer_row *row = dispatch_find(table, &m);
    uint8_t first = unpack_u8(&m.body);

    if (!is_authenticated_for(row != NULL ? row->from : FROM_LINKED, m.peer))
        return error_set(
            error, LOOM_E_INVALID,
            "peer not authenticated: '%s' sent a frame before proving that it has cluster.secret",
            m.peer->name);
    if (row == NULL)
        return error_set(error, LOOM_E_INVALID,
                         "invalid peer frame: kind %u with the first byte %u is not used in %s "
                         "mode with version %u of the peer protocol",
                         kind, first, cluster_is_cache(c) ? "cache" : "replicated",
                         m.peer->version);
    if (!(row->flags & ROW_ROUTINE)) cluster_disturb(c);
    if (!dispatch_accepts(row, &m)) return 0;
    if (row->flags & ROW_ACTIVATES) m.peer->cadence.active_ms = now_ms;
    error->text[0] = '\0';
    int rc = row->handle(&m);

    if (rc == 0 || error->text[0] != '\0') return rc;
    return error_set(error, rc, "invalid peer frame: %s of %zu bytes on channel %u is malformed",
                     row->name, payload.len, channel);
}

int dispatch_ignore(struct peer_message *m)
{
    (void)m;
    return 0;
}

int dispatch_broadcast(struct peer_message *m)
{
    const struct broadcast_listener *listener = &m->c->node->listeners[topic_of(m)];

    return listener->receive != NULL ? listener->receive(listener->arg, m->payload) : 0;
}

int dispatch_proof(struct peer_message *m)
{
    return hello_receive_proof(m->c, m->peer, m->payload, m->now_ms, m->error);
}
