/* This file implements the public functions of the WAL (see wal.h). File writing is in wal_write.c,
 * and the WAL thread is in wal_thread.c. */
#include "plugins/internal/wal/files/wal.h"

#include <string.h>
#include <time.h>

#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/files/wal_private.h"

#define BUFFER_BYTES_MIN (64u << 10)
#define FRAMES_ON_STACK 16

/* ---- open and close -------------------------------------------------------------------------- */

static void locks_open(struct wal *wal)
{
    mutex_init_adaptive(&wal->lock);
    mutex_init_adaptive(&wal->writing);
    pthread_cond_init(&wal->wake, NULL);
    pthread_cond_init(&wal->wake_writer, NULL);
    pthread_cond_init(&wal->done, NULL);
    pthread_cond_init(&wal->retired_less, NULL);
}

static void destroy(struct wal *wal)
{
    struct disk *disk = wal->settings.disk;

    if (wal->fd >= 0) disk->ops->close(disk, wal->fd);
    if (wal->probe_fd >= 0) disk->ops->close(disk, wal->probe_fd);
    if (wal->dir_fd >= 0) disk->ops->close(disk, wal->dir_fd);
    for (size_t i = 0; i < wal->n_retired; i++) disk->ops->close(disk, wal->retired[i]);
    prepare_close(&wal->prepare);
    pthread_mutex_destroy(&wal->lock);
    pthread_mutex_destroy(&wal->writing);
    pthread_cond_destroy(&wal->wake);
    pthread_cond_destroy(&wal->wake_writer);
    pthread_cond_destroy(&wal->done);
    pthread_cond_destroy(&wal->retired_less);
    wal_buffer_free(&wal->append);
    wal_buffer_free(&wal->write);
    mem_free(MEM_LOG, wal->segments);
    mem_free(MEM_LOG, wal->dir);
    mem_free(MEM_LOG, wal);
}

static struct wal *create(const struct wal_settings *settings)
{
    struct wal *wal = mem_zalloc(MEM_LOG, sizeof *wal);

    if (wal == NULL) return NULL;
    wal->settings = *settings;
    wal->fd = wal->dir_fd = wal->probe_fd = -1;
    wal->sync = settings->sync;
    wal->interval_ms = settings->interval_ms;
    wal->accepts = wal->reported_accepts = true;
    wal->space_bytes = wal->total_max_bytes = wal->copy_max_bytes = wal->copy_from = UINT64_MAX;
    wal->dir = mem_strdup(MEM_LOG, settings->dir);
    if (wal->dir == NULL) {
        mem_free(MEM_LOG, wal);
        return NULL;
    }
    locks_open(wal);
    wal->settings.dir = wal->dir;
    prepare_open(&wal->prepare, settings->disk, wal->dir, settings->reserve_bytes);
    return wal;
}

static int open_dir(struct wal *wal, struct error *error)
{
    int fd = wal->settings.disk->ops->open(wal->settings.disk, wal->dir, DISK_DIRECTORY);

    if (fd < 0)
        return error_set(error, LOOM_E_IO, "cannot open data directory %s: %s", wal->dir,
                         strerror(-fd));
    wal->dir_fd = fd;
    return 0;
}

/* resume() prepares the WAL for appending at the end position that recovery found. */
static int resume(struct wal *wal, struct recovered *recovered, struct error *error)
{
    struct disk *disk = wal->settings.disk;
    struct segment again;
    int rc = 0;

    wal->segments = recovered->segments;
    wal->n_segments = wal->segments_capacity = recovered->n;
    recovered->segments = NULL;
    for (size_t i = 0; i < wal->n_segments; i++)
        METRIC_ADD(wal->stats.disk_bytes, wal->segments[i].bytes);
    STORE_RELAXED(wal->stats.segments, wal->n_segments);
    wal->appended = wal->written = wal->durable = recovered->end;
    wal->checked_position = UINT64_MAX; /* Free space has not been checked yet. */
    wal->clean_to = recovered->last.closed ? recovered->end : 0;
    if (wal->n_segments > 0) wal->oldest = wal->segments[0].first;
    if (recovered->begin) return wal_begin_first(wal, error);
    rc = segment_open(disk, wal->dir, wal->segments[wal->n_segments - 1].number, DISK_WRITE, &again,
                      &wal->fd, error);
    if (rc != 0) wal->fd = -1;
    return rc;
}

static void join_writer(struct wal *wal)
{
    pthread_mutex_lock(&wal->lock);
    wal->stop_writer = true;
    pthread_cond_signal(&wal->wake_writer);
    pthread_mutex_unlock(&wal->lock);
    pthread_join(wal->writer, NULL);
}

static bool start_threads(struct wal *wal)
{
    if (pthread_create(&wal->writer, NULL, wal_writer_thread, wal) != 0) return false;
    if (pthread_create(&wal->thread, NULL, wal_thread, wal) == 0) return true;
    join_writer(wal);
    return false;
}

int wal_open(const struct wal_settings *settings, const struct wal_recovery *recovery,
             struct wal **ret, struct wal_report *ret_report, struct error *error)
{
    struct recovered recovered = {0};
    struct wal_report report = {0};
    struct wal *wal = create(settings);
    int rc;

    if (wal == NULL) return error_set(error, LOOM_E_NOMEM, "cannot open the WAL: out of memory");
    rc = recover_read(&wal->settings, recovery, &recovered, &report, error);
    if (rc == 0) rc = recover_repair(&wal->settings, &recovered, &report, error);
    if (rc == 0) rc = open_dir(wal, error);
    if (rc == 0) rc = resume(wal, &recovered, error);
    recover_free(&recovered);
    if (rc == 0 && !settings->inline_only && !start_threads(wal))
        rc = error_set(error, LOOM_E_LIMIT,
                       "cannot start the WAL thread: check the limit on threads (ulimit -u)");
    if (rc != 0) {
        destroy(wal);
        return rc;
    }
    *ret = wal;
    *ret_report = report;
    return 0;
}

void wal_close(struct wal *wal)
{
    if (wal == NULL) return;
    /* The writer thread ends first, because it may be waiting for the WAL thread. */
    if (!wal->settings.inline_only) join_writer(wal);
    pthread_mutex_lock(&wal->lock);
    wal->stop = true;
    pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
    if (wal->settings.inline_only) wal_thread(wal);
    else pthread_join(wal->thread, NULL);
    destroy(wal);
}

/* ---- append ---------------------------------------------------------------------------------- */

static bool reserve(struct wal_buffer *buffer, uint64_t bytes)
{
    size_t capacity = buffer->capacity ? buffer->capacity : BUFFER_BYTES_MIN;
    char *grown;

    if (buffer->used + bytes <= buffer->capacity) return true;
    while (capacity < buffer->used + bytes) capacity *= 2;
    /* The writer of a large frame has checked only that the frame itself fits in memory. */
    if (bytes > WAL_BUFFER_KEEP_BYTES && bytes > buffer->used)
        capacity = buffer->used + bytes + BUFFER_BYTES_MIN;
    grown = mem_realloc(MEM_LOG, buffer->at, capacity);
    if (grown == NULL) return false;
    buffer->at = grown;
    buffer->capacity = capacity;
    return true;
}

/* add() copies the frames to the end of the append buffer. It returns the position after them, or 0
 * if the WAL has failed, is closing or is out of memory. */
static uint64_t add(struct wal *wal, struct wal_frame *frames, const struct frame_packed *packed,
                    size_t n, uint64_t bytes)
{
    uint64_t position = 0;
    bool wake = false;

    pthread_mutex_lock(&wal->lock);
    /* Once a frame has been dropped, no later frame is accepted, because the WAL would have a
     * gap. */
    if (!wal->failed && !wal->stop && !wal->no_memory) {
        if (reserve(&wal->append, bytes)) {
            position = wal->appended;
            for (size_t i = 0; i < n; i++) {
                uint64_t put = frame_put(wal->append.at + wal->append.used, &frames[i], &packed[i],
                                         i + 1 == n);

                wal->append.used += put;
                frames[i].position = position;
                position += put;
            }
            wal_atomic_store(&wal->appended, position);
            METRIC_ADD(wal->stats.frames, n);
            METRIC_ADD(wal->stats.bytes, bytes);
        } else {
            wal->no_memory = wake = true;
        }
    }
    pthread_mutex_unlock(&wal->lock);
    if (wake) pthread_cond_signal(&wal->wake);
    return position;
}

uint64_t wal_append(struct wal *wal, struct wal_frame *frames, size_t n)
{
    uint64_t position = wal_append_deferred(wal, frames, n);

    if (__atomic_load_n(&wal->sync, __ATOMIC_RELAXED) == WAL_SYNC_ALWAYS) wal_write_soon(wal);
    return position;
}

#define PACK_MISSES_MAX 6 /* At this limit, compression is tried on one append in 64. */

/* pack_now() returns true if this append should try compression. Incompressible payloads tend to
 * come in runs, so each failed attempt doubles the number of appends that skip it. The counters are
 * only a heuristic, so relaxed atomics are enough. */
static bool pack_now(struct wal *wal)
{
    uint32_t skip = LOAD_RELAXED(wal->pack_skip);

    if (skip > 0) STORE_RELAXED(wal->pack_skip, skip - 1);
    return skip == 0;
}

static void pack_tried(struct wal *wal, bool shrank)
{
    uint32_t misses = shrank ? 0 : LOAD_RELAXED(wal->pack_misses) + 1;

    if (misses > PACK_MISSES_MAX) misses = PACK_MISSES_MAX;
    STORE_RELAXED(wal->pack_misses, misses);
    STORE_RELAXED(wal->pack_skip, (1u << misses) - 1);
}

uint64_t wal_append_deferred(struct wal *wal, struct wal_frame *frames, size_t n)
{
    struct frame_packed few[FRAMES_ON_STACK], *packed = few;
    uint64_t bytes = 0, position = 0;
    size_t scratch_bytes = 0, used = 0;
    char *scratch = NULL;

    ASSERT(n > 0);
    for (size_t i = 0; i < n; i++) {
        ASSERT(frames[i].payload.len <= WAL_PAYLOAD_MAX);
        ASSERT(frames[i].group < WAL_GROUPS_MAX);
        ASSERT(frames[i].kind >= WAL_ENTRY && frames[i].kind <= WAL_COMMIT);
        scratch_bytes += frame_pack_scratch_bytes(frames[i].payload);
    }
    if (n > FRAMES_ON_STACK) packed = mem_alloc(MEM_LOG, n * sizeof *packed);
    if (scratch_bytes > 0 && pack_now(wal) && mem_is_available(3 * scratch_bytes))
        scratch = mem_alloc(MEM_LOG, scratch_bytes);
    if (packed != NULL) {
        for (size_t i = 0; i < n; i++) {
            used += frame_pack(frames[i].payload, scratch ? scratch + used : NULL, &packed[i]);
            bytes += frame_bytes(packed[i].stored.len);
        }
        if (scratch != NULL) pack_tried(wal, used > 0);
        position = add(wal, frames, packed, n, bytes);
    } else {
        pthread_mutex_lock(&wal->lock);
        wal->no_memory = true;
        pthread_cond_signal(&wal->wake);
        pthread_mutex_unlock(&wal->lock);
    }
    mem_free(MEM_LOG, scratch);
    if (packed != few) mem_free(MEM_LOG, packed);
    return position;
}

/* ---- flushing -------------------------------------------------------------------------------- */

void wal_sync_soon(struct wal *wal)
{
    pthread_mutex_lock(&wal->lock);
    if (wal->sync != WAL_SYNC_ALWAYS) wal->flush_to = wal->durable_to = wal->appended;
    if (wal->idle) pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
}

int wal_flush(struct wal *wal, uint64_t timeout_ms)
{
    struct timespec deadline = wal_timespec(wal_now_ms() + timeout_ms);
    uint64_t target;
    int rc = 0;

    if (wal->settings.inline_only) return wal_work_inline(wal);
    pthread_mutex_lock(&wal->lock);
    target = wal->appended;
    if (wal->flush_to < target) wal->flush_to = target;
    pthread_cond_signal(&wal->wake);
    while (!wal->failed && wal_atomic_load(&wal->durable) < target && rc == 0)
        rc = pthread_cond_clockwait(&wal->done, &wal->lock, CLOCK_MONOTONIC, &deadline);
    rc = wal_atomic_load(&wal->durable) >= target ? 0 : wal->failed ? LOOM_E_IO : LOOM_E_TIMEOUT;
    pthread_mutex_unlock(&wal->lock);
    return rc;
}

/* ---- accessors and settings ------------------------------------------------------------------ */

uint64_t wal_position(const struct wal *wal) { return wal_atomic_load(&wal->appended); }
uint64_t wal_durable_position(const struct wal *wal) { return wal_atomic_load(&wal->durable); }
uint64_t wal_released(const struct wal *wal) { return wal_atomic_load(&wal->released); }
uint64_t wal_space_bytes(const struct wal *wal) { return wal_atomic_load(&wal->space_bytes); }
uint64_t wal_oldest(const struct wal *wal) { return wal_atomic_load(&wal->oldest); }
const struct wal_stats *wal_stats(const struct wal *wal) { return &wal->stats; }

bool wal_accepts(const struct wal *wal) { return __atomic_load_n(&wal->accepts, __ATOMIC_RELAXED); }

bool wal_is_behind(const struct wal *wal)
{
    uint64_t written = wal_atomic_load(&wal->written);

    return wal_position(wal) - written > headroom_part(8, 2 * WAL_BUFFER_KEEP_BYTES, UINT64_MAX);
}

void wal_release(struct wal *wal, uint64_t position)
{
    pthread_mutex_lock(&wal->lock);
    if (position > wal_atomic_load(&wal->released)) {
        wal_atomic_store(&wal->released, position);
        wal->maintenance_requested = true;
        pthread_cond_signal(&wal->wake);
    }
    pthread_mutex_unlock(&wal->lock);
}

void wal_set_retention(struct wal *wal, uint64_t total_bytes, uint64_t copy_bytes)
{
    wal_atomic_store(&wal->total_max_bytes, total_bytes);
    wal_atomic_store(&wal->copy_max_bytes, copy_bytes);
}

void wal_keep_for_copy(struct wal *wal, bool keep)
{
    pthread_mutex_lock(&wal->lock);
    wal->copy_from = keep ? wal_atomic_load(&wal->released) : UINT64_MAX;
    wal->copy_to = wal->appended;
    wal->maintenance_requested = true;
    pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
}

void wal_set_sync(struct wal *wal, enum wal_sync sync, uint32_t interval_ms)
{
    pthread_mutex_lock(&wal->lock);
    if (wal->sync == WAL_SYNC_ALWAYS) wal->flush_to = wal->durable_to = wal->appended;
    __atomic_store_n(&wal->sync, sync, __ATOMIC_RELAXED);
    wal->interval_ms = interval_ms;
    pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
}
