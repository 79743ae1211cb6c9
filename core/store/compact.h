/* Compaction keeps the resident memory close to the size of the data. Without it, a few remaining
 * values keep whole pages resident after a mass deletion or a change of value sizes.
 *
 *   arena   Entries move out of sparse spans, and the vacated pages are purged (arena.h).
 *   heap    A pass over all keys moves blobs, objects and their timers out of jemalloc's sparse
 *           slabs. Near the memory limit, free pages are purged without jemalloc's usual delay.
 *           With another allocator, free pages are purged but nothing is moved.
 *   index   An oversized index is shrunk faster than periodic maintenance would shrink it.
 *
 * Nothing is moved while the waste is tolerable: a fortieth of the data near the memory limit, a
 * third otherwise, plus a few MiB. Beyond that, a timer compacts through store_compact(). A timer
 * alone could fall behind, so writers also compact in store_finish_write(), in proportion to the
 * bytes that were added and removed (the churn). While the process is short of memory
 * (mem_limit.h), compaction runs even if it is turned off.
 *
 * Compaction changes only addresses. Clients, checkpoints, digests and the eviction order are not
 * affected, so each node of a cluster compacts independently. The following are never moved: a
 * blob, object or tree node with more than one reference, and an object whose type has no compact()
 * function.
 *
 * Thread: any. Each step takes one partition's lock for a bounded amount of work, and skips a
 * partition whose lock is taken. */
#ifndef CORE_STORE_COMPACT_H
#define CORE_STORE_COMPACT_H

#include "core/store/store.h"

void store_set_compact(struct store *store, enum store_compact mode);

/* store_compact() does a few steps in the partitions first, first + stride, and so on. It returns
 * true if work remains, and should then be called again soon. */
bool store_compact(struct store *store, uint32_t first, uint32_t stride, uint64_t now_ms);

/* store_finish_write() is called after a command has written and has released its partitions. It
 * calls store_rebalance(), and then does the compaction that the recent churn calls for. */
void store_finish_write(struct store *store, uint64_t now_ms);

/* store_make_space() is for a writer that finds the process short of memory. It frees and compacts
 * until that ends or no work remains, for at most about 0.1 s. The caller holds no lock. */
void store_make_space(struct store *store, uint64_t now_ms);
/* store_lasting_waste_bytes() returns the waste that compaction has tried to remove in vain. */
uint64_t store_lasting_waste_bytes(const struct store *store);

struct compact_stats {
    uint64_t n_moved, moved_bytes; /* Entries and heap allocations that were moved. */
    uint64_t cpu_ns, step_max_ns;  /* CPU time of all steps, and of the longest step. */
    uint64_t arena_waste_bytes;    /* Resident memory of the arenas that holds no data. */
    uint64_t heap_waste_bytes;     /* The same for the heap, as of its last check. */
    bool is_running;
};
void store_compact_stats(const struct store *store, struct compact_stats *ret);

#endif
