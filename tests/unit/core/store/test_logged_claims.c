/* This file tests that the eviction victims of a logged store stay claimed until the log evicts them or they are
 * restored. */
#include <criterion/criterion.h>
#include <criterion/parameterized.h>

#include "tests/unit/core/store/logged_kit.h"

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
static loom_entry *gives_none(void *self, struct loom_room *capacity)
{
    (void)self, (void)capacity;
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
        if (i % 3 == 1) cr_assert_eq(peek(store, victims.keys[i], 0)->size_flags & ENTRY_UNTRACKED, 0);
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
