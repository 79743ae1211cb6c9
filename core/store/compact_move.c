/* This file moves the entries, blobs and objects of one partition (see compact.h). The caller holds
 * the partition's lock.
 *
 * Between two holds of the lock, only the index, the eviction policy, the cold list and
 * partition.refused refer to an entry by its address. Watches, blocked clients, undo records,
 * the timers of expiring elements and the tier's queues refer to its key. Checkpoints, digests
 * and expiry keep a position in the index and marks in the entry itself. */
#include <string.h>

#include "core/base/mem.h"
#include "core/store/element_expiry.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

/* The work of one step, in the units of mem_move_cost(). It takes about 0.1 ms. */
#define STEP_BUDGET 384

/* ---- the arena ------------------------------------------------------------------------------- */

/* is_overflow_bucket() distinguishes the two kinds of blocks. A block of a bucket's size is an
 * entry only if the index finds it under its key. */
static bool is_overflow_bucket(struct partition *p, const loom_entry *e, size_t bytes)
{
    if (bytes != sizeof(struct bucket)) return false;
    if (loom_entry_bytes(e) > bytes) return true;
    const struct index_key key = entry_key(p, e);

    return key_index_find(&p->keys, &key) != e;
}

static void block_moved(void *arg, void *from, void *to, size_t bytes)
{
    struct partition *p = arg;

    compact_count_move(p, bytes);
    if (is_overflow_bucket(p, from, bytes)) {
        key_index_link_moved(&p->keys, from, to);
        return;
    }
    key_index_replace(&p->keys, from, to, entry_hash(p, to));
    if (from == p->refused) STORE_RELAXED(p->refused, (loom_entry *)to);
    if (entry_is_cold(to))
        loom_list_moved(&p->space, &p->tier.cold, loom_entry_ref(&p->space, from), to);
    else policy_move(p, from, to);
}

bool compact_arena(struct partition *p)
{
    const struct arena_mover mover = {block_moved, p};

    return arena_compact(&p->arena, &mover, STEP_BUDGET);
}

/* ---- the heap -------------------------------------------------------------------------------- */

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
    return (uint64_t)p->entry_bytes + p->keys.n_overflow * sizeof(struct bucket) >
           p->arena.used_bytes;
}

bool compact_heap(struct partition *p)
{
    struct partition_compaction *c = &p->compaction;

    for (int64_t budget = STEP_BUDGET; has_heap_values(p);) {
        struct next_value next = {.p = p};

        if (budget <= 0) return true;
        uint64_t cursor = key_index_scan(&p->keys, c->next_hash >> 32, keep_if_next, &next);

        /* After the first visit, the entries of a bucket are in the processor's cache. */
        budget -= 1 + (next.e == NULL ? next.n_seen : 0);
        if (next.e == NULL || next.hash != c->next_hash) c->object_cursor = 0;
        if (next.e != NULL) compact_value(p, next.e, &budget);
        if (c->object_cursor != 0) {
            c->next_hash = next.hash;
            return true;
        }
        c->next_hash = next.e != NULL ? next.hash + 1 : cursor << 32;
        if (c->next_hash == 0) break;
    }
    c->next_hash = c->object_cursor = 0;
    return false;
}
