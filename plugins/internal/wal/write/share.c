/* This file keeps a group within its share (see share.h). */
#include "plugins/internal/wal/write/share.h"

#include <stdlib.h>
#include <sys/param.h>

#include "core/store/restore.h"

/* Maximum number of victims for one write. Housekeeping evicts the rest. */
#define WRITE_VICTIMS_MAX 8192u

/* A change of size is notable if it exceeds 1/64 of the share. */
#define NOTABLE_PARTS 64

/* Measuring a group and choosing a victim take time in proportion to the partitions. A group with
 * many partitions therefore does both for several writes at once. When it is full, it evicts one
 * more key or AHEAD_BYTES more per partition than it must, but at most 1/1024 of its share. */
#define AHEAD_BYTES 256
#define AHEAD_PARTS 1024
#define ITEM_BYTES_MIN 16

struct amount {
    int64_t bytes, items;
};

static struct pool *group_pool(const struct group *group, uint32_t index)
{
    return store_pool_at(group->wal_node->store, index);
}

static struct pool_usage group_usage(const struct group *group, uint32_t pool)
{
    return pool_usage(group_pool(group, pool), group->first_partition, group->n_partitions);
}

static uint32_t limited_pools(const struct group *group, const struct group_share *share)
{
    return share->limited != 0 ? share->limited & share_current_pools(group, share) : 0;
}

/* excess_over() returns the amount by which the group exceeds its share of a pool, which may be
 * negative. */
static struct amount excess_over(const struct group *group, const struct group_share *share,
                                 uint32_t pool)
{
    const struct levels *max = &share->of[pool].levels;
    struct pool_usage usage = group_usage(group, pool);

    return (struct amount){usage.bytes - max->bytes,
                           usage.items -
                               (max->items < max->fitting_items ? max->items : max->fitting_items)};
}

/* Eviction resumes at the end of a restore, or with a policy that evicts more keys. The levels that
 * go with that change come only a moment later. */
static bool awaits_levels(const struct group *group, const struct group_share *share, uint32_t pool)
{
    const struct store *store = group->wal_node->store;

    return (!share->of[pool].has_grace && store_restore_phase(store) == RESTORE_LOADED) ||
           share->of[pool].evicts < LOAD_RELAXED(store_partition(store, 0)->parts[pool]->evicts);
}

bool share_needs_trim(const struct group *group)
{
    POOLS_EACH (i, limited_pools(group, &group->share)) {
        if (!pool_evicts(group_pool(group, i))) continue;
        struct amount excess = excess_over(group, &group->share, i);

        if ((excess.bytes > 0 || excess.items > 0) && !awaits_levels(group, &group->share, i))
            return true;
    }
    return false;
}

bool share_note_change(struct group *group)
{
    bool has_changed = false;

    POOLS_EACH (i, limited_pools(group, &group->share)) {
        struct pool_share *share = &group->share.of[i];
        struct pool_usage usage = group_usage(group, i);

        if (llabs(usage.bytes - share->noted_bytes) <= share->levels.bytes / NOTABLE_PARTS &&
            llabs(usage.items - share->noted_items) <= share->levels.items / NOTABLE_PARTS)
            continue;
        share->noted_bytes = usage.bytes;
        share->noted_items = usage.items;
        has_changed = true;
    }
    return has_changed;
}

void share_sample(struct group *group, uint64_t index, uint64_t term)
{
    struct size_samples *sizes = &group->sizes;

    if (sizes->all[sizes->newest].index != index)
        sizes->newest = (sizes->newest + 1) % SIZE_SAMPLES;
    struct size_sample *sample = &sizes->all[sizes->newest];

    *sample = (struct size_sample){.index = index, .term = term};
    POOLS_EACH (i, store_pools(group->wal_node->store))
        sample->bytes[i] = group_usage(group, i).bytes;
}

/* trim_pool() returns false if it ran out of victims. */
static bool trim_pool(struct group *group, uint32_t index, uint64_t n_most)
{
    struct pool *pool = group_pool(group, index);
    struct pool_share *share = &group->open_share.of[index];
    struct amount excess = excess_over(group, &group->open_share, index);
    uint32_t first = group->first_partition, n = group->n_partitions;
    uint64_t now_ms = group->open->start_ms;

    if (excess.bytes <= 0 && excess.items <= 0) {
        /* Half is kept for the growth of tables, which the size of a write omits. */
        if (n > STORE_PARTITIONS_BASE)
            share->spare_bytes =
                MIN(-excess.bytes / ITEM_BYTES_MIN, -excess.items) * ITEM_BYTES_MIN / 2;
        return true;
    }
    if (!pool_evicts(pool)) return false;
    if (awaits_levels(group, &group->open_share, index)) return true;
    if (!pool_evict_from(pool, first, n, excess.bytes, excess.items, n_most, now_ms)) return false;
    if (n <= STORE_PARTITIONS_BASE) return true;
    int64_t bytes = MIN(share->levels.bytes / AHEAD_PARTS, n * AHEAD_BYTES);
    int64_t items = MIN(MIN(share->levels.items, share->levels.fitting_items) / AHEAD_PARTS, n);

    pool_evict_from(pool, first, n, excess.bytes > 0 ? bytes : 0, excess.items > 0 ? items : 0,
                    n_most, now_ms);
    return true;
}

void share_trim(struct group *group, uint64_t n_most)
{
    POOLS_EACH (i, limited_pools(group, &group->open_share)) trim_pool(group, i, n_most);
}

static uint32_t grown_pools(const struct group *group)
{
    const struct store *store = group->wal_node->store;
    uint32_t pools = 0;

    if (store_pools(store) == 1u << POOL_SHARED) return 1u << POOL_SHARED;
    for (uint8_t db = 0; db < STORE_DBS; db++)
        if (group->open->effects.grown_dbs >> store_db(store, db) & 1)
            pools |= store_pool(store, db)->bit;
    return pools;
}

bool share_enforce(struct group *group, uint64_t added_bytes)
{
    if (added_bytes == 0) return true;
    uint32_t grown = grown_pools(group);

    POOLS_EACH (i, grown & limited_pools(group, &group->open_share)) {
        if ((group->open_share.of[i].spare_bytes -= (int64_t)added_bytes) >= 0) continue;
        /* If several pools have grown, it is unknown how much each of them got. */
        bool is_too_large =
            grown == 1u << i && (int64_t)added_bytes > group->open_share.of[i].levels.bytes;

        if (!is_too_large && trim_pool(group, i, WRITE_VICTIMS_MAX)) continue;
        pool_refuse_write(group_pool(group, i));
        return false;
    }
    return true;
}
