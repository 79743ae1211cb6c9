/* This file computes the ids and ranges of groups, and maintains the routes (see group_map.h). */
#include "plugins/internal/wal/state/group_map.h"

#include <string.h>

void group_map_init(struct group_map *map, uint32_t n_initial, uint32_t n_groups_max,
                    uint32_t n_partitions)
{
    *map = (struct group_map){.n_initial = n_initial,
                              .n_partitions = n_partitions,
                              .n_groups_max = n_groups_max,
                              .n_groups = n_initial};
    pthread_mutex_init(&map->lock, NULL);
    for (uint32_t i = 0; i < n_partitions; i++)
        map->holders[i] = map->routes[i].id = (uint16_t)group_map_id_at(map, i, 0);
}

void group_map_destroy(struct group_map *map) { pthread_mutex_destroy(&map->lock); }

/* ---- pure functions of ids and depths -------------------------------------------------------- */

/* width_at() returns the number of partitions of a group of the given depth. */
static uint32_t width_at(const struct group_map *map, uint32_t depth)
{
    return map->n_partitions / map->n_initial >> depth;
}

uint32_t group_map_first_depth(const struct group_map *map, uint32_t id)
{
    uint32_t depth = 0;

    while (group_map_ordinal(map, id) >= map->n_initial << depth) depth++;
    return depth;
}

bool group_map_is_valid(const struct group_map *map, uint32_t id, uint32_t depth)
{
    return id != map->n_initial && id <= map->n_groups_max && depth < 32 &&
           map->n_groups_max >> depth >= map->n_initial && depth >= group_map_first_depth(map, id);
}

/* The split to depth d + 1 adds n_initial << d to the ordinal. Bit d of ordinal / n_initial
 * therefore says in which half of that split a group lies. */
uint32_t group_map_child(const struct group_map *map, uint32_t id, uint32_t depth)
{
    return group_map_id(map, group_map_ordinal(map, id) + (map->n_initial << depth));
}

struct group_range group_map_range(const struct group_map *map, uint32_t id, uint32_t depth)
{
    uint32_t ordinal = group_map_ordinal(map, id), halves = ordinal / map->n_initial;
    uint32_t first = ordinal % map->n_initial * width_at(map, 0);

    for (uint32_t d = 0; halves >> d != 0; d++) first += (halves >> d & 1) * width_at(map, d + 1);
    return (struct group_range){first, width_at(map, depth)};
}

uint32_t group_map_id_at(const struct group_map *map, uint32_t partition, uint32_t depth)
{
    uint32_t ordinal = partition / width_at(map, 0);

    for (uint32_t d = 0; d < depth; d++)
        if (partition & width_at(map, d + 1)) ordinal += map->n_initial << d;
    return group_map_id(map, ordinal);
}

/* ---- routes ---------------------------------------------------------------------------------- */

bool group_map_learn(struct group_map *map, uint32_t id, uint32_t depth)
{
    ASSERT(group_map_is_valid(map, id, depth));
    if (depth == 0) return false;
    uint32_t first = group_map_range(map, id, depth).first;

    pthread_mutex_lock(&map->lock);
    bool is_new = map->routes[first].depth < depth;

    if (map->n_initial << depth > map->n_groups)
        __atomic_store_n(&map->n_groups, map->n_initial << depth, __ATOMIC_RELEASE);
    for (uint32_t d = map->routes[first].depth; d < depth; d++) {
        uint32_t width = width_at(map, d), start = first / width * width;

        for (uint32_t i = start; i < start + width; i++)
            map->routes[i] =
                (struct group_route){(uint16_t)group_map_id_at(map, i, d + 1), (uint8_t)(d + 1)};
    }
    for (uint32_t i = 0; i < map->n_partitions; i++)
        if (map->routes[i].depth < depth) depth = map->routes[i].depth;
    __atomic_store_n(&map->min_depth, depth, __ATOMIC_RELEASE);
    if (is_new) __atomic_store_n(&map->version, map->version + 1, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&map->lock);
    return is_new;
}

static struct group_route group_map_route(struct group_map *map, uint32_t partition)
{
    pthread_mutex_lock(&map->lock);
    struct group_route route = map->routes[partition];

    pthread_mutex_unlock(&map->lock);
    return route;
}

int group_map_routed_depth(struct group_map *map, uint32_t id)
{
    if (__atomic_load_n(&map->version, __ATOMIC_ACQUIRE) == 0) return id < map->n_initial ? 0 : -1;
    struct group_route route = group_map_route(map, group_map_range(map, id, 0).first);

    return route.id == id ? route.depth : -1;
}

uint32_t group_map_copy_routes(struct group_map *map, struct group_route *ret)
{
    pthread_mutex_lock(&map->lock);
    uint32_t version = map->version;

    memcpy(ret, map->routes, map->n_partitions * sizeof *ret);
    pthread_mutex_unlock(&map->lock);
    return version;
}
