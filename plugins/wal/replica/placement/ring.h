/* ring.h - which nodes hold which Raft group, and which of them should lead it.
 *
 * A consistent hash ring (Karger et al., 1997): every node has many points on a circle of 64 bits,
 * every group has one, and a group belongs to the nodes whose points come first after its own.  A
 * node that comes or goes then moves about its own share and little else.  Loads are bounded as by
 * Mirrokni, Thorup and Zadimoghaddam (2018): no node has more than 5/4 of the average, rounded up;
 * where that leaves a choice, the pair of group and node that are closest goes first.  Leaders are
 * spread by the optimal semi-matching of Harvey, Ladner, Lovasz and Tamir (2003).
 *
 * Points come from names, with a hash and seeds that never change: every node of a cluster, of any
 * version, computes the same ring.  Neither ids nor addresses nor the order of the nodes matter.
 *
 * Thread: [any-thread], pure.  Cost: 64 nodes with 128 points and 256 groups take a few
 * milliseconds and about 400 KiB for the moment: place once for each change of the members.
 */
#ifndef PLUGINS_WAL_REPLICA_PLACEMENT_RING_H
#define PLUGINS_WAL_REPLICA_PLACEMENT_RING_H

#include <stdint.h>

#include "core/base/error.h"

#define RING_NODES_MAX 64
#define RING_GROUPS_MAX 256
#define RING_REPLICAS_MAX 7
#define RING_VNODES 128 /* points of a node, unless said otherwise */
#define RING_VNODES_MAX 1024

struct ring_node {
    uint64_t id;      /* not 0: what answers are given in, nothing else */
    const char *name; /* not empty: where its points are */
};
struct ring_settings {
    uint32_t n_groups; /* 1 to RING_GROUPS_MAX */
    uint32_t replicas; /* 1 to RING_REPLICAS_MAX */
    uint32_t vnodes;   /* 0: RING_VNODES */
};
struct ring { /* the answer; copies freely */
    uint32_t n_groups, n_members;
    /* Behind the data groups the metadata group, which lies where the ring says, at any load. */
    uint64_t members[RING_GROUPS_MAX + 1][RING_REPLICAS_MAX];
};

/* ring_place - all groups.  ret->members[g] has n_members = min(replicas, n) different ids; the
 * first should lead, the others follow in the order of the ring.  Leaders are as even as the
 * members allow: as a rule floor(n_groups / n) or one more.  n: 0 is fine, and gives none.
 * LOOM_E_INVALID: too many, an id or name that is empty or there twice, settings out of range;
 * LOOM_E_NOMEM. */
int ring_place(const struct ring_node *nodes, uint32_t n, const struct ring_settings *settings,
               struct ring *ret, struct error *error);

#endif
