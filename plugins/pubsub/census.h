/* This header declares the exchange of subscriber counts between nodes, which lets PUBSUB and
 * PUBLISH report cluster-wide numbers. The counts do not affect delivery, because every message is
 * sent to every node.
 *
 * A node broadcasts each change of a count immediately, and a digest of all its counts every
 * second. Frames can be lost. If a receiver's copy has a different digest, it requests a
 * resynchronization round. The sender then broadcasts all its counts again, a limited number per
 * tick (anti-entropy; Demers et al., 1987). The counts of a node that stops sending are discarded.
 *
 *   BROADCAST_CENSUS   u8 enum counts_frame | u64 id of the sender | payload for that frame type
 *
 * Thread: any. The broker's lock protects all state, and each function takes it itself. */
#ifndef PLUGINS_PUBSUB_CENSUS_H
#define PLUGINS_PUBSUB_CENSUS_H

#include "core/command/broadcast.h"
#include "plugins/pubsub/broker.h"

/* Time without frames from a node after which its counts are discarded. */
#define CENSUS_FORGET_MS 3000u

enum census_frame {
    CENSUS_COUNT, /* The payload is: u8 topic_kind | u32 subscriptions | name. */
    /* The payload is a u64 digest. It also ends a round: counts not sent since the round began are
     * removed. */
    CENSUS_DIGEST,
    CENSUS_ASK,  /* Requests a resynchronization round. */
    CENSUS_ROUND /* Begins a resynchronization round. */
};

TAILQ_HEAD(tally_list, remote_count);

struct census_node {
    uint64_t id; /* The node's id, or 0 if this slot is free. */
    /* Time of the node's last frame, and the digest of this copy of its counts. */
    uint64_t heard_ms, digest;
    uint32_t round;
    bool sweeps;               /* True while counts from earlier rounds are being removed. */
    struct tally_list tallies; /* The node's counts, least recently received first. */
};

struct subscriber_counts {
    struct broker *broker;
    const struct broadcast_ops *broadcast;
    struct cluster *cluster; /* If NULL, no frames are sent. */
    /* Digest of this node's own counts, and the time when it was last broadcast. */
    uint64_t digest, told_ms;
    bool in_round;
    enum topic_kind round_kind; /* The list that broker->cursor iterates over during a round. */
    struct index tallies;
    struct census_node nodes[CLUSTER_NODES_MAX];
};

void census_attach(struct subscriber_counts *counts, struct broker *b,
                   const struct broadcast_ops *broadcast, struct cluster *cluster);
void census_detach(struct subscriber_counts *counts);
/* subscriber_counts_free() frees all remote counts. Call it only when no more frames can arrive. */
void census_free(struct subscriber_counts *counts);
void census_tick(struct subscriber_counts *counts, uint64_t now_ms);
/* subscriber_counts_receive() processes a frame from another node. It returns LOOM_E_INVALID if the
 * frame is malformed. */
int census_heard(struct subscriber_counts *counts, struct slice payload, uint64_t now_ms);

#endif
