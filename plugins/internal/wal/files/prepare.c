/* This file preallocates the next WAL segment. See prepare.h. */
#include "plugins/internal/wal/files/prepare.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

static bool no_space(int rc) { return rc == -ENOSPC || rc == -EDQUOT; }
static bool no_descriptor(int rc) { return rc == -EMFILE || rc == -ENFILE; }
/* An exit would lose the keys in memory, which may be the only copy if the directory is gone. */
static bool no_path(int rc) { return rc == -ENOENT || rc == -ENOTDIR || rc == -EACCES; }

/* set_short() records why the file cannot be prepared for now, and returns LOOM_E_NOSPACE. */
static int set_short(struct prepare *prepare, const struct error *why, struct error *error)
{
    pthread_mutex_lock(&prepare->why_lock);
    prepare->is_short = true;
    prepare->why = *why;
    pthread_mutex_unlock(&prepare->why_lock);
    if (error != NULL) *error = *why;
    return LOOM_E_NOSPACE;
}

static int prepare_failed(struct prepare *prepare, int rc, struct error *error)
{
    struct error why;

    if (!no_space(rc) && !no_descriptor(rc)) {
        error_set(&why, no_path(rc) ? LOOM_E_NOSPACE : LOOM_E_IO,
                  "cannot preallocate WAL segment %s/" SEGMENT_PREPARED ": %s", prepare->dir,
                  strerror(-rc));
        if (no_path(rc)) return set_short(prepare, &why, error);
        return error_set(error, LOOM_E_IO, "%s", why.text);
    }
    error_set(&why, LOOM_E_NOSPACE,
              no_space(rc) ? "not enough disk space for the next WAL segment in %s: %s. Free some "
                             "space, or move persistence.dir to a larger disk"
                           : "no file descriptor for the next WAL segment in %s: %s. Raise the "
                             "limit on open files, or lower server.max_clients",
              prepare->dir, strerror(-rc));
    return set_short(prepare, &why, error);
}

/* reserve_exceeded() reports that the disk is not full, but that a new segment would use the
 * reserved space. The message gives the numbers, because df does not show the reserve. */
static int reserve_exceeded(struct prepare *prepare, uint64_t n_free, uint64_t bytes,
                            struct error *error)
{
    struct error why;

    error_set(&why, LOOM_E_NOSPACE,
              "not enough disk space for the next WAL segment in %s: %" PRIu64
              " MiB are free, but the segment needs %" PRIu64
              " MiB and persistence.reserve is %" PRIu64
              " MiB. Free some space, or move persistence.dir to a larger disk",
              prepare->dir, n_free >> 20, bytes >> 20, prepare->reserve_bytes >> 20);
    return set_short(prepare, &why, error);
}

/* discard() closes and deletes the preallocated file, so that its disk space becomes available. */
static void discard(struct prepare *prepare)
{
    char path[SEGMENT_PATH_BYTES];

    if (prepare->fd < 0) return;
    prepare->disk->ops->close(prepare->disk, prepare->fd);
    prepare->fd = -1;
    prepare->filled = 0;
    prepare->ready = false;
    if (segment_path(path, prepare->dir, 0, SEGMENT_PREPARED, NULL) == 0)
        prepare->disk->ops->unlink(prepare->disk, path);
}

void prepare_open(struct prepare *prepare, struct disk *disk, const char *dir,
                  uint64_t reserve_bytes)
{
    *prepare = (struct prepare){.disk = disk, .dir = dir, .reserve_bytes = reserve_bytes, .fd = -1};
    pthread_mutex_init(&prepare->lock, NULL);
    pthread_mutex_init(&prepare->why_lock, NULL);
}

void prepare_close(struct prepare *prepare)
{
    discard(prepare);
    pthread_mutex_destroy(&prepare->lock);
    pthread_mutex_destroy(&prepare->why_lock);
}

/* sweep() deletes a preallocated file left by an earlier run, because its contents cannot be
 * trusted. It runs before the free space is measured, so that the file's space counts as free. */
static int sweep(struct prepare *prepare, struct error *error)
{
    char path[SEGMENT_PATH_BYTES];
    int rc = segment_path(path, prepare->dir, 0, SEGMENT_PREPARED, error);

    if (rc != 0) return rc;
    rc = prepare->disk->ops->unlink(prepare->disk, path);
    return rc == 0 || rc == -ENOENT ? 0 : prepare_failed(prepare, rc, error);
}

/* create_spare() creates a sparse file of the given size. */
static int create_spare(struct prepare *prepare, uint64_t bytes, struct error *error)
{
    struct disk *disk = prepare->disk;
    char path[SEGMENT_PATH_BYTES];
    int fd, rc = segment_path(path, prepare->dir, 0, SEGMENT_PREPARED, error);

    if (rc != 0) return rc;
    fd = disk->ops->open(disk, path, DISK_CREATE);
    if (fd < 0) return prepare_failed(prepare, fd, error);
    prepare->fd = fd;
    prepare->bytes = bytes;
    prepare->filled = 0;
    rc = disk->ops->resize(disk, fd, bytes);
    if (rc == 0) return 0;
    discard(prepare);
    return prepare_failed(prepare, rc, error);
}

/* fill() writes zeros up to the offset up_to. It syncs only after the last chunk and merely starts
 * writeback for the others, because clients may be waiting for the WAL thread. */
static int fill(struct prepare *prepare, uint64_t up_to, struct error *error)
{
    struct disk *disk = prepare->disk;
    int rc = disk_zero(disk, prepare->fd, prepare->filled, up_to);

    if (rc == 0 && up_to == prepare->bytes) rc = disk->ops->sync(disk, prepare->fd);
    else if (rc == 0 && disk->ops->start != NULL)
        disk->ops->start(disk, prepare->fd, prepare->filled, up_to - prepare->filled);
    if (rc != 0) {
        discard(prepare);
        return prepare_failed(prepare, rc, error);
    }
    prepare->filled = up_to;
    if (up_to < prepare->bytes) return 1;
    prepare->ready = true;
    pthread_mutex_lock(&prepare->why_lock);
    prepare->is_short = false;
    pthread_mutex_unlock(&prepare->why_lock);
    return 0;
}

int prepare_step(struct prepare *prepare, uint64_t bytes, uint64_t chunk_bytes, struct error *error)
{
    uint64_t left;
    int rc = 0;

    if (chunk_bytes < PREPARE_CHUNK_BYTES) chunk_bytes = PREPARE_CHUNK_BYTES;
    pthread_mutex_lock(&prepare->lock);
    if (prepare->ready) goto out;
    if (prepare->fd < 0) {
        int64_t n_free;
        if ((rc = sweep(prepare, error)) != 0) goto out;
        n_free = prepare->disk->ops->free_bytes(prepare->disk, prepare->dir);
        if (n_free >= 0 && (uint64_t)n_free < bytes + prepare->reserve_bytes)
            rc = reserve_exceeded(prepare, (uint64_t)n_free, bytes, error);
        else rc = create_spare(prepare, bytes, error);
        if (rc != 0) goto out;
    }
    left = prepare->bytes - prepare->filled;
    rc = fill(prepare, prepare->filled + (left < chunk_bytes ? left : chunk_bytes), error);
out:
    pthread_mutex_unlock(&prepare->lock);
    return rc;
}

/* has_space() returns true if the rest of the file fits on the disk. This check is cheaper than
 * filling the disk until a write fails. */
static bool has_space(const struct prepare *prepare, uint64_t bytes)
{
    int64_t n_free = prepare->disk->ops->free_bytes(prepare->disk, prepare->dir);

    if (prepare->fd >= 0) bytes = prepare->bytes - prepare->filled;
    return n_free < 0 || (uint64_t)n_free >= bytes;
}

int prepare_hold(struct prepare *prepare, uint64_t bytes, struct error *error)
{
    int rc = 0;

    pthread_mutex_lock(&prepare->lock);
    if (prepare->fd >= 0 && prepare->bytes < bytes) discard(prepare);
    if (prepare->fd < 0) rc = sweep(prepare, error);
    if (rc == 0 && !prepare->ready && !has_space(prepare, bytes)) {
        discard(prepare);
        rc = prepare_failed(prepare, -ENOSPC, error);
    }
    if (rc == 0 && prepare->fd < 0) rc = create_spare(prepare, bytes, error);
    if (rc == 0 && !prepare->ready) rc = fill(prepare, prepare->bytes, error);
    if (rc != 0) pthread_mutex_unlock(&prepare->lock);
    return rc;
}

void prepare_release(struct prepare *prepare) { pthread_mutex_unlock(&prepare->lock); }

static int rename_to_segment(struct prepare *prepare, struct segment *segment, struct error *error)
{
    char from[SEGMENT_PATH_BYTES], to[SEGMENT_PATH_BYTES];
    struct disk *disk = prepare->disk;
    int rc = segment_path(from, prepare->dir, 0, SEGMENT_PREPARED, error);

    if (rc == 0) rc = segment_path(to, prepare->dir, segment->number, NULL, error);
    if (rc != 0) return rc;
    segment->bytes = prepare->bytes;
    rc = segment_begin(disk, prepare->fd, segment);
    if (rc == 0) rc = disk->ops->sync(disk, prepare->fd);
    if (rc == 0) rc = disk->ops->rename(disk, from, to);
    if (rc == -ENOENT) discard(prepare); /* The next attempt creates the file again. */
    return rc == 0 ? 0 : prepare_failed(prepare, rc, error);
}

int prepare_name(struct prepare *prepare, struct segment *segment, int *ret_fd, struct error *error)
{
    int rc = rename_to_segment(prepare, segment, error);

    if (rc == 0) {
        *ret_fd = prepare->fd;
        prepare->fd = -1;
        prepare->filled = 0;
        prepare->ready = false;
    }
    pthread_mutex_unlock(&prepare->lock);
    return rc;
}

uint64_t prepare_filled(struct prepare *prepare)
{
    uint64_t filled;

    pthread_mutex_lock(&prepare->lock);
    filled = prepare->ready ? UINT64_MAX : prepare->filled;
    pthread_mutex_unlock(&prepare->lock);
    return filled;
}

uint64_t prepare_ready_bytes(struct prepare *prepare)
{
    uint64_t bytes;

    pthread_mutex_lock(&prepare->lock);
    bytes = prepare->ready ? prepare->bytes : 0;
    pthread_mutex_unlock(&prepare->lock);
    return bytes;
}

bool prepare_short(struct prepare *prepare, struct error *why)
{
    bool is_short;

    pthread_mutex_lock(&prepare->why_lock);
    is_short = prepare->is_short;
    if (why != NULL) *why = prepare->why;
    pthread_mutex_unlock(&prepare->why_lock);
    return is_short;
}
