/* This file tests the counting of accesses and the exchange of rows. All seeds and times are fixed, so every run has
 * the same result. */
#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>

#include "plugins/internal/hotkeys/rows.h"
#include "plugins/internal/hotkeys/traffic.h"
#include "tests/kit/store_kit.h"

#define NOW_MS 1000000
#define HALF_LIFE_MS 30000

static const struct prefix_rule rule = {.is_separator[':'] = true, .depth = 1, .seed = 7};
static struct store *store;
static struct traffic *traffic;
static struct text answer, rows;

static void open_traffic(void)
{
    const struct store_settings settings = {.n_partitions = 16, .inline_max = 16384, .hash_seed = 11};

    cr_assert_not_null(store = store_kit_open("lru", &settings, NULL));
    cr_assert_not_null(traffic = traffic_open(store, &rule, HALF_LIFE_MS, 0));
}

static void close_traffic(void)
{
    text_free(&answer);
    text_free(&rows);
    traffic_close(traffic);
    store_close(store);
}

TestSuite(hotkeys, .init = open_traffic, .fini = close_traffic);

static struct store_key key_of(uint32_t number, char name[16])
{
    struct store_key key;

    store_key_make(store, slice_of(name, (size_t)snprintf(name, 16, "k:%u", number)), 0, &key);
    return key;
}

static void read_key(uint32_t number)
{
    char name[16];
    struct store_key key = key_of(number, name);

    partition_lock(key.partition, NOW_MS);
    partition_find(&key, STORE_READ);
    partition_unlock(key.partition);
}

static double misses_of(const struct top_row *row) { return row->values[ROW_MISSES]; }

static const struct top_row *ranked(enum row_list list, uint64_t boot_ms, size_t n_least)
{
    size_t n;

    answer.used = rows.used = 0;
    traffic_fold(traffic, boot_ms, NOW_MS);
    traffic_pack(traffic, &answer);
    struct unpack u = unpack_of(text_bytes(&answer));

    cr_assert(rows_unpack(&rows, &u));
    rows_combine(&rows);
    const struct top_row *all = rows_rank(&rows, list, misses_of, &n);

    cr_assert_geq(n, n_least);
    return all;
}

static void expect_key(const struct top_row *row, uint32_t number, double count, double tolerance)
{
    char name[16];

    key_of(number, name);
    cr_expect(slice_is(row->name.start, name), "expected %s, not %.*s", name, (int)row->name.start.len,
              row->name.start.data);
    cr_expect_leq(fabs(row->rank / count - 1), tolerance, "%s has %f instead of %f", name, row->rank, count);
}

Test(hotkeys, the_hottest_keys_of_a_zipf_workload_are_counted_within_one_percent)
{
    enum { N_KEYS = 100000, N_READS = 200000 };
    uint32_t counts[11] = {0};
    struct random random;

    random_seed(&random, 1);
    for (uint32_t i = 0; i < N_READS; i++) {
        uint32_t number = (uint32_t)pow(N_KEYS, (double)random_below(&random, 1u << 30) / (1u << 30));

        if (number <= 10) counts[number]++;
        read_key(number);
    }
    const struct top_row *hot = ranked(LIST_HOT_KEYS, 0, 10);

    for (uint32_t i = 1; i <= 10; i++) expect_key(&hot[i - 1], i, counts[i], .01);
    cr_expect_leq(fabs(ranked(LIST_TOTAL, 0, 1)->rank / N_READS - 1), 1e-4);
    cr_expect_leq(fabs(ranked(LIST_PREFIXES, 0, 1)->rank / N_READS - 1), 1e-4);
}

static const struct access_counter *real_counter;

static void count_sample(void *n_samples, struct partition *p, const struct index_key *key, enum access_kind kind)
{
    ++*(uint32_t *)n_samples;
    real_counter->counted(real_counter->arg, p, key, kind);
}

/* Each period has the accesses of 60,000 requests per second, and one key receives 0.5 % of them. */
Test(hotkeys, few_accesses_of_a_busy_node_take_the_global_lock)
{
    enum { N_READS = 300000, HOT_EVERY = 200 };
    static uint32_t n_samples;
    static const struct access_counter counter = {count_sample, &n_samples};

    real_counter = store_partition(store, 0)->counter;
    store_set_counter(store, &counter);
    for (uint32_t period = 1; period <= 2; period++) {
        n_samples = 0;
        for (uint32_t i = 0; i < N_READS; i++) read_key(i % HOT_EVERY == 0 ? 0 : i);
        expect_key(ranked(LIST_HOT_KEYS, 0, 1), 0, period * (N_READS / HOT_EVERY), .01);
    }
    cr_expect_lt(n_samples, N_READS / 8, "%u samples", n_samples);
}

/* neighbor_of() returns the next key after `from` that has the bucket of key 0. */
static uint32_t neighbor_of(uint32_t from)
{
    char name[16];
    const struct store_key first = key_of(0, name);

    for (uint32_t number = from + 1;; number++) {
        struct store_key key = key_of(number, name);

        if (key.partition == first.partition && counter_bucket(key.key.hash) == counter_bucket(first.key.hash))
            return number;
    }
}

Test(hotkeys, a_hot_key_takes_its_bucket_from_a_cold_key)
{
    uint32_t cold = neighbor_of(0), warm = neighbor_of(cold);

    read_key(cold);
    for (uint32_t i = 1; i <= 1000; i++) {
        read_key(0);
        if (i % 5 == 0) read_key(warm);
    }
    const struct top_row *hot = ranked(LIST_HOT_KEYS, 0, 3);

    expect_key(&hot[0], 0, 1000, .001);
    expect_key(&hot[1], warm, 200, .001);
    expect_key(&hot[2], cold, 1, .001);
}

Test(hotkeys, counts_halve_in_each_half_life_but_not_before_they_happen)
{
    for (uint32_t i = 0; i < 1000; i++) read_key(1);
    expect_key(ranked(LIST_HOT_KEYS, 0, 1), 1, 1000, .001);
    traffic_tick(traffic, 2 * HALF_LIFE_MS, NOW_MS);
    for (uint32_t i = 0; i < 300; i++) read_key(2);
    const struct top_row *hot = ranked(LIST_HOT_KEYS, 2 * HALF_LIFE_MS, 2);

    expect_key(&hot[0], 2, 300, .001);
    expect_key(&hot[1], 1, 250, .001);
}

Test(hotkeys, a_malformed_answer_adds_no_rows)
{
    const struct top_row good = {.name.start = slice_of_text("key"), .type = slice_of_text("set")};
    const struct top_row bad[] = {{.name.db = STORE_DBS}, {.values = {-1}}, {.values = {NAN}}, {.values = {INFINITY}}};

    row_pack(&answer, &good);
    size_t row_bytes = answer.used;

    row_pack(&answer, &good);
    for (size_t bytes = row_bytes + 1; bytes < 2 * row_bytes; bytes++) {
        struct unpack u = unpack_of(slice_of(answer.at, bytes));

        cr_assert(!rows_unpack(&rows, &u) && rows_count(&rows) == 0);
    }
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        answer.used = row_bytes;
        row_pack(&answer, &bad[i]);
        struct unpack u = unpack_of(text_bytes(&answer));

        cr_assert(!rows_unpack(&rows, &u) && rows_count(&rows) == 0);
    }
}
