/* This file runs the per-thread stall callbacks during long-running work (see stall.h). */
#include "core/base/stall.h"

#include <time.h>

#include "core/base/clock.h"
#include "core/base/metric.h"
#include "core/base/mutex.h"

#define QUIET_MS 1000u /* One command of a script may run this long without reporting progress. */

bool stall_is_expected;
static uint64_t progress_ms; /* Relaxed atomic: the last time that any thread reported progress. */

static __thread struct {
    void (*callback)(void *arg);
    void *arg;
    uint64_t called_ms;
} own;

void stall_set_callback(void (*callback)(void *arg), void *arg)
{
    own.callback = callback;
    own.arg = arg;
}

void stall_expect(void)
{
    if (!LOAD_RELAXED(stall_is_expected)) STORE_RELAXED(stall_is_expected, true);
}

static void run_callback_if_due(uint64_t now_ms)
{
    if (now_ms < own.called_ms + STALL_EVERY_MS) return;
    own.called_ms = now_ms;
    own.callback(own.arg);
}

void stall_report_progress(void)
{
    uint64_t now_ms = clock_boot_ms();

    STORE_RELAXED(progress_ms, now_ms);
    if (own.callback != NULL) run_callback_if_due(now_ms);
}

/* Inlined into a command, this function would give it a larger frame and a stack protector. */
__attribute__((noinline)) void stall_wait(pthread_mutex_t *lock)
{
    while (own.callback != NULL) {
        const struct timespec until = deadline_after_ms(CLOCK_REALTIME, STALL_EVERY_MS);

        if (pthread_mutex_timedlock(lock, &until) == 0) return;
        uint64_t now_ms = clock_boot_ms();

        if (now_ms < LOAD_RELAXED(progress_ms) + QUIET_MS) run_callback_if_due(now_ms);
    }
    pthread_mutex_lock(lock);
}

bool stall_lock_or_skip(pthread_mutex_t *lock)
{
    if (pthread_mutex_trylock(lock) == 0) return true;
    if (clock_boot_ms() < LOAD_RELAXED(progress_ms) + 2 * STALL_EVERY_MS) return false;
    const struct timespec until = deadline_after_ms(CLOCK_REALTIME, STALL_EVERY_MS);

    return pthread_mutex_timedlock(lock, &until) == 0;
}
