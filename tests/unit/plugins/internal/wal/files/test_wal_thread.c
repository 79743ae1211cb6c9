/* This file tests when the WAL thread wakes up, and the results of wal_write() in the meantime. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdlib.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/wal_private.h"
#include "tests/kit/disk_sim.h"
#include "wal_kit.h"

TestSuite(wal_thread, .timeout = 60);

static struct kit kit;
static struct disk_sim *sim;
static uint64_t from; /* what is before may have been deleted */

/* Nothing is left to do for now, and the thread sleeps. */
static bool settled(void)
{
    struct wal *log = kit.log;
    bool yes = prepare_filled(&log->prepare) == UINT64_MAX;

    pthread_mutex_lock(&log->lock);
    yes = yes && log->idle && !log->maintenance_requested && log->checked_position == wal_atomic_load(&log->written);
    pthread_mutex_unlock(&log->lock);
    return yes;
}

/* A released segment waits for an hour, and so does the thread; indexes 1 and 2 are used. */
static void start_with_a_retained_segment(enum wal_sync sync)
{
    sim = disk_sim_new();
    kit_init(&kit, disk_sim_disk(sim), "/wal");
    kit.settings.sync = sync;
    kit.settings.retain_ms = 3600 * 1000;
    kit_start(&kit);
    kit_append(&kit, 1, 1);
    cr_assert_eq(wal_write(kit.log), 0);
    cr_assert_eq(kit_seal(kit.log, NULL), 0);
    wal_release(kit.log, from = wal_position(kit.log));
    kit_append(&kit, 2, 1);
    cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    kit_until(settled());
}

static void check_and_stop(uint64_t last_index)
{
    cr_assert_eq(__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE), 0);
    kit_stop(&kit);
    cr_assert_eq(kit_open(&kit, from), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.n_frames, last_index - (from > 0), "%lu", kit.found.n_frames);
    cr_assert_eq(kit.found.last_index, last_index);
    kit_stop(&kit);
    disk_sim_free(sim);
}

/* ---- a released segment that waits keeps nobody else waiting ----------------------------------- */

Test(wal_thread, syncs_in_its_interval_while_a_segment_is_retained)
{
    start_with_a_retained_segment(WAL_SYNC_INTERVAL);
    uint64_t position = kit_append(&kit, 3, 1);

    cr_assert_eq(wal_write(kit.log), 0);
    kit_until(wal_durable_position(kit.log) >= position);
    check_and_stop(3);
}

Test(wal_thread, syncs_full_segments_while_one_is_retained, .timeout = 20)
{
    uint64_t next = 3;

    start_with_a_retained_segment(WAL_SYNC_NEVER);
    for (; next < 3 + 4 * WAL_RETIRED_MAX; next++) {
        kit_append_sized(&kit, next, KIT_SEGMENT_BYTES * 3 / 4 | 1);
        cr_assert_eq(wal_write(kit.log), 0);
    }
    check_and_stop(next - 1);
}

Test(wal_thread, tries_again_for_space_while_a_segment_is_retained)
{
    start_with_a_retained_segment(WAL_SYNC_INTERVAL);
    disk_sim_capacity(sim, disk_sim_used(sim) + 1000);
    uint64_t position = kit_append_sized(&kit, 3, 300001);

    wal_write(kit.log);
    cr_assert_not(wal_accepts(kit.log));
    disk_sim_capacity(sim, UINT64_MAX);
    kit_until(wal_durable_position(kit.log) >= position);
    kit_until(wal_accepts(kit.log));
    check_and_stop(3);
}

/* ---- wal_write() while there is no space -------------------------------------------------------- */

/* The simulated disk, and how often it was asked for its free space; the log's thread can be kept in
 * a sync. */
static const struct disk_ops *sim_ops;
static struct disk_ops odd_ops;
static uint64_t n_looks;
static uint32_t held, n_kept, restless;
static pthread_t tester;

static int64_t odd_free_bytes(struct disk *disk, const char *dir)
{
    __atomic_add_fetch(&n_looks, 1, __ATOMIC_RELAXED);
    return sim_ops->free_bytes(disk, dir);
}

static int odd_sync(struct disk *disk, int fd)
{
    while (__atomic_load_n(&held, __ATOMIC_ACQUIRE) && !pthread_equal(pthread_self(), tester)) {
        __atomic_store_n(&n_kept, 1, __ATOMIC_RELEASE);
        kit_pause();
    }
    if (__atomic_load_n(&restless, __ATOMIC_ACQUIRE) && !pthread_equal(pthread_self(), tester))
        kit_append(&kit, 4, 1); /* clients that leave no pause */
    return sim_ops->sync(disk, fd);
}

static void start_odd(enum wal_sync sync)
{
    struct disk *disk;

    sim = disk_sim_new();
    disk = disk_sim_disk(sim);
    sim_ops = disk->ops;
    odd_ops = *disk->ops;
    odd_ops.free_bytes = odd_free_bytes;
    odd_ops.sync = odd_sync;
    disk->ops = &odd_ops;
    tester = pthread_self();
    kit_init(&kit, disk, "/wal");
    kit.settings.sync = sync;
    kit_start(&kit);
    kit_append(&kit, 1, 2);
    cr_assert_eq(wal_write(kit.log), 0);
    kit_until(prepare_filled(&kit.log->prepare) == UINT64_MAX);
}

static uint64_t fill_the_disk(uint64_t index)
{
    disk_sim_capacity(sim, disk_sim_used(sim) + 1000);
    kit_append_sized(&kit, index, 300001); /* noise, and a segment of its own */
    cr_assert_eq(wal_write(kit.log), LOOM_E_NOSPACE);
    return wal_position(kit.log);
}

static void says_so_until_there_is_space(enum wal_sync sync)
{
    uint64_t position, looks, start_ms, elapsed_ms;

    start_odd(sync);
    fill_the_disk(3);
    kit_append(&kit, 4, 1); /* there would be room for it, but it comes after */
    looks = __atomic_load_n(&n_looks, __ATOMIC_RELAXED);
    start_ms = kit_now_ms();
    for (int i = 0; i < 2000; i++) cr_assert_eq(wal_write(kit.log), LOOM_E_NOSPACE);
    elapsed_ms = kit_now_ms() - start_ms;
    looks = __atomic_load_n(&n_looks, __ATOMIC_RELAXED) - looks;
    cr_assert_leq(looks, 8 + elapsed_ms / 50, "%lu tries in %lu ms", looks, elapsed_ms);
    cr_assert_lt(wal_atomic_load(&kit.log->written), position = wal_position(kit.log));
    disk_sim_capacity(sim, UINT64_MAX);
    kit_until(wal_write(kit.log) == 0);
    cr_assert_eq(wal_atomic_load(&kit.log->written), position);
    kit_append(&kit, 5, 1);
    cr_assert_eq(wal_write(kit.log), 0);
    check_and_stop(5);
}

Test(wal_thread, interval_writes_say_so_until_there_is_space) { says_so_until_there_is_space(WAL_SYNC_INTERVAL); }
Test(wal_thread, never_writes_say_so_until_there_is_space) { says_so_until_there_is_space(WAL_SYNC_NEVER); }

/* Whoever calls gets it done, whatever the log's thread is at. */
Test(wal_thread, a_write_tries_again_by_itself)
{
    uint64_t position;

    start_odd(WAL_SYNC_INTERVAL);
    __atomic_store_n(&held, 1, __ATOMIC_RELEASE);
    kit_append(&kit, 3, 2);
    cr_assert_eq(wal_write(kit.log), 0);
    kit_until(__atomic_load_n(&n_kept, __ATOMIC_ACQUIRE));
    position = fill_the_disk(5);
    disk_sim_capacity(sim, UINT64_MAX);
    kit_until(wal_write(kit.log) == 0);
    cr_assert_eq(wal_atomic_load(&kit.log->written), position);
    cr_assert_lt(wal_durable_position(kit.log), position);
    __atomic_store_n(&held, 0, __ATOMIC_RELEASE);
    kit_await_durable(&kit, position); /* those who wait on other threads are told */
    check_and_stop(5);
}

/* Nobody calls: the log's thread writes, and says so. */
Test(wal_thread, what_waited_for_space_is_told)
{
    uint64_t position;

    start_odd(WAL_SYNC_NEVER);
    position = fill_the_disk(3);
    disk_sim_capacity(sim, UINT64_MAX);
    kit_await_durable(&kit, position);
    kit_until(wal_accepts(kit.log));
    cr_assert_eq(wal_write(kit.log), 0);
    check_and_stop(3);
}

/* Nothing is written while changes are refused, and nobody calls. */
Test(wal_thread, notices_space_while_there_is_nothing_to_do)
{
    start_odd(WAL_SYNC_ALWAYS);
    kit_stop(&kit);
    kit.settings.reserve_bytes = 100000;
    kit_start(&kit);
    kit_append(&kit, 3, 1);
    kit_until(settled());
    disk_sim_capacity(sim, disk_sim_used(sim) + 50000);
    kit_append(&kit, 4, 1);
    kit_until(!wal_accepts(kit.log));
    disk_sim_capacity(sim, UINT64_MAX);
    kit_until(wal_accepts(kit.log));
    check_and_stop(4);
}

/* ---- no memory ---------------------------------------------------------------------------------- */

static uint64_t mix(uint64_t x) { return (x ^ x << 7) * UINT64_C(0x9e3779b97f4a7c15) >> 24; }

/* The log's thread is busy, and cannot fail the log yet: still nothing comes after a frame that is
 * missing.  The k-th allocation fails. */
static void leaves_no_hole(enum wal_sync sync, uint64_t n_frames, size_t bytes, uint64_t k)
{
    struct wal_frame frames[20] = {{0}};
    char *payload = malloc(bytes);

    for (size_t i = 0; i < bytes; i++) payload[i] = (char)(mix(i) >> 9);
    for (uint64_t i = 0; i < n_frames; i++)
        frames[i] = (struct wal_frame){.kind = WAL_ENTRY, .index = i, .payload = slice_of(payload, bytes)};
    start_odd(sync);
    cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    __atomic_store_n(&held, 1, __ATOMIC_RELEASE);
    kit_append(&kit, 3, 1);
    cr_assert_eq(wal_write(kit.log), 0);
    kit_until(__atomic_load_n(&n_kept, __ATOMIC_ACQUIRE));
    mem_fail_at(k);
    cr_assert_eq(wal_append_deferred(kit.log, frames, n_frames), 0);
    mem_fail_at(0);
    cr_assert_eq(wal_append_deferred(kit.log, frames, 1), 0, "there is a hole before it");
    cr_assert_eq(kit_append(&kit, 4, 1), 0);
    cr_assert_eq(__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE), 0);
    __atomic_store_n(&held, 0, __ATOMIC_RELEASE);
    kit_until(__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE) == 1);
    cr_assert_eq(kit.why.code, LOOM_E_NOMEM);
    cr_assert_eq(kit_append(&kit, 4, 1), 0);
    kit_stop(&kit);
    cr_assert_eq(kit_open(&kit, 0), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.last_index, 3);
    kit_stop(&kit);
    disk_sim_free(sim);
    free(payload);
}

/* 20 frames are too many for the stack; 400 bytes are not compressed; the buffer has 64 KiB. */
Test(wal_thread, no_memory_to_pack_leaves_no_hole) { leaves_no_hole(WAL_SYNC_INTERVAL, 20, 400, 1); }
Test(wal_thread, no_memory_to_append_leaves_no_hole) { leaves_no_hole(WAL_SYNC_ALWAYS, 1, 1u << 20, 2); }

/* Compressing is a favour. */
Test(wal_thread, no_memory_to_compress_is_no_harm)
{
    char payload[4000] = {0};
    struct wal_frame frame = {.kind = WAL_ENTRY, .index = 4, .payload = slice_of(payload, sizeof payload)};

    start_odd(WAL_SYNC_ALWAYS);
    mem_fail_at(1);
    uint64_t position = wal_append(kit.log, &frame, 1);
    mem_fail_at(0);
    cr_assert_neq(position, 0);
    kit_await_durable(&kit, position);
    cr_assert_eq(__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE), 0);
    kit_stop(&kit);
    disk_sim_free(sim);
}

/* ---- without a pause ----------------------------------------------------------------------------- */

Test(wal_thread, deletes_what_is_released_without_a_pause_too)
{
    start_odd(WAL_SYNC_ALWAYS);
    __atomic_store_n(&restless, 1, __ATOMIC_RELEASE);
    kit_append(&kit, 3, 1);
    kit_until(LOAD_RELAXED(wal_stats(kit.log)->segments) > 4);
    wal_release(kit.log, wal_durable_position(kit.log));
    kit_until(LOAD_RELAXED(wal_stats(kit.log)->segments_deleted) > 2);
    __atomic_store_n(&restless, 0, __ATOMIC_RELEASE);
    kit_stop(&kit);
    disk_sim_free(sim);
}
