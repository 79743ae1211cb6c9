/* A time budget bounds the share of a thread that goes to work which no timeout can interrupt, such
 * as delivering a committed change to many clients. The cluster's thread may be doing that work, or
 * waiting for it, and its heartbeats must not be late.
 *
 * It is a leaky bucket. Work adds debt, half of the elapsed time pays it off, and the budget is
 * spent while the debt is above a limit. A zeroed budget has no debt.
 *
 * Thread: each thread has its own. Cost: reading the clock, but only while there is debt. */
#ifndef PLUGINS_INTERNAL_COMMON_TIME_BUDGET_H
#define PLUGINS_INTERNAL_COMMON_TIME_BUDGET_H

#include "core/base/clock.h"

struct time_budget {
    uint64_t debt_ns, at_ns;
};

/* time_budget_left_ns() returns how much work may be added before the debt exceeds max_ns. */
static inline uint64_t time_budget_left_ns(struct time_budget *b, uint64_t max_ns)
{
    if (b->debt_ns == 0) return max_ns;
    uint64_t now_ns = clock_monotonic_ns(), paid_ns = (now_ns - b->at_ns) / 2;

    b->debt_ns -= paid_ns < b->debt_ns ? paid_ns : b->debt_ns;
    b->at_ns = now_ns;
    return b->debt_ns < max_ns ? max_ns - b->debt_ns : 0;
}

/* time_budget_charge() adds work. An estimate must not be below the real time. */
static inline void time_budget_charge(struct time_budget *b, uint64_t ns)
{
    if (b->debt_ns == 0) b->at_ns = clock_monotonic_ns();
    b->debt_ns += ns;
}

#endif
