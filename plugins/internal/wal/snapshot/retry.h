/* These functions implement exponential backoff for failed snapshots.
 *
 * A snapshot that fails on a full disk fills the disk again with every attempt, so automatic
 * snapshots wait. A snapshot that a client requests starts immediately and resets the backoff.
 *
 * Times are milliseconds of a monotonic clock.
 * Thread: The caller provides the locking. */
#ifndef PLUGINS_INTERNAL_WAL_SNAPSHOT_RETRY_H
#define PLUGINS_INTERNAL_WAL_SNAPSHOT_RETRY_H

#include <stdint.h>

/* Delay after the first failure. It doubles with each further failure. */
#define RETRY_FIRST_MS 5000
#define RETRY_MAX_MS 300000
#define RETRY_CANCELLED_MS 1000 /* Delay after an attempt that was canceled rather than failed. */

/* A zeroed struct allows an immediate attempt. The caller zeroes it after a success. */
struct retry {
    uint64_t pause_ms, not_before_ms;
};

void retry_failed(struct retry *retry, uint64_t now_ms);
void retry_cancelled(struct retry *retry, uint64_t now_ms);
static inline bool retry_due(const struct retry *retry, uint64_t now_ms)
{
    return now_ms >= retry->not_before_ms;
}

#endif
