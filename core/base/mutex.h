/* This header creates the mutexes of the request path, which are held only briefly, and computes
 * the deadlines of timed waits. */
#ifndef CORE_BASE_MUTEX_H
#define CORE_BASE_MUTEX_H

#include <pthread.h>
#include <stdint.h>
#include <time.h>

/* mutex_init_adaptive() creates a mutex on which a thread spins for a few microseconds at most
 * before it sleeps. Sleeping and waking cost more than most commands do. */
static inline void mutex_init_adaptive(pthread_mutex_t *mutex)
{
    pthread_mutexattr_t attr;

    pthread_mutexattr_init(&attr);
    pthread_mutexattr_settype(&attr, PTHREAD_MUTEX_ADAPTIVE_NP);
    pthread_mutex_init(mutex, &attr);
    pthread_mutexattr_destroy(&attr);
}

/* deadline_after_ms() returns the time of a real clock in `ms` milliseconds. */
static inline struct timespec deadline_after_ms(clockid_t clock, uint64_t ms)
{
    struct timespec until;

    clock_gettime(clock, &until);
    until.tv_nsec += (long)(ms % 1000) * 1000000;
    until.tv_sec += (time_t)(ms / 1000) + until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    return until;
}

#endif
