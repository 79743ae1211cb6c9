/* This file tests a logged store with several threads that propose, apply and read. No reservation or claimed victim
 * may remain. It is also meant for ThreadSanitizer. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/random.h"
#include "core/store/logged.h"
#include "core/store/store_private.h"
#include "tests/kit/store_kit.h"

#define THREADS 3
#define STEPS 6000
#define MAX_BYTES (1 << 20)
#define NOW_MS UINT64_C(1000000)

struct names {
    uint32_t n, keys[4 * LOGGED_VICTIMS_MAX];
};

struct worker {
    pthread_t thread;
    struct store *store;
    struct random random;
    struct names names;
    uint64_t now_ms;
};

static void name(void *arg, const struct loom_key *key)
{
    struct names *names = arg;
    char text[32] = {0};

    cr_assert_lt(names->n, 4 * LOGGED_VICTIMS_MAX);
    memcpy(text, key->at, key->bytes);
    names->keys[names->n++] = (uint32_t)atoi(text + 4);
}

static void make(struct store *store, uint32_t i, char text[32], struct store_key *ret)
{
    store_key_make(store, slice_of(text, (size_t)snprintf(text, 32, "key:%u", i)), 0, ret);
}

static void apply_names(struct worker *w, bool (*remove)(const struct store_key *key), bool fails)
{
    for (uint32_t i = 0; i < w->names.n; i++) {
        struct store_key key;
        char text[32];

        make(w->store, w->names.keys[i], text, &key);
        if (fails) {
            logged_restore(&key, w->now_ms);
            continue;
        }
        partition_apply(key.partition, w->now_ms);
        remove(&key);
        partition_unlock(key.partition);
    }
    w->names.n = 0;
}

static void write_one(struct worker *w, const char *bytes)
{
    struct logged_reservation reservation = {0};
    struct store_key key;
    char text[32];
    uint64_t size = random_below(&w->random, 3000);
    bool fails = random_below(&w->random, 10) == 0;

    make(w->store, (uint32_t)random_below(&w->random, 2000), text, &key);
    int64_t growth = logged_growth(w->store, key.key.bytes, size);

    cr_assert_eq(logged_reserve(key.partition, growth, 1, &reservation, name, &w->names, w->now_ms), 0);
    while (logged_rebalance(w->store, 0, 4, &reservation, name, &w->names, w->now_ms) != NULL) {
    }
    apply_names(w, logged_evict, fails);
    if (!fails) {
        partition_apply(key.partition, w->now_ms);
        struct store_put put = {.value = slice_of(bytes, size),
                                .expires_ms = size % 3 ? 0 : w->now_ms + 20,
                                .old = partition_find(&key, STORE_WRITE)};

        cr_assert_eq(partition_put(&key, &put, NULL), 0);
        partition_unlock(key.partition);
    }
    logged_settled(w->store, &reservation);
}

static void *work(void *arg)
{
    static const char bytes[3000];
    struct worker *w = arg;

    for (uint32_t i = 0; i < STEPS; i++) {
        struct store_key key;
        char text[32];

        w->now_ms = NOW_MS + i / 8;
        make(w->store, (uint32_t)random_below(&w->random, 2000), text, &key);
        partition_lock(key.partition, w->now_ms);
        partition_find(&key, STORE_READ);
        partition_unlock(key.partition);
        if (i % 2 == 0) write_one(w, bytes);
        if (i % 100 == 0) {
            logged_expired(w->store, i / 100 % 4, w->now_ms, 100, name, &w->names);
            apply_names(w, logged_expire, false);
        }
    }
    return NULL;
}

Test(logged, threads)
{
    struct store_settings settings = {
        .n_partitions = 4, .inline_max = 16384, .max_memory = MAX_BYTES, .max_items = 600};
    struct store *store = store_kit_open("s3fifo", &settings, NULL);
    struct worker *workers = calloc(THREADS, sizeof *workers);
    struct partition_stats sum;

    cr_assert(store != NULL && workers != NULL);
    store_set_logged(store);
    for (uint64_t i = 0; i < THREADS; i++) {
        workers[i].store = store;
        random_seed(&workers[i].random, i);
        cr_assert_eq(pthread_create(&workers[i].thread, NULL, work, &workers[i]), 0);
    }
    for (uint64_t i = 0; i < THREADS; i++) pthread_join(workers[i].thread, NULL);
    cr_assert(store_kit_verify(store));
    cr_expect_eq(store->in_flight_bytes.reserved, 0);
    cr_expect_eq(store->in_flight_bytes.claimed, 0);
    cr_expect_eq(store->in_flight_items.reserved, 0);
    cr_expect_eq(store->in_flight_items.claimed, 0);
    for (uint32_t i = 0; i < 4; i++) cr_expect_eq(store->partitions[i].claimed_items, 0);
    store_stats(store, &sum);
    cr_expect_gt(sum.evictions, 0);
    cr_expect_gt(sum.expired, 0);
    cr_expect_leq(sum.n_items, 600 + 20);
    cr_expect_leq(sum.used_bytes, MAX_BYTES + 65536);
    cr_expect_geq(sum.n_items, 300, "%lu items are left", (unsigned long)sum.n_items);
    store_close(store);
    free(workers);
}
