/* This header declares the exchange of subscriber counts between nodes, which lets PUBSUB and
 * PUBLISH report cluster-wide numbers. The counts do not affect delivery, because every message is
 * sent to every node.
 *
 * A node broadcasts each change of a count immediately. In a flood of changes, which would occupy
 * every node, it sends a count above 1 only once per tick. A digest of all its counts follows every
 * second. Frames can be lost. If a receiver's copy has a different digest, it requests a
 * resynchronization round. The sender then broadcasts all its counts again, a limited number per
 * tick (anti-entropy; Demers et al., 1987). The counts of a node that stops sending are discarded.
 *
 *   BROADCAST_SUBSCRIBER_COUNTS  u8 enum counts_frame | u64 id of the sender, then:
 *     COUNT            u8 topic_kind | u32 subscriptions | name
 *     DIGEST           u64 digest. It also ends a round, and removes the counts not sent in it.
 *     RESYNC           nothing. It requests a resynchronization round.
 *     ROUND            nothing. It begins such a round.
 *     IOREDIS_CLUSTER  u8 topic_kind | name. It follows the count of a topic that has
 *                      has_ioredis_cluster.
 *
 * Thread: any. The broker's lock protects all state, and each function takes it itself. */
#ifndef PLUGINS_INTERNAL_PUBSUB_SUBSCRIBER_COUNTS_H
#define PLUGINS_INTERNAL_PUBSUB_SUBSCRIBER_COUNTS_H

#include "core/command/broadcast.h"
#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/pubsub/broker.h"

/* Time without frames from a node after which its counts are discarded. */
#define COUNTS_EXPIRY_MS 3000u
#define COUNTS_FLOOD_CHANGES 4096u /* More changes than this in one tick are a flood. */

TAILQ_HEAD(remote_count_list, remote_count);

struct counts_node {
    uint64_t id; /* The node's id, or 0 if this slot is free. */
    /* Time of the node's last frame, and the digest of this copy of its counts. */
    uint64_t received_ms, digest;
    uint32_t round;
    bool sweeps;                     /* True while counts from earlier rounds are being removed. */
    struct remote_count_list counts; /* The node's counts, least recently received first. */
};

struct subscriber_counts {
    struct broker *broker;
    const struct broadcast_ops *broadcast;
    struct cluster *cluster; /* If NULL, no frames are sent. */
    /* Digest of this node's own counts, and the time when it was last broadcast. */
    uint64_t digest, sent_ms;
    uint64_t n_changes;       /* Number of changes of its own counts since the last tick. */
    struct topic_list unsent; /* The topics whose counts the next tick sends. */
    bool in_round;
    enum topic_kind round_kind; /* The list that broker->cursor iterates over during a round. */
    struct index remote_counts;
    struct counts_node nodes[CLUSTER_NODES_MAX];
};

void subscriber_counts_attach(struct subscriber_counts *counts, struct broker *b,
                              const struct broadcast_ops *broadcast, struct cluster *cluster);
void subscriber_counts_detach(struct subscriber_counts *counts);
/* subscriber_counts_free() frees all remote counts. Call it only when no more frames can arrive. */
void subscriber_counts_free(struct subscriber_counts *counts);
void subscriber_counts_tick(struct subscriber_counts *counts, uint64_t now_ms);
/* subscriber_counts_receive() processes a frame from another node. It returns LOOM_E_INVALID if the
 * frame is malformed. */
int subscriber_counts_receive(struct subscriber_counts *counts, struct loom_slice payload,
                              uint64_t now_ms);

#endif
