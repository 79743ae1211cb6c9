/* This file tests the snapshot directory: names, order, fallback to older snapshots, deletion and cleanup after a
 * crash. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "tests/unit/plugins/internal/wal/files/fake_disk.h"
#include "tests/unit/plugins/internal/wal/files/snapshot_kit.h"

static struct fake_disk *fake;
static struct content *content;
static char output[16][300];
static int n_reported;

static void make(void)
{
    fake = fake_disk_new();
    content = content_make(2, 400, false, 1);
}

static void drop(void)
{
    cr_assert_eq(fake_disk_open(fake), 0);
    fake_disk_free(fake);
    content_free(content);
}

TestSuite(snapshot_directory, .init = make, .fini = drop);

static void take(uint64_t sequence)
{
    struct snapshot_totals totals;
    struct error error;

    cr_assert_eq(content_write(content, &fake->disk, "/d", sequence, 200, &totals, &error), 0, "%s", error.text);
}

static void keep(void *arg, const char *sentence)
{
    (void)arg;
    snprintf(output[n_reported++], sizeof output[0], "%.299s", sentence);
}

static size_t list(struct snapshot_found *all)
{
    struct error error;
    size_t n = 99;

    n_reported = 0;
    cr_assert_eq(snapshot_list(&fake->disk, "/d", all, &n, keep, NULL, &error), 0, "%s", error.text);
    return n;
}

Test(snapshot_directory, names)
{
    static const struct {
        const char *name;
        int what;
        uint64_t sequence;
        uint16_t group;
    } cases[] = {
        {"snapshot-00000001-g000.part", SNAPSHOT_NAME_PART, 1, 0},
        {"snapshot-00000001-g256.snap", SNAPSHOT_NAME_SNAP, 1, 256},
        {"snapshot-12345678901-g1234.snap", SNAPSHOT_NAME_SNAP, 12345678901, 1234},
        {"snapshot-18446744073709551615.manifest", SNAPSHOT_NAME_MANIFEST, UINT64_MAX, 0},
        {"snapshot-00000000.manifest.part", SNAPSHOT_NAME_MANIFEST_PART, 0, 0},
        {"snapshot-1-g000.part", 0, 0, 0},
        {"snapshot-00000001-g0.part", 0, 0, 0},
        {"snapshot-00000001-g65536.snap", 0, 0, 0},
        {"snapshot-000000001.manifest", 0, 0, 0},
        {"snapshot-18446744073709551616.manifest", 0, 0, 0},
        {"snapshot-00000001.snap", 0, 0, 0},
        {"snapshot-00000001-g000.manifest", 0, 0, 0},
        {"snapshot-00000001-g000.snap.part", 0, 0, 0},
        {"snapshot-00000001.manifest~", 0, 0, 0},
        {"snapshot-", 0, 0, 0},
        {"00000001.dat", 0, 0, 0},
        {"snap", 0, 0, 0},
        {"", 0, 0, 0},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint64_t sequence = 0;
        uint16_t group = 0;

        cr_assert_eq(snapshot_name_parse(cases[i].name, &sequence, &group), cases[i].what, "%s", cases[i].name);
        cr_assert_eq(sequence, cases[i].sequence, "%s", cases[i].name);
        cr_assert_eq(group, cases[i].group, "%s", cases[i].name);
    }
}

Test(snapshot_directory, newest_first_and_bad_ones_reported)
{
    static const uint64_t order[] = {3, 99999999, 1, 100000000, 2};
    static const uint64_t want[] = {100000000, 99999999, 3, 2, 1};
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    size_t n;

    for (size_t i = 0; i < 5; i++) take(order[i]);
    n = list(all);
    cr_assert_eq(n, 5u);
    for (size_t i = 0; i < 5; i++) {
        cr_assert_eq(all[i].cut.sequence, want[i]);
        cr_assert_eq(content_load(content, &fake->disk, "/d", &all[i], NULL), 0);
        snapshot_found_free(&all[i]);
    }
    /* The newest and the third are damaged: the others stay, in order. */
    fake_disk_file(fake, "/d/snapshot-100000000.manifest")->at[30] ^= 1;
    fake_disk_file(fake, "/d/snapshot-00000003.manifest")->bytes = 5;
    n = list(all);
    cr_assert_eq(n, 3u);
    cr_assert_eq(all[0].cut.sequence, 99999999u);
    cr_assert_eq(all[1].cut.sequence, 2u);
    cr_assert_eq(all[2].cut.sequence, 1u);
    for (size_t i = 0; i < n; i++) snapshot_found_free(&all[i]);
    cr_assert_eq(n_reported, 2);
    cr_assert(strstr(output[0], "snapshot-100000000.manifest: offset "), "%s", output[0]);
    cr_assert(strstr(output[1], "snapshot-00000003.manifest: offset "), "%s", output[1]);
}

Test(snapshot_directory, at_most_so_many_and_the_newest)
{
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    struct fake_file *last;
    char text[8192], path[100];
    size_t n;

    for (uint64_t i = 1; i <= SNAPSHOT_FOUND_MAX + 3; i++) take(i);
    last = fake_disk_file(fake, "/d/snapshot-00000001.manifest");
    memcpy(text, last->at, last->bytes);
    for (int i = 0; i < 150; i++) { /* newer ones, all of them bad */
        snprintf(path, sizeof path, "/d/snapshot-%08d.manifest", 1000 + i);
        fake_disk_put(fake, path, text, last->bytes);
    }
    n_reported = 0;
    cr_assert_eq(snapshot_list(&fake->disk, "/d", all, &n, NULL, NULL, NULL), 0);
    cr_assert_eq(n, (size_t)SNAPSHOT_FOUND_MAX);
    for (size_t i = 0; i < n; i++) {
        cr_assert_eq(all[i].cut.sequence, SNAPSHOT_FOUND_MAX + 3 - i);
        snapshot_found_free(&all[i]);
    }
}

Test(snapshot_directory, an_empty_or_missing_directory)
{
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    struct error error;
    size_t n;

    cr_assert_eq(list(all), 0u);
    cr_assert_eq(snapshot_list(disk_real(), "/nowhere/at/all", all, &n, keep, NULL, &error), LOOM_E_IO);
    cr_assert(strstr(error.text, "/nowhere/at/all"), "%s", error.text);
}

Test(snapshot_directory, a_complete_one_is_not_replaced)
{
    struct snapshot_totals totals;
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    struct error error;

    take(5);
    cr_assert_eq(content_write(content, &fake->disk, "/d", 5, 200, &totals, &error), LOOM_E_INVALID);
    cr_assert(strstr(error.text, "snapshot 5"), "%s", error.text);
    cr_assert_eq(list(all), 1u);
    cr_assert_eq(content_load(content, &fake->disk, "/d", &all[0], NULL), 0);
    snapshot_found_free(&all[0]);
}

Test(snapshot_directory, a_manifest_that_cannot_be_read_now_is_not_replaced)
{
    struct snapshot_totals totals;
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    struct error error;

    take(5);
    for (fake->fail_at = 1; fake->fail_at < 6; fake->fail_at++) {
        fake->n_calls = 0;
        fake->fail_errno = EIO;
        cr_assert_lt(content_write(content, &fake->disk, "/d", 5, 200, &totals, &error), 0);
        cr_assert_eq(fake_disk_count(fake, ""), 3, "call %d", (int)fake->fail_at);
    }
    fake->fail_at = 0;
    cr_assert_eq(list(all), 1u);
    snapshot_found_free(&all[0]);
}

Test(snapshot_directory, leftovers_are_replaced)
{
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];

    fake_disk_put(fake, "/d/snapshot-00000005-g000.part", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000005-g001.snap", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000005-g009.snap", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000005.manifest.part", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000005.manifest", "damaged", 7);
    take(5);
    cr_assert_eq(fake_disk_count(fake, ""), 3);
    cr_assert_eq(list(all), 1u);
    cr_assert_eq(content_load(content, &fake->disk, "/d", &all[0], NULL), 0);
    snapshot_found_free(&all[0]);
}

Test(snapshot_directory, abort_leaves_nothing)
{
    struct snapshot_writer *writer;

    cr_assert_eq(snapshot_begin(&fake->disk, "/d", cut_of(1, 2), &writer, NULL), 0);
    snapshot_abort(writer);
    cr_assert_eq(snapshot_begin(&fake->disk, "/d", cut_of(1, 2), &writer, NULL), 0);
    for (int i = 0; i < 3; i++)
        cr_assert_eq(snapshot_add(writer, 1, slice_of(content->groups[1].at, 400), 10, NULL), 0);
    static char large[300000];
    cr_assert_eq(snapshot_add(writer, 0, slice_of(large, sizeof large), 1, NULL), 0);
    cr_assert_eq(fake_disk_count(fake, ".part"), 1);
    snapshot_abort(writer);
    cr_assert_eq(fake_disk_count(fake, ""), 0);
}

Test(snapshot_directory, sweep_removes_what_no_manifest_names)
{
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];

    take(5);
    take(6);
    fake_disk_file(fake, "/d/snapshot-00000006.manifest")->at[30] ^= 1; /* damaged is not gone */
    fake_disk_put(fake, "/d/snapshot-00000004-g000.snap", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000007-g000.snap", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000007-g001.part", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000005-g001.part", "x", 1);
    fake_disk_put(fake, "/d/snapshot-00000007.manifest.part", "x", 1);
    fake_disk_put(fake, "/d/00000001.dat", "x", 1);
    fake_disk_put(fake, "/d/my.part", "x", 1);
    fake_disk_put(fake, "/d/my.snap", "x", 1);
    fake->directory_synced = false;
    cr_assert_eq(snapshot_sweep(&fake->disk, "/d"), 5);
    cr_assert(fake->directory_synced);
    cr_assert_eq(fake_disk_count(fake, ""), 9);
    cr_assert_not_null(fake_disk_file(fake, "/d/my.part"));
    cr_assert_not_null(fake_disk_file(fake, "/d/my.snap"));
    cr_assert_not_null(fake_disk_file(fake, "/d/00000001.dat"));
    cr_assert_not_null(fake_disk_file(fake, "/d/snapshot-00000006-g001.snap"));
    cr_assert_eq(list(all), 1u);
    cr_assert_eq(content_load(content, &fake->disk, "/d", &all[0], NULL), 0);
    snapshot_found_free(&all[0]);
    cr_assert_eq(snapshot_sweep(&fake->disk, "/d"), 0);
}

Test(snapshot_directory, sweep_of_more_than_it_holds_at_once)
{
    char path[100];

    for (int i = 0; i < 1100; i++) {
        snprintf(path, sizeof path, "/d/snapshot-%08d-g000.snap", i);
        fake_disk_put(fake, path, "x", 1);
    }
    cr_assert_eq(snapshot_sweep(&fake->disk, "/d"), 1100);
    cr_assert_eq(fake_disk_count(fake, ""), 0);
}

/* Whatever call of a deletion is the last before a crash: a manifest that is there has its files. */
Test(snapshot_directory, delete_takes_the_manifest_first)
{
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    bool failed = true;

    take(5);
    take(6);
    for (uint64_t k = 1; failed; k++) {
        size_t n = list(all);

        fake->n_calls = 0;
        fake->failed = false;
        fake->fail_at = k;
        fake->fail_on = true;
        fake->fail_errno = EIO;
        (void)snapshot_delete(&fake->disk, "/d", &all[0]);
        failed = fake->failed;
        fake->fail_at = 0;
        for (size_t i = 0; i < n; i++) snapshot_found_free(&all[i]);
        n = list(all);
        cr_assert_geq(n, 1u);
        for (size_t i = 0; i < n; i++) {
            cr_assert_eq(snapshot_verify(&fake->disk, "/d", &all[i], NULL, NULL, NULL), 0);
            snapshot_found_free(&all[i]);
        }
        if (n == 1) take(6);
    }
    cr_assert_eq(snapshot_sweep(&fake->disk, "/d"), 0);
}
