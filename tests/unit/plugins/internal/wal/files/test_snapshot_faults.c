/* This file injects disk errors, short writes, permanent disk failures and allocation failures at each step of writing
 * a snapshot. The new snapshot must be complete or absent, and the previous snapshot must survive. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "tests/unit/plugins/internal/wal/files/fake_disk.h"
#include "tests/unit/plugins/internal/wal/files/snapshot_kit.h"

static struct fake_disk *fake;
static struct content *content, *older;

static void make(void)
{
    struct snapshot_totals totals;

    fake = fake_disk_new();
    older = content_make(2, 400, false, 1);
    content = content_make(3, 600000, true, 2);
    cr_assert_eq(content_write(older, &fake->disk, "/d", 1, 200, &totals, NULL), 0);
    fake->n_calls = 0;
}

static void drop(void)
{
    fake_disk_free(fake);
    content_free(content);
    content_free(older);
}

TestSuite(snapshot_faults, .init = make, .fini = drop, .timeout = 120);

/* The older one is whole; the newer one is, or is not there, as told. */
static void look(bool newer, uint64_t k)
{
    struct snapshot_found all[SNAPSHOT_FOUND_MAX];
    struct error error = {0};
    size_t n;

    cr_assert_eq(snapshot_list(&fake->disk, "/d", all, &n, NULL, NULL, NULL), 0);
    cr_assert_eq(n, newer ? 2u : 1u, "call %llu: %zu snapshots", (unsigned long long)k, n);
    cr_assert_eq(content_load(older, &fake->disk, "/d", &all[n - 1], &error), 0, "%s", error.text);
    if (newer) cr_assert_eq(content_load(content, &fake->disk, "/d", &all[0], &error), 0, "%s", error.text);
    for (size_t i = 0; i < n; i++) snapshot_found_free(&all[i]);
    cr_assert_eq(fake_disk_open(fake), 0, "call %llu: a descriptor is left", (unsigned long long)k);
}

static int attempt(uint64_t k, int fail_errno, bool on, struct error *error)
{
    struct snapshot_totals totals;
    int rc;

    error->text[0] = '\0';
    fake->n_calls = 0;
    fake->failed = false;
    fake->fail_at = k;
    fake->fail_on = on;
    fake->fail_errno = fail_errno;
    rc = content_write(content, &fake->disk, "/d", 2, 300000, &totals, error);
    fake->fail_at = 0;
    return rc;
}

static void every_call(int fail_errno, int code)
{
    struct error error;
    uint64_t k;

    for (k = 1;; k++) {
        int rc = attempt(k, fail_errno, false, &error);

        if (!fake->failed) break;
        cr_assert_eq(rc, code, "call %llu: %d: %s", (unsigned long long)k, rc, error.text);
        cr_assert(strstr(error.text, "/d") && strstr(error.text, strerror(fail_errno)), "%s", error.text);
        cr_assert_eq(fake_disk_count(fake, ""), 3, "call %llu: files are left", (unsigned long long)k);
        look(false, k);
    }
    cr_assert_gt(k, 30u);
    look(true, k);
}

Test(snapshot_faults, every_call_fails_once) { every_call(EIO, LOOM_E_IO); }
Test(snapshot_faults, every_call_finds_no_space) { every_call(ENOSPC, LOOM_E_NOSPACE); }

Test(snapshot_faults, every_read_and_write_stops_short)
{
    struct error error;

    for (uint64_t k = 1; k < 80; k++) {
        struct fake_file *file;

        cr_assert_eq(attempt(k, 0, false, &error), 0, "call %llu: %s", (unsigned long long)k, error.text);
        look(true, k);
        file = fake_disk_file(fake, "/d/snapshot-00000002.manifest");
        file->at[0] ^= 1; /* the next attempt may replace it */
    }
    cr_assert_eq(attempt(1, 0, true, &error), 0, "%s", error.text); /* all of them */
    look(true, 0);
}

/* After the k-th call nothing works any more, then the node starts again. */
Test(snapshot_faults, every_call_is_the_last)
{
    struct error error;
    bool failed = true;

    for (uint64_t k = 1; failed; k++) {
        int rc = attempt(k, EIO, true, &error);
        bool newer;

        failed = fake->failed;
        cr_assert_eq(rc, failed ? LOOM_E_IO : 0, "%s", error.text);
        /* The manifest may be there already: only the directory's last sync is missing. */
        newer = fake_disk_file(fake, "/d/snapshot-00000002.manifest") != NULL;
        cr_assert_geq(snapshot_sweep(&fake->disk, "/d"), 0);
        cr_assert_eq(fake_disk_count(fake, ".part"), 0);
        cr_assert_eq(fake_disk_count(fake, ""), newer ? 7 : 3, "call %llu", (unsigned long long)k);
        for (size_t i = 0; i < FAKE_FILES_MAX; i++) fake->files[i].n_open = 0;
        look(newer, k);
        if (newer && failed) fake_disk_remove(fake, "/d/snapshot-00000002.manifest");
        cr_assert_geq(snapshot_sweep(&fake->disk, "/d"), 0);
    }
}

Test(snapshot_faults, a_failed_writer_stays_failed)
{
    static char records[300000];
    struct snapshot_writer *writer;
    struct snapshot_totals totals;
    struct error error = {0}, again = {0};

    noise(records, sizeof records, 1);
    cr_assert_eq(snapshot_begin(&fake->disk, "/d", cut_of(2, 3), &writer, &error), 0);
    fake->fail_at = fake->n_calls + 2;
    fake->fail_errno = ENOSPC;
    cr_assert_eq(snapshot_add(writer, 0, slice_of(records, sizeof records), 1, &error), LOOM_E_NOSPACE);
    fake->fail_at = 0;
    cr_assert_eq(snapshot_add(writer, 1, slice_of(records, sizeof records), 1, &again), LOOM_E_NOSPACE);
    cr_assert_str_eq(again.text, error.text);
    cr_assert(strstr(error.text, "/d/snapshot-00000002-g000.part: offset 0: cannot write"), "%s", error.text);
    cr_assert_eq(snapshot_commit(writer, &totals, &again), LOOM_E_NOSPACE);
    cr_assert_str_eq(again.text, error.text);
    look(false, 0);
}

/* What the disk returns is not what was written: commit looks, and says so. */
Test(snapshot_faults, what_was_written_is_looked_at_again)
{
    static char records[300000];
    struct snapshot_writer *writer;
    struct snapshot_totals totals;
    struct error error = {0};
    struct fake_file *file;

    noise(records, sizeof records, 1);
    cr_assert_eq(snapshot_begin(&fake->disk, "/d", cut_of(2, 3), &writer, &error), 0);
    cr_assert_eq(snapshot_add(writer, 1, slice_of(records, sizeof records), 1, &error), 0);
    file = fake_disk_file(fake, "/d/snapshot-00000002-g001.part");
    cr_assert_not_null(file);
    file->at[1000] ^= 4;
    cr_assert_eq(snapshot_commit(writer, &totals, &error), LOOM_E_CORRUPT);
    cr_assert(strstr(error.text, "snapshot-00000002-g001.part: offset 44: "), "%s", error.text);
    look(false, 0);
}

Test(snapshot_faults, every_allocation_fails_once)
{
    uint64_t before = mem_used(MEM_BACKGROUND);

    for (uint64_t k = 1;; k++) {
        struct error error = {0};
        uint64_t asked;
        int rc;

        mem_fail_at(k);
        rc = attempt(0, 0, false, &error);
        asked = mem_count();
        mem_fail_at(0);
        cr_assert_eq(mem_used(MEM_BACKGROUND), before, "allocation %llu: memory is left", (unsigned long long)k);
        if (asked < k) break;
        cr_assert_eq(rc, LOOM_E_NOMEM, "allocation %llu: %d %s", (unsigned long long)k, rc, error.text);
        cr_assert(strstr(error.text, "memory"), "%s", error.text);
        look(false, k);
    }
    look(true, 0);
    for (uint64_t k = 1;; k++) {
        struct snapshot_found all[SNAPSHOT_FOUND_MAX];
        struct error error = {0};
        uint64_t asked;
        size_t n = 0;
        int rc;

        mem_fail_at(k);
        rc = snapshot_list(&fake->disk, "/d", all, &n, NULL, NULL, &error);
        if (rc == 0) rc = content_load(content, &fake->disk, "/d", &all[0], &error);
        asked = mem_count();
        mem_fail_at(0);
        for (size_t i = 0; i < n; i++) snapshot_found_free(&all[i]);
        cr_assert_eq(mem_used(MEM_BACKGROUND), before);
        cr_assert_eq(rc, asked < k ? 0 : LOOM_E_NOMEM, "allocation %llu: %d", (unsigned long long)k, rc);
        if (asked < k) break;
    }
}
