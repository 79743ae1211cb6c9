/* Each peer has a circuit breaker (Nygard, Release It!, 2007). After several consecutive failures
 * no request is sent to that peer until a few probe requests have succeeded.
 *
 *            consecutive failures              a request arrives after recovery_ms
 *   CLOSED ---------------------> OPEN ----------------------------------------> HALF OPEN
 *     ^                            ^                                              |     |
 *     |                            +----- a probe fails: recovery_ms doubled -----+     |
 *     +------------------------------ consecutive probes succeed -----------------------+
 *
 * HALF OPEN admits only as many requests as are needed to close the breaker. A probe that never
 * completes does not block the breaker: after recovery_ms, new probes are admitted.
 *
 * The breaker affects only forwarded commands. It never affects elections or Raft messages.
 *
 * Times are milliseconds of a monotonic clock. If the clock does go backwards, no time counts as
 * elapsed.
 * Thread: [locked]. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_BREAKER_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_BREAKER_H

#include <stdbool.h>
#include <stdint.h>

/* The metric exports these numbers. */
enum breaker_state { BREAKER_CLOSED, BREAKER_OPEN, BREAKER_HALF_OPEN };

struct breaker { /* A zeroed breaker is closed. */
    enum breaker_state state;
    /* Numbers of consecutive failures, of consecutive successful probes, and of probes in
     * flight. */
    uint32_t n_failures, n_successes, n_probes;
    uint32_t recovery_ms; /* Current delay before probes are admitted. */
    uint64_t since_ms;    /* Time when the breaker opened or admitted its last probe. */
};

/* breaker_allows() returns true if a request may be sent. The caller should report the outcome of
 * each sent request with breaker_success() or breaker_failure(). */
bool breaker_allows(struct breaker *breaker, uint64_t now_ms);
/* breaker_success() and breaker_failure() record the outcome of a request. While the breaker is
 * open, an outcome belongs to an earlier request and is ignored. */
void breaker_success(struct breaker *breaker, uint64_t now_ms);
void breaker_failure(struct breaker *breaker, uint64_t now_ms);

#endif
