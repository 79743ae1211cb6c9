/* This file tracks which nodes are alive, and which node has announced each lease. */
#include <stdio.h>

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

static void read_discovery(struct cache_mode *cache, uint64_t now_ms)
{
    struct cluster *c = cache->cluster;
    uint64_t digest = 0;

    cache->scale = scale_of(c);
    cache->n_discovered = targets_n_discovered(c);
    if (cache->n_discovered > cache->n_discovered_max)
        cache->n_discovered_max = cache->n_discovered;
    for (const struct cluster_target *t = c->discovered;
         t != NULL && t < c->discovered + c->n_discovered; t++)
        digest += hash_key(t->host, strlen(t->host), t->port, 0);
    if (digest != cache->discovery_digest && cache->discovery_digest != 0)
        cache->discovery_changed_ms = now_ms;
    cache->discovery_digest = digest;
}

/* has_left() returns true if the node is scaled away, has announced its stop, and no longer
 * votes. */
static bool has_left(const struct cache_mode *cache, const char *name)
{
    const struct cluster *c = cache->cluster;

    if (cache->table.n_voters == 0 || !scale_excludes(&cache->scale, name)) return false;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (strcmp(c->peers[i].name, name) == 0)
            return (cache->nodes[i].flags & CACHE_STOPPING) && !cache->nodes[i].is_voter;
    return false;
}

/* count_remaining() counts the discovered nodes without those that have left. Discovery lists a
 * stopped pod for a while, and the remaining nodes may not be a majority of that list. */
static uint32_t count_remaining(const struct cache_mode *cache)
{
    const struct cluster *c = cache->cluster;
    uint32_t n = cache->n_discovered;

    for (size_t i = 0; i < c->n_discovered && n > 1; i++) {
        bool is_repeated = i > 0 && strcmp(c->discovered[i - 1].name, c->discovered[i].name) == 0;

        n -= !is_repeated && has_left(cache, c->discovered[i].name);
    }
    return n;
}

/* A node that restarts has forgotten the voters, so it could join a minority that has an old table.
 * To prevent that, it must also reach most of the nodes that discovery lists. A running node adopts
 * a longer list only once most of its nodes take part. Otherwise the cluster would stop while the
 * new nodes start. */
static void update_expected(struct cache_mode *cache, uint64_t now_ms)
{
    uint32_t expect = cache->cluster->settings.expect, n = count_remaining(cache);

    if (scale_includes(&cache->scale, cache->replica->node_id) ||
        scale_excludes(&cache->scale, cache->replica->node_id))
        expect = expect < cache->scale.count ? expect : cache->scale.count;
    if (n < expect) n = expect;
    if (!cache->was_eligible || n < cache->n_expected ||
        2 * cache_count_nodes(cache, CACHE_ELIGIBLE, now_ms) > n)
        cache->n_expected = n;
}

void cache_update_eligibility(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_node *self = &cache->nodes[CACHE_SELF];
    uint8_t before = self->flags;
    uint32_t n_voters = 0;

    read_discovery(cache, now_ms);
    update_expected(cache, now_ms);
    if (now_ms >= cache->started_ms + cache_grant_ms(cache)) self->flags |= CACHE_STARTED;
    uint32_t n_alive = cache_count_nodes(cache, CACHE_STARTED, now_ms);
    bool is_eligible = (self->flags & CACHE_STARTED) && 2 * n_alive > cache->n_expected;

    self->flags = (uint8_t)((self->flags & ~CACHE_ELIGIBLE) | (is_eligible ? CACHE_ELIGIBLE : 0));
    cache->was_eligible |= is_eligible;
    if (self->flags != before) cache_announce_soon(cache);
    for (uint32_t i = 0; i < CACHE_NODES; i++)
        n_voters += cache->nodes[i].is_voter && cache_node_has(cache, i, 0, now_ms);
    bool has_voters = cache->table.n_voters == 0 || 2 * n_voters > cache->table.n_voters;

    if (has_voters) cache->majority_ms = now_ms;
    pthread_mutex_lock(&cache->lock);
    if (!(self->flags & CACHE_STARTED))
        snprintf(cache->problem, sizeof cache->problem,
                 "this node has just started, and waits for earlier leases to expire");
    else if (!is_eligible)
        snprintf(cache->problem, sizeof cache->problem,
                 "this node reaches %u of the %u nodes that discovery or cluster.expect names, and "
                 "needs a majority",
                 n_alive, cache->n_expected);
    else if (!has_voters)
        snprintf(cache->problem, sizeof cache->problem,
                 "this node reaches %u of the %u voters, and needs a majority. If the others will "
                 "not return, stop all nodes and then start them",
                 n_voters, cache->table.n_voters);
    else cache->problem[0] = '\0';
    pthread_mutex_unlock(&cache->lock);
}

void cache_wake_queues(struct cache_mode *cache)
{
    for (uint32_t i = 0; i < cache->replica->n_queues; i++)
        submit_queue_wake_worker(cache->replica->queues[i]);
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
