/* This file writes appended frames from memory to segment files and syncs the files. See
 * wal_private.h. */
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "plugins/wal/journal/log_private.h"

void log_buffer_free(struct log_buffer *buffer)
{
    mem_free(MEM_BUFFER, buffer->at);
    *buffer = (struct log_buffer){0};
}

static struct segment *current(struct log *log) { return &log->segments[log->n_segments - 1]; }

/* ---- the next segment ------------------------------------------------------------------------ */

static int segments_grow(struct log *log)
{
    size_t room = log->room_segments ? log->room_segments * 2 : 16;
    struct segment *grown;

    if (log->n_segments < log->room_segments) return 0;
    grown = mem_realloc(MEM_BUFFER, log->segments, room * sizeof *grown);
    if (grown == NULL) return LOOM_E_NOMEM;
    log->segments = grown;
    log->room_segments = room;
    return 0;
}

int log_sync_names(struct log *log, struct error *error)
{
    int rc = log->settings.disk->ops->sync_names(log->settings.disk, log->folder);

    if (rc == 0) return 0;
    return error_set(error, LOOM_E_IO, "%s: cannot be synced: %s", log->dir, strerror(-rc));
}

/* sync_retired() syncs and closes the full segments, and syncs the directory if it has changed.
 * Only the WAL thread calls it. */
static int sync_retired(struct log *log, struct error *error)
{
    struct disk *disk = log->settings.disk;
    int rc = 0;

    for (size_t i = 0; i < log->n_retired && rc == 0; i++)
        rc = disk->ops->sync(disk, log->retired[i]);
    if (rc != 0)
        return error_set(error, LOOM_E_IO, "%s: a full segment cannot be synced: %s", log->dir,
                         strerror(-rc));
    if (log->dir_dirty && (rc = log_sync_names(log, error)) != 0) return rc;
    for (size_t i = 0; i < log->n_retired; i++) disk->ops->close(disk, log->retired[i]);
    __atomic_store_n(&log->n_retired, 0, __ATOMIC_RELAXED);
    log->dir_dirty = false;
    pthread_cond_broadcast(&log->retired_less);
    return 0;
}

/* seal() writes a seal after the last frame of the current segment. If strict is true, it also
 * syncs everything up to the seal. */
static int seal(struct log *log, bool strict, struct error *error)
{
    struct segment *segment = current(log);
    struct disk *disk = log->settings.disk;
    char mark[FRAME_HEAD_BYTES];
    int rc = 0;

    if (!segment->sealed) {
        frame_put_mark(mark, FRAME_SEAL, segment->n_frames, segment->end);
        frame_finish(mark, segment->seed, segment->end, log_load(&log->durable));
        rc =
            disk_write_all(disk, log->fd, segment_offset(segment, segment->end), mark, sizeof mark);
        if (rc != 0) return segment_io(error, log->dir, segment->number, "cannot be written", rc);
        segment->sealed = true;
    }
    if (!strict) return 0;
    rc = disk->ops->sync(disk, log->fd);
    if (rc != 0) return segment_io(error, log->dir, segment->number, "cannot be synced", rc);
    METRIC_ADD(log->stats.syncs, 1);
    return sync_retired(log, error);
}

static void segment_added(struct log *log, const struct segment *segment, int fd)
{
    log->segments[log->n_segments++] = *segment;
    log->fd = fd;
    METRIC_SET(log->stats.segments, log->n_segments);
    METRIC_ADD(log->stats.disk_bytes, segment->bytes);
    if (log->n_segments == 1) log_store(&log->oldest, segment->first);
}

static void retire(struct log *log, int fd)
{
    log->retired[log->n_retired] = fd;
    __atomic_store_n(&log->n_retired, log->n_retired + 1, __ATOMIC_RELAXED);
}

int log_rotate(struct log *log, uint64_t bytes, bool strict, struct error *error)
{
    uint64_t need = bytes + SEGMENT_OVERHEAD_BYTES;
    struct segment next = {.number = current(log)->number + 1};
    int fd, old = log->fd, rc;

    if (need < log->settings.segment_bytes) need = log->settings.segment_bytes;
    if (!strict && log->n_retired == LOG_RETIRED_MAX) return LOOM_E_BUSY;
    if (segments_grow(log) != 0)
        return error_set(error, LOOM_E_NOMEM, "no memory for the table of segments");
    rc = prepare_hold(&log->prepare, need, error);
    if (rc != 0) return rc;
    rc = seal(log, strict, error);
    if (rc != 0) {
        prepare_let_go(&log->prepare);
        return rc;
    }
    next.first = current(log)->end;
    next.synced = strict ? next.first : log_load(&log->durable);
    memcpy(next.node_uuid, log->settings.node_uuid, sizeof next.node_uuid);
    rc = prepare_name(&log->prepare, &next, &fd, error);
    if (rc != 0) return rc;
    if (strict) log->settings.disk->ops->close(log->settings.disk, old);
    else retire(log, old);
    segment_added(log, &next, fd);
    log->dir_dirty = true;
    if (!strict) return 0;
    log->dir_dirty = false;
    return log_sync_names(log, error);
}

int log_begin_first(struct log *log, struct error *error)
{
    struct segment next = {.number = 1};
    int fd, rc = segments_grow(log);

    if (rc != 0) return error_set(error, rc, "no memory for the table of segments");
    if (log->n_segments > 0) next.number = current(log)->number + 1;
    next.first = next.synced = log_load(&log->written);
    memcpy(next.node_uuid, log->settings.node_uuid, sizeof next.node_uuid);
    rc = prepare_hold(&log->prepare, log->settings.segment_bytes, error);
    if (rc == 0) rc = prepare_name(&log->prepare, &next, &fd, error);
    if (rc != 0) return rc;
    segment_added(log, &next, fd);
    return log_sync_names(log, error);
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* batch_bytes() returns the size of the atomic batch that begins at offset at in buffer. */
static uint64_t bundle_bytes(const struct log_buffer *buffer, size_t at)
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
static uint64_t finish_frames(struct log *log, size_t from, size_t to, uint64_t position)
{
    uint64_t synced = log_load(&log->durable), n = 0;

    for (size_t at = from; at < to; n++) {
        frame_finish(log->write.at + at, current(log)->seed, position + (at - from), synced);
        at += frame_bytes(frame_head_peek(log->write.at + at).stored_bytes);
    }
    return n;
}

/* batches_that_fit() returns the total size of the pending atomic batches that fit into the current
 * segment, or 0 if none fits. *ret_first_bytes receives the size of the first batch. */
static size_t bundles_that_fit(struct log *log, uint64_t *ret_first_bytes)
{
    struct segment *segment = current(log);
    uint64_t room = segment->bytes - FRAME_HEAD_BYTES - segment_offset(segment, segment->end);
    size_t at = log->write_at;

    if (segment->sealed) room = 0;
    *ret_first_bytes = bundle_bytes(&log->write, at);
    while (at < log->write.used) {
        uint64_t bytes = bundle_bytes(&log->write, at);
        if (at - log->write_at + bytes > room) break;
        at += bytes;
    }
    return at - log->write_at;
}

static int write_run(struct log *log, size_t bytes, struct error *error)
{
    struct segment *segment = current(log);
    uint64_t n = finish_frames(log, log->write_at, log->write_at + bytes, segment->end);
    int rc = disk_write_all(log->settings.disk, log->fd, segment_offset(segment, segment->end),
                            log->write.at + log->write_at, bytes);

    if (rc != 0) return segment_io(error, log->dir, segment->number, "cannot be written", rc);
    segment->end += bytes;
    segment->n_frames += n;
    log->write_at += bytes;
    log->frames_written += n;
    log_store(&log->written, segment->end);
    METRIC_ADD(log->stats.writes, 1);
    return 0;
}

/* swap() exchanges the append buffer with the drained write buffer. It returns false if no frames
 * had been appended. */
static bool swap(struct log *log)
{
    struct log_buffer empty = log->write;

    if (empty.room > LOG_BUFFER_KEEP_BYTES && empty.used < empty.room / 4) log_buffer_free(&empty);
    empty.used = 0;
    pthread_mutex_lock(&log->lock);
    log->write = log->append;
    log->append = empty;
    pthread_mutex_unlock(&log->lock);
    log->write_at = 0;
    return log->write.used > 0;
}

/* set_stuck() records whether frames wait for disk space, and returns rc. A change wakes the WAL
 * thread. If the disk has become full, that thread frees space and reports the condition. If
 * writing has resumed with sync = interval or never, it calls durable() so that the held replies
 * are sent. */
static int set_stuck(struct log *log, bool stuck, int rc)
{
    bool was = log_flag(&log->stuck);

    if (stuck) log_store(&log->retry_ms, log_now_ms() + LOG_SPACE_CHECK_MS);
    log_flag_set(&log->stuck, stuck);
    if (was == stuck) return rc;
    pthread_mutex_lock(&log->lock);
    log->chores_wanted = true;
    if (!stuck && log->sync != LOG_SYNC_ALWAYS) log->flush_to = log->durable_to = log->appended;
    pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
    return rc;
}

int log_pending(struct log *log, bool strict, struct error *error)
{
    while (log->write_at < log->write.used || swap(log)) {
        uint64_t first_bytes;
        size_t bytes = bundles_that_fit(log, &first_bytes);
        int rc;

        if (bytes > 0) rc = write_run(log, bytes, error);
        else rc = log_rotate(log, first_bytes, strict, error);
        if (rc == LOOM_E_NOSPACE) return set_stuck(log, true, rc);
        if (rc != 0) return rc;
    }
    return set_stuck(log, false, 0);
}

int log_close_mark(struct log *log, struct error *error)
{
    struct segment *segment = current(log);
    char mark[FRAME_HEAD_BYTES];
    int rc;

    if (segment->sealed) return 0;
    frame_put_mark(mark, FRAME_CLOSE, segment->n_frames, segment->end);
    frame_finish(mark, segment->seed, segment->end, segment->end);
    rc = disk_write_all(log->settings.disk, log->fd, segment_offset(segment, segment->end), mark,
                        sizeof mark);
    if (rc == 0) rc = log->settings.disk->ops->sync(log->settings.disk, log->fd);
    if (rc == 0) return 0;
    return segment_io(error, log->dir, segment->number, "cannot be written and synced", rc);
}

/* ---- syncing --------------------------------------------------------------------------------- */

/* This struct lists the files to sync. It is a copy taken under wal->writing, so that the sync can
 * run without the mutex. */
struct targets {
    uint64_t position, frames, number;
    int fd, retired[LOG_RETIRED_MAX];
    size_t n_retired;
    bool dir_dirty;
};

static int sync_targets(struct log *log, const struct targets *targets, struct error *error)
{
    struct disk *disk = log->settings.disk;
    uint64_t start, ns;
    int rc = 0;

    for (size_t i = 0; i < targets->n_retired && rc == 0; i++)
        rc = disk->ops->sync(disk, targets->retired[i]);
    start = clock_monotonic_ns();
    if (rc == 0) rc = disk->ops->sync(disk, targets->fd);
    if (rc != 0) return segment_io(error, log->dir, targets->number, "cannot be synced", rc);
    ns = clock_monotonic_ns() - start;
    histogram_add(&log->stats.sync_ns, ns, 1);
    if (ns > METRIC_READ(log->stats.sync_max_ns)) METRIC_SET(log->stats.sync_max_ns, ns);
    METRIC_ADD(log->stats.syncs, 1);
    return targets->dir_dirty ? log_sync_names(log, error) : 0;
}

int log_sync_files(struct log *log, struct error *error)
{
    struct targets targets;
    int rc;

    pthread_mutex_lock(&log->writing);
    targets = (struct targets){.position = log_load(&log->written),
                               .frames = log->frames_written,
                               .number = current(log)->number,
                               .fd = log->fd,
                               .n_retired = log->n_retired,
                               .dir_dirty = log->dir_dirty};
    memcpy(targets.retired, log->retired, sizeof targets.retired);
    log->dir_dirty = false;
    pthread_mutex_unlock(&log->writing);
    rc = sync_targets(log, &targets, error);
    if (rc != 0) return rc;
    if (targets.n_retired > 0) {
        pthread_mutex_lock(&log->writing);
        for (size_t i = 0; i < targets.n_retired; i++)
            log->settings.disk->ops->close(log->settings.disk, targets.retired[i]);
        __atomic_store_n(&log->n_retired, log->n_retired - targets.n_retired, __ATOMIC_RELAXED);
        memmove(log->retired, log->retired + targets.n_retired,
                log->n_retired * sizeof *log->retired);
        pthread_cond_broadcast(&log->retired_less);
        pthread_mutex_unlock(&log->writing);
    }
    if (targets.frames > log->frames_synced)
        histogram_add(&log->stats.batch_frames, targets.frames - log->frames_synced, 1);
    log->frames_synced = targets.frames;
    log_store(&log->durable, targets.position);
    return 0;
}
