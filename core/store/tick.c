/* This file runs the periodic maintenance of a partition (see store_tick() in store.h). */
#include "core/base/clock.h"
#include "core/store/element_expiry.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

/* One tick frees this many allocations of dropped objects. The server's threads free the rest. */
#define RECLAIM_BUDGET 16

/* remove_due() removes expired keys and elements, and returns the number of keys. */
static uint64_t remove_due(struct partition *p, uint32_t budget_us)
{
    uint64_t n = p->frozen ? 0 : partition_expired(p, budget_us);

    if (element_expiry_tick(p, budget_us)) STORE_RELAXED(p->expire_behind, true);
    return n;
}

/* partition_record_lock_time() records how long periodic maintenance has held the lock since
 * start_ns. */
static void partition_record_lock_time(struct partition *p, uint64_t start_ns)
{
    uint64_t held_ns = clock_monotonic_ns() - start_ns;

    if (held_ns > p->stats.lock_max_ns) STORE_RELAXED(p->stats.lock_max_ns, held_ns);
}

void store_expire(struct store *store, uint32_t partition, uint64_t now_ms, uint32_t budget_us)
{
    struct partition *p = &store->partitions[partition];

    if (!partition_lock_or_skip(p, now_ms)) return;
    uint64_t start_ns = clock_monotonic_ns();

    remove_due(p, budget_us);
    partition_record_lock_time(p, start_ns);
    partition_unlock(p);
}

uint64_t store_tick(struct store *store, uint32_t partition, uint64_t now_ms, uint32_t budget_us)
{
    struct partition *p = &store->partitions[partition];
    uint64_t removed = 0;

    if (!partition_lock_or_skip(p, now_ms)) return 0;
    uint64_t start_ns = clock_monotonic_ns();
    STORE_RELAXED(p->compaction.has_oversized_index, key_index_step(&p->keys, INDEX_TICK_BUCKETS));
    removed = remove_due(p, budget_us);
    proxies_sweep(p, now_ms);
    POOLS_EACH (i, store_pools(store)) quota_release(p->parts[i]);
    partition_record_lock_time(p, start_ns);
    partition_unlock(p);
    store_rebalance(store, now_ms);
    objects_reclaim(RECLAIM_BUDGET);
    return removed;
}
