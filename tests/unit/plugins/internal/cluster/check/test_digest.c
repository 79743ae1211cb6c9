/* This file tests that checksums and digests depend on the data of a store and not on its representation. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "core/store/logged.h"
#include "plugins/internal/cluster/check/digest.h"
#include "tests/kit/store_kit.h"

#define STAMP_MS 1000u
#define N_KEYS 3000u

static char filler[1u << 20];

static struct store *open_logged(const char *policy, struct store_settings settings)
{
    struct store *store = store_kit_open(policy, &settings, NULL);

    cr_assert_not_null(store);
    store_set_logged(store);
    return store;
}

/* change - one of every kind, drawn from a seed; some values are compressed, some are large. */
static void change(struct store *store, uint64_t seed, uint32_t n)
{
    struct random random;

    random_seed(&random, seed);
    for (uint32_t i = 0; i < n; i++) {
        uint64_t kind = random_below(&random, 6), bytes = random_below(&random, i % 300 == 0 ? sizeof filler : 300);
        uint64_t expires_ms = random_below(&random, 3) * STAMP_MS;
        struct store_key key;
        char name[16], *at;

        snprintf(name, sizeof name, "key-%u", (unsigned)random_below(&random, N_KEYS));
        store_key_make(store, slice_of(name, strlen(name)), (uint8_t)(i % 2), &key);
        partition_apply(key.partition, STAMP_MS);
        loom_entry *e = partition_find(&key, STORE_WRITE);
        const struct store_put put = {.value = slice_of(filler, bytes), .expires_ms = expires_ms, .old = e};

        if (e == NULL || kind > 2) cr_assert_eq(partition_put(&key, &put, NULL), 0);
        else if (kind == 0) partition_remove(&key, e);
        else if (kind == 1) cr_assert_eq(partition_expire(&key, e, expires_ms, NULL), 0);
        else if (partition_edit(&key, e, value_bytes(e) + 1, &at) == 0) at[0]++;
        partition_unlock(key.partition);
    }
}

/* digest - with n_changes between two steps. */
static void digest(struct store *store, uint32_t n_changes, struct digest_range ret[DIGEST_RANGES])
{
    uint64_t seed = 100;

    for (uint32_t i = 0; i < store_n_partitions(store); i++) digest_begin(store_partition(store, i), STAMP_MS);
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        for (bool done = false; !done;) {
            int64_t budget = 50000;

            change(store, seed++, n_changes);
            done = digest_step(store_partition(store, i), &budget);
            cr_assert_gt(budget, -300000, "a step is bounded, however large a value is");
        }
        cr_assert(digest_end(store_partition(store, i), ret));
    }
}

Test(digest, depends_on_the_data_at_its_beginning_alone)
{
    const struct store_settings plain = {.n_partitions = 1, .inline_max = 16384, .hash_seed = 1};
    const struct store_settings packed = {
        .n_partitions = 16, .inline_max = 64, .hash_seed = 2, .compress = STORE_COMPRESS_LZ4, .compress_min = 100};
    struct store *a = open_logged("lru", plain), *b = open_logged("sieve", packed);
    struct digest_range of_a[DIGEST_RANGES], of_b[DIGEST_RANGES];

    change(a, 1, 6000);
    change(b, 1, 6000);
    digest(a, 0, of_a);
    digest(b, 0, of_b);
    cr_assert_arr_eq(of_a, of_b, sizeof of_a);
    digest(b, 100, of_b);
    cr_assert_arr_eq(of_a, of_b, sizeof of_a, "what changes during the walk counts as it was");
    digest(b, 0, of_b);
    cr_assert_arr_neq(of_a, of_b, sizeof of_a);
    store_close(a);
    store_close(b);
}

Test(digest, the_last_byte_of_a_large_value_counts_and_its_key_is_found)
{
    struct store *store = open_logged("fifo", (struct store_settings)STORE_KIT_SETTINGS);
    struct digest_range before[DIGEST_RANGES], after[DIGEST_RANGES];
    struct store_key key;
    char *at;

    change(store, 1, 3000);
    store_key_make(store, slice_of("large", 5), 0, &key);
    partition_apply(key.partition, STAMP_MS);
    cr_assert_eq(partition_edit(&key, NULL, sizeof filler, &at), 0);
    partition_unlock(key.partition);
    digest(store, 0, before);
    at[sizeof filler - 1] ^= 1;
    digest(store, 0, after);
    uint32_t range = key.slot / DIGEST_RANGE_SLOTS;
    struct digest_search search = {
        .difference = {after[range].sum - before[range].sum, after[range].weighted - before[range].weighted}};

    for (uint32_t i = 0; i < DIGEST_RANGES; i++) cr_assert_eq(before[i].sum != after[i].sum, i == range);
    while (!digest_search(key.partition, &search)) continue;
    cr_assert(search.found && slice_is(slice_of(search.key, search.key_bytes), "large"));
    store_close(store);
}

Test(digest, includes_what_was_flushed_meanwhile)
{
    struct store *store = open_logged("fifo", (struct store_settings){.n_partitions = 1, .inline_max = 16384});
    struct partition *p = store_partition(store, 0);
    struct digest_range before[DIGEST_RANGES], after[DIGEST_RANGES];

    change(store, 1, 1000);
    digest(store, 0, before);
    digest_begin(p, STAMP_MS);
    partition_apply(p, STAMP_MS);
    store_flush(store, 0, 1, -1, false);
    partition_unlock(p);
    cr_assert(digest_step(p, &(int64_t){INT64_MAX}) && digest_end(p, after));
    cr_assert_arr_eq(before, after, sizeof before);
    digest(store, 0, after);
    for (uint32_t i = 0; i < DIGEST_RANGES; i++) cr_assert_eq(after[i].sum, 0);
    store_close(store);
}

Test(digest, there_is_none_of_what_was_cleared_meanwhile)
{
    struct store *store = open_logged("fifo", (struct store_settings)STORE_KIT_SETTINGS);
    struct partition *p = store_partition(store, 0);
    struct digest_range ranges[DIGEST_RANGES];
    int64_t budget = INT64_MAX;

    change(store, 1, 100);
    digest_begin(p, STAMP_MS);
    partition_apply(p, STAMP_MS);
    partition_clear(p, -1);
    partition_unlock(p);
    cr_assert(digest_step(p, &budget));
    cr_assert_not(digest_end(p, ranges));
    digest(store, 0, ranges);
    store_close(store);
}
