/* This file tests that a node changes no directory that has taken the path of its own. */
#include <criterion/criterion.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "plugins/internal/disk/disk_bounded.h"
#include "plugins/internal/disk/disk_owned.h"
#include "tests/kit/scratch.h"

TestSuite(disk_owned, .init = scratch_open, .fini = scratch_close);

static void move(const char *from, const char *to)
{
    char path[PATH_MAX];

    snprintf(path, sizeof path, "%s", scratch_path(from));
    cr_assert_eq(rename(path, scratch_path(to)), 0);
}

Test(disk_owned, only_the_claimed_directory_is_changed)
{
    struct disk *disk = disk_owned();
    char dir[PATH_MAX], file[PATH_MAX], text[8] = "";

    snprintf(dir, sizeof dir, "%s", scratch_path("data"));
    snprintf(file, sizeof file, "%s", scratch_path("data/file"));
    cr_assert_eq(disk_owned_claim(dir), -ENOENT);
    cr_assert(mkdir(dir, 0700) == 0 && disk_owned_claim(dir) == 0);
    cr_assert_eq(disk_replace(disk, dir, "file", "own", 3, NULL), 0);

    move("data", "away");
    cr_assert_eq(mkdir(dir, 0700), 0);
    scratch_write("data/file", "other", 5);
    cr_assert_eq(disk_replace(disk, dir, "file", "own", 3, NULL), -ENOENT);
    cr_assert_eq(disk->ops->open(disk, file, DISK_WRITE), -ENOENT);
    cr_assert_eq(disk->ops->open(disk, dir, DISK_SCRATCH), -ENOENT);
    cr_assert_eq(disk->ops->rename(disk, file, scratch_path("data/new")), -ENOENT);
    cr_assert_eq(disk->ops->unlink(disk, file), -ENOENT);
    cr_assert_eq(disk->ops->make_dir(disk, scratch_path("data/new")), -ENOENT);
    cr_assert_eq(disk_read_file(disk, dir, "file", text, sizeof text), 5);
    cr_assert_eq(disk->ops->make_dir(disk, scratch_path("database")), 0);

    cr_assert_eq(symlink(file, scratch_path("link")), 0);
    cr_assert(disk_owned_is_foreign(scratch_path("link")));
    cr_assert(disk_owned_is_foreign(scratch_path("away/../data/new")));
    cr_assert(!disk_owned_is_foreign(scratch_path("data/../away/file")));
    cr_assert_eq(disk_bounded_save(dir, STATE_FILE_USERS, slice_of(NULL, 0), 60000), -ESTALE);

    move("data", "other");
    cr_assert_eq(disk_bounded_save(dir, STATE_FILE_USERS, slice_of(NULL, 0), 60000), -ENOENT);
    move("away", "data");
    cr_assert_eq(disk->ops->unlink(disk, file), 0);
    cr_assert_eq(disk_bounded_save(dir, STATE_FILE_USERS, slice_of(NULL, 0), 60000), 0);
}
