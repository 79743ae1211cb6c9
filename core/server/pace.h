/* pace.h - how much of a thread's time housekeeping gets.
 *
 * A small budget per tick while it keeps up.  While it is behind it runs in every turn of the loop,
 * for half as long as the thread has worked for clients since: its share of the thread does not
 * shrink under load, and removing a key costs less than writing it did.
 */
#ifndef CORE_SERVER_PACE_H
#define CORE_SERVER_PACE_H

#include <stdbool.h>

#include "core/base/clock.h"

#define PACE_BUDGET_US 2000u
#define PACE_BUDGET_MAX_US 25000u
#define PACE_BEHIND_MS 1u /* between two steps, while behind */

struct pace {
    uint64_t ended_ns; /* the last step */
    bool behind;
};

static inline uint32_t pace_budget_us(const struct pace *pace)
{
    uint64_t us = pace->behind ? (clock_monotonic_ns() - pace->ended_ns) / 2000 : 0;

    if (us < PACE_BUDGET_US) return PACE_BUDGET_US;
    return us < PACE_BUDGET_MAX_US ? (uint32_t)us : PACE_BUDGET_MAX_US;
}

static inline void pace_stepped(struct pace *pace, bool behind)
{
    *pace = (struct pace){.ended_ns = clock_monotonic_ns(), .behind = behind};
}

#endif
