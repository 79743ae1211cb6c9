/* log_thread.c - see log_private.h: the log's thread decides what is to be done, and does it. */
#include <time.h>

#include "core/base/clock.h"
#include "plugins/wal/journal/log_private.h"

#define INLINE_CHORES 1024 /* small steps in a row, without a thread */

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

/* What there is to do. */
struct work {
    bool write, sync, stop, chores;
};

/* [any thread] When what was written, or could not be, wants the thread. */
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

/* The thread changes wakes_ms before it looks at what there is, and others change what there is
 * before they look at wakes_ms.  Both with one atomic step, so that the thread that comes second
 * sees what the other one did. */
void log_nudge(struct log *log)
{
    if (__atomic_fetch_add(&log->wakes_ms, 0, __ATOMIC_ACQ_REL) <= due_ms(log)) return;
    pthread_mutex_lock(&log->lock);
    if (log_load(&log->wakes_ms) > due_ms(log)) pthread_cond_signal(&log->wake);
    pthread_mutex_unlock(&log->lock);
}

/* [lock] And when there will be something, if nothing happens until then. */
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
        if (log->here) { /* what is ours is log_sync_here()'s, which wakes us when it has done */
            log->waits_here = true;
            wait_until(log, LOG_NEVER);
            log->waits_here = false;
            continue;
        }
        __atomic_exchange_n(&log->wakes_ms, LOG_NEVER, __ATOMIC_ACQ_REL); /* see log_nudge() */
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

/* Memory to files, as far as there is space. */
static int write_all(struct log *log, struct error *error)
{
    int rc;

    pthread_mutex_lock(&log->writing);
    rc = log_pending(log, true, error);
    log_accepts_update(log);
    pthread_mutex_unlock(&log->writing);
    return rc == LOOM_E_NOSPACE ? 0 : rc; /* tried again later */
}

/* sync_files - and a thread that waits in log_flush() sees it.  true in ret_owed: a change of sync
 * left entries that wait for durable(). */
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
    /* Before the thread may go on: a sync that it tried again would seem to work. */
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
    log->durable_to = log->appended; /* tell */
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

/* The end in order: what is left is written, synced, and said to be all. */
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
