/* This file implements the public functions of the WAL (see wal.h). File writing is in wal_write.c,
 * and the WAL thread is in wal_thread.c. */
#include "plugins/wal/journal/log.h"

#include <string.h>
#include <time.h>

#include "core/base/mem.h"
#include "plugins/wal/journal/log_private.h"

#define BUFFER_BYTES_MIN (64u << 10)
#define FRAMES_ON_STACK 16

/* ---- open and close -------------------------------------------------------------------------- */

/* mutexes_open() creates adaptive mutexes, which spin briefly before they sleep. With sync =
 * interval or never, the I/O threads each write a few kilobytes while holding a mutex, and waiting
 * for that takes less time than sleeping and being woken. */
static void mutexes_open(struct log *log)
{
    pthread_mutexattr_t attr;

    pthread_mutexattr_init(&attr);
    pthread_mutexattr_settype(&attr, PTHREAD_MUTEX_ADAPTIVE_NP);
    pthread_mutex_init(&log->lock, &attr);
    pthread_mutex_init(&log->writing, &attr);
    pthread_mutexattr_destroy(&attr);
}

static int locks_open(struct log *log)
{
    pthread_condattr_t attr;
    int rc = pthread_condattr_init(&attr);

    if (rc != 0) return LOOM_E_NOMEM;
    pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    mutexes_open(log);
    pthread_cond_init(&log->wake, &attr);
    pthread_cond_init(&log->done, &attr);
    pthread_cond_init(&log->retired_less, &attr);
    pthread_condattr_destroy(&attr);
    return 0;
}

static void destroy(struct log *log)
{
    struct disk *disk = log->settings.disk;

    if (log->fd >= 0) disk->ops->close(disk, log->fd);
    if (log->folder >= 0) disk->ops->close(disk, log->folder);
    for (size_t i = 0; i < log->n_retired; i++) disk->ops->close(disk, log->retired[i]);
    prepare_close(&log->prepare);
    pthread_mutex_destroy(&log->lock);
    pthread_mutex_destroy(&log->writing);
    pthread_cond_destroy(&log->wake);
    pthread_cond_destroy(&log->done);
    pthread_cond_destroy(&log->retired_less);
    log_buffer_free(&log->append);
    log_buffer_free(&log->write);
    mem_free(MEM_BUFFER, log->segments);
    mem_free(MEM_BUFFER, log->dir);
    mem_free(MEM_BUFFER, log);
}

static struct log *create(const struct log_settings *settings)
{
    struct log *log = mem_zalloc(MEM_BUFFER, sizeof *log);

    if (log == NULL) return NULL;
    log->settings = *settings;
    log->fd = log->folder = -1;
    log->sync = settings->sync;
    log->interval_ms = settings->interval_ms;
    log->accepts = log->told_accepts = true;
    log->dir = mem_strdup(MEM_BUFFER, settings->dir);
    if (log->dir == NULL || locks_open(log) != 0) {
        mem_free(MEM_BUFFER, log->dir);
        mem_free(MEM_BUFFER, log);
        return NULL;
    }
    log->settings.dir = log->dir;
    prepare_open(&log->prepare, settings->disk, log->dir, settings->reserve_bytes);
    return log;
}

static int open_folder(struct log *log, struct error *error)
{
    int fd = log->settings.disk->ops->open(log->settings.disk, log->dir, DISK_FOLDER);

    if (fd < 0)
        return error_set(error, LOOM_E_IO, "%s: cannot be opened: %s", log->dir, strerror(-fd));
    log->folder = fd;
    return 0;
}

/* resume() prepares the WAL for appending at the end position that recovery found. */
static int resume(struct log *log, struct recovered *recovered, struct error *error)
{
    struct disk *disk = log->settings.disk;
    struct segment again;
    int rc = 0;

    log->segments = recovered->segments;
    log->n_segments = log->room_segments = recovered->n;
    recovered->segments = NULL;
    for (size_t i = 0; i < log->n_segments; i++)
        METRIC_ADD(log->stats.disk_bytes, log->segments[i].bytes);
    METRIC_SET(log->stats.segments, log->n_segments);
    log->appended = log->written = log->durable = recovered->end;
    log->checked_position = UINT64_MAX; /* Free space has not been checked yet. */
    log->clean_to = recovered->last.closed ? recovered->end : 0;
    if (log->n_segments > 0) log->oldest = log->segments[0].first;
    if (recovered->begin) return log_begin_first(log, error);
    rc = segment_open(disk, log->dir, log->segments[log->n_segments - 1].number, DISK_WRITE, &again,
                      &log->fd, error);
    if (rc != 0) log->fd = -1;
    return rc;
}

int log_open(const struct log_settings *settings, const struct log_recovery *recovery,
             struct log **ret, struct log_report *ret_report, struct error *error)
{
    struct recovered recovered = {0};
    struct log_report report = {0};
    struct log *log = create(settings);
    int rc;

    if (log == NULL) return error_set(error, LOOM_E_NOMEM, "no memory for the log");
    rc = recover_read(&log->settings, recovery, &recovered, &report, error);
    if (rc == 0) rc = recover_settle(&log->settings, &recovered, &report, error);
    if (rc == 0) rc = open_folder(log, error);
    if (rc == 0) rc = resume(log, &recovered, error);
    recover_free(&recovered);
    if (rc == 0 && !settings->inline_only &&
        pthread_create(&log->thread, NULL, log_thread, log) != 0)
        rc = error_set(error, LOOM_E_LIMIT, "no thread for the log can be started");
    if (rc != 0) {
        destroy(log);
        return rc;
    }
    *ret = log;
    *ret_report = report;
    return 0;
}

void log_close(struct log *log)
{
    if (log == NULL) return;
    pthread_mutex_lock(&log->lock);
    log->stop = true;
    pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
    if (log->settings.inline_only) log_thread(log);
    else pthread_join(log->thread, NULL);
    destroy(log);
}

/* ---- append ---------------------------------------------------------------------------------- */

static bool reserve(struct log_buffer *buffer, uint64_t bytes)
{
    size_t room = buffer->room ? buffer->room : BUFFER_BYTES_MIN;
    char *grown;

    if (buffer->used + bytes <= buffer->room) return true;
    while (room < buffer->used + bytes) room *= 2;
    grown = mem_realloc(MEM_BUFFER, buffer->at, room);
    if (grown == NULL) return false;
    buffer->at = grown;
    buffer->room = room;
    return true;
}

/* add() copies the frames to the end of the append buffer. It returns the position after them, or 0
 * if the WAL has failed, is closing or is out of memory. */
static uint64_t add(struct log *log, struct log_frame *frames, const struct frame_packed *packed,
                    size_t n, uint64_t bytes)
{
    uint64_t position = 0;
    bool wake = false;

    pthread_mutex_lock(&log->lock);
    /* Once a frame has been dropped, no later frame is accepted, because the WAL would have a
     * gap. */
    if (!log->failed && !log->stop && !log->no_memory) {
        if (reserve(&log->append, bytes)) {
            position = log->appended;
            for (size_t i = 0; i < n; i++) {
                uint64_t put = frame_put(log->append.at + log->append.used, &frames[i], &packed[i],
                                         i + 1 == n);

                log->append.used += put;
                frames[i].position = position;
                position += put;
            }
            log_store(&log->appended, position);
            METRIC_ADD(log->stats.frames, n);
            METRIC_ADD(log->stats.bytes, bytes);
        } else {
            log->no_memory = wake = true;
        }
    }
    pthread_mutex_unlock(&log->lock);
    if (wake) pthread_cond_signal(&log->wake);
    return position;
}

uint64_t log_append(struct log *log, struct log_frame *frames, size_t n)
{
    uint64_t position = log_gather(log, frames, n);

    if (__atomic_load_n(&log->sync, __ATOMIC_RELAXED) == LOG_SYNC_ALWAYS) log_write(log);
    return position;
}

#define PACK_MISSES_MAX 6 /* At this limit, compression is tried on one append in 64. */

/* pack_now() returns true if this append should try compression. Incompressible payloads tend to
 * come in runs, so each failed attempt doubles the number of appends that skip it. The counters are
 * only a heuristic, so relaxed atomics are enough. */
static bool pack_now(struct log *log)
{
    uint32_t skip = METRIC_READ(log->pack_skip);

    if (skip > 0) METRIC_SET(log->pack_skip, skip - 1);
    return skip == 0;
}

static void pack_tried(struct log *log, bool shrank)
{
    uint32_t misses = shrank ? 0 : METRIC_READ(log->pack_misses) + 1;

    if (misses > PACK_MISSES_MAX) misses = PACK_MISSES_MAX;
    METRIC_SET(log->pack_misses, misses);
    METRIC_SET(log->pack_skip, (1u << misses) - 1);
}

uint64_t log_gather(struct log *log, struct log_frame *frames, size_t n)
{
    struct frame_packed few[FRAMES_ON_STACK], *packed = few;
    uint64_t bytes = 0, position = 0;
    size_t room = 0, used = 0;
    char *scratch = NULL;

    LOOM_ASSERT(n > 0);
    for (size_t i = 0; i < n; i++) {
        LOOM_ASSERT(frames[i].payload.bytes <= LOG_PAYLOAD_MAX);
        LOOM_ASSERT(frames[i].group < LOG_GROUPS_MAX);
        LOOM_ASSERT(frames[i].kind >= LOG_ENTRY && frames[i].kind <= LOG_COMMIT);
        room += frame_pack_room(frames[i].payload);
    }
    if (n > FRAMES_ON_STACK) packed = mem_alloc(MEM_BUFFER, n * sizeof *packed);
    if (room > 0 && pack_now(log)) scratch = mem_alloc(MEM_BUFFER, room);
    if (packed != NULL) {
        for (size_t i = 0; i < n; i++) {
            used += frame_pack(frames[i].payload, scratch ? scratch + used : NULL, &packed[i]);
            bytes += frame_bytes(packed[i].stored.bytes);
        }
        if (scratch != NULL) pack_tried(log, used > 0);
        position = add(log, frames, packed, n, bytes);
    } else {
        pthread_mutex_lock(&log->lock);
        log->no_memory = true;
        pthread_cond_signal(&log->wake);
        pthread_mutex_unlock(&log->lock);
    }
    mem_free(MEM_BUFFER, scratch);
    if (packed != few) mem_free(MEM_BUFFER, packed);
    return position;
}

/* ---- write, flush ---------------------------------------------------------------------------- */

/* wait_for_retired() wakes the WAL thread and waits until it has synced some of the full (retired)
 * segments. The caller holds wal->writing. */
static void wait_for_retired(struct log *log)
{
    pthread_mutex_lock(&log->lock);
    pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
    pthread_cond_wait(&log->retired_less, &log->writing);
}

int log_write(struct log *log)
{
    struct error error = {0};
    int rc = 0;

    if (log_failed(log)) return LOOM_E_IO;
    if (__atomic_load_n(&log->sync, __ATOMIC_RELAXED) == LOG_SYNC_ALWAYS) {
        pthread_mutex_lock(&log->lock);
        if (log->idle && log->append.used > 0) pthread_cond_signal(&log->wake);
        pthread_mutex_unlock(&log->lock);
        return 0;
    }
    pthread_mutex_lock(&log->writing);
    if (log_flag(&log->stuck) && log_now_ms() < log_load(&log->retry_ms)) {
        pthread_mutex_unlock(&log->writing);
        return LOOM_E_NOSPACE;
    }
    while ((rc = log_pending(log, false, &error)) == LOOM_E_BUSY && !log_failed(log))
        wait_for_retired(log);
    if (rc == 0) rc = log_room(log, &error);
    if (rc == LOOM_E_NOSPACE) log_accepts_update(log);
    pthread_mutex_unlock(&log->writing);
    log_nudge(log);
    if (rc == 0 || rc == LOOM_E_NOSPACE) return rc;
    if (rc != LOOM_E_BUSY) log_fail(log, &error);
    return LOOM_E_IO;
}

void log_sync_soon(struct log *log)
{
    pthread_mutex_lock(&log->lock);
    if (log->sync != LOG_SYNC_ALWAYS) log->flush_to = log->durable_to = log->appended;
    if (log->idle) pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
}

int log_flush(struct log *log, uint64_t timeout_ms)
{
    struct timespec deadline = log_timespec(log_now_ms() + timeout_ms);
    uint64_t target;
    int rc = 0;

    if (log->settings.inline_only) return log_work_inline(log);
    pthread_mutex_lock(&log->lock);
    target = log->appended;
    if (log->flush_to < target) log->flush_to = target;
    pthread_cond_signal(&log->wake);
    while (!log->failed && log_load(&log->durable) < target && rc == 0)
        rc = pthread_cond_timedwait(&log->done, &log->lock, &deadline);
    rc = log_load(&log->durable) >= target ? 0 : log->failed ? LOOM_E_IO : LOOM_E_TIMEOUT;
    pthread_mutex_unlock(&log->lock);
    return rc;
}

/* ---- accessors and settings ------------------------------------------------------------------ */

uint64_t log_position(const struct log *log) { return log_load(&log->appended); }
uint64_t log_durable_position(const struct log *log) { return log_load(&log->durable); }
uint64_t log_oldest(const struct log *log) { return log_load(&log->oldest); }
const struct log_stats *log_stats(const struct log *log) { return &log->stats; }

bool log_accepts(const struct log *log) { return __atomic_load_n(&log->accepts, __ATOMIC_RELAXED); }

void log_release(struct log *log, uint64_t position)
{
    pthread_mutex_lock(&log->lock);
    if (position > log_load(&log->released)) {
        log_store(&log->released, position);
        log->chores_wanted = true;
        pthread_cond_signal(&log->wake);
    }
    pthread_mutex_unlock(&log->lock);
}

void log_set_sync(struct log *log, enum log_sync sync, uint32_t interval_ms)
{
    pthread_mutex_lock(&log->lock);
    if (log->sync == LOG_SYNC_ALWAYS) log->flush_to = log->durable_to = log->appended;
    __atomic_store_n(&log->sync, sync, __ATOMIC_RELAXED);
    log->interval_ms = interval_ms;
    pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
}
