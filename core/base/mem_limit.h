/* All accounts of the counted heap (mem.h) share one limit for the process.
 *
 *   |<------------------------------ limit ------------------------------>|
 *   | the accounts | unaccounted |        available        |   reserve    |
 *
 * Unaccounted memory is resident, but in no account: fragmentation, stacks and the heaps of
 * libraries. It is measured, so an uncounted allocation still reduces what is available.
 *
 * The available memory is one pool for all work, and includes what the data does not use yet.
 *
 * - Work that can fail cleanly declares so with mem_set_refusable(). Its allocations for data,
 *   clients and scripts must then leave 16 times their size available, or as much as the reserve if
 *   that is less. A greedy client is therefore refused long before its neighbors are.
 * - Work that can wait, such as a queue, asks mem_is_available() or mem_prepay() first.
 * - Only what can do neither draws on the reserve: rollbacks, and committed entries.
 *
 * Cost: a thread updates the shared figure once for every MEM_STEP_BYTES. Thread: any. */
#ifndef CORE_BASE_MEM_LIMIT_H
#define CORE_BASE_MEM_LIMIT_H

#include <stdint.h>

#define MEM_STEP_BYTES (64 << 10)
#define MEM_LARGE_BYTES (1 << 20)
#define MEM_MARGIN_FACTOR 16 /* An allocation leaves this multiple of its size available. */

struct mem_limit {
    uint64_t limit_bytes; /* 0 means no limit, which is the initial state. */
    uint64_t reserve_bytes;
    uint64_t unaccounted_bytes;
    uint64_t resident_bytes; /* It includes free pages, and is 0 with a sanitizer's allocator. */
    uint64_t n_refusals;
    uint64_t wanted_bytes; /* The amount that mem_prepay() lacks, and that counts as unavailable. */
};

/* mem_limit_set() sets the limit and measures the resident memory, which takes tens of
 * microseconds. Call it periodically. */
void mem_limit_set(uint64_t limit_bytes, uint64_t reserve_bytes);
struct mem_limit mem_limit_get(void);

/* mem_available_bytes() is negative while the reserve is in use, and huge without a limit. It costs
 * two loads. */
int64_t mem_available_bytes(void);
/* mem_is_available() returns true if a refusable allocation of this size would succeed. */
bool mem_is_available(uint64_t bytes);

/* mem_is_full() returns true if the data leaves less work memory than the size of the reserve, so
 * that it must not grow. mem_is_short() returns true then, and while nothing is available. Each
 * costs one load. */
bool mem_is_full(void);
bool mem_is_short(void);

/* mem_set_refusable() declares whether the allocations of this thread may be refused from now on.
 * It returns the previous state, which the caller restores. */
extern thread_local bool mem_is_refusable;
static inline bool mem_set_refusable(bool is_refusable)
{
    bool was = mem_is_refusable;

    mem_is_refusable = is_refusable;
    return was;
}

/* mem_prepay() sets memory aside for this thread's next allocations, for work that can wait but not
 * fail. It may use half of the reserve. If it still lacks the memory after wait_ms, it returns
 * false. The amount then counts as unavailable for a moment, which makes clients give memory back.
 * mem_prepay_end() returns the rest. */
bool mem_prepay(uint64_t bytes, uint32_t wait_ms);
void mem_prepay_end(void);

/* Only mem.c calls these two. mem_limit_add() counts a change of the accounts. mem_limit_take()
 * counts the `bytes` by which an allocation grows to size_bytes, or refuses them. */
void mem_limit_add(int64_t bytes);
bool mem_limit_take(int64_t bytes, uint64_t size_bytes);

#endif
