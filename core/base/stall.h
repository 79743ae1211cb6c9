/* These functions keep a thread responsive while long-running work, such as a busy script, keeps it
 * from its event loop.
 *
 * A script may hold its locks for many seconds. The thread that runs the script,
 * and every thread that waits for one of its locks, then periodically calls its own stall callback.
 * In that callback an I/O thread replies -BUSY. A thread that is blocked for another reason (a
 * disk, a debugger) does not run its callback.
 *
 * The callback interrupts the thread's current work, possibly with any locks held. It may take only
 * leaf locks and must not touch state that may be partly updated. */
#ifndef CORE_BASE_STALL_H
#define CORE_BASE_STALL_H

#include <pthread.h>

#define STALL_EVERY_MS 20u /* Interval between two calls of the stall callback. */

/* stall_set_callback() sets the stall callback of the calling thread. */
void stall_set_callback(void (*callback)(void *arg), void *arg);
/* stall_expect() declares that long-running work may occur in this process from now on. Any thread
 * may call it. */
void stall_expect(void);
/* stall_report_progress() must be called every few milliseconds by the thread that does the
 * long-running work. It reads the clock and runs the thread's callback when that is due. */
void stall_report_progress(void);

extern bool stall_is_expected; /* Relaxed atomic, set by stall_expect(). */
void stall_wait(pthread_mutex_t *lock);

/* stall_lock_or_skip() is for maintenance, which must not keep a thread from its clients. It
 * returns false if the lock stays taken for STALL_EVERY_MS, or at once during long-running work. */
bool stall_lock_or_skip(pthread_mutex_t *lock);

/* stall_lock() is pthread_mutex_lock() for a lock that may be held during long-running work. It
 * runs the thread's stall callback while it waits. */
static inline void stall_lock(pthread_mutex_t *lock)
{
    if (__builtin_expect(!__atomic_load_n(&stall_is_expected, __ATOMIC_RELAXED), 1))
        pthread_mutex_lock(lock);
    else if (pthread_mutex_trylock(lock) != 0) stall_wait(lock);
}

#endif
