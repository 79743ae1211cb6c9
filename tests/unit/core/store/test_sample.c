/* This file tests sampling: which operations each sampler receives, and with which fields. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "core/store/observer.h"
#include "core/store/sample.h"
#include "tests/kit/store_kit.h"

#define NOW_MS 1000000

struct tally {
    struct sampler sampler;
    uint64_t n_by_hash[SAMPLE_CLEAR + 1], n_random[SAMPLE_CLEAR + 1], highest_hash;
    struct sample last;
};

static void on_sample(void *arg, const struct sample *sample, bool is_random)
{
    struct tally *tally = arg;

    (is_random ? tally->n_random : tally->n_by_hash)[sample->kind]++;
    if (!is_random && sample->hash > tally->highest_hash) tally->highest_hash = sample->hash;
    tally->last = *sample;
}

static void tally_start(struct tally *tally, struct store *store, uint64_t hash_below, uint32_t one_in)
{
    *tally = (struct tally){.sampler = {on_sample, tally}};
    store_set_sampler(store, &tally->sampler, hash_below, one_in);
}

enum step { GET, SET, EXPIRE, DEL, REPORT };

static uint64_t run_step(struct store *store, enum step step, uint32_t number, uint64_t now_ms)
{
    struct store_key key;
    char name[16];

    store_key_make(store, slice_of(name, (size_t)snprintf(name, sizeof name, "k%u", number)), 3, &key);
    partition_lock(key.partition, now_ms);
    loom_entry *e = partition_find(&key, step == GET ? STORE_READ : STORE_PEEK);
    const struct store_put put = {.value = slice_of_text("value"), .expires_ms = now_ms + 10, .old = e};

    if (step == SET) cr_assert_eq(partition_put(&key, &put, NULL), 0);
    if (step == EXPIRE) cr_assert_eq(partition_expire(&key, e, now_ms + 10, NULL), 0);
    if (step == DEL) partition_remove(&key, e);
    if (step == REPORT) partition_record_read(&key, false);
    partition_unlock(key.partition);
    return key.key.hash;
}

Test(sample, describes_each_kind_of_operation)
{
    const struct store_settings settings = {.n_partitions = 1, .inline_max = 16384, .max_items = 1};
    struct store *store = store_kit_open("lru", &settings, NULL);
    struct tally t;

    tally_start(&t, store, UINT64_MAX, 1);
    run_step(store, GET, 1, NOW_MS);
    cr_assert(t.last.kind == SAMPLE_MISS && t.last.db == 3 && t.last.charged_bytes == 0);
    run_step(store, SET, 1, NOW_MS);
    cr_assert(t.last.kind == SAMPLE_WRITE && t.last.charged_bytes >= 31 && t.last.expires_ms == NOW_MS + 10);
    run_step(store, GET, 1, NOW_MS);
    cr_assert(t.last.kind == SAMPLE_HIT && !t.last.is_reported && t.last.charged_bytes >= 31);
    run_step(store, REPORT, 1, NOW_MS);
    cr_assert(t.last.kind == SAMPLE_HIT && t.last.is_reported);
    run_step(store, EXPIRE, 1, NOW_MS);
    cr_assert(t.last.kind == SAMPLE_SET_TTL && t.last.expires_ms == NOW_MS + 10);
    run_step(store, SET, 2, NOW_MS);
    run_step(store, SET, 2, NOW_MS + 10);
    run_step(store, DEL, 2, NOW_MS + 10);
    partition_lock(store_partition(store, 0), NOW_MS);
    store_flush(store, 0, 1, 3, false);
    partition_unlock(store_partition(store, 0));
    cr_assert(t.last.kind == SAMPLE_CLEAR && t.last.db == 3);
    cr_assert_arr_eq(t.n_by_hash, ((uint64_t[]){2, 1, 3, 1, 1, 0, 1, 1, 1}), sizeof t.n_by_hash);
    cr_assert_arr_eq(t.n_random, ((uint64_t[]){2, 1, 3, 1, 1, 0, 0, 0, 0}), sizeof t.n_random);
    store_close(store);
}

Test(sample, each_sampler_has_its_own_rates)
{
    const struct store_settings settings = STORE_KIT_SETTINGS;
    struct store *store = store_kit_open("lru", &settings, NULL);
    struct tally by_hash, often, rarely, removed;
    uint64_t n_below = 0;

    tally_start(&removed, store, UINT64_MAX, 1);
    tally_start(&by_hash, store, UINT64_MAX / 8, 0);
    tally_start(&often, store, 0, 10);
    tally_start(&rarely, store, UINT64_MAX / 64, 100);
    store_set_sampler(store, &removed.sampler, 0, 0);
    for (uint32_t i = 0; i < 200000; i++) n_below += run_step(store, GET, i, NOW_MS) < UINT64_MAX / 8;
    cr_assert_eq(by_hash.n_by_hash[SAMPLE_MISS], n_below);
    cr_assert_lt(rarely.highest_hash, UINT64_MAX / 64);
    cr_assert_eq(by_hash.n_random[SAMPLE_MISS] + often.n_by_hash[SAMPLE_MISS], 0);
    cr_assert_eq(removed.n_random[SAMPLE_MISS] + removed.n_by_hash[SAMPLE_MISS], 0);
    /* Both margins exceed ten standard deviations. */
    cr_assert(often.n_random[SAMPLE_MISS] > 19000 && often.n_random[SAMPLE_MISS] < 21000);
    cr_assert(rarely.n_random[SAMPLE_MISS] > 1700 && rarely.n_random[SAMPLE_MISS] < 2300);
    store_close(store);
}
