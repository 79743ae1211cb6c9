/* This file implements the circuit breaker for a peer (breaker.h). */
#include "plugins/internal/cluster/transport/breaker.h"

#define FAILURES 5u            /* This many consecutive failures open the breaker. */
#define PROBES 3u              /* This many consecutive successful probes close it. */
#define RECOVERY_MS 1000u      /* Initial delay before the first probe. */
#define RECOVERY_MAX_MS 30000u /* Upper limit for the doubled delay. */

static bool recovery_elapsed(const struct breaker *breaker, uint64_t now_ms)
{
    return now_ms > breaker->since_ms && now_ms - breaker->since_ms >= breaker->recovery_ms;
}

static void breaker_enter(struct breaker *breaker, enum breaker_state state, uint64_t now_ms)
{
    breaker->state = state;
    breaker->since_ms = now_ms;
    breaker->n_failures = breaker->n_successes = breaker->n_probes = 0;
}

bool breaker_allows(struct breaker *breaker, uint64_t now_ms)
{
    switch (breaker->state) {
    case BREAKER_CLOSED: return true;
    case BREAKER_OPEN:
        if (!recovery_elapsed(breaker, now_ms)) return false;
        breaker_enter(breaker, BREAKER_HALF_OPEN, now_ms);
        break;
    case BREAKER_HALF_OPEN:
        if (breaker->n_successes + breaker->n_probes < PROBES) break;
        if (!recovery_elapsed(breaker, now_ms)) return false;
        breaker->n_probes = 0; /* Treat the probes in flight as lost. */
        break;
    }
    breaker->n_probes++;
    breaker->since_ms = now_ms;
    return true;
}

void breaker_success(struct breaker *breaker, uint64_t now_ms)
{
    breaker->n_failures = 0;
    if (breaker->state != BREAKER_HALF_OPEN) return;
    if (breaker->n_probes > 0) breaker->n_probes--;
    if (++breaker->n_successes == PROBES) breaker_enter(breaker, BREAKER_CLOSED, now_ms);
}

void breaker_failure(struct breaker *breaker, uint64_t now_ms)
{
    bool closed = breaker->state == BREAKER_CLOSED;

    if (breaker->state == BREAKER_OPEN || (closed && ++breaker->n_failures < FAILURES)) return;
    breaker->recovery_ms = closed ? RECOVERY_MS : 2 * breaker->recovery_ms;
    if (breaker->recovery_ms > RECOVERY_MAX_MS) breaker->recovery_ms = RECOVERY_MAX_MS;
    breaker_enter(breaker, BREAKER_OPEN, now_ms);
}
