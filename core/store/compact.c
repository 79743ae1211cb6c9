/* This file decides when to compact and how much, and moves the data (see compact.h). */
#include "core/store/compact.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/element_expiry.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

/* This much waste is always tolerated: in all arenas together, in the sparse pages of the heap, and
 * in the free pages of the heap. */
#define ARENA_SLACK_BYTES (4u << 20)
#define SPARSE_SLACK_BYTES (2u << 20)
#define SPARSE_SLACK_PAGES 128 /* Each size class has a slab that is not full. */
#define DIRTY_SLACK_BYTES (4u << 20)
#define WASTE_PARTS 40 /* A full node tolerates this part of its data as waste (sizing.h). */

#define CHECK_EVERY_MS 1000u /* The timer checks the heap this often. */
/* The delay after a fruitless heap pass doubles from the first value to the second. */
#define RETRY_MIN_MS 5000u
#define RETRY_MAX_MS 3600000u

/* Writers do one step for this much churn. A step in an arena recovers at least about as much. */
#define ARENA_STEP_CHURN_BYTES 512
#define HEAP_STEP_CHURN_BYTES 2048
#define WRITER_STEPS_MAX 64 /* This bounds the delay of one write. */
#define WRITER_RECLAIM_BUDGET 1024u
#define URGENT_STEPS_MAX 1024 /* The same for a write that would otherwise have to wait. */
#define TIMER_STEPS_MAX 4
#define INDEX_STEP_BUCKETS 256

/* ---- the accounts of waste, churn and moves -------------------------------------------------- */

#define CHECK_EVERY_BYTES (4 << 20) /* Writers check the heap after at least this much churn. */

/* is_tight() and the next seven functions need no lock. */
static bool is_tight(void) { return !mem_is_available(mem_limit_get().reserve_bytes); }

static bool is_active(const struct store *store)
{
    return LOAD_RELAXED(store->compact) != STORE_COMPACT_OFF || is_tight();
}

/* compact_tolerated_bytes() returns the waste that is tolerated for `used` bytes of data. */
static uint64_t compact_tolerated_bytes(const struct store *store, uint64_t used, uint64_t slack)
{
    int64_t max = LOAD_RELAXED(store->max_memory);
    bool is_nearly_full = (max != 0 && pools_free_bytes(store) < max / 4) || is_tight();

    if (LOAD_RELAXED(store->compact) == STORE_COMPACT_EAGER) return 0;
    return slack + used / (is_nearly_full ? WASTE_PARTS : 3);
}

static uint64_t compact_arena_waste_bytes(const struct partition *p)
{
    uint64_t resident = LOAD_RELAXED(p->arena.resident_bytes);
    uint64_t used = LOAD_RELAXED(p->arena.used_bytes);

    return resident > used ? resident - used : 0;
}

/* Waste that the last pass has left must not cause one pass after another. */
static bool compact_has_wasteful_arena(const struct partition *p)
{
    if (LOAD_RELAXED(p->keys.flushed) != 0 && LOAD_RELAXED(p->compaction.grace_bytes) > 0)
        return false;
    uint64_t tolerated = compact_tolerated_bytes(p->store, LOAD_RELAXED(p->arena.used_bytes),
                                                 ARENA_SLACK_BYTES / p->store->n_partitions);
    uint64_t lasting = tolerated != 0 ? LOAD_RELAXED(p->compaction.lasting_bytes) : 0;

    return compact_arena_waste_bytes(p) > MAX(tolerated, lasting + tolerated / 4);
}

static bool compact_is_heap_check_due(const struct store *store)
{
    int64_t max = LOAD_RELAXED(store->max_memory);
    int64_t bytes = LOAD_RELAXED(store->compaction.unchecked_bytes);

    return max != 0 && bytes >= CHECK_EVERY_BYTES && bytes >= max / 64;
}

/* uses_heap() returns false if the heap is too small to matter, as it is with only small values. */
static bool uses_heap(const struct store *store)
{
    const struct store_compaction *c = &store->compaction;

    return mem_used(MEM_BLOB) + LOAD_RELAXED(c->blob_bytes) + LOAD_RELAXED(c->dirty_bytes) >
           DIRTY_SLACK_BYTES;
}

void compact_note_churn(struct partition *p)
{
    struct store *store = p->store;
    struct store_compaction *c = &store->compaction;
    int64_t bytes = p->churn_bytes;

    p->churn_bytes = 0;
    if (LOAD_RELAXED(store->ext.flushed_bytes) > 0) {
        METRIC_ADD(p->compaction.grace_bytes, -bytes);
        __atomic_fetch_add(&store->flush_owed_bytes, bytes, __ATOMIC_RELAXED);
        STORE_RELAXED(store->is_compaction_due, true);
    }
    if (compact_arena_waste_bytes(p) < p->compaction.lasting_bytes)
        STORE_RELAXED(p->compaction.lasting_bytes, compact_arena_waste_bytes(p));
    if (!is_active(store)) return;
    bool is_owed = LOAD_RELAXED(c->n_in_heap_pass) != 0 || compact_has_wasteful_arena(p);

    if (is_owed) __atomic_fetch_add(&c->owed_bytes, bytes, __ATOMIC_RELAXED);
    if (uses_heap(store)) __atomic_fetch_add(&c->unchecked_bytes, bytes, __ATOMIC_RELAXED);
    if (is_owed || compact_is_heap_check_due(store)) STORE_RELAXED(store->is_compaction_due, true);
}

static void compact_count_move(struct partition *p, size_t bytes)
{
    METRIC_ADD(p->compaction.n_moved, 1);
    METRIC_ADD(p->compaction.moved_bytes, bytes);
}

void *compact_allocation(struct partition *p, void *at, size_t bytes, int64_t *budget)
{
    uintptr_t from = (uintptr_t)at;
    void *to = mem_relocate(at, LOAD_RELAXED(p->store->compact) == STORE_COMPACT_EAGER);

    --*budget;
    if ((uintptr_t)to == from) return to;
    *budget -= mem_move_cost(bytes);
    compact_count_move(p, bytes);
    __atomic_fetch_add(&p->store->compaction.heap_moved_bytes, bytes, __ATOMIC_RELAXED);
    return to;
}

/* ---- checking the heap ----------------------------------------------------------------------- */

/* needs_heap_pass() is called while no pass is running. Waste that compaction cannot remove, such
 * as that between connection buffers, must not cause one pass after another. */
static bool needs_heap_pass(struct store *store, const struct mem_waste *waste, uint64_t now_ms)
{
    struct store_compaction *c = &store->compaction;
    uint64_t slack = MAX(SPARSE_SLACK_BYTES, SPARSE_SLACK_PAGES * waste->page_bytes);
    uint64_t tolerated = compact_tolerated_bytes(store, mem_used(MEM_BLOB), slack);
    uint64_t sparse = waste->sparse_bytes;
    bool was_fruitless = LOAD_RELAXED(c->heap_moved_bytes) < c->pass_sparse_bytes / 256;

    if (LOAD_RELAXED(store->compact) == STORE_COMPACT_EAGER) return true;
    if (sparse < c->pass_sparse_bytes && was_fruitless) c->pass_sparse_bytes = sparse;
    if (sparse <= tolerated) return false;
    was_fruitless = was_fruitless && sparse < c->pass_sparse_bytes + tolerated / 4;
    if (was_fruitless && now_ms < c->retry_ms) return false;
    if (!was_fruitless) c->retry_delay_ms = RETRY_MIN_MS;
    else if (c->retry_delay_ms < RETRY_MAX_MS) c->retry_delay_ms *= 2;
    c->retry_ms = now_ms + c->retry_delay_ms;
    c->pass_sparse_bytes = sparse;
    return true;
}

static void begin_heap_pass(struct store *store)
{
    store->compaction.awaits_result = true;
    STORE_RELAXED(store->compaction.heap_moved_bytes, 0);
    STORE_RELAXED(store->compaction.n_in_heap_pass, store->n_partitions);
    for (uint32_t i = 0; i < store->n_partitions; i++)
        __atomic_store_n(&store->partitions[i].compaction.is_in_heap_pass, true, __ATOMIC_RELEASE);
}

/* needs_purge() returns true if the free pages do not fit under the memory limit. Otherwise they
 * are left to jemalloc, which reuses them or returns them within ten seconds. */
static bool needs_purge(const struct store *store, uint64_t dirty)
{
    int64_t max = LOAD_RELAXED(store->max_memory), unused = pools_free_bytes(store);

    return max != 0 &&
           dirty > DIRTY_SLACK_BYTES + (uint64_t)(max / 32 + (unused > 0 ? unused / 2 : 0));
}

static void check_heap(struct store *store, uint64_t now_ms)
{
    struct store_compaction *c = &store->compaction;
    struct mem_waste waste = {0};

    if (__atomic_exchange_n(&c->is_checking, true, __ATOMIC_ACQUIRE)) return;
    uint64_t churn = (uint64_t)__atomic_exchange_n(&c->unchecked_bytes, 0, __ATOMIC_RELAXED);
    bool is_in_pass = __atomic_load_n(&c->n_in_heap_pass, __ATOMIC_ACQUIRE) != 0, purges;

    if (mem_measure_waste(&waste)) {
        purges = needs_purge(store, waste.dirty_bytes);
    } else {
        c->unpurged_bytes += churn;
        purges = c->unpurged_bytes >
                 compact_tolerated_bytes(store, mem_used(MEM_BLOB), DIRTY_SLACK_BYTES);
    }
    if (purges) {
        mem_purge();
        c->unpurged_bytes = waste.dirty_bytes = 0;
    }
    STORE_RELAXED(c->sparse_bytes, waste.sparse_bytes);
    STORE_RELAXED(c->dirty_bytes, waste.dirty_bytes);
    STORE_RELAXED(c->blob_bytes, mem_used(MEM_BLOB));
    STORE_RELAXED(c->checked_ms, now_ms);
    if (waste.sparse_bytes < c->lasting_bytes || (c->awaits_result && !is_in_pass))
        STORE_RELAXED(c->lasting_bytes, waste.sparse_bytes);
    c->awaits_result &= is_in_pass;
    if (!is_in_pass && needs_heap_pass(store, &waste, now_ms)) begin_heap_pass(store);
    __atomic_store_n(&c->is_checking, false, __ATOMIC_RELEASE);
}

/* ---- moving ---------------------------------------------------------------------------------- */

/* The next two sections move the entries, blobs and objects of one partition (see compact.h). The
 * caller holds the partition's lock.
 *
 * Between two holds of the lock, only the index, the eviction policy, the cold list and
 * partition.refused refer to an entry by its address. Watches, blocked clients, undo records,
 * the timers of expiring elements and the tier's queues refer to its key. Checkpoints, digests
 * and expiry keep a position in the index and marks in the entry itself. */

/* The work of one step, in the units of mem_move_cost(). It takes about 0.1 ms. */
#define STEP_BUDGET 384

/* ---- moving in the arena --------------------------------------------------------------------- */

static struct key_table *holder_of(struct partition *p, const loom_entry *e)
{
    const struct index_key key = entry_key(p, e);

    return key_index_holder(&p->keys, &key, e);
}

/* A block is an entry if the index finds it under its key, and otherwise an overflow bucket. */
static void block_moved(void *arg, void *from, void *to, size_t bytes)
{
    struct partition *p = arg;
    struct key_table *t = loom_entry_bytes(from) <= bytes ? holder_of(p, from) : NULL;

    compact_count_move(p, bytes);
    if (t == NULL) {
        const struct bucket *link = to;
        uint32_t i = 0;

        while (link->tag[i] == 0) i++;
        key_table_link_moved(holder_of(p, loom_entry_at(&p->space, link->ref[i])), from, to);
        return;
    }
    key_table_replace(t, from, to, entry_hash(p, to));
    if (from == p->refused) STORE_RELAXED(p->refused, (loom_entry *)to);
    if (entry_is_cold(to))
        loom_list_moved(&p->space, &p->tier.cold, loom_entry_ref(&p->space, from), to);
    else if (!(((loom_entry *)to)->size_flags & ENTRY_CLAIMED)) policy_move(p, from, to);
}

/* compact_arena() and compact_heap() each do one bounded step with the partition's lock held. They
 * return false if no work remains. */
static bool compact_arena(struct partition *p)
{
    const struct arena_mover mover = {block_moved, p};

    if (arena_compact(&p->arena, &mover, STEP_BUDGET)) return true;
    STORE_RELAXED(p->compaction.lasting_bytes, compact_arena_waste_bytes(p));
    return false;
}

/* ---- moving in the heap ---------------------------------------------------------------------- */

/* compact_value() relocates the blob or object of e. It leaves object_cursor at 0 if it is done. */
static void compact_value(struct partition *p, loom_entry *e, int64_t *budget)
{
    struct blob *blob = entry_value(e).blob;
    uint64_t cursor = p->compaction.object_cursor;

    p->compaction.object_cursor = 0;
    if (cursor == 0 && entry_type(e) == ENTRY_TYPE_OBJECT && p->timers.by_key.n != 0)
        element_expiry_compact(p, e, entry_hash(p, e), budget);
    if (blob == NULL || __atomic_load_n(&blob->refs, __ATOMIC_ACQUIRE) != 1) return;
    struct object *object = object_in(blob);

    if (object != NULL && object->type->compact == NULL) return;
    blob = compact_allocation(p, blob, object != NULL ? sizeof *object : blob->bytes, budget);
    if (entry_locator(e) != NULL) entry_locator(e)->blob = blob;
    else memcpy(entry_value_part(e), &blob, sizeof blob);
    if ((object = object_in(blob)) == NULL) return;
    object->key = &(struct store_key){.partition = p};
    SLOW_CALL(object->type->compact(object->data, &object->heap, &cursor, budget));
    object->key = NULL;
    p->compaction.object_cursor = cursor;
}

/* The heap pass visits the keys in the order of their hashes. It can therefore resume within a
 * large object without keeping a reference to it. */
struct next_value {
    struct partition *p;
    loom_entry *e;
    uint64_t hash;
    uint32_t n_seen;
};

static void keep_if_next(void *arg, loom_entry *e)
{
    struct next_value *next = arg;

    next->n_seen++;
    if (!(e->size_flags & ENTRY_OUTLINE)) return;
    uint64_t hash = entry_hash(next->p, e);

    if (hash < next->p->compaction.next_hash || (next->e != NULL && hash >= next->hash)) return;
    next->e = e;
    next->hash = hash;
}

static bool has_heap_values(const struct partition *p)
{
    uint64_t n = 0;

    TABLES_EACH (i, p->keys.live | p->keys.flushed) n += p->keys.tables[i]->n_overflow;
    return (uint64_t)p->entry_bytes + n * sizeof(struct bucket) > p->arena.used_bytes;
}

static bool compact_heap(struct partition *p)
{
    struct partition_compaction *c = &p->compaction;

    for (int64_t budget = STEP_BUDGET; has_heap_values(p);) {
        struct next_value next = {.p = p};

        if (budget <= 0) return true;
        uint64_t cursor =
            key_table_scan(p->keys.of[c->next_db], c->next_hash >> 32, keep_if_next, &next);

        /* After the first visit, the entries of a bucket are in the processor's cache. */
        budget -= 1 + (next.e == NULL ? next.n_seen : 0);
        if (next.e == NULL || next.hash != c->next_hash) c->object_cursor = 0;
        if (next.e != NULL) compact_value(p, next.e, &budget);
        if (c->object_cursor != 0) {
            c->next_hash = next.hash;
            return true;
        }
        c->next_hash = next.e != NULL ? next.hash + 1 : cursor << 32;
        if (c->next_hash == 0 && ++c->next_db == STORE_DBS) break;
    }
    c->next_db = c->next_hash = c->object_cursor = 0;
    return false;
}

/* ---- steps ----------------------------------------------------------------------------------- */

enum step_result { STEP_NO_WORK, STEP_LOCK_TAKEN, STEP_INDEX, STEP_ARENA, STEP_HEAP };

static bool has_work(const struct partition *p)
{
    return LOAD_RELAXED(p->compaction.is_in_heap_pass) ||
           LOAD_RELAXED(p->compaction.has_oversized_index) || compact_has_wasteful_arena(p);
}

static enum step_result step_locked(struct partition *p)
{
    struct partition_compaction *c = &p->compaction;
    bool is_in_heap_pass = __atomic_load_n(&c->is_in_heap_pass, __ATOMIC_ACQUIRE);

    if (compact_has_wasteful_arena(p) && compact_arena(p)) return STEP_ARENA;
    if (is_in_heap_pass) {
        if (compact_heap(p)) return STEP_HEAP;
        STORE_RELAXED(c->is_in_heap_pass, false);
        __atomic_fetch_sub(&p->store->compaction.n_in_heap_pass, 1, __ATOMIC_RELEASE);
        return STEP_HEAP;
    }
    STORE_RELAXED(c->has_oversized_index, key_index_step(&p->keys, INDEX_STEP_BUCKETS));
    return c->has_oversized_index ? STEP_INDEX : STEP_NO_WORK;
}

/* The lock is only tried, because a script may hold it for a long time. The partition's time is not
 * set, because compaction does not depend on it. */
static enum step_result try_step(struct partition *p)
{
    if (!has_work(p)) return STEP_NO_WORK;
    if (pthread_mutex_trylock(&p->lock) != 0) return STEP_LOCK_TAKEN;
    uint64_t start_ns = clock_thread_ns();
    enum step_result result = step_locked(p);
    uint64_t ns = clock_thread_ns() - start_ns;

    METRIC_ADD(p->compaction.cpu_ns, ns);
    if (ns > p->compaction.step_max_ns) STORE_RELAXED(p->compaction.step_max_ns, ns);
    partition_unlock(p);
    return result;
}

bool store_compact(struct store *store, uint32_t first, uint32_t stride, uint64_t now_ms)
{
    uint64_t checked_ms = LOAD_RELAXED(store->compaction.checked_ms);
    uint64_t age_ms = now_ms > checked_ms ? now_ms - checked_ms : checked_ms - now_ms;
    bool has_skipped = false;
    int n_steps = 0;

    if (!is_active(store)) return false;
    if (first == 0 && age_ms >= CHECK_EVERY_MS) check_heap(store, now_ms);
    for (uint32_t i = first; i < store->n_partitions; i += stride) {
        enum step_result result;

        while ((result = try_step(&store->partitions[i])) > STEP_LOCK_TAKEN)
            if (++n_steps == TIMER_STEPS_MAX) return true;
        has_skipped |= result == STEP_LOCK_TAKEN;
    }
    return has_skipped;
}

/* ---- pacing by churn ------------------------------------------------------------------------- */

/* pay_churn() does steps for `owed` bytes of churn, and returns the part that a later write must
 * pay for. The partitions take turns, so that none of them is neglected. */
static int64_t pay_churn(struct store *store, int64_t owed)
{
    static thread_local uint32_t turn;
    uint32_t n = store->n_partitions, n_idle = 0;
    struct partition_set done = {{0}};
    bool has_skipped = false;

    for (int n_steps = 0; n_idle < n;) {
        if (owed <= 0 || n_steps == WRITER_STEPS_MAX) return owed;
        uint32_t i = turn++ % n;

        if (partition_set_has(&done, i)) continue;
        enum step_result result = try_step(&store->partitions[i]);

        if (result > STEP_LOCK_TAKEN) {
            owed -= result == STEP_HEAP ? HEAP_STEP_CHURN_BYTES : ARENA_STEP_CHURN_BYTES;
            n_steps++;
            continue;
        }
        has_skipped |= result == STEP_LOCK_TAKEN;
        partition_set_add(&done, i);
        n_idle++;
    }
    return has_skipped ? owed : 0;
}

static __attribute__((noinline)) void compact_for_writer(struct store *store, uint64_t now_ms)
{
    struct store_compaction *c = &store->compaction;

    STORE_RELAXED(store->is_compaction_due, false);
    flush_make_space(store, 0);
    flush_complete(store);
    int64_t owed = __atomic_exchange_n(&c->owed_bytes, 0, __ATOMIC_RELAXED);

    if (!is_active(store)) return;
    if (compact_is_heap_check_due(store)) {
        /* Large objects that were removed no longer count against the limit, but hold memory. */
        for (int n = 0; n < WRITER_STEPS_MAX && objects_reclaim(WRITER_RECLAIM_BUDGET);) n++;
        check_heap(store, now_ms);
    }
    if ((owed = pay_churn(store, owed)) <= 0) return;
    __atomic_fetch_add(&c->owed_bytes, owed, __ATOMIC_RELAXED);
    STORE_RELAXED(store->is_compaction_due, true);
}

void store_finish_write(struct store *store, uint64_t now_ms)
{
    store_rebalance(store, now_ms);
    if (__builtin_expect(LOAD_RELAXED(store->is_compaction_due), 0))
        compact_for_writer(store, now_ms);
}

void store_make_space(struct store *store, uint64_t now_ms)
{
    store_rebalance(store, now_ms);
    flush_make_space(store, 0);
    if (now_ms != LOAD_RELAXED(store->compaction.checked_ms)) check_heap(store, now_ms);
    for (int n = 0; n < URGENT_STEPS_MAX && mem_is_short(); n++)
        if (!objects_reclaim(WRITER_RECLAIM_BUDGET) && pay_churn(store, 1) >= 0) return;
}

/* The heap is shared, so waste that could lie between the allocations of clients does not count. */
uint64_t store_lasting_waste_bytes(const struct store *store)
{
    uint64_t bytes = MIN(LOAD_RELAXED(store->compaction.lasting_bytes), mem_used(MEM_BLOB));

    bytes -= MIN(bytes, mem_account_used(MEM_ACCOUNT_CLIENTS) + mem_used(MEM_SCRIPT));
    for (const struct partition *p = store->partitions; p < store->partitions + store->n_partitions;
         p++)
        bytes += MIN(LOAD_RELAXED(p->compaction.lasting_bytes), compact_arena_waste_bytes(p));
    return bytes;
}

/* ---- settings and statistics ----------------------------------------------------------------- */

void store_set_compact(struct store *store, enum store_compact mode)
{
    STORE_RELAXED(store->compact, (uint8_t)mode);
}

void store_compact_stats(const struct store *store, struct compact_stats *ret)
{
    *ret = (struct compact_stats){.heap_waste_bytes = LOAD_RELAXED(store->compaction.sparse_bytes) +
                                                      LOAD_RELAXED(store->compaction.dirty_bytes)};
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        const struct partition *p = &store->partitions[i];
        uint64_t ns = LOAD_RELAXED(p->compaction.step_max_ns);

        ret->n_moved += LOAD_RELAXED(p->compaction.n_moved);
        ret->moved_bytes += LOAD_RELAXED(p->compaction.moved_bytes);
        ret->cpu_ns += LOAD_RELAXED(p->compaction.cpu_ns);
        if (ns > ret->step_max_ns) ret->step_max_ns = ns;
        ret->arena_waste_bytes += compact_arena_waste_bytes(p);
        ret->is_running |= is_active(store) && has_work(p);
    }
}
