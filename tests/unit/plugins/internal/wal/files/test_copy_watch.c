/* This file tests the detection of copies of the data directory, and the segments that are kept for a copy. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "plugins/internal/wal/files/copy_watch.h"
#include "plugins/internal/wal/files/segment.h"
#include "tests/kit/scratch.h"
#include "wal_kit.h"

#define QUIET_MS 1000

TestSuite(copy_watch, .init = scratch_open, .fini = scratch_close, .timeout = 100);

static struct copy_watch *watch;

static void start(void)
{
    static const char *const names[] = {"1.dat",           "2.dat",          "snapshot-1.snap",
                                        "snapshot-2.part", SEGMENT_PREPARED, "node"};
    struct error error;

    for (size_t i = 0; i < sizeof names / sizeof *names; i++) scratch_write(names[i], "", 0);
    cr_assert_eq(copy_watch_open(scratch_dir(), QUIET_MS, &watch, &error), 0, "%s", error.text);
}

/* copy() opens a file as another program would, and returns what the watch concludes from that. */
static enum copy_change copy(const char *name, uint64_t now_ms)
{
    cr_assert_eq(close(open(scratch_path(name), O_RDONLY)), 0);
    return copy_watch_poll(watch, now_ms);
}

static int open_as_node(const char *name, enum disk_open_mode how)
{
    struct disk *disk = copy_watch_disk();
    int fd = disk->ops->open(disk, scratch_path(name), how);

    if (fd >= 0) disk->ops->close(disk, fd);
    return fd;
}

Test(copy_watch, a_copy_lasts_while_it_opens_files)
{
    start();
    cr_assert_eq(copy("node", 0), COPY_UNCHANGED);
    cr_assert_eq(copy("1.dat", 0), COPY_BEGAN);
    cr_assert_eq(copy("snapshot-1.snap", QUIET_MS - 1), COPY_UNCHANGED);
    cr_assert_eq(copy_watch_poll(watch, QUIET_MS), COPY_UNCHANGED);
    cr_assert_eq(copy_watch_poll(watch, 2 * QUIET_MS), COPY_ENDED);
    cr_assert_eq(copy_watch_poll(watch, 3 * QUIET_MS), COPY_UNCHANGED);
    copy_watch_close(watch);
}

Test(copy_watch, a_repeated_or_new_file_begins_the_next_copy)
{
    start();
    cr_assert_eq(copy("snapshot-2.part", 0), COPY_BEGAN);
    cr_assert_eq(copy("1.dat", 0), COPY_UNCHANGED);
    cr_assert_eq(copy("1.dat", 0), COPY_BEGAN);
    cr_assert_eq(rename(scratch_path(SEGMENT_PREPARED), scratch_path("3.dat")), 0);
    cr_assert_geq(open_as_node(SEGMENT_PREPARED, DISK_CREATE), 0);
    cr_assert_eq(copy(SEGMENT_PREPARED, 0), COPY_UNCHANGED);
    cr_assert_eq(copy("3.dat", 0), COPY_BEGAN);
    copy_watch_close(watch);
}

Test(copy_watch, the_node_itself_makes_no_copy)
{
    start();
    for (int i = 0; i < 3; i++) cr_assert_geq(open_as_node("1.dat", DISK_READ), 0);
    cr_assert_lt(open_as_node("3.dat", DISK_READ), 0);
    cr_assert_eq(rename(scratch_path("2.dat"), scratch_path("3.dat")), 0);
    cr_assert_eq(copy_watch_poll(watch, 0), COPY_UNCHANGED);
    cr_assert_eq(copy("3.dat", 0), COPY_BEGAN, "a failed open must not hide a later one");
    copy_watch_close(watch);
}

static uint64_t append_many(struct kit *kit, uint64_t first, uint64_t n)
{
    uint64_t position = 0;

    for (uint64_t i = first; i < first + n; i++) position = kit_append_sized(kit, i, 5001);
    cr_assert_eq(wal_flush(kit->log, KIT_DEADLINE_MS), 0);
    return position;
}

Test(copy_watch, the_segments_of_a_copy_count_towards_the_total)
{
    static struct kit kit;

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.retain_ms = 3600 * 1000;
    kit.settings.retain_bytes = 100 * KIT_SEGMENT_BYTES;
    kit_start(&kit);
    const struct wal_stats *stats = wal_stats(kit.log);

    append_many(&kit, 1, 50);
    uint64_t n_copied = LOAD_RELAXED(stats->segments);

    wal_keep_for_copy(kit.log, true);
    wal_set_retention(kit.log, n_copied * KIT_SEGMENT_BYTES, UINT64_MAX);
    uint64_t position = append_many(&kit, 51, 100);

    wal_release(kit.log, position);
    kit_until(LOAD_RELAXED(stats->segments) == n_copied + 1);
    cr_assert_eq(wal_oldest(kit.log), 0);
    wal_keep_for_copy(kit.log, false);
    kit_until(LOAD_RELAXED(stats->segments) == n_copied);
    kit_stop(&kit);
    cr_assert_eq(kit_open(&kit, position), 0, "the gap is harmless: %s", kit.error.text);
    kit_stop(&kit);
}
