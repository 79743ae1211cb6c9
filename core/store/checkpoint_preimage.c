/* This file records pre-images: copies of entries that change while a checkpoint is in progress.
 * They stay in a per-partition list until checkpoint_step() collects them. The caller holds the
 * partition's lock. */
#include "core/store/checkpoint_record.h"
#include "core/store/store_private.h"

int checkpoint_fail(struct store *store, int code)
{
    int none = 0;

    __atomic_compare_exchange_n(&store->checkpoint.failed, &none, code, false, __ATOMIC_RELAXED,
                                __ATOMIC_RELAXED);
    return METRIC_READ(store->checkpoint.failed);
}

/* count_waiting() adds to the store-wide size of the uncollected pre-images and updates the
 * peak. */
static void count_waiting(struct store_checkpoint *checkpoint, uint64_t bytes)
{
    uint64_t now = __atomic_add_fetch(&checkpoint->waiting_bytes, bytes, __ATOMIC_RELAXED);
    uint64_t most = METRIC_READ(checkpoint->waiting_bytes_max);

    while (now > most)
        if (__atomic_compare_exchange_n(&checkpoint->waiting_bytes_max, &most, now, true,
                                        __ATOMIC_RELAXED, __ATOMIC_RELAXED))
            break;
}

static int keep_preimage(struct partition *p, const struct checkpoint_record *record,
                         struct loom_blob *blob)
{
    const struct checkpoint_chunk *was = p->checkpoint.waiting;
    uint64_t counted = was != NULL ? checkpoint_chunk_charge(was) : 0;

    if (checkpoint_chunks_add(&p->checkpoint.waiting, record, blob) != 0) return LOOM_E_NOMEM;
    uint64_t more = checkpoint_chunk_charge(p->checkpoint.waiting);
    if (p->checkpoint.waiting == was) more -= counted;
    if (more > 0) count_waiting(&p->store->checkpoint, more);
    METRIC_ADD(p->checkpoint.n_waiting, 1);
    return 0;
}

void checkpoint_preimage(struct partition *p, loom_entry *e)
{
    struct checkpoint_record record;
    struct loom_blob *blob = NULL;
    int rc;

    if ((e->size_flags & LOOM_ENTRY_MARK) == p->checkpoint_mark) return;
    if (METRIC_READ(p->store->checkpoint.failed) != 0) return;
    if (loom_entry_type(e) == LOOM_TYPE_OBJECT) rc = checkpoint_object_hold(p, e);
    else if ((rc = checkpoint_record_of(p, e, &record, &blob)) == 0)
        rc = keep_preimage(p, &record, blob);
    loom_blob_drop(blob);
    if (rc == 0) e->size_flags ^= LOOM_ENTRY_MARK;
    else checkpoint_fail(p->store, rc);
}

struct checkpoint_chunk *checkpoint_take_waiting(struct partition *p)
{
    struct checkpoint_chunk *chunk = p->checkpoint.waiting;

    p->checkpoint.waiting = chunk->next;
    METRIC_ADD(p->checkpoint.n_waiting, -chunk->n);
    __atomic_fetch_sub(&p->store->checkpoint.waiting_bytes, checkpoint_chunk_charge(chunk),
                       __ATOMIC_RELAXED);
    return chunk;
}
