/* This file tests how both storage backends treat their directory and their disk. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backends.h"

TestSuite(backends, .init = scratch_open, .fini = scratch_close);

EACH_BACKEND(backends, the_directory_is_made_and_locked)
{
    struct stat status;

    backend_choose(name->text, 8 * MIB);
    t.dir = scratch_path("a/b");
    cr_assert(backend_begin(false) == 0 && values_put(10, 100) == 0);
    cr_assert(stat(t.dir, &status) == 0 && (status.st_mode & 0777) == 0700);
    struct plugin_instance *first = t.instance;

    cr_assert_eq(backend_begin(false), LOOM_E_BUSY);
    cr_assert(strstr(t.error.text, "dir = ") && strstr(t.error.text, "it is in use"), "%s", t.error.text);
    t.instance = first;
    cr_assert_eq(values_get(), 0);
    backend_end();
}

EACH_BACKEND(backends, check_refuses_what_is_no_directory)
{
    backend_choose(name->text, 8 * MIB);
    const char *const dirs[] = {"", scratch_text("plain", ""), scratch_path("plain/below")};

    for (size_t i = 0; i < sizeof dirs / sizeof *dirs; i++) {
        t.dir = dirs[i];
        cr_assert_eq(backend_begin(false), LOOM_E_CONFIG, "%s", t.dir);
    }
}

EACH_BACKEND(backends, without_capacity_nothing_is_touched)
{
    backend_choose(name->text, 0);
    cr_assert(backend_begin(false) == 0 && metric_of("disk_bytes") == 0);
    backend_end();
    cr_assert_neq(access(t.dir, F_OK), 0);
}

EACH_BACKEND(backends, files_of_others_stay_and_its_own_go)
{
    backend_choose(name->text, 8 * MIB);
    backend_begin_warm();
    scratch_text("values/notes", "");
    scratch_text("values/loom-1.values", "");
    scratch_text("values/loom-0000000000000099.values.old", "");
    cr_assert(values_put(200, 3000) == 0 && backend_save() == 0);
    backend_end();
    cr_assert_gt(files_each(NULL), 3);
    cr_assert_eq(backend_begin(false), 0);
    cr_assert_lt(files_bytes(), 64 * KIB);
    cr_assert_eq(values_put(200, 3000), 0);
    backend_end();
    cr_assert_eq(files_each(NULL), 3);
}

EACH_BACKEND(backends, the_disk_never_holds_more_than_the_capacity)
{
    static const uint32_t sizes[] = {200, 1000, 2100, 4096, 60000};

    backend_choose(name->text, 8 * MIB);
    cr_assert_eq(backend_begin(false), 0);
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        uint32_t n = sizes[i] < 256 ? 256 : 64 * KIB / sizes[i];
        uint64_t most = 0;

        for (uint64_t bytes = 0; bytes < 10 * MIB; bytes += n * sizes[i]) {
            int rc = values_put(n, sizes[i]);

            if (rc != 0) cr_assert_fail("%s, values of %u: %s", t.name, sizes[i], error_name(rc));
            if (bytes / (n * sizes[i]) % 4 == 0 && files_bytes() > most) most = files_bytes();
        }
        cr_assert(most > 2 * MIB && most <= 8 * MIB, "%s, values of %u: %lu", t.name, sizes[i], most);
    }
    /* Nor for a caller that does not heed stored_size(). */
    t.charged_bytes = 0;
    while (values_put(16, 4000) == 0) t.charged_bytes = 0;
    cr_assert(files_bytes() <= 8 * MIB && values_get() == 0);
    backend_end();
}

EACH_BACKEND(backends, a_value_may_take_most_of_the_capacity)
{
    backend_choose(name->text, 8 * MIB);
    cr_assert_eq(backend_begin(false), 0);
    for (int i = 0; i < 3; i++) cr_assert(values_put(1, 5 * MIB) == 0 && values_get() == 0, "%s", t.name);
    cr_assert_leq(files_bytes(), 8 * MIB);
    backend_end();
}

EACH_BACKEND(backends, a_full_disk_is_reported_and_drops_go_on)
{
    int rc = 0;

    backend_choose(name->text, 8 * MIB);
    backend_begin_warm();
    for (int i = 0; i < 8; i++) cr_assert_eq(values_put(64, 3000), 0);
    calls.is_disk_full = true;
    for (int i = 0; i < 16 && rc == 0; i++) rc = values_put(16, 3000);
    cr_assert(rc == LOOM_E_NOSPACE && metric_of("errors") > 0 && values_get() == 0, "%s", t.name);
    uint64_t n_errors = metric_of("errors");

    values_drop(0, t.n_values / 2);
    cr_assert_eq(metric_of("errors"), n_errors);
    calls.is_disk_full = false;
    cr_assert(values_put(64, 3000) == 0 && backend_save() == 0);
    backend_end();
    cr_assert(backend_begin(true) == 0 && t.n_found == t.n_values && values_get() == 0);
    backend_end();
}

static void must_be_synced(const char *path) { cr_assert(calls_is_synced(path), "%s", path); }

EACH_BACKEND(backends, sync_reaches_every_file_and_the_directory)
{
    backend_choose(name->text, 8 * MIB);
    backend_begin_warm();
    for (int round = 0; round < 2; round++) {
        cr_assert(values_put(100, 3000) == 0 && backend_save() == 0);
        files_each(must_be_synced);
        must_be_synced(t.dir);
    }
    backend_end();
    cr_assert_eq(backend_begin(false), 0);
    values_forget();
    backend_end();
    cr_assert(backend_begin(true) == 0 && t.n_found == 0);
    backend_end();
}

/* The instance is abandoned as it stands: what a crash leaves. */
static void copy_aside(const char *path)
{
    char name[256];

    snprintf(name, sizeof name, "aside%s", strrchr(path, '/'));
    scratch_copy(path, name);
}

EACH_BACKEND(backends, after_a_crash_it_begins_empty)
{
    backend_choose(name->text, 8 * MIB);
    backend_begin_warm();
    cr_assert(values_put(100, 3000) == 0 && backend_save() == 0);
    values_drop(0, 1);
    cr_assert_eq(mkdir(scratch_path("aside"), 0700), 0);
    files_each(copy_aside);
    backend_end();
    t.dir = scratch_path("aside");
    cr_assert(backend_begin(true) == 0 && t.n_found == 0);
    cr_assert_lt(files_bytes(), 64 * KIB);
    backend_end();
}

static void cut_in_half(const char *path)
{
    struct stat status;

    if (strstr(path, "-lock") == NULL)
        cr_assert(stat(path, &status) == 0 && truncate(path, status.st_size / 2 / 65536 * 65536) == 0);
}

extern void __lsan_disable(void) __attribute__((weak));

/* For a mapping this is a disk that cannot be read: SIGBUS. */
EACH_BACKEND(backends, files_that_shrink_are_errors)
{
#ifdef __SANITIZE_THREAD__
    if (strcmp(name->text, "lmdb") == 0) cr_skip_test("the thread sanitizer does not survive a jump out of SIGBUS");
#endif
    /* An environment that a fault has left in a transaction cannot be closed, and is given up. */
    if (strcmp(name->text, "lmdb") == 0 && __lsan_disable != NULL) __lsan_disable();
    backend_choose(name->text, 8 * MIB);
    backend_begin_warm();
    for (int i = 0; i < 12; i++) cr_assert_eq(values_put(100, 3000), 0);
    files_each(cut_in_half);
    int rc = values_get();

    cr_assert(rc == LOOM_E_IO || rc == LOOM_E_CORRUPT, "%s: %d", t.name, rc);
    cr_assert_gt(metric_of("errors"), 0);
    values_drop(0, t.n_values);
    values_put(10, 100);
    backend_end();
    backend_begin_warm();
    cr_assert(values_put(10, 100) == 0 && values_get() == 0);
    backend_end();
}

static void flip_labels(const char *path)
{
    size_t bytes;
    char *text = scratch_read(path, &bytes), *label = memmem(text, bytes, "\x39\x30\x7e\x00", 4), name[256];

    if (label == NULL || strstr(path, ".values") != NULL) return;
    *label ^= 1;
    snprintf(name, sizeof name, "values%s", strrchr(path, '/'));
    scratch_write(name, text, bytes);
}

EACH_BACKEND(backends, a_damaged_label_is_not_named)
{
    backend_choose(name->text, 8 * MIB);
    backend_begin_warm();
    t.last_serial = 0x7e3039 - 5;
    cr_assert(values_put(10, 100) == 0 && backend_save() == 0);
    backend_end();
    files_each(flip_labels);
    cr_assert(backend_begin(true) == LOOM_E_CORRUPT && t.n_found == 4, "%s", t.name);
}

/* ---- a fault at the k-th call of the system -------------------------------------------------- */

static bool is_fault(int rc) { return rc == 0 || rc == LOOM_E_IO || rc == LOOM_E_NOSPACE; }

/* live_through - whatever was put is there, and a sync() that says so has kept it. */
static void live_through(void)
{
    const uint32_t sizes[] = {3000, 3000, 0, 3000, 3000, 40000, 3000, 3000, 3000, 3000};
    bool is_saved;

    values_forget();
    if (backend_begin(true) != 0) return;
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        cr_assert(is_fault(values_put(sizes[i] > 3000 ? 1 : 12, sizes[i])));
        for (uint32_t k = 0; k < 6 && 2 * k < t.n_values; k++) values_drop(t.n_values - 1 - 2 * k, 1);
        t.ops->tick(t.instance->self);
    }
    is_saved = backend_save() == 0;
    struct calls paused = calls;

    calls.fail_to = 0;
    cr_assert_eq(values_get(), 0, "%s, call %lu", t.name, paused.fail_from);
    if (!is_saved) cr_assert(values_put(1, 100) == 0 && values_get() == 0, "%s, call %lu", t.name, paused.fail_from);
    calls = paused;
    backend_end();
    if (!is_saved) return;
    int rc = backend_begin(true);

    cr_assert(is_fault(rc));
    if (rc != 0) return;
    /* LMDB begins empty where it cannot open what is there. */
    cr_assert(t.n_found == t.n_values || (t.n_found == 0 && calls.n >= calls.fail_from && paused.n < calls.fail_from),
              "%s, call %lu", t.name, calls.fail_from);
    if (t.n_found > 0) cr_assert(is_fault(values_get()));
    backend_end();
}

static void fail_each_call(const char *name, int fault, uint64_t n_in_a_row)
{
    backend_choose(name, 512 * KIB);
    unsigned n_open = descriptors_open();

    for (uint64_t k = 1;; k++) {
        calls = (struct calls){0};
        cr_assert_eq(backend_begin(false), 0);
        backend_end();
        calls = (struct calls){.fail_from = k, .fail_to = k + n_in_a_row - 1, .fault = fault};
        live_through();
        cr_assert_eq(descriptors_open(), n_open, "%s, call %lu", t.name, k);
        if (calls.n < k) break;
    }
    cr_assert_gt(calls.n, 100, "the calls are not seen");
    calls = (struct calls){0};
}

EACH_BACKEND(backends, any_call_may_fail) { fail_each_call(name->text, EIO, 1); }
EACH_BACKEND(backends, SLOW_and_the_next_one_too) { fail_each_call(name->text, ENOSPC, 2); }
