/* This file tests checkpoints with allocation failures and with concurrent writers. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "checkpoint_kit.h"
#include "core/base/mem.h"

/* ---- memory ---------------------------------------------------------------------------------- */

/* checkpoint_failing - one checkpoint in which the k-th allocation fails, wherever that is: in a write (which says
 * so), or in the checkpoint, which then is lost and nothing else.  true: there were k. */
static bool checkpoint_failing(struct workload *w, uint64_t k, int *n_lost)
{
    struct store_image before;
    struct checkpoint_run run;
    int rc = 1;

    store_image_take(w->store, &before);
    checkpoint_run_begin(&run, w->store);
    mem_fail_at(k);
    while (rc == 1) {
        for (int i = 0; i < 12; i++) workload_step(w);
        rc = checkpoint_run_step(&run, &w->random, 3000, 10000);
    }
    uint64_t count = mem_count();

    mem_fail_at(0);
    cr_assert(rc == 0 || rc == LOOM_E_NOMEM, "allocation %lu: %d", k, rc);
    if (rc != 0) {
        (*n_lost)++;
        cr_assert_eq(checkpoint_run_step(&run, &w->random, 3000, 10000), LOOM_E_NOMEM);
    }
    checkpoint_run_end(&run, rc == 0 ? &before : NULL);
    store_image_free(&before);
    cr_assert_eq(mem_used(MEM_CHECKPOINT), 0);
    cr_assert(store_kit_verify(w->store));
    return count >= k;
}

Test(checkpoint_faults, SLOW_every_allocation_fails_once)
{
    struct store_settings settings = {.n_partitions = 2, .inline_max = 16384};
    struct store *store = store_kit_open("s3fifo", &settings, NULL);
    struct workload w;
    int n_lost = 0;

    workload_open(&w, store, 300, 3);
    w.large = 40;
    for (int n = 0; n < 2000; n++) workload_step(&w);
    w.may_fail = true;
    for (uint64_t k = 1; checkpoint_failing(&w, k, &n_lost); k++) continue;
    cr_assert_gt(n_lost, 10);
    cr_assert(!checkpoint_failing(&w, 1u << 30, &n_lost)); /* and all is well */
    workload_close(&w);
    store_close(store);
}

/* ---- threads --------------------------------------------------------------------------------- */

struct writer {
    pthread_t thread;
    pthread_rwlock_t *gate; /* what a caller of checkpoint_begin() promises: no write meanwhile */
    struct workload workload;
    int *stop;
};

static void *write_on(void *arg)
{
    struct writer *writer = arg;

    while (!__atomic_load_n(writer->stop, __ATOMIC_RELAXED)) {
        pthread_rwlock_rdlock(writer->gate);
        for (int n = 0; n < 10; n++) workload_step(&writer->workload);
        pthread_rwlock_unlock(writer->gate);
    }
    return NULL;
}

static void cut_once(struct store *store, struct random *random, pthread_rwlock_t *gate)
{
    struct store_image before;
    struct checkpoint_stats stats;
    struct checkpoint_run run;
    int rc;

    pthread_rwlock_wrlock(gate);
    store_image_take(store, &before);
    checkpoint_run_begin(&run, store);
    pthread_rwlock_unlock(gate);
    do {
        rc = checkpoint_run_step(&run, random, 4000, 100);
        checkpoint_full(store);
        checkpoint_stats(store, &stats);
    } while (rc == 1);
    cr_assert_eq(rc, 0);
    checkpoint_run_end(&run, &before);
    store_image_free(&before);
}

Test(checkpoint_faults, while_threads_write)
{
    struct store_settings settings = {.n_partitions = 4, .inline_max = 16384, .max_memory = 8 << 20};
    struct store *store = store_kit_open("s3fifo", &settings, NULL);
    /* Else two readers who overlap for ever keep the writer out. */
    pthread_rwlock_t gate = PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
    struct writer writers[2];
    struct random random;
    int stop = 0;

    random_seed(&random, 11);
    for (size_t i = 0; i < 2; i++) {
        writers[i] = (struct writer){.gate = &gate, .stop = &stop};
        workload_open(&writers[i].workload, store, 20000, i + 1);
        for (int n = 0; n < 10000; n++) workload_step(&writers[i].workload);
    }
    for (size_t i = 0; i < 2; i++) cr_assert_eq(pthread_create(&writers[i].thread, NULL, write_on, &writers[i]), 0);
    for (int n = 0; n < 8; n++) cut_once(store, &random, &gate);
    __atomic_store_n(&stop, 1, __ATOMIC_RELAXED);
    for (size_t i = 0; i < 2; i++) {
        pthread_join(writers[i].thread, NULL);
        workload_close(&writers[i].workload);
    }
    cr_assert(store_kit_verify(store));
    store_close(store);
}
