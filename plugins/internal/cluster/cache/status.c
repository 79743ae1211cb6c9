/* This file describes a cache cluster in the terms of the status of a replicated cluster. The owner
 * of a group appears as its leader and only member, and the generation as the term. The coordinator
 * appears as the leader of the membership group. */
#include <stdio.h>

#include "plugins/internal/cluster/cache/cache_private.h"

/* A node that has been silent for half a lease gets the level at which nodes count as suspected. */
#define PHI_PER_LEASE 16.0

static bool is_served(struct cache_mode *cache, uint32_t group, uint64_t now_ms)
{
    const struct cache_route *route = &cache->routes[group];

    if (route->generation == 0) return false;
    return route->node == CACHE_SELF
               ? cache_may_use(cache, group, now_ms)
               : peer_is_linked(&cache->cluster->transport->peers[route->node]);
}

static void amend_view(struct cluster *c, struct cluster_view *view)
{
    struct cache_mode *cache = cache_of(c);
    uint64_t now_ms = clock_boot_ms();
    uint32_t n = 0, first = 0;

    pthread_mutex_lock(&cache->lock);
    for (uint32_t i = 0; i < cache->n_groups; i++)
        if (!is_served(cache, i, now_ms) && n++ == 0) first = i;
    view->is_cache = true;
    view->lists_too_few = 2 * LOAD_RELAXED(cache->n_listed_voters) < cache->table.n_voters;
    view->replicas = 1;
    view->n_voters = cache->table.n_voters;
    view->n_voting = LOAD_RELAXED(cache->n_voting);
    view->n_leaderless = view->n_unserved = n;
    view->ready = cache->problem[0] == '\0' && n < cache->n_groups;
    view->quorum = view->ready && n == 0;
    view->epoch = cache->table.version.serial;
    view->n_nodes = cache->table.n_members > 0 ? cache->table.n_members : 1;
    view->generations = LOAD_RELAXED(cache->n_cleared);
    if (view->formed) id_text(cache->table.cluster_id, view->id_text);
    if (cache->problem[0] != '\0' || view->quorum)
        snprintf(view->why, sizeof view->why, "%s", cache->problem);
    else
        snprintf(view->why, sizeof view->why,
                 "%u of %u groups have no reachable owner (the first is group %u)", n,
                 cache->n_groups, first);
    pthread_mutex_unlock(&cache->lock);
}

static void amend_group(struct cluster *c, struct cluster_group *group)
{
    struct cache_mode *cache = cache_of(c);
    uint32_t i = group->group;

    pthread_mutex_lock(&cache->lock);
    uint64_t planned = i < cache->n_groups ? cache->table.owners[i] : 0;

    group->term = cache->routes[i].generation;
    pthread_mutex_unlock(&cache->lock);
    group->members[0] = group->leader != 0 ? group->leader : planned;
    group->n_members = group->n_voters = group->members[0] != 0;
    group->leads = group->leader == c->wal_node->self;
    group->member = group->members[0] == c->wal_node->self;
    group->plan_node = planned != group->leader ? planned : 0;
    group->plan = group->plan_node != 0 ? "waiting for the lease" : "";
}

static void amend_nodes(struct cluster *c, struct cluster_node *nodes, size_t n)
{
    struct cache_mode *cache = cache_of(c);
    uint64_t now_ms = clock_boot_ms();

    pthread_mutex_lock(&cache->lock);
    for (struct cluster_node *node = nodes; node < nodes + n; node++) {
        const struct peer *peer = peer_of_id(c, node->id);
        uint64_t last_ms = peer != NULL ? LOAD_RELAXED(cache->nodes[peer->index].received_ms) : 0;

        node->n_member = 0;
        for (uint32_t i = 0; i < cache->n_groups; i++)
            node->n_member += cache->table.owners[i] == node->id;
        node->phi = last_ms != 0 && last_ms < now_ms
                        ? PHI_PER_LEASE * (double)(now_ms - last_ms) / cache->lease_ms
                        : 0;
        if (node->phi > DETECTOR_PHI_MAX) node->phi = DETECTOR_PHI_MAX;
    }
    pthread_mutex_unlock(&cache->lock);
}

const struct cluster_view_ops cache_view_ops = {amend_view, amend_group, amend_nodes};
