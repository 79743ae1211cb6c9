/* This header computes how the Raft groups on one node share a limit, by max-min fairness.
 *
 * The level of a group is the largest size that it can reach without the node exceeding the limit,
 * if every larger group is cut down to that size. All groups have the same number of slots, so
 * their sizes are comparable. It follows that:
 * - While the node has free space, the largest group may grow by all of it.
 * - On a full node, a small group grows at the expense of the larger groups, until they are equal.
 * - On a node over its limit, only the largest groups are cut, and all to the same size.
 * - If nothing can be evicted, each group may grow by the free space and no further.
 *
 * Sizes are in bytes or in keys. The computation is a pure function. */
#ifndef PLUGINS_INTERNAL_CLUSTER_PLACEMENT_LEVEL_H
#define PLUGINS_INTERNAL_CLUSTER_PLACEMENT_LEVEL_H

#include <stdint.h>

#define LEVEL_GROUPS_MAX 256u
#define LEVEL_NONE INT64_MAX /* The level of a group that is not limited. */

struct level_load {
    int64_t used;  /* The group's size on this node, which is 0 if the node does not hold it. */
    int64_t fixed; /* The part of `used` that cannot be evicted. */
};

/* level_compute() stores the levels of n groups in ret. A limit of 0 means that there is no limit,
 * and every level is then LEVEL_NONE. Otherwise the levels are between 0 and the limit.
 * Cost: O(n log n log limit), without allocation. */
void level_compute(const struct level_load *loads, uint32_t n, int64_t limit, int64_t *ret);

#endif
