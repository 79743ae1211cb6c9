/* This header defines a received message, as its handler gets it (node/dispatch.h). */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PEER_MESSAGE_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PEER_MESSAGE_H

#include "plugins/common/pack.h"
#include "plugins/internal/cluster/transport/peer.h"

/* The payload is borrowed, and is valid until the handler returns. */
struct peer_message {
    struct cluster *c;
    struct peer *peer; /* It is NULL if this node has passed an operator's request to itself. */
    uint8_t kind;
    uint16_t channel;
    struct loom_slice payload;
    struct unpack body; /* The payload after its first byte, which is the subtype if it has one. */
    uint64_t now_ms;
    struct error *error;
};

/* A handler returns 0, or an error code if the connection must be closed. If it does not also set
 * the error, the message is reported as malformed. */
typedef int peer_handler(struct peer_message *m);

#endif
