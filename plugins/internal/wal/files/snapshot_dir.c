/* This file lists the snapshots in a data directory, and deletes snapshots and their leftover
 * files. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/snapshot_private.h"

/* Only this many of the newest manifests are examined. A node keeps far fewer. */
#define CANDIDATES_MAX 256u
#define NAMES_MAX 512u /* Maximum number of files deleted per directory scan. */

/* ---- finding --------------------------------------------------------------------------------- */

struct candidates {
    uint64_t sequence[CANDIDATES_MAX]; /* Sequence numbers, newest first. */
    size_t n;
};

void snapshot_name(enum snapshot_name kind, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_NAME_BYTES])
{
    bool of_group = kind == SNAPSHOT_NAME_PART || kind == SNAPSHOT_NAME_SNAP;
    const char *end = kind == SNAPSHOT_NAME_PART       ? ".part"
                      : kind == SNAPSHOT_NAME_SNAP     ? ".snap"
                      : kind == SNAPSHOT_NAME_MANIFEST ? ".manifest"
                                                       : ".manifest.part";

    if (of_group)
        snprintf(ret, SNAPSHOT_NAME_BYTES, "snapshot-%08" PRIu64 "-g%03u%s", sequence, group, end);
    else snprintf(ret, SNAPSHOT_NAME_BYTES, "snapshot-%08" PRIu64 "%s", sequence, end);
}

void snapshot_file_name(const struct snapshot_file *file, char ret[SNAPSHOT_FILE_NAME_BYTES])
{
    snapshot_name(SNAPSHOT_NAME_SNAP, file->sequence, file->group, ret);
}

/* strtoull() accepts more spellings than are valid. So the name is built again from the parsed
 * numbers and compared with the original. */
int snapshot_name_parse(const char *name, uint64_t *ret_sequence, uint16_t *ret_group)
{
    static const char start[] = "snapshot-";
    uint64_t sequence, group = 0;
    char again[SNAPSHOT_NAME_BYTES], *end;

    if (strncmp(name, start, strlen(start)) != 0) return 0;
    sequence = strtoull(name + strlen(start), &end, 10);
    if (end[0] == '-' && end[1] == 'g') group = strtoull(end + 2, NULL, 10);
    for (int kind = SNAPSHOT_NAME_PART; kind <= SNAPSHOT_NAME_MANIFEST_PART; kind++) {
        snapshot_name((enum snapshot_name)kind, sequence, (uint16_t)group, again);
        if (strcmp(again, name) != 0) continue;
        *ret_sequence = sequence;
        *ret_group = (uint16_t)group;
        return kind;
    }
    return 0;
}

bool snapshot_is_of(const char *name, uint64_t sequence)
{
    uint64_t parsed_sequence = 0;
    uint16_t group = 0;
    int kind = snapshot_name_parse(name, &parsed_sequence, &group);

    return (kind == SNAPSHOT_NAME_SNAP || kind == SNAPSHOT_NAME_MANIFEST) &&
           parsed_sequence == sequence;
}

void snapshot_path(const char *dir, enum snapshot_name kind, uint64_t sequence, uint16_t group,
                   char ret[SNAPSHOT_PATH_BYTES])
{
    char name[SNAPSHOT_NAME_BYTES];
    int n;

    snapshot_name(kind, sequence, group, name);
    n = snprintf(ret, SNAPSHOT_PATH_BYTES, "%s/%s", dir, name);
    if (n < 0 || (size_t)n >= SNAPSHOT_PATH_BYTES) ret[0] = '\0';
}

int snapshot_disk_failed(struct error *error, const char *path, uint64_t offset, const char *action,
                         int negative_errno)
{
    int code = LOOM_E_IO;

    if (negative_errno == -ENOSPC || negative_errno == -EDQUOT) code = LOOM_E_NOSPACE;
    if (negative_errno == -ENOMEM) code = LOOM_E_NOMEM;
    return error_set(error, code, "snapshot I/O failed: %s: offset %" PRIu64 ": cannot %s: %s%s",
                     path, offset, action, strerror(-negative_errno),
                     code == LOOM_E_NOSPACE ? ". Free some space on this disk" : "");
}

static int candidate(void *arg, const char *name)
{
    struct candidates *c = arg;
    uint64_t sequence;
    uint16_t group;
    size_t i;

    if (snapshot_name_parse(name, &sequence, &group) != SNAPSHOT_NAME_MANIFEST) return 0;
    for (i = 0; i < c->n && c->sequence[i] > sequence; i++) continue;
    if (i == CANDIDATES_MAX) return 0;
    if (c->n == CANDIDATES_MAX) c->n--; /* Drop the oldest candidate. */
    memmove(&c->sequence[i + 1], &c->sequence[i], (c->n - i) * sizeof c->sequence[0]);
    c->sequence[i] = sequence;
    c->n++;
    return 0;
}

/* manifest_take() reads and parses the open manifest fd. */
static int manifest_take(struct disk *disk, int fd, const char *path, uint64_t sequence,
                         struct snapshot_found *ret, struct error *error)
{
    int64_t size = disk->ops->size(disk, fd);

    if (size < 0) return snapshot_disk_failed(error, path, 0, "get the file size", (int)size);
    if (size > SNAPSHOT_MANIFEST_MAX)
        return error_set(error, LOOM_E_CORRUPT,
                         "invalid snapshot manifest %s: offset %u: the file is too long", path,
                         SNAPSHOT_MANIFEST_MAX);
    char *text = mem_alloc(MEM_BACKGROUND, (size_t)size);

    if (text == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot read snapshot manifest %s: out of memory",
                         path);
    ssize_t n = disk_read_all(disk, fd, 0, text, (size_t)size);
    int rc = n < 0
                 ? snapshot_disk_failed(error, path, 0, "read", (int)n)
                 : snapshot_manifest_decode(slice_of(text, (size_t)n), path, sequence, ret, error);

    mem_free(MEM_BACKGROUND, text);
    return rc;
}

static int manifest_read(struct disk *disk, const char *dir, uint64_t sequence,
                         struct snapshot_found *ret, struct error *error)
{
    char path[SNAPSHOT_PATH_BYTES];
    int fd, rc;

    snapshot_path(dir, SNAPSHOT_NAME_MANIFEST, sequence, 0, path);
    fd = disk->ops->open(disk, path, DISK_READ);
    if (fd == -ENOENT)
        return error_set(error, LOOM_E_CORRUPT,
                         "cannot read snapshot manifest %s: offset 0: the file is missing", path);
    if (fd < 0) return snapshot_disk_failed(error, path, 0, "open", fd);
    rc = manifest_take(disk, fd, path, sequence, ret, error);
    disk->ops->close(disk, fd);
    return rc;
}

static int list_failed(struct error *error, const char *dir, int rc)
{
    return snapshot_disk_failed(error, dir, 0, "list the directory", rc);
}

int snapshot_list(struct disk *disk, const char *dir, struct snapshot_found *ret, size_t *ret_n,
                  void (*bad)(void *arg, const char *message), void *arg, struct error *error)
{
    struct candidates candidates = {.n = 0};
    struct error why = {0};
    size_t n = 0;
    int rc = disk->ops->list(disk, dir, candidate, &candidates);

    if (rc < 0) return list_failed(error, dir, rc);
    for (size_t i = 0; i < candidates.n && n < SNAPSHOT_FOUND_MAX; i++) {
        rc = manifest_read(disk, dir, candidates.sequence[i], &ret[n], &why);
        /* These errors do not mean that the manifest is damaged. */
        if (rc == LOOM_E_NOMEM || rc == LOOM_E_UNSUPPORTED) {
            while (n > 0) snapshot_found_free(&ret[--n]);
            return error_set(error, rc, "%s", why.text);
        }
        if (rc == 0) n++;
        else if (bad != NULL) bad(arg, why.text);
    }
    *ret_n = n;
    return 0;
}

/* ---- removing -------------------------------------------------------------------------------- */

/* This struct collects the file names for which wanted() returns true. The files are deleted after
 * the scan, so that the directory does not change while it is read. */
struct names {
    char (*at)[SNAPSHOT_NAME_BYTES];
    size_t n;
    bool more;
    bool (*wanted)(void *arg, int kind, uint64_t sequence);
    void *arg;
};

static int gather_name(void *arg, const char *name)
{
    struct names *names = arg;
    uint64_t sequence;
    uint16_t group;
    int kind = snapshot_name_parse(name, &sequence, &group);

    if (kind == 0 || !names->wanted(names->arg, kind, sequence)) return 0;
    if (names->n == NAMES_MAX) {
        names->more = true;
        return 1;
    }
    /* snapshot_name_parse() accepted the name, so it fits. */
    memcpy(names->at[names->n++], name, strlen(name) + 1);
    return 0;
}

/* remove_wanted() deletes every snapshot file for which wanted() returns true. It returns the
 * number of files or a LOOM_E_* code. */
static int remove_wanted(struct disk *disk, const char *dir,
                         bool (*wanted)(void *arg, int kind, uint64_t sequence), void *arg,
                         struct error *error)
{
    struct names names = {.wanted = wanted, .arg = arg, .more = true};
    char path[SNAPSHOT_PATH_BYTES];
    int n_removed = 0, rc = 0;

    names.at = mem_alloc(MEM_BACKGROUND, NAMES_MAX * sizeof *names.at);
    if (names.at == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot scan %s for snapshot files: out of memory",
                         dir);
    while (names.more && rc == 0) {
        names.more = false;
        names.n = 0;
        rc = disk->ops->list(disk, dir, gather_name, &names);
        if (rc < 0) rc = list_failed(error, dir, rc);
        for (size_t i = 0; i < names.n && rc >= 0; i++) {
            snprintf(path, sizeof path, "%s/%s", dir, names.at[i]);
            rc = disk->ops->unlink(disk, path);
            if (rc != 0 && rc != -ENOENT) rc = snapshot_disk_failed(error, path, 0, "remove", rc);
            else rc = 0, n_removed++;
        }
    }
    mem_free(MEM_BACKGROUND, names.at);
    if (rc == 0 && n_removed > 0) {
        rc = disk->ops->sync_dir(disk, dir);
        if (rc != 0) rc = snapshot_disk_failed(error, dir, 0, "sync the directory", rc);
    }
    return rc < 0 ? rc : n_removed;
}

/* This struct caches whether a manifest exists for a sequence number. The manifest need not be
 * valid: the files of a corrupt manifest are kept, because it might be repaired. */
struct manifests {
    struct disk *disk;
    const char *dir;
    uint64_t sequence; /* Sequence number of the cached result. */
    bool cached, exists;
};

static bool has_manifest(struct manifests *m, uint64_t sequence)
{
    char path[SNAPSHOT_PATH_BYTES];
    int fd;

    if (m->cached && m->sequence == sequence) return m->exists;
    snapshot_path(m->dir, SNAPSHOT_NAME_MANIFEST, sequence, 0, path);
    fd = m->disk->ops->open(m->disk, path, DISK_READ);
    if (fd >= 0) m->disk->ops->close(m->disk, fd);
    m->cached = true;
    m->sequence = sequence;
    m->exists = fd != -ENOENT;
    return m->exists;
}

static bool is_orphan(void *arg, int kind, uint64_t sequence)
{
    if (kind == SNAPSHOT_NAME_PART || kind == SNAPSHOT_NAME_MANIFEST_PART) return true;
    return kind == SNAPSHOT_NAME_SNAP && !has_manifest(arg, sequence);
}

int snapshot_sweep(struct disk *disk, const char *dir)
{
    struct manifests manifests = {.disk = disk, .dir = dir};

    return remove_wanted(disk, dir, is_orphan, &manifests, NULL);
}

static bool is_manifest(void *arg, int kind, uint64_t sequence)
{
    return kind == SNAPSHOT_NAME_MANIFEST && sequence == *(const uint64_t *)arg;
}

static bool is_of_sequence(void *arg, int kind, uint64_t sequence)
{
    return kind != SNAPSHOT_NAME_MANIFEST && sequence == *(const uint64_t *)arg;
}

/* remove_sequence() deletes the manifest and syncs the directory before it deletes the group files.
 * So a power failure never leaves a manifest without its files. */
static int remove_sequence(struct disk *disk, const char *dir, uint64_t sequence,
                           struct error *error)
{
    int rc = remove_wanted(disk, dir, is_manifest, &sequence, error);

    if (rc >= 0) rc = remove_wanted(disk, dir, is_of_sequence, &sequence, error);
    return rc < 0 ? rc : 0;
}

int snapshot_delete(struct disk *disk, const char *dir, const struct snapshot_found *found)
{
    return remove_sequence(disk, dir, found->cut.sequence, NULL);
}

int snapshot_clear(struct disk *disk, const char *dir, uint64_t sequence, struct error *error)
{
    struct snapshot_found found;
    int rc = manifest_read(disk, dir, sequence, &found, error);

    if (rc == 0) {
        snapshot_found_free(&found);
        return error_set(error, LOOM_E_INVALID,
                         "cannot write a snapshot in %s: snapshot %" PRIu64
                         " already exists and is complete",
                         dir, sequence);
    }
    /* Delete the files only if the manifest is missing or corrupt. After an I/O error it may still
     * be valid. */
    return rc == LOOM_E_CORRUPT ? remove_sequence(disk, dir, sequence, error) : rc;
}
