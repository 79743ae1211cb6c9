/* This file measures the duration of commands that a group's worker executes. See
 * execute_timer.h. */
#include "plugins/internal/wal/records/execute_timer.h"

#include "core/base/clock.h"

#define TIMED_EVERY 32u /* One in this many fast commands is timed. */
#define SHORT_NS 20000u /* A slower sample is an outlier and is not used as an estimate. */

uint64_t execute_timer_start(struct executor *x, const struct command *command)
{
    bool timed = !(command->flags & COMMAND_FAST) ||
                 LOAD_RELAXED(x->slow_ns) < EXECUTE_TIME_ALL_NS || x->apply_ns == 0 ||
                 ++x->n_untimed % TIMED_EVERY == 0;

    return timed ? clock_monotonic_ns() : 0;
}

uint64_t execute_timer_ns(struct executor *x, const struct command *command, uint64_t start_ns)
{
    if (start_ns == 0) return x->apply_ns;
    uint64_t ns = clock_monotonic_ns() - start_ns;

    if ((command->flags & COMMAND_FAST) && ns < SHORT_NS) x->apply_ns = ns;
    return ns;
}
