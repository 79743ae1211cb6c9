/* This file manages the cold entries, which the eviction policy no longer tracks. It decides when
 * to demote hot entries and when to evict cold entries (see tier.h). The amount of memory to free
 * is:
 *
 *   shortfall = headroom - pool - memory that queued writes will free */
#include "core/base/clock.h"
#include "core/base/mem_limit.h"
#include "core/store/restore.h"
#include "plugins/internal/tiering/tier_private.h"

#define FLUSH_STEPS 128u
#define HEADROOM_MAX_BYTES (32 << 20)
/* This much is demoted beyond the shortfall, so that backend writes are batched. */
#define AHEAD_MAX_BYTES (256 << 10)
/* A smaller value stays in memory, because it is hardly larger than its locator. */
#define VALUE_MIN_BYTES 64u
#define STEPS_PER_HOLD 64u
#define STEPS_PER_CALL 1024u
/* One search for a victim skips at most this many cold entries that may not be evicted. */
#define PASSED_MAX 64u
#define CLOCK_BUCKETS 16 /* Number of index buckets that the CLOCK hand visits per step. */
#define COLD_PAUSE_MS 50u
#define CATCH_UP_MS 50u

/* ---- the cold list --------------------------------------------------------------------------- */

/* cold_charge() returns the memory that a cold entry counts for. It excludes a value that is still
 * being written, so the result stays constant while the entry is cold. */
static int64_t cold_charge(const loom_entry *e)
{
    return (int64_t)(entry_locator(e) != NULL ? arena_charge(loom_entry_bytes(e))
                                              : entry_charge(e));
}

void cold_add(struct partition *p, loom_entry *e)
{
    e->size_flags |= ENTRY_UNTRACKED;
    loom_list_push(&p->space, &p->tier.cold, e);
    METRIC_ADD(p->tier.n_cold, 1);
    METRIC_ADD(p->tier.cold_bytes, cold_charge(e));
}

void cold_remove(struct partition *p, loom_entry *e)
{
    e->size_flags &= ~ENTRY_UNTRACKED;
    loom_list_remove(&p->space, &p->tier.cold, e);
    METRIC_ADD(p->tier.n_cold, -1);
    METRIC_ADD(p->tier.cold_bytes, -cold_charge(e));
}

void cold_promote(struct partition *p, loom_entry *e)
{
    cold_remove(p, e);
    policy_insert(p, e, entry_hash(p, e));
}

loom_entry *cold_victim(struct partition *p)
{
    const struct policy *policy = p->shared.policy;

    for (uint32_t n = 0;
         p->shared.evicts != EVICTS_NOTHING && n < PASSED_MAX && n < p->tier.cold.n;) {
        loom_entry *e = loom_entry_at(&p->space, p->tier.cold.oldest);

        if (flush_detach(p, e, LOOM_REMOVAL_CLEARED)) continue;
        n++;
        if ((!policy->only_expiring || (e->size_flags & ENTRY_EXPIRES)) &&
            !entry_is_kept(p->store, e) &&
            !(protected_keys_active(p->shared.pool, p->now_ms) &&
              protected_keys_has(p->shared.pool, entry_hash(p, e)))) {
            cold_promote(p, e);
            return e;
        }
        loom_list_remove(&p->space, &p->tier.cold, e);
        loom_list_push(&p->space, &p->tier.cold, e);
    }
    return NULL;
}

/* ---- totals ---------------------------------------------------------------------------------- */

int64_t tier_headroom_bytes(const struct store *store)
{
    int64_t bytes = LOAD_RELAXED(tier_of(store)->pool->max_bytes) / 16;

    return bytes < HEADROOM_MAX_BYTES ? bytes : HEADROOM_MAX_BYTES;
}

int64_t tier_shortfall_bytes(const struct store *store)
{
    if (!tier_has_limit(store)) return INT64_MIN / 2;
    return tier_headroom_bytes(store) - LOAD_RELAXED(tier_of(store)->pool->free_bytes) -
           LOAD_RELAXED(tier_of(store)->writing_bytes);
}

static bool is_far_over(const struct store *store)
{
    return tier_has_limit(store) &&
           LOAD_RELAXED(tier_of(store)->pool->free_bytes) < -tier_headroom_bytes(store);
}

/* The entry ends up as after a failed write, so its next demotion stores the value again. */
void cold_repair(struct partition *p, loom_entry *e, struct blob *value)
{
    if (is_far_over(p->store)) return;
    if (entry_is_cold(e)) cold_promote(p, e);
    locator_release(p, e);
    locator_attach(p, e, blob_hold(value));
    entry_locator(e)->awaits_repair = entry_locator(e)->is_unreadable = false;
}

/* cold_excess_bytes() returns the amount by which cold entries exceed two thirds of the memory
 * limit. */
static int64_t cold_excess_bytes(const struct store *store)
{
    const struct tier *tier = tier_of(store);
    int64_t bytes = -LOAD_RELAXED(tier->pool->max_bytes) / 3 * 2;

    for (uint32_t i = 0; i < tier->n_partitions; i++)
        bytes += LOAD_RELAXED(tier->partitions[i].tier.cold_bytes);
    return bytes;
}

/* stored_excess_bytes() returns the amount by which the stored data exceeds the backend's capacity
 * minus a reserve of 1/part. */
static int64_t stored_excess_bytes(const struct tier *tier, int64_t part)
{
    int64_t capacity = LOAD_RELAXED(tier->capacity_bytes);

    return LOAD_RELAXED(tier->stored_bytes) - (capacity - capacity / part);
}

/* has_many_flushed() returns true if more than 1/64 of the entries are flushed. The tier's totals
 * include them, so no key is evicted for the tier until they have been freed. */
static bool has_many_flushed(const struct store *store)
{
    struct partition_stats stats = {0};

    if (LOAD_RELAXED(store_extensions(store)->flushed_bytes) > 0) store_stats(store, &stats);
    return stats.n_flushed > stats.n_items / 64;
}

/* tier_has_surplus() returns true if cold keys must be evicted. It costs O(partitions) relaxed
 * loads. */
static bool tier_has_surplus(const struct store *store)
{
    if (has_many_flushed(store)) return false;
    /* The space that is normally kept free is the grace of a restore. */
    if (store_restore_phase(store) != RESTORE_OFF) return false;
    return stored_excess_bytes(tier_of(store), 16) > 0 ||
           (tier_shortfall_bytes(store) > 0 && cold_excess_bytes(store) > 0);
}

/* items_for() returns how many of n items, which use all_bytes together, make up `bytes`. */
static int64_t items_for(int64_t bytes, int64_t n, int64_t all_bytes)
{
    if (bytes <= 0 || n <= 0 || all_bytes <= 0) return 0;
    return (int64_t)((double)bytes * (double)n / (double)all_bytes) + 1;
}

int64_t tier_surplus_items(const struct store *store)
{
    struct tier_status status;

    if (!tier_has_surplus(store)) return 0;
    tier_status(store, &status);
    int64_t for_backend = items_for(stored_excess_bytes(tier_of(store), 16),
                                    (int64_t)status.n_values, (int64_t)status.stored_bytes);
    int64_t for_memory = items_for(tier_shortfall_bytes(store) > 0 ? cold_excess_bytes(store) : 0,
                                   (int64_t)status.n_cold, (int64_t)status.cold_bytes);

    return for_backend > for_memory ? for_backend : for_memory;
}

/* tier_is_pressed() returns true if a partition without hot entries must evict cold entries. Until
 * then, other partitions evict instead, because a hot entry frees about a hundred times as much
 * memory. */
static bool tier_is_pressed(const struct store *store)
{
    return store_max_items(store) != 0 ||
           tier_shortfall_bytes(store) > 4 * tier_headroom_bytes(store);
}

/* Evicting a cold entry frees little memory. Cold entries are therefore preferred only when the
 * item limit or the tier's surplus is the reason for evicting. */
loom_entry *tier_next_victim(struct pool_part *part, struct loom_evict_request *request,
                             uint64_t *ret_hash, bool *ret_is_fallback)
{
    struct partition *p = part->partition;
    const struct store *store = p->store;
    bool lacks_items = tier_handles_limit(store) && store_max_items(store) != 0;
    loom_entry *e = lacks_items || tier_has_surplus(store) ? cold_victim(p) : NULL;

    if (e == NULL && ((e = policy_victim(part, request, ret_hash, ret_is_fallback)) != NULL ||
                      policy_refuses(request)))
        return e;
    if (e == NULL && (!tier_is_pressed(store) || (e = cold_victim(p)) == NULL)) return NULL;
    *ret_hash = entry_hash(p, e);
    *ret_is_fallback = true;
    return e;
}

/* tier_coldest() returns the partition in [first, first + n) with the most cold entries, skipping
 * the partitions in `empty`. It returns NULL if none has cold entries. */
static struct partition *tier_coldest(struct store *store, uint32_t first, uint32_t n,
                                      const struct partition_set *empty)
{
    const struct tier *tier = tier_of(store);
    struct partition *best = NULL;
    int64_t most = 0;

    for (uint32_t i = first; i < first + n; i++) {
        int64_t has = LOAD_RELAXED(tier->partitions[i].tier.n_cold);

        if (has <= most || partition_set_has(empty, i)) continue;
        best = &tier->partitions[i];
        most = has;
    }
    return best;
}

static struct partition *hottest(struct store *store, const struct partition_set *empty)
{
    const struct tier *tier = tier_of(store);
    struct partition *best = NULL;
    int64_t most = INT64_MIN;

    for (uint32_t i = 0; i < tier->n_partitions; i++) {
        struct partition *p = &tier->partitions[i];
        int64_t has = LOAD_RELAXED(p->shared.bytes.used) - LOAD_RELAXED(p->tier.cold_bytes) -
                      LOAD_RELAXED(p->tier.writing_bytes);

        if (has <= most || partition_set_has(empty, i)) continue;
        best = p;
        most = has;
    }
    return best;
}

/* ---- demoting -------------------------------------------------------------------------------- */

struct hand {
    struct partition *p;
    loom_entry *found;
};

/* pass_hand() implements CLOCK (Corbato, 1968) over the index. It finds entries to demote when the
 * eviction policy supplies none. */
static void pass_hand(void *arg, loom_entry *e)
{
    struct hand *hand = arg;
    uint8_t count = e->touch & LOOM_TOUCH_COUNT_MASK;

    if (hand->found != NULL || (e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED)) ||
        part_of_entry(hand->p, e) != &hand->p->shared)
        return;
    const struct policy *policy = policy_of(hand->p, e);

    if (count == 0 || (policy != NULL && policy->ops.evict != NULL)) hand->found = e;
    else e->touch = (uint8_t)(e->touch - count + count / 2);
}

/* take_hot_victim() selects a hot entry to demote and removes it from its policy. It returns NULL
 * if this step found none. */
static loom_entry *take_hot_victim(struct partition *p)
{
    struct loom_evict_request request = {.struct_size = sizeof request, .items = 1};
    struct pool_part *part = &p->shared;
    uint64_t n_known = part->policy->n_items + (part->former != NULL ? part->former->n_items : 0);
    uint64_t hash;
    struct hand hand = {p, NULL};
    bool is_fallback = true;

    /* Under a volatile-* policy, keys with and without a TTL are demoted in proportion to their
     * numbers. */
    if (n_known > 0 && random_below(&p->random, part_hot_items(part)) < n_known)
        hand.found = policy_victim(part, &request, &hash, &is_fallback);
    if (hand.found == NULL) is_fallback = true;
    for (int n = 0; hand.found == NULL && n < CLOCK_BUCKETS; n++)
        p->tier.cursor = key_index_scan(&p->keys, p->tier.cursor, pass_hand, &hand);
    if (hand.found != NULL)
        policy_remove(p, hand.found, entry_hash(p, hand.found),
                      is_fallback ? LOOM_REMOVAL_DELETED : LOOM_REMOVAL_EVICTED);
    return hand.found;
}

static void demote(struct partition *p, loom_entry *e)
{
    const struct locator *locator = entry_locator(e);
    bool is_stored = locator != NULL && (locator->place != 0 || locator_is_lost(locator));
    bool was_refusable = mem_set_refusable(false); /* Demotion frees more than it takes. */

    if (e == p->refused) STORE_RELAXED(p->refused, NULL);
    if (!is_stored &&
        (locator != NULL ? !locator->is_writing : entry_value(e).bytes >= VALUE_MIN_BYTES))
        e = tier_offload(p, e);
    mem_set_refusable(was_refusable);
    cold_add(p, e);
    /* The entry is marked as cold first, so that its former policy is not notified of its size. */
    if (is_stored) locator_attach(p, e, NULL);
}

bool cold_demote_stored(struct partition *p, loom_entry *e, uint64_t hash, bool is_fallback)
{
    if (entry_locator(e)->place == 0 || e == p->pinned) return false;
    policy_remove(p, e, hash, is_fallback ? LOOM_REMOVAL_DELETED : LOOM_REMOVAL_EVICTED);
    demote(p, e);
    return true;
}

static bool may_demote(const struct tier *tier)
{
    const struct store *store = tier->store;

    if (stored_excess_bytes(tier, 64) >= 0 || tier_hangs(tier, &tier->writer_since_ms) ||
        clock_boot_ms() < LOAD_RELAXED(tier->paused_until_ms))
        return false;
    /* A restore must not succeed with far more cold keys than the node will keep after it. */
    if (store_restore_phase(store) == RESTORE_LOADING && !is_far_over(store) &&
        LOAD_RELAXED(tier->partitions[0].shared.evicts) == EVICTS_ALL)
        return cold_excess_bytes(store) < tier_headroom_bytes(store) * 3 / 2;
    /* In a logged store, cold entries are evicted later, through the Raft log. Until then, demotion
     * must not take all the small values away from the policy. */
    return !store_logged(store) || !pool_evicts(tier->pool) || is_far_over(store) ||
           cold_excess_bytes(store) < tier_headroom_bytes(store);
}

/* should_demote_more() returns true if demotion should continue once a shortfall has been found. It
 * keeps the write queue bounded. */
static bool should_demote_more(const struct tier *tier)
{
    int64_t headroom = tier_headroom_bytes(tier->store);
    int64_t ahead = headroom / 4 < AHEAD_MAX_BYTES ? headroom / 4 : AHEAD_MAX_BYTES;

    return tier_shortfall_bytes(tier->store) > -ahead &&
           LOAD_RELAXED(tier->writing_bytes) <= 4 * headroom && stored_excess_bytes(tier, 64) < 0;
}

static int64_t shared_entry_bytes(const struct partition *p)
{
    return p->shared.bytes.used - p->shared.fixed_bytes;
}

static int64_t hot_bytes(const struct partition *p)
{
    return shared_entry_bytes(p) - p->tier.cold_bytes - p->tier.writing_bytes;
}

/* keep_awaited() keeps a fetched value hot, once, if the command that waits for it has not run yet.
 * It returns true if it did so. A large value would immediately be selected again, so demotion in
 * its partition pauses briefly. */
static bool keep_awaited(struct partition *p, loom_entry *e)
{
    struct locator *locator = entry_locator(e);

    if (locator == NULL || !locator->is_awaited) return false;
    locator->is_awaited = false;
    policy_insert(p, e, entry_hash(p, e));
    if (locator->bytes >= hot_bytes(p) / 8)
        STORE_RELAXED(p->tier.paused_until_ms, clock_boot_ms() + COLD_PAUSE_MS);
    return true;
}

static bool is_paused(const struct partition *p)
{
    uint64_t until_ms = LOAD_RELAXED(p->tier.paused_until_ms);

    return until_ms != 0 && clock_boot_ms() < until_ms;
}

/* demote_some() demotes a batch of entries of p and returns the number of steps to count. It
 * returns 0 if p has too little hot data to be worth searching. It unlocks p. */
static uint32_t demote_some(struct tier *tier, struct partition *p)
{
    uint32_t n = 0;
    uint64_t n_hot = p->shared.items.used > 0 ? part_hot_items(&p->shared) : 0;
    /* After this many entries, another partition may have the most hot data. */
    uint64_t n_most = n_hot / 16 + 1;

    while (n_hot > 0 && n < STEPS_PER_HOLD && n < n_most && !is_paused(p) &&
           (n == 0 || should_demote_more(tier))) {
        loom_entry *e = take_hot_victim(p);

        if (e == NULL) {
            if (hot_bytes(p) > shared_entry_bytes(p) / 64) n += STEPS_PER_HOLD;
            break;
        }
        if (!keep_awaited(p, e)) demote(p, e);
        quota_release_all(&p->shared);
        n++;
    }
    partition_unlock(p);
    return n;
}

static uint32_t evict_some(struct partition *p, uint64_t now_ms)
{
    uint32_t n = 0;

    if (!partition_lock_or_skip(p, now_ms)) return 0;
    uint32_t n_most = p->tier.cold.n / 16 + 1;

    for (loom_entry *e; n < STEPS_PER_HOLD && n < n_most &&
                        (n == 0 || tier_has_surplus(p->store)) && (e = cold_victim(p)) != NULL;
         n++) {
        partition_evict(p, e, entry_hash(p, e));
        quota_release_all(&p->shared);
    }
    partition_unlock(p);
    return n;
}

/* ---- when nothing can be written ------------------------------------------------------------- */

static void shed_each(void *arg, loom_entry *e)
{
    struct partition *p = arg;

    if (entry_locator(e) != NULL && !(e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED)) &&
        part_of_entry(p, e) == &p->shared && is_far_over(p->store))
        cold_demote_stored(p, e, entry_hash(p, e), true);
}

/* shed() drops fetched values from memory again. Without it, reads alone would fill the memory
 * while the backend accepts no writes. */
static void shed(struct store *store, uint64_t now_ms)
{
    struct partition *p = hottest(store, &(struct partition_set){{0}});

    if (!partition_lock_or_skip(p, now_ms)) return;
    quota_release_all(&p->shared);
    for (uint32_t n = 0; n < STEPS_PER_CALL && is_far_over(store); n++)
        p->tier.cursor = key_index_scan(&p->keys, p->tier.cursor, shed_each, p);
    partition_unlock(p);
}

/* ---- balancing ------------------------------------------------------------------------------- */

/* free_memory() evicts surplus cold entries and demotes hot entries. It returns false if memory is
 * still short and it cannot make progress. */
static bool free_memory(struct tier *tier, uint64_t now_ms, uint32_t *n_steps)
{
    struct store *store = tier->store;
    struct partition_set no_hot = {{0}}, no_cold = {{0}};
    uint32_t first, n_partitions = quota_range(tier->pool, &first);
    bool is_short = tier_shortfall_bytes(store) > 0,
         evicts = n_partitions > 0 && pool_evicts(tier->pool);
    bool any_paused = false;

    for (uint32_t n; *n_steps < STEPS_PER_CALL; *n_steps += n) {
        struct partition *p = evicts && tier_has_surplus(store)
                                  ? tier_coldest(store, first, n_partitions, &no_cold)
                                  : NULL;

        if (p != NULL) {
            if ((n = evict_some(p, now_ms)) == 0) partition_set_add(&no_cold, p->index);
            continue;
        }
        if (!is_short) break;
        if (!may_demote(tier) || (p = hottest(store, &no_hot)) == NULL)
            return tier_shortfall_bytes(store) <= 0 || any_paused;
        if (!should_demote_more(tier)) break;
        bool is_locked = partition_lock_or_skip(p, now_ms);

        if ((n = is_locked ? demote_some(tier, p) : 0) == 0) partition_set_add(&no_hot, p->index);
        /* A slow command only delays the demotion, so no write may be refused or evict for it. */
        any_paused |= !is_locked || is_paused(p);
    }
    return true;
}

bool tier_balance(struct tier *tier, uint64_t now_ms)
{
    struct store *store = tier->store;
    bool is_able = true, was_behind = tier_is_behind(store);
    uint32_t n_steps = 0;

    /* Flushed values must not cost live keys their space, even while a snapshot needs them. */
    for (uint32_t n = 0; n < FLUSH_STEPS && stored_excess_bytes(tier, 16) > 0; n++)
        if (!flush_force(store)) break;
    if (tier_shortfall_bytes(store) > 0 || stored_excess_bytes(tier, 16) > 0)
        is_able = free_memory(tier, now_ms, &n_steps);
    bool handles_limit = (is_able || LOAD_RELAXED(tier->writing_bytes) > 0 ||
                          clock_boot_ms() < LOAD_RELAXED(tier->held_until_ms)) &&
                         LOAD_RELAXED(tier->counts.write_failure) == 0 &&
                         !tier_hangs(tier, &tier->writer_since_ms);

    if (handles_limit != tier_handles_limit(store))
        STORE_RELAXED(store_extensions(store)->tier_handles_limit, handles_limit);
    if (!handles_limit && is_far_over(store)) shed(store, now_ms);
    if (was_behind && !tier_is_behind(store) && !LOAD_RELAXED(tier->stopping))
        tier->settings.woken(tier->settings.arg);
    return n_steps >= STEPS_PER_CALL;
}

/* A write from the Raft log has no client that could be throttled, so the applying thread waits for
 * the tier's writer instead. Recovery delays no client, so it waits for up to storage.timeout. It
 * would otherwise outrun a slow backend, and run out of memory. */
void tier_rebalance(struct store *store, uint64_t now_ms)
{
    struct tier *tier = tier_of(store);

    tier_balance(tier, now_ms);
    if (!store_logged(store) || !is_far_over(store)) return;
    const struct tier_settings *s = &tier->settings;
    uint32_t most_ms = s->is_loading != NULL && s->is_loading(s->arg) ? s->timeout_ms : CATCH_UP_MS;

    for (uint32_t ms = 0; ms < most_ms && is_far_over(store) && tier_is_behind(store) &&
                          !LOAD_RELAXED(tier->stopping);
         ms += 5) {
        pthread_mutex_lock(&tier->lock);
        tier_wait(tier, &tier->written, 5);
        pthread_mutex_unlock(&tier->lock);
        stall_report_progress();
    }
}
