/* This file tests appending to the WAL and reading it back, with atomic batches, segments, threads and every sync
 * mode. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/segment.h"
#include "tests/kit/scratch.h"
#include "wal_kit.h"

TestSuite(log, .init = scratch_open, .fini = scratch_close, .timeout = 120);

static struct kit kit;

static void check_found(uint64_t n)
{
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.n_frames, n);
    if (n > 0) cr_assert_eq(kit.found.first_index, 1);
    cr_assert_eq(kit.found.last_index, n);
}

Test(log, an_empty_directory_is_a_new_log)
{
    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    cr_assert_eq(wal_position(kit.log), 0);
    cr_assert_eq(wal_durable_position(kit.log), 0);
    cr_assert(wal_accepts(kit.log));
    cr_assert_eq(kit.report.n_segments, 0);
    cr_assert_str_eq(kit.report.note, "");
    kit_stop(&kit);
    kit_start(&kit);
    check_found(0);
    cr_assert_eq(wal_position(kit.log), 0);
    kit_stop(&kit);
}

Test(log, what_was_appended_is_read_again)
{
    uint64_t position = 0;

    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    for (uint64_t i = 1; i <= 100; i++) {
        uint64_t after = kit_append(&kit, i, 1);
        cr_assert_gt(after, position);
        position = after;
    }
    cr_assert_eq(wal_position(kit.log), position);
    kit_await_durable(&kit, position);
    cr_assert_eq(wal_durable_position(kit.log), position);
    kit_stop(&kit);
    for (int round = 0; round < 3; round++) {
        kit_start(&kit);
        check_found(100);
        cr_assert_eq(kit.found.position, position);
        cr_assert_eq(kit.found.n_bundles, 100);
        cr_assert_eq(wal_position(kit.log), position);
        cr_assert_str_eq(kit.report.note, "", "%s", kit.report.note);
        kit_stop(&kit);
    }
}

Test(log, goes_on_through_many_segments_and_reopenings)
{
    uint64_t next = 1, position = 0;

    kit_init(&kit, NULL, scratch_dir());
    for (int round = 0; round < 5; round++) {
        kit_start(&kit);
        check_found(next - 1);
        cr_assert_eq(kit.found.position, position);
        for (int i = 0; i < 600; i++, next += 1 + next % 4) {
            uint64_t n = 1 + next % 4;
            position = kit_append(&kit, next, n);
            if (i % 100 == 0) kit_await_durable(&kit, position);
        }
        cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
        kit_stop(&kit);
    }
    kit_start(&kit);
    check_found(next - 1);
    cr_assert_gt(kit.report.n_segments, 10);
    kit_stop(&kit);
}

Test(log, begins_to_read_where_it_is_told)
{
    uint64_t after[301], oldest;

    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    for (uint64_t i = 1; i <= 300; i++) after[i] = kit_append(&kit, i, 1);
    kit_stop(&kit);
    for (uint64_t i = 1; i < 300; i += 23) {
        cr_assert_eq(kit_open(&kit, after[i]), 0, "%s", kit.error.text);
        cr_assert_eq(kit.found.wrong, 0);
        cr_assert_eq(kit.found.first_index, i + 1);
        cr_assert_eq(kit.found.last_index, 300);
        oldest = wal_oldest(kit.log);
        cr_assert_eq(oldest, 0);
        kit_stop(&kit);
    }
    cr_assert_eq(kit_open(&kit, after[300]), 0, "%s", kit.error.text);
    cr_assert_eq(kit.found.n_frames, 0);
    cr_assert_eq(wal_position(kit.log), after[300]);
    kit_stop(&kit);
    cr_assert_eq(kit_open(&kit, after[300] + 8), LOOM_E_CORRUPT);
    cr_assert(strstr(kit.error.text, "newest segment is missing") != NULL, "%s", kit.error.text);
    cr_assert_eq(kit_open(&kit, after[200] + 8), LOOM_E_CORRUPT);
    cr_assert(strstr(kit.error.text, "middle of a frame") != NULL, "%s", kit.error.text);
}

Test(log, whose_files_were_all_set_aside_begins_again_where_it_is_needed)
{
    kit_init(&kit, NULL, scratch_dir());
    cr_assert_eq(kit_open(&kit, 4800), 0, "%s", kit.error.text);
    cr_assert(strstr(kit.report.note, "starting a new WAL at position 4800") != NULL, "%s", kit.report.note);
    cr_assert_eq(wal_position(kit.log), 4800);
    kit_await_durable(&kit, kit_append(&kit, 1, 1));
    kit_stop(&kit);
    cr_assert_eq(kit_open(&kit, 4800), 0, "%s", kit.error.text);
    check_found(1);
    kit_stop(&kit);
}

Test(log, a_payload_larger_than_a_segment_gets_one_of_its_own)
{
    uint64_t position;

    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    kit_append(&kit, 1, 3);
    position = kit_append_sized(&kit, 4, 300000);
    kit_append_sized(&kit, 5, 300001); /* noise: it does not shrink */
    cr_assert_gt(kit_append(&kit, 6, 2), position);
    kit_stop(&kit);
    kit_start(&kit);
    check_found(7);
    cr_assert_leq(kit.report.n_segments, 4);
    kit_stop(&kit);
}

/* Bundles of a size that never ends where a segment does. */
Test(log, SLOW_bundles_at_the_edge_of_a_segment)
{
    for (uint64_t size = 4000; size < 4100; size += 3) {
        struct segment segment;
        uint64_t n = 0, position = 0;
        kit_init(&kit, NULL, scratch_path(""));
        kit.settings.dir = scratch_dir();
        kit.settings.segment_bytes = 16384;
        (void)segment;
        cr_assert_eq(kit_open(&kit, 0), 0, "%s", kit.error.text);
        n = kit.found.last_index;
        cr_assert_eq(kit.found.wrong, 0);
        for (int i = 0; i < 9; i++) position = kit_append_sized(&kit, ++n, size);
        cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
        cr_assert_eq(wal_durable_position(kit.log), position);
        kit_stop(&kit);
    }
    kit_start(&kit);
    check_found(34 * 9);
    kit_stop(&kit);
}

Test(log, compresses_what_shrinks)
{
    uint64_t before;

    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    before = wal_position(kit.log);
    cr_assert_lt(kit_append_sized(&kit, 2, 4000) - before, 200, "seven bytes, again and again");
    before = wal_position(kit.log);
    cr_assert_gt(kit_append_sized(&kit, 3, 4000) - before, 4000, "noise");
    before = wal_position(kit.log);
    cr_assert_gt(kit_append_sized(&kit, 4, 500) - before, 500, "too short to bother");
    kit_stop(&kit);
    kit.found.step = 1;
    kit_start(&kit);
    cr_assert_eq(kit.found.wrong, 0);
    cr_assert_eq(kit.found.n_frames, 3);
    kit_stop(&kit);
}

/* ---- every way to sync -------------------------------------------------------------------------- */

Test(log, interval_syncs_by_itself)
{
    uint64_t position;

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.sync = WAL_SYNC_INTERVAL;
    kit_start(&kit);
    for (uint64_t i = 1; i <= 1000; i++) {
        position = kit_append(&kit, i, 1);
        if (i % 7 == 0) cr_assert_eq(wal_write(kit.log), 0);
    }
    cr_assert_eq(wal_write(kit.log), 0);
    kit_until(wal_durable_position(kit.log) == position);
    cr_assert_eq(kit.durable, 0, "durable() is for sync = always");
    cr_assert_gt(LOAD_RELAXED(wal_stats(kit.log)->writes), 100);
    cr_assert_lt(LOAD_RELAXED(wal_stats(kit.log)->syncs), 100);
    kit_stop(&kit);
    kit_start(&kit);
    check_found(1000);
    kit_stop(&kit);
}

Test(log, never_syncs_when_asked)
{
    uint64_t position;

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.sync = WAL_SYNC_NEVER;
    kit_start(&kit);
    position = kit_append(&kit, 1, 2);
    cr_assert_eq(wal_write(kit.log), 0);
    cr_assert_eq(wal_durable_position(kit.log), 0);
    cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    cr_assert_eq(wal_durable_position(kit.log), position);
    wal_set_sync(kit.log, WAL_SYNC_ALWAYS, 0);
    kit_await_durable(&kit, kit_append(&kit, 3, 1));
    position = kit_append(&kit, 4, 1);
    wal_set_sync(kit.log, WAL_SYNC_INTERVAL, 5);
    kit_await_durable(&kit, position); /* it was promised */
    position = kit_append(&kit, 5, 1);
    cr_assert_eq(wal_write(kit.log), 0);
    kit_until(wal_durable_position(kit.log) == position);
    kit_stop(&kit);
    kit_start(&kit);
    check_found(5);
    kit_stop(&kit);
}

Test(log, many_full_segments_wait_for_their_sync_without_losing_anything)
{
    kit_init(&kit, NULL, scratch_dir());
    kit.settings.sync = WAL_SYNC_NEVER;
    kit.settings.segment_bytes = 8192;
    kit_start(&kit);
    for (uint64_t i = 1; i <= 3000; i++) {
        kit_append(&kit, i, 1);
        cr_assert_eq(wal_write(kit.log), 0);
    }
    cr_assert_gt(LOAD_RELAXED(wal_stats(kit.log)->segments), 40);
    kit_stop(&kit);
    kit_start(&kit);
    check_found(3000);
    kit_stop(&kit);
}

/* ---- several threads ---------------------------------------------------------------------------- */

#define THREADS 4
#define EACH 2000

struct seen {
    uint64_t next[THREADS];
    uint64_t wrong;
};

static void *append_many(void *arg)
{
    uint16_t group = (uint16_t)(uintptr_t)arg;

    for (uint64_t i = 0; i < EACH; i++) {
        char text[64];
        int n = snprintf(text, sizeof text, "%u/%lu", group, i);
        struct wal_frame frames[2] = {
            {.kind = WAL_ENTRY, .group = group, .index = i, .term = 0, .payload = slice_of(text, (size_t)n)}};
        frames[1] = frames[0];
        frames[1].term = 1;
        cr_assert_neq(wal_append(kit.log, frames, 2), 0);
        if (i % 50 == 0 && kit.settings.sync != WAL_SYNC_ALWAYS) cr_assert_eq(wal_write(kit.log), 0);
        if (i % 500 == 0) cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    }
    return NULL;
}

static int see(void *arg, const struct wal_frame *frame, uint64_t position, bool last, struct error *error)
{
    struct seen *seen = arg;
    char text[64];
    int n = snprintf(text, sizeof text, "%u/%lu", frame->group, frame->index);

    (void)position;
    (void)error;
    if (frame->group >= THREADS || frame->index != seen->next[frame->group] || last != (frame->term == 1) ||
        (size_t)n != frame->payload.len || memcmp(text, frame->payload.data, (size_t)n) != 0)
        seen->wrong++;
    else if (last) seen->next[frame->group]++;
    return 0;
}

static void threads_with(enum wal_sync sync)
{
    pthread_t threads[THREADS];
    struct seen seen = {0};
    struct wal_recovery recovery = {.each = see, .arg = &seen};

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.sync = sync;
    kit_start(&kit);
    for (uintptr_t i = 0; i < THREADS; i++) cr_assert_eq(pthread_create(&threads[i], NULL, append_many, (void *)i), 0);
    for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
    kit_stop(&kit);
    cr_assert_eq(wal_open(&kit.settings, &recovery, &kit.log, &kit.report, &kit.error), 0, "%s", kit.error.text);
    cr_assert_eq(seen.wrong, 0);
    for (int i = 0; i < THREADS; i++) cr_assert_eq(seen.next[i], EACH);
    kit_stop(&kit);
}

Test(log, threads_append_with_sync_always) { threads_with(WAL_SYNC_ALWAYS); }
Test(log, threads_append_with_sync_interval) { threads_with(WAL_SYNC_INTERVAL); }

/* ---- seal, release ------------------------------------------------------------------------------ */

Test(log, seal_ends_the_segment_at_hand)
{
    struct error error = {0};

    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    cr_assert_eq(kit_seal(kit.log, &error), 0, "an empty one stays: %s", error.text);
    cr_assert_eq(LOAD_RELAXED(wal_stats(kit.log)->segments), 1);
    kit_append(&kit, 1, 2);
    cr_assert_eq(kit_seal(kit.log, &error), 0, "%s", error.text);
    cr_assert_eq(LOAD_RELAXED(wal_stats(kit.log)->segments), 2);
    cr_assert_eq(wal_durable_position(kit.log), wal_position(kit.log));
    kit_append(&kit, 3, 1);
    kit_stop(&kit);
    kit_start(&kit);
    check_found(3);
    cr_assert_eq(kit.report.n_segments, 2);
    kit_stop(&kit);
}

static uint64_t fill_segments(uint64_t n)
{
    uint64_t position = 0;

    for (uint64_t i = 1; i <= n; i++) position = kit_append_sized(&kit, i, 5001 + 2 * i);
    cr_assert_eq(wal_flush(kit.log, KIT_DEADLINE_MS), 0);
    return position;
}

Test(log, released_segments_go_after_a_while)
{
    uint64_t position;

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.retain_ms = 300;
    kit_start(&kit);
    position = fill_segments(201);
    cr_assert_gt(LOAD_RELAXED(wal_stats(kit.log)->segments), 5);
    uint64_t start = kit_now_ms();
    wal_release(kit.log, position);
    kit_until(LOAD_RELAXED(wal_stats(kit.log)->segments) == 1);
    cr_assert_geq(kit_now_ms() - start, 290);
    cr_assert_gt(wal_oldest(kit.log), 0);
    cr_assert_gt(LOAD_RELAXED(wal_stats(kit.log)->segments_deleted), 4);
    cr_assert_leq(LOAD_RELAXED(wal_stats(kit.log)->disk_bytes), 2 * KIT_SEGMENT_BYTES);
    uint64_t oldest = wal_oldest(kit.log);
    kit_stop(&kit);
    cr_assert_eq(kit_open(&kit, position), 0, "%s", kit.error.text);
    cr_assert_eq(wal_oldest(kit.log), oldest);
    kit_stop(&kit);
    cr_assert_eq(kit_open(&kit, 0), LOOM_E_CORRUPT);
    cr_assert(strstr(kit.error.text, "is missing") != NULL, "%s", kit.error.text);
}

Test(log, released_segments_go_at_once_when_too_many_wait)
{
    uint64_t position;

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.retain_ms = 3600 * 1000;
    kit.settings.retain_bytes = 3 * KIT_SEGMENT_BYTES;
    kit_start(&kit);
    position = fill_segments(101);
    wal_release(kit.log, position / 2);
    wal_release(kit.log, position);
    wal_release(kit.log, 8); /* never goes back */
    kit_until(LOAD_RELAXED(wal_stats(kit.log)->segments) == 4);
    kit_stop(&kit);
}

/* ---- when something breaks ---------------------------------------------------------------------- */

Test(log, gives_memory_back_after_a_burst)
{
    uint64_t used;

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.sync = WAL_SYNC_NEVER;
    kit_start(&kit);
    for (uint64_t i = 1; i <= 99; i += 2) kit_append_sized(&kit, i, 200000);
    cr_assert_geq(mem_used(MEM_LOG), 50 * 200000u);
    for (uint64_t i = 100; i <= 110; i++) {
        cr_assert_eq(wal_write(kit.log), 0);
        kit_append(&kit, i, 1);
    }
    used = mem_used(MEM_LOG);
    cr_assert_leq(used, 3u << 20, "%lu", used);
    kit_stop(&kit);
}

Test(log, no_memory_is_the_end_and_reported_once)
{
    kit_init(&kit, NULL, scratch_dir());
    kit_start(&kit);
    kit_await_durable(&kit, kit_append(&kit, 1, 1));
    for (uint64_t i = 2; i < 4; i++) {
        char *payload = malloc(1 << 20);
        memset(payload, 1, 1 << 20);
        struct wal_frame frames[20];
        for (int j = 0; j < 20; j++)
            frames[j] = (struct wal_frame){.kind = WAL_ENTRY, .payload = slice_of(payload, 100)};
        mem_fail_at(1);
        cr_assert_eq(wal_append(kit.log, frames, 20), 0);
        mem_fail_at(0);
        free(payload);
        kit_until(__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE) == 1);
    }
    cr_assert(strstr(kit.why.text, "out of memory") != NULL, "%s", kit.why.text);
    cr_assert_not(wal_accepts(kit.log));
    cr_assert_eq(wal_flush(kit.log, 1000), 0, "all that was taken is there");
    kit_stop(&kit);
}

/* What is read ahead ends in zeros where nothing had been written yet. */
Test(log, reads_back_what_came_after_it_had_read_ahead)
{
    struct wal_cursor reading = {0};
    struct error error = {0};
    uint64_t at[501] = {0}; /* where each frame begins */

    kit_init(&kit, NULL, scratch_dir());
    kit.settings.segment_bytes = 1u << 20;
    kit_start(&kit);
    for (uint64_t i = 1; i < 500; i++) {
        at[i + 1] = kit_append_sized(&kit, i, 1000);
        if (i != 10) continue;
        kit_await_durable(&kit, at[i + 1]);
        cr_assert_eq(wal_read(kit.log, at[1], &reading, &error), 0, "%s", error.text);
    }
    kit_await_durable(&kit, at[500]);
    for (uint64_t i = 2; i < 500; i++) {
        cr_assert_eq(wal_read(kit.log, at[i], &reading, &error), 0, "frame %lu: %s", i, error.text);
        cr_assert_eq(reading.frame.index, i);
    }
    wal_cursor_free(&reading);
    kit_stop(&kit);
}
