/* This file implements the writer thread, which passes frames to the kernel with sync = interval or
 * never. Even a write to the page cache can block on a stalled disk, so no event loop may do it.
 * The WAL thread cannot do it either, because replies would then wait for its syncs. */
#include "plugins/internal/wal/files/wal_private.h"

/* wait_for_retired() wakes the WAL thread and waits until it has synced some of the full (retired)
 * segments. The caller holds wal->writing. */
static void wait_for_retired(struct wal *wal)
{
    pthread_mutex_lock(&wal->lock);
    pthread_cond_signal(&wal->wake);
    pthread_mutex_unlock(&wal->lock);
    pthread_cond_wait(&wal->retired_less, &wal->writing);
}

int wal_write(struct wal *wal)
{
    struct error error = {0};
    int rc = 0;

    if (wal_failed(wal)) return LOOM_E_IO;
    if (__atomic_load_n(&wal->sync, __ATOMIC_RELAXED) == WAL_SYNC_ALWAYS) {
        pthread_mutex_lock(&wal->lock);
        if (wal->idle && wal->append.used > 0) pthread_cond_signal(&wal->wake);
        pthread_mutex_unlock(&wal->lock);
        return 0;
    }
    pthread_mutex_lock(&wal->writing);
    if (wal_flag(&wal->stuck) && wal_now_ms() < wal_atomic_load(&wal->retry_ms)) {
        pthread_mutex_unlock(&wal->writing);
        return LOOM_E_NOSPACE;
    }
    while ((rc = wal_write_pending(wal, false, &error)) == LOOM_E_BUSY && !wal_failed(wal))
        wait_for_retired(wal);
    if (rc == 0) rc = wal_ensure_space(wal, &error);
    if (rc == LOOM_E_NOSPACE) wal_accepts_update(wal);
    pthread_mutex_unlock(&wal->writing);
    wal_notify_thread(wal);
    if (rc == 0 || rc == LOOM_E_NOSPACE) return rc;
    if (rc != LOOM_E_BUSY) wal_fail(wal, &error);
    return LOOM_E_IO;
}

/* wait_for_frames() returns false if the WAL is closing. */
static bool wait_for_frames(struct wal *wal)
{
    pthread_mutex_lock(&wal->lock);
    while (!wal->write_requested && !wal->stop_writer)
        pthread_cond_wait(&wal->wake_writer, &wal->lock);
    bool goes_on = !wal->stop_writer;

    wal->write_requested = false;
    pthread_mutex_unlock(&wal->lock);
    return goes_on;
}

void *wal_writer_thread(void *arg)
{
    struct wal *wal = arg;

    pthread_setname_np(pthread_self(), "log-writer");
    while (wait_for_frames(wal)) {
        /* Some frames may have been written even if the disk had no space for the rest. */
        if (wal_write(wal) != LOOM_E_IO && wal->settings.written != NULL)
            wal->settings.written(wal->settings.arg);
    }
    return NULL;
}

int wal_write_soon(struct wal *wal)
{
    bool always = __atomic_load_n(&wal->sync, __ATOMIC_RELAXED) == WAL_SYNC_ALWAYS;

    if (wal->settings.inline_only) return always ? 0 : wal_write(wal);
    /* The WAL thread retries the frames that wait for disk space. */
    if (wal_atomic_load(&wal->written) == wal_atomic_load(&wal->appended) || wal_flag(&wal->stuck))
        return 0;
    pthread_mutex_lock(&wal->lock);
    always = wal->sync == WAL_SYNC_ALWAYS;
    bool wakes = always ? wal->idle && wal->append.used > 0 : !wal->write_requested;

    if (!always) wal->write_requested = true;
    pthread_mutex_unlock(&wal->lock);
    /* The signal follows the unlock, so that the woken thread does not find the mutex held. */
    if (wakes) pthread_cond_signal(always ? &wal->wake : &wal->wake_writer);
    return 0;
}

uint64_t wal_stored_position(const struct wal *wal)
{
    if (__atomic_load_n(&wal->sync, __ATOMIC_RELAXED) == WAL_SYNC_ALWAYS)
        return wal_atomic_load(&wal->durable);
    return wal->settings.inline_only ? UINT64_MAX : wal_atomic_load(&wal->written);
}
