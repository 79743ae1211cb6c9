/* This file uses the level reports to tell when the keys that this node awaits will fit.
 *
 * A node awaits keys in two ways. It may have given up its own (check/check_memory.c), or it defers
 * a snapshot (struct deferral). In the second case its data are intact, so it goes on serving its
 * other groups and sending their snapshots. Two full nodes that exchange groups depend on that. */
#include "plugins/internal/cluster/membership/level_report_private.h"

#include <inttypes.h>
#include <sys/param.h>

#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/membership/reconciler.h"

#define SAMPLE_ITEMS_MIN 1000
#define FIT_PARTS 16 /* A member without keys accepts this part more than its limit. */

bool awaited_keys_exist(const struct cluster *c, const struct group *group)
{
    return check_awaits_keys(group) ||
           LOAD_RELAXED(c->now_ms) < c->snapshots->deferrals[group->index].until_ms;
}

/* missing_keys_fit() returns true if the newest copies of the groups fit into a pool. A copy that
 * is small only because it lags proves nothing. */
static bool missing_keys_fit(struct cluster *c, const struct pool_reports *s)
{
    int64_t bytes = 0, max = s != NULL ? s->own.max_bytes : 0;

    if (s == NULL || s->combined_ms == 0) return false;
    for (uint32_t i = 0; i < s->own.n_groups; i++) {
        const struct group *group = cluster_group_at(c, group_map_id(&c->wal_node->map, i));

        if (awaited_keys_exist(c, group) && s->newest[i].applied < MAX(group->oversized_index, 1))
            return false;
        bytes += awaited_keys_exist(c, group) ? s->newest[i].bytes : s->own.groups[i].used_bytes;
    }
    return max == 0 || bytes <= max + max / FIT_PARTS;
}

/* update_fitting() sets the fitting_index of the groups that await their keys, and returns true if
 * these fit. */
static bool update_fitting(struct cluster *c)
{
    struct pool_reports *const *of = c->membership->level_reports->of;
    uint32_t pools = store_pools(c->wal_node->store);
    bool fits = true;

    POOLS_EACH (i, pools) fits &= missing_keys_fit(c, of[i]);
    for (uint32_t k = 0; k < of[POOL_SHARED]->own.n_groups; k++) {
        struct group *group = cluster_group_at(c, group_map_id(&c->wal_node->map, k));
        uint64_t index = 0;

        POOLS_EACH (i, fits ? pools : 0) index = MAX(index, of[i]->newest[k].applied);
        stall_lock(&group->lock);
        if (!fits || group->fitting_index == 0) group->fitting_index = index;
        pthread_mutex_unlock(&group->lock);
    }
    return fits;
}

/* led_bytes() returns the size of the keys that this node needs to hold. It returns 0 if a group
 * has no leader or no whole copy, so that nothing shows how far it can shrink. */
static uint64_t led_bytes(struct cluster *c)
{
    int64_t bytes = 0;

    POOLS_EACH (i, store_pools(c->wal_node->store)) {
        const struct pool_reports *s = c->membership->level_reports->of[i];

        for (uint32_t k = 0; s != NULL && k < s->own.n_groups; k++) {
            uint32_t id = group_map_id(&c->wal_node->map, k);

            if (!cluster_is_led(c, id) || s->newest[k].applied == 0) return 0;
            bytes += s->own.groups[k].used_bytes;
        }
    }
    return (uint64_t)MAX(bytes, 0);
}

/* stop_if_oversized() ends a wait for keys that the leaders cannot evict. They would otherwise
 * refuse writes for as long as this node runs. `bytes` is their size, or 0 if they may fit. */
static void stop_if_oversized(struct cluster *c, uint64_t bytes, uint64_t now_ms)
{
    struct error error;

    if (bytes == 0 || c->membership->oversized_bytes == 0 ||
        bytes < c->membership->oversized_bytes) {
        c->membership->oversized_bytes = bytes;
        c->membership->oversized_ms = now_ms;
    }
    if (now_ms < c->membership->oversized_ms + DEFERRAL_MS) return;
    error_set(&error, LOOM_E_CONFIG,
              "not enough memory to load the data: the leaders cannot evict below %" PRIu64
              " MiB, which exceeds this node's limit. Raise the memory of its container, or "
              "server.process_memory_max",
              (bytes >> 20) + 1);
    wal_node_broken(c->wal_node, &error);
}

/* key_bytes_in() returns the memory per key in the newest copy of a group, or 0. */
static uint64_t key_bytes_in(const struct cluster *c, uint32_t ordinal)
{
    int64_t bytes = 0, items = 0;

    POOLS_EACH (i, store_pools(c->wal_node->store)) {
        const struct pool_reports *s = c->membership->level_reports->of[i];

        if (s == NULL || ordinal >= s->own.n_groups) continue;
        bytes += s->newest[ordinal].bytes;
        items += s->newest[ordinal].items;
    }
    /* The empty tables would dominate the size of a few keys. */
    return items >= SAMPLE_ITEMS_MIN && bytes > 0 ? (uint64_t)(bytes / items) : 0;
}

/* update_deferrals() ends each wait that is over or useless, and returns true if one goes on. */
static bool update_deferrals(struct cluster *c, uint64_t now_ms)
{
    const struct store *store = c->wal_node->store;
    bool evicts = false, is_waiting = false;

    POOLS_EACH (i, store_pools(store))
        evicts |= evicts_of(store_pool_at(store, i)) != EVICTS_NOTHING;
    DATA_GROUPS_EACH (i, c->wal_node) {
        struct deferral *deferral = &c->snapshots->deferrals[i];

        deferral->key_bytes = key_bytes_in(c, group_map_ordinal(&c->wal_node->map, i));
        if (deferral->until_ms == 0) continue;
        if (deferral->applied != LOAD_RELAXED(cluster_group_at(c, i)->applied) ||
            now_ms > deferral->until_ms + DEFERRAL_MS)
            deferral->until_ms = 0;
        else if (!evicts) deferral->until_ms = MIN(deferral->until_ms, now_ms);
        is_waiting |= now_ms < deferral->until_ms;
    }
    return is_waiting && c->membership->level_reports->of[POOL_SHARED] != NULL;
}

void awaited_keys_tick(struct cluster *c, uint64_t now_ms)
{
    bool lacks_keys = wal_node_lacks_keys(c->wal_node);
    bool defers = update_deferrals(c, now_ms);
    bool is_oversized = (defers || lacks_keys) && !update_fitting(c);

    /* A deferral has a time limit of its own. */
    stop_if_oversized(c, lacks_keys && is_oversized ? led_bytes(c) : 0, now_ms);
}
