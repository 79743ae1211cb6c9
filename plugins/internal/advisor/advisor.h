/* An advisor runs a simulation on the live traffic of one store. It chooses the sampling rate,
 * keeps within its CPU budget, and turns the counts of misses into estimates. It needs no server
 * and no thread of its own, so a benchmark can drive it with a simulated clock.
 *
 * Thread: one at a time, with no partition locked. */
#ifndef PLUGINS_INTERNAL_ADVISOR_ADVISOR_H
#define PLUGINS_INTERNAL_ADVISOR_ADVISOR_H

#include "plugins/internal/advisor/estimates.h"
#include "plugins/internal/advisor/feed.h"

/* The smallest miniature has a quarter of the limit, so nothing is lost by starting this late. */
#define ADVISOR_START_FILL 0.125

/* This struct describes the real cache at one step. */
struct advisor_input {
    struct advisor_scope scope; /* It must have a limit, and this node must lead a part of it. */
    const char *policy;         /* The name of the plugin in use. */
    uint32_t cpu_percent;       /* The budget, as a percentage of one core. */
    uint64_t now_ms;            /* A monotonic time. */
};

struct advisor_costs {
    uint64_t cpu_ns, n_events, n_dropped; /* The increase since the previous step. */
    uint64_t memory_bytes;
};

struct advisor;
/* advisor_new() returns NULL if memory is exhausted. It borrows the candidates until
 * advisor_free(). on_backlog() is described in feed.h, and requests an early step. */
struct advisor *advisor_new(struct store *store, const struct candidates *candidates,
                            bool only_expiring, void (*on_backlog)(void *arg), void *arg);
void advisor_free(struct advisor *advisor);

/* advisor_step() simulates the queued events. Call it about ten times per second while the store
 * has traffic. */
struct advisor_costs advisor_step(struct advisor *advisor, const struct advisor_input *input);
/* advisor_reset() forgets the counts, and keeps the contents of the miniatures. */
void advisor_reset(struct advisor *advisor);

/* advisor_estimate() sets the rate, counts, ratios and assessment (evidence.h) in *ret. */
void advisor_estimate(const struct advisor *advisor, struct estimates *ret);

#endif
