/* This file checks for snapshot files that cannot be used and quarantines them
 * (unusable_snapshots.h). */
#include "plugins/internal/wal/recovery/unusable_snapshots.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/segment.h"
#include "plugins/internal/wal/files/snapshot.h"

#define START "snapshot-"
#define MANIFEST ".manifest"
#define PATH_BYTES 4096
#define NAME_BYTES 64
#define NAMES_MAX 512u /* Maximum number of files moved per directory listing. */
/* Maximum number of quarantined files with the same original name. */
#define QUARANTINE_NAMES 100

static int io_error(struct error *error, const char *path, const char *action, int rc)
{
    return error_set(error, LOOM_E_IO, "cannot %s %s: %s", action, path, strerror(-rc));
}

/* ---- startup check --------------------------------------------------------------------------- */

void unusable_snapshots_skip(void *why, const char *reason)
{
    LOG_WARN("wal", "invalid snapshot skipped: %s", reason);
    if (((struct error *)why)->text[0] == '\0') error_set(why, LOOM_E_CORRUPT, "%s", reason);
}

/* find_first_name() is a directory listing callback that keeps the smallest name of any snapshot
 * file. It matches only the prefix, so it also finds the files of an interrupted restore, which
 * have other suffixes. */
static int find_first_name(void *arg, const char *name)
{
    char *first = arg;

    if (strncmp(name, START, strlen(START)) != 0) return 0;
    if (first[0] == '\0' || strcmp(name, first) < 0) snprintf(first, NAME_BYTES, "%s", name);
    return 0;
}

/* wal_is_complete() sets *ret to true if the oldest WAL segment starts at the very first entry. */
static int wal_is_complete(struct disk *disk, const char *dir, bool *ret, struct error *error)
{
    struct segment segment = {0};
    uint64_t *numbers = NULL;
    size_t n = 0;
    int rc = segment_list(disk, dir, &numbers, &n, error);

    if (rc != 0) return rc;
    if (n > 0) rc = segment_read_header(disk, dir, numbers[0], &segment, error);
    *ret = n > 0 && rc == 0 && segment.first == 0;
    mem_free(MEM_LOG, numbers);
    return rc;
}

int unusable_snapshots_check(struct disk *disk, const char *dir, const struct error *why,
                             struct error *error)
{
    char first[NAME_BYTES] = "", problem[320];
    bool complete;
    int rc = disk->ops->list(disk, dir, find_first_name, first);

    if (rc < 0) return io_error(error, dir, "list directory", rc);
    if (first[0] == '\0') return 0;
    rc = wal_is_complete(disk, dir, &complete, error);
    if (rc != 0 || complete) return rc;
    if (why->text[0] != '\0') snprintf(problem, sizeof problem, "%.319s", why->text);
    else snprintf(problem, sizeof problem, "snapshot file %.200s/%s has no manifest", dir, first);
    return error_set(
        error, LOOM_E_CORRUPT,
        "cannot recover: %s. No other snapshot is usable, and the WAL does not start at the first "
        "entry. Restore the file from a copy, or restore a backup into an empty directory",
        problem);
}

/* ---- quarantine ------------------------------------------------------------------------------ */

/* The names of the files to move. They are collected first, because a directory must not change
 * while it is listed. */
struct names {
    char (*at)[NAME_BYTES];
    size_t n;
    uint64_t newer_than, newest;
    bool manifests; /* True to collect manifests, false to collect the data files. */
};

static int collect_name(void *arg, const char *name)
{
    struct names *names = arg;
    uint64_t sequence;
    bool manifest;

    if (strncmp(name, START, strlen(START)) != 0) return 0;
    sequence = strtoull(name + strlen(START), NULL, 10);
    if (sequence <= names->newer_than || !snapshot_is_of(name, sequence)) return 0;
    manifest = strcmp(name + strlen(name) - strlen(MANIFEST), MANIFEST) == 0;
    if (manifest != names->manifests) return 0;
    if (sequence > names->newest) names->newest = sequence;
    snprintf(names->at[names->n++], NAME_BYTES, "%s", name);
    return names->n == NAMES_MAX;
}

static int move_to_quarantine(struct disk *disk, const char *dir, const char *name,
                              struct error *error)
{
    char from[PATH_BYTES], to[PATH_BYTES];
    int fd = -EEXIST, rc;

    snprintf(from, sizeof from, "%s/%s", dir, name);
    for (int i = 0; i < QUARANTINE_NAMES && fd == -EEXIST; i++) {
        char more[8] = "";

        if (i > 0) snprintf(more, sizeof more, ".%d", i);
        snprintf(to, sizeof to, "%s/" SEGMENT_QUARANTINE "/%s%s", dir, name, more);
        /* Creating the file reserves an unused name. */
        fd = disk->ops->open(disk, to, DISK_CREATE);
    }
    if (fd < 0) return io_error(error, to, "create", fd);
    disk->ops->close(disk, fd);
    rc = disk->ops->rename(disk, from, to);
    if (rc != 0) disk->ops->unlink(disk, to);
    return rc == 0 ? 0 : io_error(error, from, "quarantine", rc);
}

static int sync_both(struct disk *disk, const char *dir, const char *quarantine_dir,
                     struct error *error)
{
    int rc = disk->ops->sync_dir(disk, quarantine_dir);

    if (rc == 0) rc = disk->ops->sync_dir(disk, dir);
    return rc == 0 ? 0 : io_error(error, dir, "sync directory", rc);
}

static int move_all(struct disk *disk, const char *dir, struct names *names, uint32_t *ret_n,
                    struct error *error)
{
    char quarantine_dir[PATH_BYTES];
    int rc = 0;

    snprintf(quarantine_dir, sizeof quarantine_dir, "%s/" SEGMENT_QUARANTINE, dir);
    do {
        names->n = 0;
        rc = disk->ops->list(disk, dir, collect_name, names);
        if (rc < 0) return io_error(error, dir, "list directory", rc);
        if (names->n == 0) return 0;
        rc = disk->ops->make_dir(disk, quarantine_dir);
        if (rc != 0) return io_error(error, quarantine_dir, "create", rc);
        for (size_t i = 0; i < names->n && rc == 0; i++, ++*ret_n)
            rc = move_to_quarantine(disk, dir, names->at[i], error);
        if (rc == 0) rc = sync_both(disk, dir, quarantine_dir, error);
    } while (rc == 0 && names->n == NAMES_MAX);
    return rc;
}

int unusable_snapshots_quarantine(struct disk *disk, const char *dir, uint64_t newer_than,
                                  uint32_t *ret_n, uint64_t *ret_sequence, struct error *error)
{
    struct names names = {.newer_than = newer_than, .manifests = true};
    uint32_t n = 0;
    int rc;

    names.at = mem_alloc(MEM_OTHER, NAMES_MAX * sizeof *names.at);
    if (names.at == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot list directory %s: out of memory", dir);
    rc = move_all(disk, dir, &names, &n, error);
    names.manifests = false;
    if (rc == 0) rc = move_all(disk, dir, &names, &n, error);
    mem_free(MEM_OTHER, names.at);
    *ret_n = n;
    if (names.newest > *ret_sequence) *ret_sequence = names.newest;
    return rc;
}
