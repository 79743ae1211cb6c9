/* This file runs the per-thread stall callbacks during long-running work (see stall.h). */
#include "core/base/stall.h"

#include <time.h>

#include "core/base/clock.h"
#include "core/base/metric.h"

#define QUIET_MS 1000u /* One command of a script may run this long without reporting progress. */

bool stall_is_expected;
static uint64_t worked_ms; /* Relaxed atomic: the last time that any thread reported progress. */

static __thread struct {
    void (*attend)(void *arg, bool is_announced);
    void *arg;
    uint64_t attended_ms;
} own;

void stall_attend_with(void (*attend)(void *arg, bool is_announced), void *arg)
{
    own.attend = attend;
    own.arg = arg;
}

void stall_expect(void)
{
    if (!METRIC_READ(stall_is_expected)) METRIC_SET(stall_is_expected, true);
}

static void stall_attend(uint64_t now_ms)
{
    if (now_ms < own.attended_ms + STALL_EVERY_MS) return;
    own.attended_ms = now_ms;
    own.attend(own.arg, false);
}

void stall_goes_on(void)
{
    uint64_t now_ms = clock_boot_ms();

    METRIC_SET(worked_ms, now_ms);
    if (own.attend != NULL) stall_attend(now_ms);
}

void stall_announce(void)
{
    METRIC_SET(worked_ms, clock_boot_ms());
    if (own.attend != NULL) own.attend(own.arg, true);
}

void stall_wait(pthread_mutex_t *lock)
{
    struct timespec until;

    while (own.attend != NULL && clock_gettime(CLOCK_REALTIME, &until) == 0) {
        until.tv_nsec += STALL_EVERY_MS * 1000000l;
        until.tv_sec += until.tv_nsec / 1000000000l;
        until.tv_nsec %= 1000000000l;
        if (pthread_mutex_timedlock(lock, &until) == 0) return;
        uint64_t now_ms = clock_boot_ms();

        if (now_ms < METRIC_READ(worked_ms) + QUIET_MS) stall_attend(now_ms);
    }
    pthread_mutex_lock(lock);
}
