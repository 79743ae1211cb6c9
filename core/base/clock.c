/* This file implements the system clocks and the steady clock (see clock.h). */
#include "core/base/clock.h"

#include <time.h>

static struct simulated_clock {
    uint64_t (*us)(void *arg);
    void *arg;
    uint64_t unix_ahead_us;
} simulated;

void clock_simulate(uint64_t (*us)(void *arg), void *arg, uint64_t unix_ahead_us)
{
    simulated = (struct simulated_clock){us, arg, unix_ahead_us};
}

static uint64_t now_ns(clockid_t which)
{
    struct timespec t;

    if (__builtin_expect(simulated.us != NULL, 0)) {
        uint64_t us = simulated.us(simulated.arg);

        return (which == CLOCK_REALTIME ? us + simulated.unix_ahead_us : us) * 1000u;
    }
    clock_gettime(which, &t); /* The call cannot fail for these clocks. */
    return (uint64_t)t.tv_sec * UINT64_C(1000000000) + (uint64_t)t.tv_nsec;
}

uint64_t clock_unix_us(void) { return now_ns(CLOCK_REALTIME) / 1000u; }

uint64_t clock_unix_ms(void) { return clock_unix_us() / 1000u; }

uint64_t clock_monotonic_ns(void) { return now_ns(CLOCK_MONOTONIC); }

uint64_t clock_boot_ms(void) { return now_ns(CLOCK_BOOTTIME) / 1000000u; }

uint64_t clock_thread_ns(void) { return now_ns(CLOCK_THREAD_CPUTIME_ID); }

/* ---- the steady clock ------------------------------------------------------------------------ */

/* The slew plan is packed into one word, so that readers see it atomically:
 *
 *   63        28 27     20 19      0
 *   | done_ms   | slew_ms | window |   done_ms and slew_ms are signed
 *
 * done_ms is the total slew before the window, and slew_ms is applied during the window. Windows
 * are counted modulo 2^20, which is twelve days. While a slew is planned, two calls of
 * clock_steady_slew() must be at most half that time apart. */
#define WINDOW_BITS 20
#define SLEW_BITS 8
#define SLEW_MAX (CLOCK_STEADY_WINDOW_MS / 10) /* The limit is 10 % of a window. */
#define STALE_MAX_MS (CLOCK_STEADY_WINDOW_MS / 4)
#define DONE_MAX (INT64_C(1) << 34) /* This is 198 days, or 2000 days of slewing at 10 %. */

struct plan {
    int64_t done_ms, slew_ms;
    int64_t window;
};

static uint64_t plan_pack(const struct plan *plan)
{
    return (uint64_t)plan->done_ms << (WINDOW_BITS + SLEW_BITS) |
           ((uint64_t)plan->slew_ms & ((1u << SLEW_BITS) - 1)) << WINDOW_BITS |
           ((uint64_t)plan->window & ((1u << WINDOW_BITS) - 1));
}

static struct plan plan_unpack(uint64_t word)
{
    return (struct plan){.done_ms = (int64_t)word >> (WINDOW_BITS + SLEW_BITS),
                         .slew_ms = (int8_t)(word >> WINDOW_BITS),
                         .window = (int64_t)(word & ((1u << WINDOW_BITS) - 1))};
}

/* windows_since() returns the distance in windows from the planned window to boot_ms. The result is
 * 0 inside that window and negative before it. */
static int64_t windows_since(const struct plan *plan, uint64_t boot_ms)
{
    uint64_t apart = boot_ms / CLOCK_STEADY_WINDOW_MS - (uint64_t)plan->window;

    return (int64_t)(apart << (64 - WINDOW_BITS)) >> (64 - WINDOW_BITS);
}

static int64_t slewed(const struct plan *plan, uint64_t boot_ms)
{
    int64_t since = windows_since(plan, boot_ms);

    if (plan->slew_ms == 0 || since < 0) return plan->done_ms;
    if (since > 0) return plan->done_ms + plan->slew_ms;
    return plan->done_ms +
           plan->slew_ms * (int64_t)(boot_ms % CLOCK_STEADY_WINDOW_MS) / CLOCK_STEADY_WINDOW_MS;
}

void clock_steady_init(struct clock_steady *clock, uint64_t wall_ms, uint64_t boot_ms,
                       uint64_t at_least_ms)
{
    clock->offset_ms = (wall_ms > at_least_ms ? wall_ms : at_least_ms) - boot_ms;
    clock->plan = 0;
}

static uint64_t offset_of(const struct clock_steady *clock)
{
    return __atomic_load_n(&clock->offset_ms, __ATOMIC_RELAXED);
}

void clock_steady_shift(struct clock_steady *clock, int64_t by_ms)
{
    __atomic_fetch_add(&clock->offset_ms, (uint64_t)by_ms, __ATOMIC_RELAXED);
}

uint64_t clock_steady_ms(const struct clock_steady *clock, uint64_t boot_ms)
{
    const struct plan plan = plan_unpack(__atomic_load_n(&clock->plan, __ATOMIC_RELAXED));

    return boot_ms + offset_of(clock) + (uint64_t)slewed(&plan, boot_ms);
}

void clock_steady_slew(struct clock_steady *clock, uint64_t wall_ms, uint64_t boot_ms)
{
    struct plan plan = plan_unpack(__atomic_load_n(&clock->plan, __ATOMIC_RELAXED));

    int64_t since = windows_since(&plan, boot_ms);
    uint32_t in_window_ms = (uint32_t)(boot_ms % CLOCK_STEADY_WINDOW_MS);

    /* A reader with a slightly old boot_ms must still find the plan for its window. No reader may
     * already be in the window of the new plan. */
    if (plan.slew_ms != 0 && (since <= 0 || (since == 1 && in_window_ms < STALE_MAX_MS))) return;
    int64_t done_ms = slewed(&plan, boot_ms);
    int64_t error_ms = (int64_t)(wall_ms - boot_ms - offset_of(clock)) - done_ms;
    int64_t slew_ms = error_ms > SLEW_MAX ? SLEW_MAX : error_ms < -SLEW_MAX ? -SLEW_MAX : error_ms;

    if (error_ms >= -CLOCK_STEADY_SLACK_MS && error_ms <= CLOCK_STEADY_SLACK_MS) slew_ms = 0;
    if (done_ms + slew_ms > DONE_MAX || done_ms + slew_ms < -DONE_MAX) slew_ms = 0;
    if (slew_ms == 0 && plan.slew_ms == 0) return;
    plan = (struct plan){.done_ms = done_ms, .slew_ms = slew_ms};
    plan.window = (int64_t)((boot_ms + STALE_MAX_MS) / CLOCK_STEADY_WINDOW_MS + 1);
    __atomic_store_n(&clock->plan, plan_pack(&plan), __ATOMIC_RELAXED);
}
