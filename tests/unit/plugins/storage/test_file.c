/* This file tests the I/O cost, compaction and format of the file backend's log. */
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "backends.h"

TestSuite(file, .init = scratch_open, .fini = scratch_close);

static bool has_direct(void)
{
    int fd = open(scratch_text("probe", ""), O_RDONLY | O_DIRECT);

    return fd >= 0 && close(fd) == 0;
}

Test(file, a_batch_is_two_writes_and_a_get_one_read)
{
    backend_choose("file", 128 * MIB);
    t.direct = "true";
    cr_assert_eq(backend_begin(false), 0);
    calls = (struct calls){0};
    cr_assert(values_put(100, 1001) == 0 && values_put(4, 64 * KIB) == 0 && values_put(1, 3) == 0);
    cr_assert_eq(calls.n_writes, 3 * 2);
    cr_assert(values_get() == 0 && calls.n_reads == 105);
    cr_assert_eq(calls.n_direct_reads, has_direct() ? 105 : 0);
    cr_assert(values_put(1, 5 * MIB + 1) == 0 && values_get() == 0);
    backend_end();
}

static void begin_with_values(const char *direct)
{
    backend_choose("file", 128 * MIB);
    t.direct = direct;
    cr_assert(backend_begin(false) == 0 && values_put(100, 1001) == 0);
    calls.n_reads = 0;
}

static void keep_first_block(const char *path)
{
    if (strstr(path, ".values") != NULL) cr_assert_eq(truncate(path, 4096), 0);
}

Test(file, direct_reads_of_a_batch_are_submitted_together)
{
    unsigned long context = 0;
    bool has_aio = syscall(SYS_io_setup, 1, &context) == 0;

    begin_with_values("true");
    cr_assert_eq(values_get_batch(), 0);
    cr_assert_eq(calls.n_reads, has_direct() && has_aio ? 0 : 100);
    cr_assert(values_put(1, 0) == 0 && values_put(9, 100 * KIB + 1) == 0 && values_put(1, 2 * MIB) == 0);
    cr_assert_eq(values_get_batch(), 0);
    values_drop(100, 11);
    files_each(keep_first_block);
    cr_assert_eq(values_get_batch(), 96);
    backend_end();
}

Test(file, direct_reads_work_without_aio)
{
    struct sock_filter deny[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
                                 BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_setup, 0, 1),
                                 BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
                                 BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
    const struct sock_fprog program = {4, deny};

    if (getenv("LOOM_EMULATED") != NULL) cr_skip_test("qemu-user cannot install a seccomp filter");
    cr_assert(prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) == 0 &&
              prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0);
    begin_with_values("true");
    cr_assert(values_get_batch() == 0 && calls.n_reads == 100);
    cr_assert_eq(t.ops->parallel_reads(t.instance->self) == 1, has_direct());
    backend_end();
}

static bool has_nowait(void)
{
    int fd = open(scratch_text("probe", "x"), O_RDONLY);
    char byte;
    bool has = preadv2(fd, &(struct iovec){&byte, 1}, 1, 0, RWF_NOWAIT) == 1;

    return close(fd) == 0 && has;
}

static bool try_get_value(uint32_t i)
{
    char value[1001];
    const struct loom_storage_io io = {sizeof io, .location = t.values[i].place, .value = value,
                                       .value_bytes = sizeof value};

    return t.ops->try_get(t.instance->self, &io);
}

Test(file, buffered_values_are_written_back_and_read_without_waiting)
{
    begin_with_values("false");
    cr_assert_geq(calls.written_back_bytes, 100 * 1001);
    cr_assert(try_get_value(4) == has_nowait() && values_get_batch() == 0);
    files_each(keep_first_block);
    cr_assert_not(try_get_value(4));
    backend_end();
}

Test(file, try_get_makes_no_direct_read)
{
    backend_choose("file", 128 * MIB);
    t.direct = "true";
    cr_assert(backend_begin(false) == 0 && values_put(1, 4096) == 0);
    static alignas(4096) char value[4096];
    const struct loom_storage_io io = {sizeof io, .location = t.values[0].place, .value = value,
                                       .value_bytes = sizeof value};

    cr_assert_eq(t.ops->try_get(t.instance->self, &io), !has_direct() && has_nowait());
    backend_end();
}

Test(file, a_file_system_without_direct_will_do)
{
    backend_choose("file", 8 * MIB);
    t.direct = "true";
    calls.has_no_direct = true;
    cr_assert(backend_begin(false) == 0 && values_put(100, 3000) == 0 && values_get() == 0);
    cr_assert(calls.n_direct_reads == 0 && metric_of("errors") == 0);
    backend_end();
}

Test(file, short_reads_and_writes_are_continued)
{
    backend_choose("file", 8 * MIB);
    calls = (struct calls){.fail_to = UINT64_MAX, .fault = CALL_IS_SHORT};
    backend_begin_warm();
    cr_assert(values_put(100, 3000) == 0 && backend_save() == 0);
    backend_end();
    cr_assert(backend_begin(true) == 0 && t.n_found == 100 && values_get() == 0);
    backend_end();
}

Test(file, nothing_is_copied_while_the_oldest_leave)
{
    backend_choose("file", 8 * MIB);
    cr_assert_eq(backend_begin(false), 0);
    for (int i = 0; i < 100; i++) {
        if (t.n_values >= 2600) values_drop(0, 100);
        cr_assert(values_put(100, 2000) == 0 && !t.ops->tick(t.instance->self));
    }
    cr_assert_eq(metric_of("compacted_bytes"), 0);
    cr_assert_lt(metric_of("written_bytes"), 100 * 100 * 2000 / 100 * 110);
    values_drop(0, t.n_values);
    cr_assert_leq(metric_of("segments"), 1);
    backend_end();
}

/* make_holes - until put() compacts. */
static void make_holes(uint32_t n, uint32_t bytes)
{
    while (metric_of("compacted_bytes") == 0) cr_assert_eq(values_put(n, bytes), 0);
    values_drop(0, 0);
}

Test(file, tick_compacts_ahead_and_ends)
{
    backend_choose("file", 8 * MIB);
    cr_assert_eq(backend_begin(false), 0);
    make_holes(32, 2000);
    uint64_t before = metric_of("disk_bytes");

    for (int n = 0; t.ops->tick(t.instance->self); n++) cr_assert_lt(n, 100);
    values_drop(0, 0);
    cr_assert(metric_of("disk_bytes") < before && values_get() == 0);
    backend_end();
}

Test(file, values_beyond_the_window_are_moved_too)
{
    backend_choose("file", 64 * MIB);
    cr_assert_eq(backend_begin(false), 0);
    make_holes(1, 300 * KIB);
    cr_assert_eq(values_get(), 0);
    backend_end();
}

Test(file, a_compaction_that_fails_loses_nothing_and_goes_on)
{
    backend_choose("file", 2 * MIB);
    cr_assert_eq(backend_begin(false), 0);
    make_holes(8, 2000);
    for (uint64_t k = 0; k < 120; k++) {
        calls = (struct calls){.fail_from = 1 + k % 30, .fail_to = 1 + k % 30 + k / 60, .fault = k % 4 ? EIO : ENOSPC};
        values_put(8, 2000);
        calls = (struct calls){0};
        cr_assert(values_get() == 0 && files_bytes() <= 2 * MIB, "%lu", k);
        for (int i = 0; i < 100; i++) t.ops->tick(t.instance->self), values_drop(0, 0);
        cr_assert_eq(values_put(8, 2000), 0, "%lu", k);
    }
    cr_assert_gt(metric_of("errors"), 20);
    backend_end();
}

Test(file, a_warm_start_reads_no_value_and_memory_has_bits)
{
    backend_choose("file", 64 * MIB);
    backend_begin_warm();
    int64_t empty_bytes = t.instance->used_bytes;

    for (int i = 0; i < 80; i++) cr_assert_eq(values_put(250, 500), 0);
    cr_assert_lt(t.instance->used_bytes - empty_bytes, t.n_values / 2);
    cr_assert_eq(backend_save(), 0);
    backend_end();
    calls = (struct calls){0};
    t.env.capacity_bytes = 8 * MIB; /* less than it holds */
    cr_assert(backend_begin(true) == 0 && t.n_found == t.n_values);
    cr_assert_lt(calls.read_bytes, t.n_values * 64u);
    cr_assert_eq(values_get(), 0);
    backend_end();
}

Test(file, any_damage_of_the_manifest_is_found)
{
    size_t bytes;

    backend_choose("file", 8 * MIB);
    backend_begin_warm();
    cr_assert(values_put(100, 3000) == 0 && backend_save() == 0);
    backend_end();
    char *text = scratch_read(scratch_path("values/loom.manifest-2"), &bytes);

    cr_assert_eq(memcmp(text, "loomfile\2\0\0\0\3\0\0\0", 16), 0, "another format needs another version");
    cr_assert_eq(bytes, 16 + 3 * 40 + 6 + 6 + 2);
    for (size_t i = 0; i < bytes; i++) {
        text[i] ^= 1;
        scratch_write("values/loom.manifest-2", text, bytes);
        cr_assert_eq(backend_begin(true), LOOM_E_CORRUPT, "byte %zu", i);
        text[i] ^= 1;
        scratch_write("values/loom.manifest-2", text, i);
        cr_assert_eq(backend_begin(true), LOOM_E_CORRUPT, "%zu bytes", i);
    }
    scratch_write("values/loom.manifest-2", text, bytes);
    cr_assert(backend_begin(true) == 0 && t.n_found == 100);
    backend_end();
    cr_assert_eq(truncate(scratch_path("values/loom-0000000000000002.values"), 4096), 0);
    cr_assert_eq(backend_begin(true), LOOM_E_CORRUPT);
}
