/* This file tests the WAL with every corrupt byte, truncation and hole. Either all acknowledged entries are recovered,
 * or opening fails with the file and offset. Recovery must never return data that was not written. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/wal/files/segment.h"
#include "tests/kit/disk_sim.h"
#include "wal_kit.h"

TestSuite(log_damage, .timeout = 250);

#define DIR "/wal"
#define N_MAX 400

static struct kit kit;
static uint64_t after[N_MAX + 1]; /* position after the frame with that index */

static const char *path_of(uint64_t number)
{
    static char path[64];

    snprintf(path, sizeof path, DIR "/%016lx.dat", number);
    return path;
}

/* Frames 1 to n, each durable before the next, in segments of 4 KiB; then as a kill leaves it. */
static struct disk_sim *killed_log(uint64_t n, bool closed)
{
    struct disk_sim *sim = disk_sim_new(), *left;

    kit_init(&kit, disk_sim_disk(sim), DIR);
    kit.settings.segment_bytes = 4096;
    kit_start(&kit);
    for (uint64_t i = 1; i <= n; i++) kit_await_durable(&kit, after[i] = kit_append(&kit, i, 1));
    if (closed) kit_stop(&kit);
    left = disk_sim_clone(sim);
    if (!closed) kit_stop(&kit);
    disk_sim_free(sim);
    return left;
}

static int open_from(struct disk_sim *sim, uint64_t from)
{
    kit_init(&kit, disk_sim_disk(sim), DIR);
    kit.settings.segment_bytes = 4096;
    return kit_open(&kit, from);
}

static int open_on(struct disk_sim *sim) { return open_from(sim, 0); }

/* The same files, but not the very same: somebody's copy. */
static struct disk_sim *copy_of(struct disk_sim *sim)
{
    struct disk_sim *copy = disk_sim_new();

    for (size_t i = 0; disk_sim_find(sim, ".dat", i) != NULL; i++) {
        const char *path = disk_sim_find(sim, ".dat", i);
        size_t bytes;
        char *at = disk_sim_data(sim, path, &bytes);
        disk_sim_put(copy, path, at, bytes);
    }
    return copy;
}

static void check_refused(const char *path, const char *what)
{
    cr_assert_eq(kit.error.code, LOOM_E_CORRUPT, "%s", what);
    cr_assert(strstr(kit.error.text, path) != NULL, "%s names no %s", kit.error.text, path);
    cr_assert(strstr(kit.error.text, "offset ") != NULL, "%s", kit.error.text);
}

/* Spoil each byte in turn.  lossy_from: from this position on frames may be lost (the last batch of
 * a log that was killed looks like a write that was interrupted). */
static void flip_all(struct disk_sim *sim, uint64_t n, uint64_t n_least)
{
    uint64_t n_refused = 0, n_exact = 0, n_cut = 0;

    for (size_t i = 0; disk_sim_find(sim, ".dat", i) != NULL; i++) {
        char path[64];
        size_t bytes;
        snprintf(path, sizeof path, "%s", disk_sim_find(sim, ".dat", i));
        disk_sim_data(sim, path, &bytes);
        for (size_t at = 0; at < bytes; at++) {
            struct disk_sim *spoilt = disk_sim_clone(sim);
            char what[128];
            disk_sim_data(spoilt, path, &bytes)[at] ^= (char)(at % 3 == 0 ? 0xff : 1 << at % 8);
            snprintf(what, sizeof what, "%s, byte %zu", path, at);
            if (open_on(spoilt) == 0) {
                cr_assert_eq(kit.found.wrong, 0, "%s", what);
                cr_assert_geq(kit.found.n_frames, n_least, "%s: only %lu", what, kit.found.n_frames);
                cr_assert_leq(kit.found.n_frames, n, "%s", what);
                n_exact += kit.found.n_frames == n;
                n_cut += kit.found.n_frames < n;
                kit_stop(&kit);
            } else {
                check_refused(path, what);
                n_refused++;
            }
            disk_sim_free(spoilt);
        }
    }
    cr_assert_gt(n_refused, 2 * n * 40, "%lu refused, %lu exact, %lu cut", n_refused, n_exact, n_cut);
    cr_assert(n_least == n ? n_cut == 0 : n_cut > 40);
}

Test(log_damage, SLOW_every_byte_of_a_closed_log)
{
    struct disk_sim *sim = killed_log(40, true);

    cr_assert(disk_sim_find(sim, ".dat", 2) != NULL, "three segments");
    flip_all(sim, 40, 40);
    disk_sim_free(sim);
}

/* Started and stopped once more, without a change: it still ended in order. */
Test(log_damage, LONG_every_byte_of_a_log_closed_twice)
{
    struct disk_sim *sim = killed_log(60, true);

    cr_assert_eq(open_on(sim), 0, "%s", kit.error.text);
    kit_stop(&kit);
    flip_all(sim, 60, 60);
    disk_sim_free(sim);
}

Test(log_damage, SLOW_every_byte_of_a_killed_log)
{
    struct disk_sim *sim = killed_log(40, false);

    flip_all(sim, 40, 39);
    disk_sim_free(sim);
}

Test(log_damage, SLOW_every_byte_of_a_copied_log)
{
    struct disk_sim *sim = killed_log(40, false), *copy = copy_of(sim);

    flip_all(copy, 40, 39);
    disk_sim_free(copy);
    disk_sim_free(sim);
}

/* ---- what a snapshot holds ---------------------------------------------------------------------- */

/* Would a start take the log?  So says wal_verify(). */
static bool judged_good(struct disk_sim *sim, uint64_t from, struct error *error)
{
    uint64_t end = 0;

    wal_verify(disk_sim_disk(sim), DIR, from, NULL, NULL, NULL, &end, error);
    return end != 0 && end >= from;
}

/* Spoil each byte of a log whose first `held` frames a snapshot holds: damage in those costs nothing,
 * damage behind them is judged as if there were no snapshot. */
static void flip_held(struct disk_sim *sim, uint64_t held, uint64_t n, uint64_t n_least)
{
    uint64_t n_refused = 0, n_reported = 0, from = after[held];

    for (size_t i = 0; disk_sim_find(sim, ".dat", i) != NULL; i++) {
        char path[64];
        uint64_t first;
        size_t bytes;
        snprintf(path, sizeof path, "%s", disk_sim_find(sim, ".dat", i));
        memcpy(&first, disk_sim_data(sim, path, &bytes) + 24, sizeof first);
        for (size_t at = 0; at < bytes; at++) {
            bool is_held = at >= SEGMENT_HEADER_BYTES && first + at - SEGMENT_HEADER_BYTES < from;
            struct disk_sim *spoilt = disk_sim_clone(sim);
            struct error output = {0};
            char what[128];
            disk_sim_data(spoilt, path, &bytes)[at] ^= (char)(at % 3 == 0 ? 0xff : 1 << at % 8);
            snprintf(what, sizeof what, "%s, byte %zu, from frame %lu on", path, at, held + 1);
            bool good = judged_good(spoilt, from, &output);
            if (open_from(spoilt, from) == 0) {
                cr_assert(good, "%s: %s", what, output.text);
                cr_assert(strstr(output.text, "repair") == NULL, "%s: %s", what, output.text);
                if (kit.report.covered.code != 0) {
                    cr_assert(is_held, "%s: %s", what, kit.report.covered.text);
                    cr_assert_str_eq(kit.report.covered.text, output.text);
                    cr_assert(strstr(output.text, path) != NULL && strstr(output.text, "offset ") != NULL);
                    n_reported++;
                }
                cr_assert_eq(kit.found.wrong, 0, "%s", what);
                cr_assert_eq(kit.found.first_index, held + 1, "%s", what);
                cr_assert_geq(kit.found.n_frames, (is_held ? n : n_least) - held, "%s", what);
                cr_assert_leq(kit.found.n_frames, n - held, "%s", what);
                kit_stop(&kit);
            } else {
                cr_assert(!is_held, "%s: %s", what, kit.error.text);
                cr_assert(!good, "%s", what);
                check_refused(path, what);
                n_refused++;
            }
            disk_sim_free(spoilt);
        }
    }
    cr_assert_gt(n_refused, 2 * (n - held) * 40);
    cr_assert_gt(n_reported, 40);
}

Test(log_damage, LONG_every_byte_with_a_snapshot)
{
    struct disk_sim *closed = killed_log(40, true), *killed, *copy;

    flip_held(closed, 9, 40, 40);
    flip_held(closed, 30, 40, 40);
    disk_sim_free(closed);
    killed = killed_log(40, false);
    copy = copy_of(killed);
    flip_held(killed, 9, 40, 39);
    flip_held(copy, 30, 40, 39);
    disk_sim_free(copy);
    disk_sim_free(killed);
}

/* What a segment holds is not known after damage was stepped over: another is begun, and the next
 * starts, with that snapshot or a newer one, find all there is.  An older one needs what is damaged. */
Test(log_damage, starts_go_on_behind_what_a_snapshot_holds)
{
    struct disk_sim *sim = killed_log(12, false);
    uint64_t bad = after[4] + SEGMENT_HEADER_BYTES, n = 12;
    struct wal_cursor reading = {0};
    size_t bytes;

    cr_assert_eq(disk_sim_find(sim, ".dat", 1), NULL, "one segment");
    disk_sim_data(sim, path_of(1), &bytes)[bad + 3] ^= 8;
    for (int i = 0; i < 4; i++) {
        struct disk_sim *left;

        cr_assert_eq(open_from(sim, after[5]), 0, "%s", kit.error.text);
        cr_assert_eq(kit.found.wrong, 0);
        cr_assert_eq(kit.found.first_index, 6);
        cr_assert_eq(kit.found.last_index, n);
        cr_assert_eq(kit.report.n_quarantined + kit.report.torn_bytes, 0, "%s", kit.report.note);
        cr_assert_eq(wal_read(kit.log, after[5], &reading, &kit.error), 0, "%s", kit.error.text);
        cr_assert_eq(reading.frame.index, 6);
        cr_assert_eq(wal_read(kit.log, after[4], &reading, &kit.error), LOOM_E_CORRUPT);
        wal_cursor_free(&reading);
        n++;
        kit_await_durable(&kit, after[n] = kit_append(&kit, n, 1));
        cr_assert(disk_sim_data(sim, path_of(2), &bytes) != NULL, "another one is begun");
        if (i % 2 == 0) kit_stop(&kit);
        left = disk_sim_clone(sim);
        if (i % 2 != 0) kit_stop(&kit);
        disk_sim_free(sim);
        sim = left;
    }
    cr_assert_eq(open_from(sim, after[13]), 0, "%s", kit.error.text);
    cr_assert_eq(kit.report.covered.code, 0, "%s", kit.report.covered.text);
    kit_stop(&kit);
    cr_assert_eq(open_from(sim, after[4]), LOOM_E_CORRUPT);
    check_refused(path_of(1), "from the damaged frame on");
    cr_assert_eq(open_from(sim, after[2]), LOOM_E_CORRUPT);
    check_refused(path_of(1), "from before the damaged frame on");
    disk_sim_free(sim);
}

/* Nothing at the snapshot's end proves that the log goes on there: refused as ever.  A mark does. */
Test(log_damage, a_snapshot_at_the_end_of_the_log)
{
    for (int closed = 0; closed < 2; closed++) {
        struct disk_sim *sim = killed_log(12, closed);
        struct error output = {0};
        size_t bytes;

        disk_sim_data(sim, path_of(1), &bytes)[after[4] + SEGMENT_HEADER_BYTES] ^= 8;
        cr_assert_eq(judged_good(sim, after[12], &output), closed, "%s", output.text);
        cr_assert_eq(open_from(sim, after[12]), closed ? 0 : LOOM_E_CORRUPT, "%s", kit.error.text);
        if (closed) {
            cr_assert_eq(kit.found.n_frames, 0);
            cr_assert_eq(wal_position(kit.log), after[12]);
            kit_await_durable(&kit, kit_append(&kit, 13, 1));
            kit_stop(&kit);
            cr_assert_eq(open_from(sim, after[12]), 0, "%s", kit.error.text);
            cr_assert_eq(kit.found.last_index, 13);
            kit_stop(&kit);
        } else {
            check_refused(path_of(1), "zeros at the snapshot's end");
        }
        disk_sim_free(sim);
    }
}

/* The last bundle is there as a whole or not at all, wherever the file was cut. */
Test(log_damage, SLOW_a_bundle_cut_at_every_byte)
{
    struct disk_sim *sim = disk_sim_new(), *left;
    uint64_t start, end;

    kit_init(&kit, disk_sim_disk(sim), DIR);
    kit_start(&kit);
    start = kit_append(&kit, 1, 3);
    kit_await_durable(&kit, start);
    end = kit_append(&kit, 4, 5);
    kit_await_durable(&kit, end);
    left = disk_sim_clone(sim);
    kit_stop(&kit);
    for (uint64_t at = start; at <= end; at++) {
        struct disk_sim *cut = disk_sim_clone(left);
        size_t bytes;
        char *data = disk_sim_data(cut, path_of(1), &bytes);
        bool was_zero = true;
        for (uint64_t i = at; i < end; i++) was_zero &= data[SEGMENT_HEADER_BYTES + i] == 0;
        memset(data + SEGMENT_HEADER_BYTES + at, 0, end - at);
        cr_assert_eq(open_on(cut), 0, "%s", kit.error.text);
        cr_assert_eq(kit.found.wrong, 0);
        cr_assert_eq(kit.found.n_frames, was_zero ? 8 : 3, "at %lu", at);
        cr_assert_eq(kit.found.n_bundles, was_zero ? 2 : 1);
        cr_assert_eq(kit.report.torn_bytes > 0, at > start && !was_zero, "at %lu", at);
        cr_assert_eq(wal_position(kit.log), was_zero ? end : start);
        kit_await_durable(&kit, kit_append(&kit, kit.found.last_index + 1, 2));
        kit_stop(&kit);
        cr_assert_eq(open_on(cut), 0, "%s", kit.error.text);
        cr_assert_eq(kit.found.n_frames, was_zero ? 10 : 5);
        cr_assert_eq(kit.found.wrong, 0);
        kit_stop(&kit);
        disk_sim_free(cut);
    }
    disk_sim_free(left);
    disk_sim_free(sim);
}

/* Frames behind a torn one were never promised; they must not come back when the hole is filled. */
Test(log_damage, frames_behind_a_torn_one_stay_dead)
{
    struct disk_sim *sim = disk_sim_new(), *torn, *again;
    uint64_t first, second, third;
    size_t bytes;

    kit_init(&kit, disk_sim_disk(sim), DIR);
    kit.settings.sync = WAL_SYNC_NEVER;
    kit_start(&kit);
    first = kit_append_sized(&kit, 1, 100);
    second = kit_append_sized(&kit, 2, 100);
    third = kit_append_sized(&kit, 3, 100);
    cr_assert_eq(wal_write(kit.log), 0);
    torn = disk_sim_clone(sim);
    kit_stop(&kit);
    memset(disk_sim_data(torn, path_of(1), &bytes) + SEGMENT_HEADER_BYTES + first, 0, second - first);
    cr_assert_eq(open_on(torn), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.n_frames, 1);
    cr_assert_eq(kit.report.torn_bytes, third - first);
    cr_assert(strstr(kit.report.note, "interrupted") != NULL, "%s", kit.report.note);
    cr_assert_eq(kit_append_sized(&kit, 2, 100), second);
    kit_await_durable(&kit, second);
    again = disk_sim_clone(torn);
    kit_stop(&kit);
    cr_assert_eq(open_on(again), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.n_frames, 2);
    kit_stop(&kit);
    disk_sim_free(again);
    disk_sim_free(torn);
    disk_sim_free(sim);
}

/* A reader who copies the file comes past the end of the log while it is being written: he finds
 * zeros up to where his next read begins, and frames behind that. */
static uint64_t holes_in_the_last_segment(uint64_t n)
{
    struct disk_sim *sim = killed_log(n, false), *copy, *spoilt;
    uint64_t number = 0, n_holes = 0;
    size_t bytes;

    while (disk_sim_data(sim, path_of(number + 1), &bytes) != NULL) number++;
    uint64_t first;
    memcpy(&first, disk_sim_data(sim, path_of(number), &bytes) + 24, sizeof first);
    for (uint64_t i = 1; i < n; i++) {
        uint64_t from = after[i] - first + SEGMENT_HEADER_BYTES, to = (from / 512 + 1) * 512;
        if (after[i] < first || to >= after[n - 1] - first + SEGMENT_HEADER_BYTES) continue;
        copy = copy_of(sim);
        memset(disk_sim_data(copy, path_of(number), &bytes) + from, 0, to - from);
        cr_assert_eq(open_on(copy), 0, "%s", kit.error.text);
        cr_assert_eq(kit.found.n_frames, i);
        cr_assert_eq(kit.found.wrong, 0);
        cr_assert_eq(kit.report.n_quarantined, 1);
        cr_assert(strstr(kit.report.note, "copied while in use") != NULL, "%s", kit.report.note);
        cr_assert(disk_sim_find(copy, "quarantine/", 0) != NULL);
        kit_await_durable(&kit, kit_append(&kit, i + 1, 1));
        kit_stop(&kit);
        cr_assert_eq(open_on(copy), 0, "%s", kit.error.text);
        cr_assert_eq(kit.found.n_frames, i + 1);
        kit_stop(&kit);
        disk_sim_free(copy);

        spoilt = disk_sim_clone(sim);
        memset(disk_sim_data(spoilt, path_of(number), &bytes) + from, 0, to - from);
        cr_assert_neq(open_on(spoilt), 0);
        check_refused(path_of(number), "a hole");
        disk_sim_free(spoilt);
        n_holes++;
    }
    disk_sim_free(sim);
    return n_holes;
}

Test(log_damage, a_hole_is_damage_here_and_the_end_in_a_copy)
{
    uint64_t n_holes = 0;

    for (uint64_t n = 40; n < 60; n += 3) n_holes += holes_in_the_last_segment(n);
    cr_assert_gt(n_holes, 20);
}

Test(log_damage, an_unsealed_segment_with_a_successor)
{
    struct disk_sim *sim = killed_log(40, false), *copy;
    uint64_t second, end, kept;
    size_t bytes;
    char *data;

    memcpy(&second, disk_sim_data(sim, path_of(2), &bytes) + 24, sizeof second);
    for (kept = 1; after[kept + 1] < second; kept++) {
    }
    end = after[kept] + SEGMENT_HEADER_BYTES;

    copy = copy_of(sim); /* as it was before the last frame and the seal were written */
    data = disk_sim_data(copy, path_of(1), &bytes);
    memset(data + end, 0, bytes - end);
    cr_assert_eq(open_on(copy), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.n_frames, kept);
    cr_assert_geq(kit.report.n_quarantined, 2);
    cr_assert_eq(disk_sim_data(copy, path_of(3), &bytes), NULL);
    kit_await_durable(&kit, kit_append(&kit, kept + 1, 1));
    kit_stop(&kit);
    cr_assert_eq(open_on(copy), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.n_frames, kept + 1);
    kit_stop(&kit);
    disk_sim_free(copy);

    data = disk_sim_data(sim, path_of(1), &bytes); /* not a copy: somebody lost those bytes */
    memset(data + end, 0, bytes - end);
    cr_assert_neq(open_on(sim), 0);
    check_refused(path_of(1), "the end of a sealed segment");
    disk_sim_free(sim);
}

Test(log_damage, a_missing_segment)
{
    struct disk_sim *sim = killed_log(60, false);
    struct disk *disk = disk_sim_disk(sim);

    cr_assert(disk_sim_find(sim, ".dat", 3) != NULL, "four segments");
    cr_assert_eq(disk->ops->unlink(disk, path_of(2)), 0);
    cr_assert_neq(open_on(sim), 0);
    check_refused(path_of(1), "number 2 is missing");
    cr_assert_eq(disk->ops->unlink(disk, path_of(1)), 0);
    cr_assert_neq(open_on(sim), 0);
    check_refused(path_of(3), "the oldest is missing");
    cr_assert_eq(kit_open(&kit, after[60] + 8), LOOM_E_CORRUPT);
    disk_sim_free(sim);
}

Test(log_damage, a_segment_of_another_node)
{
    struct disk_sim *sim = killed_log(5, true);

    kit_init(&kit, disk_sim_disk(sim), DIR);
    kit.settings.node_uuid[3] ^= 1;
    cr_assert_eq(kit_open(&kit, 0), LOOM_E_CORRUPT);
    cr_assert(strstr(kit.error.text, "another node") != NULL, "%s", kit.error.text);
    disk_sim_free(sim);
}

/* ---- wal_verify, wal_truncate ------------------------------------------------------------------------ */

struct lines {
    char text[4096];
    uint64_t done, all;
};

static void line(void *arg, const char *text)
{
    struct lines *lines = arg;
    size_t used = strlen(lines->text);

    snprintf(lines->text + used, sizeof lines->text - used, "%s\n", text);
}

static void progress(void *arg, uint64_t done, uint64_t all)
{
    struct lines *lines = arg;

    lines->done = done;
    lines->all = all;
}

Test(log_damage, verify_says_what_is_there)
{
    struct disk_sim *sim = killed_log(40, true);
    struct lines lines = {0};
    struct error error = {0};
    size_t bytes;
    uint64_t calls = disk_sim_calls(sim, SIM_ANY);

    cr_assert_eq(wal_verify(disk_sim_disk(sim), DIR, 0, line, progress, &lines, NULL, &error), 0);
    cr_assert(strstr(lines.text, "0000000000000001.dat: ") == lines.text, "%s", lines.text);
    cr_assert(strstr(lines.text, "frames, sealed\n") != NULL, "%s", lines.text);
    cr_assert(strstr(lines.text, "frames, closed cleanly\n") != NULL, "%s", lines.text);
    cr_assert(lines.all > 0 && lines.done == lines.all);

    lines = (struct lines){0};
    disk_sim_data(sim, path_of(2), &bytes)[100] ^= 4;
    cr_assert_eq(wal_verify(disk_sim_disk(sim), DIR, 0, line, NULL, &lines, NULL, &error), LOOM_E_CORRUPT);
    cr_assert(strstr(lines.text, "0000000000000002.dat: offset 64: ") != NULL, "%s", lines.text);
    cr_assert(strstr(lines.text, "valid frames follow") != NULL, "%s", lines.text);
    cr_assert(strstr(error.text, "0000000000000002.dat: offset 64: ") != NULL, "%s", error.text);
    disk_sim_data(sim, path_of(1), &bytes)[9] ^= 4;
    lines = (struct lines){0};
    cr_assert_eq(wal_verify(disk_sim_disk(sim), DIR, 0, line, NULL, &lines, NULL, &error), LOOM_E_CORRUPT);
    cr_assert(strstr(lines.text, "0000000000000001.dat: offset 0: ") != NULL, "%s", lines.text);
    cr_assert_eq(disk_sim_calls(sim, SIM_ANY), calls, "looking changes nothing");
    disk_sim_free(sim);
}

Test(log_damage, cut_makes_a_damaged_log_open_again)
{
    struct disk_sim *sim = killed_log(60, false), *copy = disk_sim_clone(sim);
    struct error error = {0};
    uint64_t second, number, offset;
    size_t bytes;
    const char *place;

    memcpy(&second, disk_sim_data(sim, path_of(2), &bytes) + 24, sizeof second);
    disk_sim_data(sim, path_of(2), &bytes)[1000] ^= 1;
    cr_assert_eq(open_on(sim), LOOM_E_CORRUPT);
    place = strstr(kit.error.text, "--truncate-at ");
    cr_assert_not_null(place, "%s", kit.error.text);
    cr_assert_eq(sscanf(place, "--truncate-at %lx:%lu", &number, &offset), 2);
    cr_assert_eq(number, 2);
    cr_assert_eq(wal_truncate(disk_sim_disk(sim), DIR, number, offset, &error), 0, "%s", error.text);
    cr_assert(disk_sim_find(sim, "quarantine/0000000000000002.dat", 0) != NULL);
    cr_assert(disk_sim_find(sim, "quarantine/0000000000000003.dat", 0) != NULL);
    cr_assert_eq(open_on(sim), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_gt(kit.found.position, second);
    cr_assert_eq(kit.found.position, second + offset - SEGMENT_HEADER_BYTES);
    kit_await_durable(&kit, kit_append(&kit, kit.found.last_index + 1, 1));
    kit_stop(&kit);

    cr_assert_eq(wal_truncate(disk_sim_disk(copy), DIR, 9, 64, &error), LOOM_E_INVALID);
    cr_assert_eq(wal_truncate(disk_sim_disk(copy), DIR, 2, 65, &error), LOOM_E_INVALID);
    cr_assert_eq(wal_truncate(disk_sim_disk(copy), DIR, 2, 0, &error), 0, "%s", error.text);
    cr_assert_eq(open_on(copy), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.position, second);
    kit_stop(&kit);
    disk_sim_free(copy);
    disk_sim_free(sim);
}
