/* This header creates the mutexes of the request path, which are held only briefly. */
#ifndef CORE_BASE_MUTEX_H
#define CORE_BASE_MUTEX_H

#include <pthread.h>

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

#endif
