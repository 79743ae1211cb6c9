/* This file tests writing and syncing the WAL on the caller's thread, concurrently with the WAL thread. */
#include <criterion/criterion.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "plugins/wal/files/wal_private.h"
#include "tests/kit/disk_sim.h"
#include "tests/kit/scratch.h"
#include "wal_kit.h"

#define EACH 2000u
#define THREADS 2u

TestSuite(log_here, .init = scratch_open, .fini = scratch_close, .timeout = 120);

static struct kit kit;

static uint64_t gather(uint16_t group, uint64_t index)
{
    char text[400];
    int n = snprintf(text, sizeof text, "%u/%lu %.*s", group, index, (int)(index % 300),
                     "................................................................................"
                     "................................................................................"
                     "................................................................................"
                     "............................................................");
    struct wal_frame frame = {
        .kind = WAL_ENTRY, .group = group, .index = index, .term = 1, .payload = slice_of(text, (size_t)n)};

    return wal_append_deferred(kit.log, &frame, 1);
}

struct seen {
    uint64_t next[THREADS], wrong;
};

static int see(void *arg, const struct wal_frame *frame, uint64_t position, bool last, struct error *error)
{
    struct seen *seen = arg;

    (void)position, (void)last, (void)error;
    if (frame->group >= THREADS || frame->index != seen->next[frame->group]) seen->wrong++;
    else seen->next[frame->group]++;
    return 0;
}

/* push - what a submit queue does: here, or as the log's thread gets to it. */
static bool push(uint64_t position)
{
    int rc = wal_sync_here(kit.log);

    cr_assert(rc == 0 || rc == LOOM_E_BUSY, "%d", rc);
    if (rc == 0) cr_assert_geq(wal_durable_position(kit.log), position);
    kit_until(wal_durable_position(kit.log) >= position);
    return rc == 0;
}

static void *push_many(void *arg)
{
    uint16_t group = (uint16_t)(uintptr_t)arg;
    uintptr_t n_here = 0;

    for (uint64_t i = 0; i < EACH; i++) n_here += push(gather(group, i));
    return (void *)n_here;
}

static void check_all(void)
{
    struct seen seen = {{0}, 0};
    struct wal_recovery recovery = {.each = see, .arg = &seen};

    cr_assert_eq(wal_open(&kit.settings, &recovery, &kit.log, &kit.report, &kit.error), 0, "%s", kit.error.text);
    cr_assert_eq(seen.wrong, 0);
    for (uint32_t i = 0; i < THREADS; i++) cr_assert_eq(seen.next[i], EACH);
    wal_close(kit.log);
}

/* One alone: mostly here, through many segments, which the log's thread goes on preparing. */
Test(log_here, alone)
{
    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    uintptr_t n_here = (uintptr_t)push_many((void *)0);

    cr_assert_gt(n_here, EACH / 10, "%lu of %u were synced here", n_here, EACH);
    cr_assert_eq(__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE), 0);
    push_many((void *)1);
    kit_stop(&kit);
    check_all();
}

Test(log_here, two_and_the_logs_own_thread)
{
    pthread_t threads[THREADS];

    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    for (uintptr_t i = 0; i < THREADS; i++) cr_assert_eq(pthread_create(&threads[i], NULL, push_many, (void *)i), 0);
    for (uint32_t i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
    kit_stop(&kit);
    check_all();
}

/* ---- a sync that takes as long as the test wants ------------------------------------------- */

static struct disk_ops slow_ops;
static struct disk slow = {&slow_ops};
static uint32_t hold, n_inside;

static int slow_sync(struct disk *disk, int fd)
{
    (void)disk;
    __atomic_add_fetch(&n_inside, 1, __ATOMIC_ACQ_REL);
    while (__atomic_load_n(&hold, __ATOMIC_ACQUIRE)) kit_pause();
    return disk_real()->ops->sync(disk_real(), fd);
}

static void *push_one(void *arg)
{
    (void)arg;
    push(gather(0, 0));
    return NULL;
}

/* What comes while a sync here is in progress is written by the log's thread, right after it. */
Test(log_here, what_comes_meanwhile_is_not_left_waiting)
{
    pthread_t thread;
    uint32_t before;

    slow_ops = *disk_real()->ops;
    slow_ops.sync = slow_sync;
    kit_init(&kit, &slow, scratch_dir());
    kit_start(&kit);
    kit_until(wal_flush(kit.log, KIT_DEADLINE_MS) == 0);
    kit_pause(); /* the next segment is prepared by and by: it syncs, too */
    before = __atomic_load_n(&n_inside, __ATOMIC_ACQUIRE);
    __atomic_store_n(&hold, 1, __ATOMIC_RELEASE);
    cr_assert_eq(pthread_create(&thread, NULL, push_one, NULL), 0);
    kit_until(__atomic_load_n(&n_inside, __ATOMIC_ACQUIRE) > before);
    uint64_t position = gather(1, 0);

    cr_assert_eq(wal_sync_here(kit.log), LOOM_E_BUSY);
    __atomic_store_n(&hold, 0, __ATOMIC_RELEASE);
    kit_until(wal_durable_position(kit.log) >= position);
    pthread_join(thread, NULL);
    kit_stop(&kit);
}

/* Not this mode: nothing is done here, and wal_write() says what is. */
Test(log_here, only_with_sync_always)
{
    kit_init(&kit, NULL, scratch_dir());
    kit.settings.sync = WAL_SYNC_NEVER;
    kit_start(&kit);
    uint64_t position = gather(0, 0);

    cr_assert_eq(wal_sync_here(kit.log), LOOM_E_BUSY);
    cr_assert_lt(wal_durable_position(kit.log), position);
    cr_assert_eq(wal_write(kit.log), 0);
    kit_stop(&kit);
}

/* What was gathered and never pushed goes out when the log is flushed, or closed. */
Test(log_here, nothing_gathered_is_forgotten)
{
    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    for (uint64_t i = 0; i < EACH; i++) gather(0, i);
    cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    for (uint64_t i = 0; i < EACH; i++) gather(1, i);
    kit_stop(&kit);
    check_all();
}

/* ---- no space on the caller's thread ----------------------------------------------------------- */

static uint32_t full;

static int full_resize(struct disk *disk, int fd, uint64_t bytes)
{
    (void)disk;
    if (!__atomic_load_n(&full, __ATOMIC_ACQUIRE)) return disk_real()->ops->resize(disk_real(), fd, bytes);
    wal_release(kit.log, 1);                  /* wakes the log's thread, which has to wait for the work done here */
    for (int i = 0; i < 50; i++) kit_pause(); /* time for it to look, no more: asking would hide a race */
    return -ENOSPC;
}

/* The next segment is prepared, and the log's thread has nothing to do. */
static bool asleep(void)
{
    struct wal *log = kit.log;
    bool yes = prepare_filled(&log->prepare) == UINT64_MAX;

    pthread_mutex_lock(&log->lock);
    yes = yes && log->idle && log->checked_position == wal_atomic_load(&log->written);
    pthread_mutex_unlock(&log->lock);
    return yes;
}

/* Two threads decide when to try again for space: not at once.  The thread sanitizer watches. */
Test(log_here, a_full_disk_beside_the_logs_own_thread)
{
    static char large[KIT_SEGMENT_BYTES * 2];
    struct wal_frame frame = {.kind = WAL_ENTRY, .group = 1, .payload = slice_of(large, sizeof large)};

    for (size_t i = 0; i < sizeof large; i++) large[i] = (char)(i * i * 2654435761u >> 13);
    slow_ops = *disk_real()->ops;
    slow_ops.resize = full_resize;
    kit_init(&kit, &slow, scratch_dir());
    kit_start(&kit);
    push(gather(0, 0));
    kit_until(wal_flush(kit.log, KIT_DEADLINE_MS) == 0);
    kit_until(asleep());
    __atomic_store_n(&full, 1, __ATOMIC_RELEASE);
    uint64_t position = wal_append_deferred(kit.log, &frame, 1);

    cr_assert_eq(wal_sync_here(kit.log), 0);
    cr_assert_lt(wal_durable_position(kit.log), position);
    cr_assert_not(wal_accepts(kit.log));
    __atomic_store_n(&full, 0, __ATOMIC_RELEASE);
    kit_until(wal_durable_position(kit.log) >= position);
    kit_stop(&kit);
}

/* ---- a failure ------------------------------------------------------------------------------------ */

static uint32_t n_kept_away, n_failed;

static void failed_here(void *arg, const struct error *error)
{
    (void)arg, (void)error;
    n_kept_away += kit.log->inline_sync;
    n_failed++;
}

/* The log's thread sleeps, and nothing will wake it. */
static bool rests(void)
{
    struct wal *log = kit.log;

    pthread_mutex_lock(&log->lock);
    bool yes = log->idle && !log->maintenance_requested && log->wakes_ms == WAL_NEVER;
    pthread_mutex_unlock(&log->lock);
    return yes && prepare_filled(&log->prepare) == UINT64_MAX;
}

/* What a failed sync has left is unknown, and another one would seem to work: the log's thread is kept
 * away from it until the log has failed. */
Test(log_here, a_failed_sync_is_not_tried_again)
{
    struct wal_frame frame = {.kind = WAL_ENTRY, .index = 1};
    struct disk_sim *sim = disk_sim_new();

    kit_init(&kit, disk_sim_disk(sim), "/wal");
    kit.settings.fatal = failed_here;
    kit_start(&kit);
    kit_until(rests());
    disk_sim_fail(sim, SIM_SYNC, 1, 1, -EIO);
    uint64_t position = wal_append_deferred(kit.log, &frame, 1);

    cr_assert_eq(wal_sync_here(kit.log), LOOM_E_IO);
    cr_assert_eq(n_failed, 1);
    cr_assert_eq(n_kept_away, 1);
    cr_assert_lt(wal_durable_position(kit.log), position);
    kit_stop(&kit);
    disk_sim_free(sim);
}
