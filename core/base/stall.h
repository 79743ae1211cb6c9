/* stall.h - what a thread does while long work keeps it from its event loop.
 *
 * A script may hold its locks for longer than an election timeout.  The thread that runs it, and
 * each that waits for one of those locks, then calls its own attend() from time to time: the
 * cluster's thread tells the other nodes that it is alive, an I/O thread answers -BUSY.  A thread
 * that stands still for another reason (a disk, a debugger) does not, and is taken for dead.
 *
 * attend() runs in the middle of whatever its thread was doing, with any locks held: it takes only
 * leaves, and touches nothing that may be half changed.
 */
#ifndef CORE_BASE_STALL_H
#define CORE_BASE_STALL_H

#include <pthread.h>
#include <stdbool.h>

#define STALL_EVERY_MS 20u /* between two calls of attend() */

/* stall_attend_with - for the calling thread. */
void stall_attend_with(void (*attend)(void *arg, bool is_announced), void *arg);
/* stall_expect - from now on there may be such work in this process.  [any-thread] */
void stall_expect(void);
/* stall_goes_on - by the thread that does the work, every few milliseconds.  Reads the clock. */
void stall_goes_on(void);

/* stall_announce - the same before a long piece of it, in which no sign can be given. */
void stall_announce(void);

extern bool stall_is_expected; /* relaxed */
void stall_wait(pthread_mutex_t *lock);

/* stall_lock - as pthread_mutex_lock(), of a lock under which such work is done. */
static inline void stall_lock(pthread_mutex_t *lock)
{
    if (__builtin_expect(!__atomic_load_n(&stall_is_expected, __ATOMIC_RELAXED), 1))
        pthread_mutex_lock(lock);
    else if (pthread_mutex_trylock(lock) != 0) stall_wait(lock);
}

#endif
