/* This file tests that the real disk implements disk.h and continues after short reads and writes. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "plugins/internal/common/disk.h"
#include "tests/kit/disk_sim.h"
#include "tests/kit/scratch.h"

TestSuite(disk, .init = scratch_open, .fini = scratch_close);

Test(disk, files)
{
    struct disk *disk = disk_real();
    char path[512], back[64];
    struct stat st;
    int fd, twin;

    snprintf(path, sizeof path, "%s", scratch_path("file"));
    cr_assert_eq(disk->ops->open(disk, path, DISK_READ), -ENOENT);
    cr_assert_eq(disk->ops->open(disk, path, DISK_WRITE), -ENOENT);
    fd = disk->ops->open(disk, path, DISK_CREATE);
    cr_assert_geq(fd, 0);
    cr_assert_eq(disk->ops->open(disk, path, DISK_CREATE), -EEXIST);
    cr_assert_eq(stat(path, &st), 0);
    cr_assert_eq(st.st_mode & 0777, 0600, "nobody else's business");
    cr_assert_eq(disk_write_all(disk, fd, 10, "hello", 5), 0);
    cr_assert_eq(disk->ops->size(disk, fd), 15);
    cr_assert_eq(disk_read_all(disk, fd, 8, back, sizeof back), 7);
    cr_assert_eq(memcmp(back, "\0\0hello", 7), 0);
    cr_assert_eq(disk->ops->resize(disk, fd, 600000), 0);
    cr_assert_eq(disk_fill(disk, fd, 12, 600000), 0);
    cr_assert_eq(disk_read_all(disk, fd, 10, back, 4), 4);
    cr_assert_eq(memcmp(back, "he\0\0", 4), 0);
    cr_assert_eq(disk->ops->sync(disk, fd), 0);

    cr_assert_neq(disk_identity(disk, fd), 0);
    snprintf(back, sizeof back, "copy");
    twin = disk->ops->open(disk, scratch_copy(path, back), DISK_READ);
    cr_assert_neq(disk_identity(disk, fd), disk_identity(disk, twin));
    cr_assert_lt(disk->ops->write(disk, twin, 0, "x", 1), 0);
    disk->ops->close(disk, twin);
    disk->ops->close(disk, fd);
    fd = disk->ops->open(disk, path, DISK_READ);
    cr_assert_eq(disk_read_all(disk, fd, 10, back, 2), 2);
    disk->ops->close(disk, fd);
}

/* After each failure, and a power cut, the file has the old bytes; or either, and we were told so. */
Test(disk, a_file_is_replaced_whole_or_not)
{
    struct disk_sim *sim = disk_sim_new();
    struct disk *disk = disk_sim_disk(sim);
    bool either = true;
    int n_failed = 0, n_either = 0;

    for (uint64_t k = 1; k < 10; k++) { /* it takes six calls */
        size_t bytes;
        int rc;

        cr_assert_eq(disk_replace(disk, "/dir", "file", "old", 3, NULL), 0);
        disk_sim_fail(sim, SIM_ANY, k, 1, -EIO);
        rc = disk_replace(disk, "/dir", "file", "newer", 5, &either);
        disk_sim_fail(sim, SIM_ANY, 1, 0, 0);
        cr_assert_not_null(disk_sim_data(sim, "/dir/file", &bytes));
        cr_assert_eq(either, rc != 0 && bytes == 5, "call %lu", k);
        disk_sim_cut(sim, 0);
        disk_sim_reboot(sim, k);
        const char *at = disk_sim_data(sim, "/dir/file", &bytes);

        cr_assert_not_null(at);
        if (rc != 0 && !either) cr_assert(bytes == 3 && memcmp(at, "old", 3) == 0, "call %lu", k);
        if (rc == 0) cr_assert(!either && bytes == 5 && memcmp(at, "newer", 5) == 0);
        n_failed += rc != 0;
        n_either += either;
    }
    cr_assert_geq(n_failed, 4);
    cr_assert_eq(n_either, 1);
    disk_sim_free(sim);
}

static int count(void *arg, const char *name)
{
    char *names = arg;

    strcat(names, name);
    return strcmp(name, "stop") == 0 ? 7 : 0;
}

Test(disk, directories)
{
    struct disk *disk = disk_real();
    char dir[512], inside[600], moved[600], names[256] = "";
    int fd;

    snprintf(dir, sizeof dir, "%s", scratch_path("folder"));
    snprintf(inside, sizeof inside, "%s/one", dir);
    snprintf(moved, sizeof moved, "%s/stop", dir);
    cr_assert_eq(disk->ops->list(disk, dir, count, names), -ENOENT);
    cr_assert_eq(disk->ops->make_dir(disk, dir), 0);
    cr_assert_eq(disk->ops->make_dir(disk, dir), 0);
    disk->ops->close(disk, disk->ops->open(disk, inside, DISK_CREATE));
    cr_assert_eq(disk->ops->list(disk, dir, count, names), 0);
    cr_assert_str_eq(names, "one");
    cr_assert_eq(disk->ops->rename(disk, inside, moved), 0);
    cr_assert_eq(disk->ops->list(disk, dir, count, names), 7);
    cr_assert_eq(disk->ops->sync_dir(disk, dir), 0);
    cr_assert_eq(disk->ops->unlink(disk, moved), 0);
    cr_assert_eq(disk->ops->unlink(disk, moved), -ENOENT);
    cr_assert_gt(disk->ops->free_bytes(disk, dir), 0);
    cr_assert_eq(disk->ops->sync_dir(disk, inside), -ENOENT);
    cr_assert_eq(disk->ops->open(disk, inside, DISK_DIRECTORY), -ENOENT);
    fd = disk->ops->open(disk, dir, DISK_DIRECTORY);
    cr_assert_geq(fd, 0);
    cr_assert_eq(disk->ops->sync_dir_fd(disk, fd), 0);
    disk->ops->close(disk, fd);
}

Test(disk, one_holder_of_a_directory)
{
    int fd = disk_lock(scratch_dir(), NULL), status;
    pid_t child;

    cr_assert_geq(fd, 0);
    child = fork();
    if (child == 0) {
        int pid = 0, rc = disk_lock(scratch_dir(), &pid);
        _exit(rc == -EWOULDBLOCK && pid == getppid() ? 0 : 1);
    }
    cr_assert_eq(waitpid(child, &status, 0), child);
    cr_assert_eq(status, 0);
    disk_unlock(fd);
    fd = disk_lock(scratch_dir(), NULL);
    cr_assert_geq(fd, 0);
    disk_unlock(fd);
    cr_assert_eq(disk_lock(scratch_path("nowhere"), NULL), -ENOENT);
}

Test(disk, short_and_interrupted_calls_are_continued)
{
    struct disk_sim *sim = disk_sim_new();
    struct disk *disk = disk_sim_disk(sim);
    int fd = disk->ops->open(disk, "/f", DISK_CREATE);
    char text[100], back[100];

    memset(text, 'x', sizeof text);
    disk_sim_fail(sim, SIM_WRITE, 1, 3, SIM_SHORT);
    cr_assert_eq(disk_write_all(disk, fd, 0, text, sizeof text), 0);
    cr_assert_gt(disk_sim_calls(sim, SIM_WRITE), 3);
    disk_sim_fail(sim, SIM_WRITE, 1, 2, -EINTR);
    cr_assert_eq(disk_write_all(disk, fd, 0, text, sizeof text), 0);
    disk_sim_fail(sim, SIM_WRITE, 1, 1, -ENOSPC);
    cr_assert_eq(disk_write_all(disk, fd, 0, text, sizeof text), -ENOSPC);
    disk_sim_fail(sim, SIM_READ, 1, 2, -EINTR);
    cr_assert_eq(disk_read_all(disk, fd, 0, back, sizeof back), 100);
    disk_sim_fail(sim, SIM_READ, 1, 2, SIM_SHORT);
    cr_assert_eq(disk_read_all(disk, fd, 50, back, sizeof back), 50);
    disk_sim_fail(sim, SIM_READ, 1, 1, -EIO);
    cr_assert_eq(disk_read_all(disk, fd, 0, back, sizeof back), -EIO);
    disk_sim_free(sim);
}

/* The stand-in itself: what a power cut takes. */
Test(disk, a_power_cut_takes_what_was_not_synced)
{
    unsigned kept = 0, lost = 0, named = 0;

    for (uint64_t seed = 0; seed < 40; seed++) {
        struct disk_sim *sim = disk_sim_new();
        struct disk *disk = disk_sim_disk(sim);
        int fd = disk->ops->open(disk, "/d/safe", DISK_CREATE);
        char text[2048], *data;
        size_t bytes = 0;

        memset(text, 'a', sizeof text);
        cr_assert_eq(disk_write_all(disk, fd, 0, text, sizeof text), 0);
        cr_assert_eq(disk->ops->sync(disk, fd), 0);
        cr_assert_eq(disk->ops->sync_dir(disk, "/d"), 0);
        memset(text, 'b', sizeof text);
        cr_assert_eq(disk_write_all(disk, fd, 512, text, 512), 0);
        cr_assert_geq(disk->ops->open(disk, "/d/late", DISK_CREATE), 0);
        disk_sim_cut(sim, 1);
        cr_assert_eq(disk->ops->sync(disk, fd), -EIO);
        cr_assert_eq(disk->ops->open(disk, "/d/safe", DISK_READ), -EIO);
        disk_sim_reboot(sim, seed);
        data = disk_sim_data(sim, "/d/safe", &bytes);
        cr_assert_eq(bytes, 2048);
        cr_assert(data[0] == 'a' && data[1024] == 'a');
        cr_assert(data[512] == data[1023]);
        *(data[512] == 'b' ? &kept : &lost) += 1;
        named += disk_sim_find(sim, "/d/late", 0) != NULL;
        disk_sim_free(sim);
    }
    cr_assert(kept > 5 && lost > 5, "%u kept, %u lost", kept, lost);
    cr_assert(named > 5 && named < 35, "%u", named);
}
