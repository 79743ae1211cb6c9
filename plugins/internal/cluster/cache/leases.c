/* This file grants leases, and counts the grants for this node's own leases.
 *
 * A node grants each lease to one process at a time, and a lease needs the grants of a majority. So
 * no two nodes hold the lease of a group at the same moment. The holder counts the lease from the
 * time at which it asked, and the grantor counts a longer time from the arrival of the request. */
#include "plugins/internal/cluster/cache/cache_private.h"

/* ---- granting -------------------------------------------------------------------------------- */

static bool may_grant(const struct cache_mode *cache, const struct cache_heartbeat *h,
                      uint32_t group, uint64_t now_ms)
{
    const struct cache_grant *grant = &cache->grants[group];
    bool is_renewal = grant->process == h->process;
    uint64_t record_id = settings_record_id(&cache->table.record);

    if (!is_renewal && now_ms < grant->until_ms) return false;
    if (h->record_id != record_id &&
        LOAD_RELAXED(cache->cluster->groups->record.secured_id) == record_id)
        return false;
    /* Successive coordinators have rising terms, so that a later table is never replaced. */
    return group < cache->n_groups || h->term > cache->granted_term ||
           (h->term == cache->granted_term && (is_renewal || h->generations[group] == h->term));
}

/* The numbers of the rules are those of README.md. No message can violate these assertions. */
static void assert_may_grant(const struct cache_mode *cache, const struct cache_grant *grant,
                             uint64_t process, uint64_t now_ms)
{
    ASSERT(grant->process == process || now_ms >= grant->until_ms); /* Rule 1. */
    ASSERT(now_ms >= cache->started_ms + cache_grant_ms(cache));    /* Rule 2. */
    ASSERT(cache->nodes[CACHE_SELF].flags & CACHE_ADMITTED);        /* Rule 7. */
}

void cache_grant(struct cache_mode *cache, const struct cache_heartbeat *h, uint64_t now_ms,
                 struct cache_grants *ret)
{
    struct cache_version own = cache->table.voters_version;
    uint8_t flags = cache->nodes[CACHE_SELF].flags;
    bool agrees = (h->flags & CACHE_STARTED) && cache_is_own_cluster(cache, h->cluster_id) &&
                  own.term == h->voters_version.term && own.serial == h->voters_version.serial;
    bool is_open = agrees && (flags & CACHE_ELIGIBLE);

    *ret = (struct cache_grants){.process = h->process,
                                 .sequence = h->sequence,
                                 .sent_ms = h->sent_ms,
                                 .agreed_flags = agrees ? flags : 0};
    for (uint32_t i = 0; i <= cache->n_groups; i++) {
        struct cache_grant *grant = &cache->grants[i];

        /* A holder stops using a lease before it stops asking for it. */
        if (!h->wants[i] && grant->process == h->process && h->sequence > grant->sequence)
            *grant = (struct cache_grant){0};
        if (!h->wants[i] || !is_open || !may_grant(cache, h, i, now_ms)) continue;
        assert_may_grant(cache, grant, h->process, now_ms);
        if (grant->process != h->process)
            *grant = (struct cache_grant){.process = h->process, .series = ++cache->last_series};
        if (h->sequence > grant->sequence) grant->sequence = h->sequence;
        grant->until_ms = now_ms + cache_grant_ms(cache);
        grant->record_id = h->record_id;
        if (i == cache->n_groups) cache->granted_term = h->term;
        ASSERT(grant->process == h->process && grant->sequence >= h->sequence);
        ret->series[i] = grant->series;
    }
    ret->term = cache->granted_term;
}

/* A node that the table no longer lists is not asked about a change of the settings, but may still
 * hold a lease. A record is therefore secured only when all holders use it. From then on,
 * may_grant() refuses the others. */
void cache_secure_record(struct cache_mode *cache, uint64_t now_ms)
{
    uint64_t id = settings_record_id(&cache->table.record);

    if (cache->table.committed_id != id) return;
    for (const struct cache_grant *g = cache->grants; g <= cache->grants + cache->n_groups; g++)
        if (now_ms < g->until_ms && g->record_id != id) return;
    STORE_RELEASE(cache->cluster->groups->record.secured_id, id);
}

/* ---- holding --------------------------------------------------------------------------------- */

/* has_quorum() returns true if enough grants last until until_ms. With only_unbroken, a grant
 * counts only if its node has had no other holder and no restart since the lease was valid. */
static bool has_quorum(const struct cache_mode *cache, const struct cache_lease *lease,
                       uint64_t until_ms, bool only_unbroken)
{
    uint32_t n_voters = 0;

    for (uint32_t i = 0; i < CACHE_NODES; i++) {
        const struct cache_vote *vote = &lease->votes[i];

        if (vote->until_ms < until_ms || (only_unbroken && vote->series != vote->held_series))
            continue;
        n_voters += cache->nodes[i].is_voter;
    }
    return 2 * n_voters > cache->table.n_voters;
}

/* may_resume() returns true if no other node can have held the lease since it expired. */
static bool may_resume(const struct cache_mode *cache, const struct cache_lease *lease,
                       uint64_t until_ms)
{
    return lease->voters_id == cache->table.voters_id && has_quorum(cache, lease, until_ms, true);
}

/* quorum_until_ms() returns the latest time after after_ms until which a majority has granted the
 * lease, or 0. The voters are asked at different times, so their grants end at different times. */
static uint64_t quorum_until_ms(const struct cache_mode *cache, const struct cache_lease *lease,
                                uint64_t after_ms)
{
    uint64_t until_ms = 0;

    if (!has_quorum(cache, lease, after_ms + 1, false)) return 0;
    for (const struct cache_vote *vote = lease->votes; vote < lease->votes + CACHE_NODES; vote++)
        if (vote->until_ms > after_ms && has_quorum(cache, lease, vote->until_ms, false))
            after_ms = until_ms = vote->until_ms;
    return until_ms;
}

static void begin_lease(struct cache_mode *cache, uint32_t group, uint64_t until_ms)
{
    struct cache_lease *lease = &cache->leases[group];

    ASSERT(lease->is_wanted && lease->until_ms < until_ms);
    if (group == cache->n_groups) {
        lease->generation = cache->term;
    } else if (lease->generation != 0 && may_resume(cache, lease, until_ms)) {
        METRIC_ADD(cache->n_resumed, 1);
    } else {
        lease->generation = ++cache->newest_generations[group];
        METRIC_ADD(cache->n_cleared, 1);
    }
    for (uint32_t i = 0; i < CACHE_NODES; i++) lease->votes[i].held_series = lease->votes[i].series;
    cache_announce_soon(cache);
}

void cache_count_grants(struct cache_mode *cache, uint32_t node, const struct cache_grants *grants,
                        uint64_t now_ms)
{
    uint64_t until_ms = grants->sent_ms + cache->lease_ms;

    if (until_ms <= now_ms) return;
    if (grants->term > cache->newest_generations[cache->n_groups])
        cache->newest_generations[cache->n_groups] = grants->term;
    for (uint32_t i = 0; i <= cache->n_groups; i++) {
        struct cache_lease *lease = &cache->leases[i];
        struct cache_vote *vote = &lease->votes[node];
        bool is_valid = now_ms < lease->until_ms;
        bool is_outdated = grants->sequence < lease->first_sequence || until_ms < vote->until_ms;

        if (grants->series[i] == 0 || !lease->is_wanted || is_outdated) continue;
        vote->until_ms = until_ms;
        vote->series = grants->series[i];
        if (is_valid) vote->held_series = vote->series;
        if (i == cache->n_groups && cache->confirmed_ms == 0 &&
            has_quorum(cache, lease, now_ms + 1, false))
            cache->confirmed_ms = now_ms;
        uint64_t end_ms = quorum_until_ms(cache, lease, is_valid ? lease->until_ms : now_ms);

        if (end_ms == 0) continue;
        if (!is_valid && i < cache->n_groups &&
            cache->announced_record_id != settings_record_id(&cache->table.record))
            continue;
        /* Rule 3: the lease counts from a request, and ends when its majority does. */
        ASSERT(end_ms <= now_ms + cache->lease_ms && has_quorum(cache, lease, end_ms, false));
        uint64_t generation = lease->generation;
        bool must_clear = i < cache->n_groups && !is_valid && !may_resume(cache, lease, end_ms);

        if (!is_valid) begin_lease(cache, i, end_ms);
        ASSERT(!must_clear || generation == 0 || lease->generation != generation); /* Rule 5. */
        lease->until_ms = end_ms;
        lease->voters_id = cache->table.voters_id;
        cache_publish_lease(cache, i);
    }
}

void cache_want(struct cache_mode *cache, uint32_t group, bool is_wanted)
{
    struct cache_lease *lease = &cache->leases[group];

    if (lease->is_wanted == is_wanted) return;
    *lease = (struct cache_lease){.is_wanted = is_wanted, .first_sequence = cache->sequence + 1};
    if (group == cache->n_groups) cache->confirmed_ms = 0;
    cache_publish_lease(cache, group);
    cache_announce_soon(cache);
}

void cache_forget_votes(struct cache_mode *cache)
{
    for (uint32_t i = 0; i <= cache->n_groups; i++) {
        struct cache_lease *lease = &cache->leases[i];

        if (!lease->is_wanted) continue;
        lease->first_sequence = cache->sequence + 1;
        for (uint32_t k = 0; k < CACHE_NODES; k++) lease->votes[k].until_ms = 0;
    }
    for (uint32_t i = 0; i < CACHE_SELF; i++) cache->nodes[i].agreed_until_ms = 0;
    cache->nodes[CACHE_SELF].flags &= (uint8_t)~CACHE_REACHES_ALL;
    cache->voters_sequence = cache->sequence + 1;
    cache->confirmed_ms = 0;
    cache_announce_soon(cache);
}
