/* This file implements the WAL thread, which schedules and performs writes, syncs and maintenance.
 * See wal_private.h. */
#include <time.h>

#include "core/base/clock.h"
#include "plugins/wal/journal/log_private.h"

/* Maximum number of maintenance steps in one wal_work_inline() call. */
#define INLINE_CHORES 1024

uint64_t log_now_ms(void) { return clock_monotonic_ns() / 1000000; }

void log_fail(struct log *log, const struct error *why)
{
    bool first;

    pthread_mutex_lock(&log->lock);
    first = !log->failed;
    if (first) log->why = *why;
    log_flag_set(&log->failed, true);
    log_flag_set(&log->accepts, false);
    pthread_cond_broadcast(&log->done);
    pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
    pthread_mutex_lock(&log->writing);
    pthread_cond_broadcast(&log->retired_less);
    pthread_mutex_unlock(&log->writing);
    if (first && log->settings.fatal != NULL) log->settings.fatal(log->settings.arg, &log->why);
}

/* This struct lists the work that the WAL thread has to do now. */
struct work {
    bool write, sync, stop, chores;
};

/* due_ms() returns the time at which earlier writes need the WAL thread for a sync, a retry or a
 * check of the free space. Any thread may call it. */
static uint64_t due_ms(struct log *log)
{
    uint64_t written = log_load(&log->written), due = LOG_NEVER;

    if (__atomic_load_n(&log->n_retired, __ATOMIC_ACQUIRE) > 0) return 0;
    if (log_flag(&log->stuck)) due = log_load(&log->retry_ms);
    if (__atomic_load_n(&log->sync, __ATOMIC_RELAXED) == LOG_SYNC_INTERVAL &&
        written > log_load(&log->durable))
        due = sooner(due, log_load(&log->next_sync_ms));
    if (written != log_load(&log->checked_position))
        due = sooner(due, log_load(&log->next_space_ms));
    return due;
}

/* This function cannot lose a wakeup. The WAL thread updates wakes_ms before it checks for work,
 * and other threads publish their work before they read wakes_ms. Both access wakes_ms with an
 * atomic read-modify-write, so the second thread sees the first thread's changes. */
void log_nudge(struct log *log)
{
    if (__atomic_fetch_add(&log->wakes_ms, 0, __ATOMIC_ACQ_REL) <= due_ms(log)) return;
    pthread_mutex_lock(&log->lock);
    if (log_load(&log->wakes_ms) > due_ms(log)) pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
}

/* work_of() returns the work that is due at now_ms. *ret_at_ms receives the time of the next
 * scheduled work. The caller holds wal->lock. */
static struct work work_of(struct log *log, uint64_t now_ms, uint64_t *ret_at_ms)
{
    uint64_t written = log_load(&log->written), durable = log_load(&log->durable);
    bool always = log->sync == LOG_SYNC_ALWAYS, stuck = log_flag(&log->stuck);
    struct work work = {.stop = log->stop};

    *ret_at_ms = sooner(log->next_chore_ms, due_ms(log));
    if (log->failed) return work;
    work.chores = log->chores_wanted || now_ms >= log->next_chore_ms ||
                  (written != log->checked_position && now_ms >= log->next_space_ms);
    work.write = (always && log->append.used > 0) || log->flush_to > durable || stuck;
    if (stuck && now_ms < log_load(&log->retry_ms)) work.write = false;
    work.sync = work.write || (always && written > durable) ||
                __atomic_load_n(&log->n_retired, __ATOMIC_ACQUIRE) > 0;
    if (log->sync == LOG_SYNC_INTERVAL && written > durable &&
        now_ms >= log_load(&log->next_sync_ms))
        work.sync = true;
    return work;
}

static void wait_until(struct log *log, uint64_t at_ms)
{
    struct timespec at = log_timespec(at_ms);

    log->idle = true;
    log_store(&log->wakes_ms, at_ms);
    if (at_ms == LOG_NEVER) pthread_cond_wait(&log->wake, &log->lock);
    else pthread_cond_timedwait(&log->wake, &log->lock, &at);
    log->idle = false;
}

static struct work wait_for_work(struct log *log)
{
    struct work work;
    bool no_memory;

    pthread_mutex_lock(&log->lock);
    for (;;) {
        uint64_t at_ms;
        /* wal_sync_here() is doing this thread's work and signals when it has finished. */
        if (log->here) {
            log->waits_here = true;
            wait_until(log, LOG_NEVER);
            log->waits_here = false;
            continue;
        }
        /* This exchange pairs with the read in wal_notify_thread(). */
        __atomic_exchange_n(&log->wakes_ms, LOG_NEVER, __ATOMIC_ACQ_REL);
        work = work_of(log, log_now_ms(), &at_ms);
        if (work.write || work.sync || work.stop || work.chores || (log->no_memory && !log->failed))
            break;
        wait_until(log, log->failed ? LOG_NEVER : at_ms);
    }
    log_store(&log->wakes_ms, 0);
    no_memory = log->no_memory && !log->failed;
    log->chores_wanted = false;
    pthread_mutex_unlock(&log->lock);
    if (no_memory) {
        struct error error;
        error_set(&error, LOOM_E_NOMEM, "%s: no memory for what is to be logged", log->dir);
        log_fail(log, &error);
    }
    return work;
}

/* write_all() writes the appended frames to segment files, as far as disk space allows. */
static int write_all(struct log *log, struct error *error)
{
    int rc;

    pthread_mutex_lock(&log->writing);
    rc = log_pending(log, true, error);
    log_accepts_update(log);
    pthread_mutex_unlock(&log->writing);
    return rc == LOOM_E_NOSPACE ? 0 : rc; /* A write that found no space is retried later. */
}

/* sync_files() syncs the written frames and wakes the threads that wait in wal_flush(). *ret_owed
 * is set to true if durable() must be called under any sync policy, for example for entries that
 * were appended before the policy changed. */
static int sync_files(struct log *log, bool *ret_owed, struct error *error)
{
    uint64_t before = log_load(&log->durable);
    int rc = log_sync_files(log, error);

    if (rc != 0) return rc;
    pthread_mutex_lock(&log->lock);
    *ret_owed = before < log->durable_to;
    log_store(&log->next_sync_ms, log_now_ms() + log->interval_ms);
    pthread_cond_broadcast(&log->done);
    pthread_mutex_unlock(&log->lock);
    return 0;
}

static int sync_all(struct log *log, struct error *error)
{
    uint64_t before = log_load(&log->durable), after;
    bool tell;
    int rc = sync_files(log, &tell, error);

    if (rc != 0) return rc;
    after = log_load(&log->durable);
    if (__atomic_load_n(&log->sync, __ATOMIC_RELAXED) == LOG_SYNC_ALWAYS) tell = true;
    if (tell && after > before && log->settings.durable != NULL)
        log->settings.durable(log->settings.arg, after);
    return 0;
}

int log_sync_here(struct log *log)
{
    struct error error = {0};
    bool owed;
    int rc;

    if (log->settings.inline_only) return log_work_inline(log);
    pthread_mutex_lock(&log->lock);
    bool mine = log->idle && !log->here && log->sync == LOG_SYNC_ALWAYS && !log->failed &&
                !log->stop && !log_flag(&log->stuck);
    if (mine) log->here = true;
    else if (log->idle) pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
    if (!mine) return LOOM_E_BUSY;
    rc = write_all(log, &error);
    if (rc == 0) rc = sync_files(log, &owed, &error);
    /* The WAL must be marked as failed before the WAL thread resumes. Otherwise that thread would
     * retry the sync, which could falsely succeed. */
    if (rc != 0) log_fail(log, &error);
    bool chores = log_flag(&log->stuck) || prepare_filled(&log->prepare) != UINT64_MAX;

    pthread_mutex_lock(&log->lock);
    log->here = false;
    log->chores_wanted |= chores;
    if (chores || log->append.used > 0 || log->waits_here || log->stop)
        pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
    return rc == 0 ? 0 : LOOM_E_IO;
}

static int do_work(struct log *log, const struct work *work, struct error *error)
{
    int rc = 0;

    if (work->write || work->stop) rc = write_all(log, error);
    if (rc == 0 && (work->sync || work->stop)) rc = sync_all(log, error);
    if (rc != 0 || work->stop) return rc;
    bool busy = __atomic_load_n(&log->sync, __ATOMIC_RELAXED) == LOG_SYNC_ALWAYS &&
                log_load(&log->appended) != log_load(&log->written);
    return log_chores(log, busy, log_now_ms(), &log->next_chore_ms, error);
}

int log_work_inline(struct log *log)
{
    struct error error = {0};
    struct work work = {.write = true, .sync = true};
    int rc = 0;

    if (log_failed(log)) return LOOM_E_IO;
    pthread_mutex_lock(&log->lock);
    log->durable_to = log->appended; /* This makes sync_all() call durable(). */
    pthread_mutex_unlock(&log->lock);
    rc = do_work(log, &work, &error);
    for (int i = 0; rc == 0 && i < INLINE_CHORES && log->next_chore_ms == 0; i++)
        rc = log_chores(log, false, log_now_ms(), &log->next_chore_ms, &error);
    if (rc == 0 && log->no_memory)
        rc = error_set(&error, LOOM_E_NOMEM, "%s: no memory for what is to be logged", log->dir);
    if (rc == 0) return log_load(&log->durable) == log_load(&log->appended) ? 0 : LOOM_E_NOSPACE;
    log_fail(log, &error);
    return LOOM_E_IO;
}

/* finish() completes a clean shutdown by writing the close mark. If frames are still unwritten
 * because the disk is full, it fails the WAL instead. */
static void finish(struct log *log)
{
    struct error error = {0};
    int rc = 0;

    if (log_failed(log)) return;
    if (log->write_at < log->write.used) {
        error_set(&error, LOOM_E_NOSPACE,
                  "%s: no space for the last of what was to be logged: it is lost", log->dir);
        rc = LOOM_E_NOSPACE;
    } else if (log_load(&log->written) > log->clean_to) {
        rc = log_close_mark(log, &error);
    }
    if (rc != 0) log_fail(log, &error);
}

void *log_thread(void *arg)
{
    struct log *log = arg;
    struct work work;

    if (!log->settings.inline_only) pthread_setname_np(pthread_self(), "log");
    do {
        struct error error = {0};
        if (log->settings.inline_only) work = (struct work){.stop = true};
        else work = wait_for_work(log);
        if (!log_failed(log) && do_work(log, &work, &error) != 0) log_fail(log, &error);
    } while (!work.stop);
    finish(log);
    return NULL;
}
