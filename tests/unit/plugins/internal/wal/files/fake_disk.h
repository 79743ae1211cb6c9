/* This header provides an in-memory disk for the tests of snapshots and backups. It can fail or shorten the k-th call,
 * and it tracks which data is synced. It is single-threaded, and misuse ends the test. */
#ifndef TESTS_UNIT_PLUGINS_INTERNAL_WAL_FILES_FAKE_DISK_H
#define TESTS_UNIT_PLUGINS_INTERNAL_WAL_FILES_FAKE_DISK_H

#include "plugins/internal/common/disk.h"

#define FAKE_FILES_MAX 1200
#define FAKE_NAME_BYTES 120

struct fake_file {
    char name[FAKE_NAME_BYTES]; /* whole path; "": free */
    uint8_t *at;
    size_t bytes, capacity, unsynced_bytes;
    int n_open;
};
struct fake_disk {
    struct disk disk; /* first */
    struct fake_file files[FAKE_FILES_MAX];
    uint64_t n_calls;      /* every operation but close() */
    uint64_t fail_at;      /* this call fails, 0: none */
    bool fail_on;          /* and all after it */
    int fail_errno;        /* positive; 0: a read or write stops short instead, others succeed */
    bool failed;           /* it came to that */
    bool directory_synced; /* since the last rename of anything but a manifest */
    int n_early;           /* renames of what had not been synced, or to a manifest before directory_synced */
    size_t unsynced_max, unsynced_all_max; /* of one file, of all */
    size_t write_max;
};

struct fake_disk *fake_disk_new(void);
void fake_disk_free(struct fake_disk *fake);
/* fake_disk_file - NULL when there is none. */
struct fake_file *fake_disk_file(struct fake_disk *fake, const char *path);
/* fake_disk_put - make or replace one, synced. */
struct fake_file *fake_disk_put(struct fake_disk *fake, const char *path, const void *at, size_t bytes);
void fake_disk_remove(struct fake_disk *fake, const char *path);
/* fake_disk_count - files whose names contain part. */
int fake_disk_count(const struct fake_disk *fake, const char *part);
int fake_disk_open(const struct fake_disk *fake); /* descriptors */

#endif
