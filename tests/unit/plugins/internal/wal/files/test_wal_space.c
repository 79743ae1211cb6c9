/* This file tests the WAL on a full disk and on a failing disk. */
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "plugins/internal/wal/files/segment.h"
#include "plugins/internal/wal/files/wal_private.h"
#include "tests/kit/disk_sim.h"
#include "tests/kit/scratch.h"
#include "wal_kit.h"

TestSuite(log_space, .timeout = 100);

static struct kit kit;
static struct disk_sim *sim;

static void start(enum wal_sync sync)
{
    sim = disk_sim_new();
    kit_init(&kit, disk_sim_disk(sim), "/wal");
    kit.settings.sync = sync;
    kit_start(&kit);
}

static uint64_t told(const uint64_t *n) { return __atomic_load_n(n, __ATOMIC_ACQUIRE); }

/* A writer who asks before each bundle; how many he was allowed. */
static uint64_t append_while_accepted(uint64_t next, uint64_t n_max)
{
    uint64_t n = 0;

    for (; n < n_max && wal_accepts(kit.log); n++, next++) {
        uint64_t position = kit_append_sized(&kit, next, 491);
        cr_assert_neq(position, 0);
        if (kit.settings.sync == WAL_SYNC_ALWAYS) kit_await_durable(&kit, position);
        else cr_assert_eq(wal_write(kit.log), 0);
    }
    return n;
}

static void full_and_free_again(enum wal_sync sync)
{
    uint64_t n, more, free_now;

    start(sync);
    disk_sim_capacity(sim, 4 * KIT_SEGMENT_BYTES + 1000);
    n = append_while_accepted(1, 5000);
    cr_assert_gt(n, 3 * KIT_SEGMENT_BYTES / 560, "%lu", n);
    cr_assert_lt(n, 4 * KIT_SEGMENT_BYTES / 500, "%lu", n);
    kit_until(told(&kit.n_refused) == 1);
    cr_assert(strstr(kit.why_refused.text, "not enough disk space") != NULL, "%s", kit.why_refused.text);
    cr_assert(strstr(kit.why_refused.text, "persistence.reserve") != NULL, "%s", kit.why_refused.text);
    cr_assert_not(wal_accepts(kit.log));
    /* What was in progress is still taken. */
    for (int i = 0; i < 5; i++) kit_append_sized(&kit, ++n, 491);
    cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    free_now = 6 * KIT_SEGMENT_BYTES;
    disk_sim_capacity(sim, free_now);
    kit_until(told(&kit.n_accepted) == 1);
    cr_assert(wal_accepts(kit.log));
    more = append_while_accepted(n + 1, 5000);
    cr_assert_gt(more, 60, "%lu", more);
    cr_assert_eq(told(&kit.n_fatal), 0);
    kit_stop(&kit);
    kit_start(&kit);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.last_index, n + more);
    kit_stop(&kit);
    disk_sim_free(sim);
}

Test(log_space, a_full_disk_refuses_and_recovers_always) { full_and_free_again(WAL_SYNC_ALWAYS); }
Test(log_space, a_full_disk_refuses_and_recovers_interval) { full_and_free_again(WAL_SYNC_INTERVAL); }

/* More was accepted than there is space for: it waits in memory and goes out when there is. */
Test(log_space, what_was_accepted_waits_for_space)
{
    uint64_t position;

    start(WAL_SYNC_ALWAYS);
    kit_await_durable(&kit, kit_append(&kit, 1, 1));
    disk_sim_capacity(sim, 3 * KIT_SEGMENT_BYTES);
    kit_append_sized(&kit, 2, 10);
    kit_append_sized(&kit, 3, 300001); /* a segment of its own */
    position = kit_append_sized(&kit, 4, 10);
    cr_assert_eq(wal_flush(kit.log, 600), LOOM_E_TIMEOUT);
    kit_until(told(&kit.n_refused) == 1);
    cr_assert_not(wal_accepts(kit.log));
    cr_assert_eq(told(&kit.n_fatal), 0);
    disk_sim_capacity(sim, UINT64_MAX);
    kit_await_durable(&kit, position);
    kit_until(wal_accepts(kit.log));
    kit_stop(&kit);
    kit_start(&kit);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.n_frames, 4);
    kit_stop(&kit);
    disk_sim_free(sim);
}

Test(log_space, a_reserve_is_left_alone)
{
    start(WAL_SYNC_ALWAYS);
    kit_stop(&kit);
    kit.settings.reserve_bytes = 2 * KIT_SEGMENT_BYTES;
    disk_sim_capacity(sim, 3 * KIT_SEGMENT_BYTES - 100);
    kit_start(&kit);
    kit_until(told(&kit.n_refused) == 1);
    cr_assert_not(wal_accepts(kit.log));
    disk_sim_capacity(sim, 8 * KIT_SEGMENT_BYTES);
    kit_until(wal_accepts(kit.log));
    append_while_accepted(1, 5000);
    cr_assert_leq(disk_sim_used(sim), 7 * KIT_SEGMENT_BYTES, "what was accepted may use a segment of it");
    cr_assert_eq(told(&kit.n_fatal), 0);
    kit_stop(&kit);
    disk_sim_free(sim);
}

/* A killed process leaves the next segment behind: its room is there for the next one. */
Test(log_space, what_a_kill_left_takes_no_space)
{
    struct disk_sim *left;

    start(WAL_SYNC_ALWAYS);
    kit_append(&kit, 1, 1);
    kit_until(prepare_filled(&kit.log->prepare) == UINT64_MAX);
    left = disk_sim_clone(sim);
    kit_stop(&kit);
    disk_sim_free(sim);
    sim = left;
    kit.settings.disk = disk_sim_disk(sim);
    kit.settings.reserve_bytes = KIT_SEGMENT_BYTES;
    disk_sim_capacity(sim, disk_sim_used(sim) + KIT_SEGMENT_BYTES * 3 / 2);
    kit_start(&kit);
    kit_until(prepare_filled(&kit.log->prepare) == UINT64_MAX);
    kit_stop(&kit);
    disk_sim_free(sim);
}

/* Released segments are kept for a while, but not while space is short. */
Test(log_space, released_segments_make_space)
{
    uint64_t n;

    start(WAL_SYNC_ALWAYS);
    kit_stop(&kit);
    kit.settings.retain_ms = 3600 * 1000;
    disk_sim_capacity(sim, 4 * KIT_SEGMENT_BYTES + 1000);
    kit_start(&kit);
    n = append_while_accepted(1, 5000);
    kit_until(told(&kit.n_refused) == 1);
    wal_release(kit.log, wal_position(kit.log));
    kit_until(wal_accepts(kit.log));
    cr_assert_gt(append_while_accepted(n + 1, 100), 30);
    kit_stop(&kit);
    disk_sim_free(sim);
}

/* Somebody has every descriptor there is: what is there is used up, then changes wait.  The real disk,
 * since it must not need one for anything else either. */
Test(log_space, without_descriptors)
{
    char path[512];
    uint64_t n = 0, more;
    int fds[64], n_fds = 0;

    scratch_open();
    snprintf(path, sizeof path, "%s/" SEGMENT_PREPARED, scratch_dir());
    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    kit_until(access(path, F_OK) == 0);
    cr_assert_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){64, 64}), 0);
    while (wal_accepts(kit.log)) { /* each segment that ends gives one back: who is faster gets it */
        while ((fds[n_fds] = open("/dev/null", O_RDONLY)) >= 0) n_fds++;
        cr_assert_eq(errno, EMFILE);
        n += append_while_accepted(n + 1, 1);
    }
    cr_assert_gt(n, KIT_SEGMENT_BYTES / 560, "the file that was prepared is used: %lu", n);
    kit_until(told(&kit.n_refused) == 1);
    cr_assert(strstr(kit.why_refused.text, "no file descriptor") != NULL, "%s", kit.why_refused.text);
    while (n_fds > 0) close(fds[--n_fds]);
    kit_until(wal_accepts(kit.log));
    more = append_while_accepted(n + 1, 500);
    cr_assert_eq(more, 500);
    cr_assert_eq(told(&kit.n_fatal), 0, "%s", kit.why.text);
    kit_stop(&kit);
    kit_start(&kit);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.last_index, n + more);
    kit_stop(&kit);
    scratch_close();
}

/* Somebody made space by hand. */
Test(log_space, a_released_segment_that_is_gone)
{
    char path[64];
    uint64_t position;

    start(WAL_SYNC_ALWAYS);
    for (int i = 1; i <= 3; i++) {
        position = kit_append_sized(&kit, (uint64_t)i, KIT_SEGMENT_BYTES / 2);
        kit_await_durable(&kit, position);
    }
    snprintf(path, sizeof path, "%s", disk_sim_find(sim, ".dat", 0));
    cr_assert_eq(disk_sim_disk(sim)->ops->unlink(disk_sim_disk(sim), path), 0);
    wal_release(kit.log, position);
    kit_until(wal_oldest(kit.log) > 0 || told(&kit.n_fatal) > 0);
    cr_assert_eq(told(&kit.n_fatal), 0, "%s", kit.why.text);
    kit_await_durable(&kit, kit_append(&kit, 4, 1));
    kit_stop(&kit);
    disk_sim_free(sim);
}

/* ---- a disk that fails -------------------------------------------------------------------------- */

static void fails_permanently(enum disk_sim_call call, int rc, const char *part)
{
    uint64_t before;

    start(WAL_SYNC_ALWAYS);
    kit_await_durable(&kit, kit_append(&kit, 1, 1));
    kit_until(disk_sim_find(sim, "prepared", 0) != NULL);
    kit_until(disk_sim_used(sim) == 2 * KIT_SEGMENT_BYTES);
    kit_await_durable(&kit, before = kit_append(&kit, 2, 1));
    disk_sim_fail(sim, call, 1, UINT64_MAX / 2, rc);
    kit_append(&kit, 3, 1);
    kit_until(told(&kit.n_fatal) == 1);
    cr_assert(strstr(kit.why.text, part) != NULL, "%s", kit.why.text);
    cr_assert(strstr(kit.why.text, strerror(-rc)) != NULL, "%s", kit.why.text);
    cr_assert(strstr(kit.why.text, ".dat") != NULL, "%s", kit.why.text);
    cr_assert_eq(kit.why.code, LOOM_E_IO);
    cr_assert_eq(wal_durable_position(kit.log), before);
    cr_assert_eq(kit_append(&kit, 4, 1), 0);
    cr_assert_eq(wal_write(kit.log), LOOM_E_IO);
    cr_assert_eq(wal_flush(kit.log, 1000), LOOM_E_IO);
    cr_assert_eq(kit_seal(kit.log, NULL), LOOM_E_IO);
    cr_assert_not(wal_accepts(kit.log));
    uint64_t calls = disk_sim_calls(sim, SIM_SYNC);
    kit_stop(&kit);
    cr_assert_eq(disk_sim_calls(sim, SIM_SYNC), calls, "a failed sync is never tried again");
    cr_assert_eq(told(&kit.n_fatal), 1);
    disk_sim_free(sim);
}

Test(log_space, a_failed_sync_is_the_end) { fails_permanently(SIM_SYNC, -EIO, "cannot sync WAL segment"); }
Test(log_space, a_failed_write_is_the_end) { fails_permanently(SIM_WRITE, -EIO, "cannot write WAL segment"); }
Test(log_space, no_space_in_a_prepared_file_is_the_end)
{
    fails_permanently(SIM_WRITE, -ENOSPC, "cannot write WAL segment");
}

Test(log_space, a_failed_write_in_the_callers_turn)
{
    start(WAL_SYNC_NEVER);
    kit_append(&kit, 1, 1);
    kit_until(disk_sim_used(sim) == 2 * KIT_SEGMENT_BYTES);
    disk_sim_fail(sim, SIM_WRITE, 1, 1, -EIO);
    cr_assert_eq(wal_write(kit.log), LOOM_E_IO);
    cr_assert_eq(told(&kit.n_fatal), 1);
    cr_assert_eq(kit_append(&kit, 2, 1), 0);
    kit_stop(&kit);
    disk_sim_free(sim);
}

Test(log_space, short_writes_and_reads_are_continued)
{
    start(WAL_SYNC_ALWAYS);
    disk_sim_fail(sim, SIM_WRITE, 1, 1000, SIM_SHORT);
    for (uint64_t i = 1; i <= 200; i++) kit_append(&kit, i, 1);
    kit_stop(&kit);
    disk_sim_fail(sim, SIM_READ, 1, 1000, SIM_SHORT);
    kit_start(&kit);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.n_frames, 200);
    kit_stop(&kit);
    disk_sim_free(sim);
}

/* Each call in turn fails while a log is opened: a sentence, and nothing is lost. */
Test(log_space, opening_fails_with_a_sentence)
{
    static const enum disk_sim_call calls[] = {SIM_OPEN, SIM_READ,   SIM_SYNC, SIM_SYNC_DIR,
                                               SIM_LIST, SIM_RENAME, SIM_WRITE};
    uint64_t n_failed = 0;

    start(WAL_SYNC_ALWAYS);
    for (uint64_t i = 1; i <= 300; i++) kit_append(&kit, i, 1);
    cr_assert_eq(kit_seal(kit.log, NULL), 0);
    kit_stop(&kit);
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        for (uint64_t k = 1; k < 12; k++) {
            struct disk_sim *copy = disk_sim_clone(sim);
            kit.settings.disk = disk_sim_disk(copy);
            kit.error = (struct error){0};
            disk_sim_fail(copy, calls[i], k, 1, -EIO);
            if (kit_open(&kit, 0) != 0) {
                cr_assert_eq(kit.error.code, LOOM_E_IO, "%s", kit.error.text);
                cr_assert(strstr(kit.error.text, "/wal") != NULL, "%s", kit.error.text);
                cr_assert(strstr(kit.error.text, "Input/output error") != NULL, "%s", kit.error.text);
                n_failed++;
                disk_sim_fail(copy, calls[i], 0, 0, 0);
                cr_assert_eq(kit_open(&kit, 0), 0, "%s", kit.error.text);
            }
            cr_assert_eq(kit.found.wrong, 0);
            cr_assert_eq(kit.found.n_frames, 300);
            kit_stop(&kit);
            disk_sim_free(copy);
        }
    }
    cr_assert_gt(n_failed, 20);
    disk_sim_free(sim);
}
