/* This file tests the read-only view of an archive as a directory, at every offset. */
#include <criterion/criterion.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/kit/scratch.h"
#include "tools/loomctl/backup/archive.h"
#include "tools/loomctl/backup/archive_disk.h"

TestSuite(archive_disk, .init = scratch_open, .fini = scratch_close);

#define MEMBERS 6
static const size_t sizes[MEMBERS] = {0, 1, 1000, ARCHIVE_CHUNK_BYTES, ARCHIVE_CHUNK_BYTES + 1, 900000};
static char *members[MEMBERS];

static void name_of(size_t i, char ret[32]) { snprintf(ret, 32, "member-%zu.snap", i); }

static int put(void *arg, const void *at, size_t bytes, struct error *error)
{
    (void)error;
    return fwrite(at, 1, bytes, arg) == bytes ? 0 : LOOM_E_IO;
}

/* In pieces of different lengths, as whoever writes likes. */
static const char *make(uint64_t *ret_bytes)
{
    const char *path = scratch_path("archive");
    FILE *file = fopen(path, "w");
    struct archive_writer writer;
    struct archive_totals totals;
    uint64_t all = 0;
    char name[32];

    for (size_t i = 0; i < MEMBERS; i++) all += sizes[i];
    cr_assert_eq(archive_begin(&writer, &(struct archive_sink){put, file}, MEMBERS, all, NULL), 0);
    for (size_t i = 0; i < MEMBERS; i++) {
        members[i] = malloc(sizes[i] + 1);
        for (size_t k = 0; k < sizes[i]; k++) members[i][k] = (char)rand();
        name_of(i, name);
        cr_assert_eq(archive_member(&writer, name, sizes[i], NULL), 0);
        for (size_t at = 0, n; at < sizes[i]; at += n) {
            n = 1 + (size_t)rand() % 400000;
            if (n > sizes[i] - at) n = sizes[i] - at;
            cr_assert_eq(archive_data(&writer, members[i] + at, n, NULL), 0);
        }
    }
    cr_assert_eq(archive_end(&writer, &totals, NULL), 0);
    fclose(file);
    *ret_bytes = totals.stream_bytes;
    return path;
}

static int see(void *arg, const char *name)
{
    size_t *n = arg;
    char expected[32];

    name_of((*n)++, expected);
    cr_assert_str_eq(name, expected);
    return 0;
}

Test(archive_disk, same_bytes)
{
    static char into[1 << 20];
    struct archive_disk *archive;
    struct error error = {0};
    uint64_t bytes;
    int fd = open(make(&bytes), O_RDONLY);
    struct disk *disk;
    size_t n = 0;
    char name[64] = "somewhere/else/";

    cr_assert_eq(archive_disk_open(fd, "it", &archive, &error), 0, "%s", error.text);
    disk = archive_disk_of(archive);
    cr_assert_eq(disk->ops->list(disk, "anywhere", see, &n), 0);
    cr_assert_eq(n, MEMBERS);
    for (size_t i = 0; i < MEMBERS; i++) {
        int file;
        name_of(i, name + strlen("somewhere/else/"));
        file = disk->ops->open(disk, name, DISK_READ);
        cr_assert_geq(file, 0);
        cr_assert_eq(disk->ops->size(disk, file), (int64_t)sizes[i]);
        for (int k = 0; k < 300; k++) {
            uint64_t at = k == 0 ? 0 : (uint64_t)rand() % (sizes[i] + 2);
            size_t want = k == 0 ? sizes[i] + 9 : (size_t)rand() % (sizes[i] + 2);
            size_t there = at >= sizes[i] ? 0 : sizes[i] - at < want ? sizes[i] - at : want;
            cr_assert_eq(disk_read_all(disk, file, at, into, want), (ssize_t)there);
            cr_assert_eq(memcmp(into, members[i] + at, there), 0);
        }
        disk->ops->close(disk, file);
    }
    cr_assert_eq(disk->ops->open(disk, "member-9.snap", DISK_READ), -ENOENT);
    cr_assert_eq(disk->ops->open(disk, "member-1.snap", DISK_WRITE), -EROFS);
    cr_assert_eq(disk->ops->open(disk, "new.snap", DISK_CREATE), -EROFS);
    cr_assert_eq(disk->ops->unlink(disk, "member-1.snap"), -EROFS);
    cr_assert_eq(disk->ops->rename(disk, "member-1.snap", "x.snap"), -EROFS);
    cr_assert_eq(disk->ops->write(disk, 1, 0, "x", 1), -EROFS);
    archive_disk_close(archive);
    close(fd);
}

/* Wherever it is cut off, or a head is changed: a sentence, or an index that reads within bounds. */
Test(archive_disk, SLOW_cut_off_and_damaged)
{
    struct archive_disk *archive;
    struct error error;
    uint64_t bytes, n_refused = 0;
    const char *path = make(&bytes);
    char byte;

    for (uint64_t at = 0; at < bytes - 20; at += at < 200 || at > bytes - 200 ? 1 : 9973) {
        int fd = open(scratch_copy(path, "cut"), O_RDWR);
        cr_assert_eq(ftruncate(fd, (off_t)at), 0);
        error = (struct error){0};
        if (archive_disk_open(fd, "it", &archive, &error) == 0) archive_disk_close(archive);
        else cr_assert(error.code == LOOM_E_CORRUPT && strstr(error.text, "it: offset") != NULL);
        n_refused += error.code != 0;
        close(fd);
    }
    cr_assert_gt(n_refused, 300);
    for (uint64_t at = 0; at < 3000; at += at < 200 ? 1 : 97) {
        int fd = open(scratch_copy(path, "bad"), O_RDWR);
        cr_assert_eq(pread(fd, &byte, 1, (off_t)at), 1);
        byte ^= (char)0x81;
        cr_assert_eq(pwrite(fd, &byte, 1, (off_t)at), 1);
        if (archive_disk_open(fd, "it", &archive, &error) == 0) archive_disk_close(archive);
        close(fd);
    }
}
