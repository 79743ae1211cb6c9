/* This file flushes databases, undoes that, and frees the flushed entries (see flush.h). */
#include "core/store/flush.h"

#include <time.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/effects_private.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

/* The budget of a step counts buckets, entries, and pieces of this size. */
#define FLUSH_UNIT_BYTES 1024
#define FLUSH_STEP_BUDGET 2048
#define FLUSH_WRITER_BUDGET 32
/* A database with so few keys in a partition may take only one of the first few tables. */
#define FEW_KEYS 64u
#define FEW_TABLES 4

struct flushed {
    struct partition *p;
    struct key_table *table;
    int64_t entry_bytes, n_expiring;
    uint64_t cursor;
    uint8_t db;
    bool is_sync;
    bool has_undo; /* Atomic. While it is true, the struct effects owns the remaining members. */
    size_t undo_position;
    struct flushed *older;
};

static int64_t flushed_bytes(const struct flushed *f)
{
    return f->entry_bytes + f->table->charged_bytes;
}

static void count_flushed(struct partition *p, int64_t bytes, int64_t items)
{
    METRIC_ADD(p->stats.used_bytes, (uint64_t)bytes);
    METRIC_ADD(p->stats.n_flushed, (uint64_t)items);
    __atomic_fetch_add(&p->store->ext.flushed_bytes, bytes, __ATOMIC_RELAXED);
}

/* count_live() moves a table's figures out of its database (sign -1) or back (sign 1). */
static void count_live(const struct flushed *f, int64_t sign)
{
    struct partition *p = f->p;
    int64_t n = sign * (int64_t)f->table->n_items;

    partition_count_keys(p, f->db, n, sign * f->n_expiring);
    p->db_bytes[f->db] += sign * f->entry_bytes;
    p->part_of[f->db]->n_flushed -= n;
    if (sign > 0) quota_acquire(p->part_of[f->db], flushed_bytes(f), n, QUOTA_BORROW);
    quota_account(p->part_of[f->db], sign * f->entry_bytes, n);
    quota_account_common(p, sign * f->table->charged_bytes);
    count_flushed(p, -sign * flushed_bytes(f), -n);
    f->table->env.charge = sign > 0 ? p->keys.env.charge : NULL;
    key_index_assign(&p->keys, f->db, sign > 0 ? f->table : NULL);
}

static void flushed_free(struct flushed *f)
{
    struct partition *p = f->p;

    STORE_RELAXED(p->keys.flushed, p->keys.flushed ^ 1ull << f->table->number);
    for (int slot = 0; slot < MARK_SLOTS; slot++) p->unscanned[slot] &= p->keys.flushed;
    mem_free(MEM_INDEX, f);
}

/* adopt_marks() marks e for the scans that began after its flush. */
static void adopt_marks(const struct flushed *f, loom_entry *e)
{
    for (enum mark_slot slot = 0; slot < MARK_SLOTS; slot++)
        if (f->p->unscanned[slot] >> f->table->number & 1) entry_mark(f->p, e, slot);
}

static void detach_flushed(struct partition *p, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    if (e->size_flags & ENTRY_CLAIMED) return;
    if (entry_is_cold(e)) store_tier(p->store)->remove_cold(p, e);
    else policy_remove(p, e, hash, why);
    e->size_flags |= ENTRY_DETACHED;
    part_of_entry(p, e)->n_flushed--;
}

bool flush_detach(struct partition *p, loom_entry *e, enum loom_removal why)
{
    if (p->keys.flushed == 0) return false;
    const struct index_key key = entry_key(p, e);

    if (key_index_find(&p->keys, &key) == e) return false;
    detach_flushed(p, e, key.hash, why);
    return true;
}

/* ---- flushing and undoing -------------------------------------------------------------------- */

static void remove_now(struct partition *p, uint8_t db)
{
    struct key_table *t = p->keys.of[db];

    for (uint64_t at = 0; t->n_items > 0;) at = key_table_scan(t, at, partition_remove_flushed, p);
    if (t->charged_bytes != 0) key_table_clear(t);
}

static void revive_each(void *arg, loom_entry *e)
{
    struct partition *p = ((struct flushed *)arg)->p;
    struct locator *locator = entry_locator(e);
    uint64_t hash = entry_hash(p, e);

    adopt_marks(arg, e);
    /* The tier may have finished its reads and writes without finding the key. */
    if (locator != NULL) locator->is_fetching = locator->is_writing = false;
    if (locator != NULL && locator->place == 0) detach_flushed(p, e, hash, LOOM_REMOVAL_CLEARED);
    if (e->size_flags & ENTRY_CLAIMED) {
        e->size_flags &= ~ENTRY_DETACHED;
        policy_insert(p, e, hash);
        part_of_entry(p, e)->n_flushed++;
    }
    if (entry_type(e) == ENTRY_TYPE_OBJECT) object_schedule(p, e, hash);
    observer_entry(p, e, 1);
    watch_notify(p, e, hash, false);
}

static struct flushed *flushed_pop(struct effects *fx)
{
    struct flushed *f = fx->flushed;

    fx->flushed = f->older;
    fx->flushed_bytes -= (uint64_t)flushed_bytes(f);
    return f;
}

static int undo_flush(void *fx, struct loom_slice nothing)
{
    struct flushed *f = flushed_pop(fx);

    (void)nothing;
    remove_now(f->p, f->db);
    count_live(f, 1);
    while ((f->cursor = key_table_scan(f->table, f->cursor, revive_each, f)) != 0) continue;
    flushed_free(f);
    stall_report_progress();
    return 0;
}

static void flushed_release(struct flushed *f)
{
    struct store *store = f->p->store;
    bool is_sync = f->is_sync;

    __atomic_store_n(&f->has_undo, false, __ATOMIC_RELEASE);
    __atomic_fetch_add(&store->n_sync_flushes, is_sync, __ATOMIC_RELEASE);
    STORE_RELAXED(store->is_compaction_due, true);
}

void flush_release(struct effects *fx, size_t from)
{
    while (fx->flushed != NULL && fx->flushed->undo_position >= from)
        flushed_release(flushed_pop(fx));
}

static void flush_db(struct partition *p, uint8_t db, bool is_sync)
{
    struct effects *fx = effects_current;
    struct key_table *t = p->keys.of[db];
    int n_most = t->n_items > FEW_KEYS ? KEY_INDEX_TABLES - KEY_INDEX_DBS : FEW_TABLES;
    bool is_lazy = t->n_items > 0 && __builtin_popcountll(p->keys.flushed) < n_most;
    bool was_refusable = mem_set_refusable(false);
    struct flushed *f = is_lazy ? mem_alloc(MEM_INDEX, sizeof *f) : NULL;

    mem_set_refusable(was_refusable);
    if (f == NULL) {
        remove_now(p, db);
        return;
    }
    watch_bump_all(p, db);
    if (p->refused != NULL && loom_entry_db(p->refused) == db) STORE_RELAXED(p->refused, NULL);
    *f = (struct flushed){.p = p,
                          .table = t,
                          .entry_bytes = p->db_bytes[db],
                          .n_expiring = (int64_t)p->db_expiring[db],
                          .db = db,
                          .is_sync = is_sync,
                          .has_undo = true};
    if (p->keys.flushed == 0) STORE_RELAXED(p->compaction.grace_bytes, p->entry_bytes / 16);
    p->flushed[t->number] = f;
    STORE_RELAXED(p->keys.flushed, p->keys.flushed | 1ull << t->number);
    count_live(f, -1);
    if (fx == NULL) {
        flushed_release(f);
        return;
    }
    f->undo_position = fx->undo.bytes;
    f->older = fx->flushed;
    fx->flushed = f;
    fx->flushed_bytes += (uint64_t)flushed_bytes(f);
    effects_on_undo(undo_flush, fx, slice_of("", 0));
}

void partition_flush(struct partition *p, int db, bool is_sync)
{
    ASSERT(!p->frozen);
    sample_clear(p, db);
    for (uint8_t i = 0; i < STORE_DBS; i++) {
        if (db >= 0 && db != i) continue;
        flush_db(p, i, is_sync);
        if (p->store->observers.cleared != NULL) p->store->observers.cleared(p, i);
    }
}

/* ---- freeing --------------------------------------------------------------------------------- */

/* Only SWEEP_FORCED frees the entries that the owner of a mark would have to copy. */
enum sweep_mode { SWEEP_ANY, SWEEP_SYNC, SWEEP_FORCED };

struct sweep {
    struct flushed *f;
    enum sweep_mode mode;
    int64_t budget;
    bool has_skipped;
};

static void sweep_prefetch(void *arg, loom_entry *e) { (void)arg, __builtin_prefetch(e); }

static void sweep_each(void *arg, loom_entry *e)
{
    struct sweep *s = arg;
    struct partition *p = s->f->p;

    adopt_marks(s->f, e);
    for (enum mark_slot slot = 0; slot < MARK_SLOTS && s->mode != SWEEP_FORCED; slot++)
        s->has_skipped |= !entry_is_marked(p, e, slot) && p->store->ext.marks[slot]->is_busy(p);
    if ((s->has_skipped |= s->budget <= 0)) return;
    const struct index_key key = entry_key(p, e);
    int64_t bytes = (int64_t)entry_charge(e);

    entry_before_change(p, e);
    key_table_remove(s->f->table, e, key.hash);
    detach_flushed(p, e, key.hash, LOOM_REMOVAL_CLEARED);
    /* A timer belongs to a name, which may have a new value by now. */
    if (entry_type(e) == ENTRY_TYPE_OBJECT) {
        loom_entry *live = key_index_find(&p->keys, &key);

        if (live == NULL || entry_type(live) != ENTRY_TYPE_OBJECT)
            object_set_timer(p, e, key.hash, 0);
    }
    value_account(p, e, -1);
    entry_release(p, e);
    s->f->entry_bytes -= bytes;
    p->entry_bytes -= bytes;
    s->budget -= 1 + bytes / FLUSH_UNIT_BYTES;
}

/* sweep_partition() returns false if it could do nothing. */
static bool sweep_partition(struct partition *p, enum sweep_mode mode, int64_t budget)
{
    struct sweep s = {.mode = mode, .budget = budget};

    TABLES_EACH (i, p->keys.flushed) {
        struct flushed *f = s.f = p->flushed[i];
        int64_t bytes = flushed_bytes(f), n = (int64_t)f->table->n_items;

        if (__atomic_load_n(&f->has_undo, __ATOMIC_ACQUIRE) || (mode == SWEEP_SYNC && !f->is_sync))
            continue;
        for (s.has_skipped = false; s.budget > 0 && f->table->n_items > 0; s.budget--) {
            key_table_scan(f->table, f->cursor, sweep_prefetch, NULL);
            uint64_t next = key_table_scan(f->table, f->cursor, sweep_each, &s);

            if (s.has_skipped) break;
            f->cursor = next;
        }
        if (f->table->n_items == 0) key_table_clear(f->table);
        count_flushed(p, flushed_bytes(f) - bytes, (int64_t)f->table->n_items - n);
        if (f->table->n_items > 0) continue;
        flushed_free(f);
        if (p->keys.flushed == 0 && p->stats.n_items == 0) policy_clear(p);
    }
    return s.budget < budget;
}

void flush_drain(struct partition *p) { sweep_partition(p, SWEEP_FORCED, INT64_MAX); }

void partition_clear(struct partition *p, int db)
{
    for (enum mark_slot slot = 0; slot < MARK_SLOTS; slot++)
        if (p->store->ext.marks[slot] != NULL && (db < 0 ? p->entry_bytes : p->db_bytes[db]) > 0)
            p->store->ext.marks[slot]->before_clear(p);
    partition_flush(p, db, false);
    flush_drain(p);
}

/* sweep_next() does one step in the next partition that has work. A script may hold a lock for a
 * long time, so only a synchronous flush waits, and for at most two seconds in all. */
static bool sweep_next(struct store *store, uint32_t first, uint32_t stride, enum sweep_mode mode,
                       int64_t budget)
{
    const struct timespec until = {.tv_sec = mode == SWEEP_SYNC ? time(NULL) + 2 : 0};
    bool has_swept = false;

    for (uint32_t i = first; i < store->n_partitions && !has_swept; i += stride) {
        struct partition *p = &store->partitions[i];

        if (LOAD_RELAXED(p->keys.flushed) == 0 ||
            (mode == SWEEP_SYNC ? pthread_mutex_timedlock(&p->lock, &until)
                                : pthread_mutex_trylock(&p->lock)) != 0)
            continue;
        has_swept = sweep_partition(p, mode, budget);
        partition_unlock(p);
    }
    return has_swept;
}

bool flush_reclaim(struct store *store, uint32_t first, uint32_t stride)
{
    return sweep_next(store, first, stride, SWEEP_ANY, FLUSH_STEP_BUDGET);
}

bool flush_force(struct store *store)
{
    return sweep_next(store, 0, 1, SWEEP_ANY, FLUSH_WRITER_BUDGET) ||
           sweep_next(store, 0, 1, SWEEP_FORCED, 1);
}

void flush_make_space(struct store *store, int64_t bytes)
{
    int64_t held = LOAD_RELAXED(store->ext.flushed_bytes);
    int64_t goal = held - 2 * __atomic_exchange_n(&store->flush_owed_bytes, 0, __ATOMIC_RELAXED);

    for (; held > 0; held = LOAD_RELAXED(store->ext.flushed_bytes)) {
        int64_t spare = store_max_memory(store) != 0 ? pools_free_bytes(store) - held : INT64_MAX;

        /* Near the limit, the next write must check again. Otherwise churn causes the checks. */
        if (spare < store->n_partitions * CHURN_BATCH_BYTES)
            STORE_RELAXED(store->is_compaction_due, true);
        if (spare >= bytes && held <= goal && !mem_is_short()) return;
        if (!sweep_next(store, 0, 1, SWEEP_ANY, FLUSH_WRITER_BUDGET) &&
            (spare >= bytes || !sweep_next(store, 0, 1, SWEEP_FORCED, FLUSH_WRITER_BUDGET)))
            return;
        if (LOAD_RELAXED(store->ext.flushed_bytes) > held)
            goal = INT64_MAX; /* Another flush ran. */
    }
}

void flush_complete(struct store *store)
{
    uint32_t n = __atomic_load_n(&store->n_sync_flushes, __ATOMIC_ACQUIRE);

    if (n == LOAD_ACQUIRE(store->n_completed_flushes)) return;
    while (sweep_next(store, 0, 1, SWEEP_SYNC, FLUSH_STEP_BUDGET)) stall_report_progress();
    STORE_RELEASE(store->n_completed_flushes, n);
}
