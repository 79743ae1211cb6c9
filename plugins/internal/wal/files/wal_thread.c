/* This file implements the WAL thread, which schedules and performs writes, syncs and maintenance.
 * See wal_private.h. */
#include <time.h>

#include "core/base/clock.h"
#include "plugins/internal/wal/files/wal_private.h"

/* Maximum number of maintenance steps in one wal_work_inline() call. */
#define INLINE_MAINTENANCE_STEPS 1024
/* A probe writes to the disk only if nothing has been synced for this long. */
#define PROBE_IDLE_MS 700u

uint64_t wal_now_ms(void) { return clock_monotonic_ns() / 1000000; }

void wal_fail(struct wal *wal, const struct error *why)
{
    bool first;

    pthread_mutex_lock(&wal->lock);
    first = !wal->failed;
    if (first) wal->why = *why;
    wal_flag_set(&wal->failed, true);
    wal_flag_set(&wal->accepts, false);
    pthread_cond_broadcast(&wal->done);
    pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
    pthread_mutex_lock(&wal->writing);
    pthread_cond_broadcast(&wal->retired_less);
    pthread_mutex_unlock(&wal->writing);
    if (first && wal->settings.fatal != NULL) wal->settings.fatal(wal->settings.arg, &wal->why);
}

/* This struct lists the work that the WAL thread has to do now. */
struct work {
    bool write, sync, stop, maintenance, probe;
};

/* due_ms() returns the time at which earlier writes need the WAL thread for a sync, a retry or a
 * check of the free space. Any thread may call it. */
static uint64_t due_ms(struct wal *wal)
{
    uint64_t written = wal_atomic_load(&wal->written), due = WAL_NEVER;

    if (__atomic_load_n(&wal->n_retired, __ATOMIC_ACQUIRE) > 0) return 0;
    if (wal_flag(&wal->stuck)) due = wal_atomic_load(&wal->retry_ms);
    if (__atomic_load_n(&wal->sync, __ATOMIC_RELAXED) == WAL_SYNC_INTERVAL &&
        written > wal_atomic_load(&wal->durable))
        due = sooner(due, wal_atomic_load(&wal->next_sync_ms));
    if (written != wal_atomic_load(&wal->checked_position))
        due = sooner(due, wal_atomic_load(&wal->next_space_ms));
    return due;
}

/* This function cannot lose a wakeup. The WAL thread updates wakes_ms before it checks for work,
 * and other threads publish their work before they read wakes_ms. Both access wakes_ms with an
 * atomic read-modify-write, so the second thread sees the first thread's changes. */
void wal_notify_thread(struct wal *wal)
{
    if (__atomic_fetch_add(&wal->wakes_ms, 0, __ATOMIC_ACQ_REL) <= due_ms(wal)) return;
    pthread_mutex_lock(&wal->lock);
    if (wal_atomic_load(&wal->wakes_ms) > due_ms(wal)) pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
}

/* work_of() returns the work that is due at now_ms. *ret_at_ms receives the time of the next
 * scheduled work. The caller holds wal->lock. */
static struct work work_of(struct wal *wal, uint64_t now_ms, uint64_t *ret_at_ms)
{
    uint64_t written = wal_atomic_load(&wal->written), durable = wal_atomic_load(&wal->durable);
    bool always = wal->sync == WAL_SYNC_ALWAYS, stuck = wal_flag(&wal->stuck);
    struct work work = {.stop = wal->stop};

    *ret_at_ms = sooner(wal->next_maintenance_ms, due_ms(wal));
    if (wal->failed) return work;
    work.maintenance = wal->maintenance_requested || now_ms >= wal->next_maintenance_ms ||
                       (written != wal->checked_position && now_ms >= wal->next_space_ms);
    work.write = (always && wal->append.used > 0) || wal->flush_to > durable || stuck;
    if (stuck && now_ms < wal_atomic_load(&wal->retry_ms)) work.write = false;
    work.sync = work.write || (always && written > durable) ||
                __atomic_load_n(&wal->n_retired, __ATOMIC_ACQUIRE) > 0;
    if (wal->sync == WAL_SYNC_INTERVAL && written > durable &&
        now_ms >= wal_atomic_load(&wal->next_sync_ms))
        work.sync = true;
    return work;
}

static void wait_until(struct wal *wal, uint64_t at_ms)
{
    struct timespec at = wal_timespec(at_ms);

    wal->idle = true;
    wal_atomic_store(&wal->wakes_ms, at_ms);
    if (at_ms == WAL_NEVER) pthread_cond_wait(&wal->wake, &wal->lock);
    else pthread_cond_clockwait(&wal->wake, &wal->lock, CLOCK_MONOTONIC, &at);
    wal->idle = false;
}

static struct work wait_for_work(struct wal *wal)
{
    struct work work;
    bool no_memory;

    pthread_mutex_lock(&wal->lock);
    for (;;) {
        uint64_t at_ms;
        if (wal->is_paused) {
            wait_until(wal, WAL_NEVER);
            continue;
        }
        /* This exchange pairs with the read in wal_notify_thread(). */
        __atomic_exchange_n(&wal->wakes_ms, WAL_NEVER, __ATOMIC_ACQ_REL);
        work = work_of(wal, wal_now_ms(), &at_ms);
        bool has_work = work.write || work.sync || work.stop || work.maintenance;

        if (has_work || (wal->no_memory && !wal->failed)) break;
        wait_until(wal, wal->failed ? WAL_NEVER : at_ms);
    }
    wal_atomic_store(&wal->wakes_ms, 0);
    no_memory = wal->no_memory && !wal->failed;
    work.probe = wal->probe_requested;
    wal->maintenance_requested = wal->probe_requested = false;
    pthread_mutex_unlock(&wal->lock);
    if (no_memory) {
        struct error error;
        error_set(&error, LOOM_E_NOMEM, "cannot append to the WAL in %s: out of memory", wal->dir);
        wal_fail(wal, &error);
    }
    return work;
}

/* write_all() writes the appended frames to segment files, as far as disk space allows. */
static int write_all(struct wal *wal, struct error *error)
{
    int rc;

    pthread_mutex_lock(&wal->writing);
    rc = wal_write_pending(wal, true, error);
    wal_accepts_update(wal);
    pthread_mutex_unlock(&wal->writing);
    return rc == LOOM_E_NOSPACE ? 0 : rc; /* A write that found no space is retried later. */
}

/* sync_files() syncs the written frames and wakes the threads that wait in wal_flush(). *ret_owed
 * is set to true if durable() must be called under any sync policy, for example for entries that
 * were appended before the policy changed. */
static int sync_files(struct wal *wal, bool *ret_owed, struct error *error)
{
    uint64_t before = wal_atomic_load(&wal->durable);
    int rc = wal_sync_files(wal, error);

    if (rc != 0) return rc;
    pthread_mutex_lock(&wal->lock);
    *ret_owed = before < wal->durable_to;
    wal->synced_ms = wal_now_ms();
    wal_atomic_store(&wal->next_sync_ms, wal->synced_ms + wal->interval_ms);
    pthread_cond_broadcast(&wal->done);
    pthread_mutex_unlock(&wal->lock);
    return 0;
}

static int sync_all(struct wal *wal, struct error *error)
{
    uint64_t before = wal_atomic_load(&wal->durable), after;
    bool notify;
    int rc = sync_files(wal, &notify, error);

    if (rc != 0) return rc;
    after = wal_atomic_load(&wal->durable);
    if (__atomic_load_n(&wal->sync, __ATOMIC_RELAXED) == WAL_SYNC_ALWAYS) notify = true;
    if (notify && after > before && wal->settings.durable != NULL)
        wal->settings.durable(wal->settings.arg, after);
    return 0;
}

void wal_probe_soon(struct wal *wal, uint64_t recovery_from)
{
    wal_atomic_store(&wal->recovery_from, recovery_from);
    pthread_mutex_lock(&wal->lock);
    wal->probe_requested = wal->maintenance_requested = true;
    pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
}

/* probe() makes the next maintenance step check the free space. On an idle disk it also writes and
 * syncs one byte of a scratch file. Errors are ignored, because only the duration matters. */
static void probe(struct wal *wal)
{
    struct disk *disk = wal->settings.disk;

    wal_check_files(wal, wal_atomic_load(&wal->recovery_from));
    wal_atomic_store(&wal->checked_position, UINT64_MAX);
    if (wal_now_ms() < wal->synced_ms + PROBE_IDLE_MS) return;
    wal->synced_ms = wal_now_ms();
    if (wal->probe_fd < 0) wal->probe_fd = disk->ops->open(disk, wal->dir, DISK_SCRATCH);
    /* Without a scratch file, a sync of the directory still reaches most file systems. */
    if (wal->probe_fd < 0) (void)disk->ops->sync_dir(disk, wal->dir);
    else if (disk_write_all(disk, wal->probe_fd, 0, "", 1) == 0)
        (void)disk->ops->sync(disk, wal->probe_fd);
}

/* report_written() announces frames that this thread has written in place of the writer thread. */
static void report_written(struct wal *wal)
{
    if (wal->settings.written == NULL || wal->settings.inline_only) return;
    if (__atomic_load_n(&wal->sync, __ATOMIC_RELAXED) != WAL_SYNC_ALWAYS)
        wal->settings.written(wal->settings.arg);
}

static int do_work(struct wal *wal, const struct work *work, struct error *error)
{
    int rc = 0;

    if (work->write || work->stop) rc = write_all(wal, error);
    if (rc == 0 && work->write) report_written(wal);
    if (rc == 0 && (work->sync || work->stop)) rc = sync_all(wal, error);
    if (rc != 0 || work->stop) return rc;
    if (work->probe) probe(wal);
    bool busy = __atomic_load_n(&wal->sync, __ATOMIC_RELAXED) == WAL_SYNC_ALWAYS &&
                wal_atomic_load(&wal->appended) != wal_atomic_load(&wal->written);
    return wal_maintain(wal, busy, wal_now_ms(), &wal->next_maintenance_ms, error);
}

int wal_work_inline(struct wal *wal)
{
    struct error error = {0};
    struct work work = {.write = true, .sync = true};
    int rc = 0;

    if (wal_failed(wal)) return LOOM_E_IO;
    pthread_mutex_lock(&wal->lock);
    wal->durable_to = wal->appended; /* This makes sync_all() call durable(). */
    pthread_mutex_unlock(&wal->lock);
    rc = do_work(wal, &work, &error);
    for (int i = 0; rc == 0 && i < INLINE_MAINTENANCE_STEPS && wal->next_maintenance_ms == 0; i++)
        rc = wal_maintain(wal, false, wal_now_ms(), &wal->next_maintenance_ms, &error);
    if (rc == 0 && wal->no_memory)
        rc = error_set(&error, LOOM_E_NOMEM, "cannot append to the WAL in %s: out of memory",
                       wal->dir);
    if (rc == 0)
        return wal_atomic_load(&wal->durable) == wal_atomic_load(&wal->appended) ? 0
                                                                                 : LOOM_E_NOSPACE;
    wal_fail(wal, &error);
    return LOOM_E_IO;
}

/* finish() completes a clean shutdown by writing the close mark. If frames are still unwritten
 * because the disk is full, it fails the WAL instead. */
static void finish(struct wal *wal)
{
    struct error error = {0};
    int rc = 0;

    if (wal_failed(wal)) return;
    if (wal->write_at < wal->write.used) {
        error_set(&error, LOOM_E_NOSPACE,
                  "cannot flush the WAL in %s at shutdown: the disk is full, and the last writes "
                  "are lost",
                  wal->dir);
        rc = LOOM_E_NOSPACE;
    } else if (wal_atomic_load(&wal->written) > wal->clean_to) {
        rc = wal_close_mark(wal, &error);
    }
    if (rc != 0) wal_fail(wal, &error);
}

void *wal_thread(void *arg)
{
    struct wal *wal = arg;
    struct work work;

    if (!wal->settings.inline_only) pthread_setname_np(pthread_self(), "log");
    do {
        struct error error = {0};
        if (wal->settings.inline_only) work = (struct work){.stop = true};
        else work = wait_for_work(wal);
        if (!wal_failed(wal) && do_work(wal, &work, &error) != 0) wal_fail(wal, &error);
    } while (!work.stop);
    finish(wal);
    return NULL;
}
