/* census.h - how many listen to each topic at the other nodes, so that PUBSUB and PUBLISH count as
 * one server would.  It decides nothing about delivery: every message goes to every node.
 *
 * A node tells each change of a count as it happens, and every second a digest of all of them.
 * Frames can be lost: a node whose copy has another digest asks, and all counts are told again, a
 * share at each tick (anti-entropy; Demers et al., 1987).  A silent node's counts are forgotten.
 *
 *   BROADCAST_CENSUS   u8 enum census_frame | u64 the sender's id | what that says
 *
 * Thread: any; all of it is under the broker's lock, which each function takes itself.
 */
#ifndef PLUGINS_PUBSUB_CENSUS_H
#define PLUGINS_PUBSUB_CENSUS_H

#include "core/command/broadcast.h"
#include "plugins/pubsub/broker.h"

#define CENSUS_FORGET_MS 3000u

enum census_frame {
    CENSUS_COUNT,  /* u8 topic_kind | u32 subscriptions | name */
    CENSUS_DIGEST, /* u64; it also ends a round: what was not told since its beginning is gone */
    CENSUS_ASK,    /* for a round */
    CENSUS_ROUND   /* one begins */
};

TAILQ_HEAD(tally_list, tally);

struct census_node {
    uint64_t id; /* 0: the place is free */
    uint64_t heard_ms, digest;
    uint32_t round;
    bool sweeps;               /* tallies of former rounds are being removed */
    struct tally_list tallies; /* as they were told, the oldest first */
};

struct census {
    struct broker *broker;
    const struct broadcast_ops *broadcast;
    struct cluster *cluster; /* NULL: nothing is sent */
    uint64_t digest, told_ms;
    bool in_round;
    enum topic_kind round_kind; /* of broker->cursor */
    struct index tallies;
    struct census_node nodes[CLUSTER_NODES_MAX];
};

void census_attach(struct census *census, struct broker *b, const struct broadcast_ops *broadcast,
                   struct cluster *cluster);
void census_detach(struct census *census);
void census_free(struct census *census); /* once nothing is heard any more */
void census_tick(struct census *census, uint64_t now_ms);
/* census_heard - LOOM_E_INVALID: it is no such frame. */
int census_heard(struct census *census, struct slice payload, uint64_t now_ms);

#endif
