/* This header defines the state of the transport layer: the peers and the known leaders. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_TRANSPORT_LAYER_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_TRANSPORT_LAYER_H

#include "plugins/internal/cluster/transport/message.h"
#include "plugins/internal/cluster/transport/peer.h"
#include "plugins/internal/cluster/transport/protocol.h"

struct transport_layer {
    struct peer peers[CLUSTER_NODES_MAX];
    uint32_t n_peers; /* Number of slots of peers[] in use (atomic). */
    /* Last known leader of each group. Protected by cluster->lock. */
    struct leader_hint leaders[CLUSTER_GROUPS_MAX];
    uint64_t leaders_version; /* Number of changes to the data groups in leaders[] (atomic). */
    uint32_t protocol; /* Cluster-wide protocol version (atomic). See protocol_is_active(). */
    /* Non-zero if a state change should be gossiped immediately (atomic). */
    uint32_t gossip_soon;
};

static inline uint32_t cluster_n_peers(const struct cluster *c)
{
    return __atomic_load_n(&c->transport->n_peers, __ATOMIC_ACQUIRE);
}
/* peer_is_ours() returns true if the peer has reported that it belongs to our cluster or has voted
 * for it. */
static inline bool peer_is_ours(const struct cluster *c, const struct peer *peer)
{
    return peer->bootstrap != BOOTSTRAP_NONE && bootstrap_state(c) != BOOTSTRAP_NONE &&
           memcmp(peer->cluster_id, c->id, 16) == 0;
}
/* protocol_is_active() returns true if every member supports this version of the peer protocol, now
 * and in the future. Nodes learn this at different times. Therefore check it before sending or
 * proposing, and never when receiving or applying. Any thread may call it, and it costs one atomic
 * load. */
static inline bool protocol_is_active(const struct cluster *c, enum protocol version)
{
    return __atomic_load_n(&c->transport->protocol, __ATOMIC_ACQUIRE) >= version;
}

#endif
