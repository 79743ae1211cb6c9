/* breaker.c - see breaker.h. */
#include "core/replica/transport/breaker.h"

#include <stddef.h>

void breaker_init(struct breaker *breaker, const struct breaker_settings *settings)
{
    struct breaker_settings *own;

    *breaker = (struct breaker){0};
    own = &breaker->settings;
    if (settings != NULL) *own = *settings;
    if (own->failures == 0) own->failures = 5;
    if (own->probes == 0) own->probes = 3;
    if (own->recovery_ms == 0) own->recovery_ms = 1000;
    if (own->recovery_max_ms == 0) own->recovery_max_ms = 30000;
    if (own->recovery_max_ms < own->recovery_ms) own->recovery_max_ms = own->recovery_ms;
    breaker->recovery_ms = own->recovery_ms;
}

static bool is_over(const struct breaker *breaker, uint64_t now_ms)
{
    return now_ms > breaker->since_ms && now_ms - breaker->since_ms >= breaker->recovery_ms;
}

static void breaker_enter(struct breaker *breaker, enum breaker_state state, uint64_t now_ms)
{
    breaker->state = state;
    breaker->since_ms = now_ms;
    breaker->n_failures = breaker->n_successes = breaker->n_probes = 0;
    if (state == BREAKER_OPEN) breaker->n_opened++;
}

bool breaker_allows(struct breaker *breaker, uint64_t now_ms)
{
    switch (breaker->state) {
    case BREAKER_CLOSED: return true;
    case BREAKER_OPEN:
        if (!is_over(breaker, now_ms)) return false;
        breaker_enter(breaker, BREAKER_HALF_OPEN, now_ms);
        break;
    case BREAKER_HALF_OPEN:
        if (breaker->n_successes + breaker->n_probes < breaker->settings.probes) break;
        if (!is_over(breaker, now_ms)) return false;
        breaker->n_probes = 0; /* those on their way are given up */
        break;
    }
    breaker->n_probes++;
    breaker->since_ms = now_ms;
    return true;
}

void breaker_success(struct breaker *breaker, uint64_t now_ms)
{
    switch (breaker->state) {
    case BREAKER_CLOSED: breaker->n_failures = 0; return;
    case BREAKER_OPEN: return;
    case BREAKER_HALF_OPEN:
        if (breaker->n_probes > 0) breaker->n_probes--;
        if (++breaker->n_successes < breaker->settings.probes) return;
        breaker->recovery_ms = breaker->settings.recovery_ms;
        breaker_enter(breaker, BREAKER_CLOSED, now_ms);
        return;
    }
}

void breaker_failure(struct breaker *breaker, uint64_t now_ms)
{
    uint64_t doubled_ms = 2 * (uint64_t)breaker->recovery_ms;

    switch (breaker->state) {
    case BREAKER_CLOSED:
        if (++breaker->n_failures >= breaker->settings.failures)
            breaker_enter(breaker, BREAKER_OPEN, now_ms);
        return;
    case BREAKER_OPEN: return;
    case BREAKER_HALF_OPEN:
        breaker->recovery_ms = doubled_ms < breaker->settings.recovery_max_ms
                                   ? (uint32_t)doubled_ms
                                   : breaker->settings.recovery_max_ms;
        breaker_enter(breaker, BREAKER_OPEN, now_ms);
        return;
    }
}

enum breaker_state breaker_state(const struct breaker *breaker) { return breaker->state; }
