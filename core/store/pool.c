/* This file finds pools and reads their figures (see pool.h). limit.c enforces their limits, and
 * store.c moves databases between them. */
#include <stdio.h>

#include "core/store/store_private.h"

uint32_t store_pools(const struct store *store)
{
    return __atomic_load_n(&store->own_pools, __ATOMIC_ACQUIRE) | 1u << POOL_SHARED;
}

struct pool *store_pool_at(const struct store *store, uint32_t index)
{
    return (struct pool *)(uintptr_t)&store->pools[index];
}

struct pool *store_pool(const struct store *store, uint8_t db)
{
    return __atomic_load_n(&store->pool_of[db], __ATOMIC_ACQUIRE);
}

const char *pool_policy(const struct pool *pool, char ret[POOL_POLICY_BYTES])
{
    snprintf(ret, POOL_POLICY_BYTES, "%s%s", LOAD_RELAXED(pool->only_expiring) ? "volatile-" : "",
             __atomic_load_n(&pool->plugin, __ATOMIC_ACQUIRE)->name);
    return ret;
}

struct pool_usage pool_usage(const struct pool *pool, uint32_t first, uint32_t n)
{
    struct pool_usage sum = {0};

    for (uint32_t i = first; i < first + n; i++) {
        const struct pool_part *part = pool_part_at(pool, i);

        sum.bytes += LOAD_RELAXED(part->bytes.used);
        sum.items += LOAD_RELAXED(part->items.used);
        sum.evictions += LOAD_RELAXED(part->evictions);
        sum.oom += LOAD_RELAXED(part->oom);
    }
    return sum;
}

#define ALL_DBS ((1u << STORE_DBS) - 1)

void store_keep_dbs(struct store *store, uint32_t dbs)
{
    __atomic_fetch_or(&store->kept_dbs, dbs, __ATOMIC_RELAXED);
    __atomic_fetch_and(&store->kept_dbs, dbs | ~ALL_DBS, __ATOMIC_RELAXED);
}

void store_keep_db(struct store *store, uint8_t db, bool keeps)
{
    if (keeps) __atomic_fetch_or(&store->kept_dbs, 1u << (STORE_DBS + db), __ATOMIC_RELAXED);
    else __atomic_fetch_and(&store->kept_dbs, ~(1u << (STORE_DBS + db)), __ATOMIC_RELAXED);
}

static uint32_t kept_dbs(const struct store *store)
{
    uint32_t both = LOAD_RELAXED(store->kept_dbs);

    return (both | both >> STORE_DBS) & ALL_DBS;
}

bool store_evicts_from(const struct store *store, uint8_t db, bool has_expiry)
{
    uint8_t evicts = LOAD_RELAXED(pool_part_at(store_pool(store, db), 0)->evicts);

    return !(kept_dbs(store) >> db & 1) && evicts >= (has_expiry ? EVICTS_EXPIRING : EVICTS_ALL);
}

bool entry_is_kept(const struct store *store, const loom_entry *e)
{
    POOLS_EACH (logical, kept_dbs(store))
        if (LOAD_RELAXED(store->db_map[logical]) == loom_entry_db(e)) return true;
    return store_restore_phase(store) == RESTORE_LOADING;
}

int64_t pool_part_kept(const struct pool_part *part, bool only_expiring)
{
    const struct partition *p = part->partition;
    uint64_t n = 0;

    POOLS_EACH (logical, kept_dbs(p->store)) {
        uint8_t db = LOAD_RELAXED(p->store->db_map[logical]);

        if (store_pool(p->store, (uint8_t)logical) == part->pool)
            n += only_expiring ? LOAD_RELAXED(p->db_expiring[db]) : LOAD_RELAXED(p->db_items[db]);
    }
    return (int64_t)n;
}

int64_t pools_free_bytes(const struct store *store)
{
    int64_t sum = 0;

    POOLS_EACH (i, store_pools(store)) sum += LOAD_RELAXED(store->pools[i].free_bytes);
    return sum;
}
