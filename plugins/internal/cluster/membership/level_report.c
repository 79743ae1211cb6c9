/* This file computes, sends and combines the level reports (see level_report.h). */
#include "plugins/internal/cluster/membership/level_report.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/store/pool.h"
#include "core/store/restore.h"
#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/membership/level_report_private.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/cluster/placement/level.h"
#include "plugins/internal/wal/write/housekeeping.h"
#include "plugins/internal/wal/write/share.h"

#define FLAG_HAS_TIER 1u
#define LEVELS_BYTES 72u
#define LEVELS_VERSION 2u
/* A node's policy none protects a database for this long after its last report, which covers a
 * restart of that node. */
#define KEPT_MS 60000u
#define FIT_WARNING_MS 30000u
#define REPORT_BYTES_MAX (36u + WAL_NODE_GROUPS_MAX * LEVELS_BYTES)
/* A report is sent early when the usage has changed by 1/8 of its distance from the limit, and by
 * at least 1/1024 of the limit. */
#define DISTANCE_PARTS 8
#define LIMIT_PARTS 1024
/* Reports must not expire between two heartbeats, however far apart these are. */
#define INTERVAL_MAX_MS (RECONCILE_FRESH_MS / 5u)
/* Reports are at least 2 ms apart, and 1 ms more for every 16 groups. */
#define PAUSE_MS(n_groups) (2u + (n_groups) / 16u)

static_assert(WAL_NODE_GROUPS_MAX <= LEVEL_GROUPS_MAX, "level_compute() must accept all groups");

static const struct levels no_levels = {LEVEL_NONE, LEVEL_NONE, LEVEL_NONE};

/* reports_of() returns the reports about a pool, or NULL if memory ran out. */
static struct pool_reports *reports_of(struct cluster *c, uint32_t pool)
{
    size_t n = c->wal_node->map.n_groups_max;
    struct pool_reports *s = c->membership->level_reports->of[pool];

    if (s != NULL) return s;
    s = mem_zalloc(MEM_OTHER, sizeof *s + (CLUSTER_NODES_MAX + 1) * n * sizeof s->all[0]);
    if (s == NULL) return NULL;
    s->pool = store_pool_at(c->wal_node->store, pool);
    s->own.groups = s->all;
    for (size_t i = 0; i < CLUSTER_NODES_MAX; i++) s->peers[i].groups = s->all + (i + 1) * n;
    return c->membership->level_reports->of[pool] = s;
}

int level_reports_open(struct cluster *c, struct error *error)
{
    c->membership->level_reports = mem_zalloc(MEM_OTHER, sizeof *c->membership->level_reports);
    if (c->membership->level_reports != NULL && reports_of(c, POOL_SHARED) != NULL) return 0;
    return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
}

void level_reports_close(struct cluster *c)
{
    if (c->membership->level_reports == NULL) return;
    for (uint32_t i = 0; i < STORE_POOLS; i++)
        mem_free(MEM_OTHER, c->membership->level_reports->of[i]);
    mem_free(MEM_OTHER, c->membership->level_reports);
}

/* ---- this node's levels ---------------------------------------------------------------------- */

/* scaled() returns size * part / whole, for 0 <= part <= whole. */
static int64_t scaled(int64_t size, int64_t part, int64_t whole)
{
    return part == whole ? size : (int64_t)((double)size * (double)part / (double)whole);
}

/* measure_group() assumes that keys with and without a TTL have the same average size. An error in
 * this estimate shrinks as keys are evicted.
 *
 * A group is measured by the slots that are routed to it. This node may not have applied a split
 * yet, and would otherwise give the child no capacity for the keys that it already has. */
static void measure_group(const struct group_route *routes, uint32_t id, const struct pool *pool,
                          struct level_load *ret_bytes, struct level_load *ret_items)
{
    *ret_bytes = *ret_items = (struct level_load){0};
    for (uint32_t i = 0; i < store_n_partitions(pool->store); i++) {
        if (routes[i].id != id) continue;
        const struct pool_part *p = part_in(pool, i);
        int64_t bytes = LOAD_RELAXED(p->bytes.used), items = LOAD_RELAXED(p->items.used);
        int64_t n_expiring = (int64_t)LOAD_RELAXED(p->n_expiring), n_fixed = items;

        if (LOAD_RELAXED(p->evicts) == EVICTS_ALL) n_fixed = 0;
        if (LOAD_RELAXED(p->evicts) == EVICTS_EXPIRING)
            n_fixed = n_expiring < items ? items - n_expiring : 0;
        if (store_restore_phase(pool->store) == RESTORE_LOADING) n_fixed = items;
        ret_bytes->used += bytes;
        ret_bytes->fixed += scaled(bytes, n_fixed, items);
        ret_items->used += items;
        ret_items->fixed += n_fixed;
    }
}

/* compute_fitting() sets the fitting_items of this node's report. With a storage backend, they make
 * the groups give up the tier's surplus. Otherwise they restate the levels in bytes. Evicting cold
 * keys frees little memory, so a node that has a backend restates them only to refuse writes. */
static void compute_fitting(const struct cluster *c, const struct pool_reports *s,
                            const struct level_load *bytes, const struct level_load *items)
{
    int64_t used_items = s->used_items;
    const struct store *store = c->wal_node->store;
    const struct level_report *own = &s->own;
    bool evicts_cold = own->has_tier && pool_evicts(s->pool);
    int64_t surplus = evicts_cold ? store_tier(store)->surplus_items(store) : 0,
            levels[WAL_NODE_GROUPS_MAX];
    int64_t limit = surplus < used_items ? used_items - surplus : 1;

    level_compute(items, own->n_groups, surplus > 0 ? limit : 0, levels);
    for (uint32_t i = 0; i < own->n_groups; i++) {
        struct levels *group = &own->groups[i].levels;

        group->fitting_items = levels[i];
        if (!evicts_cold && group->bytes < bytes[i].used)
            group->fitting_items = scaled(items[i].used, group->bytes, bytes[i].used);
    }
}

/* A group without a leader cannot be cut, so the other groups must not grow at its expense. Only
 * the part within its last level counts, so that they are not emptied for it either. */
static void freeze_load(struct level_load *load, int64_t level)
{
    if (level > load->used) level = load->used;
    if (level > load->fixed) load->fixed = level;
}

static void replace_load(struct level_load *load, int64_t used)
{
    load->used = MAX(used, 0);
    load->fixed = MIN(load->fixed, load->used);
}

/* measure_settled() omits the growth of the open batch. A command in it may still be rolled back,
 * and the other groups would then have evicted for nothing. The caller holds the group's lock. */
static void measure_settled(const struct group_route *routes, const struct group *group,
                            const struct pool *pool, struct level_load *ret_bytes,
                            struct level_load *ret_items)
{
    const struct pool_share *open = &group->open_share.of[pool->index];

    measure_group(routes, group->index, pool, ret_bytes, ret_items);
    if (group->open == NULL || !(group->open_share.limited & pool->bit)) return;
    if (!group->open_share.is_one_of_many) return;
    replace_load(ret_bytes, MIN(ret_bytes->used, open->opened_bytes));
    replace_load(ret_items, MIN(ret_items->used, open->opened_items));
}

static bool limits_changed(const struct pool_reports *s)
{
    return LOAD_RELAXED(s->pool->max_bytes) != s->own.max_bytes ||
           LOAD_RELAXED(s->pool->max_items) != s->own.max_items ||
           store_pools(s->pool->store) != s->own.pools ||
           store_restore_phase(s->pool->store) != RESTORE_PHASE(s->own.restore_stamp);
}

static int64_t memory_limit_of(const struct level_report *report)
{
    return report->has_tier ? 0 : report->max_bytes;
}

/* graced_bytes() and graced_items() return a node's limits with the grace of a restore. */
static int64_t graced(int64_t max, int64_t parts, const struct level_report *report)
{
    return max > LEVEL_NONE / 2 ? max : max + max / parts * RESTORE_PHASE(report->restore_stamp);
}

static int64_t graced_bytes(const struct level_report *report)
{
    return graced(report->max_bytes, RESTORE_GRACE_PARTS, report);
}

static int64_t graced_items(const struct level_report *report)
{
    return graced(report->max_items, 4 * RESTORE_GRACE_PARTS, report);
}

/* note_position() sets the applied index and the sample in this node's report about a group. A
 * group that has applied nothing since the last report gets a new sample. The caller holds the
 * group's lock. */
static void note_position(const struct pool *pool, struct group *group, struct group_report *own)
{
    bool is_whole = group->member != NULL && !member_installing(group->member) &&
                    LOAD_RELAXED(group->member->voters.belongs) && !group->lacks_keys;
    bool is_idle =
        own->applied == group->applied && !group->worker.is_active && group->head == NULL;

    if (is_whole && is_idle) share_sample(group, group->applied, group->applied_term);
    const struct size_sample *sample = &group->sizes.all[group->sizes.newest];

    own->applied = is_whole ? group->applied : 0;
    own->sample_index = is_whole ? sample->index : 0;
    own->sample_term = sample->term;
    own->sample_bytes = sample->bytes[pool->index];
}

static void compute_own(struct cluster *c, struct pool_reports *s, uint64_t now_ms)
{
    struct level_report *own = &s->own;
    const struct store *store = c->wal_node->store;
    struct level_load bytes[WAL_NODE_GROUPS_MAX], items[WAL_NODE_GROUPS_MAX];
    int64_t levels[WAL_NODE_GROUPS_MAX];
    uint32_t n = own->n_groups = wal_node_n_groups(c->wal_node);
    bool frozen[WAL_NODE_GROUPS_MAX], has_new_limits = limits_changed(s);
    struct group_route routes[STORE_PARTITIONS_MAX];

    group_map_copy_routes(&c->wal_node->map, routes);
    own->time_ms = now_ms;
    own->has_tier = store_has_tier(store) && s->pool->index == POOL_SHARED;
    own->pools = store_pools(store);
    own->restore_stamp = store_restore_stamp(store);
    do { /* The limits and the policy must belong together (store_hold_swaps()). */
        own->evicts = evicts_of(s->pool);
        own->max_bytes = __atomic_load_n(&s->pool->max_bytes, __ATOMIC_ACQUIRE);
        own->max_items = __atomic_load_n(&s->pool->max_items, __ATOMIC_ACQUIRE);
    } while (own->evicts != evicts_of(s->pool));
    if (s->pool->index == POOL_SHARED)
        STORE_RELAXED(c->membership->memory_limit, memory_limit_of(own));
    s->used_bytes = s->used_items = 0;
    for (uint32_t i = 0; i < n; i++) {
        uint32_t id = group_map_id(&c->wal_node->map, i);
        struct group *group = cluster_group_at(c, id);

        stall_lock(&group->lock);
        note_position(s->pool, group, &own->groups[i]);
        measure_settled(routes, group, s->pool, &bytes[i], &items[i]);
        pthread_mutex_unlock(&group->lock);
        s->used_bytes += bytes[i].used;
        s->used_items += items[i].used;
        bool is_awaited = awaited_keys_exist(c, group);

        /* The space for the missing keys must not be offered to the other groups. Nor must the
         * excess of the present copy, which cannot catch up (outdated_in()). */
        if (is_awaited && s->newest[i].applied != 0) {
            replace_load(&bytes[i], s->newest[i].bytes);
            replace_load(&items[i], s->newest[i].items);
        }
        own->groups[i].used_bytes = bytes[i].used;
        own->groups[i].used_items = items[i].used;
        /* Awaited keys are cut before they arrive, so the others need not make space for all. */
        frozen[i] = !has_new_limits && !cluster_is_led(c, id) && !is_awaited;
        if (!frozen[i]) continue;
        freeze_load(&bytes[i], s->when_led[i].bytes);
        freeze_load(&items[i], s->when_led[i].items);
    }
    level_compute(bytes, n, pool_uses_tier(s->pool) ? 0 : graced_bytes(own), levels);
    for (uint32_t i = 0; i < n; i++) own->groups[i].levels.bytes = levels[i];
    level_compute(items, n, graced_items(own), levels);
    for (uint32_t i = 0; i < n; i++) own->groups[i].levels.items = levels[i];
    compute_fitting(c, s, bytes, items);
    for (uint32_t i = 0; i < n; i++) {
        uint32_t id = group_map_id(&c->wal_node->map, i);

        /* The keys of a group that this node has not heard of still count for its parent. */
        if (routes[cluster_group_at(c, id)->first_partition].id != id)
            own->groups[i].levels = no_levels;
        else if (!frozen[i]) s->when_led[i] = own->groups[i].levels;
    }
}

static bool has_moved(int64_t was, int64_t is, int64_t limit)
{
    int64_t change = llabs(is - was);

    return limit != 0 && change > limit / LIMIT_PARTS &&
           change > llabs(limit - was) / DISTANCE_PARTS;
}

/* own_is_outdated() returns true if the next report should not wait for the heartbeat. */
static bool own_is_outdated(const struct cluster *c, const struct pool_reports *s)
{
    if (limits_changed(s) || s->own.evicts != evicts_of(s->pool) ||
        s->own.n_groups != wal_node_n_groups(c->wal_node))
        return true;
    /* The level of a single group is the limit, whatever its size. */
    if (wal_node_n_groups(c->wal_node) == 1) return false;
    struct pool_usage usage = pool_usage(s->pool, 0, store_n_partitions(c->wal_node->store));

    return has_moved(s->used_bytes, usage.bytes, pool_uses_tier(s->pool) ? 0 : s->own.max_bytes) ||
           has_moved(s->used_items, usage.items, s->own.max_items);
}

/* ---- the message ----------------------------------------------------------------------------- */

static void send_own(struct cluster *c, struct pool_reports *s, uint64_t now_ms)
{
    const struct level_report *own = &s->own;
    char at[REPORT_BYTES_MAX];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, RECONCILE_LEVELS);
    pack_u8(&p, LEVELS_VERSION);
    pack_u8(&p, (uint8_t)s->pool->index);
    pack_u32(&p, own->pools);
    pack_u8(&p, (uint8_t)own->evicts);
    pack_u8(&p, own->has_tier ? FLAG_HAS_TIER : 0);
    pack_u64(&p, (uint64_t)own->max_bytes);
    pack_u64(&p, (uint64_t)own->max_items);
    pack_u64(&p, own->restore_stamp);
    pack_u16(&p, (uint16_t)own->n_groups);
    for (uint32_t i = 0; i < own->n_groups; i++) {
        pack_u64(&p, (uint64_t)own->groups[i].levels.bytes);
        pack_u64(&p, (uint64_t)own->groups[i].levels.items);
        pack_u64(&p, (uint64_t)own->groups[i].levels.fitting_items);
        pack_u64(&p, own->groups[i].applied);
        pack_u64(&p, (uint64_t)own->groups[i].used_bytes);
        pack_u64(&p, (uint64_t)own->groups[i].used_items);
        pack_u64(&p, own->groups[i].sample_index);
        pack_u64(&p, own->groups[i].sample_term);
        pack_u64(&p, (uint64_t)own->groups[i].sample_bytes);
    }
    const struct loom_slice message = packed(&p);

    /* A new connection restarts the cadence of the gossip, and that peer has no report yet. */
    if (!cadence_note(&s->cadence, &message, 1, now_ms) &&
        now_ms >= c->membership->gossip.frequent_until_ms && now_ms < s->repeat_ms)
        return;
    s->repeat_ms = cadence_next_ms(c, now_ms, MIN(cadence_idle_ms(c), INTERVAL_MAX_MS));
    peers_send_control_all(c, LINK_RECONCILE, message);
}

static int64_t unpack_level(struct unpack *u)
{
    uint64_t level = unpack_u64(u);

    return level < LEVEL_NONE ? (int64_t)level : LEVEL_NONE;
}

/* unpack_size() limits a size, so that sums over all groups cannot overflow. */
static int64_t unpack_size(struct unpack *u)
{
    return (int64_t)(unpack_u64(u) & ((1ull << 50) - 1));
}

/* keep_lossless() stops this node from evicting a database that has the policy none on a peer. */
static void keep_lossless(struct cluster *c, uint64_t now_ms)
{
    struct level_reports *all = c->membership->level_reports;
    struct store *store = c->wal_node->store;
    uint32_t pools = 0, dbs = 0;

    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (now_ms <= all->lossless[i].time_ms + KEPT_MS) pools |= all->lossless[i].pools;
    POOLS_EACH (db, pools >> 1)
        if (evicts_of(store_pool(store, (uint8_t)db)) != EVICTS_NOTHING) dbs |= 1u << db;
    if (dbs == all->kept_dbs) return;
    store_keep_dbs(store, dbs);
    POOLS_EACH (db, dbs & ~all->kept_dbs)
        LOG_WARN("cluster", "eviction suspended: database %u has the policy none on another node",
                 db);
    POOLS_EACH (db, all->kept_dbs & ~dbs)
        LOG_INFO("cluster",
                 "eviction is no longer suspended: database %u follows this node's settings", db);
    all->kept_dbs = dbs;
}

static void note_lossless(struct cluster *c, const struct peer *peer, uint32_t pool,
                          const struct level_report *head)
{
    uint32_t *pools = &c->membership->level_reports->lossless[peer->index].pools;

    *pools &= head->pools & ~(1u << pool);
    if (pool != POOL_SHARED && head->evicts == EVICTS_NOTHING) *pools |= 1u << pool;
    c->membership->level_reports->lossless[peer->index].time_ms = head->time_ms;
    keep_lossless(c, head->time_ms);
}

/* compare_copy() updates the overhead of a peer's copy if this node has a sample of the same
 * entry. A copy that only lags therefore never looks larger. */
static void compare_copy(const struct pool *pool, struct group *group, struct group_report *copy)
{
    stall_lock(&group->lock);
    for (const struct size_sample *own = group->sizes.all; own < group->sizes.all + SIZE_SAMPLES;
         own++) {
        if (own->index != copy->sample_index || own->term != copy->sample_term ||
            own->bytes[pool->index] == 0)
            continue;
        copy->overhead_bytes = copy->sample_bytes - own->bytes[pool->index];
        copy->compared_bytes = copy->sample_bytes;
    }
    pthread_mutex_unlock(&group->lock);
}

/* receive_levels() reads a report from its flags on. head has the preceding fields. */
static void receive_levels(struct cluster *c, struct pool_reports *s, const struct peer *peer,
                           struct level_report *head, struct unpack *u)
{
    struct level_report *report = &s->peers[peer->index];

    head->id = peer->id;
    head->groups = report->groups;
    head->has_tier = unpack_u8(u) & FLAG_HAS_TIER;
    head->max_bytes = unpack_level(u);
    head->max_items = unpack_level(u);
    head->restore_stamp = unpack_u64(u);
    uint32_t n = head->n_groups = unpack_u16(u);

    if (u->bad || n > c->wal_node->map.n_groups_max || unpack_left(u) < n * LEVELS_BYTES) return;
    bool is_comparable = head->max_bytes != 0 && !head->has_tier && !s->own.has_tier &&
                         head->pools == s->own.pools && n == s->own.n_groups &&
                         report->id == head->id && report->n_groups == n;

    *report = *head;
    store_merge_restore(c->wal_node->store, head->restore_stamp);
    if (s->pool->index == POOL_SHARED)
        STORE_RELAXED(c->transport->peers[peer->index].memory_limit, memory_limit_of(head));
    for (uint32_t i = 0; i < n; i++) {
        struct group_report *copy = &report->groups[i];

        copy->levels.bytes = unpack_level(u);
        copy->levels.items = unpack_level(u);
        copy->levels.fitting_items = unpack_level(u);
        copy->applied = unpack_u64(u);
        copy->used_bytes = unpack_size(u);
        copy->used_items = unpack_size(u);
        copy->sample_index = unpack_u64(u);
        copy->sample_term = unpack_u64(u);
        copy->sample_bytes = unpack_size(u);
        if (is_comparable && copy->sample_index != 0 && s->own.groups[i].applied != 0)
            compare_copy(s->pool, cluster_group_at(c, group_map_id(&c->wal_node->map, i)), copy);
        else copy->overhead_bytes = 0;
        report->overhead_bytes += copy->overhead_bytes;
    }
}

void level_report_receive(struct cluster *c, const struct peer *peer, struct unpack *u,
                          uint64_t now_ms)
{
    const struct loom_slice message = slice_of(u->at, unpack_left(u));
    uint32_t version = unpack_u8(u), pool = unpack_u8(u);
    struct level_report head = {.time_ms = now_ms, .pools = unpack_u32(u)};
    uint32_t evicts = unpack_u8(u);
    bool has_valid_pools =
        pool < STORE_POOLS && head.pools >> STORE_POOLS == 0 && (head.pools & 1u << POOL_SHARED);

    if (u->bad || version != LEVELS_VERSION || !has_valid_pools || evicts > EVICTS_ALL) return;
    head.evicts = (enum pool_evicts)evicts;
    note_lossless(c, peer, pool, &head);
    struct pool_reports *s = c->membership->level_reports->of[pool];

    if (s == NULL) return;
    receive_levels(c, s, peer, &head, u);
    /* A repeated report is combined at the next beat, together with this node's own. */
    if (!cadence_note(&s->received[peer->index], &message, 1, now_ms)) return;
    s->changed = true;
    cluster_disturb(c);
}

/* fresh_report() returns a reachable peer's recent report about a pool, or NULL. */
static const struct level_report *fresh_report(const struct pool_reports *s,
                                               const struct peer *peer, uint64_t now_ms)
{
    const struct level_report *report = peer_reachable(peer) ? &s->peers[peer->index] : NULL;

    return report != NULL && report->id == peer->id &&
                   now_ms <= report->time_ms + RECONCILE_FRESH_MS
               ? report
               : NULL;
}

/* ---- shares ---------------------------------------------------------------------------------- */

static void lower_to(int64_t *level, int64_t other)
{
    if (other < *level) *level = other;
}

static bool is_at_least(int64_t limit, int64_t own) { return own != 0 && limit >= own; }

static int64_t positive(int64_t amount) { return amount > 0 ? amount : 0; }

/* outdated_in() returns the amounts by which a node's copy of a group will shrink when the node has
 * caught up. */
static struct levels outdated_in(const struct pool_reports *s, const struct level_report *report,
                                 uint32_t i)
{
    const struct group_report *copy = &report->groups[i];
    const struct newest_copy *newest = &s->newest[i];

    if (copy->applied >= newest->applied) return (struct levels){0};
    return (struct levels){.bytes =
                               positive(copy->used_bytes - copy->overhead_bytes - newest->bytes),
                           .items = positive(copy->used_items - newest->items)};
}

static void note_newest(struct pool_reports *s, struct level_report *report)
{
    if (report->has_tier != s->own.has_tier || report->pools != s->own.pools) return;
    for (uint32_t i = 0; i < report->n_groups; i++) {
        const struct group_report *copy = &report->groups[i];

        if (copy->applied > s->newest[i].applied)
            s->newest[i] = (struct newest_copy){
                copy->applied, copy->used_bytes - copy->overhead_bytes, copy->used_items};
    }
}

static void sum_outdated(struct pool_reports *s, struct level_report *report)
{
    report->outdated = (struct levels){0};
    for (uint32_t i = 0; i < report->n_groups; i++) {
        struct levels outdated = outdated_in(s, report, i);

        report->outdated.bytes += outdated.bytes;
        report->outdated.items += outdated.items;
    }
}

static void each_report(struct cluster *c, struct pool_reports *s, uint64_t now_ms,
                        void (*visit)(struct pool_reports *s, struct level_report *report))
{
    visit(s, &s->own);
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        if (fresh_report(s, &c->transport->peers[i], now_ms) != NULL) visit(s, &s->peers[i]);
}

static void raise_by(int64_t *level, int64_t amount, int64_t limit)
{
    if (*level < limit) *level += amount < limit - *level ? amount : limit - *level;
}

/* current_levels() returns a node's levels for a group, plus the space that its other groups will
 * release. Nothing must be evicted for keys that the node holds only because it lags. */
static struct levels current_levels(const struct pool_reports *s, const struct level_report *report,
                                    uint32_t ordinal)
{
    struct levels levels = report->groups[ordinal].levels, here = outdated_in(s, report, ordinal);

    raise_by(&levels.bytes, report->outdated.bytes - here.bytes, graced_bytes(report));
    raise_by(&levels.items, report->outdated.items - here.items, graced_items(report));
    raise_by(&levels.fitting_items, report->outdated.items - here.items, LEVEL_NONE);
    return levels;
}

/* level_for_leader() restates a member's level in the bytes of the leader's copy. The overhead is
 * assumed to shrink with the keys, but not to grow with them. An error thus evicts too little, and
 * the next comparison corrects it. */
static int64_t level_for_leader(const struct group_report *copy, int64_t level)
{
    if (copy->overhead_bytes <= 0 || level == LEVEL_NONE) return level;
    if (level >= copy->compared_bytes) return level - copy->overhead_bytes;
    return level - scaled(copy->overhead_bytes, level, copy->compared_bytes);
}

/* apply_report() lowers a group's share to a member's levels. Sizes in bytes are comparable only
 * between nodes without a storage backend. If this node holds all groups, a member with at least
 * as much space has more keys only while it lags. This node's own figures are then more recent. */
static void apply_report(const struct pool_reports *s, const struct level_report *report,
                         const struct group *group, bool holds_all, struct levels *share)
{
    const struct level_report *own = &s->own;
    uint32_t ordinal = group_map_ordinal(&group->wal_node->map, group->index);
    bool lacks_grace = RESTORE_PHASE(own->restore_stamp) == RESTORE_LOADED &&
                       RESTORE_PHASE(report->restore_stamp) != RESTORE_LOADED;

    if (ordinal >= report->n_groups || lacks_grace) return;
    struct levels levels = current_levels(s, report, ordinal);
    int64_t space = report->max_bytes;

    if (pool_evicts(s->pool)) {
        levels.bytes = level_for_leader(&report->groups[ordinal], levels.bytes);
        space -= positive(report->overhead_bytes);
    }
    if (own->has_tier || report->has_tier) lower_to(&share->fitting_items, levels.fitting_items);
    else if (!holds_all || !is_at_least(space, own->max_bytes))
        lower_to(&share->bytes, levels.bytes);
    if (!holds_all || !is_at_least(report->max_items, own->max_items))
        lower_to(&share->items, levels.items);
}

/* own_levels() returns the levels that this node imposes on a group. It imposes none if the group
 * is the only one or if the policy never evicts. The store's own check is exact in these cases. */
static struct levels own_levels(const struct pool_reports *s, uint32_t ordinal)
{
    const struct level_report *own = &s->own;

    if (own->n_groups == 1 || ordinal >= own->n_groups || own->evicts == EVICTS_NOTHING)
        return no_levels;
    struct levels levels = current_levels(s, own, ordinal);

    if (!own->has_tier) levels.fitting_items = LEVEL_NONE;
    return levels;
}

/* is_binding() returns false if this node would evict keys for a member that the member itself
 * would keep. A member may get a new policy, and a lower limit with it, before this node does. */
static bool is_binding(const struct pool_reports *s, const struct level_report *report)
{
    return report->evicts >= s->own.evicts &&
           (s->pool->index != POOL_SHARED || report->pools == s->own.pools);
}

static void update_share(struct cluster *c, const struct pool_reports *s, struct group *group,
                         bool holds_all, uint64_t now_ms)
{
    bool is_shared = s->pool->index == POOL_SHARED;
    uint32_t ordinal = group_map_ordinal(&c->wal_node->map, group->index);
    struct levels levels = own_levels(s, ordinal);
    struct raft_config config = {0};

    stall_lock(&group->lock);
    if (group->raft != NULL) raft_config_latest(group->raft, &config);
    for (uint32_t i = 0; i < config.n; i++) {
        const struct level_report *report =
            fresh_report(s, peer_of_id(c, config.members[i].id), now_ms);

        /* A new member that is too small for restored keys stops (install_receive.c). */
        if (report != NULL && RESTORE_PHASE(s->own.restore_stamp) == RESTORE_LOADED &&
            config.members[i].role != RAFT_VOTER && !peer_of_id(c, report->id)->labels.is_reader)
            continue;
        if (report != NULL && is_binding(s, report))
            apply_report(s, report, group, holds_all, &levels);
    }
    group->share.of[s->pool->index].levels = levels;
    group->share.of[s->pool->index].evicts = s->own.evicts;
    group->share.of[s->pool->index].has_grace =
        RESTORE_PHASE(s->own.restore_stamp) == RESTORE_LOADED;
    group->share.limited &= s->own.pools & ~s->pool->bit;
    if (memcmp(&levels, &no_levels, sizeof levels) != 0) group->share.limited |= s->pool->bit;
    if (is_shared) group->share.pools = s->own.pools;
    group->share.is_one_of_many = wal_node_n_groups(c->wal_node) > 1;
    bool trims = member_leads(group) && share_needs_trim(group);

    pthread_mutex_unlock(&group->lock);
    if (trims) housekeeping_trim(c->queue, group);
}

static bool holds_group(const struct group *group)
{
    return group->member != NULL && LOAD_RELAXED(group->member->voters.belongs);
}

/* estimate_bytes() estimates the size of all keys of a pool from the sparsest group that this
 * node leads. The others may be denser only because of a hash tag or an unsharded database. */
static double estimate_bytes(struct cluster *c, const struct pool *pool)
{
    double least = -1;

    DATA_GROUPS_EACH (i, c->wal_node) {
        struct group *group = cluster_group_at(c, i);

        if (group->member == NULL || !member_leads(group)) continue;
        stall_lock(&group->lock);
        uint32_t first = group->first_partition, n = group->n_partitions;

        pthread_mutex_unlock(&group->lock);
        double density = n > 0 ? (double)pool_usage(pool, first, n).bytes / n : -1;

        if (least < 0 || (density >= 0 && density < least)) least = density;
    }
    return least * c->wal_node->map.n_partitions;
}

static bool is_placed_on(struct cluster *c, uint32_t group, uint64_t node)
{
    const uint64_t *ids;
    uint32_t n = reconciler_placement(c, group, &ids);

    for (uint32_t i = 0; i < n; i++)
        if (ids[i] == node) return true;
    return false;
}

/* restored_keys_fit() returns true if a peer has space in one pool for the groups that it holds and
 * for those that it will get. */
static bool restored_keys_fit(struct cluster *c, const struct pool_reports *s,
                              const struct peer *peer, uint64_t now_ms)
{
    const struct level_report *report = &s->peers[peer->index];
    const struct store *store = s->pool->store;
    int64_t bytes = 0, items = 0, limit = memory_limit_of(report);

    for (uint32_t i = 0; i < report->n_groups; i++) {
        bool gets =
            peer->labels.is_reader || is_placed_on(c, group_map_id(&c->wal_node->map, i), peer->id);

        bytes += gets ? s->newest[i].bytes : report->groups[i].used_bytes;
        items += gets ? s->newest[i].items : report->groups[i].used_items;
    }
    if (s->own.has_tier && s->used_items > 0)
        bytes += scaled((int64_t)store_tier(store)->stored_bytes(store),
                        items < s->used_items ? items : s->used_items, s->used_items);
    if ((limit == 0 || bytes - limit <= limit / RESTORE_GRACE_PARTS) &&
        (report->max_items == 0 || items <= graced_items(report)))
        return true;
    if (now_ms < c->membership->level_reports->next_warning_ms) return false;
    char name[40] = "the shared limit";

    if (s->pool->index != POOL_SHARED)
        snprintf(name, sizeof name, "the limit of database %u", s->pool->index - 1);
    c->membership->level_reports->next_warning_ms = now_ms + FIT_WARNING_MS;
    LOG_WARN("cluster",
             "node too small for the restored keys: %s needs %" PRId64 " MiB of memory for %" PRId64
             " keys under %s. Raise its limits, or accept evictions with LOOM.RESTORING OFF",
             peer->name, (bytes >> 20) + 1, items, name);
    return false;
}

static enum plan_fit fit_after_restore(struct cluster *c, const struct peer *peer, uint64_t now_ms)
{
    const struct level_report *shared =
        fresh_report(c->membership->level_reports->of[POOL_SHARED], peer, now_ms);

    POOLS_EACH (i, store_pools(c->wal_node->store) & shared->pools) {
        const struct pool_reports *s = c->membership->level_reports->of[i];

        if (s == NULL || s->combined_ms == 0 || fresh_report(s, peer, now_ms) == NULL)
            return PLAN_FIT_UNKNOWN;
        if (!restored_keys_fit(c, s, peer, now_ms)) return PLAN_FIT_TOO_SMALL;
    }
    return PLAN_FIT_ENOUGH;
}

enum plan_fit level_report_fit(struct cluster *c, const struct peer *peer, bool is_reader,
                               uint64_t now_ms)
{
    bool is_restored = store_restore_phase(c->wal_node->store) != RESTORE_OFF;

    if (!is_reader && !is_restored) return PLAN_FIT_ENOUGH;
    if (fresh_report(c->membership->level_reports->of[POOL_SHARED], peer, now_ms) == NULL)
        return PLAN_FIT_UNKNOWN;
    if (is_restored) return fit_after_restore(c, peer, now_ms);
    POOLS_EACH (i, store_pools(c->wal_node->store)) {
        const struct pool_reports *s = c->membership->level_reports->of[i];
        const struct level_report *report = s != NULL ? fresh_report(s, peer, now_ms) : NULL;

        if (report != NULL && memory_limit_of(report) != 0 &&
            estimate_bytes(c, s->pool) > CLUSTER_READER_MARGIN * (double)report->max_bytes)
            return PLAN_FIT_TOO_SMALL;
    }
    return PLAN_FIT_ENOUGH;
}

/* keeps_group() also asks the ring, because a node may learn only seconds later that it was removed
 * from a group. Its copy does not grow during that time. */
static bool keeps_group(struct cluster *c, uint32_t group)
{
    return is_placed_on(c, group, c->wal_node->self) && holds_group(cluster_group_at(c, group));
}

static void update_shares(struct cluster *c, struct pool_reports *s, uint64_t now_ms)
{
    bool holds_all = true;

    memset(s->newest, 0, sizeof s->newest);
    each_report(c, s, now_ms, note_newest);
    each_report(c, s, now_ms, sum_outdated);
    DATA_GROUPS_EACH (i, c->wal_node)
        if (wal_node_n_groups(c->wal_node) > 1 && cluster_has_group(c, i))
            holds_all &= keeps_group(c, i);
    DATA_GROUPS_EACH (i, c->wal_node)
        if (holds_group(cluster_group_at(c, i)))
            update_share(c, s, cluster_group_at(c, i), holds_all, now_ms);
    s->changed = false;
    s->combined_ms = now_ms;
}

/* tick_pool() does the work that is due for one pool, and returns the time of the next. */
static uint64_t tick_pool(struct cluster *c, struct pool_reports *s, uint64_t heartbeat_ms,
                          uint64_t now_ms)
{
    uint64_t pause_ms = PAUSE_MS(wal_node_n_groups(c->wal_node));
    uint64_t due_ms = own_is_outdated(c, s) ? s->own.time_ms + pause_ms
                                            : cadence_next_ms(c, s->own.time_ms, heartbeat_ms);

    if (now_ms >= due_ms || s->own.time_ms == 0) {
        compute_own(c, s, now_ms);
        send_own(c, s, now_ms);
        s->changed = true;
        due_ms = cadence_next_ms(c, now_ms, heartbeat_ms);
    }
    if (s->changed && now_ms >= s->combined_ms + pause_ms) update_shares(c, s, now_ms);
    return s->changed && s->combined_ms + pause_ms < due_ms ? s->combined_ms + pause_ms : due_ms;
}

uint64_t level_reports_tick(struct cluster *c, uint64_t now_ms)
{
    uint64_t heartbeat_ms = c->settings.heartbeat_ms;

    if (heartbeat_ms > INTERVAL_MAX_MS) heartbeat_ms = INTERVAL_MAX_MS;
    uint64_t next_ms = now_ms + heartbeat_ms;

    keep_lossless(c, now_ms);
    if (!cluster_belongs(c)) return next_ms;
    int64_t n_items = 0;

    POOLS_EACH (i, store_pools(c->wal_node->store)) {
        struct pool_reports *s = reports_of(c, i);
        uint64_t due_ms = s != NULL ? tick_pool(c, s, heartbeat_ms, now_ms) : next_ms;

        if (due_ms < next_ms) next_ms = due_ms;
        for (uint32_t k = 0; s != NULL && k < s->own.n_groups; k++) n_items += s->newest[k].items;
    }
    awaited_keys_tick(c, now_ms);
    STORE_RELAXED(store_extensions(c->wal_node->store)->cluster_items, n_items);
    return next_ms;
}
