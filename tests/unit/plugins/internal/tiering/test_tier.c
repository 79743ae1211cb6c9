/* This file tests that a tiered store holds the same data as an unlimited store, wherever the values reside, and that
 * its totals are correct. */
#include <criterion/criterion.h>
#include <criterion/parameterized.h>
#include <sched.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/store/compact.h"
#include "plugins/internal/cluster/check/digest.h"
#include "plugins/internal/tiering/tier_private.h"
#include "tests/unit/core/store/logged_kit.h"
#include "tests/unit/plugins/internal/wal/records/checkpoint_kit.h"

#define MEMORY_BYTES (2u << 20)

TestSuite(tier, .timeout = 300);

static void on_woken(void *arg) { (void)arg; }

static void add_tier(struct store *store, uint64_t max_stored_bytes)
{
    static struct registry *registry;
    static const uint64_t now_ms = 1;
    struct tier_settings settings = {.now_ms = &now_ms,
                                     .max_stored_bytes = max_stored_bytes,
                                     .n_readers = 2,
                                     .timeout_ms = 600000,
                                     .woken = on_woken};
    struct error error;
    char path[4096];

    snprintf(path, sizeof path, "%s/tests/fixtures", getenv("LOOM_BUILD_DIR"));
    cr_assert(registry_create(path, &registry, &error) == 0 && registry_load(registry, "moody.so", &error) == 0 &&
                  registry_find(registry, PLUGIN_STORAGE, "moody", &settings.backend, &error) == 0 &&
                  tier_open(store, &settings, &error) == 0 && tier_start(store, &error) == 0,
              "%s", error.text);
    store_rebalance(store, 0);
}

static struct tier_status status_of(const struct store *store)
{
    struct tier_status status;

    tier_status(store, &status);
    return status;
}

/* catch_up - as a client is made to. */
static void catch_up(struct store *store)
{
    while (tier_is_behind(store)) sched_yield();
}

struct counts {
    struct partition *p;
    int64_t n_cold, n_placed, stored_bytes, entry_bytes;
};

static void count_entry(void *arg, loom_entry *e)
{
    struct counts *c = arg;
    const struct locator *locator = entry_locator(e);

    c->n_cold += entry_is_cold(e);
    c->entry_bytes += (int64_t)entry_charge(e);
    if (locator == NULL) return;
    cr_assert(locator->place != 0 || locator->blob != NULL, "a value is nowhere");
    cr_assert(!(entry_is_cold(e) && locator->place != 0 && locator->blob != NULL), "a cold value is in memory");
    c->n_placed += locator->place != 0;
    if (locator->place != 0) c->stored_bytes += locator_stored_bytes(c->p, e);
}

/* verify_and_close - with the threads ended, so that nothing moves. */
static void verify_and_close(struct store *store)
{
    struct counts all = {0};

    tier_halt(store);
    while (tier_write_step(tier_of(store))) continue;
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = all.p = store_partition(store, i);
        uint64_t cursor = 0;

        all.n_cold = all.entry_bytes = 0;
        key_index_step(&p->keys, UINT32_MAX);
        do cursor = key_index_scan(&p->keys, cursor, count_entry, &all);
        while (cursor != 0);
        cr_assert(loom_list_verify(&p->space, &p->tier.cold));
        cr_assert(all.n_cold == p->tier.cold.n && all.n_cold == p->tier.n_cold);
        cr_assert_eq(all.entry_bytes, p->entry_bytes);
        cr_assert(p->tier.writing_bytes == 0);
    }
    cr_assert_eq((uint64_t)all.n_placed, status_of(store).n_values);
    cr_assert_eq((uint64_t)all.stored_bytes, status_of(store).stored_bytes);
    cr_assert(tier_of(store)->writing_bytes == 0 && tier_of(store)->fetching_bytes == 0);
    cr_assert(tier_of(store)->n_holds[0] == 0 && tier_of(store)->n_holds[1] == 0);
    cr_assert(store_kit_verify(store));
    store_close(store);
}

/* ---- beside a store that has space for all ---------------------------------------------------- */

struct twins {
    struct workload plain, tiered;
};

static void open_twins(struct twins *t, const char *policy)
{
    struct store_settings settings = {
        .n_partitions = 4, .inline_max = 16384, .compress = STORE_COMPRESS_LZ4, .compress_min = 2000};

    workload_open(&t->plain, store_kit_open("none", &settings, NULL), 4000, 7);
    settings.max_memory = MEMORY_BYTES;
    settings.track_access = true;
    workload_open(&t->tiered, store_kit_open(policy, &settings, NULL), 4000, 7);
    t->plain.large = t->tiered.large = 12;
    t->plain.now_ms = t->tiered.now_ms = clock_unix_ms() + 3600000; /* the tier's threads go by the clock */
    add_tier(t->tiered.store, 1u << 30);
}

static void fetch_each(void *arg, loom_entry *e)
{
    char *name = arg;

    if (entry_is_offloaded(e) && e->key_bytes < 32)
        memcpy(name, loom_entry_key(e), e->key_bytes), name[e->key_bytes] = 0;
}

static void step_twins(struct twins *t, uint32_t n)
{
    struct store *store = t->tiered.store;

    for (uint32_t i = 0; i < n; i++) {
        struct partition *p = store_partition(store, i % 4);
        struct store_key key;
        char name[32] = "";

        workload_step(&t->plain);
        workload_step(&t->tiered);
        partition_lock(p, t->tiered.now_ms);
        partition_scan(p, -1, (uint32_t)(t->tiered.random.s[0] >> 32), fetch_each, name);
        partition_unlock(p);
        store_key_make(store, slice_of(name, strlen(name)), (uint8_t)(i / 4 % 3), &key);
        tier_fetch(&key, &(int64_t){1}, t->tiered.now_ms);
        if (i % 8 == 0) store_compact(store, i / 8 % 4, 4, t->tiered.now_ms);
        catch_up(store);
    }
}

static void digest_of(struct store *store, struct twins *goes_on, uint64_t stamp_ms, struct digest_range *ret)
{
    for (uint32_t i = 0; i < 4; i++) digest_begin(store_partition(store, i), stamp_ms);
    for (uint32_t i = 0; i < 4; i++) {
        while (!digest_step(store_partition(store, i), &(int64_t){50000}))
            if (goes_on != NULL) step_twins(goes_on, 3);
        cr_assert(digest_end(store_partition(store, i), ret));
    }
}

static void expect_alike(struct twins *t)
{
    struct digest_range plain[DIGEST_RANGES], tiered[DIGEST_RANGES];

    digest_of(t->plain.store, NULL, t->plain.now_ms, plain);
    digest_of(t->tiered.store, t, t->plain.now_ms, tiered);
    cr_assert_arr_eq(plain, tiered, sizeof plain);
}

static void expect_checkpoint(struct twins *t)
{
    struct checkpoint_run run;
    struct store_image before;
    struct random random;

    random_seed(&random, 1);
    store_image_take(t->tiered.store, &before);
    checkpoint_run_begin(&run, t->tiered.store);
    for (int rc; (rc = checkpoint_run_step(&run, &random, 20000, 1000)) != 0; step_twins(t, 20)) cr_assert_eq(rc, 1);
    checkpoint_run_end(&run, &before);
    store_image_free(&before);
}

static void swap_to(struct twins *t, const char *name, bool only_expiring)
{
    struct store *store = t->tiered.store;
    struct store_policy choice = {.only_expiring = only_expiring};

    partition_lock(store->partitions, 0);
    struct registry *registry = store->partitions[0].shared.policy->instance->plugin->registry;

    partition_unlock(store->partitions);
    cr_assert_eq(registry_find(registry, PLUGIN_EVICTION, name, &choice.plugin, NULL), 0);
    cr_assert_eq(store_swap_policy(store, &choice, NULL), 0);
    for (uint32_t i = 0; store_swap_left(store) > 0; i++, step_twins(t, 5)) store_swap_step(store, i % 4, 0);
}

Test(tier, compaction_moves_cold_entries_during_checkpoints_digests_and_swaps)
{
    struct compact_stats moved;
    struct twins t;

    open_twins(&t, "s3fifo");
    store_set_compact(t.tiered.store, STORE_COMPACT_EAGER);
    step_twins(&t, 4000);
    expect_checkpoint(&t);
    swap_to(&t, "lru", true);
    swap_to(&t, "wtinylfu", false);
    expect_alike(&t);
    store_compact_stats(t.tiered.store, &moved);
    cr_assert_gt(moved.n_moved, 500);
    verify_and_close(t.tiered.store);
    store_close(t.plain.store);
    workload_close(&t.plain);
    workload_close(&t.tiered);
}

/* flush_twins() flushes both stores. If is_undone is true, it flushes only one, lets the tier work, and rolls back. */
static void flush_twins(struct twins *t, int db, bool is_undone)
{
    struct store *store = t->tiered.store;
    struct partition_set all = {{0}};
    struct effects fx = {.store = store};

    if (!is_undone) store_flush(t->plain.store, 0, 4, db, false);
    partition_set_all(&all, store);
    partition_set_lock(&all, store, t->tiered.now_ms);
    effects_current = &fx;
    store_flush(store, 0, 4, db, false);
    effects_current = NULL;
    partition_set_unlock(&all, store);
    while (LOAD_RELAXED(tier_of(store)->writing_bytes) != 0) sched_yield();
    store_compact(store, 0, 1, t->tiered.now_ms);
    partition_set_lock(&all, store, t->tiered.now_ms);
    if (is_undone) cr_assert_eq(effects_undo(&fx, &(struct effects_position){0}), 0);
    partition_set_unlock(&all, store);
    effects_free(&fx);
}

Test(tier, flushes_and_their_rollback_keep_values_and_accounts)
{
    struct twins t;

    open_twins(&t, "s3fifo");
    store_set_compact(t.tiered.store, STORE_COMPACT_EAGER);
    for (int round = 0; round < 30; round++) {
        step_twins(&t, 150);
        flush_twins(&t, round % 4 - 1, round % 9 != 8);
    }
    swap_to(&t, "lru", false);
    expect_alike(&t);
    while (LOAD_RELAXED(store_extensions(t.tiered.store)->flushed_bytes) > 0) flush_reclaim(t.tiered.store, 0, 1);
    verify_and_close(t.tiered.store);
    store_close(t.plain.store);
    workload_close(&t.plain);
    workload_close(&t.tiered);
}

ParameterizedTestParameters(tier, SLOW_holds_what_a_store_without_a_limit_does)
{
    static char policies[][16] = {"s3fifo", "lru", "lru_sampled", "wtinylfu", "ttl", "none"};

    return cr_make_param_array(char[16], policies, sizeof policies / sizeof *policies);
}

ParameterizedTest(char *policy, tier, SLOW_holds_what_a_store_without_a_limit_does)
{
    struct twins t;

    open_twins(&t, policy);
    step_twins(&t, 6000);
    expect_alike(&t);
    expect_checkpoint(&t);
    swap_to(&t, "lfu", true);
    step_twins(&t, 1500);
    swap_to(&t, policy, false);
    workload_clear(&t.plain, 1);
    workload_clear(&t.tiered, 1);
    step_twins(&t, 1500);
    expect_alike(&t);
    cr_assert_gt(store_used_bytes(t.plain.store), 2 * MEMORY_BYTES);
    cr_assert_eq(stats(t.tiered.store).evictions, 0);
    cr_assert_gt(status_of(t.tiered.store).n_reads, status_of(t.tiered.store).n_locked_reads);
    cr_assert_eq(status_of(t.tiered.store).n_read_errors, 0);
    verify_and_close(t.tiered.store);
    store_close(t.plain.store);
    workload_close(&t.plain);
    workload_close(&t.tiered);
}

static void remember_entry(void *arg, loom_entry *e) { *(loom_entry **)arg = e; }

/* remove_all() deletes every key of a locked partition. */
static void remove_all(struct partition *p)
{
    for (uint64_t cursor = 0; p->stats.n_items > 0;) {
        loom_entry *e = NULL;

        cursor = key_index_scan(&p->keys, cursor, remember_entry, &e);
        if (e != NULL) partition_remove(&(struct store_key){entry_key(p, e), p, 0}, e);
    }
}

Test(tier, a_rollback_reads_nothing_even_after_compaction)
{
    struct effects_savepoint savepoint;
    struct partition_set all = {{0}};
    struct effects fx = {0};
    struct twins t;

    open_twins(&t, "lru");
    struct store *store = t.tiered.store;
    struct tier *tier = tier_of(store);

    while (status_of(store).n_values < 100) step_twins(&t, 500);
    tier_halt(store);
    while (tier_write_step(tier)) continue;
    const struct tier_status before = status_of(store);

    partition_set_all(&all, store);
    partition_set_lock(&all, store, t.tiered.now_ms);
    effects_begin(&savepoint, &fx, store);
    for (uint32_t i = 0; i < 4; i++) remove_all(store_partition(store, i));
    partition_set_unlock(&all, store);
    while (tier_write_step(tier)) continue;
    for (int i = 0; i < 100000 && tier->released.n < 20; i++) tier->ops->tick(tier->instance->self);
    cr_assert_geq(tier->released.n, 20, "the backend has moved too few of the kept values");
    while (tier_write_step(tier)) continue;
    partition_set_lock(&all, store, t.tiered.now_ms);
    cr_assert(effects_roll_back(&savepoint));
    effects_end(&savepoint);
    partition_set_unlock(&all, store);
    effects_free(&fx);
    cr_assert(status_of(store).n_reads == before.n_reads && tier->kept.n == 0 && mem_used(MEM_EFFECT) == 0);
    tier->stopping = false;
    cr_assert_eq(tier_start(store, NULL), 0);
    expect_alike(&t);
    verify_and_close(store);
    store_close(t.plain.store);
    workload_close(&t.plain);
    workload_close(&t.tiered);
}

Test(tier, keeps_its_sums_whichever_allocation_fails)
{
    struct twins t;

    open_twins(&t, "s3fifo");
    t.tiered.may_fail = true;
    for (uint32_t i = 0; i < 3000; i++) {
        mem_fail_at(1 + i % 23);
        for (int n = 0; n < 4; n++) workload_step(&t.tiered);
    }
    mem_fail_at(0);
    cr_assert_gt(status_of(t.tiered.store).n_writes, 100);
    workload_clear(&t.tiered, -1);
    verify_and_close(t.tiered.store);
    store_close(t.plain.store);
    workload_close(&t.plain);
    workload_close(&t.tiered);
}

/* ---- when the tier is full ------------------------------------------------------------------- */

/* evict_by_log() evicts as the writer of the log does. */
static void evict_by_log(struct store *store)
{
    struct effects fx;

    writer_begin(store, &fx);
    store_rebalance(store, NOW_MS);
    writer_end(&fx);
}

static void fill_by_log(uint32_t n, uint32_t value_bytes, uint64_t max_stored_bytes, uint32_t n_kept_min)
{
    struct store *store = open_logged("fifo", 4, MEMORY_BYTES, 0);
    uint32_t n_old = 0, n_new = 0;

    add_tier(store, max_stored_bytes);
    for (uint32_t i = 0; i < n; i++) {
        put(store, i, value_bytes);
        store_rebalance(store, NOW_MS);
        catch_up(store);
        if (i % 16 == 15) evict_by_log(store);
    }
    tier_halt(store);
    for (uint32_t i = 0; i < n_kept_min / 2; i++) {
        n_old += peek(store, i, 0) != NULL;
        n_new += peek(store, n - 1 - i, 0) != NULL;
    }
    cr_assert_geq(stats(store).n_items, n_kept_min);
    cr_assert(n_old < n_kept_min / 50 && n_new == n_kept_min / 2, "%u of the oldest, %u of the newest", n_old, n_new);
    cr_assert_leq(store_used_bytes(store), MEMORY_BYTES + MEMORY_BYTES / 16);
    cr_assert_leq(status_of(store).stored_bytes, max_stored_bytes);
    verify_and_close(store);
}

Test(tier, the_log_evicts_the_oldest_from_a_full_backend) { fill_by_log(20000, 1000, 6u << 20, 6000); }

Test(tier, and_when_keys_fill_the_memory) { fill_by_log(60000, 200, 1u << 30, 20000); }

Test(tier, and_when_values_are_too_small_to_leave_it) { fill_by_log(80000, 30, 1u << 30, 24000); }
