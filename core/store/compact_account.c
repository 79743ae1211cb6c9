/* This file keeps the accounts of compaction (see compact.h): the waste, the churn and the moves.
 * It calls nothing else in the store, so every other file may use it. */
#include "core/base/mem.h"
#include "core/store/store_private.h"

#define CHECK_EVERY_BYTES (4 << 20) /* Writers check the heap after at least this much churn. */

uint64_t compact_tolerated_bytes(const struct store *store, uint64_t used, uint64_t slack)
{
    int64_t max = METRIC_READ(store->max_memory);

    if (METRIC_READ(store->compact) == STORE_COMPACT_EAGER) return 0;
    return slack + (max != 0 && pools_free_bytes(store) < max / 4 ? used / 8 : used / 3);
}

uint64_t compact_arena_waste_bytes(const struct partition *p)
{
    uint64_t resident = METRIC_READ(p->arena.resident_bytes);
    uint64_t used = METRIC_READ(p->arena.used_bytes);

    return resident > used ? resident - used : 0;
}

bool compact_has_wasteful_arena(const struct partition *p)
{
    return compact_arena_waste_bytes(p) >
           compact_tolerated_bytes(p->store, METRIC_READ(p->arena.used_bytes),
                                   ARENA_SLACK_BYTES / p->store->n_partitions);
}

bool compact_is_heap_check_due(const struct store *store)
{
    int64_t max = METRIC_READ(store->max_memory);
    int64_t bytes = METRIC_READ(store->compaction.unchecked_bytes);

    return max != 0 && bytes >= CHECK_EVERY_BYTES && bytes >= max / 64;
}

/* uses_heap() returns false if the heap is too small to matter, as it is with only small values. */
static bool uses_heap(const struct store *store)
{
    const struct store_compaction *c = &store->compaction;

    return mem_used(MEM_BLOB) + METRIC_READ(c->blob_bytes) + METRIC_READ(c->dirty_bytes) >
           DIRTY_SLACK_BYTES;
}

void compact_note_churn(struct partition *p)
{
    struct store *store = p->store;
    struct store_compaction *c = &store->compaction;
    int64_t bytes = p->churn_bytes;

    p->churn_bytes = 0;
    if (METRIC_READ(store->compact) == STORE_COMPACT_OFF) return;
    bool is_owed = METRIC_READ(c->n_in_heap_pass) != 0 || compact_has_wasteful_arena(p);

    if (is_owed) __atomic_fetch_add(&c->owed_bytes, bytes, __ATOMIC_RELAXED);
    if (uses_heap(store)) __atomic_fetch_add(&c->unchecked_bytes, bytes, __ATOMIC_RELAXED);
    if (is_owed || compact_is_heap_check_due(store)) METRIC_SET(store->is_compaction_due, true);
}

void compact_count_move(struct partition *p, size_t bytes)
{
    METRIC_ADD(p->compaction.n_moved, 1);
    METRIC_ADD(p->compaction.moved_bytes, bytes);
}

void *compact_allocation(struct partition *p, void *at, size_t bytes, int64_t *budget)
{
    uintptr_t from = (uintptr_t)at;
    void *to = mem_relocate(at, METRIC_READ(p->store->compact) == STORE_COMPACT_EAGER);

    --*budget;
    if ((uintptr_t)to == from) return to;
    *budget -= mem_move_cost(bytes);
    compact_count_move(p, bytes);
    __atomic_fetch_add(&p->store->compaction.heap_moved_bytes, bytes, __ATOMIC_RELAXED);
    return to;
}
