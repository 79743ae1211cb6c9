/* This file tests when the evidence supports advice, on a real store with a simulated clock. */
#include <criterion/criterion.h>

#include "core/store/store_private.h"
#include "plugins/internal/advisor/advice.h"
#include "plugins/internal/advisor/advisor.h"
#include "tests/kit/scratch.h"
#include "tests/kit/store_kit.h"

#define N_ENTRIES 1000u
#define STEP_READS 500u
#define PERIOD_STEPS 8u
#define N_HOT 100u
#define UNREAD_KEYS 1000000u /* Keys from this number on are written once. */

static struct candidates candidates;
static struct store *store;
static struct advisor *advisor;
static struct random chance;
static struct estimates latest;
static const char *policy = "lru";
static uint64_t now_ms = 1700000000000ull;
static uint32_t next_unread = UNREAD_KEYS;

static void open_store(uint64_t max_bytes, uint64_t max_items)
{
    const struct store_settings settings = {
        .n_partitions = 1, .inline_max = 16384, .max_memory = max_bytes, .max_items = max_items, .hash_seed = 7};

    store = store_kit_open(policy, &settings, NULL);
}

static void set_up(void)
{
    struct error error;

    cr_assert_eq(candidates_open(&candidates, plugins_path(), &error), 0);
    cr_assert_eq(candidates_add(&candidates, "lru", NULL, 0, &error), 0, "%s", error.text);
    cr_assert_eq(candidates_add(&candidates, "fifo", NULL, 0, &error), 0, "%s", error.text);
    random_seed(&chance, 1);
    open_store(0, N_ENTRIES);
}

static void tear_down(void)
{
    advisor_free(advisor);
    store_close(store);
    candidates_close(&candidates);
}

TestSuite(evidence, .init = set_up, .fini = tear_down);

/* use_key() writes the key if it is missing, and then returns true. */
static bool use_key(uint32_t number, bool is_read, size_t bytes)
{
    static char value[65536];
    struct store_key key;

    store_key_make(store, slice_of(&number, sizeof number), 0, &key);
    partition_lock(key.partition, now_ms);
    bool is_miss = partition_find(&key, is_read ? STORE_READ : STORE_PEEK) == NULL;

    if (is_miss) cr_assert_eq(partition_put(&key, &(struct store_put){.value = slice_of(value, bytes)}, NULL), 0);
    partition_unlock(key.partition);
    return is_miss;
}

static void load_keys(uint32_t first, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++) use_key(first + i, false, 1);
}

/* step_advisor() starts the advisor if necessary. It returns true if the advice is to lower the limit. */
static bool step_advisor(void)
{
    const struct advisor_input input = {advisor_scope_of(store), policy, 100, now_ms += 1000};
    struct advice advice;

    if (advisor == NULL) advisor = advisor_new(store, &candidates, false, NULL, NULL);
    advisor_step(advisor, &input);
    latest = (struct estimates){.fill = advisor_scope_fill(&input.scope), .led_share = 1};
    advisor_estimate(advisor, &latest);
    advice_make(&latest, 1, &advice);
    cr_assert_eq(advice.action != ADVICE_NONE, latest.state == ADVISOR_READY);
    return advice.action == ADVICE_MEMORY && advice.point < CURVE_CURRENT;
}

/* read_keys() makes the reads of one step, and writes n_unread new keys. It returns the miss ratio. */
static double read_keys(uint32_t n_keys, uint32_t n_unread)
{
    uint32_t n_misses = 0;

    for (uint32_t i = 0; i < STEP_READS; i++) n_misses += use_key((uint32_t)random_below(&chance, n_keys), true, 1);
    load_keys(next_unread, n_unread);
    next_unread += n_unread;
    return (double)n_misses / STEP_READS;
}

/* run_periods() returns true as soon as the advice is to lower the limit. */
static bool run_periods(uint32_t n, uint32_t n_keys, uint32_t n_unread)
{
    for (uint32_t i = 0; i < n * PERIOD_STEPS; i++) {
        read_keys(n_keys, n_unread);
        if (step_advisor()) return true;
    }
    return false;
}

static void reach_advice_to_halve(void)
{
    cr_assert_not(run_periods(8, N_HOT, 50));
    cr_assert(run_periods(6, N_HOT, 50));
}

Test(evidence, supports_halving_if_the_cache_evicts_keys_that_are_never_read)
{
    double ratio = 0;

    reach_advice_to_halve();
    store_set_limits(store, 0, N_ENTRIES / 2);
    for (uint32_t i = 0; i < 10; i++) ratio += read_keys(N_HOT, 50) / 10;
    cr_assert_float_eq(ratio, latest.curve[CURVE_CURRENT - 1], 0.01);
    step_advisor();
    cr_assert_eq(latest.state, ADVISOR_COLLECTING);
}

Test(evidence, leaves_out_the_guesses_of_a_simulation_that_starts_beside_a_full_cache)
{
    load_keys(0, N_ENTRIES);
    cr_assert_not(run_periods(2, N_ENTRIES, 0));
    cr_assert_eq(latest.state, ADVISOR_PROVISIONAL);
    while (latest.state != ADVISOR_READY) cr_assert_not(run_periods(1, N_ENTRIES, 0));
    cr_assert_float_eq(latest.curve[CURVE_CURRENT - 1], 0.5, 0.015);
}

Test(evidence, is_in_doubt_while_the_traffic_reaches_keys_that_are_older_than_the_simulation)
{
    load_keys(0, N_ENTRIES);
    run_periods(4, N_HOT, 0);
    cr_assert_eq(latest.state, ADVISOR_READY);
    read_keys(N_ENTRIES, 0);
    step_advisor();
    cr_assert(latest.state == ADVISOR_PROVISIONAL && latest.doubt == DOUBT_UNKNOWN_KEYS);
}

Test(evidence, does_not_support_halving_a_cache_that_has_never_given_up_its_unread_keys)
{
    step_advisor();
    load_keys(0, N_ENTRIES);
    cr_assert_not(run_periods(20, N_HOT, 0));
    cr_assert(latest.state == ADVISOR_READY && latest.curve[CURVE_CURRENT - 1] == 0);
}

Test(evidence, starts_again_after_a_flush)
{
    struct partition *p = store_partition(store, 0);

    reach_advice_to_halve();
    partition_lock(p, now_ms);
    partition_flush(p, -1, true);
    partition_unlock(p);
    step_advisor();
    cr_assert(latest.state == ADVISOR_PROVISIONAL && latest.doubt == DOUBT_CHANGING);
    reach_advice_to_halve();
}

Test(evidence, starts_again_after_an_import_into_a_full_cache)
{
    reach_advice_to_halve();
    load_keys(UNREAD_KEYS / 2, 2 * N_ENTRIES);
    step_advisor();
    cr_assert(latest.state == ADVISOR_PROVISIONAL && latest.doubt == DOUBT_CHANGING);
    reach_advice_to_halve();
}

Test(evidence, includes_a_scan_that_misses)
{
    run_periods(5, N_HOT, 50);
    for (uint32_t i = 0; i < N_ENTRIES; i++) use_key(N_HOT + i, true, 1);
    step_advisor();
    cr_assert_eq(latest.state, ADVISOR_READY);
}

Test(evidence, starts_again_after_a_change_of_the_policy)
{
    reach_advice_to_halve();
    policy = "fifo";
    step_advisor();
    cr_assert_eq(latest.state, ADVISOR_COLLECTING);
}

/* The store uses LRU, which always misses in a loop, but the advisor is given another name. */
Test(evidence, stays_provisional_if_the_simulation_does_not_match_the_real_cache)
{
    struct error error;

    cr_assert_eq(candidates_add(&candidates, policy = "lirs", NULL, 0, &error), 0, "%s", error.text);
    for (uint32_t i = 0; i < 40 * STEP_READS; i++) {
        use_key(i % (N_ENTRIES + 200), true, 1);
        if (i % STEP_READS == 0) step_advisor();
    }
    cr_assert(latest.state == ADVISOR_PROVISIONAL && latest.doubt == DOUBT_MISMATCH);
}

Test(evidence, remembers_for_a_day_that_the_memory_was_needed)
{
    cr_assert_not(run_periods(4, N_ENTRIES * 3 / 4, 0));
    load_keys(UNREAD_KEYS / 2, 2 * N_ENTRIES);
    cr_assert_not(run_periods(20, N_HOT, 50));
    now_ms += 25 * 3600000;
    cr_assert(run_periods(1, N_HOT, 50));
}

Test(evidence, does_not_support_halving_if_the_miss_ratio_has_moved_away_from_the_estimate)
{
    reach_advice_to_halve();
    for (uint32_t i = 0; i < STEP_READS; i++) {
        struct store_key key;

        store_key_make(store, slice_of_text("absent"), 0, &key);
        partition_lock(key.partition, now_ms);
        cr_assert_null(partition_find(&key, STORE_READ));
        partition_unlock(key.partition);
    }
    cr_assert_not(step_advisor());
}

/* The large values are hot and take up two thirds of the memory, but their hashes are too high for the sample. */
Test(evidence, does_not_support_halving_if_the_sample_lacks_the_large_values)
{
    uint32_t large[24], number = UNREAD_KEYS / 2;

    store_close(store);
    open_store(2 << 20, 0);
    for (uint32_t n = 0; n < 24; number++) {
        struct store_key key;

        store_key_make(store, slice_of(&number, sizeof number), 0, &key);
        if (key.key.hash > UINT64_MAX / 10 * 9) large[n++] = number;
    }
    for (uint32_t i = 0; i < 2500; i++) {
        for (uint32_t k = 0; k < 24; k++) use_key(large[k], true, 56000);
        read_keys(N_HOT, 100);
        if (i > 300) cr_assert_not(step_advisor());
    }
    cr_assert(latest.state == ADVISOR_READY && latest.rate < 0.9 && latest.curve[CURVE_CURRENT - 1] < 0.002);
}
