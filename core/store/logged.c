/* This file implements the parts that are specific to a logged store (see logged.h): its clock,
 * claims on eviction victims, and limit checks before a write is proposed. The writes themselves
 * are the same for every store (partition.c, value.c). The Raft log is implemented elsewhere.
 *
 * The node-wide deficit is computed in the same way for bytes and for items:
 *
 *   deficit = reserved - claimed - pool
 *
 * The pool is the limit minus the quotas of all partitions (store.h). `reserved` and `claimed`
 * belong to proposals in flight. Applying a proposal changes the pool by about the same amount, and
 * logged_settled() then removes the proposal from both counters. */
#include "core/store/logged.h"

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/store/tier_private.h"

#define SURPLUS_VICTIMS_MAX 128 /* Maximum number of cold victims per lock acquisition. */
/* Maximum victims for one write. Periodic maintenance evicts the rest. */
#define SPREAD_VICTIMS_MAX 65536

static void counter_add(int64_t *at, int64_t n) { __atomic_fetch_add(at, n, __ATOMIC_RELAXED); }

void store_set_logged(struct store *store)
{
    store->logged = true;
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        LOOM_ASSERT(store->partitions[i].stats.n_items == 0);
        store->partitions[i].logged = true;
    }
}

bool store_logged(const struct store *store) { return store->logged; }

/* ---- time ------------------------------------------------------------------------------------ */

void logged_read(struct partition *p)
{
    p->frozen = true;
    p->applies = false;
    if (p->now_ms < p->timestamp_ms) p->now_ms = p->timestamp_ms;
}

void partition_apply(struct partition *p, uint64_t timestamp_ms)
{
    LOOM_ASSERT(p->logged);
    stall_lock(&p->lock);
    p->frozen = false;
    p->applies = true;
    p->now_ms = timestamp_ms;
    if (p->timestamp_ms < timestamp_ms) p->timestamp_ms = timestamp_ms;
}

void partition_set_apply(const struct partition_set *set, struct store *store,
                         uint64_t timestamp_ms)
{
    for (uint32_t w = 0; w < STORE_PARTITIONS_MAX / 64; w++)
        for (uint64_t bits = set->bits[w]; bits != 0; bits &= bits - 1)
            partition_apply(&store->partitions[w * 64 + (uint32_t)__builtin_ctzll(bits)],
                            timestamp_ms);
}

/* ---- claims ---------------------------------------------------------------------------------- */

static void count_claim(struct partition *p, const loom_entry *e, int sign)
{
    METRIC_ADD(p->claimed_bytes, sign * (int64_t)entry_charge(e));
    METRIC_ADD(p->claimed_items, sign);
    METRIC_ADD(p->tier.claimed_stored_bytes, sign * locator_stored_bytes(p, e));
}

/* claim() marks e as an eviction victim. A fallback victim, which the policy did not choose, is
 * also removed from the policy, so that the policy cannot choose it later. */
static loom_entry *claim(struct partition *p, loom_entry *e, uint64_t hash, bool is_fallback)
{
    if (is_fallback) {
        const struct policy *policy = policy_of(p, e);

        SLOW_POLICY_CALL(policy->ops.removed(policy->self, e, hash, LOOM_DELETED));
        e->size_flags |= ENTRY_UNTRACKED;
    }
    e->size_flags |= LOOM_ENTRY_CLAIMED;
    count_claim(p, e, 1);
    return e;
}

static loom_entry *claim_next(struct partition *p, struct loom_room *request)
{
    uint64_t hash;
    bool is_fallback;

    if ((uint64_t)p->claimed_items >= p->stats.n_items) return NULL;
    loom_entry *e = quota_next_victim(p, request, &hash, &is_fallback);

    return e != NULL ? claim(p, e, hash, is_fallback) : NULL;
}

/* Entries that are protected by a large write stay claimed until another victim is found. Otherwise
 * the policy might choose them again. */
loom_entry *partition_claim(struct partition *p, struct loom_room *request)
{
    loom_entry *passed[DRY_RUN_KEYS], *e = claim_next(p, request);
    uint32_t n = 0;

    if (!protected_keys_active(p->store, p->now_ms)) return e;
    for (; e != NULL && n < DRY_RUN_KEYS && protected_keys_has(p->store, entry_hash(p, e));
         e = claim_next(p, request))
        passed[n++] = e;
    for (uint32_t i = 0; i < n; i++) partition_unclaim(p, passed[i]);
    return e;
}

void partition_claim_over(struct partition *p, const loom_entry *e) { count_claim(p, e, -1); }

void partition_unclaim(struct partition *p, loom_entry *e)
{
    if (entry_is_cold(e)) {
        cold_promote(p, e);
        return;
    }
    const struct policy *policy = policy_of(p, e);
    bool is_fallback = (e->size_flags & ENTRY_UNTRACKED) != 0;

    count_claim(p, e, -1);
    e->size_flags &= ~(LOOM_ENTRY_CLAIMED | ENTRY_UNTRACKED);
    if (!is_fallback) {
        SLOW_POLICY_CALL(policy->ops.restored(policy->self, e));
        return;
    }
    e->word.all = 0;
    e->touch = 0;
    SLOW_POLICY_CALL(policy->ops.inserted(policy->self, e, entry_hash(p, e)));
}

static struct loom_key logical_key_of(const struct partition *p, const loom_entry *e)
{
    return (struct loom_key){.at = loom_entry_key(e),
                             .hash = entry_hash(p, e),
                             .bytes = e->key_bytes,
                             .db = store_db_logical(p->store, loom_entry_db(e))};
}

bool logged_evict(const struct store_key *key)
{
    struct partition *p = key->partition;
    loom_entry *e = key_index_find(&p->keys, &key->key);

    LOOM_ASSERT(!p->frozen);
    if (e != NULL) partition_evict(p, e, key->key.hash);
    return e != NULL;
}

void logged_evict_expiring(const struct store_key *key)
{
    struct partition *p = key->partition;
    loom_entry *e = key_index_find(&p->keys, &key->key);

    if (e == NULL) return;
    if (e->size_flags & LOOM_ENTRY_EXPIRES) logged_evict(key);
    else if (e->size_flags & LOOM_ENTRY_CLAIMED) partition_unclaim(p, e);
}

void logged_restore(const struct store_key *key, uint64_t now_ms)
{
    struct partition *p = key->partition;

    partition_lock(p, now_ms);
    loom_entry *e = key_index_find(&p->keys, &key->key);

    if (e != NULL && (e->size_flags & LOOM_ENTRY_CLAIMED)) partition_unclaim(p, e);
    partition_unlock(p);
}

struct swapped {
    struct partition *p;
    uint8_t a, b;
};

static void unclaim_swapped(void *arg, loom_entry *e)
{
    const struct swapped *swapped = arg;
    uint8_t db = loom_entry_db(e);

    if ((e->size_flags & LOOM_ENTRY_CLAIMED) && (db == swapped->a || db == swapped->b))
        partition_unclaim(swapped->p, e);
}

/* This scans every entry of each partition that has claimed victims. That is acceptable because
 * SWAPDB is rare. */
void logged_swapped(struct store *store, uint8_t a, uint8_t b)
{
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct swapped swapped = {&store->partitions[i], a, b};
        struct partition *p = swapped.p;
        uint64_t cursor = 0;

        if (p->claimed_items == 0) continue;
        do cursor = key_index_scan(&p->keys, cursor, unclaim_swapped, &swapped);
        while (cursor != 0);
    }
}

/* ---- reserving space before a write is proposed ---------------------------------------------- */

/* This struct selects the counters of one limit, either bytes or items. */
struct side {
    int64_t max; /* The limit, or 0 if it is unlimited or the storage tier enforces it. */
    const int64_t *pool;
    struct in_flight *flight;
};

static struct side side_bytes(struct store *store)
{
    return (struct side){tier_handles_limit(store) ? 0 : METRIC_READ(store->max_memory),
                         &store->pool_bytes, &store->in_flight_bytes};
}

static struct side side_items(struct store *store)
{
    return (struct side){METRIC_READ(store->max_items), &store->pool_items,
                         &store->in_flight_items};
}

static int64_t deficit(const struct side *side)
{
    if (side->max == 0) return 0;
    return METRIC_READ(side->flight->reserved) - METRIC_READ(side->flight->claimed) -
           METRIC_READ(*side->pool);
}

static void report_claimed(struct partition *p, const loom_entry *e,
                           struct logged_reservation *reservation,
                           void (*victim)(void *arg, const struct loom_key *key), void *arg)
{
    int64_t bytes = (int64_t)entry_charge(e);
    struct loom_key key = logical_key_of(p, e);

    reservation->claimed_bytes += bytes;
    reservation->claimed_items++;
    counter_add(&p->store->in_flight_bytes.claimed, bytes);
    counter_add(&p->store->in_flight_items.claimed, 1);
    victim(arg, &key);
}

/* claim_and_report() claims one more victim, adds it to the reservation and passes it to victim().
 * It returns false if there is none. */
static bool claim_and_report(struct partition *p, struct loom_room request,
                             struct logged_reservation *reservation,
                             void (*victim)(void *arg, const struct loom_key *key), void *arg)
{
    request.struct_size = sizeof request;
    const loom_entry *e = partition_claim(p, &request);

    if (e != NULL) report_claimed(p, e, reservation, victim, arg);
    return e != NULL;
}

/* lack() returns how much this partition must still evict for its own proposal. Any earlier deficit
 * of the node is left to logged_rebalance(). */
static int64_t lack(const struct side *side, const struct quota *quota, int64_t wanted,
                    int64_t found)
{
    if (side->max == 0) return 0;
    int64_t lacking = deficit(side) - (quota->granted - quota->used);

    return lacking < wanted - found ? lacking : wanted - found;
}

/* claim_for() claims victims in p until a write of this size fits. The caller holds the lock. */
static int claim_for(struct partition *p, int64_t bytes, int64_t items,
                     struct logged_reservation *reservation,
                     void (*victim)(void *arg, const struct loom_key *key), void *arg)
{
    const struct side in_bytes = side_bytes(p->store), in_items = side_items(p->store);
    const struct logged_reservation before = *reservation;

    for (uint32_t n = 0; n < LOGGED_VICTIMS_MAX; n++) {
        int64_t lack_bytes =
            lack(&in_bytes, &p->bytes, bytes, reservation->claimed_bytes - before.claimed_bytes);
        int64_t lack_items =
            lack(&in_items, &p->items, items, reservation->claimed_items - before.claimed_items);

        if (lack_bytes <= 0 && lack_items <= 0) return 0;
        if (!store_evicts(p->store)) return LOOM_E_NOSPACE;
        if (lack_bytes > 0 &&
            quota_under_share(p->store, p->bytes.used - p->claimed_bytes, in_bytes.max))
            return 0;
        if (lack_items > 0 &&
            quota_under_share(p->store, p->items.used - p->claimed_items, in_items.max))
            return 0;
        const struct loom_room request = {.bytes = lack_bytes > 0 ? (uint64_t)lack_bytes : 0,
                                          .items = lack_items > 0 ? (uint64_t)lack_items : 0};

        if (!claim_and_report(p, request, reservation, victim, arg)) return 0;
    }
    return 0;
}

static void reserve_space(struct store *store, struct logged_reservation *reservation,
                          int64_t bytes, int64_t items)
{
    reservation->bytes += bytes;
    reservation->items += items;
    if (bytes != 0) counter_add(&store->in_flight_bytes.reserved, bytes);
    if (items != 0) counter_add(&store->in_flight_items.reserved, items);
}

int logged_reserve(struct partition *p, int64_t bytes, int64_t items,
                   struct logged_reservation *reservation,
                   void (*victim)(void *arg, const struct loom_key *key), void *arg,
                   uint64_t now_ms)
{
    const struct side in_bytes = side_bytes(p->store), in_items = side_items(p->store);
    int rc;

    if (in_bytes.max == 0 || bytes < 0) bytes = 0;
    if (in_items.max == 0 || items < 0) items = 0;
    if (bytes == 0 && items == 0) return 0;
    bool fits = bytes <= in_bytes.max && items <= in_items.max;

    reserve_space(p->store, reservation, bytes, items);
    if (fits && deficit(&in_bytes) <= 0 && deficit(&in_items) <= 0) return 0;
    partition_lock(p, now_ms);
    rc = fits ? claim_for(p, bytes, items, reservation, victim, arg) : LOOM_E_NOSPACE;
    if (rc != 0) {
        reserve_space(p->store, reservation, -bytes, -items);
        METRIC_ADD(p->stats.oom, 1);
    }
    partition_unlock(p);
    return rc;
}

void logged_settled(struct store *store, struct logged_reservation *reservation)
{
    reserve_space(store, reservation, -reservation->bytes, -reservation->items);
    if (reservation->claimed_items != 0) {
        counter_add(&store->in_flight_bytes.claimed, -reservation->claimed_bytes);
        counter_add(&store->in_flight_items.claimed, -reservation->claimed_items);
    }
    *reservation = (struct logged_reservation){0};
}

/* ---- rebalancing ----------------------------------------------------------------------------- */

static int64_t slack(const struct quota *quota)
{
    int64_t n = METRIC_READ(quota->granted) - METRIC_READ(quota->used);

    return n > 0 ? n : 0;
}

/* excess() returns the node's real deficit. It subtracts the unused quota that partitions have
 * taken from the pool. It costs O(partitions), but only when the pool shows a deficit. */
static int64_t excess(struct store *store, const struct side *side, bool by_bytes)
{
    int64_t left = deficit(side);

    for (uint32_t i = 0; left > 0 && i < store->n_partitions; i++)
        left -= slack(by_bytes ? &store->partitions[i].bytes : &store->partitions[i].items);
    return left;
}

/* claim_surplus() claims cold entries while the storage tier has too many. It returns the same
 * results as logged_rebalance(). */
static struct partition *claim_surplus(struct store *store, uint32_t first, uint32_t n,
                                       struct logged_reservation *reservation,
                                       void (*victim)(void *arg, const struct loom_key *key),
                                       void *arg, uint64_t now_ms)
{
    struct partition_set tried = {{0}};
    struct partition *p;

    while (store_evicts(store) && tier_has_surplus(store) &&
           (p = tier_coldest(store, first, n, &tried)) != NULL) {
        uint32_t n_reported = 0;

        partition_set_add(&tried, p->index);
        partition_lock(p, now_ms);
        for (loom_entry *e; n_reported < SURPLUS_VICTIMS_MAX && n_reported <= p->tier.cold.n / 16 &&
                            tier_has_surplus(store) && (e = cold_victim(p)) != NULL;
             n_reported++)
            report_claimed(p, claim(p, e, entry_hash(p, e), true), reservation, victim, arg);
        partition_unlock(p);
        if (n_reported > 0) return p;
    }
    return NULL;
}

struct partition *logged_rebalance(struct store *store, uint32_t first, uint32_t n,
                                   struct logged_reservation *reservation,
                                   void (*victim)(void *arg, const struct loom_key *key), void *arg,
                                   uint64_t now_ms)
{
    const struct side in_bytes = side_bytes(store), in_items = side_items(store);
    struct partition_set tried = {{0}};

    LOOM_ASSERT(first + n <= store->n_partitions);
    for (;;) {
        bool bytes = excess(store, &in_bytes, true) > 0;

        if (!bytes && excess(store, &in_items, false) <= 0) break;
        uint32_t n_reported = 0, n_victims;
        struct partition *p =
            quota_pick_partition(store, first, n, bytes, &tried, now_ms, &n_victims);

        if (p == NULL || !store_evicts(store)) break;
        partition_set_add(&tried, p->index);
        partition_lock(p, now_ms);
        quota_release_all(p);
        while (n_reported < n_victims &&
               (excess(store, &in_bytes, true) > 0 || excess(store, &in_items, false) > 0) &&
               claim_and_report(p, (struct loom_room){.items = 1}, reservation, victim, arg))
            n_reported++;
        partition_unlock(p);
        if (n_reported > 0) return p;
    }
    if (store->tier == NULL) return NULL;
    return claim_surplus(store, first, n, reservation, victim, arg, now_ms);
}

/* claim_some() claims up to n_victims entries of p, and returns false if it found none. Cold
 * entries go first if the number of keys is the reason. */
static bool claim_some(struct partition *p, uint32_t n_victims, int64_t bytes, int64_t items,
                       struct logged_reservation *reservation,
                       void (*victim)(void *arg, const struct loom_key *key), void *arg)
{
    uint32_t n = 0;

    for (; n < n_victims && (bytes > 0 || items > 0); n++, items--) {
        const struct loom_room request = {.bytes = bytes > 0 ? (uint64_t)bytes : 0,
                                          .items = items > 0 ? (uint64_t)items : 0};
        loom_entry *e = items > 0 && p->tier.cold.n > 0 ? cold_victim(p) : NULL;
        int64_t before = reservation->claimed_bytes;

        if (e != NULL)
            report_claimed(p, claim(p, e, entry_hash(p, e), true), reservation, victim, arg);
        else if (!claim_and_report(p, request, reservation, victim, arg)) break;
        bytes -= reservation->claimed_bytes - before;
    }
    return n > 0;
}

void logged_claim(struct store *store, uint32_t first, uint32_t n, int64_t bytes, int64_t items,
                  struct logged_reservation *reservation,
                  void (*victim)(void *arg, const struct loom_key *key), void *arg, uint64_t now_ms)
{
    struct partition_set tried = {{0}};
    struct partition *p;
    uint32_t n_victims;

    while ((p = quota_pick_partition(store, first, n, bytes > 0, &tried, now_ms, &n_victims))) {
        partition_set_add(&tried, p->index);
        partition_lock(p, now_ms);
        quota_release_all(p);
        bool found = claim_some(p, n_victims, bytes, items, reservation, victim, arg);

        partition_unlock(p);
        if (found) return;
    }
}

int logged_refuse(struct partition *p) { return quota_refuse_write(p); }

bool logged_has_space(struct store *store, int64_t bytes, int64_t items)
{
    const struct side in_bytes = side_bytes(store), in_items = side_items(store);

    return (in_bytes.max == 0 || deficit(&in_bytes) + bytes <= 0) &&
           (in_items.max == 0 || deficit(&in_items) + items <= 0);
}

int logged_reserve_spread(struct store *store, uint32_t first, uint32_t n, int64_t bytes,
                          int64_t items, struct logged_reservation *reservation,
                          void (*victim)(void *arg, const struct loom_key *key), void *arg,
                          uint64_t now_ms)
{
    const struct side in_bytes = side_bytes(store), in_items = side_items(store);
    const struct logged_reservation before = *reservation;

    if (in_bytes.max == 0 || bytes < 0) bytes = 0;
    if (in_items.max == 0 || items < 0) items = 0;
    /* These partitions free their share of the write. They free more if an earlier deficit shows
     * that periodic maintenance is not keeping up. */
    int64_t old_bytes = excess(store, &in_bytes, true);
    int64_t due_bytes = bytes * n / store->n_partitions + (old_bytes > 0 ? old_bytes : 0);

    if (due_bytes > bytes) due_bytes = bytes;
    reserve_space(store, reservation, bytes, items);
    if (!store_evicts(store) && ((bytes > 0 && excess(store, &in_bytes, true) > 0) ||
                                 (items > 0 && excess(store, &in_items, false) > 0))) {
        reserve_space(store, reservation, -bytes, -items);
        return quota_refuse_write(&store->partitions[first]);
    }
    for (int64_t n_claimed = 0; n_claimed < SPREAD_VICTIMS_MAX;) {
        if (reservation->claimed_bytes - before.claimed_bytes >= due_bytes && n_claimed >= items)
            break;
        if (logged_rebalance(store, first, n, reservation, victim, arg, now_ms) == NULL) break;
        n_claimed = reservation->claimed_items - before.claimed_items;
    }
    return 0;
}

int64_t logged_growth(const struct store *store, size_t key_bytes, uint64_t value_bytes)
{
    size_t head = sizeof(loom_entry) + key_bytes;

    if (value_bytes <= store->inline_max) return (int64_t)arena_charge(head + value_bytes);
    return (int64_t)(arena_charge(head + sizeof(struct loom_blob *)) +
                     mem_charge_of(sizeof(struct loom_blob) + value_bytes));
}

/* ---- expiry ---------------------------------------------------------------------------------- */

struct expiry_reporter {
    struct partition *p;
    void (*each)(void *arg, const struct loom_key *key);
    void *arg;
};

static void report_expired(void *arg, loom_entry *e)
{
    const struct expiry_reporter *reporter = arg;
    const struct loom_key key = logical_key_of(reporter->p, e);

    reporter->each(reporter->arg, &key);
}

uint32_t logged_expired(struct store *store, uint32_t partition, uint64_t now_ms,
                        uint32_t budget_us, void (*each)(void *arg, const struct loom_key *key),
                        void *arg)
{
    struct partition *p = &store->partitions[partition];
    struct expiry_reporter reporter = {p, each, arg};

    partition_lock(p, now_ms);
    uint64_t start_ns = clock_monotonic_ns();
    key_index_step(&p->keys, INDEX_TICK_BUCKETS);
    uint64_t n = partition_expired(p, budget_us, LOGGED_EXPIRED_MAX, report_expired, &reporter);
    quota_release(p);
    partition_record_lock_time(p, start_ns);
    partition_unlock(p);
    return (uint32_t)n;
}

bool logged_expire(const struct store_key *key)
{
    struct partition *p = key->partition;
    loom_entry *e = key_index_find(&p->keys, &key->key);

    LOOM_ASSERT(!p->frozen);
    if (e == NULL || !entry_expired(e, p->now_ms)) return false;
    partition_remove_expired(p, e);
    return true;
}
