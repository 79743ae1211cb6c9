/* This file decides when a node may vote, and when nodes may form a cluster. A node that starts has
 * forgotten the voters, so it cannot distinguish a current table from an outdated one by itself.
 * README.md has the argument for the rules. */
#include <stdio.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/cluster/membership/scale.h"

/* A problem is logged once it has lasted this many leases, and then at the interval. */
#define LOG_AFTER_LEASES 3u
#define LOG_EVERY_MS 30000u

/* has_agreed() returns true if a node has recently replied that it has the same voters, and had all
 * of the flags then. A heartbeat would not do, because it may have been delayed for any time. */
static bool has_agreed(const struct cache_mode *cache, uint32_t node, uint8_t flags,
                       uint64_t now_ms)
{
    const struct cache_node *n = &cache->nodes[node];

    if (node == CACHE_SELF) return (n->flags & flags) == flags;
    return now_ms < n->agreed_until_ms && (n->agreed_flags & flags) == flags;
}

static uint32_t count_admitted_voters(const struct cache_mode *cache, bool must_agree,
                                      uint64_t now_ms)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < CACHE_NODES; i++)
        n += cache->nodes[i].is_voter &&
             (must_agree ? has_agreed : cache_node_has)(cache, i, CACHE_ADMITTED, now_ms);
    return n;
}

static void set_own_flag(struct cache_mode *cache, uint8_t flag, bool is_set)
{
    uint8_t *flags = &cache->nodes[CACHE_SELF].flags;

    if (((*flags & flag) != 0) == is_set) return;
    *flags ^= flag;
    cache_announce_soon(cache);
}

/* earlier_grants_have_expired() covers the grants of this process and of its predecessor. */
static bool earlier_grants_have_expired(const struct cache_mode *cache, uint64_t now_ms)
{
    for (uint32_t i = 0; i <= cache->n_groups; i++)
        if (now_ms < cache->grants[i].until_ms) return false;
    return now_ms >= cache->started_ms + cache_grant_ms(cache);
}

static void admit_self(struct cache_mode *cache, uint64_t now_ms)
{
    ASSERT(earlier_grants_have_expired(cache, now_ms)); /* Rules 2 and 9. */
    set_own_flag(cache, CACHE_ADMITTED, true);
    /* The previous process may have granted any term that the other voters know. */
    if (cache->granted_term < cache->newest_generations[cache->n_groups])
        cache->granted_term = cache->newest_generations[cache->n_groups];
    /* Nodes that are admitted a moment later keep their groups. */
    cache->resumed_ms = now_ms;
}

/* ---- forming a cluster ----------------------------------------------------------------------- */

/* missing_voter() returns a voter that is silent and has not announced its stop, or NULL. */
static const char *missing_voter(const struct cache_mode *cache, uint64_t now_ms)
{
    /* A new node may have missed announcements. It relies on an admitted node, which must agree. */
    if (!(cache->nodes[CACHE_SELF].flags & CACHE_ADMITTED) &&
        cache_count_nodes(cache, CACHE_ADMITTED, now_ms) > 0)
        return NULL;
    for (uint32_t i = 0; i < cache->table.n_members; i++) {
        const struct cache_member *member = &cache->table.members[i];
        bool is_missing =
            (member->is_voter || member->is_suspended) && !cache_member_has_stopped(cache, member);

        for (uint32_t k = 0; is_missing && k < CACHE_NODES; k++)
            if (cache->nodes[k].id == member->id) is_missing = !cache_node_has(cache, k, 0, now_ms);
        if (is_missing) return member->name;
    }
    return NULL;
}

/* reaches_all() returns true if every node that this node knows of is alive. Like all_agree(), it
 * otherwise describes in `awaited` what is missing. */
static bool reaches_all(struct cache_mode *cache, uint64_t now_ms, char *awaited, size_t capacity)
{
    bool is_alive[CLUSTER_NODES_MAX];

    for (uint32_t i = 0; i < CACHE_SELF; i++) is_alive[i] = cache_node_has(cache, i, 0, now_ms);
    const struct cluster_target *target = targets_first_absent(cache->cluster, is_alive);
    const char *voter = missing_voter(cache, now_ms);

    if (cache->cluster->membership->discovered == NULL)
        snprintf(awaited, capacity, "the first result of discovery");
    else if (target != NULL)
        snprintf(awaited, capacity, "%.36s (%.40s), which discovery lists", target->name,
                 target->host);
    else if (voter != NULL) snprintf(awaited, capacity, "the voter %.64s", voter);
    else return true;
    return false;
}

static bool all_agree(const struct cache_mode *cache, uint64_t now_ms, char *awaited,
                      size_t capacity)
{
    for (uint32_t i = 0; i < CACHE_SELF; i++) {
        if (!cache_node_has(cache, i, 0, now_ms) ||
            has_agreed(cache, i, CACHE_STARTED | CACHE_REACHES_ALL, now_ms))
            continue;
        snprintf(awaited, capacity, "%.48s, which is starting or waits for another node",
                 cache->cluster->transport->peers[i].name);
        return false;
    }
    return true;
}

/* try_to_form() runs while all nodes agree. They take turns by id, so that one table is usual. */
static void try_to_form(struct cache_mode *cache, uint64_t now_ms, char *awaited, size_t capacity)
{
    bool has_scale = scale_includes(&cache->scale, cache->wal_node->node_id);
    uint32_t n_needed = has_scale ? cache->scale.count : cache->cluster->settings.expect;
    uint32_t n_alive = cache_count_nodes(cache, 0, now_ms), rank = 0;

    for (uint32_t i = 0; i < CACHE_SELF; i++)
        rank += cache->nodes[i].id < cache->wal_node->self && cache_node_has(cache, i, 0, now_ms);
    if (cache->table.n_voters > 0 &&
        cache->table.voters_id == cache_bootstrap_id(cache, &cache->table, now_ms)) {
        if (!(cache->nodes[CACHE_SELF].flags & CACHE_ADMITTED)) admit_self(cache, now_ms);
    } else if (n_alive < n_needed) {
        snprintf(awaited, capacity, "%u nodes (%s), and reaches %u", n_needed,
                 has_scale ? "the scale" : "cluster.expect", n_alive);
    } else if (now_ms >= cache->disagreed_ms + (uint64_t)rank * cache->lease_ms / 4) {
        cache_form(cache, false, now_ms);
    }
}

int cache_force_formation(struct cluster *c, bool only_check, struct error *error)
{
    struct cache_mode *cache = cache_of(c);

    pthread_mutex_lock(&cache->lock);
    bool has_problem = cache->problem[0] != '\0';

    pthread_mutex_unlock(&cache->lock);
    if (!has_problem)
        return error_set(error, LOOM_E_STATE,
                         "recovery refused: this node reaches a majority of the voters");
    if (!only_check) STORE_RELAXED(cache->is_forced, true);
    return 0;
}

/* ---- the state of this node ------------------------------------------------------------------ */

static void report_problem(struct cache_mode *cache, const char *awaited, uint64_t now_ms)
{
    uint8_t flags = cache->nodes[CACHE_SELF].flags;

    pthread_mutex_lock(&cache->lock);
    if (flags & CACHE_ELIGIBLE) cache->problem[0] = '\0';
    else if (!(flags & CACHE_STARTED))
        strcpy(cache->problem, "this node waits for earlier leases to expire");
    else
        snprintf(cache->problem, sizeof cache->problem,
                 "%s: this node waits for %s. If the missing nodes have stopped, run loomctl "
                 "cluster recover --unsafe",
                 cache->table.n_voters > 0 ? "too many voters are lost or restarted"
                                           : "no cluster has formed",
                 awaited);
    pthread_mutex_unlock(&cache->lock);
    if (flags & CACHE_ELIGIBLE) {
        cache->majority_ms = now_ms;
        cache->next_log_ms = 0;
    } else if (now_ms >= cache->majority_ms + (uint64_t)LOG_AFTER_LEASES * cache->lease_ms &&
               now_ms >= cache->next_log_ms) {
        cache->next_log_ms = now_ms + LOG_EVERY_MS;
        LOG_WARN("cluster", "%s", cache->problem);
    }
}

static bool has_majority(const struct cache_mode *cache, bool must_agree, uint64_t now_ms)
{
    return 2 * count_admitted_voters(cache, must_agree, now_ms) > cache->table.n_voters;
}

void cache_update_eligibility(struct cache_mode *cache, uint64_t now_ms)
{
    const struct cache_node *self = &cache->nodes[CACHE_SELF];
    bool is_unlisted = false, has_no_grants = earlier_grants_have_expired(cache, now_ms);
    char awaited[112] = "the other nodes to confirm the voters";

    for (uint32_t i = 0; i < CACHE_SELF; i++)
        is_unlisted |= cache->nodes[i].omits_us && cache_node_has(cache, i, 0, now_ms);
    set_own_flag(cache, CACHE_UNLISTED, is_unlisted);
    set_own_flag(cache, CACHE_MISCONFIGURED,
                 LOAD_RELAXED(cache->cluster->groups->record.has_failed));
    set_own_flag(cache, CACHE_STARTED, has_no_grants || (self->flags & CACHE_ADMITTED));
    /* Correct peers agree only after the wait, but the rules must not depend on that. */
    if (!(self->flags & CACHE_ADMITTED) && has_no_grants && has_majority(cache, true, now_ms))
        admit_self(cache, now_ms);
    set_own_flag(cache, CACHE_REACHES_ALL, reaches_all(cache, now_ms, awaited, sizeof awaited));
    if (has_majority(cache, false, now_ms)) {
        STORE_RELAXED(cache->is_forced, false);
        cache->disagreed_ms = now_ms;
    } else if (LOAD_RELAXED(cache->is_forced) && has_no_grants) {
        cache_form(cache, true, now_ms);
        set_own_flag(cache, CACHE_STARTED, true);
        admit_self(cache, now_ms);
    } else if (has_agreed(cache, CACHE_SELF, CACHE_STARTED | CACHE_REACHES_ALL, now_ms) &&
               !(self->flags & CACHE_STOPPING) &&
               all_agree(cache, now_ms, awaited, sizeof awaited)) {
        try_to_form(cache, now_ms, awaited, sizeof awaited);
    } else {
        cache->disagreed_ms = now_ms;
    }
    set_own_flag(cache, CACHE_ELIGIBLE,
                 (self->flags & CACHE_ADMITTED) && has_majority(cache, false, now_ms));
    STORE_RELAXED(cache->n_voting, count_admitted_voters(cache, false, now_ms));
    report_problem(cache, awaited, now_ms);
}
