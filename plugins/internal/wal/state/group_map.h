/* This header relates group ids, slot ranges and the partitions of this node's store.
 *
 * A cluster starts with n_initial data groups of equal width, which have the ids 0 to n_initial - 1
 * and the depth 0. The membership group has the id n_initial forever. A split halves a group: the
 * lower half (the parent) keeps its id, the upper half (the child) gets a new one, and both have
 * the next depth. The ids of children skip the id of the membership group. With n_initial = 1:
 *
 *   depth 0   |               0               |     ids in use: 0 to 1
 *   depth 1   |       0       |       2       |     ids in use: 0 to 2
 *   depth 2   |   0   |   3   |   2   |   4   |     ids in use: 0 to 4
 *
 * An id and a depth therefore determine a range, and the first slot of an id never changes.
 *
 * A node has two tables, which differ while a split is on its way to the node:
 * - The holder of a partition is the local group whose log changes it. It changes when this node
 *   applies a split or installs a snapshot.
 * - The route of a partition is the group to which its commands are sent. It follows the greatest
 *   depth that any node has reported, so it is never behind the holder.
 *
 * Thread: Any thread may call any function, unless stated otherwise. Lookups take no lock. */
#ifndef PLUGINS_INTERNAL_WAL_STATE_GROUP_MAP_H
#define PLUGINS_INTERNAL_WAL_STATE_GROUP_MAP_H

#include <pthread.h>

#include "core/store/store.h"

/* A group_range is a range of the store's partitions. */
struct group_range {
    uint32_t first, n;
};

/* A route names a group, and the depth that the sender of a command expects it to have. */
struct group_route {
    uint16_t id;
    uint8_t depth;
};

struct group_map {
    uint32_t n_initial;    /* Number of data groups at the first start. It never changes. */
    uint32_t n_partitions; /* It may differ between nodes, and between two starts of one node. */
    uint32_t n_groups_max; /* The greatest possible number of data groups on this node. */
    /* The number of data groups once all have the greatest known depth. It only rises (atomic). */
    uint32_t n_groups;
    uint32_t min_depth;                              /* The smallest depth of any route (atomic). */
    uint32_t version;                                /* It rises when a route changes (atomic). */
    uint16_t holders[STORE_PARTITIONS_MAX];          /* Atomic. */
    struct group_route routes[STORE_PARTITIONS_MAX]; /* Protected by lock. */
    pthread_mutex_t lock;                            /* A leaf lock. */
};

/* The counts are powers of two, and none exceeds the next. */
void group_map_init(struct group_map *map, uint32_t n_initial, uint32_t n_groups_max,
                    uint32_t n_partitions);
void group_map_destroy(struct group_map *map);

/* ---- pure functions of ids and depths -------------------------------------------------------- */

/* The ordinal of a data group is its position in the order of creation, which is its id without
 * the gap for the membership group. */
static inline uint32_t group_map_id(const struct group_map *map, uint32_t ordinal)
{
    return ordinal + (ordinal >= map->n_initial);
}
static inline uint32_t group_map_ordinal(const struct group_map *map, uint32_t id)
{
    return id - (id > map->n_initial);
}
/* group_map_first_depth() returns the depth at which a data group is created. */
uint32_t group_map_first_depth(const struct group_map *map, uint32_t id);
/* group_map_is_valid() returns true if a data group can have this id and depth on this node. Check
 * values from a peer or a file with it before they are passed to another function. */
bool group_map_is_valid(const struct group_map *map, uint32_t id, uint32_t depth);
/* group_map_child() returns the id of the child that a split from depth to depth + 1 creates. */
uint32_t group_map_child(const struct group_map *map, uint32_t id, uint32_t depth);
struct group_range group_map_range(const struct group_map *map, uint32_t id, uint32_t depth);
/* group_map_id_at() returns the group of the given depth that contains a partition. */
uint32_t group_map_id_at(const struct group_map *map, uint32_t partition, uint32_t depth);

/* ---- routes ---------------------------------------------------------------------------------- */

/* group_map_learn() records that a group has reached a depth, which implies the splits of its
 * ancestors. These splits must be committed. It returns true if a route has changed. */
bool group_map_learn(struct group_map *map, uint32_t id, uint32_t depth);
/* group_map_routed_depth() returns the greatest known depth of a data group, or -1 if the group is
 * not known to exist. */
int group_map_routed_depth(struct group_map *map, uint32_t id);
/* group_map_copy_routes() copies the routes of all partitions, and returns their version. */
uint32_t group_map_copy_routes(struct group_map *map, struct group_route *ret);

#endif
