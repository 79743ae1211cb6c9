/* This file writes appended frames from memory to segment files and syncs the files. See
 * wal_private.h. */
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/files/wal_private.h"

void wal_buffer_free(struct wal_buffer *buffer)
{
    mem_free(MEM_LOG, buffer->at);
    *buffer = (struct wal_buffer){0};
}

static struct segment *current(struct wal *wal) { return &wal->segments[wal->n_segments - 1]; }

/* ---- the next segment ------------------------------------------------------------------------ */

static int segments_grow(struct wal *wal)
{
    size_t capacity = wal->segments_capacity ? wal->segments_capacity * 2 : 16;
    struct segment *grown;

    if (wal->n_segments < wal->segments_capacity) return 0;
    grown = mem_realloc(MEM_LOG, wal->segments, capacity * sizeof *grown);
    if (grown == NULL) return LOOM_E_NOMEM;
    wal->segments = grown;
    wal->segments_capacity = capacity;
    return 0;
}

int wal_sync_dir(struct wal *wal, struct error *error)
{
    int rc = wal->settings.disk->ops->sync_dir_fd(wal->settings.disk, wal->dir_fd);

    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "cannot sync data directory %s: %s", wal->dir,
                     strerror(-rc));
}

/* sync_retired() syncs and closes the full segments, and syncs the directory if it has changed.
 * Only the WAL thread calls it. */
static int sync_retired(struct wal *wal, struct error *error)
{
    struct disk *disk = wal->settings.disk;
    int rc = 0;

    for (size_t i = 0; i < wal->n_retired && rc == 0; i++)
        rc = disk->ops->sync(disk, wal->retired[i]);
    if (rc != 0)
        return error_set(error, LOOM_E_IO, "cannot sync a full WAL segment in %s: %s", wal->dir,
                         strerror(-rc));
    if (wal->dir_dirty && (rc = wal_sync_dir(wal, error)) != 0) return rc;
    for (size_t i = 0; i < wal->n_retired; i++) disk->ops->close(disk, wal->retired[i]);
    __atomic_store_n(&wal->n_retired, 0, __ATOMIC_RELAXED);
    wal->dir_dirty = false;
    pthread_cond_broadcast(&wal->retired_less);
    return 0;
}

/* seal() writes a seal after the last frame of the current segment. If strict is true, it also
 * syncs everything up to the seal. */
static int seal(struct wal *wal, bool strict, struct error *error)
{
    struct segment *segment = current(wal);
    struct disk *disk = wal->settings.disk;
    char mark[FRAME_HEAD_BYTES];
    int rc = 0;

    if (!segment->sealed) {
        frame_put_mark(mark, FRAME_SEAL, segment->n_frames, segment->end);
        frame_finish(mark, segment->seed, segment->end, wal_atomic_load(&wal->durable));
        rc =
            disk_write_all(disk, wal->fd, segment_offset(segment, segment->end), mark, sizeof mark);
        if (rc != 0) return segment_io_error(error, wal->dir, segment->number, "write", rc);
        segment->sealed = true;
    }
    if (!strict) return 0;
    rc = disk->ops->sync(disk, wal->fd);
    if (rc != 0) return segment_io_error(error, wal->dir, segment->number, "sync", rc);
    METRIC_ADD(wal->stats.syncs, 1);
    return sync_retired(wal, error);
}

static void segment_added(struct wal *wal, const struct segment *segment, int fd)
{
    ASSERT(segment->synced <= segment->first);
    wal->segments[wal->n_segments++] = *segment;
    wal->fd = fd;
    STORE_RELAXED(wal->stats.segments, wal->n_segments);
    METRIC_ADD(wal->stats.disk_bytes, segment->bytes);
    if (wal->n_segments == 1) wal_atomic_store(&wal->oldest, segment->first);
}

static void retire(struct wal *wal, int fd)
{
    ASSERT(wal->n_retired < WAL_RETIRED_MAX);
    wal->retired[wal->n_retired] = fd;
    __atomic_store_n(&wal->n_retired, wal->n_retired + 1, __ATOMIC_RELAXED);
}

int wal_rotate(struct wal *wal, uint64_t bytes, bool strict, struct error *error)
{
    uint64_t need = bytes + SEGMENT_OVERHEAD_BYTES;
    struct segment next = {.number = current(wal)->number + 1};
    int fd, old = wal->fd, rc;

    if (need < wal->settings.segment_bytes) need = wal->settings.segment_bytes;
    if (!strict && wal->n_retired == WAL_RETIRED_MAX) return LOOM_E_BUSY;
    if (segments_grow(wal) != 0)
        return error_set(error, LOOM_E_NOMEM,
                         "cannot grow the table of WAL segments: out of memory");
    rc = prepare_hold(&wal->prepare, need, error);
    if (rc != 0) return rc;
    rc = seal(wal, strict, error);
    if (rc != 0) {
        prepare_release(&wal->prepare);
        return rc;
    }
    next.first = current(wal)->end;
    next.synced = strict ? next.first : wal_atomic_load(&wal->durable);
    memcpy(next.node_uuid, wal->settings.node_uuid, sizeof next.node_uuid);
    rc = prepare_name(&wal->prepare, &next, &fd, error);
    if (rc != 0) return rc;
    if (strict) wal->settings.disk->ops->close(wal->settings.disk, old);
    else retire(wal, old);
    segment_added(wal, &next, fd);
    wal->dir_dirty = true;
    if (!strict) return 0;
    wal->dir_dirty = false;
    return wal_sync_dir(wal, error);
}

int wal_begin_first(struct wal *wal, struct error *error)
{
    struct segment next = {.number = 1};
    int fd, rc = segments_grow(wal);

    if (rc != 0)
        return error_set(error, rc, "cannot grow the table of WAL segments: out of memory");
    if (wal->n_segments > 0) next.number = current(wal)->number + 1;
    next.first = next.synced = wal_atomic_load(&wal->written);
    memcpy(next.node_uuid, wal->settings.node_uuid, sizeof next.node_uuid);
    rc = prepare_hold(&wal->prepare, wal->settings.segment_bytes, error);
    if (rc == 0) rc = prepare_name(&wal->prepare, &next, &fd, error);
    if (rc != 0) return rc;
    segment_added(wal, &next, fd);
    return wal_sync_dir(wal, error);
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* batch_bytes() returns the size of the atomic batch that begins at offset at in buffer. */
static uint64_t batch_bytes(const struct wal_buffer *buffer, size_t at)
{
    size_t start = at;
    struct frame_head head;

    do {
        head = frame_head_peek(buffer->at + at);
        at += frame_bytes(head.stored_bytes);
    } while (!(head.flags & FRAME_LAST));
    return at - start;
}

/* finish_frames() completes the heads of the frames in [from, to) of the write buffer, which will
 * be written at position. It returns the number of frames. */
static uint64_t finish_frames(struct wal *wal, size_t from, size_t to, uint64_t position)
{
    uint64_t synced = wal_atomic_load(&wal->durable), n = 0;

    for (size_t at = from; at < to; n++) {
        frame_finish(wal->write.at + at, current(wal)->seed, position + (at - from), synced);
        at += frame_bytes(frame_head_peek(wal->write.at + at).stored_bytes);
    }
    return n;
}

/* batches_that_fit() returns the total size of the pending atomic batches that fit into the current
 * segment, or 0 if none fits. *ret_first_bytes receives the size of the first batch. */
static size_t batches_that_fit(struct wal *wal, uint64_t *ret_first_bytes)
{
    struct segment *segment = current(wal);
    uint64_t free_bytes = segment->bytes - FRAME_HEAD_BYTES - segment_offset(segment, segment->end);
    size_t at = wal->write_at;

    if (segment->sealed) free_bytes = 0;
    *ret_first_bytes = batch_bytes(&wal->write, at);
    while (at < wal->write.used) {
        uint64_t bytes = batch_bytes(&wal->write, at);
        if (at - wal->write_at + bytes > free_bytes) break;
        at += bytes;
    }
    return at - wal->write_at;
}

static int write_run(struct wal *wal, size_t bytes, struct error *error)
{
    struct segment *segment = current(wal);
    uint64_t n = finish_frames(wal, wal->write_at, wal->write_at + bytes, segment->end);
    int rc = disk_write_all(wal->settings.disk, wal->fd, segment_offset(segment, segment->end),
                            wal->write.at + wal->write_at, bytes);

    if (rc != 0) return segment_io_error(error, wal->dir, segment->number, "write", rc);
    ASSERT(!segment->sealed && segment->end == wal_atomic_load(&wal->written));
    segment->end += bytes;
    segment->n_frames += n;
    wal->write_at += bytes;
    wal->frames_written += n;
    wal_atomic_store(&wal->written, segment->end);
    METRIC_ADD(wal->stats.writes, 1);
    return 0;
}

/* swap() exchanges the append buffer with the drained write buffer. It returns false if no frames
 * had been appended. */
static bool swap(struct wal *wal)
{
    struct wal_buffer empty = wal->write;

    if (empty.capacity > WAL_BUFFER_KEEP_BYTES &&
        (empty.used < empty.capacity / 4 || !mem_is_available(32 * empty.capacity)))
        wal_buffer_free(&empty);
    empty.used = 0;
    pthread_mutex_lock(&wal->lock);
    /* Every appended byte is either written or still in the buffer. */
    ASSERT(wal_atomic_load(&wal->written) + wal->append.used == wal->appended);
    wal->write = wal->append;
    wal->append = empty;
    pthread_mutex_unlock(&wal->lock);
    wal->write_at = 0;
    return wal->write.used > 0;
}

/* set_stuck() records whether frames wait for disk space, and returns rc. A change wakes the WAL
 * thread. If the disk has become full, that thread frees space and reports the condition. If
 * writing has resumed with sync = interval or never, it calls durable() so that the held replies
 * are sent. */
static int set_stuck(struct wal *wal, bool stuck, int rc)
{
    bool was = wal_flag(&wal->stuck);

    if (stuck) wal_atomic_store(&wal->retry_ms, wal_now_ms() + WAL_SPACE_CHECK_MS);
    wal_flag_set(&wal->stuck, stuck);
    if (was == stuck) return rc;
    pthread_mutex_lock(&wal->lock);
    wal->maintenance_requested = true;
    if (!stuck && wal->sync != WAL_SYNC_ALWAYS) wal->flush_to = wal->durable_to = wal->appended;
    pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
    return rc;
}

/* Without its directory, the WAL can begin no segment, but frames that wait would block the reads
 * that save the keys. The current segment therefore grows until the node refuses writes. */
static int grow_segment(struct wal *wal, uint64_t bytes, struct error *error)
{
    struct segment *segment = current(wal);
    int rc = disk_zero(wal->settings.disk, wal->fd, segment->bytes, segment->bytes + bytes);

    if (rc != 0)
        return error_set(error, LOOM_E_NOSPACE,
                         "WAL lost: %s is gone, and its last segment cannot grow: %s", wal->dir,
                         strerror(-rc));
    segment->sealed = false; /* A rotation may have failed halfway. The frames replace its seal. */
    segment->bytes += bytes;
    METRIC_ADD(wal->stats.disk_bytes, bytes);
    return 0;
}

int wal_write_pending(struct wal *wal, bool strict, struct error *error)
{
    while (wal->write_at < wal->write.used || swap(wal)) {
        uint64_t first_bytes;
        size_t bytes = batches_that_fit(wal, &first_bytes);
        int rc;

        if (bytes > 0) rc = write_run(wal, bytes, error);
        else if (!wal_has_directory(wal)) rc = grow_segment(wal, first_bytes, error);
        else rc = wal_rotate(wal, first_bytes, strict, error);
        if (rc == LOOM_E_NOSPACE) return set_stuck(wal, true, rc);
        if (rc != 0) return rc;
    }
    return set_stuck(wal, false, 0);
}

int wal_close_mark(struct wal *wal, struct error *error)
{
    struct segment *segment = current(wal);
    char mark[FRAME_HEAD_BYTES];
    int rc;

    if (segment->sealed) return 0;
    frame_put_mark(mark, FRAME_CLOSE, segment->n_frames, segment->end);
    frame_finish(mark, segment->seed, segment->end, segment->end);
    rc = disk_write_all(wal->settings.disk, wal->fd, segment_offset(segment, segment->end), mark,
                        sizeof mark);
    if (rc == 0) rc = wal->settings.disk->ops->sync(wal->settings.disk, wal->fd);
    if (rc == 0) return 0;
    return segment_io_error(error, wal->dir, segment->number, "write and sync", rc);
}

/* ---- syncing --------------------------------------------------------------------------------- */

/* This struct lists the files to sync. It is a copy taken under wal->writing, so that the sync can
 * run without the mutex. */
struct targets {
    uint64_t position, frames, number;
    int fd, retired[WAL_RETIRED_MAX];
    size_t n_retired;
    bool dir_dirty;
};

static int sync_targets(struct wal *wal, const struct targets *targets, struct error *error)
{
    struct disk *disk = wal->settings.disk;
    uint64_t start, ns;
    int rc = 0;

    for (size_t i = 0; i < targets->n_retired && rc == 0; i++)
        rc = disk->ops->sync(disk, targets->retired[i]);
    start = clock_monotonic_ns();
    if (rc == 0) rc = disk->ops->sync(disk, targets->fd);
    if (rc != 0) return segment_io_error(error, wal->dir, targets->number, "sync", rc);
    ns = clock_monotonic_ns() - start;
    histogram_add(&wal->stats.sync_ns, ns, 1);
    if (ns > LOAD_RELAXED(wal->stats.sync_max_ns)) STORE_RELAXED(wal->stats.sync_max_ns, ns);
    METRIC_ADD(wal->stats.syncs, 1);
    return targets->dir_dirty ? wal_sync_dir(wal, error) : 0;
}

int wal_sync_files(struct wal *wal, struct error *error)
{
    struct targets targets;
    int rc;

    pthread_mutex_lock(&wal->writing);
    targets = (struct targets){.position = wal_atomic_load(&wal->written),
                               .frames = wal->frames_written,
                               .number = current(wal)->number,
                               .fd = wal->fd,
                               .n_retired = wal->n_retired,
                               .dir_dirty = wal->dir_dirty};
    memcpy(targets.retired, wal->retired, sizeof targets.retired);
    wal->dir_dirty = false;
    pthread_mutex_unlock(&wal->writing);
    rc = sync_targets(wal, &targets, error);
    if (rc != 0) return rc;
    if (targets.n_retired > 0) {
        pthread_mutex_lock(&wal->writing);
        for (size_t i = 0; i < targets.n_retired; i++)
            wal->settings.disk->ops->close(wal->settings.disk, targets.retired[i]);
        __atomic_store_n(&wal->n_retired, wal->n_retired - targets.n_retired, __ATOMIC_RELAXED);
        memmove(wal->retired, wal->retired + targets.n_retired,
                wal->n_retired * sizeof *wal->retired);
        pthread_cond_broadcast(&wal->retired_less);
        pthread_mutex_unlock(&wal->writing);
    }
    if (targets.frames > wal->frames_synced)
        histogram_add(&wal->stats.batch_frames, targets.frames - wal->frames_synced, 1);
    wal->frames_synced = targets.frames;
    ASSERT(wal_atomic_load(&wal->durable) <= targets.position);
    wal_atomic_store(&wal->durable, targets.position);
    return 0;
}
