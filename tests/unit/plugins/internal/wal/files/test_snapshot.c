/* This file tests writing and reading snapshots: groups, large records, order and memory limits. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/wal/files/fake_disk.h"
#include "tests/unit/plugins/internal/wal/files/snapshot_kit.h"

TestSuite(snapshot, .init = scratch_open, .fini = scratch_close);

static void is_silent(void *arg, const char *sentence)
{
    (void)arg;
    cr_assert_fail("a bad manifest: %s", sentence);
}

static void same_cut(const struct snapshot_cut *a, const struct snapshot_cut *b)
{
    cr_assert_eq(a->sequence, b->sequence);
    cr_assert_eq(a->position, b->position);
    cr_assert_eq(a->timestamp_ms, b->timestamp_ms);
    cr_assert_eq(memcmp(a->node_uuid, b->node_uuid, 16), 0);
    cr_assert_eq(a->n_groups, b->n_groups);
    for (uint32_t i = 0; i < a->n_groups; i++) {
        const struct snapshot_group *x = &a->groups[i], *y = &b->groups[i];

        cr_assert_eq(x->group, y->group);
        cr_assert_eq(x->index, y->index);
        cr_assert_eq(x->term, y->term);
        cr_assert_eq(x->config_index, y->config_index);
        cr_assert(slice_equal(x->config, y->config));
        cr_assert_eq(x->current_term, y->current_term);
        cr_assert_eq(x->vote, y->vote);
    }
}

static void count_progress(void *arg, uint64_t done, uint64_t all)
{
    uint64_t *last = arg;

    cr_assert(done >= *last && done <= all);
    *last = done;
}

static void round_trip(struct disk *disk, const char *dir, const struct content *content, size_t piece_bytes)
{
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    struct snapshot_totals totals = {0};
    struct error error = {0};
    uint64_t before = mem_used(MEM_BACKGROUND), done = 0, n_records = 0, bytes = 0;
    size_t n;

    cr_assert_eq(content_write(content, disk, dir, 42, piece_bytes, &totals, &error), 0, "%s", error.text);
    cr_assert_eq(snapshot_list(disk, dir, found, &n, is_silent, NULL, &error), 0, "%s", error.text);
    cr_assert_eq(n, 1u);
    same_cut(&found[0].cut, cut_of(42, content->n_groups));
    for (uint32_t g = 0; g < content->n_groups; g++) {
        n_records += content->groups[g].n;
        bytes += content->groups[g].bytes;
    }
    cr_assert_eq(totals.n_records, n_records);
    cr_assert_eq(totals.raw_bytes, bytes);
    cr_assert_eq(memcmp(&totals, &found[0].totals, sizeof totals), 0);
    cr_assert_str_eq(found[0].name, "snapshot-00000042.manifest");
    cr_assert_gt(found[0].taken_ms, 1700000000000u);
    cr_assert_eq(snapshot_verify(disk, dir, &found[0], count_progress, &done, &error), 0, "%s", error.text);
    cr_assert_eq(done, totals.disk_bytes);
    cr_assert_eq(content_load(content, disk, dir, &found[0], &error), 0, "%s", error.text);
    snapshot_found_free(&found[0]);
    cr_assert_eq(mem_used(MEM_BACKGROUND), before, "memory is left");
}

static const struct {
    uint32_t n_groups;
    size_t bytes_each, piece_bytes;
} shapes[] = {
    {1, 40, 40},           {1, 900000, 200},         {1, 900000, 200000}, {1, 900000, 300000},
    {16, 700000, 10000},   {16, 700000, 262144 + 8}, {257, 40, 40},       {257, 120000, 4000},
    {3, 3000000, 1500000}, {1, 4 << 20, 262144},
};

Test(snapshot, comes_back)
{
    for (size_t i = 0; i < sizeof shapes / sizeof shapes[0]; i++) {
        struct content *content = content_make(shapes[i].n_groups, shapes[i].bytes_each, shapes[i].n_groups > 1, i);
        struct fake_disk *fake = fake_disk_new();

        round_trip(&fake->disk, "/d", content, shapes[i].piece_bytes);
        cr_assert_eq(fake->n_early, 0, "something was renamed before it was synced");
        cr_assert_eq(fake_disk_open(fake), 0);
        cr_assert_eq(fake_disk_count(fake, ".part"), 0);
        cr_assert_eq(fake_disk_count(fake, ""), (int)shapes[i].n_groups + 1);
        fake_disk_free(fake);
        content_free(content);
    }
}

Test(snapshot, comes_back_from_a_real_disk)
{
    struct content *content = content_make(16, 1 << 20, true, 3);

    round_trip(disk_real(), scratch_dir(), content, 100000);
    content_free(content);
}

Test(snapshot, of_nothing)
{
    struct content *content = content_make(2, 0, false, 1);
    struct fake_disk *fake = fake_disk_new();

    round_trip(&fake->disk, "/d", content, 40);
    fake_disk_free(fake);
    content_free(content);
}

/* One record of many blocks between small ones; it does not compress, so that stored = raw. */
Test(snapshot, a_large_record_stays_whole)
{
    size_t bytes = (9u << 20) / 40 * 40;
    struct content *content = content_make(1, bytes, false, 5);
    struct fake_disk *fake = fake_disk_new();

    noise(content->groups[0].at, bytes, 5);
    round_trip(&fake->disk, "/d", content, bytes); /* the whole content at once comes back at once */
    fake_disk_free(fake);
    content_free(content);
}

struct pieces {
    size_t largest, n;
};

static int see_piece(void *arg, uint16_t group, struct loom_slice records, uint64_t n, struct error *error)
{
    struct pieces *pieces = arg;

    (void)group, (void)n, (void)error;
    if (records.len > pieces->largest) pieces->largest = records.len;
    pieces->n++;
    return 0;
}

Test(snapshot, what_is_added_at_once_comes_back_at_once)
{
    struct content *content = content_make(1, 3 << 20, false, 5);
    struct fake_disk *fake = fake_disk_new();
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    struct snapshot_totals totals;
    struct pieces pieces = {0};
    size_t n;

    cr_assert_eq(content_write(content, &fake->disk, "/d", 1, 1 << 20, &totals, NULL), 0);
    cr_assert_eq(snapshot_list(&fake->disk, "/d", found, &n, is_silent, NULL, NULL), 0);
    cr_assert_eq(snapshot_load(&fake->disk, "/d", &found[0], 0, see_piece, &pieces, NULL), 0);
    cr_assert_eq(pieces.largest, (1u << 20) / 40 * 40);
    cr_assert_eq(pieces.n, 4u); /* three, and the few that were left */
    snapshot_found_free(&found[0]);
    fake_disk_free(fake);
    content_free(content);
}

static int stop_at_once(void *arg, uint16_t group, struct loom_slice records, uint64_t n, struct error *error)
{
    (void)arg, (void)group, (void)records, (void)n;
    return error_set(error, LOOM_E_CANCELLED, "enough");
}

Test(snapshot, loading_ends_when_told)
{
    struct content *content = content_make(1, 1000, false, 5);
    struct fake_disk *fake = fake_disk_new();
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    struct snapshot_totals totals;
    struct error error;
    size_t n;

    cr_assert_eq(content_write(content, &fake->disk, "/d", 1, 40, &totals, NULL), 0);
    cr_assert_eq(snapshot_list(&fake->disk, "/d", found, &n, is_silent, NULL, NULL), 0);
    cr_assert_eq(snapshot_load(&fake->disk, "/d", &found[0], 0, stop_at_once, NULL, &error), LOOM_E_CANCELLED);
    cr_assert_str_eq(error.text, "enough");
    cr_assert_eq(snapshot_load(&fake->disk, "/d", &found[0], 9, stop_at_once, NULL, &error), LOOM_E_INVALID);
    cr_assert(strstr(error.text, "no group 9"), "%s", error.text);
    cr_assert_eq(fake_disk_open(fake), 0);
    snapshot_found_free(&found[0]);
    fake_disk_free(fake);
    content_free(content);
}

/* 257 groups in turn, a little each: the buffers may not become 257 blocks, and the disk is never
 * owed much. */
Test(snapshot, bounds_memory_and_what_the_disk_is_owed)
{
    const uint32_t n_groups = 257;
    struct fake_disk *fake = fake_disk_new();
    struct snapshot_writer *writer;
    struct snapshot_totals totals;
    const size_t bytes = 8000;
    static char records[1 << 20];
    uint64_t before = mem_used(MEM_BACKGROUND), most = 0;
    struct error error;

    noise(records, sizeof records, 1);
    cr_assert_eq(snapshot_begin(&fake->disk, "/d", cut_of(1, n_groups), &writer, &error), 0, "%s", error.text);
    for (uint32_t i = 0; i < 60 * n_groups; i++) {
        uint64_t now;

        cr_assert_eq(snapshot_add(writer, (uint16_t)(i % n_groups),
                                  slice_of(records + i * bytes % (sizeof records - bytes), bytes), 1, &error),
                     0);
        now = mem_used(MEM_BACKGROUND) - before;
        if (now > most) most = now;
    }
    cr_assert_gt(snapshot_written(writer), 60u * n_groups * bytes / 2);
    cr_assert_eq(snapshot_commit(writer, &totals, &error), 0, "%s", error.text);
    cr_assert_eq(totals.n_records, 60u * n_groups);
    cr_assert_lt(most, 20u << 20, "%llu bytes were held", (unsigned long long)most);
    cr_assert_lt(fake->unsynced_max, (4u << 20) + SNAPSHOT_BLOCK_BYTES + 64);
    cr_assert_lt(fake->unsynced_all_max, (16u << 20) + SNAPSHOT_BLOCK_BYTES + 64);
    cr_assert_lt(fake->write_max, SNAPSHOT_BLOCK_BYTES + 64u);
    cr_assert_eq(mem_used(MEM_BACKGROUND), before);
    fake_disk_free(fake);
}

Test(snapshot, one_file_is_pushed_in_pieces)
{
    struct content *content = content_make(1, 24 << 20, false, 5);
    struct fake_disk *fake = fake_disk_new();
    struct snapshot_totals totals;

    noise(content->groups[0].at, content->groups[0].bytes, 2);
    cr_assert_eq(content_write(content, &fake->disk, "/d", 1, 24 << 20, &totals, NULL), 0);
    cr_assert_gt(totals.disk_bytes, 23u << 20);
    cr_assert_lt(fake->unsynced_max, (4u << 20) + SNAPSHOT_BLOCK_BYTES + 64);
    fake_disk_free(fake);
    content_free(content);
}

/* ---- one file alone, in steps -------------------------------------------------------------------- */

struct stepped {
    struct loom_slice left; /* of what was written */
    uint64_t n;
    int code; /* what each() says */
};

static int stepped_each(void *arg, uint16_t group, struct loom_slice records, uint64_t n, struct error *error)
{
    struct stepped *s = arg;

    (void)group, (void)error;
    cr_assert_leq(records.len, s->left.len);
    cr_assert_eq(memcmp(records.data, s->left.data, records.len), 0);
    s->left = slice_of(s->left.data + records.len, s->left.len - records.len);
    s->n += n;
    return s->code;
}

static int step_through(const char *dir, const struct snapshot_file *file, struct stepped *s, uint32_t *ret_steps,
                        struct error *error)
{
    struct snapshot_reader *reader;
    char name[SNAPSHOT_FILE_NAME_BYTES], path[4200];
    uint64_t at = 0;
    bool more = true;
    int rc;

    snapshot_file_name(file, name);
    snprintf(path, sizeof path, "%s/%s", dir, name);
    rc = snapshot_reader_open(disk_real(), path, file, s ? stepped_each : NULL, s, &reader, error);
    if (rc != 0) return rc;
    for (*ret_steps = 0; rc == 0 && more; ++*ret_steps) {
        rc = snapshot_reader_step(reader, &more, error);
        if (rc == 0) cr_assert_gt(snapshot_reader_at(reader), at);
        at = snapshot_reader_at(reader);
    }
    if (rc == 0) cr_assert_eq(at, file->file_bytes);
    snapshot_reader_close(reader);
    return rc;
}

Test(snapshot, one_file_in_steps)
{
    struct content *content = content_make(3, 3u << 20, false, 7);
    struct snapshot_totals totals;
    struct snapshot_found found[SNAPSHOT_FOUND_MAX];
    struct error error = {0};
    size_t n = 0;
    uint32_t steps = 0;

    cr_assert_eq(content_write(content, disk_real(), scratch_dir(), 5, 1u << 20, &totals, &error), 0, "%s", error.text);
    cr_assert_eq(snapshot_list(disk_real(), scratch_dir(), found, &n, is_silent, NULL, &error), 0);
    cr_assert_eq(n, 1);
    cr_assert_null(snapshot_manifest_file(&found[0], 3));
    for (uint16_t g = 0; g < 3; g++) {
        const struct snapshot_file *file = snapshot_manifest_file(&found[0], g);
        struct stepped s = {slice_of(content->groups[g].at, content->groups[g].bytes), 0, 0};

        cr_assert_eq(step_through(scratch_dir(), file, &s, &steps, &error), 0, "%s", error.text);
        cr_assert_eq(s.left.len, 0);
        cr_assert_eq(s.n, content->groups[g].n);
        cr_assert_gt(steps, 10, "no step is long");
        cr_assert_eq(step_through(scratch_dir(), file, NULL, &steps, &error), 0);

        struct snapshot_file other = *file;

        other.crc++;
        cr_assert_eq(step_through(scratch_dir(), &other, NULL, &steps, &error), LOOM_E_CORRUPT);
        other = *file;
        other.node_uuid[3]++;
        cr_assert_eq(step_through(scratch_dir(), &other, NULL, &steps, &error), LOOM_E_CORRUPT);
        s = (struct stepped){slice_of(content->groups[g].at, content->groups[g].bytes), 0, 7};
        cr_assert_eq(step_through(scratch_dir(), file, &s, &steps, &error), 7, "its own result");
        cr_assert_leq(steps, 10);
    }
    snapshot_found_free(&found[0]);
    content_free(content);
}
