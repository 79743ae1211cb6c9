/* This file tracks which nodes are alive, and which node has announced each lease. */
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/cluster/membership/scale.h"

bool cache_node_has(const struct cache_mode *cache, uint32_t node, uint8_t flags, uint64_t now_ms)
{
    const struct cache_node *n = &cache->nodes[node];

    return (n->flags & flags) == flags &&
           (node == CACHE_SELF || (n->process != 0 && now_ms < n->received_ms + cache->lease_ms));
}

uint32_t cache_count_nodes(const struct cache_mode *cache, uint8_t flags, uint64_t now_ms)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < CACHE_NODES; i++) n += cache_node_has(cache, i, flags, now_ms);
    return n;
}

bool cache_member_has_stopped(const struct cache_mode *cache, const struct cache_member *member)
{
    for (uint32_t i = 0; i < CACHE_NODES; i++)
        if (cache->nodes[i].id == member->id) return cache->nodes[i].flags & CACHE_STOPPING;
    return member->has_stopped;
}

void cache_read_discovery(struct cache_mode *cache)
{
    struct cluster *c = cache->cluster;
    const struct cache_table *table = &cache->table;
    uint32_t expect = c->settings.expect, n = targets_n_discovered(c), n_listed_voters = 0;

    cache->scale = scale_of(c);
    if (scale_includes(&cache->scale, cache->wal_node->node_id) && cache->scale.count < expect)
        expect = cache->scale.count;
    cache->n_expected = n > expect ? n : expect;
    for (const struct cache_member *m = table->members; m < table->members + table->n_members; m++)
        n_listed_voters += m->is_voter && targets_include(c, m->id, m->name, m->host, m->peer_port);
    STORE_RELAXED(cache->n_listed_voters, n_listed_voters);
}

void cache_wake_queues(struct cache_mode *cache)
{
    for (uint32_t i = 0; i < cache->wal_node->n_queues; i++)
        submit_queue_wake_worker(cache->wal_node->queues[i]);
}

void cache_set_route(struct cache_mode *cache, uint32_t group, uint32_t node, uint64_t generation)
{
    struct cache_route *route = &cache->routes[group];
    struct cluster *c = cache->cluster;

    if (route->node == node ? route->generation == generation : generation == 0) return;
    /* The announcement of a former owner may arrive late. */
    bool is_late = route->node != node && generation < route->generation;

    if (is_late &&
        (group == cache->n_groups || cache->table.owners[group] != cache->nodes[node].id))
        return;
    if (generation > cache->newest_generations[group])
        cache->newest_generations[group] = generation;
    pthread_mutex_lock(&cache->lock);
    *route = (struct cache_route){generation, node};
    __atomic_store_n(&cache->routes_version, cache->routes_version + 1, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&cache->lock);
    pthread_mutex_lock(&c->lock);
    leader_set(c, group, generation, generation != 0 ? cache->nodes[node].id : 0);
    pthread_mutex_unlock(&c->lock);
    cache->next_retry_ms = 0;
}
