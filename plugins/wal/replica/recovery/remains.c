/* remains.c - see remains.h. */
#include "plugins/wal/replica/recovery/remains.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/wal/journal/segment.h"
#include "plugins/wal/journal/snapshot.h"

#define START "snapshot-"
#define MANIFEST ".manifest"
#define PATH_BYTES 4096
#define NAME_BYTES 64
#define NAMES_MAX 512u       /* moved in one reading of the folder */
#define QUARANTINE_NAMES 100 /* of the same file, set aside again and again */

static int remains_error(struct error *error, const char *path, const char *what, int rc)
{
    return error_set(error, LOOM_E_IO, "%s: cannot be %s: %s", path, what, strerror(-rc));
}

/* ---- may it be started? ---------------------------------------------------------------------- */

void remains_pass_over(void *why, const char *sentence)
{
    LOG_WARN("replica", "snapshot passed over: %s", sentence);
    if (((struct error *)why)->text[0] == '\0') error_set(why, LOOM_E_CORRUPT, "%s", sentence);
}

/* Also what an interrupted restore left, whose names end differently. */
static int note_first(void *arg, const char *name)
{
    char *first = arg;

    if (strncmp(name, START, strlen(START)) != 0) return 0;
    if (first[0] == '\0' || strcmp(name, first) < 0) snprintf(first, NAME_BYTES, "%s", name);
    return 0;
}

/* log_is_whole - does the oldest segment hold the very first entry? */
static int log_is_whole(struct disk *disk, const char *dir, bool *ret, struct error *error)
{
    struct segment segment = {0};
    uint64_t *numbers = NULL;
    size_t n = 0;
    int rc = segment_list(disk, dir, &numbers, &n, error);

    if (rc != 0) return rc;
    if (n > 0) rc = segment_look(disk, dir, numbers[0], &segment, error);
    *ret = n > 0 && rc == 0 && segment.first == 0;
    mem_free(MEM_BUFFER, numbers);
    return rc;
}

int remains_check(struct disk *disk, const char *dir, const struct error *why, struct error *error)
{
    char first[NAME_BYTES] = "", what[320];
    bool whole;
    int rc = disk->ops->list(disk, dir, note_first, first);

    if (rc < 0) return remains_error(error, dir, "listed", rc);
    if (first[0] == '\0') return 0;
    rc = log_is_whole(disk, dir, &whole, error);
    if (rc != 0 || whole) return rc;
    if (why->text[0] != '\0') snprintf(what, sizeof what, "%.319s", why->text);
    else snprintf(what, sizeof what, "%.200s/%s: the manifest of this file is missing", dir, first);
    return error_set(error, LOOM_E_CORRUPT,
                     "%s; no other snapshot can be used either, and the log does not begin with "
                     "the first entry: put the file back from a copy, or restore a backup into an "
                     "empty folder",
                     what);
}

/* ---- setting aside --------------------------------------------------------------------------- */

/* Names, gathered first: a folder is not changed while it is read. */
struct names {
    char (*at)[NAME_BYTES];
    size_t n;
    uint64_t newer_than, newest;
    bool manifests; /* or the files that those name */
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

static int move_aside(struct disk *disk, const char *dir, const char *name, struct error *error)
{
    char from[PATH_BYTES], to[PATH_BYTES];
    int fd = -EEXIST, rc;

    snprintf(from, sizeof from, "%s/%s", dir, name);
    for (int i = 0; i < QUARANTINE_NAMES && fd == -EEXIST; i++) {
        char more[8] = "";

        if (i > 0) snprintf(more, sizeof more, ".%d", i);
        snprintf(to, sizeof to, "%s/" SEGMENT_QUARANTINE "/%s%s", dir, name, more);
        fd = disk->ops->open(disk, to, DISK_CREATE); /* an unused name: ours now */
    }
    if (fd < 0) return remains_error(error, to, "made", fd);
    disk->ops->close(disk, fd);
    rc = disk->ops->rename(disk, from, to);
    if (rc != 0) disk->ops->unlink(disk, to);
    return rc == 0 ? 0 : remains_error(error, from, "moved to " SEGMENT_QUARANTINE, rc);
}

static int sync_both(struct disk *disk, const char *dir, const char *aside, struct error *error)
{
    int rc = disk->ops->sync_dir(disk, aside);

    if (rc == 0) rc = disk->ops->sync_dir(disk, dir);
    return rc == 0 ? 0 : remains_error(error, dir, "synced", rc);
}

static int move_all(struct disk *disk, const char *dir, struct names *names, uint32_t *ret_n,
                    struct error *error)
{
    char aside[PATH_BYTES];
    int rc = 0;

    snprintf(aside, sizeof aside, "%s/" SEGMENT_QUARANTINE, dir);
    do {
        names->n = 0;
        rc = disk->ops->list(disk, dir, collect_name, names);
        if (rc < 0) return remains_error(error, dir, "listed", rc);
        if (names->n == 0) return 0;
        rc = disk->ops->make_dir(disk, aside);
        if (rc != 0) return remains_error(error, aside, "made", rc);
        for (size_t i = 0; i < names->n && rc == 0; i++, ++*ret_n)
            rc = move_aside(disk, dir, names->at[i], error);
        if (rc == 0) rc = sync_both(disk, dir, aside, error);
    } while (rc == 0 && names->n == NAMES_MAX);
    return rc;
}

int remains_set_aside(struct disk *disk, const char *dir, uint64_t newer_than, uint32_t *ret_n,
                      uint64_t *ret_sequence, struct error *error)
{
    struct names names = {.newer_than = newer_than, .manifests = true};
    uint32_t n = 0;
    int rc;

    names.at = mem_alloc(MEM_OTHER, NAMES_MAX * sizeof *names.at);
    if (names.at == NULL)
        return error_set(error, LOOM_E_NOMEM, "%s: no memory to look through it", dir);
    rc = move_all(disk, dir, &names, &n, error);
    names.manifests = false;
    if (rc == 0) rc = move_all(disk, dir, &names, &n, error);
    mem_free(MEM_OTHER, names.at);
    *ret_n = n;
    if (names.newest > *ret_sequence) *ret_sequence = names.newest;
    return rc;
}
