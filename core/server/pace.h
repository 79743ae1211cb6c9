/* This header decides how much of a thread's time goes to housekeeping, such as the removal of
 * expired keys.
 *
 * Normally housekeeping gets a small budget per tick. While it has a backlog, it runs in every
 * event-loop iteration, for half as long as the thread has served clients since the previous step.
 * Its share of the thread therefore does not shrink under load. That share is enough, because
 * removing a key costs less than writing it. */
#ifndef CORE_SERVER_PACE_H
#define CORE_SERVER_PACE_H

#include "core/base/clock.h"

#define PACE_BUDGET_US 2000u
#define PACE_BUDGET_MAX_US 25000u
#define PACE_BACKLOG_MS 1u /* The delay between two steps while there is a backlog. */

struct pace {
    uint64_t ended_ns; /* The monotonic time at which the last step ended. */
    /* True if the last step left work undone. */
    bool has_backlog;
};

static inline uint32_t pace_budget_us(const struct pace *pace)
{
    uint64_t us = pace->has_backlog ? (clock_monotonic_ns() - pace->ended_ns) / 2000 : 0;

    if (us < PACE_BUDGET_US) return PACE_BUDGET_US;
    return us < PACE_BUDGET_MAX_US ? (uint32_t)us : PACE_BUDGET_MAX_US;
}

static inline void pace_stepped(struct pace *pace, bool has_backlog)
{
    *pace = (struct pace){.ended_ns = clock_monotonic_ns(), .has_backlog = has_backlog};
}

#endif
