/* This is the clock for the deadlines of sources, whose threads cannot use the host's now_ms.
 *
 * Thread: [any-thread]. */
#ifndef PLUGINS_SOURCE_COMMON_MONOTONIC_H
#define PLUGINS_SOURCE_COMMON_MONOTONIC_H

#include <stdint.h>
#include <time.h>

static inline uint64_t monotonic_now_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

#endif
