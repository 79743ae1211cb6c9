/* These tests check that an event loop never waits for the disk of the WAL, and that a disk that
 * does not respond is detected. */
#include <criterion/criterion.h>
#include <errno.h>
#include <pthread.h>

#include "plugins/internal/wal/files/disk_watch.h"
#include "plugins/internal/wal/files/wal_private.h"
#include "tests/kit/disk_sim.h"
#include "tests/kit/scratch.h"
#include "wal_kit.h"

#define EACH 1000u
#define THREADS 2u

TestSuite(wal_writer, .init = scratch_open, .fini = scratch_close, .timeout = 120);

static struct kit kit;

static uint64_t append_deferred(uint16_t group, uint64_t index)
{
    static const char text[300];
    struct wal_frame frame = {
        .kind = WAL_ENTRY, .group = group, .index = index, .term = 1, .payload = slice_of(text, index % sizeof text)};

    return wal_append_deferred(kit.log, &frame, 1);
}

static int count_in_order(void *arg, const struct wal_frame *frame, uint64_t position, bool last, struct error *error)
{
    (void)position, (void)last, (void)error;
    cr_assert_lt(frame->group, THREADS);
    cr_assert_eq(frame->index, ((uint64_t *)arg)[frame->group]++);
    return 0;
}

static void check_all(void)
{
    uint64_t next[THREADS] = {0};
    struct wal_recovery recovery = {.each = count_in_order, .arg = next};

    cr_assert_eq(wal_open(&kit.settings, &recovery, &kit.log, &kit.report, &kit.error), 0, "%s", kit.error.text);
    for (uint32_t i = 0; i < THREADS; i++) cr_assert_eq(next[i], EACH);
    wal_close(kit.log);
}

static void *store_many(void *arg)
{
    for (uint64_t i = 0; i < EACH; i++) {
        uint64_t position = append_deferred((uint16_t)(uintptr_t)arg, i);

        cr_assert_eq(wal_write_soon(kit.log), 0);
        if (i % 10 == 9) kit_until(wal_stored_position(kit.log) >= position);
    }
    return NULL;
}

Test(wal_writer, two_threads_under_each_policy)
{
    for (enum wal_sync sync = WAL_SYNC_ALWAYS; sync <= WAL_SYNC_NEVER; sync++) {
        struct disk_sim *sim = disk_sim_new();
        pthread_t threads[THREADS];

        kit_init(&kit, disk_sim_disk(sim), "/wal");
        kit.settings.sync = sync;
        kit_start(&kit);
        for (uintptr_t i = 0; i < THREADS; i++)
            cr_assert_eq(pthread_create(&threads[i], NULL, store_many, (void *)i), 0);
        for (uint32_t i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
        kit_stop(&kit);
        check_all();
        disk_sim_free(sim);
    }
}

/* Frames for which no write was requested are stored by a flush or at the close. */
Test(wal_writer, no_deferred_frame_is_forgotten)
{
    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    for (uint64_t i = 0; i < EACH; i++) append_deferred(0, i);
    cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    for (uint64_t i = 0; i < EACH; i++) append_deferred(1, i);
    kit_stop(&kit);
    check_all();
}

/* ---- a disk whose writes hang ---------------------------------------------------------------- */

static struct disk_ops hanging_ops;
static struct disk hanging = {&hanging_ops};
static struct disk_watch watch;
static uint32_t hangs, n_hanging;

static ssize_t hanging_write(struct disk *disk, int fd, uint64_t at, const void *from, size_t bytes)
{
    (void)disk;
    if (__atomic_load_n(&hangs, __ATOMIC_ACQUIRE)) __atomic_add_fetch(&n_hanging, 1, __ATOMIC_ACQ_REL);
    while (__atomic_load_n(&hangs, __ATOMIC_ACQUIRE)) kit_pause();
    return disk_real()->ops->write(disk_real(), fd, at, from, bytes);
}

static void start_then_hang(enum wal_sync sync)
{
    hanging_ops = *disk_real()->ops;
    hanging_ops.write = hanging_write;
    disk_watch_init(&watch, &hanging);
    kit_init(&kit, &watch.disk, scratch_dir());
    kit.settings.sync = sync;
    kit_start(&kit);
    kit_until(prepare_filled(&kit.log->prepare) == UINT64_MAX);
    __atomic_store_n(&hangs, 1, __ATOMIC_RELEASE);
}

static void caller_never_waits(enum wal_sync sync)
{
    struct wal_cursor cursor = {.wait_max_ms = 20};

    start_then_hang(sync);
    uint64_t position = append_deferred(0, 0);

    cr_assert_eq(wal_write_soon(kit.log), 0);
    kit_until(__atomic_load_n(&n_hanging, __ATOMIC_ACQUIRE) > 0);
    uint64_t later = append_deferred(0, 1);

    cr_assert_eq(wal_write_soon(kit.log), 0);
    cr_assert_lt(wal_stored_position(kit.log), position);
    cr_assert_eq(wal_read(kit.log, 0, &cursor, &kit.error), LOOM_E_BUSY);
    __atomic_store_n(&hangs, 0, __ATOMIC_RELEASE);
    kit_until(wal_stored_position(kit.log) >= later);
    kit_stop(&kit);
}

Test(wal_writer, caller_never_waits_with_always) { caller_never_waits(WAL_SYNC_ALWAYS); }
Test(wal_writer, caller_never_waits_with_never) { caller_never_waits(WAL_SYNC_NEVER); }

Test(wal_writer, refusal_does_not_wait_for_preallocation)
{
    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    pthread_mutex_lock(&kit.log->prepare.lock);
    wal_refusal(kit.log, &kit.error);
    pthread_mutex_unlock(&kit.log->prepare.lock);
    kit_stop(&kit);
}

Test(wal_writer, a_hanging_call_is_observed_until_it_returns)
{
    uint64_t now_ms = 1000;

    start_then_hang(WAL_SYNC_ALWAYS);
    kit_append(&kit, 1, 1);
    kit_until(__atomic_load_n(&n_hanging, __ATOMIC_ACQUIRE) > 0);
    cr_assert_eq(disk_watch_observe(&watch, now_ms), 0);
    cr_assert_eq(disk_watch_observe(&watch, now_ms += 100), 100);
    cr_assert_eq(disk_watch_observe(&watch, now_ms += 60000), 100 + DISK_WATCH_STEP_MAX_MS,
                 "a suspended process must not count its pause");
    __atomic_store_n(&hangs, 0, __ATOMIC_RELEASE);
    kit_until(disk_watch_observe(&watch, now_ms += 100) == 0);
    kit_stop(&kit);
}
