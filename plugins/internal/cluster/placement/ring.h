/* The hash ring decides which nodes hold each Raft group and which of them should lead it.
 *
 * The ring uses consistent hashing (Karger et al., 1997). Every node has many points on a 64-bit
 * circle, and every group has one. A group belongs to the first nodes found after its own point.
 * Adding or removing a node therefore moves little more than that node's share.
 *
 * Loads are bounded as in Mirrokni, Thorup and Zadimoghaddam (2018). Within the bound, the closest
 * pair of group and node is assigned first.
 * Leaders are spread by the optimal semi-matching of Harvey, Ladner, Lovasz and Tamir (2003).
 * The members of a group are spread over failure domains (ring_domains()), and the loads are as
 * even as that allows. The membership group has at least three members. It is on the first nodes by
 * name, and so is a sole data group. Moving them would spread no load, and nodes with higher
 * numbers are the first that an orchestrator stops.
 *
 *
 * Points are derived from node names, with a hash function and seeds that never change. Every node
 * therefore computes the same ring. Ids, addresses and the order of the nodes do
 * not affect it. Another algorithm would need a setting in the membership table (members.h), so
 * that all nodes switch at the same epoch.
 *
 * Thread: [any-thread]. The function is pure.
 * Cost: 128 nodes with 128 points each and 256 groups take some milliseconds and about 1 MiB of
 * temporary memory. Compute the ring once per membership change. */
#ifndef PLUGINS_INTERNAL_CLUSTER_PLACEMENT_RING_H
#define PLUGINS_INTERNAL_CLUSTER_PLACEMENT_RING_H

#include <stdint.h>

#include "core/base/error.h"

#define RING_NODES_MAX 128
#define RING_GROUPS_MAX 256
#define RING_REPLICAS_MAX 7
#define RING_VNODES 128 /* Default number of points per node. */
#define RING_VNODES_MAX 1024

struct ring_node {
    uint64_t id;      /* Non-zero id. It is used only to identify the node in the result. */
    const char *name; /* Non-empty name. It determines the node's points on the ring. */
    const char *zone, *machine; /* Each is NULL or empty if unknown. */
};
struct ring_settings {
    uint32_t n_groups; /* Number of data groups, from 1 to RING_GROUPS_MAX. */
    uint32_t replicas; /* Members per group, from 1 to RING_REPLICAS_MAX. */
    uint32_t vnodes;   /* Points per node. 0 selects RING_VNODES. */
};
struct ring { /* The computed placement. It contains no pointers and can be copied. */
    uint32_t n_groups, n_members;
    uint32_t n_membership_members; /* Number of members of the membership group. */
    /* Node ids for each group. The membership group follows the data groups, and the load bound
     * does not apply to it. */
    uint64_t members[RING_GROUPS_MAX + 1][RING_REPLICAS_MAX];
};

/* ring_size() returns the number of ids in ring->members[row]. */
static inline uint32_t ring_size(const struct ring *ring, uint32_t row)
{
    return row == ring->n_groups ? ring->n_membership_members : ring->n_members;
}

/* ring_domains() numbers the failure domain of each of `n` nodes, from 0 to n - 1. With three or
 * more zones, the domains are the zones, and the nodes without a zone form one more. Otherwise they
 * are the machines, and a node without a machine is a domain of its own. */
void ring_domains(const struct ring_node *nodes, uint32_t n, uint8_t ret[RING_NODES_MAX]);

/* ring_place() computes the placement of all groups on `n` nodes. ret->members[g] receives
 * n_members = min(replicas, n) distinct ids. The first is the preferred leader, and the others
 * follow in ring order. Leaders are spread as evenly as the memberships allow, usually
 * floor(n_groups / n) per node or one more. If `n` is 0, the groups have no members.
 * Errors: LOOM_E_INVALID for too many nodes, an empty or duplicate id or name, or settings out of
 * range. LOOM_E_NOMEM if memory is exhausted. */
int ring_place(const struct ring_node *nodes, uint32_t n, const struct ring_settings *settings,
               struct ring *ret, struct error *error);

#endif
