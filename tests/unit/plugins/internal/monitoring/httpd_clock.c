/* This file replaces the clock of the HTTP server. The clock advances by at most STEP_MAX_NS between two readings, so a
 * stalled process reaches no time limit. A test that waits still reaches one, because every sweep reads the clock. */
#include <uv.h>

#include "core/base/clock.h"

#define STEP_MAX_NS 10000000u

uint64_t uv_hrtime(void)
{
    static thread_local uint64_t now_ns, last_real_ns;
    uint64_t step_ns = clock_monotonic_ns() - last_real_ns;

    last_real_ns += step_ns;
    now_ns += step_ns < STEP_MAX_NS ? step_ns : STEP_MAX_NS;
    return now_ns;
}
