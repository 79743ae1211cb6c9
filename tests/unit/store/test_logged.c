/* A logged store, point by point: who may change what and when, who pays, and what comes back. */
#include <criterion/criterion.h>
#include <criterion/parameterized.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/blob.h"
#include "core/store/logged.h"
#include "core/store/store_private.h"
#include "tests/kit/store_kit.h"

#define NOW_MS UINT64_C(1000000)
#define SIZE 900 /* of a value */

static struct store *open_logged(const char *policy, uint32_t n_partitions, uint64_t max_memory, uint64_t max_items)
{
    struct store_settings settings = {
        .n_partitions = n_partitions, .inline_max = 16384, .max_memory = max_memory, .max_items = max_items};
    struct store *store = store_kit_open(policy, &settings, NULL);

    cr_assert_not_null(store);
    cr_assert_not(store_logged(store));
    store_set_logged(store);
    cr_assert(store_logged(store));
    return store;
}

struct named_key {
    struct store_key key;
    char text[32];
};

static struct store_key *make(struct store *store, uint32_t i, uint8_t db, struct named_key *ret)
{
    int n = snprintf(ret->text, sizeof ret->text, "key:%u", i);

    store_key_make(store, slice_of(ret->text, (size_t)n), db, &ret->key);
    return &ret->key;
}

/* put - as the log says it. */
static void put_at(struct store *store, uint32_t i, uint8_t db, uint64_t bytes, uint64_t expires_ms, uint64_t stamp_ms)
{
    static char zeros[70000];
    struct named_key named;
    struct store_key *key = make(store, i, db, &named);

    partition_apply(key->partition, stamp_ms);
    struct store_put put = {
        .value = slice_of(zeros, bytes), .expires_ms = expires_ms, .old = partition_find(key, STORE_WRITE)};

    cr_assert_eq(partition_put(key, &put, NULL), 0);
    partition_unlock(key->partition);
}

static void put(struct store *store, uint32_t i, uint64_t bytes) { put_at(store, i, 0, bytes, 0, NOW_MS); }

static loom_entry *peek(struct store *store, uint32_t i, uint8_t db)
{
    struct named_key named;
    struct store_key *key = make(store, i, db, &named);

    return key->partition->storage_ops->find(key->partition->storage, &key->key);
}

static bool claimed(struct store *store, uint32_t i)
{
    return (peek(store, i, 0)->size_flags & LOOM_ENTRY_CLAIMED) != 0;
}

static struct partition_stats stats(const struct store *store)
{
    struct partition_stats sum;

    store_stats(store, &sum);
    return sum;
}

static void set_clear(struct store *store, int db)
{
    struct partition_set all = {{0}};

    partition_set_all(&all, store);
    partition_set_apply(&all, store, NOW_MS);
    for (uint32_t i = 0; i < store->n_partitions; i++) partition_clear(&store->partitions[i], db);
    partition_set_unlock(&all, store);
}

/* Victims as they are named. */
struct victims {
    uint32_t n, keys[2 * LOGGED_VICTIMS_MAX];
    uint8_t dbs[2 * LOGGED_VICTIMS_MAX];
};

static void victim(void *arg, const struct loom_key *key)
{
    struct victims *victims = arg;
    char text[32] = {0};

    cr_assert(victims->n < 2 * LOGGED_VICTIMS_MAX && key->bytes < sizeof text);
    memcpy(text, key->at, key->bytes);
    victims->dbs[victims->n] = key->db;
    victims->keys[victims->n++] = (uint32_t)atoi(text + 4);
}

static bool evict(struct store *store, uint32_t i, uint8_t db)
{
    struct named_key named;
    struct store_key *key = make(store, i, db, &named);

    partition_apply(key->partition, NOW_MS);
    bool removed = logged_evict(key);

    partition_unlock(key->partition);
    return removed;
}

static void restore(struct store *store, uint32_t i)
{
    struct named_key named;

    logged_restore(make(store, i, 0, &named), NOW_MS);
}

static void check_nothing_in_flight(const struct store *store)
{
    cr_assert_eq(store->flight_bytes.reserved, 0);
    cr_assert_eq(store->flight_bytes.claimed, 0);
    cr_assert_eq(store->flight_items.reserved, 0);
    cr_assert_eq(store->flight_items.claimed, 0);
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        cr_assert_eq(store->partitions[i].claimed_items, 0);
        cr_assert_eq(store->partitions[i].claimed_bytes, 0);
    }
}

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
        cr_expect_eq(value_bytes(store_partition(store, 0), peek(store, 5, 0)), 65000);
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
    cr_expect_eq(store->flight_bytes.reserved, 0);
    cr_expect_eq(store->flight_bytes.claimed, 0);
    store_close(store);
}

/* What a partition has in hand is room, too. */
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

Test(logged, the_poor_overdraw_and_the_richest_pay)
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

Test(logged, the_richest_pay_evenly)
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

/* ---- claims ---------------------------------------------------------------------------------- */

static struct criterion_test_params evicting_policies(void)
{
    static char names[16][16];
    size_t n = 0;

    for (size_t i = 0; store_kit_policies[i] != NULL; i++)
        if (strcmp(store_kit_policies[i], "none") != 0) snprintf(names[n++], 16, "%s", store_kit_policies[i]);
    return cr_make_param_array(char[16], names, n);
}

/* full - 40 items, and room for 20 more of them reserved: 20 are claimed. */
static struct store *full(const char *policy, struct logged_reservation *reservation, struct victims *victims)
{
    struct store *store = open_logged(policy, 1, 0, 40);

    victims->n = 0;
    for (uint32_t i = 0; i < 40; i++) put_at(store, i, 0, SIZE, i % 2 ? NOW_MS + 9 : 0, NOW_MS);
    cr_assert_eq(logged_reserve(&store->partitions[0], SIZE, 20, reservation, victim, victims, NOW_MS), 0);
    cr_assert_eq(victims->n, 20, "%s gave %u", policy, victims->n);
    cr_assert_eq(store->partitions[0].claimed_items, 20);
    for (uint32_t i = 0; i < 20; i++)
        for (uint32_t k = 0; k < i; k++) cr_assert_neq(victims->keys[i], victims->keys[k]);
    cr_assert(store_kit_verify(store));
    cr_assert_eq(stats(store).evictions, 0);
    return store;
}

/* change - in each way there is; true: the key is still there. */
static bool change(struct store *store, uint32_t i, int how)
{
    struct named_key named;
    struct store_key *key = make(store, i, 0, &named);
    char *at;

    /* 6: it has expired, or else is deleted */
    partition_apply(key->partition, NOW_MS + (how == 6 ? 9 : 0));
    loom_entry *e = partition_find(key, STORE_PEEK);
    struct store_put put = {.value = slice_of("x", 1), .old = e};

    if (how == 0) put.value = slice_of(named.text, 5);
    if (how == 1 || how == 0) cr_assert_eq(partition_put(key, &put, NULL), 0); /* moves */
    if (how == 2) cr_assert_eq(partition_edit(key, e, SIZE, &at), 0);          /* in place */
    if (how == 3) cr_assert_eq(partition_edit(key, e, 40000, &at), 0);         /* a blob */
    if (how == 4) cr_assert_eq(partition_expire(key, e, NOW_MS + 500, NULL), 0);
    if (how == 5 || (how == 6 && e != NULL)) partition_remove(key, e);
    if (how == 7) cr_assert_eq(partition_expire(key, e, 0, NULL), 0);
    if (how == 8) { /* overwritten in place */
        static char zeros[SIZE];

        put.value = slice_of(zeros, SIZE);
        put.keep_expiry = true;
        cr_assert_eq(partition_put(key, &put, NULL), 0);
    }
    partition_unlock(key->partition);
    return peek(store, i, 0) != NULL;
}

ParameterizedTestParameters(logged, a_change_gives_a_victim_back) { return evicting_policies(); }
ParameterizedTest(char name[16], logged, a_change_gives_a_victim_back)
{
    struct logged_reservation reservation = {0};
    static struct victims victims;
    struct store *store = full(name, &reservation, &victims);
    uint64_t n_there = 0;

    for (uint32_t i = 0; i < 20; i++) {
        bool there = change(store, victims.keys[i], (int)i % 9);

        cr_assert(!there || !claimed(store, victims.keys[i]), "a change left it claimed");
        cr_assert_eq(store->partitions[0].claimed_items, 19 - i);
        cr_assert(store_kit_verify(store));
        n_there += there;
    }
    /* The log removes them all the same, on every node. */
    for (uint32_t i = 0; i < 20; i++) n_there -= evict(store, victims.keys[i], 0);
    cr_expect_eq(n_there, 0);
    cr_assert(store_kit_verify(store));
    logged_settled(store, &reservation);
    check_nothing_in_flight(store);
    store_close(store);
}

ParameterizedTestParameters(logged, victims_leave_or_come_back) { return evicting_policies(); }
ParameterizedTest(char name[16], logged, victims_leave_or_come_back)
{
    struct logged_reservation reservation = {0};
    static struct victims victims;
    struct store *store = full(name, &reservation, &victims);
    struct named_key named;

    for (uint32_t i = 0; i < 20; i++) { /* served while they are claimed, also as hits */
        struct store_key *key = make(store, victims.keys[i], 0, &named);

        partition_lock(key->partition, NOW_MS);
        cr_assert_not_null(partition_find(key, STORE_READ));
        partition_unlock(key->partition);
        cr_assert(claimed(store, victims.keys[i]));
    }
    cr_assert(store_kit_verify(store));
    for (uint32_t i = 0; i < 10; i++) {
        cr_assert(evict(store, victims.keys[i], 0));
        cr_assert_not(evict(store, victims.keys[i], 0), "it was removed already");
    }
    for (uint32_t i = 5; i < 20; i++) restore(store, victims.keys[i]);
    cr_assert(store_kit_verify(store));
    cr_expect_eq(stats(store).n_items, 30);
    cr_expect_eq(stats(store).evictions, 10);
    cr_expect_eq(stats(store).deletes, 0);
    cr_assert(evict(store, victims.keys[19], 0), "claimed or not, the log says so");
    cr_expect_eq(stats(store).evictions, 11);
    cr_expect_eq(stats(store).deletes, 0);
    logged_settled(store, &reservation);
    check_nothing_in_flight(store);
    cr_assert(store_kit_verify(store));
    store_close(store);
}

ParameterizedTestParameters(logged, clear_with_claims) { return evicting_policies(); }
ParameterizedTest(char name[16], logged, clear_with_claims)
{
    for (int db = -1; db <= 1; db++) {
        struct logged_reservation reservation = {0};
        static struct victims victims;
        struct store *store = full(name, &reservation, &victims);

        put_at(store, 99, 1, SIZE, 0, NOW_MS);
        set_clear(store, db);
        cr_expect_eq(stats(store).n_items, db < 0 ? 0 : db == 0 ? 1 : 40);
        cr_assert(store_kit_verify(store));
        cr_expect_eq(store->partitions[0].claimed_items, db == 1 ? 20 : 0);
        for (uint32_t i = 0; i < 60; i++) put(store, i, SIZE);
        cr_assert(store_kit_verify(store));
        for (uint32_t i = 0; i < 20; i++) cr_assert(evict(store, victims.keys[i], 0));
        cr_assert(store_kit_verify(store));
        logged_settled(store, &reservation);
        check_nothing_in_flight(store);
        store_close(store);
    }
}

ParameterizedTestParameters(logged, everything_can_be_claimed) { return evicting_policies(); }
ParameterizedTest(char name[16], logged, everything_can_be_claimed)
{
    struct logged_reservation reservation = {0};
    static struct victims victims;
    struct store *store = full(name, &reservation, &victims);
    struct partition *p = &store->partitions[0];

    cr_assert_eq(logged_reserve(p, SIZE, 20, &reservation, victim, &victims, NOW_MS), 0);
    store_set_limits(store, 1, 0); /* which the index alone is beyond: nobody can pay it all */
    while (logged_rebalance(store, 0, 1, &reservation, victim, &victims, NOW_MS) != NULL) {
    }
    cr_expect_geq(victims.n, 38, "%u of 40 were given", victims.n); /* the rest are hard to draw */
    cr_assert_eq(victims.n, p->claimed_items);
    cr_assert(store_kit_verify(store));
    for (uint32_t i = 0; i < victims.n; i++) restore(store, victims.keys[i]);
    cr_assert(store_kit_verify(store));
    logged_settled(store, &reservation);
    check_nothing_in_flight(store);
    store_close(store);
}

/* A policy that gives none although it could: the core draws, and the policy has to forget.  It never
 * gave anything, so it must not be given anything back. */
static loom_entry *gives_none(void *self, struct loom_room *room)
{
    (void)self, (void)room;
    return NULL;
}

static const struct loom_eviction_ops *policy_ops;

static void removed_by_others(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    cr_assert_neq(why, LOOM_EVICTED, "it was never given");
    policy_ops->removed(self, e, hash, why);
}

static void takes_none(void *self, loom_entry *e)
{
    cr_assert(self == NULL && e == NULL, "restored what was not given");
}

Test(logged, draws_when_the_policy_gives_none)
{
    struct logged_reservation reservation = {0};
    static struct victims victims;
    struct store *store = open_logged("lru", 1, 0, 40);
    struct partition *p = &store->partitions[0];
    const struct loom_eviction_ops ops = p->policy->ops;

    policy_ops = &ops;
    p->policy->ops.evict = gives_none;
    p->policy->ops.removed = removed_by_others;
    p->policy->ops.restored = takes_none;
    for (uint32_t i = 0; i < 40; i++) put(store, i, SIZE);
    cr_assert_eq(logged_reserve(p, SIZE, 20, &reservation, victim, &victims, NOW_MS), 0);
    cr_expect_eq(victims.n, 20);
    cr_expect_eq(stats(store).evict_fallbacks, victims.n);
    cr_expect_eq(p->claimed_items, victims.n);
    cr_assert(store_kit_verify(store));
    for (uint32_t i = 0; i < victims.n; i++) {
        if (i % 3 == 0) cr_assert(evict(store, victims.keys[i], 0));
        else if (i % 3 == 1) restore(store, victims.keys[i]);
        if (i % 3 == 1) cr_assert_eq(peek(store, victims.keys[i], 0)->size_flags & ENTRY_DRAWN, 0);
        if (i % 3 == 2) change(store, victims.keys[i], (int)i % 9);
        cr_assert(store_kit_verify(store));
    }
    logged_settled(store, &reservation);
    check_nothing_in_flight(store);
    p->policy->ops = ops; /* from now on it gives */
    victims.n = 0;
    cr_assert_eq(logged_reserve(p, SIZE, 20, &reservation, victim, &victims, NOW_MS), 0);
    cr_expect_gt(victims.n, 0);
    for (uint32_t i = 0; i < victims.n; i++) cr_assert(evict(store, victims.keys[i], 0));
    cr_assert(store_kit_verify(store));
    logged_settled(store, &reservation);
    store_close(store);
}

/* Names of two databases mean others: victims that were named by them would stay claimed for ever. */
Test(logged, swapping_databases_gives_their_victims_back)
{
    struct logged_reservation reservation = {0};
    static struct victims victims;
    struct store *store = open_logged("fifo", 2, 0, 60);
    struct partition_set all = {{0}};

    for (uint32_t i = 0; i < 60; i++) put_at(store, i, (uint8_t)(i % 3), 10, 0, NOW_MS);
    store_set_limits(store, 0, 15);
    while (logged_rebalance(store, 0, 2, &reservation, victim, &victims, NOW_MS) != NULL) {
    }
    cr_assert_eq(victims.n, 45);
    for (uint32_t i = 0; i < victims.n; i++) cr_assert_eq(victims.dbs[i], victims.keys[i] % 3);
    partition_set_all(&all, store);
    partition_set_apply(&all, store, NOW_MS);
    store_swap_dbs(store, 1, 2);
    partition_set_unlock(&all, store);
    cr_assert(store_kit_verify(store));
    for (uint32_t i = 0; i < victims.n; i++) {
        bool other = victims.dbs[i] != 0; /* such a key is in neither database by that name now */

        cr_expect_eq(evict(store, victims.keys[i], victims.dbs[i]), !other);
    }
    logged_settled(store, &reservation);
    check_nothing_in_flight(store);
    victims.n = 0;
    while (logged_rebalance(store, 0, 2, &reservation, victim, &victims, NOW_MS) != NULL) {
    }
    cr_assert_gt(victims.n, 0);
    for (uint32_t i = 0; i < victims.n; i++) /* named as they are called now */
        cr_expect_eq(victims.dbs[i], (3 - victims.keys[i] % 3) % 3);
    logged_settled(store, &reservation);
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

/* Under volatile-*, an entry before the one that names a victim may have taken its expiry away. */
Test(logged, an_expiring_victim_that_no_longer_expires_stays)
{
    struct store *store = open_logged("lru", 1, 0, 10);

    put_at(store, 1, 0, 10, NOW_MS + 1000, NOW_MS);
    put(store, 2, 10);
    for (uint32_t i = 1; i <= 3; i++) {
        struct named_key named;
        struct store_key *key = make(store, i, 0, &named);

        partition_apply(key->partition, NOW_MS);
        logged_evict_expiring(key);
        partition_unlock(key->partition);
    }
    cr_expect(peek(store, 1, 0) == NULL && peek(store, 2, 0) != NULL);
    store_close(store);
}
