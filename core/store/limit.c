/* This file enforces the memory and item limits with one node-wide pool and a quota per partition.
 * store.h explains the scheme.
 *
 * Only the thread that holds a partition's lock writes its quota. store_rebalance()
 * reads the quotas of all partitions without their locks. */

#include "core/base/clock.h"
#include "core/store/effects.h"
#include "core/store/tier_private.h"

/* Maximum victims per lock acquisition. After that, another partition may be the largest. */
#define REBALANCE_VICTIMS 128
/* For a large write, a partition evicts at most 1/16 of its entries in one batch. */
#define REBALANCE_PARTS 16

/* Maximum victims per store_rebalance() call, which takes a few milliseconds. */
#define REBALANCE_CALL_VICTIMS 8192

/* chunk_of() returns the amount that a partition takes from the pool at a time. Taking chunks
 * reduces contention on the pool's cache line. */
static int64_t chunk_of(int64_t max, uint32_t n_partitions)
{
    int64_t chunk = max / ((int64_t)n_partitions * 256);

    return chunk < 1 ? 1 : chunk > 65536 ? 65536 : chunk;
}

/* grow() raises the quota from the pool so that `need` more fits. It returns 0 on success, or the
 * missing amount if the pool has too little. */
static int64_t grow(struct partition *p, struct quota *q, int64_t *pool, int64_t max, int64_t need)
{
    int64_t lacking = q->used + need - q->granted, chunk = chunk_of(max, p->store->n_partitions);

    if (max == 0 || lacking <= 0 || need <= 0) return 0;
    for (int64_t have = METRIC_READ(*pool); have >= lacking;) {
        int64_t take = lacking > chunk ? lacking : chunk;

        if (take > have) take = have;
        if (__atomic_compare_exchange_n(pool, &have, have - take, false, __ATOMIC_RELAXED,
                                        __ATOMIC_RELAXED)) {
            METRIC_SET(q->granted, q->granted + take);
            return 0;
        }
    }
    return lacking;
}

static void borrow(struct quota *q, int64_t *pool, int64_t lacking)
{
    METRIC_SET(q->granted, q->granted + lacking);
    __atomic_fetch_sub(pool, lacking, __ATOMIC_RELAXED);
}

bool quota_under_share(const struct store *store, int64_t used, int64_t max)
{
    return used < max / store->n_partitions / 2;
}

/* Evicting a cold entry frees little memory. Cold entries are therefore preferred only when the
 * item limit or the tier's surplus is the reason for evicting. */
loom_entry *quota_next_victim(struct partition *p, struct loom_room *request, uint64_t *ret_hash,
                              bool *ret_is_fallback)
{
    const struct store *store = p->store;

    if (__builtin_expect(p->tier.cold.n == 0, 1))
        return policy_victim(p, request, ret_hash, ret_is_fallback);
    bool lacks_items = tier_handles_limit(store) && store_max_items(store) != 0;
    loom_entry *e = lacks_items || tier_has_surplus(store) ? cold_victim(p) : NULL;

    if (e == NULL &&
        ((e = policy_victim(p, request, ret_hash, ret_is_fallback)) != NULL || request->refuse))
        return e;
    if (e == NULL && (!tier_is_pressed(store) || (e = cold_victim(p)) == NULL)) return NULL;
    *ret_hash = entry_hash(p, e);
    *ret_is_fallback = true;
    return e;
}

static bool evict_one(struct partition *p, struct loom_room *request)
{
    loom_entry *e;
    uint64_t hash;
    bool is_fallback;

    if (protected_keys_active(p->store, p->now_ms)) {
        if ((e = partition_claim(p, request)) == NULL) return false;
        hash = entry_hash(p, e);
    } else {
        /* This count drops below if the victim was already cold. */
        uint32_t n_cold = p->tier.cold.n;

        if ((e = quota_next_victim(p, request, &hash, &is_fallback)) == NULL) return false;
        if (entry_locator(e) != NULL && p->tier.cold.n == n_cold &&
            cold_demote_stored(p, e, hash, is_fallback))
            return true;
        if (!is_fallback) e->size_flags |= LOOM_ENTRY_CLAIMED;
    }
    partition_evict(p, e, hash);
    return true;
}

bool quota_can_fit(const struct partition *p, int64_t bytes, enum quota_mode mode)
{
    int64_t max = METRIC_READ(p->store->max_memory);

    return max == 0 || bytes <= max || mode == QUOTA_BORROW || p->ignores_limit;
}

int quota_acquire(struct partition *p, int64_t bytes, int64_t items, enum quota_mode mode)
{
    return quota_acquire_for(p, bytes, items, mode,
                             &(struct loom_room){.struct_size = sizeof(struct loom_room)});
}

int quota_acquire_for(struct partition *p, int64_t bytes, int64_t items, enum quota_mode mode,
                      struct loom_room *request)
{
    struct store *store = p->store;
    int64_t max_bytes = METRIC_READ(store->max_memory), max_items = METRIC_READ(store->max_items);

    if (p->borrows || p->ignores_limit) mode = QUOTA_BORROW;
    if (!quota_can_fit(p, bytes, mode)) goto no_space;
    for (;;) {
        int64_t lack_bytes = grow(p, &p->bytes, &store->pool_bytes, max_bytes, bytes);
        int64_t lack_items = grow(p, &p->items, &store->pool_items, max_items, items);

        if (lack_bytes > 0 && METRIC_READ(store->tier_handles_limit)) {
            borrow(&p->bytes, &store->pool_bytes, lack_bytes);
            lack_bytes = 0;
        }
        if (lack_bytes == 0 && lack_items == 0) return 0;
        if (mode == QUOTA_EVICT && !store_evicts(store)) goto no_space;
        bool is_under_share =
            (lack_bytes > 0 && quota_under_share(store, p->bytes.used, max_bytes)) ||
            (lack_items > 0 && quota_under_share(store, p->items.used, max_items));

        request->bytes = (uint64_t)lack_bytes;
        request->items = (uint64_t)lack_items;
        if (mode == QUOTA_EVICT && !is_under_share && evict_one(p, request)) continue;
        if (lack_bytes > 0) borrow(&p->bytes, &store->pool_bytes, lack_bytes);
        if (lack_items > 0) borrow(&p->items, &store->pool_items, lack_items);
        return 0;
    }
no_space:
    METRIC_ADD(p->stats.oom, 1);
    return LOOM_E_NOSPACE;
}

static void return_to_pool(struct quota *q, int64_t *pool, int64_t max, int64_t keep)
{
    int64_t slack = q->granted - (q->used > 0 ? q->used : 0);

    if (max == 0 || slack <= keep) return;
    METRIC_SET(q->granted, q->granted - slack);
    __atomic_fetch_add(pool, slack, __ATOMIC_RELAXED);
}

void quota_release(struct partition *p)
{
    struct store *store = p->store;
    int64_t max_bytes = METRIC_READ(store->max_memory), max_items = METRIC_READ(store->max_items);
    uint32_t n = store->n_partitions;

    return_to_pool(&p->bytes, &store->pool_bytes, max_bytes, 2 * chunk_of(max_bytes, n));
    return_to_pool(&p->items, &store->pool_items, max_items, 2 * chunk_of(max_items, n));
}

void quota_release_all(struct partition *p)
{
    struct store *store = p->store;

    return_to_pool(&p->bytes, &store->pool_bytes, METRIC_READ(store->max_memory), 0);
    return_to_pool(&p->items, &store->pool_items, METRIC_READ(store->max_items), 0);
}

void quota_account(struct partition *p, int64_t bytes, int64_t items)
{
    METRIC_SET(p->bytes.used, p->bytes.used + bytes);
    METRIC_SET(p->items.used, p->items.used + items);
    METRIC_SET(p->stats.used_bytes, (uint64_t)p->bytes.used);
    if (bytes < 0 && p->store->n_partitions > 1) quota_release(p);
}

/* ---- rebalancing ----------------------------------------------------------------------------- */

int quota_refuse_write(struct partition *p)
{
    stall_lock(&p->lock);
    METRIC_ADD(p->stats.oom, 1);
    pthread_mutex_unlock(&p->lock);
    return LOOM_E_NOSPACE;
}

/* quota_held() returns the amount that a partition holds. Without a limit, nothing is granted. */
static int64_t quota_held(const struct quota *q)
{
    int64_t granted = METRIC_READ(q->granted), used = METRIC_READ(q->used);

    return granted > used ? granted : used;
}

/* After a large write, the partition with the most bytes is the one that holds the large value.
 * Evicting from it would remove all its small entries, new and old. Keys are spread evenly, so the
 * partition with the most entries has the oldest entries, and that partition is chosen instead. */
struct partition *quota_pick_partition(struct store *store, uint32_t first, uint32_t n,
                                       bool by_bytes, const struct partition_set *empty,
                                       uint64_t now_ms, uint32_t *ret_n_victims)
{
    bool evenly = protected_keys_active(store, now_ms);
    struct partition *best = NULL;
    int64_t most = 0;

    for (uint32_t i = first; i < first + n; i++) {
        struct partition *p = &store->partitions[i];
        int64_t has = evenly     ? METRIC_READ(p->items.used)
                      : by_bytes ? quota_held(&p->bytes)
                                 : quota_held(&p->items);

        if (has <= most || partition_set_has(empty, i)) continue;
        best = p;
        most = has;
    }
    most = most / REBALANCE_PARTS + 1;
    *ret_n_victims = evenly && most < REBALANCE_VICTIMS ? (uint32_t)most : REBALANCE_VICTIMS;
    return best;
}

static bool is_short_of_bytes(const struct store *store, int64_t wanted_bytes)
{
    return METRIC_READ(store->max_memory) != 0 && METRIC_READ(store->pool_bytes) < wanted_bytes &&
           !METRIC_READ(store->tier_handles_limit);
}

static bool is_over_limit(const struct store *store, int64_t wanted_bytes)
{
    return is_short_of_bytes(store, wanted_bytes) ||
           (METRIC_READ(store->max_items) != 0 && METRIC_READ(store->pool_items) < 0);
}

uint32_t quota_range(const struct store *store, uint32_t *ret_first)
{
    const struct effects *fx = effects_current;

    *ret_first = store->logged && fx != NULL ? fx->first_partition : 0;
    if (!store->logged) return store->n_partitions;
    return fx != NULL && !fx->ignores_limit ? fx->n_partitions : 0;
}

/* quota_collect() evicts until the pool holds wanted_bytes or victims_max entries have been
 * evicted. */
static void quota_collect(struct store *store, int64_t wanted_bytes, uint64_t victims_max,
                          uint64_t now_ms)
{
    struct partition_set empty = {{0}};
    uint32_t first, n_partitions = quota_range(store, &first);

    for (uint64_t n_evicted = 0; n_evicted < victims_max && is_over_limit(store, wanted_bytes);) {
        uint32_t n;
        struct partition *p = quota_pick_partition(
            store, first, n_partitions, is_short_of_bytes(store, wanted_bytes), &empty, now_ms, &n);

        if (p == NULL) return;
        partition_lock(p, now_ms);
        quota_release_all(p);
        for (; n > 0 && is_over_limit(store, wanted_bytes); n--, n_evicted++) {
            if (!evict_one(
                    p, &(struct loom_room){.struct_size = sizeof(struct loom_room), .items = 1})) {
                partition_set_add(&empty, p->index);
                break;
            }
            quota_release_all(p);
        }
        partition_unlock(p);
    }
}

/* evict_refused() evicts the new entries that the policy declined to admit. They were stored on
 * borrowed quota. */
static void evict_refused(struct store *store, uint64_t now_ms)
{
    uint32_t first, n = quota_range(store, &first);

    for (uint32_t i = first; i < first + n; i++) {
        struct partition *p = &store->partitions[i];

        if (METRIC_READ(p->refused) == NULL) continue;
        partition_lock(p, now_ms);
        loom_entry *e = p->refused;

        if (e != NULL) partition_evict(p, e, entry_hash(p, e));
        quota_release_all(p);
        partition_unlock(p);
    }
}

/* This function is not inlined, so that every write does not pay for its stack frame. */
static __attribute__((noinline)) void quota_rebalance(struct store *store, uint64_t now_ms)
{
    if (store->tier != NULL) tier_rebalance(store, now_ms);
    if (!is_over_limit(store, 0)) return;
    evict_refused(store, now_ms);
    quota_collect(store, 0, REBALANCE_CALL_VICTIMS, now_ms);
}

void store_rebalance(struct store *store, uint64_t now_ms)
{
    if (__builtin_expect(store->tier != NULL || is_over_limit(store, 0), 0))
        quota_rebalance(store, now_ms);
}

/* evict_cold() evicts the oldest cold entry. It returns false if none may be evicted. */
static bool evict_cold(struct partition *p)
{
    loom_entry *e = cold_victim(p);

    if (e != NULL) partition_evict(p, e, entry_hash(p, e));
    return e != NULL;
}

bool store_evict_from(struct store *store, uint32_t first, uint32_t n, int64_t bytes, int64_t items,
                      uint64_t n_most, uint64_t now_ms)
{
    struct partition_set empty = {{0}};

    while ((bytes > 0 || items > 0) && n_most > 0) {
        uint32_t n_victims;
        struct partition *p =
            quota_pick_partition(store, first, n, bytes > 0, &empty, now_ms, &n_victims);

        if (p == NULL) return false;
        partition_lock(p, now_ms);
        for (; n_victims > 0 && n_most > 0 && (bytes > 0 || items > 0); n_victims--, n_most--) {
            struct loom_room request = {.struct_size = sizeof request, .items = 1};
            /* A cold entry counts as much as a hot one, here and on a member that is full. */
            bool prefers_cold = items > 0;

            bytes -= p->bytes.used;
            items -= p->items.used;
            bool has_victim = (prefers_cold && evict_cold(p)) || evict_one(p, &request);

            bytes += p->bytes.used;
            items += p->items.used;
            if (has_victim) continue;
            partition_set_add(&empty, p->index);
            break;
        }
        quota_release_all(p);
        partition_unlock(p);
    }
    return true;
}

bool store_has_space(const struct store *store, int64_t bytes)
{
    return !is_over_limit(store, bytes);
}

bool store_evicts(const struct store *store)
{
    if (METRIC_READ(store->partitions[0].evicts) != EVICTS_EXPIRING)
        return METRIC_READ(store->partitions[0].evicts) == EVICTS_ALL;
    for (uint32_t i = 0; i < store->n_partitions; i++)
        if (METRIC_READ(store->partitions[i].stats.n_expiring) > 0) return true;
    return false;
}

bool store_is_full(const struct store *store)
{
    uint64_t max_bytes = store_max_memory(store), max_items = store_max_items(store);
    struct partition_stats stats;

    if ((max_bytes == 0 && max_items == 0) || store_evicts(store)) return false;
    store_stats(store, &stats);
    return (max_bytes != 0 && stats.used_bytes >= max_bytes && !tier_handles_limit(store)) ||
           (max_items != 0 && stats.n_items >= max_items);
}

/* Other threads may refill the freed space, so the number of victims is limited to the current
 * number of entries. */
void quota_make_space(struct store *store, int64_t bytes, uint64_t now_ms)
{
    struct partition_stats stats;

    store_stats(store, &stats);
    quota_collect(store, bytes, stats.n_items, now_ms);
}

void store_set_limits(struct store *store, uint64_t max_memory, uint64_t max_items)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, store);
    partition_set_lock(&all, store, clock_unix_ms());
    __atomic_store_n(&store->max_memory, (int64_t)max_memory, __ATOMIC_RELAXED);
    __atomic_store_n(&store->max_items, (int64_t)max_items, __ATOMIC_RELAXED);
    int64_t bytes = (int64_t)max_memory, items = (int64_t)max_items;

    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        METRIC_SET(p->bytes.granted, p->bytes.used);
        METRIC_SET(p->items.granted, p->items.used);
        bytes -= p->bytes.used;
        items -= p->items.used;
        policy_resize(p);
    }
    /* The protected keys were admitted under the old limit, so their protection ends. */
    METRIC_SET(store->protected_keys.until_ms, 0);
    METRIC_SET(store->pool_bytes, bytes);
    METRIC_SET(store->pool_items, items);
    partition_set_unlock(&all, store);
}
