/* This file tests that a checkpoint contains the data as of its start, even if keys are written, deleted, moved,
 * expired or evicted between its steps. */
#include <criterion/criterion.h>
#include <criterion/parameterized.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "checkpoint_kit.h"
#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/store/flush.h"

/* one_cut - under a workload.  Ends as dice have it: finished, given up, or cancelled. */
static void one_cut(struct workload *w, bool whole)
{
    struct store_image before;
    struct checkpoint_run run;
    uint64_t dice = whole ? 0 : random_below(&w->random, 8), give_up = random_below(&w->random, 60);
    int rc;

    store_image_take(w->store, &before);
    checkpoint_run_begin(&run, w->store);
    for (;;) {
        for (uint64_t n = random_below(&w->random, 60); n > 0; n--) workload_step(w);
        size_t max_bytes = (size_t)random_below(&w->random, 3) * random_below(&w->random, 20000);

        rc = checkpoint_run_step(&run, &w->random, max_bytes, (uint32_t)random_below(&w->random, 30));
        if (rc <= 0) break;
        if (dice == 7 && give_up-- == 0) break;
        if (dice == 6 && give_up-- == 0) workload_clear(w, 2);
    }
    if (dice < 6) cr_assert_eq(rc, 0);
    if (dice == 6) cr_assert(rc == 0 || rc == LOOM_E_CANCELLED);
    checkpoint_run_end(&run, rc == 0 ? &before : NULL);
    store_image_free(&before);
    cr_assert_eq(mem_used(MEM_CHECKPOINT), 0);
}

static void many_cuts(const char *policy, uint64_t max_memory, enum store_compress compress)
{
    struct store_settings settings = {
        .n_partitions = 8, .inline_max = 16384, .max_memory = max_memory, .compress = compress, .compress_min = 100};
    struct store *store = store_kit_open(policy, &settings, NULL);
    struct workload w;

    cr_assert_not_null(store);
    workload_open(&w, store, 4000, 7 + max_memory + compress);
    for (int n = 0; n < 10000; n++) workload_step(&w);
    for (int n = 0; n < 25; n++) {
        one_cut(&w, false);
        if (n % 3 == 0)
            while (!checkpoint_tidy(store, 10, w.now_ms)) workload_step(&w);
        if (n % 5 == 0) cr_assert(store_kit_verify(store));
    }
    workload_close(&w);
    store_close(store);
}

static struct criterion_test_params policies(void)
{
    static char names[16][16];
    size_t n = 0;

    for (; store_kit_policies[n] != NULL; n++) snprintf(names[n], 16, "%s", store_kit_policies[n]);
    return cr_make_param_array(char[16], names, n);
}

ParameterizedTestParameters(checkpoint, SLOW_under_writes) { return policies(); }
ParameterizedTest(char name[16], checkpoint, SLOW_under_writes) { many_cuts(name, 0, STORE_COMPRESS_NONE); }

ParameterizedTestParameters(checkpoint, SLOW_under_eviction) { return policies(); }
ParameterizedTest(char name[16], checkpoint, SLOW_under_eviction) { many_cuts(name, 3 << 20, STORE_COMPRESS_LZ4); }

/* flush_somehow() flushes, writes, perhaps takes that back, and perhaps frees some of the flushed entries. */
static void flush_somehow(struct workload *w, struct checkpoint_run *run)
{
    struct effects own = {0};
    struct effects_savepoint savepoint;

    effects_begin(&savepoint, &own, w->store);
    store_flush(w->store, 0, CHECKPOINT_KIT_PARTITIONS, (int)random_below(&w->random, 5) - 1, false);
    cr_assert_eq(workload_put(w, "key:1", slice_of("new", 3), 0), 0);
    cr_assert_geq(checkpoint_run_step(run, &w->random, 500, 1000), 0);
    if (random_below(&w->random, 4) != 0) cr_assert(effects_roll_back(&savepoint));
    effects_end(&savepoint);
    effects_free(&own);
    if (random_below(&w->random, 4) == 0) flush_reclaim(w->store, 0, 1);
    if (random_below(&w->random, 16) == 0) flush_drain(store_partition(w->store, 1));
}

Test(checkpoint, survives_flushes_and_their_rollback)
{
    struct store *store = store_kit_open("lru", &(struct store_settings){.n_partitions = 8, .inline_max = 16384}, NULL);
    struct store_image before;
    struct checkpoint_run run;
    struct workload w;

    workload_open(&w, store, 4000, 1);
    for (int round = 0; round < 20; round++) {
        for (int n = 0; n < 3000; n++) workload_step(&w);
        store_flush(store, 0, CHECKPOINT_KIT_PARTITIONS, round % 4, false);
        store_image_take(store, &before);
        checkpoint_run_begin(&run, store);
        for (int step = 0; run.n_done < CHECKPOINT_KIT_PARTITIONS && (round % 5 != 0 || step < 20); step++) {
            for (int n = 0; n < 10; n++) workload_step(&w);
            flush_somehow(&w, &run);
        }
        checkpoint_run_end(&run, round % 5 != 0 ? &before : NULL);
        store_image_free(&before);
        cr_assert(store_kit_verify(store));
    }
    workload_close(&w);
    store_close(store);
}

static struct store *filled(struct workload *w, uint32_t n_partitions, uint32_t n_keys, uint64_t large)
{
    struct store_settings settings = {.n_partitions = n_partitions, .inline_max = 16384};
    struct store *store = store_kit_open("s3fifo", &settings, NULL);
    char name[32];

    cr_assert_not_null(store);
    workload_open(w, store, n_keys, n_keys);
    w->large = large;
    for (uint32_t i = 0; i < n_keys; i++) {
        snprintf(name, sizeof name, "key:%u", i);
        cr_assert_eq(workload_put(w, name, slice_of(name, strlen(name)), i % 4 ? 0 : 5000000 + i), 0);
    }
    return store;
}

/* The index doubles several times, then shrinks, under one checkpoint: none is missed, none comes twice. */
static void with_resizing(uint32_t n_before, uint32_t n_during, bool removing)
{
    struct workload w;
    struct store *store = filled(&w, 1, n_before, 0);
    struct store_image before;
    struct checkpoint_run run;
    uint32_t i = 0;
    char name[32];

    store_image_take(store, &before);
    checkpoint_run_begin(&run, store);
    for (int rc = 1; rc == 1;) {
        for (uint32_t end = i + 100; i < end && i < n_during; i++) {
            struct store_key key;
            loom_entry *e;

            snprintf(name, sizeof name, removing ? "key:%u" : "new:%u", i);
            store_key_make(store, slice_of(name, strlen(name)), 0, &key);
            partition_lock(key.partition, 1000);
            if (!removing) {
                struct store_put put = {.value = slice_of("v", 1)};

                cr_assert_eq(partition_put(&key, &put, NULL), 0);
            } else if ((e = partition_find(&key, STORE_PEEK)) != NULL) {
                partition_remove(&key, e);
            }
            partition_unlock(key.partition);
        }
        store_tick(store, 0, 1000, 0);
        rc = checkpoint_run_step(&run, &w.random, 700, 1000);
        cr_assert_geq(rc, 0);
    }
    cr_assert_gt(i, n_during / 2, "the cut was over before the index had changed: %u", i);
    checkpoint_run_end(&run, &before);
    store_image_free(&before);
    cr_assert(store_kit_verify(store));
    workload_close(&w);
    store_close(store);
}

Test(checkpoint, index_grows_under_it) { with_resizing(6000, 20000, false); }
Test(checkpoint, index_shrinks_under_it) { with_resizing(20000, 19000, true); }

Test(checkpoint, empty_store_and_busy)
{
    struct workload w;
    struct store *store = filled(&w, 4, 0, 0);
    struct store_image none = {0};
    struct checkpoint_run run;

    checkpoint_run_begin(&run, store);
    cr_assert_eq(checkpoint_begin(store), LOOM_E_BUSY);
    while (checkpoint_run_step(&run, &w.random, 1000, 1000) == 1) continue;
    checkpoint_run_end(&run, &none);
    checkpoint_end(store); /* twice is nothing */
    checkpoint_run_begin(&run, store);
    workload_close(&w);
    store_close(store); /* with a checkpoint in progress */
}

/* The file format: these bytes must load for ever. */
Test(checkpoint, record_byte_by_byte)
{
    static const char expected[] = "\0\1\3\3\4\x08\x07\x06\x05\x04\x03\x02\x01"
                                   "key"
                                   "\0va\xff";
    struct store_settings settings = {.n_partitions = 1, .inline_max = 16384};
    struct store *store = store_kit_open("lru", &settings, NULL);
    struct store_key key;
    struct checkpoint_records records = {0};

    store_swap_dbs(store, 3, 9);
    store_key_make(store, slice_of("key", 3), 3, &key);
    partition_lock(key.partition, 1);
    struct store_put put = {.value = slice_of("\0va\xff", 4), .expires_ms = 0x0102030405060708};

    cr_assert_eq(key.key.db, 9);
    cr_assert_eq(partition_put(&key, &put, NULL), 0);
    partition_unlock(key.partition);
    cr_assert_eq(checkpoint_begin(store), 0);
    store_swap_dbs(store, 3, 5); /* comes too late to matter */
    cr_assert_eq(checkpoint_step(store, 0, &records, 1000, 60000000, 1), 0);
    cr_assert_eq(records.n, 1);
    cr_assert_eq(records.bytes, sizeof expected - 1);
    cr_assert_eq(memcmp(records.at, expected, records.bytes), 0);
    checkpoint_records_free(&records);
    store_close(store);
}

/* With no time and no space at all a step still goes on, by no more than the clock's granularity. */
Test(checkpoint, smallest_steps)
{
    for (size_t max_bytes = 0; max_bytes <= 1 << 20; max_bytes += 1 << 20) {
        struct workload w;
        struct store *store = filled(&w, 1, 3000, 0);
        struct store_image before;
        struct checkpoint_run run;

        store_image_take(store, &before);
        checkpoint_run_begin(&run, store);
        for (int rc = 1, n_idle = 0; rc == 1;) {
            uint64_t n = run.of[0].n;

            rc = checkpoint_run_step(&run, &w.random, max_bytes, 0);
            cr_assert_geq(rc, 0);
            n = run.of[0].n - n;
            cr_assert_leq(n, max_bytes == 0 ? 1 : 8, "%lu records in a step", n);
            n_idle += n == 0;
            cr_assert_lt(n_idle, 1000);
        }
        checkpoint_run_end(&run, &before);
        store_image_free(&before);
        workload_close(&w);
        store_close(store);
    }
}

/* ---- cancelled, given up --------------------------------------------------------------------- */

static void begun_and_stepped(struct workload *w, struct checkpoint_run *run)
{
    checkpoint_run_begin(run, w->store);
    for (int n = 0; n < 20; n++) {
        cr_assert_eq(checkpoint_run_step(run, &w->random, 500, 1000), 1);
        for (int k = 0; k < 20; k++) workload_step(w);
    }
}

Test(checkpoint, a_clear_cancels)
{
    for (int db = -1; db < 2; db++) {
        struct workload w;
        struct store *store = filled(&w, 4, 3000, 0);
        struct checkpoint_stats stats;
        struct checkpoint_run run;

        for (int n = 0; n < 1000; n++) workload_step(&w); /* other databases */
        begun_and_stepped(&w, &run);
        workload_clear(&w, 12); /* nothing there */
        cr_assert_eq(checkpoint_run_step(&run, &w.random, 500, 1000), 1);
        workload_clear(&w, db < 0 ? db : store_db(store, (uint8_t)db));
        cr_assert_eq(checkpoint_run_step(&run, &w.random, 500, 1000), LOOM_E_CANCELLED);
        cr_assert_eq(checkpoint_run_step(&run, &w.random, 500, 1000), LOOM_E_CANCELLED);
        checkpoint_stats(store, &stats);
        uint64_t n_waiting = stats.preimages;

        for (int n = 0; n < 2000; n++) workload_step(&w);
        checkpoint_stats(store, &stats);
        cr_assert_eq(stats.preimages, n_waiting, "a cancelled cut goes on keeping");
        checkpoint_run_end(&run, NULL);
        checkpoint_stats(store, &stats);
        cr_assert_eq(stats.preimages + stats.preimage_bytes, 0);
        cr_assert_eq(mem_used(MEM_CHECKPOINT), 0);
        one_cut(&w, true);
        workload_close(&w);
        store_close(store);
    }
}

Test(checkpoint, given_up_when_empty)
{
    struct workload w;
    struct store *store = filled(&w, 1, 3000, 0);
    struct checkpoint_run run;

    begun_and_stepped(&w, &run);
    workload_clear(&w, -1);
    checkpoint_run_end(&run, NULL);
    for (int n = 0; n < 2000; n++) workload_step(&w);
    one_cut(&w, true);
    workload_close(&w);
    store_close(store);
}

Test(checkpoint, given_up_many_times)
{
    struct workload w;
    struct store *store = filled(&w, 4, 3000, 0);

    for (int round = 0; round < 10; round++) {
        struct checkpoint_run run;

        begun_and_stepped(&w, &run);
        checkpoint_run_end(&run, NULL);
        if (round % 2)
            while (!checkpoint_tidy(store, 0, w.now_ms)) workload_step(&w);
    }
    one_cut(&w, true);
    one_cut(&w, true);
    workload_close(&w);
    store_close(store);
}

/* ---- what it costs --------------------------------------------------------------------------- */

Test(checkpoint, preimages_are_counted_and_bounded)
{
    struct workload w;
    struct store *store = filled(&w, 4, 12000, 0);
    struct checkpoint_stats stats;
    struct checkpoint_run run;
    struct store_image before;
    char name[32];
    uint32_t i = 0;

    store_image_take(store, &before);
    checkpoint_set_bound(store, 150000);
    checkpoint_run_begin(&run, store);
    cr_assert_not(checkpoint_full(store));
    for (; !checkpoint_full(store); i++) {
        cr_assert_lt(i, 12000);
        snprintf(name, sizeof name, "key:%u", i);
        cr_assert_eq(workload_put(&w, name, slice_of(name, i % 30), 0), 0);
        cr_assert_eq(workload_put(&w, name, slice_of(name, 7), 0), 0); /* written by now */
    }
    checkpoint_stats(store, &stats);
    cr_assert_eq(stats.preimages, i);
    cr_assert_gt(stats.preimage_bytes, 150000);
    cr_assert_geq(mem_used(MEM_CHECKPOINT), stats.preimage_bytes);
    cr_assert_leq(mem_used(MEM_CHECKPOINT), stats.preimage_bytes + stats.preimage_bytes / 2);
    cr_assert_eq(stats.preimage_bytes_max, stats.preimage_bytes);
    while (checkpoint_run_step(&run, &w.random, 100000, 100000) == 1) continue;
    uint64_t at_worst = stats.preimage_bytes;

    checkpoint_stats(store, &stats);
    cr_assert_eq(stats.preimages, 0);
    cr_assert_eq(stats.preimage_bytes, 0);
    cr_assert_eq(stats.preimage_bytes_max, at_worst);
    cr_assert_gt(stats.lock_max_ns, 0);
    cr_assert_not(checkpoint_full(store));
    checkpoint_run_end(&run, &before);
    store_image_free(&before);
    workload_close(&w);
    store_close(store);
}

#define HUGE (100u << 20)

static void put_huge(struct workload *w, const char *name, char fill)
{
    char *at = malloc(HUGE);

    cr_assert_not_null(at);
    memset(at, fill, HUGE);
    cr_assert_eq(workload_put(w, name, slice_of(at, HUGE), 0), 0);
    free(at);
}

/* Copying 100 MB takes tens of milliseconds. A copy under the lock would slow every run, a stall only some. */
Test(checkpoint, huge_values_are_not_copied_under_the_lock)
{
    struct workload w;
    struct store *store = filled(&w, 2, 100, 0);
    uint64_t best_ns = UINT64_MAX;
    char *copy = malloc(HUGE), *from = malloc(HUGE);

    put_huge(&w, "huge", 'a');
    memset(from, 1, HUGE);
    memset(copy, 2, HUGE);
    uint64_t start_ns = clock_thread_ns();

    memcpy(copy, from, HUGE);
    uint64_t copy_ns = clock_thread_ns() - start_ns;

    cr_assert_eq(memcmp(copy, from, HUGE), 0);
    free(copy);
    free(from);
    for (int n = 0; n < 100 && best_ns >= copy_ns / 4; n++) {
        struct checkpoint_stats stats;
        struct checkpoint_run run;

        checkpoint_run_begin(&run, store);
        while (checkpoint_run_step(&run, &w.random, 1 << 20, 200) == 1) continue;
        cr_assert_geq(run.of[0].bytes + run.of[1].bytes, HUGE);
        checkpoint_stats(store, &stats);
        if (stats.lock_max_ns < best_ns) best_ns = stats.lock_max_ns;
        checkpoint_run_end(&run, NULL);
    }
    cr_assert_lt(best_ns, copy_ns / 4, "%lu us", best_ns / 1000);
    workload_close(&w);
    store_close(store);
}

Test(checkpoint, huge_preimages_are_held_and_counted)
{
    struct workload w;
    struct store *store = filled(&w, 2, 100, 0);
    struct checkpoint_stats stats;
    struct checkpoint_run run;
    struct store_image before;
    struct store_key key;
    char *at;

    put_huge(&w, "huge", 'b');
    store_image_take(store, &before);
    checkpoint_run_begin(&run, store);
    checkpoint_set_bound(store, 64 << 20);
    store_key_make(store, slice_of("huge", 4), 0, &key);
    partition_lock(key.partition, 1000);
    cr_assert_eq(partition_edit(&key, partition_find(&key, STORE_WRITE), HUGE + 10, &at), 0);
    at[0] = 'c'; /* of a copy */
    partition_unlock(key.partition);
    checkpoint_stats(store, &stats);
    cr_assert_geq(stats.preimage_bytes, HUGE);
    cr_assert(checkpoint_full(store));
    while (checkpoint_run_step(&run, &w.random, 1 << 20, 1000) == 1) continue;
    cr_assert_not(checkpoint_full(store));
    checkpoint_run_end(&run, &before);
    store_image_free(&before);
    workload_close(&w);
    store_close(store);
}
