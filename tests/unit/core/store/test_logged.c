/* This file tests the rules of a logged store: when data may change, who evicts, and which keys have hazards. */
#include "tests/unit/core/store/logged_kit.h"

/* ---- time and reads -------------------------------------------------------------------------- */

Test(logged, reads_leave_what_has_expired)
{
    struct store *store = open_logged("lru", 1, 0, 0);
    struct named_key named;
    struct store_key *key = make(store, 7, 0, &named);
    struct partition *p = key->partition;

    put_at(store, 7, 0, SIZE, NOW_MS + 100, NOW_MS);
    partition_lock(p, NOW_MS + 99);
    cr_expect_not_null(partition_find(key, STORE_READ));
    partition_unlock(p);
    partition_lock(p, NOW_MS + 100);
    cr_expect_null(partition_find(key, STORE_READ));
    cr_expect_null(partition_find(key, STORE_WRITE));
    partition_unlock(p);
    cr_expect_eq(stats(store).hits, 1);
    cr_expect_eq(stats(store).misses, 1);
    cr_expect_eq(store_tick(store, 0, NOW_MS + 1000, 1000), 0);
    store_rebalance(store, NOW_MS + 1000);
    cr_expect_eq(stats(store).n_items, 1, "a reader or the housekeeping removed it");
    cr_expect_eq(stats(store).expired, 0);
    partition_lock(p, NOW_MS + 1);
    cr_expect_not_null(partition_find(key, STORE_READ), "nothing was applied: time is the reader's");
    partition_unlock(p);
    partition_apply(p, NOW_MS + 99);
    cr_expect_not_null(partition_find(key, STORE_READ), "the entry's stamp is the time");
    partition_unlock(p);
    partition_apply(p, NOW_MS + 100);
    cr_expect_null(partition_find(key, STORE_PEEK));
    partition_unlock(p);
    cr_expect_eq(stats(store).n_items, 0);
    cr_expect_eq(stats(store).expired, 1);
    store_close(store);
}

Test(logged, time_of_reads_is_never_behind_the_clock_of_the_log)
{
    struct store *store = open_logged("s3fifo", 2, 0, 0);
    struct named_key named;
    struct store_key *key = make(store, 7, 0, &named);

    put_at(store, 7, 0, SIZE, NOW_MS + 100, NOW_MS);
    cr_expect_eq(store_log_advance(&store->log, NOW_MS + 200), NOW_MS + 200);
    cr_expect_eq(store_log_advance(&store->log, NOW_MS + 50), NOW_MS + 200);
    partition_lock(key->partition, NOW_MS);
    cr_expect_null(partition_find(key, STORE_READ), "it has expired once, and is back");
    partition_unlock(key->partition);
    partition_apply(key->partition, NOW_MS + 50); /* a stamp is taken as it is */
    cr_expect_not_null(partition_find(key, STORE_READ));
    partition_unlock(key->partition);
    partition_lock(key->partition, NOW_MS + 60);
    cr_expect_null(partition_find(key, STORE_READ), "the newest, not the last");
    partition_unlock(key->partition);
    store_close(store);
}

/* ---- applying -------------------------------------------------------------------------------- */

Test(logged, applying_neither_evicts_nor_refuses)
{
    const char *policies[] = {"sieve", "none"};

    for (int k = 0; k < 2; k++) {
        struct store *store = open_logged(policies[k], 2, 50000, 20);

        for (uint32_t i = 0; i < 100; i++) put(store, i, SIZE);
        put(store, 100, 60000);
        put(store, 5, 65000);
        cr_expect_eq(stats(store).n_items, 101);
        cr_expect_eq(value_bytes(peek(store, 5, 0)), 65000);
        cr_expect_eq(stats(store).evictions, 0);
        cr_expect_eq(stats(store).oom, 0);
        store_rebalance(store, NOW_MS);
        cr_expect_eq(stats(store).n_items, 101);
        store_close(store);
    }
}

/* ---- the writer ------------------------------------------------------------------------------ */

static int write_key(struct store *store, uint32_t i, uint64_t bytes)
{
    static const char zeros[200000];
    struct named_key named;
    struct store_key *key = make(store, i, 0, &named);

    partition_lock(key->partition, NOW_MS);
    int rc =
        partition_put(key, &(struct store_put){.value = {zeros, bytes}, .old = partition_find(key, STORE_WRITE)}, NULL);

    partition_unlock(key->partition);
    store_rebalance(store, NOW_MS);
    return rc;
}

static void undo_all(struct store *store, struct effects *fx)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, store);
    for (uint32_t i = 0; i < store_n_partitions(store); i++) partition_apply(store_partition(store, i), NOW_MS);
    cr_assert_eq(effects_undo(fx, &(struct effects_position){0}), 0);
    partition_set_unlock(&all, store);
    cr_assert(store_kit_verify(store));
}

Test(logged, the_writer_refuses_what_cannot_fit)
{
    struct store *store = open_logged("none", 1, 100000, 50);
    struct effects fx;

    writer_begin(store, &fx);
    for (uint32_t i = 0; i < 50; i++) cr_assert_eq(write_key(store, i, SIZE), 0);
    size_t logged_bytes = fx.redo.bytes;

    cr_expect_eq(write_key(store, 50, SIZE), LOOM_E_NOSPACE);
    cr_expect_eq(write_key(store, 0, 100001), LOOM_E_NOSPACE);
    cr_expect_eq(fx.redo.bytes, logged_bytes);
    cr_expect_eq(stats(store).n_items, 50);
    writer_end(&fx);
    store_close(store);
}

Test(logged, undo_restores_the_victims_of_every_policy)
{
    for (const char *const *policy = store_kit_policies; strcmp(*policy, "none") != 0; policy++) {
        struct store *store = open_logged(*policy, 4, 0, 100);
        struct effects fx;

        for (uint32_t i = 0; i < 100; i++) put(store, i, SIZE);
        writer_begin(store, &fx);
        for (uint32_t i = 100; i < 400; i++) cr_assert_eq(write_key(store, i, SIZE), 0);
        cr_expect_leq(stats(store).n_items, 100, "%s", *policy);
        undo_all(store, &fx);
        writer_end(&fx);
        cr_expect_eq(stats(store).n_items, 100, "%s", *policy);
        for (uint32_t i = 0; i < 100; i++) cr_assert_not_null(peek(store, i, 0), "%s: key %u", *policy, i);
        store_close(store);
    }
}

Test(logged, the_writer_evicts_evenly_for_a_lower_limit)
{
    struct store *store = open_logged("lru", 4, 0, 0);
    struct effects fx;

    for (uint32_t i = 0; i < 8000; i++) put(store, i, 20);
    store_set_limits(store, 0, 500);
    for (int step = 0; step < 1000 && stats(store).n_items > 500; step++) {
        writer_begin(store, &fx);
        store_rebalance(store, NOW_MS);
        writer_end(&fx);
    }
    for (uint32_t i = 0; i < 4; i++) {
        int64_t left = store->partitions[i].shared.items.used;

        cr_expect(left > 0 && left < 260, "partition %u keeps %ld", i, (long)left);
    }
    cr_assert(store_kit_verify(store));
    store_close(store);
}

Test(logged, the_writer_removes_expired_keys)
{
    struct store *store = open_logged("lfu", 1, 0, 0);
    struct effects fx;

    for (uint32_t i = 0; i < 2000; i++) put_at(store, i, (uint8_t)(i % 2), 10, i % 4 ? NOW_MS + i : 0, NOW_MS);
    writer_begin(store, &fx);
    store_expire(store, 0, NOW_MS + 500, 100000000);
    cr_expect_eq(stats(store).n_items, 2000 - 375);
    cr_expect_eq(stats(store).expired, 375);
    undo_all(store, &fx);
    cr_expect_eq(stats(store).n_items, 2000);
    writer_end(&fx);
    store_close(store);
}

/* ---- hazards --------------------------------------------------------------------------------- */

Test(logged, a_changed_key_has_a_hazard_until_its_batch_is_resolved)
{
    struct store *store = open_logged("lru", 4, 0, 0);
    struct named_key named;
    struct effects fx;
    uint32_t n_false = 0;

    cr_assert_eq(store_log_attach(&store->log, store, 0, 4), 0);
    writer_begin(store, &fx);
    for (uint32_t i = 0; i < 800; i++) cr_assert_eq(write_key(store, i, 10), 0);
    for (uint32_t i = 800; i < 10800; i++) n_false += hazard_of(make(store, i, 0, &named)) != 0;
    cr_expect_leq(n_false, 20);
    /* These keys overfill the table. */
    for (uint32_t i = 800; i < 30000; i++) cr_assert_eq(write_key(store, i, 10), 0);
    for (uint32_t i = 0; i < 30000; i++)
        if (hazard_of(make(store, i, 0, &named)) != fx.number) cr_assert_fail("key %u has no hazard", i);
    writer_end(&fx);
    cr_expect_eq(hazard_of(make(store, 0, 0, &named)), 0);
    store_log_detach(&store->log, store);
    store_close(store);
}
