/* This file unpacks an archive into an empty directory, either completely or not at all. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "core/base/mem.h"
#include "tools/loomctl/backup/archive_private.h"

#define PATH_BYTES 4096u
#define PUSH_BYTES (4u << 20)

struct unpacking {
    struct disk *disk;
    const char *dir;
    void (*progress)(void *arg, uint64_t done, uint64_t all);
    void *arg;
    int fd; /* File of the current member, or -1. */
    uint64_t at, unsynced_bytes;
    /* Names of the files created so far, without their .part suffix. */
    char (*names)[ARCHIVE_NAME_BYTES + 1];
    uint32_t n, capacity, n_renamed;
};

static void unpacked_path(const struct unpacking *u, const char *name, const char *end,
                          char ret[PATH_BYTES])
{
    int n = snprintf(ret, PATH_BYTES, "%s/%s%s", u->dir, name, end);

    /* An empty path makes the following system call fail. */
    if (n < 0 || (size_t)n >= PATH_BYTES) ret[0] = '\0';
}

static int unpack_failed(const struct unpacking *u, const char *name, const char *operation, int rc,
                         struct error *error)
{
    int code = rc == -ENOSPC || rc == -EDQUOT ? LOOM_E_NOSPACE : LOOM_E_IO;

    return error_set(error, code, "%s/%s: offset %" PRIu64 ": cannot %s: %s", u->dir, name, u->at,
                     operation, strerror(-rc));
}

static int member(void *arg, const char *name, uint64_t bytes, struct error *error)
{
    struct unpacking *u = arg;
    char path[PATH_BYTES];

    (void)bytes;
    u->at = u->unsynced_bytes = 0;
    if (u->n == u->capacity) {
        uint32_t capacity = u->capacity ? 2 * u->capacity : 64;
        void *names = mem_realloc(MEM_OTHER, u->names, capacity * sizeof *u->names);

        if (names == NULL)
            return error_set(error, LOOM_E_NOMEM, "cannot unpack %s: out of memory", name);
        u->names = names;
        u->capacity = capacity;
    }
    unpacked_path(u, name, ".part", path);
    u->fd = u->disk->ops->open(u->disk, path, DISK_CREATE);
    if (u->fd == -EEXIST)
        return error_set(error, LOOM_E_CORRUPT, "invalid backup: it contains %s twice", name);
    if (u->fd < 0) return unpack_failed(u, name, "create", u->fd, error);
    strcpy(u->names[u->n++], name); /* archive_read() has checked the name's length. */
    return 0;
}

static int data(void *arg, const void *from, size_t bytes, struct error *error)
{
    struct unpacking *u = arg;
    const char *name = u->names[u->n - 1];
    int rc = disk_write_all(u->disk, u->fd, u->at, from, bytes);

    if (rc != 0) return unpack_failed(u, name, "write", rc, error);
    u->at += bytes;
    u->unsynced_bytes += bytes;
    if (u->unsynced_bytes < PUSH_BYTES) return 0;
    u->unsynced_bytes = 0;
    rc = u->disk->ops->sync(u->disk, u->fd);
    return rc == 0 ? 0 : unpack_failed(u, name, "sync", rc, error);
}

static int member_end(void *arg, struct error *error)
{
    struct unpacking *u = arg;
    int rc = u->disk->ops->sync(u->disk, u->fd);

    if (rc != 0) return unpack_failed(u, u->names[u->n - 1], "sync", rc, error);
    u->disk->ops->close(u->disk, u->fd);
    u->fd = -1;
    return 0;
}

static void unpack_progress(void *arg, uint64_t done, uint64_t all)
{
    struct unpacking *u = arg;

    if (u->progress != NULL) u->progress(u->arg, done, all);
}

static bool names_manifest(const char *name)
{
    static const char end[] = ".manifest";
    size_t bytes = strlen(name);

    return bytes > strlen(end) && strcmp(name + bytes - strlen(end), end) == 0;
}

static int rename_all(struct unpacking *u, bool manifests, struct error *error)
{
    char from[PATH_BYTES], to[PATH_BYTES];
    int rc;

    for (uint32_t i = 0; i < u->n; i++) {
        if (names_manifest(u->names[i]) != manifests) continue;
        unpacked_path(u, u->names[i], ".part", from);
        unpacked_path(u, u->names[i], "", to);
        rc = u->disk->ops->rename(u->disk, from, to);
        if (rc != 0) return unpack_failed(u, u->names[i], "rename the file", rc, error);
        u->n_renamed++;
    }
    rc = u->disk->ops->sync_dir(u->disk, u->dir);
    return rc == 0 ? 0 : unpack_failed(u, ".", "sync the directory", rc, error);
}

/* remove_all() deletes the unpacked files under both their temporary and final names, manifests
 * first. */
static void remove_all(struct unpacking *u)
{
    char path[PATH_BYTES];

    for (int manifests = 1; manifests >= 0; manifests--)
        for (uint32_t i = 0; i < u->n; i++) {
            if (names_manifest(u->names[i]) != (manifests == 1)) continue;
            unpacked_path(u, u->names[i], "", path);
            if (u->n_renamed > 0) (void)u->disk->ops->unlink(u->disk, path);
            unpacked_path(u, u->names[i], ".part", path);
            (void)u->disk->ops->unlink(u->disk, path);
        }
}

static int see_name(void *arg, const char *name)
{
    *(bool *)arg = strcmp(name, "lock") != 0 && strcmp(name, "lost+found") != 0;
    return *(bool *)arg;
}

static int create_directory(struct unpacking *u, struct error *error)
{
    bool taken = false;
    int rc = u->disk->ops->make_dir(u->disk, u->dir);

    if (rc != 0) return unpack_failed(u, ".", "create the directory", rc, error);
    rc = u->disk->ops->list(u->disk, u->dir, see_name, &taken);
    if (rc < 0) return unpack_failed(u, ".", "list the directory", rc, error);
    if (taken)
        return error_set(error, LOOM_E_BUSY,
                         "cannot restore into %s: the directory is not empty. Choose an empty one, "
                         "or move its contents away",
                         u->dir);
    return 0;
}

int archive_unpack(const struct archive_source *source, struct disk *disk, const char *dir,
                   void (*progress_or_null)(void *arg, uint64_t done, uint64_t all), void *arg,
                   struct archive_totals *ret, struct error *error)
{
    struct unpacking u = {
        .disk = disk, .dir = dir, .progress = progress_or_null, .arg = arg, .fd = -1};
    struct archive_visitor visitor = {member, data, member_end, unpack_progress, &u};
    struct archive_totals totals;
    int rc = create_directory(&u, error);

    if (rc == 0) rc = archive_read(source, &visitor, &totals, error);
    if (u.fd >= 0) disk->ops->close(disk, u.fd);
    u.at = 0;
    if (rc == 0) rc = rename_all(&u, false, error);
    if (rc == 0) rc = rename_all(&u, true, error);
    if (rc == 0) *ret = totals;
    else remove_all(&u);
    mem_free(MEM_OTHER, u.names);
    return rc;
}
