/* This file elects the coordinator, and lets it choose the voters and the owner of each group.
 *
 * The voters change by one node at a time, so that the majorities of two successive sets intersect.
 * The next change waits until a majority has the current set in the coordinator's own term, and
 * then until the leases of the previous set have expired. This is the rule for membership changes
 * of Raft without a log (Schultz et al., "Design and Analysis of a Logless Dynamic Reconfiguration
 * Protocol", 2021), extended by the wait for the leases. */
#include <stdio.h>

#include "core/base/log.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/cluster/membership/scale.h"

#define SEEDS 3u /* A list that omits nodes is assumed to name this many. */

/* ---- members and voters ---------------------------------------------------------------------- */

static void describe_member_node(const struct cache_mode *cache, uint32_t node,
                                 struct cache_member *ret)
{
    const struct cluster *c = cache->cluster;
    const struct peer *peer = node != CACHE_SELF ? &c->transport->peers[node] : NULL;

    *ret = (struct cache_member){
        .id = cache->nodes[node].id, .is_voter = ret->is_voter, .is_suspended = ret->is_suspended};
    snprintf(ret->name, sizeof ret->name, "%s", peer ? peer->name : c->wal_node->node_id);
    snprintf(ret->host, sizeof ret->host, "%s", peer ? peer->host : c->settings.host);
    ret->peer_port = peer ? peer->peer_port : c->settings.peer_port;
    ret->client_port = peer ? peer->client_port : c->settings.client_port;
}

/* member_has() is cache_node_has() for a member of the table. */
static bool member_has(const struct cache_mode *cache, const struct cache_member *member,
                       uint8_t flags, uint64_t now_ms)
{
    for (uint32_t i = 0; i < CACHE_NODES; i++)
        if (cache->nodes[i].id == member->id && cache_node_has(cache, i, flags, now_ms))
            return true;
    return false;
}

static bool member_is_listed(const struct cache_mode *cache, const struct cache_member *m)
{
    return targets_include(cache->cluster, m->id, m->name, m->host, m->peer_port);
}

static bool stays_member(const struct cache_mode *cache, const struct cache_member *m,
                         uint64_t now_ms)
{
    return m->is_voter || member_has(cache, m, 0, now_ms) ||
           (m->is_suspended && member_is_listed(cache, m) &&
            !scale_excludes(&cache->scale, m->name));
}

/* list_members() drops the lost members that are not needed, and adds the nodes that are alive. */
static void list_members(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_table *draft = &cache->draft;

    for (uint32_t i = draft->n_members; i-- > 0;)
        if (!stays_member(cache, &draft->members[i], now_ms))
            draft->members[i] = draft->members[--draft->n_members];
    for (uint32_t i = 0; i < CACHE_NODES; i++) {
        if (!cache_node_has(cache, i, 0, now_ms)) continue;
        struct cache_member *member = cache_table_find(draft, cache->nodes[i].id);

        if (member == NULL && draft->n_members == CLUSTER_NODES_MAX) continue;
        if (member == NULL)
            *(member = &draft->members[draft->n_members++]) = (struct cache_member){0};
        describe_member_node(cache, i, member);
    }
}

static bool is_fit(const struct cache_mode *cache, const struct cache_member *member,
                   uint64_t now_ms)
{
    bool is_forming = !cache_is_own_cluster(cache, cache->draft.cluster_id);

    return member_has(cache, member, is_forming ? CACHE_STARTED : CACHE_ELIGIBLE, now_ms) &&
           !member_has(cache, member, CACHE_STOPPING, now_ms);
}

static void set_voter(struct cache_table *draft, struct cache_member *member, bool is_voter)
{
    member->is_voter = is_voter;
    member->is_suspended = false;
    draft->n_voters = is_voter ? draft->n_voters + 1 : draft->n_voters - 1;
    random_entropy(&draft->voters_id, sizeof draft->voters_id);
}

/* keeps_majority() returns true if most voters are still alive after one that is alive has left,
 * or after one that is lost was added. */
static bool keeps_majority(const struct cache_mode *cache, uint64_t now_ms)
{
    const struct cache_table *draft = &cache->draft;
    uint32_t n_alive = 0;

    for (uint32_t i = 0; i < draft->n_members; i++)
        n_alive += draft->members[i].is_voter &&
                   member_has(cache, &draft->members[i], CACHE_ADMITTED, now_ms);
    return 2 * n_alive > draft->n_voters + 1;
}

/* Nodes that some list omits vote only up to this number of voters. The listed nodes thus stay a
 * majority, so that the cluster cannot continue while they restart and form another one. */
static uint32_t voters_max_with_unlisted(const struct cache_mode *cache)
{
    uint32_t expect = cache->cluster->settings.expect;

    return 2 * (expect < SEEDS ? expect : SEEDS) - 1;
}

/* is_dispensable() returns true for a voter that is lost, leaves or is not listed. A lost voter
 * stays as long as the cluster expects it to return. */
static bool is_dispensable(const struct cache_mode *cache, const struct cache_member *voter,
                           uint64_t now_ms)
{
    bool is_scaled_away = scale_excludes(&cache->scale, voter->name);
    uint32_t n_voters = cache->draft.n_voters;

    if (!member_has(cache, voter, 0, now_ms))
        return is_scaled_away || (n_voters > cache->n_expected && !member_is_listed(cache, voter));
    bool leaves = is_scaled_away && member_has(cache, voter, CACHE_STOPPING, now_ms);
    bool is_surplus = n_voters > voters_max_with_unlisted(cache) &&
                      member_has(cache, voter, CACHE_UNLISTED, now_ms);

    return (leaves || is_surplus) && keeps_majority(cache, now_ms);
}

/* next_voter() prefers a node that all lists name. It returns NULL if no further node may vote. */
static struct cache_member *next_voter(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_table *draft = &cache->draft;
    struct cache_member *chosen = NULL, *suspended = NULL;

    for (struct cache_member *m = draft->members; m < draft->members + draft->n_members; m++) {
        if (m->is_suspended) suspended = m;
        if (m->is_voter || !is_fit(cache, m, now_ms)) continue;
        if (!member_has(cache, m, CACHE_UNLISTED, now_ms) ||
            (chosen == NULL && draft->n_voters < voters_max_with_unlisted(cache)))
            chosen = m;
    }
    if (chosen == NULL || suspended == NULL) return chosen;
    /* If other nodes took the place of a listed node, they could outvote the listed nodes. A node
     * that has stopped still seems to be alive for one lease, so it must not make the majority. */
    bool may_add_lost =
        keeps_majority(cache, now_ms) && cache_count_nodes(cache, CACHE_STOPPING, now_ms) == 0;

    return may_add_lost || is_fit(cache, suspended, now_ms) ? suspended : NULL;
}

static bool member_stays_up(const struct cache_mode *cache, const struct cache_member *m,
                            uint64_t now_ms)
{
    return member_has(cache, m, 0, now_ms) && !cache_member_has_stopped(cache, m);
}

/* can_suspend() returns true if a suspension would let the cluster lose another voter.
 * A suspended node that has returned counts as a voter, because it is about to be added. */
static bool can_suspend(const struct cache_mode *cache, uint64_t now_ms)
{
    const struct cache_table *table = &cache->table;
    uint32_t n_voters = 0, n_staying = 0;

    for (const struct cache_member *m = table->members; m < table->members + table->n_members;
         m++) {
        bool stays = member_stays_up(cache, m, now_ms);

        n_voters += m->is_voter || (m->is_suspended && stays);
        n_staying += stays && (m->is_suspended ||
                               (m->is_voter && member_has(cache, m, CACHE_ELIGIBLE, now_ms)));
    }
    return n_voters == CACHE_SUSPEND_AT_VOTERS && 2 * n_staying >= n_voters;
}

/* next_change() returns a voter to remove, or else a node to add, or else NULL. */
static struct cache_member *next_change(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_table *draft = &cache->draft;

    for (struct cache_member *m = draft->members; m < draft->members + draft->n_members; m++)
        if (m->is_voter && is_dispensable(cache, m, now_ms)) return m;
    return next_voter(cache, now_ms);
}

/* change_one_voter() removes a voter, or else adds a node, or else suspends a voter. */
static void change_one_voter(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_table *draft = &cache->draft;
    struct cache_member *changed = next_change(cache, now_ms);

    if (changed != NULL) {
        set_voter(draft, changed, !changed->is_voter);
        return;
    }
    if (draft->n_voters != CACHE_SUSPEND_AT_VOTERS || !can_suspend(cache, now_ms)) return;
    for (struct cache_member *m = draft->members; m < draft->members + draft->n_members; m++) {
        if (!m->is_voter || member_stays_up(cache, m, now_ms)) continue;
        set_voter(draft, m, false);
        m->is_suspended = true;
        return;
    }
}

/* may_suspend_later() returns true if can_suspend() would hold once the silent voters return. */
static bool may_suspend_later(const struct cache_mode *cache)
{
    const struct cache_table *table = &cache->table;
    uint32_t n = 0;

    for (const struct cache_member *m = table->members; m < table->members + table->n_members; m++)
        n += m->is_voter && !cache_member_has_stopped(cache, m);
    return table->n_voters == CACHE_SUSPEND_AT_VOTERS && 2 * n >= table->n_voters;
}

bool cache_needs_own_vote(struct cache_mode *cache, uint64_t now_ms)
{
    uint32_t n_staying = 0, n_eligible = 0, n_voting = 0;

    if (can_suspend(cache, now_ms)) return true;
    if (!cache_node_has(cache, CACHE_SELF, CACHE_ADMITTED, now_ms)) return false;
    if (may_suspend_later(cache)) return true;
    for (uint32_t i = 0; i < CACHE_SELF; i++) {
        if (!cache_node_has(cache, i, 0, now_ms) || (cache->nodes[i].flags & CACHE_STOPPING))
            continue;
        bool is_eligible = cache->nodes[i].flags & CACHE_ELIGIBLE;

        n_staying++;
        n_eligible += is_eligible;
        n_voting += is_eligible && cache->nodes[i].is_voter;
    }
    /* Waiting achieves nothing without a majority, or for a single node. */
    if (!cache_node_has(cache, CACHE_SELF, CACHE_ELIGIBLE, now_ms) || n_staying < 2) return false;
    if (2 * n_voting > cache->table.n_voters + 2) return false; /* Another voter can stop too. */
    cache->draft = cache->table;
    list_members(cache, now_ms);
    return n_eligible < n_staying || next_change(cache, now_ms) != NULL;
}

/* ---- owners ---------------------------------------------------------------------------------- */

struct share {
    uint64_t id;
    uint32_t n_owned, quota;
};

static struct share *share_of(struct share *shares, uint32_t n, uint64_t id)
{
    for (uint32_t i = 0; i < n; i++)
        if (shares[i].id == id) return &shares[i];
    return NULL;
}

/* assign_groups() spreads the groups evenly. A group that moves loses its keys, so a node gives up
 * only the groups above its quota, and the larger quotas go to the nodes that own the most. */
static void assign_groups(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_table *draft = &cache->draft;
    struct share shares[CLUSTER_NODES_MAX], *share;
    uint32_t n = 0, n_groups = cache->n_groups;

    for (uint32_t i = 0; i < draft->n_members; i++)
        if (is_fit(cache, &draft->members[i], now_ms) &&
            !member_has(cache, &draft->members[i], CACHE_MISCONFIGURED, now_ms))
            shares[n++] = (struct share){.id = draft->members[i].id};
    if (n == 0) return;
    for (uint32_t g = 0; g < n_groups; g++)
        if ((share = share_of(shares, n, draft->owners[g])) != NULL) share->n_owned++;
    for (uint32_t i = 0; i < n; i++) {
        uint32_t rank = 0;

        for (uint32_t k = 0; k < n; k++) rank += shares[k].n_owned + (k < i) > shares[i].n_owned;
        shares[i].quota = n_groups / n + (rank < n_groups % n);
    }
    for (uint32_t g = n_groups; g-- > 0;) {
        share = share_of(shares, n, draft->owners[g]);
        if (share != NULL && share->n_owned <= share->quota) continue;
        if (share != NULL) share->n_owned--;
        draft->owners[g] = 0;
    }
    share = shares;
    for (uint32_t g = 0; g < n_groups; g++) {
        if (draft->owners[g] != 0) continue;
        while (share->n_owned == share->quota) share++;
        draft->owners[g] = share->id;
        share->n_owned++;
    }
}

/* ---- the table ------------------------------------------------------------------------------- */

static bool members_are_equal(const struct cache_member *a, const struct cache_member *b)
{
    return a->id == b->id && a->peer_port == b->peer_port && a->client_port == b->client_port &&
           strcmp(a->host, b->host) == 0;
}

static void commit_draft(struct cache_mode *cache)
{
    struct cache_table *draft = &cache->draft;
    const struct cache_table *table = &cache->table;
    bool is_new_term = table->version.term != cache->term;
    bool has_new_voters = is_new_term || draft->voters_id != table->voters_id ||
                          settings_record_id(&draft->record) != settings_record_id(&table->record);
    bool differs = has_new_voters || draft->committed_id != table->committed_id ||
                   draft->n_members != table->n_members ||
                   memcmp(draft->owners, table->owners, sizeof table->owners) != 0;

    for (uint32_t i = 0; !differs && i < table->n_members; i++)
        differs = !members_are_equal(&draft->members[i], &table->members[i]);
    if (!differs) return;
    draft->version = (struct cache_version){cache->term, table->version.serial + 1};
    if (has_new_voters) draft->voters_version = draft->version;
    cache_adopt_draft(cache);
}

/* A new settings record raises the version of the voters. Once a majority has confirmed that
 * version, a node without the record can get no lease, and so cannot become the coordinator. */
static void update_record(struct cache_mode *cache, uint64_t now_ms)
{
    struct cache_table *draft = &cache->draft;
    struct cluster *c = cache->cluster;

    draft->committed_id = settings_record_id(&draft->record);
    pthread_mutex_lock(&c->lock);
    const struct loom_slice next = cluster_proposed_record(c, &draft->record, now_ms);

    if (next.len > 0) settings_record_store(&draft->record, next);
    pthread_mutex_unlock(&c->lock);
}

static bool has_suspended_member(const struct cache_table *table)
{
    for (uint32_t i = 0; i < table->n_members; i++)
        if (table->members[i].is_suspended) return true;
    return false;
}

/* assert_voter_change() checks the coordinator's own draft against the rules of README.md. The
 * tables of peers are not checked, because this node may have missed the versions in between. */
static void assert_voter_change(struct cache_mode *cache, uint64_t now_ms)
{
    const struct cache_table *draft = &cache->draft;
    uint32_t n_added = 0, n_removed = 0;

    for (const struct cache_member *m = draft->members; m < draft->members + draft->n_members;
         m++) {
        const struct cache_member *old = cache_table_find(&cache->table, m->id);

        if (m->is_voter == (old != NULL && old->is_voter)) continue;
        n_added += m->is_voter;
        n_removed += !m->is_voter;
        if (m->is_suspended) {
            ASSERT(cache->table.n_voters == CACHE_SUSPEND_AT_VOTERS); /* Rule 11. */
        } else if (!m->is_voter) {
            /* Rule 10: a lost voter stays while it is listed. */
            ASSERT(member_has(cache, m, 0, now_ms) || !member_is_listed(cache, m) ||
                   scale_excludes(&cache->scale, m->name));
        } else if (old == NULL || !old->is_suspended) {
            ASSERT(!has_suspended_member(draft)); /* Rule 11. */
            /* Rule 10: an unlisted node votes only in a small set. */
            ASSERT(!member_has(cache, m, CACHE_UNLISTED, now_ms) ||
                   draft->n_voters <= voters_max_with_unlisted(cache));
        }
    }
    /* Rule 6: one voter changes, after the leases of the previous set have expired. */
    ASSERT(n_added + n_removed <= 1 &&
           draft->n_voters == cache->table.n_voters + n_added - n_removed);
    ASSERT(n_added + n_removed == 0 ||
           (cache->confirmed_ms != 0 && now_ms >= cache->confirmed_ms + cache_grant_ms(cache)));
}

static void update_table(struct cache_mode *cache, uint64_t now_ms)
{
    /* After a pause of this node, the other nodes only seem to be silent. */
    if (now_ms < cache->resumed_ms + cache->lease_ms / 2) return;
    cache->draft = cache->table;
    list_members(cache, now_ms);
    bool is_confirmed = cache->table.version.term == cache->term && cache->confirmed_ms != 0;

    if (is_confirmed && now_ms >= cache->confirmed_ms + cache_grant_ms(cache))
        change_one_voter(cache, now_ms);
    assert_voter_change(cache, now_ms);
    if (is_confirmed) update_record(cache, now_ms);
    assign_groups(cache, now_ms);
    if (cache->draft.n_voters > 0) commit_draft(cache);
}

/* ---- the election ---------------------------------------------------------------------------- */

/* A term starts at the time, so that it usually exceeds the terms from before a restart too. */
static void choose_term(struct cache_mode *cache)
{
    uint64_t term = cache->newest_generations[cache->n_groups], unix_ms = clock_unix_ms();

    if (term < cache->table.version.term) term = cache->table.version.term;
    if (term < cache->term) term = cache->term;
    cache->term = unix_ms > term ? unix_ms : term + 1;
}

uint64_t cache_bootstrap_id(const struct cache_mode *cache, struct cache_table *table,
                            uint64_t now_ms)
{
    uint64_t sum = 0;

    for (uint32_t i = 0; i < CACHE_NODES; i++) {
        const struct cache_member *member = cache_table_find(table, cache->nodes[i].id);

        if (member != NULL && member->is_voter && cache_node_has(cache, i, 0, now_ms))
            sum += cache->nodes[i].process;
    }
    return sum;
}

void cache_form(struct cache_mode *cache, bool is_forced, uint64_t now_ms)
{
    struct cache_table *draft = &cache->draft;
    const uint8_t needed = CACHE_STARTED | CACHE_REACHES_ALL;

    /* Rule 8. The other nodes that it requires can only be judged by their own replies. */
    ASSERT(is_forced || (cache->nodes[CACHE_SELF].flags & needed) == needed);
    if (is_forced || cache->table.n_voters > 0)
        LOG_WARN("cluster", "forming a new, empty cluster: %s",
                 is_forced ? "an operator has forced it"
                           : "too many voters have stopped or restarted");
    choose_term(cache);
    memset(draft, 0, sizeof *draft);
    random_entropy(draft->cluster_id, sizeof draft->cluster_id);
    pthread_mutex_lock(&cache->cluster->lock);
    draft->record =
        cache->table.n_voters > 0 ? cache->table.record : cache->cluster->groups->record.applied;
    pthread_mutex_unlock(&cache->cluster->lock);
    describe_member_node(cache, CACHE_SELF, &draft->members[draft->n_members++]);
    list_members(cache, now_ms);
    if (is_forced) set_voter(draft, &draft->members[0], true);
    for (struct cache_member *m; !is_forced && (m = next_voter(cache, now_ms)) != NULL;)
        set_voter(draft, m, true);
    draft->voters_id = cache_bootstrap_id(cache, draft, now_ms);
    assign_groups(cache, now_ms);
    commit_draft(cache);
}

static bool is_candidate(const struct cache_mode *cache, uint32_t node, uint64_t now_ms)
{
    return cache_node_has(cache, node, CACHE_ELIGIBLE, now_ms) &&
           !cache_node_has(cache, node, CACHE_STOPPING, now_ms);
}

/* campaign() asks for the vacant lease. Nodes ask in the order of their ids, so that they seldom
 * divide the grants among them. */
static void campaign(struct cache_mode *cache, uint64_t now_ms)
{
    uint64_t delay_ms = 0;

    if (cache->routes[cache->n_groups].generation != 0 && cache->vacant_ms < now_ms)
        cache->vacant_ms = now_ms + 1;
    for (uint32_t i = 0; i < CACHE_SELF; i++)
        if (cache->nodes[i].id < cache->wal_node->self && is_candidate(cache, i, now_ms))
            delay_ms += cache->lease_ms / 2;
    if (cache->routes[cache->n_groups].generation != 0 || now_ms < cache->vacant_ms + delay_ms)
        return;
    choose_term(cache);
    cache->campaign_ms = now_ms;
    cache_want(cache, cache->n_groups, true);
}

/* has_better_candidate() returns true if another candidate reaches more members than this node. A
 * member that is silent here may then be alive, and must keep its groups. */
static bool has_better_candidate(const struct cache_mode *cache,
                                 bool (*is_better)(const struct cluster *, const struct peer *),
                                 uint64_t now_ms)
{
    for (uint32_t i = 0; i < cluster_n_peers(cache->cluster); i++)
        if (is_candidate(cache, i, now_ms) &&
            is_better(cache->cluster, &cache->cluster->transport->peers[i]))
            return true;
    return false;
}

void cache_coordinate(struct cache_mode *cache, uint64_t now_ms)
{
    const struct cache_lease *lease = &cache->leases[cache->n_groups];
    bool may_ask = is_candidate(cache, CACHE_SELF, now_ms) &&
                   !has_better_candidate(cache, fitness_is_fitter, now_ms);
    bool holds = now_ms < lease->until_ms;

    if (may_ask && holds && cache->term >= cache->table.version.term) {
        if (!has_better_candidate(cache, fitness_has_lower_penalty, now_ms))
            update_table(cache, now_ms);
        cache->vacant_ms = now_ms;
    } else if (!may_ask || lease->generation != 0) {
        cache_want(cache, cache->n_groups, false);
        cache->vacant_ms = now_ms;
    } else if (!lease->is_wanted) {
        campaign(cache, now_ms);
    } else if (now_ms >= cache->campaign_ms + cache->lease_ms / 2 ||
               cache->newest_generations[cache->n_groups] > cache->term) {
        uint16_t draw;

        random_entropy(&draw, sizeof draw);
        cache_want(cache, cache->n_groups, false);
        cache->vacant_ms = now_ms + draw % (cache->lease_ms / 4);
    }
}
