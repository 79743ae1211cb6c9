/* breaker.h - a circuit breaker for each peer (Nygard, Release It!, 2007): after some failures in a
 * row no request waits for that peer any more, until a few probes have come through.
 *
 *            failures in a row                     recovery_ms are over, a request comes
 *   CLOSED ---------------------> OPEN ----------------------------------------> HALF OPEN
 *     ^                            ^                                              |     |
 *     |                            +----- a probe fails: recovery_ms doubled -----+     |
 *     +-------------------------------- probes in a row succeed ------------------------+
 *
 * In HALF OPEN only as many requests are let through as are needed to close; one that is never
 * heard of again does not block the rest: after recovery_ms others are let through.
 *
 * It guides what is forwarded; never elections nor what Raft sends.
 * Thread: [owner].  Times are milliseconds of a clock that never jumps; should it go back, no time
 * has passed.
 */
#ifndef PLUGINS_WAL_REPLICA_TRANSPORT_BREAKER_H
#define PLUGINS_WAL_REPLICA_TRANSPORT_BREAKER_H

#include <stdbool.h>
#include <stdint.h>

enum breaker_state { BREAKER_CLOSED, BREAKER_OPEN, BREAKER_HALF_OPEN }; /* as the metric has them */

struct breaker { /* zeroed: closed */
    enum breaker_state state;
    uint32_t n_failures, n_successes, n_probes; /* in a row; let through in HALF OPEN */
    uint32_t recovery_ms;                       /* now */
    uint64_t since_ms;                          /* opened, or the last probe was let through */
};

/* breaker_allows - may a request be sent?  Each that was allowed and sent ends with one of the next
 * two, as a rule. */
bool breaker_allows(struct breaker *breaker, uint64_t now_ms);
/* breaker_success, breaker_failure - how a request ended.  What is told while it is open comes
 * late, and changes nothing. */
void breaker_success(struct breaker *breaker, uint64_t now_ms);
void breaker_failure(struct breaker *breaker, uint64_t now_ms);

#endif
