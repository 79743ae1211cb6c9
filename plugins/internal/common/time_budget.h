/* A time budget bounds the share of a thread that goes to work which no timeout can interrupt, such
 * as delivering a committed change to many clients. The cluster's thread may be doing that work, or
 * waiting for it, and its heartbeats must not be late.
 *
 * It is a leaky bucket. Work adds debt, half of the time between the work pays it off, and the
 * budget is spent while the debt is above max_ns.
 *
 * Thread: each thread has its own. Cost: reading the clock, but only while there is debt. */
#ifndef PLUGINS_INTERNAL_COMMON_TIME_BUDGET_H
#define PLUGINS_INTERNAL_COMMON_TIME_BUDGET_H

#include <sys/param.h>

#include "core/base/clock.h"

struct time_budget {
    uint64_t max_ns; /* The user sets only this member. */
    uint64_t debt_ns, at_ns;
};

/* time_budget_left_ns() returns how much work may be added. Call it before each piece of work. */
static inline uint64_t time_budget_left_ns(struct time_budget *b)
{
    if (b->debt_ns == 0) return b->max_ns;
    const uint64_t now_ns = clock_monotonic_ns();

    b->debt_ns -= MIN((now_ns - b->at_ns) / 2, b->debt_ns);
    b->at_ns = now_ns;
    return b->max_ns - MIN(b->debt_ns, b->max_ns);
}

/* time_budget_charge() adds a piece of work. On a busy machine, that takes longer than its
 * estimate, so the time since the previous call counts instead. It counts only up to max_ns,
 * because the process may have been paused. */
static inline void time_budget_charge(struct time_budget *b, uint64_t estimate_ns)
{
    const uint64_t now_ns = clock_monotonic_ns();
    const uint64_t real_ns = b->debt_ns > 0 ? MIN(now_ns - b->at_ns, b->max_ns) : 0;

    b->debt_ns += MAX(estimate_ns, real_ns);
    b->at_ns = now_ns;
}

#endif
