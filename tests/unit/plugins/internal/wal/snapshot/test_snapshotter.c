/* This file tests that snapshots are consistent during concurrent writes, and when they are started, aborted and
 * retained. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "core/base/clock.h"
#include "core/base/random.h"
#include "core/store/store_private.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "plugins/internal/wal/snapshot/snapshotter_private.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

static struct wal_node_kit kit;

TestSuite(snapshotter, .timeout = 120);

static void open_kit(struct wal_node_kit_setup setup)
{
    wal_node_kit_init(&kit, &setup);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
}

static bool is_checkpoint_in_progress(void)
{
    struct checkpoint_stats stats;

    checkpoint_stats(kit.store, &stats);
    return stats.in_progress;
}

static void says(uint32_t queue, const char *line, const char *reply)
{
    const char *output = wal_node_kit_say(&kit, queue, line);

    cr_assert_not_null(output, "%s: %s", line, kit.fatal.text);
    cr_assert_str_eq(output, reply, "%s: %s", line, output);
}

static struct wal_node_status status(void)
{
    struct wal_node_status ret;

    wal_node_status(kit.wal_node, &ret);
    return ret;
}

static void fill(uint32_t n, uint32_t bytes)
{
    for (uint32_t i = 0; i < n; i++) {
        wal_node_kit_sendf(&kit, 0, "SET key:%u %0*u", i, (int)bytes, i);
        if (i % 100 == 99) cr_assert_not_null(wal_node_kit_wait(&kit, 0), "%s", kit.fatal.text);
    }
    cr_assert_not_null(wal_node_kit_wait(&kit, 0), "%s", kit.fatal.text);
}

/* fill_noise - n values of 3000 letters that do not shrink. */
static void fill_noise(uint32_t n)
{
    struct random random;
    char value[3001];

    random_seed(&random, 1);
    for (uint32_t i = 0; i < n; i++) {
        for (int k = 0; k < 3000; k++) value[k] = (char)('a' + random_below(&random, 26));
        value[3000] = '\0';
        cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%u %s", i, value));
    }
}

static void same_after_restart(void)
{
    uint64_t before = wal_node_kit_digest(&kit, UINT32_MAX), n = wal_node_kit_items(&kit);

    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_items(&kit), n);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), before);
    cr_assert(wal_node_kit_verify(&kit));
}

static size_t n_files(const char *part)
{
    size_t n = 0;

    while (disk_sim_find(kit.sim, part, n) != NULL) n++;
    return n;
}

static void pause_ms(uint64_t ms) { nanosleep(&(struct timespec){.tv_nsec = (long)ms * 1000000}, NULL); }

/* condition, within the time that a test has. */
#define UNTIL(condition)                                                                                               \
    do {                                                                                                               \
        int rounds_ = 0;                                                                                               \
        while (!(condition) && rounds_++ < 20000) pause_ms(1);                                                         \
        cr_assert(condition);                                                                                          \
    } while (0)

/* start_stalled_snapshot() starts a snapshot of 1,000 keys, which then advances only while it is urgent. Each group
 * buffers a block before the rate applies, and the default of 16 groups would buffer all of the data. */
static void start_stalled_snapshot(uint64_t memory_bytes)
{
    open_kit((struct wal_node_kit_setup){
        .sync = WAL_SYNC_ALWAYS, .n_groups = 2, .segment_bytes = 1u << 20, .snapshot_memory_bytes = memory_bytes});
    fill(1000, 4000);
    kit.wal_node->settings.snapshot_rate_bytes = 1;
    cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &kit.error), 0);
    UNTIL(is_checkpoint_in_progress());
}

/* ---- one moment ----------------------------------------------------------------------------------- */

/* Entries on their way when the checkpoint is made: they are not in it, and the log has them. */
Test(snapshotter, with_entries_in_progress)
{
    for (int applied_in_between = 0; applied_in_between < 2; applied_in_between++) {
        open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2, .segment_bytes = 1u << 20});
        fill(50, 10);
        cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
        disk_sim_hold(kit.sim, true);
        wal_node_kit_send(&kit, 0, "APPEND a 1");
        wal_node_kit_send(&kit, 0, "MSET a 2 b 2 c 2");
        wal_node_kit_turn(&kit, 0);
        wal_node_kit_send(&kit, 1, "APPEND b 3");
        wal_node_kit_send(&kit, 1, "APPEND d 3");
        wal_node_kit_turn(&kit, 1);
        cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &kit.error), 0);
        UNTIL(status().snapshot_running);
        if (applied_in_between) UNTIL(is_checkpoint_in_progress());
        wal_node_kit_send(&kit, 0, "APPEND c 4");
        wal_node_kit_turn(&kit, 0);
        disk_sim_hold(kit.sim, false);
        cr_assert_str_eq(wal_node_kit_wait(&kit, 0), ":1\r\n+OK\r\n:2\r\n");
        cr_assert_str_eq(wal_node_kit_wait(&kit, 1), ":2\r\n:1\r\n");
        cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), 0, "%s", kit.error.text);
        same_after_restart();
        says(0, "MGET a b c d", "*4\r\n$1\r\n2\r\n$2\r\n23\r\n$2\r\n24\r\n$1\r\n3\r\n");
        wal_node_kit_free(&kit);
    }
}

/* Changes of every kind while it is written: it holds what was, the log the rest. */
Test(snapshotter, while_data_change)
{
    for (enum wal_sync sync = WAL_SYNC_ALWAYS; sync <= WAL_SYNC_NEVER; sync++) {
        open_kit((struct wal_node_kit_setup){.sync = sync, .segment_bytes = 1u << 20});
        fill(1500, 3000);
        kit.wal_node->settings.snapshot_rate_bytes = 200000;
        cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &kit.error), 0);
        UNTIL(is_checkpoint_in_progress());
        for (int i = 0; i < 1500; i += 3) {
            wal_node_kit_sendf(&kit, 0, "APPEND key:%d x", i);
            wal_node_kit_sendf(&kit, 0, "RENAME key:%d new:%d", i + 1, i);
            wal_node_kit_sendf(&kit, 0, i % 2 ? "DEL key:%d" : "PEXPIRE key:%d 100000", i + 2);
            if (i % 50 == 0) cr_assert_not_null(wal_node_kit_wait(&kit, 0));
        }
        cr_assert_not_null(wal_node_kit_wait(&kit, 0));
        cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), 0, "%s", kit.error.text);
        cr_assert_eq(status().snapshot_last_records, 1500, "as at its beginning");
        same_after_restart();
        wal_node_kit_free(&kit);
    }
}

/* ---- beginning and ending ------------------------------------------------------------------------- */

Test(snapshotter, is_seen_and_counted)
{
    struct error error;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    cr_assert_eq(status().snapshot_last_ms, 0);
    fill(100, 10);
    uint64_t since = status().entries_since_snapshot, now_ms = clock_unix_ms();

    cr_assert_gt(since, 0);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(status().snapshots, 1);
    cr_assert_eq(status().snapshot_last_records, 100);
    cr_assert_gt(status().snapshot_last_bytes, 100);
    cr_assert(status().snapshot_last_ok);
    cr_assert(!status().snapshot_running);
    cr_assert_geq(status().snapshot_last_ms, now_ms);
    cr_assert_eq(status().entries_since_snapshot, 0);
    says(0, "SET x 1", "+OK\r\n");
    cr_assert_eq(status().entries_since_snapshot, 1);
    uint64_t last_ms = status().snapshot_last_ms;

    same_after_restart();
    cr_assert_leq(status().snapshot_last_ms, last_ms + 1000);
    cr_assert_geq(status().snapshot_last_ms + 1000, now_ms, "LASTSAVE lives on");
    cr_assert_eq(status().entries_since_snapshot, 1, "%lu", status().entries_since_snapshot);
    cr_assert_eq(status().replayed_entries, 1, "the rest is in it");

    disk_sim_hold(kit.sim, true);
    cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &error), 0);
    cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &error), LOOM_E_BUSY, "one at a time");
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 0, &error), LOOM_E_TIMEOUT);
    UNTIL(status().snapshot_running);
    cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &error), LOOM_E_BUSY);
    disk_sim_hold(kit.sim, false);
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &error), 0);
    cr_assert_eq(status().snapshots, 1, "and none after it");
    wal_node_kit_free(&kit);
}

Test(snapshotter, begins_by_itself)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = 4, .snapshot_entries = 50});
    for (int i = 0; i < 49; i++) says(0, "SET a 1", "+OK\r\n");
    wal_node_kit_tick(&kit, 0);
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 0, &kit.error), 0, "none has begun");
    cr_assert_eq(status().snapshots, 0);
    says(0, "SET a 1", "+OK\r\n");
    wal_node_kit_tick(&kit, 0);
    UNTIL(status().snapshots == 1);
    wal_node_set_snapshot_entries(kit.wal_node, 0);
    for (int i = 0; i < 60; i++) says(0, "SET a 1", "+OK\r\n");
    wal_node_kit_tick(&kit, 0);
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 0, &kit.error), 0, "none has begun");
    wal_node_set_snapshot_entries(kit.wal_node, 50);
    wal_node_kit_tick(&kit, 0);
    UNTIL(status().snapshots == 2);
    wal_node_kit_free(&kit);
}

/* Small changes to large data: not before the log has grown by as much as the last one has. */
Test(snapshotter, does_not_begin_for_little)
{
    open_kit((struct wal_node_kit_setup){
        .sync = WAL_SYNC_ALWAYS, .n_groups = 4, .snapshot_entries = 50, .segment_bytes = 1u << 20});
    fill_noise(100);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    uint64_t position = wal_position(kit.wal_node->log), bytes = status().snapshot_last_bytes;

    cr_assert_gt(bytes, 20000);
    for (int i = 0; i < 60; i++) says(0, "SET a 1", "+OK\r\n");
    cr_assert_lt(wal_position(kit.wal_node->log) - position, bytes);
    wal_node_kit_tick(&kit, 0);
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 0, &kit.error), 0, "none has begun");
    cr_assert_eq(status().snapshots, 1);
    while (wal_position(kit.wal_node->log) - position < bytes + 200) says(0, "SET a 1", "+OK\r\n");
    wal_node_kit_tick(&kit, 0);
    UNTIL(status().snapshots == 2);
    wal_node_kit_free(&kit);
}

Test(snapshotter, survives_flushes_and_swaps)
{
    start_stalled_snapshot(0);
    says(0, "SWAPDB 0 1", "+OK\r\n");
    says(0, "FLUSHALL", "+OK\r\n");
    says(0, "SET a 1", "+OK\r\n");
    STORE_RELAXED(kit.wal_node->settings.snapshot_rate_bytes, 0);
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), 0);
    cr_assert_eq(status().snapshot_last_records, 1000);
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* discard_data() does what a node does when it leaves a group. The flush keeps the WAL in line with the data. */
static void discard_data(void)
{
    says(0, "FLUSHALL", "+OK\r\n");
    for (uint32_t i = 0; i < kit.wal_node->groups[0].n_partitions; i++) group_clear_partition(kit.wal_node->groups, i);
    STORE_RELAXED(kit.wal_node->settings.snapshot_rate_bytes, 0); /* The next step notices the loss. */
}

/* Everything is cleared: there is nothing to keep; the next one is good. */
Test(snapshotter, is_cancelled_if_the_data_are_discarded)
{
    start_stalled_snapshot(0);
    discard_data();
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), LOOM_E_CANCELLED);
    cr_assert(strstr(kit.error.text, "cleared") != NULL, "%s", kit.error.text);
    cr_assert_eq(n_files(".manifest"), 0);
    cr_assert_eq(n_files(".part"), 0, "nothing is left behind");
    cr_assert_eq(n_files(".snap"), 0);
    fill(300, 10);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(status().snapshot_last_records, 300);
    cr_assert(status().snapshot_last_ok);
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(snapshotter, is_given_up_when_the_node_stops)
{
    start_stalled_snapshot(0); /* A stop that waits for the rate limit never returns. */
    wal_node_stop(kit.wal_node);
    cr_assert_eq(n_files(".manifest"), 0);
    cr_assert_eq(n_files(".part"), 0);
    cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &kit.error), LOOM_E_BUSY);
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(snapshotter, a_failing_disk_costs_only_the_snapshot)
{
    struct error error;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .segment_bytes = 1u << 20});
    fill(100, 10);
    disk_sim_fail(kit.sim, SIM_RENAME, 1, 1, -EIO);
    cr_assert_eq(wal_node_kit_snapshot(&kit), LOOM_E_IO);
    cr_assert(strstr(kit.error.text, kit.dir) != NULL, "%s", kit.error.text);
    cr_assert_eq(status().snapshot_failures, 1);
    cr_assert(!status().snapshot_last_ok);
    cr_assert_eq(kit.n_fatal, 0);
    cr_assert_gt(status().entries_since_snapshot, 0, "they still are to be kept");
    says(0, "SET a 1", "+OK\r\n");
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 0, &error), LOOM_E_IO, "it is remembered");
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    cr_assert(status().snapshot_last_ok);
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* One that ends before there is a checkpoint, for want of memory or since the node stops, is one that has
 * failed, and no more. */
Test(snapshotter, may_fail_before_it_has_begun)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "SET a 1", "+OK\r\n");
    cr_assert_eq(checkpoint_begin(kit.store), 0);
    cr_assert_eq(wal_node_kit_snapshot(&kit), LOOM_E_BUSY);
    cr_assert_eq(status().snapshot_failures, 1);
    checkpoint_end(kit.store);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    wal_node_kit_free(&kit);
}

/* A snapshot that cannot be written is not tried at every tick; who asks for one need not wait. */
Test(snapshotter, waits_after_a_failure)
{
    open_kit((struct wal_node_kit_setup){
        .sync = WAL_SYNC_ALWAYS, .n_groups = 4, .snapshot_entries = 50, .segment_bytes = 1u << 20});
    for (int i = 0; i < 60; i++) says(0, "SET a 1", "+OK\r\n");
    disk_sim_fail(kit.sim, SIM_RENAME, 1, UINT32_MAX, -ENOSPC);
    for (int i = 0; i < 500; i++) {
        wal_node_kit_tick(&kit, 0);
        pause_ms(1);
    }
    cr_assert_eq(status().snapshot_failures, 1, "%lu", status().snapshot_failures);
    cr_assert_eq(wal_node_kit_snapshot(&kit), LOOM_E_NOSPACE);
    cr_assert_eq(status().snapshot_failures, 2);
    for (int i = 0; i < 200; i++) {
        wal_node_kit_tick(&kit, 0);
        pause_ms(1);
    }
    cr_assert_eq(status().snapshot_failures, 2, "%lu", status().snapshot_failures);
    disk_sim_fail(kit.sim, SIM_RENAME, 1, 0, 0);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    for (int i = 0; i < 60; i++) says(0, "SET a 1", "+OK\r\n");
    wal_node_kit_tick(&kit, 0);
    UNTIL(status().snapshots == 2); /* a success: the next one is due as ever */
    wal_node_kit_free(&kit);
}

/* A disk with room for the log, but not for the snapshot too: that gives up, and nobody is refused. */
Test(snapshotter, leaves_the_reserve_alone)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .reserve_bytes = 512u << 10});
    fill_noise(1000);
    disk_sim_capacity(kit.sim, disk_sim_used(kit.sim) + (2u << 20));
    kit.wal_node->settings.snapshot_rate_bytes = 2u << 20; /* slow enough for the log to notice */
    for (int i = 0; i < 2; i++) {
        cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &kit.error), 0, "%s", kit.error.text);
        while (status().snapshot_running) {
            says(0, "SET a 1", "+OK\r\n");
            cr_assert(status().accepts_writes, "%s", status().refusal);
            pause_ms(1);
        }
        cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), LOOM_E_NOSPACE);
        cr_assert(strstr(kit.error.text, "persistence.reserve") != NULL, "%s", kit.error.text);
        cr_assert_eq(n_files(".part"), 0, "what it took is given back");
    }
    disk_sim_capacity(kit.sim, UINT64_MAX);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* The log has filled the disk, the data are small: two snapshots, and most of it can go. */
Test(snapshotter, may_use_the_reserve_when_changes_are_refused)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .reserve_bytes = 512u << 10});
    fill_noise(300);
    says(0, "FLUSHALL", "+OK\r\n");
    says(0, "SET a 1", "+OK\r\n");
    disk_sim_capacity(kit.sim, disk_sim_used(kit.sim) + (300u << 10));
    says(0, "SET a 2", "+OK\r\n");
    UNTIL(!status().accepts_writes);
    for (int i = 0; i < 2; i++) cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    UNTIL(status().accepts_writes);
    says(0, "APPEND a 3", ":2\r\n");
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(snapshotter, waits_a_moment_after_a_cancellation)
{
    start_stalled_snapshot(0);
    uint64_t flushed_ns = clock_monotonic_ns(); /* The pause begins after this time. */

    discard_data();
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), LOOM_E_CANCELLED);
    cr_assert(retry_due(&kit.wal_node->snapshotter->retry, clock_boot_ms() + 1000), "not as late as after a failure");
    wal_node_set_snapshot_entries(kit.wal_node, 1000000); /* Only the cancellation makes another one due. */
    UNTIL((wal_node_kit_tick(&kit, 0), status().snapshots == 1));
    cr_assert_geq(clock_monotonic_ns() - flushed_ns, 900000000ull, "not at once");
    cr_assert_eq(status().snapshot_failures, 1);
    wal_node_kit_free(&kit);
}

/* Whoever has asked for one and looks sees it running, or over: nothing in between. */
Test(snapshotter, runs_as_soon_as_it_is_wanted)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    fill(20, 10);
    for (uint64_t i = 0; i < 100; i++) {
        cr_assert_eq(wal_node_snapshot_start(kit.wal_node, &kit.error), 0, "%s", kit.error.text);
        struct wal_node_status now = status();

        cr_assert(now.snapshot_running || now.snapshots == i + 1, "attempt %lu", i);
        cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), 0, "%s", kit.error.text);
        cr_assert(!status().snapshot_running);
        cr_assert_eq(status().snapshots, i + 1);
    }
    wal_node_kit_free(&kit);
}

/* ---- what is kept --------------------------------------------------------------------------------- */

Test(snapshotter, keeps_two_and_the_log_behind_the_older)
{
    uint64_t position[8];

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .segment_bytes = 16u << 10});
    for (int i = 0; i < 6; i++) {
        for (int k = 0; k < 300; k++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d:%d %d", i, k, k));
        position[i] = wal_position(kit.wal_node->log);
        cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
        cr_assert_eq(n_files(".manifest"), i == 0 ? 1 : 2);
        cr_assert_eq(n_files(".snap"), i == 0 ? 16 : 32);
        if (i == 0) {
            cr_assert_eq(wal_oldest(kit.wal_node->log), 0, "one snapshot alone may be bad");
        } else { /* as far as whole segments are not needed any more, and no further */
            UNTIL(wal_oldest(kit.wal_node->log) + (32u << 10) > position[i - 1]);
            cr_assert_leq(wal_oldest(kit.wal_node->log), position[i - 1]);
        }
    }
    same_after_restart();
    wal_node_kit_free(&kit);
}

static void in_progress(const char *line)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .segment_bytes = 16u << 10});
    for (int i = 0; i < 3; i++) {
        fill(300, 100);
        cr_assert_eq(wal_node_kit_snapshot(&kit), 0);
    }
    uint64_t position = wal_position(kit.wal_node->log);

    /* Durable, but not applied: nobody runs. */
    wal_node_kit_send(&kit, 0, line);
    wal_node_kit_turn(&kit, 0);
    cr_assert_eq(wal_node_flush(kit.wal_node, 20000, &kit.error), 0);
    for (int i = 0; i < 3; i++) cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    cr_assert_leq(wal_oldest(kit.wal_node->log), position);
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    says(0, "GET a", "$1\r\n1\r\n");
    wal_node_kit_free(&kit);
}

Test(snapshotter, does_not_release_what_is_in_progress)
{
    in_progress("SET a 1");
    in_progress("MSET a 1 b 1 c 1");
}

Test(snapshotter, keeps_what_is_pinned)
{
    uint64_t sequence = 0, again = 0, other = 0;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    fill(20, 10);
    cr_assert_eq(wal_node_snapshot_pin(kit.wal_node, 7, 0, 60000, &sequence, &kit.error), LOOM_E_INVALID);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0);
    cr_assert_eq(wal_node_snapshot_pin(kit.wal_node, 7, 0, 60000, &sequence, &kit.error), 0);
    for (int i = 0; i < 3; i++) cr_assert_eq(wal_node_kit_snapshot(&kit), 0);
    cr_assert_eq(n_files(".manifest"), 3);
    cr_assert_eq(wal_node_snapshot_pin(kit.wal_node, 7, sequence, 60000, &again, &kit.error), 0);
    cr_assert_eq(again, sequence);
    cr_assert_eq(wal_node_snapshot_pin(kit.wal_node, 8, sequence, 60000, &again, &kit.error), LOOM_E_INVALID,
                 "it is not this owner's");
    cr_assert_eq(wal_node_snapshot_pin(kit.wal_node, 8, 0, 60000, &other, &kit.error), 0);
    cr_assert_eq(other, sequence + 3);
    wal_node_snapshot_unpin(kit.wal_node, 7);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0);
    cr_assert_eq(n_files(".manifest"), 2);
    for (int i = 0; i < 2; i++) cr_assert_eq(wal_node_kit_snapshot(&kit), 0);
    cr_assert_eq(n_files(".manifest"), 3, "the other one");
    wal_node_kit_free(&kit);
}

/* Somebody may be copying the directory: what was just replaced stays a while. */
Test(snapshotter, keeps_what_may_be_being_copied)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .retain_ms = 3600000});
    for (int i = 0; i < 5; i++) cr_assert_eq(wal_node_kit_snapshot(&kit), 0);
    cr_assert_eq(n_files(".manifest"), 5);
    for (int i = 0; i < 15; i++) cr_assert_eq(wal_node_kit_snapshot(&kit), 0);
    cr_assert_leq(n_files(".manifest"), SNAPSHOT_FOUND_MAX, "but not any number");
    wal_node_kit_free(&kit);
}

/* Those that stay for whoever may be copying have filled the disk: they go, or there would never be room
 * for another snapshot. */
Test(snapshotter, what_was_replaced_goes_when_the_disk_is_full)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS,
                                         .n_groups = 4,
                                         .snapshot_entries = 50,
                                         .reserve_bytes = 512u << 10,
                                         .retain_ms = 3600000});
    fill_noise(200);
    for (int i = 0; i < 8; i++) cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(n_files(".manifest"), 8);
    disk_sim_capacity(kit.sim, disk_sim_used(kit.sim) + (300u << 10));
    says(0, "SET a 2", "+OK\r\n");
    UNTIL(!status().accepts_writes);
    UNTIL((wal_node_kit_tick(&kit, 0), status().accepts_writes));
    says(0, "APPEND a 3", ":2\r\n");
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* A value for which the log has no space waits, and the log that could go waits for a snapshot. */
Test(snapshotter, SLOW_does_not_wait_for_what_waits_for_space)
{
    struct random random;
    static char line[500001] = "SET a ";

    random_seed(&random, 2);
    for (size_t i = strlen(line); i + 1 < sizeof line; i++) line[i] = (char)('a' + random_below(&random, 26));
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = 4, .snapshot_entries = 50});
    fill_noise(300);
    says(0, "FLUSHALL", "+OK\r\n");
    disk_sim_capacity(kit.sim, disk_sim_used(kit.sim) + (300u << 10));
    wal_node_kit_send(&kit, 0, line);
    wal_node_kit_turn(&kit, 0);
    UNTIL(!status().accepts_writes);
    UNTIL((wal_node_kit_tick(&kit, 0), wal_node_kit_run(&kit, 0), wal_node_kit_answered(&kit, 0) == 1));
    cr_assert_str_eq(wal_node_kit_wait(&kit, 0), "+OK\r\n");
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* ---- memory ---------------------------------------------------------------------------------------- */

Test(snapshotter, holds_writers_back_when_much_waits)
{
    start_stalled_snapshot(300u << 10);
    bool congested = false;

    for (int i = 999; i >= 0 && !congested; i--) {
        wal_node_kit_sendf(&kit, 0, "SET key:%d small", i);
        wal_node_kit_turn(&kit, 0);
        cr_assert_not_null(wal_node_kit_wait(&kit, 0));
        congested = submit_queue_congested(kit.queues[0].queue);
    }
    cr_assert(congested);
    UNTIL(!submit_queue_congested(kit.queues[0].queue)); /* what waits goes first, whatever the rate */
    STORE_RELAXED(kit.wal_node->settings.snapshot_rate_bytes, 0);
    cr_assert_eq(wal_node_snapshot_wait(kit.wal_node, 20000, &kit.error), 0, "%s", kit.error.text);
    cr_assert_gt(status().snapshot_memory_max_bytes, 300u << 10);
    cr_assert_eq(status().snapshot_last_records, 1000);
    same_after_restart();
    wal_node_kit_free(&kit);
}
