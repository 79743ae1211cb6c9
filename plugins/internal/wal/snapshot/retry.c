/* This file implements the backoff for failed snapshots (retry.h). */
#include "plugins/internal/wal/snapshot/retry.h"

void retry_failed(struct retry *retry, uint64_t now_ms)
{
    retry->pause_ms = retry->pause_ms == 0 ? RETRY_FIRST_MS : 2 * retry->pause_ms;
    if (retry->pause_ms > RETRY_MAX_MS) retry->pause_ms = RETRY_MAX_MS;
    retry->not_before_ms = now_ms + retry->pause_ms;
}

void retry_cancelled(struct retry *retry, uint64_t now_ms)
{
    retry->not_before_ms = now_ms + RETRY_CANCELLED_MS;
}
