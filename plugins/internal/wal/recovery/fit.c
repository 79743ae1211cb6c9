/* This file compares loaded data with the limits (see fit.h). */
#include "plugins/internal/wal/recovery/fit.h"

#include <inttypes.h>

#include "core/base/clock.h"
#include "core/store/logged.h"
#include "core/store/pool.h"

static int64_t mib_for(int64_t bytes) { return (bytes >> 20) + 1; }

static int fit_check_tier(const struct store *store, struct pool_usage used, bool is_over,
                          enum restore_phase grace, struct error *error)
{
    int64_t surplus = store_tier(store)->surplus_items(store);
    int64_t all_bytes = (int64_t)store_tier(store)->stored_bytes(store) + used.bytes;

    /* A running node evicts its cold keys in steps of a tenth, so its backup can have that many. */
    if (!is_over && surplus <= (grace != RESTORE_OFF ? used.items / 8 : 0)) return 0;
    /* Cold keys may use two thirds of the memory, and a backend keeps 1/16 free. */
    return error_set(error, LOOM_E_CONFIG,
                     "the keys need up to %" PRId64
                     " MiB in the storage backend, and up to %" PRId64 " MiB of storage.max_memory",
                     mib_for(all_bytes + all_bytes / 8), mib_for(used.bytes + used.bytes / 2));
}

static int fit_check_pool(const struct pool *pool, enum restore_phase grace, struct error *error)
{
    const struct store *store = pool->store;
    struct pool_usage used = pool_usage(pool, 0, store_n_partitions(store));
    int64_t max = LOAD_RELAXED(pool->max_bytes), max_items = LOAD_RELAXED(pool->max_items);
    bool is_over = max != 0 && used.bytes > max + grace * max / RESTORE_GRACE_PARTS;

    if (max_items != 0 && used.items > max_items + grace * max_items / RESTORE_GRACE_PARTS / 4)
        return error_set(error, LOOM_E_CONFIG,
                         "the keys need storage.max_items = %" PRId64 ", but it is %" PRId64,
                         used.items, max_items);
    if (pool->index == POOL_SHARED && store_has_tier(store))
        return fit_check_tier(store, used, is_over && !pool_uses_tier(pool), grace, error);
    if (!is_over) return 0;
    if (pool->index != POOL_SHARED)
        return error_set(error, LOOM_E_CONFIG,
                         "the keys need database.%u.max_memory = %" PRId64 "MiB, but it is %" PRId64
                         " bytes",
                         pool->index - 1, mib_for(used.bytes), max);
    int64_t node_max = (int64_t)store_max_memory(store);

    return error_set(error, LOOM_E_CONFIG,
                     "the keys need storage.max_memory = %" PRId64 "MiB, but it is %" PRId64
                     " bytes",
                     mib_for(node_max - max + used.bytes), node_max);
}

int fit_check(const struct store *store, enum restore_phase grace, struct error *error)
{
    POOLS_EACH (i, store_pools(store)) {
        const struct pool *pool = store_pool_at(store, i);

        if (pool_evicts(pool) && fit_check_pool(pool, grace, error) != 0) return LOOM_E_CONFIG;
    }
    return 0;
}

void fit_settle(struct store *store)
{
    /* An index that is being resized has two tables. */
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct partition *p = store_partition(store, i);

        partition_apply(p, 0);
        key_index_step(&p->keys, UINT32_MAX);
        partition_unlock(p);
    }
    /* Replay borrows quota. Its unused part would make a store that is just full evict keys. */
    store_set_limits(store, store_max_memory(store), store_max_items(store));
    if (store_has_tier(store)) store_tier(store)->rebalance(store, clock_unix_ms());
}
