/* retry.h - when to try something again that has failed: not at once, and each time later.
 *
 * A snapshot that fails on a full disk fills it again with every attempt, so one that begins by
 * itself waits.  One that a client asks for begins at once: that resets this.
 *
 * Thread: the caller's lock.  Times are milliseconds of a clock that never jumps.
 */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_RETRY_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_RETRY_H

#include <stdbool.h>
#include <stdint.h>

#define RETRY_FIRST_MS 5000 /* after a failure, then twice as long each time */
#define RETRY_MAX_MS 300000
#define RETRY_CANCELLED_MS 1000 /* it did not fail: something came in between */

struct retry { /* zeroed: at once; so it is after a success */
    uint64_t pause_ms, not_before_ms;
};

void retry_failed(struct retry *retry, uint64_t now_ms);
void retry_cancelled(struct retry *retry, uint64_t now_ms);
static inline bool retry_due(const struct retry *retry, uint64_t now_ms)
{
    return now_ms >= retry->not_before_ms;
}

#endif
