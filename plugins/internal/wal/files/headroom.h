/* The allocator never refuses memory to the log (core/base/mem_limit.h), so its queues and caches
 * limit themselves with these functions. wal/README.md lists the limits.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_HEADROOM_H
#define PLUGINS_INTERNAL_WAL_FILES_HEADROOM_H

#include <sys/param.h>

#include "core/base/mem_limit.h"

/* Background work waits this long for memory. If the clients have not made space by then, they are
 * not the cause. A snapshot then fails, and a committed entry is applied anyway. */
#define HEADROOM_WAIT_MS 15000u

/* headroom_part() returns one of n_parts of the available memory, within the given range. */
static inline uint64_t headroom_part(uint32_t n_parts, uint64_t least_bytes, uint64_t most_bytes)
{
    int64_t bytes = mem_available_bytes() / n_parts;

    if (bytes < (int64_t)least_bytes) bytes = (int64_t)least_bytes;
    return (uint64_t)bytes < most_bytes ? (uint64_t)bytes : most_bytes;
}

/* The queue to a peer takes a message above this size only if mem_is_available() agrees. */
#define HEADROOM_HUGE_BYTES (UINT64_C(4) << 20)

/* headroom_has_copies() returns true if there is memory for n copies of a message. All but the
 * first exist only briefly, so they may use the margin that mem_is_available() leaves. Of a huge
 * message, only the last may. It would otherwise be accepted here, and never fit in the queue. */
static inline bool headroom_has_copies(uint64_t bytes, uint32_t n)
{
    uint64_t batch_bytes = bytes + MEM_LARGE_BYTES; /* Other commands may share the message. */

    if (batch_bytes > HEADROOM_HUGE_BYTES && !mem_is_available((n - 1) * batch_bytes)) return false;
    return mem_is_available(bytes) && mem_available_bytes() >= (int64_t)(n * bytes);
}

/* headroom_log_cache() returns the memory in which a cluster node keeps the recent log entries of
 * all its data groups: 8 MiB for each, up to an eighth of max_memory, but at least 32 MiB. */
static inline uint64_t headroom_log_cache(uint64_t max_memory, uint64_t n_groups)
{
    return MAX(32u << 20, MIN(n_groups << 23, max_memory != 0 ? max_memory / 8 : UINT64_MAX));
}

/* A write above this part of the process may never fit, so others must not wait with it. */
#define HEADROOM_ORDINARY_PARTS 32

#endif
