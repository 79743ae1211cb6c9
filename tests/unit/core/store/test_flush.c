/* This file tests that flushed keys are freed lazily and within the limit, and that a flush can be undone. */
#include <criterion/criterion.h>

#include "core/base/mem.h"
#include "core/store/compact.h"
#include "core/store/flush.h"
#include "core/store/pool.h"
#include "tests/kit/store_kit.h"

enum { FLUSH_PARTITIONS = 4, FLUSH_LIMIT_BYTES = 1 << 20 };

static struct store *open_for_flushes(const char *policy, uint64_t max_memory)
{
    return store_kit_open(
        policy,
        &(struct store_settings){.n_partitions = FLUSH_PARTITIONS, .max_memory = max_memory, .inline_max = 16384},
        NULL);
}

/* fill_db() returns the highest memory usage after a write. */
static uint64_t fill_db(struct store *store, uint8_t db, uint32_t n)
{
    static const char zeros[200];
    uint64_t peak_bytes = 0;
    struct store_key key;

    for (uint32_t i = 0; i < n; i++) {
        store_key_make(store, slice_of(&i, sizeof i), db, &key);
        if (partition_find(&key, STORE_PEEK) != NULL ||
            partition_put(&key, &(struct store_put){.value = {zeros, sizeof zeros}}, NULL) != 0)
            cr_assert_fail("key %u exists or was refused", i);
        store_finish_write(store, 1);
        if (store_used_bytes(store) > peak_bytes) peak_bytes = store_used_bytes(store);
    }
    return peak_bytes;
}

static uint64_t count_unfreed(const struct store *store)
{
    struct partition_stats stats;

    store_stats(store, &stats);
    return stats.n_flushed;
}

Test(flush, memory_stays_counted_until_it_is_freed)
{
    struct store *store = open_for_flushes("lru", 0);
    uint64_t empty_bytes = store_used_bytes(store);

    fill_db(store, 0, 5000);
    fill_db(store, 1, 3000);
    uint64_t full_bytes = store_used_bytes(store);

    store_flush(store, 0, FLUSH_PARTITIONS, 0, false);
    store_flush(store, 0, FLUSH_PARTITIONS, 1, true);
    cr_assert(count_unfreed(store) == 8000 && store_used_bytes(store) == full_bytes);
    store_finish_write(store, 1);
    cr_assert_eq(count_unfreed(store), 5000);
    while (flush_reclaim(store, 0, 1)) continue;
    cr_assert(count_unfreed(store) == 0 && store_used_bytes(store) == empty_bytes);
    store_close(store);
}

static void refill_repeatedly(const char *policy, uint64_t max_memory)
{
    struct store *store = open_for_flushes(policy, max_memory);

    fill_db(store, 1, 300);
    for (int round = 0; round < 5; round++) {
        cr_assert_leq(fill_db(store, 0, 2800), FLUSH_LIMIT_BYTES, "%s", policy);
        cr_assert(store_db_items(store, 0, NULL) == 2800 && store_db_items(store, 1, NULL) == 300, "%s", policy);
        store_flush(store, 0, FLUSH_PARTITIONS, 0, false);
        cr_assert(store_kit_verify(store));
    }
    store_close(store);
}

Test(flush, a_refill_frees_flushed_keys_and_loses_no_others)
{
    for (size_t i = 0; store_kit_policies[i] != NULL; i++) refill_repeatedly(store_kit_policies[i], FLUSH_LIMIT_BYTES);
    refill_repeatedly("none", 0);
}

Test(flush, is_undone_after_evictions_and_more_flushes_than_tables)
{
    for (size_t i = 0; store_kit_policies[i] != NULL; i++) {
        struct store *store = open_for_flushes(store_kit_policies[i], FLUSH_LIMIT_BYTES);
        struct effects own = {0};
        struct effects_savepoint savepoint;

        fill_db(store, 0, 2000);
        effects_begin(&savepoint, &own, store);
        for (int round = 0; round < (i == 0 ? KEY_INDEX_TABLES + 2 : 2); round++) {
            store_flush(store, 0, FLUSH_PARTITIONS, -1, true);
            fill_db(store, 0, round == 0 && pool_evicts(store_pool(store, 0)) ? 5000 : 400);
        }
        cr_assert(effects_roll_back(&savepoint));
        effects_end(&savepoint);
        effects_free(&own);
        cr_assert(store_db_items(store, 0, NULL) == 2000 && count_unfreed(store) == 0 && store_kit_verify(store));
        store_close(store);
        cr_assert_eq(mem_used(MEM_INDEX), 0);
    }
}
