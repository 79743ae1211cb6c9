/* Each mode of the cluster has one table of the messages that it receives. A row states from whom a
 * message is accepted, and which function handles it. common/peer_messages.h has the numbers.
 *
 * Thread: The cluster thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_NODE_DISPATCH_H
#define PLUGINS_INTERNAL_CLUSTER_NODE_DISPATCH_H

#include "plugins/internal/cluster/transport/peer_message.h"
#include "plugins/internal/cluster/transport/protocol.h"

/* This is the state that a message requires of its sender. Each value includes the previous ones. A
 * violation of the first two closes the connection. Otherwise the message is only dropped, because
 * two nodes learn of a change of the members at different times. Until this node has started, it
 * drops everything but FROM_CONNECTED. */
enum sender_state {
    FROM_CONNECTED, /* Its hello has been accepted. */
    FROM_LINKED,    /* It has proven that it has cluster.secret. */
    FROM_OURS,      /* This node belongs to a cluster, and the sender is in no other. */
    /* This node has not been removed. The sender may have been, and may not know that yet. */
    FROM_ANY_MEMBER,
    /* The sender has not been removed either. Two nodes that were removed while they were down
     * could otherwise form a majority of a group's old configuration. */
    FROM_MEMBER
};

enum {
    /* An idle cluster sends the message too, so it does not end the node's rest. The handler calls
     * cluster_disturb() if it brings news that cannot wait for the next beat. */
    ROW_ROUTINE = 1,
    ROW_ACTIVATES = 2 /* The message makes its sender active (transport/cadence.h). */
};

/* This subtype matches all messages of a kind that no earlier row has matched. */
#define ANY_SUBTYPE (-1)

struct peer_row {
    uint8_t kind;
    int16_t subtype; /* For LINK_BROADCAST, it is the topic. */
    const char *name;
    enum sender_state from;
    enum protocol since; /* The row does not exist on a connection with an older version. */
    peer_handler *handle;
    uint8_t flags;
};
/* These macros fill in the first three members. */
#define ROW_KIND(kind) kind, ANY_SUBTYPE, #kind
#define ROW(kind, subtype) kind, subtype, #subtype
#define ROW_TOPIC(topic) LINK_BROADCAST, topic, #topic

/* A zeroed row ends each table. The search is linear, so the frequent messages come first. */
extern const struct peer_row replicated_messages[];

/* dispatch_find() returns the row of a message, or NULL. */
const struct peer_row *dispatch_find(const struct peer_row *table, const struct peer_message *m);
/* dispatch_accepts() returns true if the sender is in the state that the row requires. */
bool dispatch_accepts(const struct peer_row *row, const struct peer_message *m);
/* dispatch_frame() is cluster_frame() with the given table. A message without a row is invalid. */
int dispatch_frame(const struct peer_row *table, struct cluster *c, uint32_t peer, uint8_t kind,
                   uint16_t channel, struct loom_slice payload, uint64_t now_ms,
                   struct error *error);

/* Both tables use these handlers. dispatch_ignore() is for the subtypes of later releases, and
 * dispatch_broadcast() passes a message to the listener of its topic, if it has one. */
peer_handler dispatch_ignore, dispatch_broadcast, dispatch_proof;

#endif
