/* This file tests backup verification, including archives with correct checksums and invalid contents. */
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/kit/archive_kit.h"
#include "tests/kit/scratch.h"
#include "tools/loomctl/backup/archive.h"
#include "tools/loomctl/backup/backup_check.h"

TestSuite(backup_check, .init = scratch_open, .fini = scratch_close);

#define GROUPS 3

static void make_snapshot(const char *dir, uint64_t sequence)
{
    struct snapshot_group groups[GROUPS];
    struct snapshot_cut cut = {
        .sequence = sequence, .position = 5, .timestamp_ms = 1, .n_groups = GROUPS, .groups = groups};
    struct snapshot_writer *writer;
    struct snapshot_totals totals;
    struct error error;
    char record[2000];

    for (uint16_t i = 0; i < GROUPS; i++)
        groups[i] = (struct snapshot_group){.group = i, .index = 1, .term = 1, .current_term = 1};
    cr_assert_eq(snapshot_begin(disk_real(), dir, &cut, &writer, &error), 0, "%s", error.text);
    for (uint64_t i = 0; i < 300; i++) {
        for (size_t k = 0; k < sizeof record; k++) record[k] = (char)rand();
        cr_assert_eq(snapshot_add(writer, (uint16_t)(i % GROUPS), slice_of(record, sizeof record), 1, &error), 0);
    }
    cr_assert_eq(snapshot_commit(writer, &totals, &error), 0, "%s", error.text);
}

static const char *new_directory(void)
{
    const char *dir = scratch_path("data");

    cr_assert_eq(mkdir(dir, 0700), 0);
    return dir;
}

struct names {
    char at[32][80];
    uint32_t n;
    const char *without; /* a part of a name */
};

static int take_name(void *arg, const char *name)
{
    struct names *names = arg;

    if (names->without == NULL || strstr(name, names->without) == NULL) snprintf(names->at[names->n++], 80, "%s", name);
    return 0;
}

/* An archive of a directory as it is, its own checksums all right. */
static int make_backup(const char *dir, const char *without)
{
    static struct names names;
    struct archive_writer writer;
    struct archive_totals totals;
    struct archive_fd to = {.fd = open(scratch_path("backup"), O_RDWR | O_CREAT | O_TRUNC, 0600), .name = "it"};
    uint64_t sizes[32], all = 0;

    names = (struct names){.without = without};
    cr_assert_eq(disk_real()->ops->list(disk_real(), dir, take_name, &names), 0);
    for (uint32_t i = 0; i < names.n; i++) {
        char path[300];
        struct stat about;
        snprintf(path, sizeof path, "%s/%s", dir, names.at[i]);
        cr_assert_eq(stat(path, &about), 0);
        sizes[i] = (uint64_t)about.st_size;
        all += sizes[i];
    }
    cr_assert_eq(archive_begin(&writer, &(struct archive_sink){archive_fd_put, &to}, names.n, all, NULL), 0);
    for (uint32_t i = 0; i < names.n; i++) archive_add_file(&writer, dir, names.at[i], sizes[i]);
    cr_assert_eq(archive_end(&writer, &totals, NULL), 0);
    return to.fd;
}

static int check(int fd, struct error *error)
{
    struct snapshot_found found;
    int rc;

    *error = (struct error){0};
    rc = backup_check(fd, "it", &found, error);
    if (rc == 0) {
        cr_expect_eq(found.totals.n_records, 300);
        snapshot_found_free(&found);
    }
    close(fd);
    return rc;
}

Test(backup_check, sound)
{
    const char *dir = new_directory();
    struct error error;

    make_snapshot(dir, 4);
    cr_assert_eq(check(make_backup(dir, NULL), &error), 0, "%s", error.text);
}

Test(backup_check, a_block_is_damaged)
{
    const char *dir = new_directory();
    struct error error;
    char path[300], byte;

    make_snapshot(dir, 4);
    snprintf(path, sizeof path, "%s/snapshot-00000004-g001.snap", dir);
    for (off_t at = 10; at < 150000; at += 30011) {
        int fd = open(path, O_RDWR);
        cr_assert_eq(pread(fd, &byte, 1, at), 1);
        byte ^= 4;
        cr_assert_eq(pwrite(fd, &byte, 1, at), 1);
        cr_expect_eq(check(make_backup(dir, NULL), &error), LOOM_E_CORRUPT, "offset %ld", (long)at);
        cr_expect(strstr(error.text, "snapshot-00000004-g001.snap") != NULL, "%s", error.text);
        byte ^= 4;
        cr_assert_eq(pwrite(fd, &byte, 1, at), 1);
        close(fd);
    }
    cr_assert_eq(check(make_backup(dir, NULL), &error), 0, "%s", error.text);
}

Test(backup_check, not_one_snapshot)
{
    const char *dir = new_directory();
    struct error error;

    make_snapshot(dir, 4);
    cr_expect_eq(check(make_backup(dir, "-g002"), &error), LOOM_E_CORRUPT, "a group is missing");
    cr_expect_eq(check(make_backup(dir, ".manifest"), &error), LOOM_E_CORRUPT, "no manifest");
    cr_expect(strstr(error.text, "contains 0 snapshots") != NULL, "%s", error.text);
    make_snapshot(dir, 5);
    cr_expect_eq(check(make_backup(dir, NULL), &error), LOOM_E_CORRUPT, "two");
    cr_expect(strstr(error.text, "contains 2 snapshots") != NULL, "%s", error.text);
    cr_expect_eq(check(open(scratch_text("empty", ""), O_RDONLY), &error), LOOM_E_CORRUPT);
    cr_expect(strstr(error.text, "it") != NULL, "%s", error.text);
}
