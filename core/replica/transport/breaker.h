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
#ifndef CORE_REPLICA_TRANSPORT_BREAKER_H
#define CORE_REPLICA_TRANSPORT_BREAKER_H

#include <stdbool.h>
#include <stdint.h>

enum breaker_state { BREAKER_CLOSED, BREAKER_OPEN, BREAKER_HALF_OPEN }; /* as the metric has them */

struct breaker_settings {     /* 0: the default */
    uint32_t failures;        /* 5 in a row open it */
    uint32_t probes;          /* 3 in a row close it */
    uint32_t recovery_ms;     /* 1000 before the first probe */
    uint32_t recovery_max_ms; /* 30000: what that is doubled up to */
};
struct breaker {
    struct breaker_settings settings;
    enum breaker_state state;
    uint32_t n_failures, n_successes, n_probes; /* in a row; let through in HALF OPEN */
    uint32_t recovery_ms;                       /* now */
    uint64_t since_ms;                          /* opened, or the last probe was let through */
    uint64_t n_opened;                          /* ever, for a metric */
};

/* breaker_init - settings NULL: the defaults. */
void breaker_init(struct breaker *breaker, const struct breaker_settings *settings);
/* breaker_allows - may a request be sent?  Each that was allowed and sent ends with one of the next
 * two, as a rule. */
bool breaker_allows(struct breaker *breaker, uint64_t now_ms);
/* breaker_success, breaker_failure - how a request ended.  What is told while it is open comes
 * late, and changes nothing. */
void breaker_success(struct breaker *breaker, uint64_t now_ms);
void breaker_failure(struct breaker *breaker, uint64_t now_ms);
enum breaker_state breaker_state(const struct breaker *breaker);

#endif
