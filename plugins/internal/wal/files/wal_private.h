/* This header holds the internal state and functions of the WAL. Only the wal*.c files of this
 * directory include it.
 *
 * The WAL has two mutexes:
 * - lock protects the append buffer and the requests to the WAL thread. It is held for one memory
 *   copy at most.
 * - writing protects the segment files. It is held during a write, but during a sync only when a
 *   segment ends.
 *
 * Take writing before lock, and writing before the mutex in struct prepare. Only the WAL thread
 * syncs and closes files, so it can sync without holding a mutex. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_WAL_PRIVATE_H
#define PLUGINS_INTERNAL_WAL_FILES_WAL_PRIVATE_H

#include <pthread.h>

#include "plugins/internal/wal/files/prepare.h"
#include "plugins/internal/wal/files/recover.h"
#include "plugins/internal/wal/files/wal.h"

#define WAL_RETIRED_MAX 4
#define WAL_BUFFER_KEEP_BYTES (1u << 20) /* A larger buffer is freed after a burst of writes. */
#define WAL_SPACE_CHECK_MS 250u
#define WAL_NEVER UINT64_MAX

/* This buffer holds complete atomic batches back to back, in their on-disk layout. */
struct wal_buffer {
    char *at;
    size_t used, capacity;
};

struct wal {
    struct wal_settings settings;
    char *dir;
    /* Descriptor of dir. It stays open so that dir can be synced when no descriptor is free. */
    int dir_fd;
    struct wal_stats stats;

    /* These fields are protected by lock. */
    pthread_mutex_t lock;
    pthread_cond_t wake; /* Wakes the WAL thread. */
    pthread_cond_t done; /* Wakes the threads that wait in wal_flush(). */
    struct wal_buffer append;
    enum wal_sync sync;
    uint32_t interval_ms;
    bool idle; /* True while the WAL thread sleeps and must be signaled for new work. */
    /* Atomic counters that throttle compression attempts; see pack_now() in wal.c. */
    uint32_t pack_skip, pack_misses;
    pthread_cond_t wake_writer; /* Wakes the writer thread. */
    bool write_requested, probe_requested, stop_writer;
    bool is_paused; /* While this is true, the WAL thread starts no work. Tests set it. */
    bool stop, maintenance_requested;
    /* True if a frame was dropped for lack of memory. No frame may follow, and the WAL thread fails
     * the WAL. */
    bool no_memory;
    bool failed; /* True after a fatal error. It is read atomically without the lock. */
    struct error why;
    uint64_t flush_to; /* Position that wal_flush() waits for. */
    /* durable() must be called up to this position, even if sync is no longer "always". */
    uint64_t durable_to;
    /* The positions that a copy of the directory needs. copy_from is UINT64_MAX without a copy. */
    uint64_t copy_from, copy_to;

    /* These fields are protected by writing. */
    pthread_mutex_t writing;
    pthread_cond_t retired_less;
    struct wal_buffer write;
    size_t write_at;          /* Bytes of the write buffer that have been written. */
    struct segment *segments; /* All segments, oldest first. The last is the current segment. */
    size_t n_segments, segments_capacity;
    int fd;
    int retired[WAL_RETIRED_MAX]; /* Descriptors of full segments that are not synced yet. */
    /* Number of retired descriptors. It is stored atomically, because the WAL thread reads it
     * without the mutex. */
    size_t n_retired;
    bool dir_dirty;
    uint64_t frames_written;
    struct prepare prepare;
    size_t next_checked; /* The index of the segment with which wal_check_files() continues. */

    /* These fields are accessed atomically. */
    uint64_t appended, written, durable, released, oldest;
    uint64_t space_bytes, total_max_bytes, copy_max_bytes; /* See wal_set_retention(). */
    bool accepts;
    bool stuck; /* True while appended frames wait for disk space. */
    bool below_reserve;
    enum wal_loss loss;
    uint64_t lost_segment;  /* The number of the segment, with WAL_LOST_SEGMENT. */
    uint64_t recovery_from; /* The argument of the last wal_probe_soon(). */
    /* Monotonic time at which the WAL thread will wake without a signal. It is 0 while the thread
     * works, because the thread then checks for new work before it sleeps. It is WAL_NEVER during
     * that check and during a sleep without a timeout. It is set under lock; see
     * wal_notify_thread(). */
    uint64_t wakes_ms;
    uint64_t retry_ms; /* While stuck is true, no write is retried before this time. */
    /* The WAL thread, or a caller that does its work, sets these fields. wal_notify_thread() reads
     * them. */
    uint64_t next_sync_ms, next_space_ms, checked_position;

    /* These fields are private to the WAL thread. */
    pthread_t thread, writer;
    int probe_fd; /* Descriptor of the scratch file for probes. It is negative if there is none. */
    uint64_t synced_ms; /* Time of the last sync, of frames or of the scratch file. */
    /* Position of the close mark that wal_open() found, or 0 if it found none. */
    uint64_t clean_to;
    uint64_t frames_synced, next_maintenance_ms, next_prepare_ms;
    /* Deadline for deleting the oldest released segment, or 0 if none is due. */
    uint64_t delete_by_ms;
    bool reported_accepts;
};

static inline uint64_t wal_atomic_load(const uint64_t *at)
{
    return __atomic_load_n(at, __ATOMIC_ACQUIRE);
}
static inline void wal_atomic_store(uint64_t *at, uint64_t value)
{
    __atomic_store_n(at, value, __ATOMIC_RELEASE);
}
static inline bool wal_flag(const bool *at) { return __atomic_load_n(at, __ATOMIC_ACQUIRE); }
static inline void wal_flag_set(bool *at, bool value)
{
    __atomic_store_n(at, value, __ATOMIC_RELEASE);
}
static inline bool wal_failed(const struct wal *wal) { return wal_flag(&wal->failed); }
/* wal_fail() makes the WAL reject all further operations. Only the first call invokes fatal(). The
 * caller must hold neither mutex. */
void wal_fail(struct wal *wal, const struct error *why);
uint64_t wal_now_ms(void);
static inline struct timespec wal_timespec(uint64_t ms)
{
    return (struct timespec){.tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000};
}

/* The following functions are defined in wal_write.c. */

/* wal_write_pending() writes all appended frames to segment files. The caller holds writing. strict
 * is true on the WAL thread, and a full segment is then synced before the next one begins.
 * Errors: LOOM_E_NOSPACE if the disk is full; retry at wal->retry_ms, which is WAL_SPACE_CHECK_MS
 * later. LOOM_E_BUSY if too many full segments wait to be synced. LOOM_E_IO. */
int wal_write_pending(struct wal *wal, bool strict, struct error *error);
/* wal_rotate() seals the current segment and begins a new one with space for at least bytes of
 * frames. The caller holds writing. */
int wal_rotate(struct wal *wal, uint64_t bytes, bool strict, struct error *error);
/* wal_begin_first() creates the segment that follows the recovered segments. Only wal_open() calls
 * it. */
int wal_begin_first(struct wal *wal, struct error *error);
/* wal_sync_files() syncs everything that has been written and advances wal->durable.
 * Thread: the WAL thread. */
int wal_sync_files(struct wal *wal, struct error *error);
/* wal_sync_dir() syncs the data directory, which makes renames and deletions durable. */
int wal_sync_dir(struct wal *wal, struct error *error);
/* wal_close_mark() writes and syncs a close mark after the last frame, to record a clean shutdown.
 * Thread: the WAL thread. */
int wal_close_mark(struct wal *wal, struct error *error);
void wal_buffer_free(struct wal_buffer *buffer);

/* The following functions are defined in wal_space.c. */

/* wal_accepts_update() recomputes the result of wal_accepts(). The caller holds writing. */
void wal_accepts_update(struct wal *wal);
/* wal_ensure_space() makes sure that the next segment file is ready when the current segment is
 * nearly full. It finishes the file if the WAL thread has not done so yet. If the disk has no space
 * for it, the WAL stops accepting writes. The caller holds writing.
 * Errors: LOOM_E_IO. */
int wal_ensure_space(struct wal *wal, struct error *error);
/* wal_maintain() does one small step of background work: checking free space, deleting a released
 * segment and preallocating the next one. busy means that frames wait to be written. *ret_next_ms
 * receives the wal_now_ms() time of the next step: 0 means immediately, and WAL_NEVER means that no
 * step is scheduled.
 * Thread: the WAL thread. */
int wal_maintain(struct wal *wal, bool busy, uint64_t now_ms, uint64_t *ret_next_ms,
                 struct error *error);

/* The following functions are defined in wal_thread.c. */

void *wal_thread(void *arg);
/* wal_writer_thread() is defined in wal_writer.c. */
void *wal_writer_thread(void *arg);
/* wal_notify_thread() is called after a write or a failed attempt to write. It wakes the WAL thread
 * if that thread would otherwise sleep past its next deadline. The usual case needs only atomic
 * operations. The caller must not hold lock. */
void wal_notify_thread(struct wal *wal);

static inline uint64_t sooner(uint64_t a_ms, uint64_t b_ms) { return a_ms < b_ms ? a_ms : b_ms; }

#endif
