/* This file tests the hash index with chosen hashes: long chains, resizing during scans, and allocation failure while a
 * bucket is moved. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "tests/kit/index_kit.h"

#define ENTRIES 40000
#define SPACE_BYTES (64u << 20)

static char *space;
static size_t used_bytes;
static bool refuse;
static int64_t charged;
static struct bucket *freed; /* links of chains, for reuse */
static struct key_table table;
static loom_entry *entries[ENTRIES];
static uint32_t n_seen[ENTRIES];

static struct bucket *link_new(void *arg)
{
    (void)arg;
    if (refuse) return NULL;
    if (freed != NULL) {
        struct bucket *e = freed;

        freed = *(struct bucket **)(void *)e;
        return e;
    }
    used_bytes += 64;
    cr_assert_lt(used_bytes, SPACE_BYTES);
    return (struct bucket *)(void *)(space + used_bytes - 64);
}

static void link_free(void *arg, struct bucket *e)
{
    (void)arg;
    *(struct bucket **)(void *)e = freed;
    freed = e;
}

static uint64_t hash_of(void *arg, const loom_entry *e)
{
    (void)arg;
    return e->policy.raw;
}

static void charge(void *arg, int64_t bytes)
{
    (void)arg;
    charged += bytes;
}

static void set_up(void)
{
    struct key_index_env env = {.link_new = link_new, .link_free = link_free, .hash = hash_of, .charge = charge};

    space = aligned_alloc(64, SPACE_BYTES);
    used_bytes = 64;
    env.space.base = space;
    cr_assert_eq(key_table_open(&table, &env, KEY_INDEX_BITS_MIN), 0);
}

static void tear_down(void)
{
    key_table_clear(&table);
    key_table_close(&table);
    cr_assert_eq(charged, 0, "%ld bytes are still charged", charged);
    free(space);
}

TestSuite(index, .init = set_up, .fini = tear_down);

/* make - entry i with this hash; its key is i. */
static loom_entry *make(uint32_t i, uint64_t hash)
{
    loom_entry *e = (loom_entry *)(void *)(space + used_bytes);

    used_bytes += 64;
    memset(e, 0, 64);
    e->key_bytes = sizeof i;
    memcpy(e + 1, &i, sizeof i);
    e->policy.raw = hash;
    return entries[i] = e;
}

static loom_entry *look(uint32_t i)
{
    const struct index_key key = {.at = &i, .hash = entries[i]->policy.raw, .bytes = sizeof i};

    return key_table_find(&table, &key);
}

static uint64_t scatter(uint64_t i)
{
    i = (i + 1) * 0x9e3779b97f4a7c15u;
    return i ^ (i >> 29);
}

static void see(void *arg, loom_entry *e)
{
    uint32_t i;

    (void)arg;
    memcpy(&i, e + 1, sizeof i);
    n_seen[i]++;
}

Test(index, finds_what_is_there_and_nothing_else)
{
    for (uint32_t i = 0; i < ENTRIES; i++) cr_assert_eq(key_table_insert(&table, make(i, scatter(i)), scatter(i)), 0);
    cr_assert(key_table_verify(&table, ENTRIES));
    for (uint32_t i = 0; i < ENTRIES; i += 2) key_table_remove(&table, entries[i], scatter(i));
    for (uint32_t i = 0; i < ENTRIES; i++) cr_assert_eq(look(i), i % 2 ? entries[i] : NULL, "entry %u", i);
    cr_assert(key_table_verify(&table, ENTRIES / 2));
}

Test(index, one_bucket_can_hold_them_all)
{
    for (uint32_t i = 0; i < 500; i++) {
        uint64_t hash = 0x1234000000000000u + i;

        cr_assert_eq(key_table_insert(&table, make(i, hash), hash), 0);
    }
    cr_assert(key_table_verify(&table, 500));
    for (uint32_t i = 0; i < 500; i++) cr_assert_eq(look(i), entries[i]);
    for (uint32_t i = 0; i < 500; i++) key_table_remove(&table, entries[i], entries[i]->policy.raw);
    cr_assert(key_table_verify(&table, 0));
    cr_assert_eq(table.n_overflow, 0, "links of chains were kept");
}

/* All hashes share their top bits, so every bucket that is moved needs links in the new array. */
Test(index, a_move_without_memory_is_undone)
{
    uint32_t n = 0, n_refused = 0;

    for (uint32_t i = 0; i < 3000; i++) {
        uint64_t hash = (uint64_t)(i % 8) << 58 | scatter(i) >> 30;

        refuse = i > 614 && i % 7 != 0; /* growth begins at 80 % of 768 */
        if (key_table_insert(&table, make(n, hash), hash) == 0) n++;
        else n_refused++;
        refuse = false;
        cr_assert(key_table_verify(&table, n), "after %u inserts, %u refused", n, n_refused);
    }
    cr_assert_gt(n_refused, 0);
    for (uint32_t i = 0; i < n; i++) cr_assert_eq(look(i), entries[i], "entry %u of %u is lost", i, n);
}

/* churn - a step of growing or shrinking between two steps of a scan; n entries are there. */
static uint32_t churn(uint32_t n, uint32_t stay, uint32_t turn, uint32_t round)
{
    if (turn / 150 % 2 == 0) {
        for (int k = 0; k < 40 && n < ENTRIES; k++, n++)
            key_table_insert(&table, entries[n] ? entries[n] : make(n, scatter(n)), scatter(n));
        return n;
    }
    for (int k = 0; k < 90 && n > stay; k++) n--, key_table_remove(&table, entries[n], scatter(n));
    key_table_step(&table, 1 + round % 9); /* odd ones stop in the middle of a pair of buckets */
    return n;
}

/* Residents are visited at least once, while the table grows and shrinks between the steps. */
Test(index, scan_misses_nothing_while_the_table_changes)
{
    const uint32_t stay = 300;
    uint32_t n = 0, n_shrunk = 0;

    for (; n < stay; n++) key_table_insert(&table, make(n, scatter(n)), scatter(n));
    for (uint32_t round = 0; round < 40; round++) {
        uint64_t cursor = 0;

        memset(n_seen, 0, sizeof n_seen);
        for (uint32_t turn = round; turn == round || cursor != 0; turn++) {
            cursor = key_table_scan(&table, cursor, see, NULL);
            n = churn(n, stay, turn, round);
            n_shrunk += table.to != NULL && table.to_bits < table.bits && table.moved % 2;
        }
        for (uint32_t i = 0; i < stay; i++) cr_assert_geq(n_seen[i], 1, "round %u: entry %u was passed over", round, i);
    }
    cr_assert_gt(n_shrunk, 100, "the test did not shrink the table under the scans");
    cr_assert(key_table_verify(&table, n));
}

Test(index, shrinks_when_it_is_nearly_empty)
{
    for (uint32_t i = 0; i < ENTRIES; i++) key_table_insert(&table, make(i, scatter(i)), scatter(i));
    uint32_t bits = table.bits;

    for (uint32_t i = 100; i < ENTRIES; i++) key_table_remove(&table, entries[i], scatter(i));
    for (int i = 0; i < 10000; i++) key_table_step(&table, 64);
    cr_assert_lt(table.bits, bits);
    cr_assert_eq(table.bits, KEY_INDEX_BITS_MIN);
    for (uint32_t i = 0; i < 100; i++) cr_assert_eq(look(i), entries[i]);
    cr_assert(key_table_verify(&table, 100));
}

/* A scan across the place where the old array ends and the new one begins, for every such place. */
Test(index, scan_passes_the_boundary_wherever_it_is)
{
    for (uint32_t i = 0; i < 1500; i++) key_table_insert(&table, make(i, scatter(i)), scatter(i));
    for (uint32_t i = 60; i < 1500; i++) key_table_remove(&table, entries[i], scatter(i));
    for (uint32_t step = 0; step < 400; step++) {
        uint64_t cursor = 0;

        key_table_step(&table, 1);
        memset(n_seen, 0, sizeof n_seen);
        do cursor = key_table_scan(&table, cursor, see, NULL);
        while (cursor != 0);
        for (uint32_t i = 0; i < 60; i++) cr_assert_geq(n_seen[i], 1, "step %u: entry %u", step, i);
    }
    cr_assert_eq(table.bits, KEY_INDEX_BITS_MIN);
}
