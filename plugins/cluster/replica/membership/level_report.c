/* This file computes, sends and combines the level reports (see level_report.h). */
#include "plugins/cluster/replica/membership/level_report.h"

#include <stdlib.h>

#include "core/base/mem.h"
#include "core/store/tier.h"
#include "plugins/cluster/replica/membership/reconciler.h"
#include "plugins/cluster/replica/placement/level.h"
#include "plugins/wal/replica/group/housekeeping.h"
#include "plugins/wal/replica/group/share.h"

#define FLAG_HAS_TIER 1u
#define LEVELS_BYTES 24u
#define REPORT_BYTES_MAX (20u + REPLICA_GROUPS_MAX * LEVELS_BYTES)
/* A report is sent early when the usage has changed by 1/8 of its distance from the limit, and by
 * at least 1/1024 of the limit. */
#define DISTANCE_PARTS 8
#define LIMIT_PARTS 1024
/* Reports must not expire between two heartbeats, however far apart these are. */
#define INTERVAL_MAX_MS (RECONCILE_FRESH_MS / 5u)
/* Reports are at least 2 ms apart, and 1 ms more for every 16 groups. */
#define PAUSE_MS(n_groups) (2u + (n_groups) / 16u)

_Static_assert(REPLICA_GROUPS_MAX <= LEVEL_GROUPS_MAX, "level_compute() must accept all groups");

struct level_report {
    uint64_t id;      /* Id of the node, or 0 if there is no report. */
    uint64_t time_ms; /* Time at which the report was computed or received. */
    bool has_tier;
    int64_t max_bytes, max_items;
    struct levels *groups;
};

struct level_reports {
    struct level_report own, peers[CLUSTER_NODES_MAX];
    int64_t used_bytes, used_items; /* The node's usage when `own` was computed. */
    bool changed;                   /* True if a report has arrived since the shares were set. */
    uint64_t combined_ms;           /* Time at which the shares were set. */
    /* This node's levels from the last time that each group had a leader. */
    struct levels when_led[REPLICA_GROUPS_MAX];
    struct levels all[]; /* Storage for the `groups` of all reports. */
};

static const struct levels no_levels = {LEVEL_NONE, LEVEL_NONE, LEVEL_NONE};

int level_reports_open(struct cluster *c, struct error *error)
{
    size_t n = c->replica->n_groups;
    struct level_reports *s = c->level_reports =
        mem_zalloc(MEM_OTHER, sizeof *s + (CLUSTER_NODES_MAX + 1) * n * sizeof s->all[0]);

    if (s == NULL) return error_set(error, LOOM_E_NOMEM, "cannot open the cluster: out of memory");
    s->own.groups = s->all;
    for (size_t i = 0; i < CLUSTER_NODES_MAX; i++) s->peers[i].groups = s->all + (i + 1) * n;
    return 0;
}

void level_reports_close(struct cluster *c) { mem_free(MEM_OTHER, c->level_reports); }

/* ---- this node's levels ---------------------------------------------------------------------- */

/* scaled() returns size * part / whole, for 0 <= part <= whole. */
static int64_t scaled(int64_t size, int64_t part, int64_t whole)
{
    return part == whole ? size : (int64_t)((double)size * (double)part / (double)whole);
}

/* measure_group() assumes that keys with and without a TTL have the same average size. An error in
 * this estimate shrinks as keys are evicted. */
static void measure_group(const struct group *group, struct level_load *ret_bytes,
                          struct level_load *ret_items)
{
    *ret_bytes = *ret_items = (struct level_load){0};
    for (uint32_t i = 0; i < group->n_partitions; i++) {
        const struct partition *p =
            store_partition(group->replica->store, group->first_partition + i);
        int64_t bytes = METRIC_READ(p->bytes.used), items = METRIC_READ(p->items.used);
        int64_t n_expiring = (int64_t)METRIC_READ(p->stats.n_expiring), n_fixed = items;

        if (METRIC_READ(p->evicts) == EVICTS_ALL) n_fixed = 0;
        if (METRIC_READ(p->evicts) == EVICTS_EXPIRING)
            n_fixed = n_expiring < items ? items - n_expiring : 0;
        ret_bytes->used += bytes;
        ret_bytes->fixed += scaled(bytes, n_fixed, items);
        ret_items->used += items;
        ret_items->fixed += n_fixed;
    }
}

/* compute_fitting() sets the fitting_items of this node's report. With a storage backend, they make
 * the groups give up the tier's surplus. Otherwise they restate the levels in bytes. Evicting cold
 * keys frees little memory, so a node that has a backend restates them only to refuse writes. */
static void compute_fitting(const struct cluster *c, const struct level_load *bytes,
                            const struct level_load *items, int64_t used_items)
{
    const struct store *store = c->replica->store;
    const struct level_report *own = &c->level_reports->own;
    bool evicts_cold = own->has_tier && store_evicts(store);
    int64_t surplus = evicts_cold ? tier_surplus_items(store) : 0, levels[REPLICA_GROUPS_MAX];
    int64_t limit = surplus < used_items ? used_items - surplus : 1;

    level_compute(items, c->replica->n_groups, surplus > 0 ? limit : 0, levels);
    for (uint32_t i = 0; i < c->replica->n_groups; i++) {
        struct levels *group = &own->groups[i];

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

static bool limits_changed(const struct cluster *c)
{
    const struct level_report *own = &c->level_reports->own;

    return (int64_t)store_max_memory(c->replica->store) != own->max_bytes ||
           (int64_t)store_max_items(c->replica->store) != own->max_items;
}

static void compute_own(struct cluster *c, uint64_t now_ms)
{
    struct level_reports *s = c->level_reports;
    struct level_report *own = &s->own;
    const struct store *store = c->replica->store;
    struct level_load bytes[REPLICA_GROUPS_MAX], items[REPLICA_GROUPS_MAX];
    int64_t levels[REPLICA_GROUPS_MAX];
    uint32_t n = c->replica->n_groups;
    bool frozen[REPLICA_GROUPS_MAX], has_new_limits = limits_changed(c);

    own->time_ms = now_ms;
    own->has_tier = store_has_tier(store);
    own->max_bytes = (int64_t)store_max_memory(store);
    own->max_items = (int64_t)store_max_items(store);
    s->used_bytes = s->used_items = 0;
    for (uint32_t i = 0; i < n; i++) {
        measure_group(cluster_group_at(c, i), &bytes[i], &items[i]);
        s->used_bytes += bytes[i].used;
        s->used_items += items[i].used;
        frozen[i] = !has_new_limits && !cluster_is_led(c, i);
        if (!frozen[i]) continue;
        freeze_load(&bytes[i], s->when_led[i].bytes);
        freeze_load(&items[i], s->when_led[i].items);
    }
    level_compute(bytes, n, tier_handles_limit(store) ? 0 : own->max_bytes, levels);
    for (uint32_t i = 0; i < n; i++) own->groups[i].bytes = levels[i];
    level_compute(items, n, own->max_items, levels);
    for (uint32_t i = 0; i < n; i++) own->groups[i].items = levels[i];
    compute_fitting(c, bytes, items, s->used_items);
    for (uint32_t i = 0; i < n; i++)
        if (!frozen[i]) s->when_led[i] = own->groups[i];
}

static bool has_moved(int64_t was, int64_t is, int64_t limit)
{
    int64_t change = llabs(is - was);

    return limit != 0 && change > limit / LIMIT_PARTS &&
           change > llabs(limit - was) / DISTANCE_PARTS;
}

/* own_is_outdated() returns true if the next report should not wait for the heartbeat. */
static bool own_is_outdated(const struct cluster *c)
{
    const struct level_reports *s = c->level_reports;
    const struct store *store = c->replica->store;
    int64_t bytes = 0, items = 0;

    if (limits_changed(c)) return true;
    /* The level of a single group is the limit, whatever its size. */
    if (c->replica->n_groups == 1) return false;
    for (uint32_t i = 0, n = store_n_partitions(store); i < n; i++) {
        const struct partition *p = store_partition(store, i);

        bytes += METRIC_READ(p->bytes.used);
        items += METRIC_READ(p->items.used);
    }
    return has_moved(s->used_bytes, bytes, tier_handles_limit(store) ? 0 : s->own.max_bytes) ||
           has_moved(s->used_items, items, s->own.max_items);
}

/* ---- the message ----------------------------------------------------------------------------- */

static void send_own(struct cluster *c)
{
    const struct level_report *own = &c->level_reports->own;
    char at[REPORT_BYTES_MAX];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, RECONCILE_LEVELS);
    pack_u8(&p, own->has_tier ? FLAG_HAS_TIER : 0);
    pack_u64(&p, (uint64_t)own->max_bytes);
    pack_u64(&p, (uint64_t)own->max_items);
    pack_u16(&p, (uint16_t)c->replica->n_groups);
    for (uint32_t i = 0; i < c->replica->n_groups; i++) {
        pack_u64(&p, (uint64_t)own->groups[i].bytes);
        pack_u64(&p, (uint64_t)own->groups[i].items);
        pack_u64(&p, (uint64_t)own->groups[i].fitting_items);
    }
    peers_send_control_all(c, LINK_RECONCILE, packed(&p));
}

static int64_t unpack_level(struct unpack *u)
{
    uint64_t level = unpack_u64(u);

    return level < LEVEL_NONE ? (int64_t)level : LEVEL_NONE;
}

void level_report_receive(struct cluster *c, const struct peer *peer, struct unpack *u,
                          uint64_t now_ms)
{
    struct level_report *report = &c->level_reports->peers[peer->index];
    bool has_tier = unpack_u8(u) & FLAG_HAS_TIER;
    int64_t max_bytes = unpack_level(u), max_items = unpack_level(u);
    uint32_t n = unpack_u16(u);

    if (u->bad || n != c->replica->n_groups || unpack_left(u) < n * LEVELS_BYTES) return;
    *report =
        (struct level_report){peer->id, now_ms, has_tier, max_bytes, max_items, report->groups};
    for (uint32_t i = 0; i < n; i++) {
        report->groups[i].bytes = unpack_level(u);
        report->groups[i].items = unpack_level(u);
        report->groups[i].fitting_items = unpack_level(u);
    }
    c->level_reports->changed = true;
}

/* ---- shares ---------------------------------------------------------------------------------- */

static void lower_to(int64_t *level, int64_t other)
{
    if (other < *level) *level = other;
}

static bool is_at_least(int64_t limit, int64_t own) { return own != 0 && limit >= own; }

/* apply_report() lowers a group's share to a member's levels. Sizes in bytes are comparable only
 * between nodes without a storage backend. If this node holds all groups, a member with at least
 * the same limit cannot be fuller. This node's own figures are then more recent. */
static void apply_report(const struct level_report *own, const struct level_report *report,
                         uint32_t group, bool holds_all, struct levels *share)
{
    const struct levels *levels = &report->groups[group];

    if (own->has_tier || report->has_tier) lower_to(&share->fitting_items, levels->fitting_items);
    else if (!holds_all || !is_at_least(report->max_bytes, own->max_bytes))
        lower_to(&share->bytes, levels->bytes);
    if (!holds_all || !is_at_least(report->max_items, own->max_items))
        lower_to(&share->items, levels->items);
}

/* own_levels() returns the levels that this node imposes on a group. It imposes none if the group
 * is the only one or if the policy never evicts. The store's own check is exact in these cases. */
static struct levels own_levels(const struct cluster *c, uint32_t group)
{
    const struct level_report *own = &c->level_reports->own;
    struct levels levels = own->groups[group];

    if (c->replica->n_groups == 1 ||
        METRIC_READ(store_partition(c->replica->store, 0)->evicts) == EVICTS_NOTHING)
        return no_levels;
    if (!own->has_tier) levels.fitting_items = LEVEL_NONE;
    return levels;
}

static void update_share(struct cluster *c, struct group *group, bool holds_all, uint64_t now_ms)
{
    const struct level_reports *s = c->level_reports;
    struct levels levels = own_levels(c, group->index);
    struct raft_config config = {0};

    stall_lock(&group->lock);
    if (group->raft != NULL) raft_config_latest(group->raft, &config);
    for (uint32_t i = 0; i < config.n; i++) {
        const struct peer *peer = peer_of_id(c, config.members[i].id);

        if (!peer_reachable(peer)) continue;
        const struct level_report *report = &s->peers[peer->index];

        if (report->id == peer->id && now_ms <= report->time_ms + RECONCILE_FRESH_MS)
            apply_report(&s->own, report, group->index, holds_all, &levels);
    }
    group->share.levels = levels;
    group->share.is_limited = memcmp(&levels, &no_levels, sizeof levels) != 0;
    group->share.is_one_of_many = c->replica->n_groups > 1;
    bool trims = member_leads(group) && share_needs_trim(group);

    pthread_mutex_unlock(&group->lock);
    if (trims) housekeeping_trim(c->queue, group, c->queue->now_ms);
}

static bool holds_group(const struct group *group)
{
    return group->member != NULL && METRIC_READ(group->member->voters.belongs);
}

/* keeps_group() also asks the ring, because a node may learn only seconds later that it was removed
 * from a group. Its copy does not grow during that time. */
static bool keeps_group(struct cluster *c, uint32_t group)
{
    const uint64_t *ids;
    uint32_t n = reconciler_placement(c, group, &ids);

    for (uint32_t i = 0; i < n; i++)
        if (ids[i] == c->replica->self) return holds_group(cluster_group_at(c, group));
    return false;
}

static void update_shares(struct cluster *c, uint64_t now_ms)
{
    bool holds_all = true;

    for (uint32_t i = 0; c->replica->n_groups > 1 && i < c->replica->n_groups; i++)
        holds_all &= keeps_group(c, i);
    for (uint32_t i = 0; i < c->replica->n_groups; i++)
        if (holds_group(cluster_group_at(c, i)))
            update_share(c, cluster_group_at(c, i), holds_all, now_ms);
    c->level_reports->changed = false;
    c->level_reports->combined_ms = now_ms;
}

uint64_t level_reports_tick(struct cluster *c, uint64_t now_ms)
{
    struct level_reports *s = c->level_reports;
    uint64_t pause_ms = PAUSE_MS(c->replica->n_groups), heartbeat_ms = c->settings.heartbeat_ms;

    if (heartbeat_ms > INTERVAL_MAX_MS) heartbeat_ms = INTERVAL_MAX_MS;
    if (!cluster_belongs(c)) return now_ms + heartbeat_ms;
    uint64_t due_ms = s->own.time_ms + (own_is_outdated(c) ? pause_ms : heartbeat_ms);

    if (now_ms >= due_ms || s->own.time_ms == 0) {
        compute_own(c, now_ms);
        send_own(c);
        s->changed = true;
        due_ms = now_ms + heartbeat_ms;
    }
    if (s->changed && now_ms >= s->combined_ms + pause_ms) update_shares(c, now_ms);
    return s->changed && s->combined_ms + pause_ms < due_ms ? s->combined_ms + pause_ms : due_ms;
}
