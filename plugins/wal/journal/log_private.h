/* log_private.h - what log.c (doors), log_write.c (memory to files) and log_thread.c (when, and
 * chores) share.  No other file includes it.
 *
 * Order of locks: writing -> lock; writing -> prepare's.
 *   lock     what has been appended, and what the thread is asked for; held for a copy at most
 *   writing  the files; held for a write, never for a sync unless a segment ends
 * Only the log's thread syncs and closes files, so that it needs no lock while it does.
 */
#ifndef PLUGINS_WAL_JOURNAL_LOG_PRIVATE_H
#define PLUGINS_WAL_JOURNAL_LOG_PRIVATE_H

#include <pthread.h>

#include "plugins/wal/journal/log.h"
#include "plugins/wal/journal/prepare.h"
#include "plugins/wal/journal/recover.h"

#define LOG_RETIRED_MAX 4
#define LOG_BUFFER_KEEP_BYTES (1u << 20) /* more than this is given back after a burst */
#define LOG_SPACE_CHECK_MS 250u
#define LOG_NEVER UINT64_MAX

/* Whole bundles, one after the other, as they will lie in the file. */
struct log_buffer {
    char *at;
    size_t used, room;
};

struct log {
    struct log_settings settings;
    char *dir;
    int folder; /* dir, open: names are synced also when there is no descriptor to be had */
    struct log_stats stats;

    /* ---- lock */
    pthread_mutex_t lock;
    pthread_cond_t wake; /* the thread */
    pthread_cond_t done; /* for a thread that waits for a flush */
    struct log_buffer append;
    enum log_sync sync;
    uint32_t interval_ms;
    bool idle;                       /* the thread waits: it must be woken for anything new */
    uint32_t pack_skip, pack_misses; /* atomic: how LZ4 fared lately, see log_gather() */
    bool here;                       /* log_sync_here() does the thread's work */
    bool waits_here;                 /* and the thread waits for that */
    bool stop, chores_wanted;
    bool no_memory; /* a frame is missing: none may follow it, and the thread fails the log */
    bool failed;    /* atomic reads elsewhere */
    struct error why;
    uint64_t flush_to;   /* position that log_flush() waits for */
    uint64_t durable_to; /* appended while sync was always: durable() is owed */

    /* ---- writing */
    pthread_mutex_t writing;
    pthread_cond_t retired_less;
    struct log_buffer write;
    size_t write_at;          /* of it has been written */
    struct segment *segments; /* the last one is being written */
    size_t n_segments, room_segments;
    int fd;
    int retired[LOG_RETIRED_MAX]; /* full, not synced yet */
    size_t n_retired;             /* atomic writes: the thread looks without the lock */
    bool dir_dirty;
    uint64_t frames_written;
    struct prepare prepare;

    /* ---- atomic */
    uint64_t appended, written, durable, released, oldest;
    bool accepts;
    bool stuck; /* what was appended waits for space */
    bool below_reserve;
    /* When the thread wakes by itself; 0: it is awake, and looks before it sleeps; LOG_NEVER too
     * while it looks.  Set under lock: log_nudge(). */
    uint64_t wakes_ms;
    uint64_t retry_ms; /* stuck: no write is tried again before */
    /* Set by the thread (or the caller that does its work), and looked at by log_nudge(). */
    uint64_t next_sync_ms, next_space_ms, checked_position;

    /* ---- the thread's own */
    pthread_t thread;
    uint64_t clean_to; /* the close mark found when it was opened says so */
    uint64_t frames_synced, next_chore_ms, next_prepare_ms;
    uint64_t delete_by_ms; /* there is a segment to delete: then at the latest; 0: there is none */
    bool told_accepts;
};

static inline uint64_t log_load(const uint64_t *at)
{
    return __atomic_load_n(at, __ATOMIC_ACQUIRE);
}
static inline void log_store(uint64_t *at, uint64_t value)
{
    __atomic_store_n(at, value, __ATOMIC_RELEASE);
}
static inline bool log_flag(const bool *at) { return __atomic_load_n(at, __ATOMIC_ACQUIRE); }
static inline void log_flag_set(bool *at, bool value)
{
    __atomic_store_n(at, value, __ATOMIC_RELEASE);
}
static inline bool log_failed(const struct log *log) { return log_flag(&log->failed); }
/* log_fail - from now on everything is refused.  Tells once.  No lock is held. */
void log_fail(struct log *log, const struct error *why);
uint64_t log_now_ms(void);
static inline struct timespec log_timespec(uint64_t ms)
{
    return (struct timespec){.tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000};
}

/* ---- log_write.c */

/* log_pending - [writing] write everything that was appended.  strict: this is the log's thread,
 * and a segment that ends is synced before the next one begins.  0; LOOM_E_NOSPACE: stuck, later;
 * LOOM_E_BUSY: too many segments wait for their sync; LOOM_E_IO.  While stuck, at most one try per
 * LOG_SPACE_CHECK_MS is worth it: at retry_ms. */
int log_pending(struct log *log, bool strict, struct error *error);
/* log_rotate - [writing] seal the current segment, begin one with room for so many bytes. */
int log_rotate(struct log *log, uint64_t bytes, bool strict, struct error *error);
/* log_begin_first - [log_open()] the segment after those recovered. */
int log_begin_first(struct log *log, struct error *error);
/* log_sync_files - [log thread] what was written so far is on disk afterwards. */
int log_sync_files(struct log *log, struct error *error);
/* log_sync_names - every name given or taken so far is on disk afterwards. */
int log_sync_names(struct log *log, struct error *error);
/* log_close_mark - [log thread] say behind the last frame that the end is in order. */
int log_close_mark(struct log *log, struct error *error);
void log_buffer_free(struct log_buffer *buffer);

/* ---- log_space.c: room, and what to delete */

/* log_accepts_update - [writing] */
void log_accepts_update(struct log *log);
/* log_room - [writing] before the current segment is full: is there a next one?  Makes it if the
 * thread was not fast enough, and stops accepting if that fails.  LOOM_E_IO. */
int log_room(struct log *log, struct error *error);
/* log_chores - [log thread] one small step of what is not urgent; when to come back, in ms of
 * log_now_ms(): 0 at once, LOG_NEVER when something changes. */
int log_chores(struct log *log, bool busy, uint64_t now_ms, uint64_t *ret_next_ms,
               struct error *error);

/* ---- log_thread.c */

void *log_thread(void *arg);
/* log_work_inline - what the thread would do now, on the caller's; inline_only. */
int log_work_inline(struct log *log);
/* log_nudge - something was written, or could not be: wake the thread if it would sleep for longer
 * than that allows.  One atomic look when it would not.  lock is not held. */
void log_nudge(struct log *log);

static inline uint64_t sooner(uint64_t a_ms, uint64_t b_ms) { return a_ms < b_ms ? a_ms : b_ms; }

#endif
