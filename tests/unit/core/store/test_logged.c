/* This file tests the rules of a logged store: when data may change, which partitions evict, and how keys expire. */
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

Test(logged, time_of_reads_is_never_behind_the_newest_stamp)
{
    struct store *store = open_logged("s3fifo", 2, 0, 0);
    struct named_key named;
    struct store_key *key = make(store, 7, 0, &named);

    put_at(store, 7, 0, SIZE, NOW_MS + 100, NOW_MS);
    partition_apply(key->partition, NOW_MS + 200); /* of a change to another key */
    partition_unlock(key->partition);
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

/* ---- who pays -------------------------------------------------------------------------------- */

Test(logged, what_cannot_fit_is_refused_before)
{
    struct store *store = open_logged("none", 1, 100000, 50);
    struct logged_reservation reservation = {0};
    static struct victims victims;
    uint32_t i = 0;

    for (; logged_reserve(&store->partitions[0], logged_growth(store, 6, SIZE), 1, &reservation, victim, &victims,
                          NOW_MS) == 0;
         i++) {
        put(store, i, SIZE);
        logged_settled(store, &reservation);
        cr_assert_lt(i, 51);
    }
    cr_expect_eq(i, 50);
    cr_expect(reservation.bytes == 0 && reservation.items == 0 && victims.n == 0);
    cr_expect_eq(stats(store).oom, 1);
    cr_expect_eq(logged_reserve(&store->partitions[0], 0, 0, &reservation, victim, &victims, NOW_MS), 0,
                 "what does not grow is free");
    cr_expect_null(logged_rebalance(store, 0, 1, &reservation, victim, &victims, NOW_MS));
    check_nothing_in_flight(store);
    store_close(store);

    store = open_logged("lru", 1, 100000, 0);
    put(store, 1, SIZE);
    cr_expect_eq(logged_reserve(&store->partitions[0], 100001, 1, &reservation, victim, &victims, NOW_MS),
                 LOOM_E_NOSPACE);
    cr_expect_eq(victims.n, 0, "evicted for what does not fit anyway");
    check_nothing_in_flight(store);
    store_close(store);
}

/* With a steady stream in flight the store stays as full as it may be: nobody pays twice. */
Test(logged, a_full_store_stays_full)
{
    enum { WINDOW = 16, MAX = 1 << 20 };
    struct store *store = open_logged("fifo", 1, MAX, 0);
    struct logged_reservation reservations[WINDOW] = {{0}};
    static struct victims victims[WINDOW];
    uint64_t least = MAX, most = 0;

    for (uint32_t i = 0; i < 5000; i++) {
        uint32_t w = i % WINDOW;

        if (i >= WINDOW) {
            for (uint32_t k = 0; k < victims[w].n; k++) cr_assert(evict(store, victims[w].keys[k], 0));
            victims[w].n = 0;
            put(store, i - WINDOW, SIZE);
            logged_settled(store, &reservations[w]);
        }
        int64_t bytes = logged_growth(store, 8, SIZE);

        cr_assert_eq(logged_reserve(&store->partitions[0], bytes, 1, &reservations[w], victim, &victims[w], NOW_MS), 0);
        uint64_t used = store_used_bytes(store);

        if (used > most) most = used;
        if (i > 2000 && used < least) least = used;
    }
    cr_expect_leq(most, MAX + 16384);
    cr_expect_geq(least, MAX - 4 * SIZE - 16384, "%lu of %d bytes are used", (unsigned long)least, MAX);
    for (uint32_t w = 0; w < WINDOW; w++) logged_settled(store, &reservations[w]);
    cr_expect_eq(store->in_flight_bytes.reserved, 0);
    cr_expect_eq(store->in_flight_bytes.claimed, 0);
    store_close(store);
}

/* What a partition has in hand is space, too. */
Test(logged, slack_is_used_before_anybody_pays)
{
    struct store *store = open_logged("lru", 1, 0, 40);
    struct logged_reservation reservation = {0};
    static struct victims victims;

    for (uint32_t i = 0; i < 40; i++) put(store, i, SIZE);
    for (uint32_t i = 0; i < 10; i++) cr_assert(evict(store, i, 0));
    cr_expect_eq(logged_reserve(&store->partitions[0], SIZE, 10, &reservation, victim, &victims, NOW_MS), 0);
    cr_expect_eq(victims.n, 0);
    cr_expect_null(logged_rebalance(store, 0, 1, &reservation, victim, &victims, NOW_MS));
    cr_expect_eq(victims.n, 0);
    logged_settled(store, &reservation);
    store_close(store);
}

/* rich_and_poor - the first of two partitions holds nearly everything, the limit is reached. */
static struct store *rich_and_poor(uint32_t *ret_borrower_key)
{
    struct store *store = open_logged("sieve", 2, 200000, 0);
    struct named_key named;
    uint32_t i = 0;

    while (store->pool_bytes > 2 * SIZE) {
        if (make(store, ++i, 0, &named)->partition == &store->partitions[0] || i < 10) put(store, i, SIZE);
    }
    do i++;
    while (make(store, i, 0, &named)->partition != &store->partitions[1]);
    *ret_borrower_key = i;
    return store;
}

Test(logged, small_partitions_overdraw_and_the_largest_evict)
{
    uint32_t borrower_key;
    struct store *store = rich_and_poor(&borrower_key);
    struct logged_reservation reservation = {0}, other = {0};
    static struct victims victims, paid;

    cr_assert_eq(logged_reserve(&store->partitions[1], 20000, 1, &reservation, victim, &victims, NOW_MS), 0);
    cr_expect_eq(victims.n, 0, "the poor partition had to pay");
    /* The rich partition pays for its own, and only for that. */
    cr_assert_eq(logged_reserve(&store->partitions[0], 10, 1, &reservation, victim, &victims, NOW_MS), 0);
    cr_expect_eq(victims.n, 1);
    cr_expect_eq(logged_rebalance(store, 0, 2, &other, victim, &paid, NOW_MS), &store->partitions[0]);
    cr_expect_geq(other.claimed_bytes, 20000 - 3 * SIZE);
    cr_expect_leq(other.claimed_bytes, 20000 + 2 * SIZE);
    cr_expect_eq(other.claimed_items, paid.n);
    cr_expect_null(logged_rebalance(store, 0, 2, &other, victim, &paid, NOW_MS), "paid twice");
    cr_assert(store_kit_verify(store));
    for (uint32_t i = 0; i < paid.n; i++) cr_assert(evict(store, paid.keys[i], 0));
    for (uint32_t i = 0; i < victims.n; i++) restore(store, victims.keys[i]);
    put(store, borrower_key, 18000);
    logged_settled(store, &reservation);
    logged_settled(store, &other);
    check_nothing_in_flight(store);
    cr_assert(store_kit_verify(store));
    cr_expect_leq(store_used_bytes(store), 200000 + 8192);
    store_close(store);
}

Test(logged, the_poor_overdraw_items_too)
{
    struct store *store = open_logged("sieve", 2, 0, 40);
    struct logged_reservation reservation = {0};
    static struct victims victims;
    struct named_key named;

    for (uint32_t i = 0, n = 0; n < 37; i++) {
        if (i > 4 && make(store, i, 0, &named)->partition == &store->partitions[1]) continue;
        put(store, i, SIZE);
        n++;
    }
    cr_assert_eq(logged_reserve(&store->partitions[1], SIZE, 5, &reservation, victim, &victims, NOW_MS), 0);
    cr_expect_eq(victims.n, 0, "the poor partition had to pay");
    cr_expect_eq(logged_rebalance(store, 0, 2, &reservation, victim, &victims, NOW_MS), &store->partitions[0]);
    cr_expect_eq(victims.n, 2);
    logged_settled(store, &reservation);
    store_close(store);
}

Test(logged, the_largest_partitions_evict_evenly)
{
    struct store *store = open_logged("lru", 4, 0, 0);
    struct logged_reservation reservation = {0};
    static struct victims victims;

    for (uint32_t i = 0; i < 8000; i++) put(store, i, 20);
    store_set_limits(store, store_used_bytes(store) / 2, 0);
    while (logged_rebalance(store, 0, 4, &reservation, victim, &victims, NOW_MS) != NULL) victims.n = 0;
    for (uint32_t i = 0; i < 4; i++) {
        int64_t left = store->partitions[i].items.used - store->partitions[i].claimed_items;

        cr_expect(left > 500 && left < 1500, "partition %u keeps %ld", i, (long)left);
    }
    logged_settled(store, &reservation);
    store_close(store);
}

Test(logged, settles_what_a_lower_limit_owes_in_bounded_steps)
{
    struct store *store = open_logged("lru", 4, 0, 0);
    struct logged_reservation reservation = {0};
    static struct victims victims;
    struct partition *p;
    uint32_t steps = 0;

    for (uint32_t i = 0; i < 8000; i++) put(store, i, 20);
    cr_expect_null(logged_rebalance(store, 0, 4, &reservation, victim, &victims, NOW_MS));
    store_set_limits(store, 0, 500);
    for (;; steps++) {
        victims.n = 0;
        p = logged_rebalance(store, 0, 4, &reservation, victim, &victims, NOW_MS);
        if (p == NULL) break;
        cr_assert(victims.n > 0 && victims.n <= LOGGED_VICTIMS_MAX);
    }
    cr_expect_geq(steps, 8);
    cr_expect_eq(reservation.claimed_items, 7500);
    for (uint32_t i = 0; i < 4; i++) {
        int64_t left = store->partitions[i].items.used - store->partitions[i].claimed_items;

        cr_expect(left > 0 && left < 260, "partition %u keeps %ld", i, (long)left);
    }
    logged_settled(store, &reservation);
    store_close(store);
}

Test(logged, growth_is_what_an_entry_is_charged)
{
    struct store *store = open_logged("none", 1, 0, 0);
    static const uint64_t sizes[] = {0, 1, 33, 500, 4000, 16384, 16385, 50000, 70000};
    struct named_key named;
    struct partition *p = &store->partitions[0];

    for (uint32_t i = 0; i < 9; i++) {
        int64_t before = p->entry_bytes;

        put(store, i, sizes[i]);
        int64_t grown = p->entry_bytes - before;
        int64_t guess = logged_growth(store, make(store, i, 0, &named)->key.bytes, sizes[i]);

        cr_expect(guess >= grown - 16 && guess <= grown + 16, "%lu bytes: %ld, charged %ld", (unsigned long)sizes[i],
                  (long)guess, (long)grown);
    }
    store_close(store);
}

/* ---- expiry ---------------------------------------------------------------------------------- */

Test(logged, expired_keys_are_named_in_bounded_steps_until_the_log_removes_them)
{
    struct store *store = open_logged("lfu", 1, 0, 0);
    struct named_key named;
    static bool seen[2000];
    static struct victims found;
    uint32_t n_seen = 0, steps = 0;

    for (uint32_t i = 0; i < 2000; i++) put_at(store, i, (uint8_t)(i % 2), 10, i % 4 ? NOW_MS + i : 0, NOW_MS);
    cr_expect_eq(logged_expired(store, 0, NOW_MS + 1000, 0, victim, &found), 0, "no budget");
    for (; n_seen < 750 && steps < 100; steps++) {
        found.n = 0;
        uint32_t n = logged_expired(store, 0, NOW_MS + 1000, 1000000, victim, &found);

        cr_assert(n == found.n && n <= LOGGED_EXPIRED_MAX);
        for (uint32_t i = 0; i < n; i++) {
            uint32_t k = found.keys[i];

            cr_assert(k % 4 != 0 && k <= 1000 && found.dbs[i] == k % 2);
            n_seen += !seen[k];
            seen[k] = true;
        }
    }
    cr_expect_eq(n_seen, 750, "%u were named", n_seen);
    cr_expect_eq(stats(store).n_items, 2000, "naming removed some");
    for (uint32_t i = 0; i < 2000; i++) {
        struct store_key *key = make(store, i, (uint8_t)(i % 2), &named);

        partition_apply(key->partition, NOW_MS + 500);
        cr_expect_eq(logged_expire(key), i % 4 != 0 && i <= 500, "key %u", i);
        cr_expect_not(logged_expire(key));
        partition_unlock(key->partition);
    }
    cr_expect_eq(stats(store).n_items, 2000 - 375);
    cr_expect_eq(stats(store).expired, 375);
    cr_assert(store_kit_verify(store));
    store_close(store);
}
