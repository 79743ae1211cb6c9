/* This file enforces the memory and item limits of each pool with a quota per partition.
 * store.h explains the scheme.
 *
 * Only the thread that holds a partition's lock writes its quota. store_rebalance()
 * reads the quotas of all partitions without their locks. */

#include "core/base/clock.h"
#include "core/plugin/slow.h"
#include "core/store/effects.h"
#include "core/store/element_expiry.h"
#include "core/store/logged.h"
#include "core/store/observer.h"
#include "core/store/policy.h"
#include "core/store/store_private.h"

/* Maximum victims per lock acquisition. After that, another partition may be the largest. */
#define REBALANCE_VICTIMS 128
/* Maximum victims per store_rebalance() call, which takes a few milliseconds. */
#define REBALANCE_CALL_VICTIMS 8192
/* A partition evicts at most 1/16 of its entries in one batch. A small one would otherwise lose its
 * newest entries while the others keep their oldest. */
#define REBALANCE_PARTS 16

/* A write is large if it exceeds 1/8 of a partition's fair share of its pool. */
#define LARGE_PARTS 8
#define FIRST_TABLES_BYTES 16384 /* The tables of a nearly empty partition are smaller. */

#define LOWERED_PARTS 10 /* Waste lowers a limit by at most a tenth. */

/* This is the quota that the open savepoints of this thread have returned to each pool. It is
 * negative if they have taken more. */
static thread_local struct {
    uint32_t depth, pools;
    int64_t bytes[STORE_POOLS], items[STORE_POOLS];
} deferred;

void quota_defer(void) { deferred.depth++; }

void quota_settle(struct store *store)
{
    if (--deferred.depth != 0) return;
    POOLS_EACH (i, deferred.pools) {
        __atomic_fetch_add(&store->pools[i].free_bytes, deferred.bytes[i], __ATOMIC_RELAXED);
        __atomic_fetch_add(&store->pools[i].free_items, deferred.items[i], __ATOMIC_RELAXED);
        deferred.bytes[i] = deferred.items[i] = 0;
    }
    deferred.pools = 0;
}

/* balance_of() returns the counter on which this thread books changes of *free, which is a member
 * of the pool. A pool that refuses writes must see them at once, to stay within its limit. */
static int64_t *balance_of(const struct pool *pool, int64_t *free)
{
    if (__builtin_expect(deferred.depth == 0, 1) || !pool_evicts(pool)) return free;
    deferred.pools |= pool->bit;
    return &(free == &pool->free_bytes ? deferred.bytes : deferred.items)[pool->index];
}

/* chunk_of() returns the amount that a partition takes from the pool at a time. Taking chunks
 * reduces contention on the pool's cache line. */
static int64_t chunk_of(int64_t max, uint32_t n_partitions)
{
    return MIN(MAX(max / ((int64_t)n_partitions * 256), 1), 65536);
}

/* borrow() moves an amount, which may be negative, from *free to the quota. */
static void borrow(const struct pool *pool, struct quota *q, int64_t *free, int64_t amount)
{
    STORE_RELAXED(q->granted, q->granted + amount);
    __atomic_fetch_sub(balance_of(pool, free), amount, __ATOMIC_RELAXED);
}

/* grow() raises the quota from a limited pool so that `need` more fits. It returns 0 on success,
 * or the missing amount if the pool has too little. */
static int64_t grow(const struct pool *pool, struct quota *q, int64_t *free, int64_t max,
                    int64_t need)
{
    int64_t lacking = q->used + need - q->granted;

    if (lacking <= 0 || need <= 0) return 0;
    const int64_t *own = balance_of(pool, free);

    if (own != free) {
        if (LOAD_RELAXED(*free) + *own < lacking) return lacking;
        borrow(pool, q, free, lacking);
        return 0;
    }
    int64_t chunk = chunk_of(max, pool->store->n_partitions);

    for (int64_t have = LOAD_RELAXED(*free); have >= lacking;) {
        int64_t take = MIN(MAX(lacking, chunk), have);

        if (__atomic_compare_exchange_n(free, &have, have - take, false, __ATOMIC_RELAXED,
                                        __ATOMIC_RELAXED)) {
            STORE_RELAXED(q->granted, q->granted + take);
            return 0;
        }
    }
    return lacking;
}

/* is_under_share() returns true if q has under half of a fair share, or under 3/4 with `need`. */
static bool is_under_share(const struct quota *q, int64_t need, int64_t share)
{
    return q->used < share / 2 || q->used + need < share / 4 * 3;
}

bool pool_uses_tier(const struct pool *pool)
{
    return LOAD_RELAXED(pool->store->ext.tier_handles_limit) && pool->index == POOL_SHARED;
}

/* quota_next_victim() returns the result of policy_victim(), or a cold entry, which counts as a
 * fallback victim. */
static loom_entry *quota_next_victim(struct pool_part *part, struct loom_evict_request *request,
                                     uint64_t *ret_hash, bool *ret_is_fallback)
{
    struct partition *p = part->partition;

    if (__builtin_expect(p->tier.cold.n == 0, 1) || part != &p->shared)
        return policy_victim(part, request, ret_hash, ret_is_fallback);
    return store_tier(p->store)->next_victim(part, request, ret_hash, ret_is_fallback);
}

/* claim() marks e as an eviction victim. A claimed entry has been taken from the eviction policy,
 * but is still stored. It is either evicted or returned to the policy under the same lock.
 * A fallback victim, which the policy did not choose, is also removed from the policy, so that the
 * policy cannot choose it later. */
static loom_entry *claim(struct partition *p, loom_entry *e, uint64_t hash, bool is_fallback)
{
    if (is_fallback) {
        const struct policy *policy = policy_of(p, e);

        SLOW_POLICY_CALL(policy->ops.removed(policy->self, e, hash, LOOM_REMOVAL_DELETED));
        e->size_flags |= ENTRY_UNTRACKED;
    }
    e->size_flags |= ENTRY_CLAIMED;
    return e;
}

static loom_entry *claim_next(struct pool_part *part, struct loom_evict_request *request,
                              uint32_t n_claimed)
{
    uint64_t hash;
    bool is_fallback;

    if (n_claimed >= part->items.used) return NULL;
    loom_entry *e = quota_next_victim(part, request, &hash, &is_fallback);

    return e != NULL ? claim(part->partition, e, hash, is_fallback) : NULL;
}

/* Entries that are protected by a large write stay claimed until another victim is found. Otherwise
 * the policy might choose them again. */
loom_entry *partition_claim(struct pool_part *part, struct loom_evict_request *request)
{
    struct partition *p = part->partition;
    loom_entry *passed[DRY_RUN_KEYS], *e = claim_next(part, request, 0);
    uint32_t n = 0;

    if (!protected_keys_active(part->pool, p->now_ms)) return e;
    for (; e != NULL && n < DRY_RUN_KEYS && protected_keys_has(part->pool, entry_hash(p, e));
         e = claim_next(part, request, n))
        passed[n++] = e;
    for (uint32_t i = 0; i < n; i++) partition_unclaim(p, passed[i]);
    return e;
}

void partition_unclaim(struct partition *p, loom_entry *e)
{
    if (entry_is_cold(e)) {
        store_tier(p->store)->promote(p, e);
        return;
    }
    const struct policy *policy = policy_of(p, e);
    bool is_fallback = (e->size_flags & ENTRY_UNTRACKED) != 0;

    e->size_flags &= ~(ENTRY_CLAIMED | ENTRY_UNTRACKED);
    if (!is_fallback) {
        SLOW_POLICY_CALL(policy->ops.restored(policy->self, e));
        return;
    }
    e->policy.raw = 0;
    e->touch = 0;
    SLOW_POLICY_CALL(policy->ops.inserted(policy->self, e, entry_hash(p, e)));
}

static bool evict_one(struct pool_part *part, struct loom_evict_request *request)
{
    struct partition *p = part->partition;
    loom_entry *e;
    uint64_t hash;
    bool is_fallback;

    /* A pool that is no longer in use has no entries and no policy. */
    if (part->items.used == 0 || effects_have_failed()) return false;
    if (protected_keys_active(part->pool, p->now_ms)) {
        if ((e = partition_claim(part, request)) == NULL) return false;
        hash = entry_hash(p, e);
    } else {
        /* This count drops below if the victim was already cold. */
        uint32_t n_cold = p->tier.cold.n;

        if ((e = quota_next_victim(part, request, &hash, &is_fallback)) == NULL) return false;
        if (entry_locator(e) != NULL && p->tier.cold.n == n_cold && part == &p->shared &&
            store_tier(p->store)->demote_stored(p, e, hash, is_fallback))
            return true;
        if (!is_fallback) e->size_flags |= ENTRY_CLAIMED;
    }
    partition_evict(p, e, hash);
    return true;
}

bool quota_can_fit(const struct pool_part *part, int64_t bytes, enum quota_mode mode)
{
    int64_t max = LOAD_RELAXED(part->pool->max_bytes);

    return max == 0 || bytes <= max || mode == QUOTA_BORROW ||
           ((part->partition->borrows | part->partition->ignores_limit) & part->pool->bit);
}

int quota_refuse(struct pool_part *part)
{
    METRIC_ADD(part->partition->stats.oom, 1);
    METRIC_ADD(part->oom, 1);
    return LOOM_E_NOSPACE;
}

int quota_acquire(struct pool_part *part, int64_t bytes, int64_t items, enum quota_mode mode)
{
    return quota_acquire_for(
        part, bytes, items, mode,
        &(struct loom_evict_request){.struct_size = sizeof(struct loom_evict_request)});
}

int quota_acquire_for(struct pool_part *part, int64_t bytes, int64_t items, enum quota_mode mode,
                      struct loom_evict_request *request)
{
    struct pool *pool = part->pool;
    int64_t max_bytes = LOAD_RELAXED(pool->max_bytes), max_items = LOAD_RELAXED(pool->max_items);
    uint32_t n = pool->store->n_partitions;

    if ((part->partition->borrows | part->partition->ignores_limit) & pool->bit)
        mode = QUOTA_BORROW;
    if (pool->index != POOL_SHARED) bytes += items * POOL_KEY_BYTES;
    if (!quota_can_fit(part, bytes, mode)) return quota_refuse(part);
    if (bytes > LOAD_RELAXED(pool->large_bytes) / (LOOM_EVICTION_COUNTED_PART / LARGE_PARTS))
        STORE_RELAXED(part->stamp, __atomic_add_fetch(&pool->written_bytes, (uint64_t)bytes / n,
                                                      __ATOMIC_RELAXED));
    for (;;) {
        int64_t lack_bytes =
            max_bytes == 0 ? 0 : grow(pool, &part->bytes, &pool->free_bytes, max_bytes, bytes);
        int64_t lack_items =
            max_items == 0 ? 0 : grow(pool, &part->items, &pool->free_items, max_items, items);

        if (lack_bytes > 0 && pool_uses_tier(pool)) {
            borrow(pool, &part->bytes, &pool->free_bytes, lack_bytes);
            lack_bytes = 0;
        }
        if (lack_bytes == 0 && lack_items == 0) return 0;
        if (mode == QUOTA_EVICT && !pool_evicts(pool)) return quota_refuse(part);
        bool borrows = (lack_bytes > 0 && is_under_share(&part->bytes, bytes, max_bytes / n)) ||
                       (lack_items > 0 && is_under_share(&part->items, items, max_items / n));

        request->bytes = (uint64_t)lack_bytes;
        request->items = (uint64_t)lack_items;
        request->may_decline = true;
        if (mode == QUOTA_EVICT && !borrows && !(dry_run_owed_pools & pool->bit) &&
            evict_one(part, request))
            continue;
        if (lack_bytes > 0) borrow(pool, &part->bytes, &pool->free_bytes, lack_bytes);
        if (lack_items > 0) borrow(pool, &part->items, &pool->free_items, lack_items);
        return 0;
    }
}

static inline void return_to_pool(const struct pool *pool, struct quota *q, int64_t *free,
                                  int64_t max, int64_t n_chunks_kept)
{
    int64_t slack = q->granted - MAX(q->used, 0);

    if (max != 0 && (slack < 0 || slack > n_chunks_kept * chunk_of(max, pool->store->n_partitions)))
        borrow(pool, q, free, -slack);
}

static inline void return_both(struct pool *pool, struct pool_part *part, int64_t n_kept)
{
    return_to_pool(pool, &part->bytes, &pool->free_bytes, LOAD_RELAXED(pool->max_bytes), n_kept);
    return_to_pool(pool, &part->items, &pool->free_items, LOAD_RELAXED(pool->max_items), n_kept);
}

void quota_release(struct pool_part *part) { return_both(part->pool, part, 2); }
void quota_release_all(struct pool_part *part) { return_both(part->pool, part, 0); }

static inline void use_quota(struct pool_part *part, int64_t bytes, int64_t items)
{
    STORE_RELAXED(part->bytes.used, part->bytes.used + bytes);
    STORE_RELAXED(part->items.used, part->items.used + items);
    if (bytes < 0 && part->pool->store->n_partitions > 1) quota_release(part);
    /* Tables grow without asking. Nothing evicts for them unless the pool learns of it. */
    if (part->bytes.used > part->bytes.granted && LOAD_RELAXED(part->pool->max_bytes) != 0)
        borrow(part->pool, &part->bytes, &part->pool->free_bytes,
               part->bytes.used - part->bytes.granted);
}

/* use_common() charges the shared pool for the common memory that the own pools do not pay for. */
static void use_common(struct partition *p, int64_t bytes)
{
    int64_t was = p->common_bytes, is = p->common_bytes += bytes, grown = MAX(is, 0) - MAX(was, 0);

    METRIC_ADD(p->shared.fixed_bytes, grown);
    use_quota(&p->shared, grown, 0);
}

static __attribute__((noinline)) void use_own(struct pool_part *part, int64_t bytes, int64_t items)
{
    use_common(part->partition, -items * POOL_KEY_BYTES);
    use_quota(part, bytes + items * POOL_KEY_BYTES, items);
}

void quota_account(struct pool_part *part, int64_t bytes, int64_t items)
{
    struct partition *p = part->partition;

    METRIC_ADD(p->stats.used_bytes, (uint64_t)bytes);
    if (__builtin_expect(part == &p->shared, 1)) use_quota(part, bytes, items);
    else use_own(part, bytes, items);
}

/* table_growth() adds to the real size of some tables, and returns the amount to charge. Their
 * first bytes count for only 16 partitions, so that empty tables cannot use up a low limit. */
static int64_t table_growth(const struct store *store, int64_t *size, int64_t bytes)
{
    int64_t n = store->n_partitions, n_free = MAX(n - STORE_PARTITIONS_BASE, 0);
    int64_t was = MIN(*size, FIRST_TABLES_BYTES) * n_free / n;

    *size += bytes;
    return bytes + was - MIN(*size, FIRST_TABLES_BYTES) * n_free / n;
}

void quota_account_fixed(struct pool_part *part, int64_t bytes)
{
    bytes = table_growth(part->pool->store, &part->table_bytes, bytes);
    METRIC_ADD(part->fixed_bytes, bytes);
    quota_account(part, bytes, 0);
}

void quota_account_timers(struct partition *p, int sign)
{
    int64_t bytes[STORE_DBS] = {0};

    element_timers_charge(p, bytes);
    for (uint32_t db = 0; db < STORE_DBS; db++)
        quota_account_fixed(p->part_of[db], sign * bytes[db]);
}

void quota_account_common(struct partition *p, int64_t bytes)
{
    bytes = table_growth(p->store, &p->index_bytes, bytes);
    METRIC_ADD(p->stats.used_bytes, (uint64_t)bytes);
    use_common(p, bytes);
}

/* ---- rebalancing ----------------------------------------------------------------------------- */

int pool_refuse_write(const struct pool *pool)
{
    uint32_t i = pool->store->n_partitions - 1;

    /* Any partition can count the refusal, so the write need not wait for a slow command. */
    while (i > 0 && pthread_mutex_trylock(&pool->store->partitions[i].lock) != 0) i--;
    if (i == 0) store_lock(&pool->store->partitions[0].lock);
    quota_refuse(pool_part_at(pool, i));
    pthread_mutex_unlock(&pool->store->partitions[i].lock);
    return LOOM_E_NOSPACE;
}

/* can_free() returns false if a part has neither unused quota nor victims. A pool that stays over
 * its limit must not make the writes to other pools lock every partition. */
static bool can_free(const struct pool_part *part, const struct quota *q)
{
    return LOAD_RELAXED(q->granted) > LOAD_RELAXED(q->used) ||
           (LOAD_RELAXED(part->evicts) != EVICTS_NOTHING && LOAD_RELAXED(part->items.used) > 0);
}

struct pool_search {
    struct partition_set empty; /* The partitions that have given no victim. */
    uint32_t n_declined;        /* The policies of this many of them have only keys in use. */
    uint32_t n_rounds;          /* How often all were asked. After two, none may decline. */
};

/* pick_part() returns the part in partitions [first, first + n) that should evict next, or NULL.
 * *ret_n_victims is the maximum number of evictions before the caller must pick again.
 *
 * After a large write, the partition with the most bytes holds the large value, and would lose all
 * its small entries, new and old. The one with the most entries has the oldest, so it is chosen. If
 * many policies decline, the small entries are in use, and earlier large values go instead. */
static struct pool_part *pick_part(const struct pool *pool, uint32_t first, uint32_t n,
                                   bool by_bytes, struct pool_search *search, uint64_t now_ms,
                                   uint32_t *ret_n_victims)
{
    bool evenly = search->n_declined <= n / 4 && protected_keys_active(pool, now_ms);
    struct pool_part *best = NULL;
    int64_t most = 0;

    for (uint32_t i = first; i < first + n; i++) {
        struct pool_part *part = pool_part_at(pool, i);
        const struct quota *q = by_bytes ? &part->bytes : &part->items;
        int64_t granted = LOAD_RELAXED(q->granted), used = LOAD_RELAXED(q->used);
        int64_t has = evenly ? LOAD_RELAXED(part->items.used) : MAX(granted, used);

        if (has < most || partition_set_has(&search->empty, i) || !can_free(part, q)) continue;
        if (has == most && (!best || LOAD_RELAXED(part->stamp) >= LOAD_RELAXED(best->stamp)))
            continue; /* With a few huge values in each, the one with the oldest is chosen. */
        best = part;
        most = has;
    }
    if (best == NULL) {
        if (search->n_declined == 0) return NULL;
        *search = (struct pool_search){.n_rounds = search->n_rounds + 1};
        return pick_part(pool, first, n, by_bytes, search, now_ms, ret_n_victims);
    }
    *ret_n_victims =
        (uint32_t)MIN(LOAD_RELAXED(best->items.used) / REBALANCE_PARTS + 1, REBALANCE_VICTIMS);
    return best;
}

static bool evict_for_pool(struct pool_part *part, struct pool_search *search, uint64_t now_ms)
{
    struct loom_evict_request request = {
        .struct_size = sizeof request, .items = 1, .was_declined = search->n_rounds > 0};

    request.may_decline = search->n_rounds < 2;
    request.for_large_write = protected_keys_active(part->pool, now_ms);
    if (evict_one(part, &request)) return true;
    search->n_declined += request.declined;
    partition_set_add(&search->empty, part->partition->index);
    return false;
}

static inline bool is_short_of_bytes(const struct pool *pool, int64_t wanted_bytes)
{
    return LOAD_RELAXED(pool->max_bytes) != 0 && LOAD_RELAXED(pool->free_bytes) < wanted_bytes &&
           !pool_uses_tier(pool);
}

static inline bool is_over_limit(const struct pool *pool, int64_t wanted_bytes)
{
    return is_short_of_bytes(pool, wanted_bytes) ||
           (LOAD_RELAXED(pool->max_items) != 0 && LOAD_RELAXED(pool->free_items) < 0);
}

uint32_t quota_range(const struct pool *pool, uint32_t *ret_first)
{
    const struct store *store = pool->store;
    const struct effects *fx = effects_current;

    *ret_first = store->logged && fx != NULL ? fx->first_partition : 0;
    if (!store->logged) return store->n_partitions;
    return fx != NULL && !(fx->ignores_limit & pool->bit) ? fx->n_partitions : 0;
}

/* quota_collect() evicts until the pool holds wanted_bytes or victims_max entries have been
 * evicted. It waits for a slow command only if no other partition has victims, because commands
 * that take turns with all locks would otherwise grow the pool without a bound. */
static void quota_collect(struct pool *pool, int64_t wanted_bytes, uint64_t victims_max,
                          uint64_t now_ms)
{
    struct pool_search search = {0};
    uint32_t first, n_partitions = quota_range(pool, &first);
    bool has_skipped = false, waits = false;

    for (uint64_t n_evicted = 0; n_evicted < victims_max && is_over_limit(pool, wanted_bytes);) {
        uint32_t n;
        struct pool_part *part = pick_part(
            pool, first, n_partitions, is_short_of_bytes(pool, wanted_bytes), &search, now_ms, &n);

        if (part == NULL && has_skipped && !waits && pool_evicts(pool)) {
            search.empty = (struct partition_set){{0}};
            waits = true;
            continue;
        }
        if (part == NULL) return;
        if (waits) {
            partition_lock(part->partition, now_ms);
        } else if (!partition_lock_or_skip(part->partition, now_ms)) {
            partition_set_add(&search.empty, part->partition->index);
            has_skipped = true;
            continue;
        }
        quota_release_all(part);
        for (; n > 0 && is_over_limit(pool, wanted_bytes); n--, n_evicted++) {
            if (!evict_for_pool(part, &search, now_ms)) break;
            quota_release_all(part);
        }
        partition_unlock(part->partition);
    }
}

/* evict_refused() evicts the new entries that the policy declined to admit. They were stored on
 * borrowed quota. */
static void evict_refused(struct pool *pool, uint64_t now_ms)
{
    uint32_t first, n = quota_range(pool, &first);

    for (uint32_t i = first; i < first + n; i++) {
        struct partition *p = &pool->store->partitions[i];

        if (LOAD_RELAXED(p->refused) == NULL || !partition_lock_or_skip(p, now_ms)) continue;
        loom_entry *e = p->refused;

        if (e != NULL && part_of_entry(p, e)->pool == pool && !entry_is_kept(pool->store, e))
            partition_evict(p, e, entry_hash(p, e));
        quota_release_all(p->parts[pool->index]);
        partition_unlock(p);
    }
}

/* This function is not inlined, so that every write does not pay for its stack frame. */
static __attribute__((noinline)) void quota_rebalance(struct store *store, uint64_t now_ms)
{
    uint32_t owed = dry_run_owed_pools;

    dry_run_owed_pools = 0;
    if (effects_have_failed()) return;
    if (store_has_tier(store)) store_tier(store)->rebalance(store, now_ms);
    POOLS_EACH (i, store_pools(store)) {
        if (!is_over_limit(&store->pools[i], 0)) continue;
        evict_refused(&store->pools[i], now_ms);
        /* Other threads may refill the freed space, so even a large write has a limit. */
        int64_t n = owed >> i & 1 ? pool_usage(&store->pools[i], 0, store->n_partitions).items
                                  : REBALANCE_CALL_VICTIMS;

        quota_collect(&store->pools[i], 0, (uint64_t)n, now_ms);
    }
}

void store_rebalance(struct store *store, uint64_t now_ms)
{
    if (__builtin_expect(((uintptr_t)store_tier(store) |
                          (LOAD_RELAXED(store->own_pools) | dry_run_owed_pools)) != 0 ||
                             is_over_limit(&store->pools[POOL_SHARED], 0),
                         0))
        quota_rebalance(store, now_ms);
}

/* evict_cold() evicts the oldest cold entry. It returns false if none may be evicted. */
static bool evict_cold(struct pool_part *part)
{
    struct partition *p = part->partition;
    loom_entry *e =
        part == &p->shared && p->tier.cold.n > 0 ? store_tier(p->store)->cold_victim(p) : NULL;

    if (e != NULL) partition_evict(p, e, entry_hash(p, e));
    return e != NULL;
}

bool pool_evict_from(struct pool *pool, uint32_t first, uint32_t n, int64_t bytes, int64_t items,
                     uint64_t n_most, uint64_t now_ms)
{
    struct pool_search search = {0};

    while ((bytes > 0 || items > 0) && n_most > 0) {
        uint32_t n_victims;
        struct pool_part *part = pick_part(pool, first, n, bytes > 0, &search, now_ms, &n_victims);

        if (part == NULL) return false;
        if (pool->store->logged && store_writer.replays) partition_apply(part->partition, now_ms);
        else partition_lock(part->partition, now_ms);
        for (; n_victims > 0 && n_most > 0 && (bytes > 0 || items > 0); n_victims--, n_most--) {
            /* A cold entry counts as much as a hot one, here and on a member that is full. */
            bool prefers_cold = items > 0;

            bytes -= part->bytes.used;
            items -= part->items.used;
            bool has_victim =
                (prefers_cold && evict_cold(part)) || evict_for_pool(part, &search, now_ms);

            bytes += part->bytes.used;
            items += part->items.used;
            if (!has_victim) break;
        }
        quota_release_all(part);
        partition_unlock(part->partition);
    }
    return true;
}

bool pool_has_space(const struct pool *pool, int64_t bytes) { return !is_over_limit(pool, bytes); }

bool pool_evicts(const struct pool *pool)
{
    uint8_t evicts = LOAD_RELAXED(pool_part_at(pool, 0)->evicts);
    bool only_expiring = evicts == EVICTS_EXPIRING, is_empty = true;

    if (store_restore_phase(pool->store) == RESTORE_LOADING) return false;
    if (evicts == EVICTS_NOTHING || (!only_expiring && LOAD_RELAXED(pool->store->kept_dbs) == 0))
        return evicts == EVICTS_ALL;
    for (uint32_t i = 0; i < pool->store->n_partitions; i++) {
        const struct pool_part *part = pool_part_at(pool, i);
        int64_t n = only_expiring ? (int64_t)LOAD_RELAXED(part->n_expiring)
                                  : LOAD_RELAXED(part->items.used);

        if (n > pool_part_kept(part, only_expiring)) return true;
        is_empty &= n == 0;
    }
    return is_empty && !only_expiring;
}

bool pool_is_full(const struct pool *pool)
{
    int64_t max_bytes = LOAD_RELAXED(pool->max_bytes), max_items = LOAD_RELAXED(pool->max_items);
    bool is_far_below = (max_bytes == 0 || LOAD_RELAXED(pool->free_bytes) > max_bytes / 4) &&
                        (max_items == 0 || LOAD_RELAXED(pool->free_items) > max_items / 4);

    if (is_far_below || pool_evicts(pool)) return false;
    struct pool_usage usage = pool_usage(pool, 0, pool->store->n_partitions);

    return (max_bytes != 0 && usage.bytes >= max_bytes && !pool_uses_tier(pool)) ||
           (max_items != 0 && usage.items >= max_items);
}

/* ---- setting limits -------------------------------------------------------------------------- */

static pthread_mutex_t grace_lock = PTHREAD_MUTEX_INITIALIZER; /* No lock is taken under it. */

static void pool_set_grace(struct pool *pool, enum restore_phase phase)
{
    int64_t bytes = LOAD_RELAXED(pool->max_bytes) / RESTORE_GRACE_PARTS * phase;
    int64_t items = LOAD_RELAXED(pool->max_items) / RESTORE_GRACE_PARTS / 4 * phase;

    __atomic_fetch_add(&pool->free_bytes, bytes - pool->grace_bytes, __ATOMIC_SEQ_CST);
    __atomic_fetch_add(&pool->free_items, items - pool->grace_items, __ATOMIC_SEQ_CST);
    STORE_RELAXED(pool->grace_bytes, bytes);
    STORE_RELAXED(pool->grace_items, items);
}

void store_merge_restore(struct store *store, uint64_t stamp)
{
    pthread_mutex_lock(&grace_lock);
    if (stamp > store->ext.restore_stamp && RESTORE_PHASE(stamp) <= RESTORE_LOADED) {
        /* Eviction must be off for as long as the grace is the smaller one. */
        if (RESTORE_PHASE(stamp) == RESTORE_LOADING) STORE_RELAXED(store->ext.restore_stamp, stamp);
        POOLS_EACH (i, store_pools(store)) pool_set_grace(&store->pools[i], RESTORE_PHASE(stamp));
        STORE_RELAXED(store->ext.restore_stamp, stamp);
    }
    pthread_mutex_unlock(&grace_lock);
}

void store_set_restore(struct store *store, enum restore_phase phase, uint64_t now_ms)
{
    uint64_t next_ms = store_restore_stamp(store) / 4 + 1;

    STORE_RELAXED(store->ext.has_set_restore, true);
    store_merge_restore(store, (now_ms > next_ms ? now_ms : next_ms) * 4 + phase);
}

static void pool_reset(struct pool *pool, int64_t max_bytes, int64_t max_items)
{
    struct store *store = pool->store;
    /* With own pools, even a command in an unlimited database may write to a limited database. */
    int64_t never_bytes = INT64_MAX - (store->own_pools != 0);

    /* The protected keys were admitted under the old limit, so their protection ends. */
    STORE_RELAXED(pool->protected_keys.until_ms, 0);
    pthread_mutex_lock(&grace_lock);
    if (pool->index == POOL_SHARED) STORE_RELAXED(store->lowered_bytes, 0);
    STORE_RELAXED(pool->max_bytes, max_bytes);
    STORE_RELAXED(pool->max_items, max_items);
    STORE_RELAXED(pool->large_bytes,
                  max_bytes == 0 ? never_bytes : max_bytes / store->n_partitions / LARGE_PARTS);
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct pool_part *part = pool_part_at(pool, i);

        STORE_RELAXED(part->bytes.granted, part->bytes.used);
        STORE_RELAXED(part->items.granted, part->items.used);
        max_bytes -= part->bytes.used;
        max_items -= part->items.used;
    }
    deferred.bytes[pool->index] = deferred.items[pool->index] = 0; /* SWAPDB may be in a script. */
    __atomic_fetch_add(balance_of(pool, &pool->free_bytes),
                       max_bytes + pool->grace_bytes - pool->free_bytes, __ATOMIC_RELAXED);
    __atomic_fetch_add(balance_of(pool, &pool->free_items),
                       max_items + pool->grace_items - pool->free_items, __ATOMIC_RELAXED);
    pool_set_grace(pool, store_restore_phase(store));
    pthread_mutex_unlock(&grace_lock);
    for (uint32_t i = 0; i < store->n_partitions; i++) policy_resize(pool_part_at(pool, i));
}

void pools_reset(struct store *store)
{
    int64_t rest = store->max_memory;

    POOLS_EACH (i, store->own_pools) {
        pool_reset(&store->pools[i], store->pools[i].max_bytes, 0);
        rest -= store->pools[i].max_bytes;
    }
    /* If nothing is left, the limit is one byte, because 0 would mean unlimited. */
    pool_reset(&store->pools[POOL_SHARED], store->max_memory == 0 ? 0 : MAX(rest, 1),
               store->max_items);
}

void store_set_limits(struct store *store, uint64_t max_memory, uint64_t max_items)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, store);
    partition_set_lock(&all, store, clock_unix_ms());
    STORE_RELAXED(store->max_memory, (int64_t)max_memory);
    STORE_RELAXED(store->max_items, (int64_t)max_items);
    pools_reset(store);
    partition_set_unlock(&all, store);
}

void store_lower_limit(struct store *store, uint64_t bytes)
{
    struct pool *pool = &store->pools[POOL_SHARED];

    pthread_mutex_lock(&grace_lock);
    int64_t whole = pool->max_bytes + store->lowered_bytes;
    int64_t lowered = MIN((int64_t)bytes, whole / LOWERED_PARTS);

    __atomic_fetch_sub(&pool->free_bytes, lowered - store->lowered_bytes, __ATOMIC_RELAXED);
    STORE_RELAXED(pool->max_bytes, whole - lowered);
    STORE_RELAXED(store->lowered_bytes, lowered);
    pthread_mutex_unlock(&grace_lock);
}

uint64_t store_lowered_bytes(const struct store *store)
{
    return (uint64_t)LOAD_RELAXED(store->lowered_bytes);
}
