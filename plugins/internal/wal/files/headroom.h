/* The allocator never refuses memory to the log (core/base/mem_limit.h), so its queues and caches
 * limit themselves with these functions. wal/README.md lists the limits.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_WAL_FILES_HEADROOM_H
#define PLUGINS_INTERNAL_WAL_FILES_HEADROOM_H

#include "core/base/mem_limit.h"

/* Work that must be done waits this long for memory. If the clients have not made space by then,
 * they are not the cause, and the work proceeds. */
#define HEADROOM_WAIT_MS 15000u

/* headroom_part() returns one of n_parts of the available memory, within the given range. */
static inline uint64_t headroom_part(uint32_t n_parts, uint64_t least_bytes, uint64_t most_bytes)
{
    int64_t bytes = mem_available_bytes() / n_parts;

    if (bytes < (int64_t)least_bytes) bytes = (int64_t)least_bytes;
    return (uint64_t)bytes < most_bytes ? (uint64_t)bytes : most_bytes;
}

/* headroom_fits() returns true if a copy of this size may be made. A copy of ordinary size may use
 * half of the reserve, so that a greedy client fails before its neighbors do. */
static inline bool headroom_fits(uint64_t bytes)
{
    int64_t missing = (int64_t)bytes - mem_available_bytes();

    return missing <= 0 ||
           (bytes <= MEM_LARGE_BYTES && missing <= (int64_t)mem_limit_get().reserve_bytes / 2);
}

#endif
