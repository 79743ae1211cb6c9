/* This header derives a bound from the memory limit of the process. Thread: any. */
#ifndef PLUGINS_INTERNAL_COMMON_MEM_LIMIT_PART_H
#define PLUGINS_INTERNAL_COMMON_MEM_LIMIT_PART_H

#include "core/base/mem_limit.h"

/* mem_limit_part() returns one of n_parts of the limit. It bounds a cache or a history, because no
 * client is charged for that memory, and so no eviction of a client takes it back. */
static inline uint64_t mem_limit_part(uint64_t n_parts)
{
    uint64_t limit_bytes = mem_limit_get().limit_bytes;

    return limit_bytes != 0 ? limit_bytes / n_parts : UINT64_MAX;
}

#endif
