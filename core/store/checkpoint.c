/* This file begins, steps and ends a checkpoint (see checkpoint.h).
 *
 * Every entry has a one-bit mark, and every partition stores the value of the mark that means
 * "written". Beginning a checkpoint flips that value in each partition. New entries are created
 * with the "written" value. An abandoned checkpoint leaves entries with both values, so the marks
 * are reset before the next checkpoint begins. */
#include "core/store/checkpoint.h"

#include "core/base/clock.h"
#include "core/store/checkpoint_record.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

/* Minimum free buffer space for a step. Any record that is copied under the lock fits in it. */
#define STEP_BUFFER_BYTES (128u << 10)
/* Number of entries gathered per batch, so that their cache misses overlap. */
#define FOUND_MAX 64
#define CLOCK_ENTRIES 8         /* The clock is read after this many entries. */
#define CLOCK_BYTES (32u << 10) /* The clock is also read after this many bytes. */
#define CLOCK_VISITS 8          /* The clock is also read after this many scan steps. */
#define TIDY_US 500 /* Time limit per lock acquisition when the caller gave no budget. */

LOOM_STATIC_ASSERT(CHECKPOINT_RECORD_HEAD_MAX + STORE_KEY_MAX + STORE_INLINE_MAX <=
                       STEP_BUFFER_BYTES,
                   "the largest record with an inline value must fit in one step");

/* This struct records the wall-clock time and the thread's CPU time when a partition's lock was
 * taken. */
struct hold {
    uint64_t start_ns, cpu_ns;
};

static struct hold hold_begin(void)
{
    return (struct hold){.cpu_ns = clock_thread_ns(), .start_ns = clock_monotonic_ns()};
}

static void hold_end(struct store_checkpoint *checkpoint, const struct hold *hold)
{
    uint64_t ns = clock_monotonic_ns() - hold->start_ns,
             most = METRIC_READ(checkpoint->lock_max_ns);

    while (ns > most) {
        if (!__atomic_compare_exchange_n(&checkpoint->lock_max_ns, &most, ns, true,
                                         __ATOMIC_RELAXED, __ATOMIC_RELAXED))
            continue;
        METRIC_SET(checkpoint->lock_max_cpu_ns, clock_thread_ns() - hold->cpu_ns);
        break;
    }
}

/* ---- resetting the marks after an abandoned checkpoint --------------------------------------- */

static void mark_each(void *arg, loom_entry *e)
{
    const struct partition *p = arg;

    e->size_flags = (e->size_flags & ~LOOM_ENTRY_MARK) | p->checkpoint_mark;
}

/* tidy_partition() resets entry marks for at most budget_us under the lock. It returns false if
 * work remains. */
static bool tidy_partition(struct partition *p, uint32_t budget_us, uint64_t now_ms)
{
    partition_lock(p, now_ms);
    struct hold hold = hold_begin();

    for (uint32_t n = 1; p->checkpoint.stale; n++) {
        p->checkpoint.cursor = key_index_scan(&p->keys, p->checkpoint.cursor, mark_each, p);
        if (p->checkpoint.cursor == 0) p->checkpoint.stale = false;
        if (n % CLOCK_VISITS != 0) continue;
        if (clock_monotonic_ns() - hold.start_ns > budget_us * 1000ull) break;
    }
    bool done = !p->checkpoint.stale;

    hold_end(&p->store->checkpoint, &hold);
    partition_unlock(p);
    return done;
}

bool checkpoint_tidy(struct store *store, uint32_t budget_us, uint64_t now_ms)
{
    if (METRIC_READ(store->checkpoint.in_progress)) return true;
    for (uint32_t i = 0; i < store->n_partitions; i++)
        if (!tidy_partition(&store->partitions[i], budget_us, now_ms)) return false;
    return true;
}

/* ---- begin, end ------------------------------------------------------------------------------ */

int checkpoint_begin(struct store *store)
{
    struct store_checkpoint *checkpoint = &store->checkpoint;
    uint32_t idle = 0;
    uint64_t now_ms = clock_unix_ms();

    if (!__atomic_compare_exchange_n(&checkpoint->in_progress, &idle, 1, false, __ATOMIC_ACQUIRE,
                                     __ATOMIC_RELAXED))
        return LOOM_E_BUSY;
    METRIC_SET(checkpoint->failed, 0);
    METRIC_SET(checkpoint->waiting_bytes_max, 0);
    METRIC_SET(checkpoint->lock_max_ns, 0);
    METRIC_SET(checkpoint->lock_max_cpu_ns, 0);
    for (uint8_t db = 0; db < STORE_DBS; db++) checkpoint->logical[store_db(store, db)] = db;
    for (uint32_t i = 0; i < store->n_partitions; i++) {
        struct partition *p = &store->partitions[i];

        while (!tidy_partition(p, TIDY_US, now_ms)) continue;
        partition_lock(p, now_ms);
        struct hold hold = hold_begin();

        p->checkpoint_mark ^= LOOM_ENTRY_MARK;
        p->checkpointing = true;
        p->checkpoint.cursor = 0;
        p->checkpoint.scanned = false;
        hold_end(checkpoint, &hold);
        partition_unlock(p);
    }
    return 0;
}

static void partition_end(struct partition *p)
{
    stall_lock(&p->lock);
    struct checkpoint_object *objects = p->checkpoint.objects;
    struct checkpoint_chunk *waiting = p->checkpoint.waiting;
    p->checkpoint.objects = NULL;
    p->checkpoint.waiting = NULL;
    METRIC_SET(p->checkpoint.n_waiting, 0);
    p->checkpointing = false;
    /* If the scan did not finish, the marks from the cursor onward must be reset. */
    p->checkpoint.stale = !p->checkpoint.scanned && p->stats.n_items != 0;
    pthread_mutex_unlock(&p->lock);
    checkpoint_objects_free(objects);
    checkpoint_objects_free(p->checkpoint.encoding);
    p->checkpoint.encoding = NULL;
    checkpoint_chunks_free(waiting);
}

void checkpoint_end(struct store *store)
{
    if (!METRIC_READ(store->checkpoint.in_progress)) return;
    for (uint32_t i = 0; i < store->n_partitions; i++) partition_end(&store->partitions[i]);
    METRIC_SET(store->checkpoint.waiting_bytes, 0);
    __atomic_store_n(&store->checkpoint.in_progress, 0, __ATOMIC_RELEASE);
}

/* ---- one step -------------------------------------------------------------------------------- */

struct step {
    struct partition *p;
    struct checkpoint_records *records;
    /* Chunks that are copied to the records after the lock is released. */
    struct checkpoint_chunk *taken;
    size_t taken_bytes, before, max_bytes;
    uint64_t end_ns;
    size_t n_since, bytes_since; /* Entries and bytes written since the clock was last read. */
    bool stop;
    int rc;
    uint32_t n_found;
    bool overflow, skip_written;
    loom_entry *found[FOUND_MAX];
};

static void take_waiting(struct step *s)
{
    struct checkpoint_chunk *chunk = checkpoint_take_waiting(s->p);

    chunk->next = s->taken;
    s->taken = chunk;
    s->taken_bytes += checkpoint_chunk_bytes(chunk);
}

static bool step_is_full(const struct step *s)
{
    return s->records->bytes - s->before + s->taken_bytes >= s->max_bytes;
}

static void check_deadline(struct step *s)
{
    s->n_since = s->bytes_since = 0;
    if (clock_monotonic_ns() >= s->end_ns) s->stop = true;
}

/* write_entry() serializes an entry unless it is already marked as written. It returns false if the
 * entry could not be written, which ends the step. It sets s->stop when the step has reached its
 * size or time limit. */
static bool write_entry(struct step *s, loom_entry *e)
{
    struct checkpoint_record record;
    struct loom_blob *blob;

    if ((e->size_flags & LOOM_ENTRY_MARK) == s->p->checkpoint_mark) return true;
    if (loom_entry_type(e) == LOOM_TYPE_OBJECT) {
        s->rc = checkpoint_object_hold(s->p, e);
        s->taken_bytes += object_of(e)->charge;
    } else if ((s->rc = checkpoint_record_of(s->p, e, &record, &blob)) == 0) {
        size_t bytes = checkpoint_record_bytes(&record);

        if (blob != NULL) { /* The value must not be copied under the lock. */
            s->rc = checkpoint_chunks_add(&s->taken, &record, blob);
            s->taken_bytes += bytes;
            loom_blob_drop(blob);
        } else {
            /* If the record does not fit, the next step begins with enough space for it. */
            if (bytes > s->records->capacity - s->records->bytes) return false;
            checkpoint_records_add(s->records, &record);
            s->bytes_since += bytes;
        }
    }
    if (s->rc != 0) return false;
    e->size_flags ^= LOOM_ENTRY_MARK;
    if (step_is_full(s)) s->stop = true;
    else if (++s->n_since >= CLOCK_ENTRIES || s->bytes_since >= CLOCK_BYTES) check_deadline(s);
    return true;
}

static void found_each(void *arg, loom_entry *e)
{
    struct step *s = arg;

    if (s->skip_written && (e->size_flags & LOOM_ENTRY_MARK) == s->p->checkpoint_mark) return;
    if (s->n_found < FOUND_MAX) {
        if (!s->skip_written) __builtin_prefetch(e);
        s->found[s->n_found++] = e;
    } else {
        s->overflow = true;
    }
}

/* write_residents() serializes the unwritten entries from the cursor onward. A scan position that
 * could not be finished is visited again, and its written entries are skipped then. */
static void write_residents(struct step *s)
{
    struct partition_checkpoint *checkpoint = &s->p->checkpoint;

    for (uint32_t n_visits = 1; !s->stop && !checkpoint->scanned; n_visits++) {
        s->n_found = 0;
        s->overflow = false;
        uint64_t next = key_index_scan(&s->p->keys, checkpoint->cursor, found_each, s);
        uint32_t i = 0;

        while (i < s->n_found && !s->stop && write_entry(s, s->found[i])) i++;
        if (i < s->n_found) return;
        /* After an overflow, rescan the bucket and skip the written entries. */
        s->skip_written = s->overflow;
        if (s->overflow) continue;
        checkpoint->cursor = next;
        checkpoint->scanned = next == 0;
        if (n_visits % CLOCK_VISITS == 0) check_deadline(s);
    }
}

int checkpoint_step(struct store *store, uint32_t partition, struct checkpoint_records *records,
                    size_t max_bytes, uint32_t budget_us, uint64_t now_ms)
{
    struct step s = {.p = &store->partitions[partition], .records = records};
    struct partition_checkpoint *checkpoint = &s.p->checkpoint;
    bool more;

    LOOM_ASSERT(METRIC_READ(store->checkpoint.in_progress));
    if (checkpoint_records_reserve(records, max_bytes > STEP_BUFFER_BYTES ? max_bytes
                                                                          : STEP_BUFFER_BYTES) != 0)
        return checkpoint_fail(store, LOOM_E_NOMEM);
    s.before = records->bytes;
    s.max_bytes = max_bytes > 0 ? max_bytes : 1;
    partition_lock(s.p, now_ms);
    struct hold hold = hold_begin();

    s.end_ns = hold.start_ns + budget_us * 1000ull;
    /* Clearing a partition sets this under the lock. */
    s.rc = METRIC_READ(store->checkpoint.failed);
    while (checkpoint->waiting != NULL && !step_is_full(&s)) take_waiting(&s);
    /* The scan continues only when no pre-image is pending, so none is left when the scan ends. */
    s.stop = s.rc != 0 || step_is_full(&s) || checkpoint->encoding != NULL;
    write_residents(&s);
    if (checkpoint->encoding == NULL) {
        checkpoint->encoding = checkpoint->objects;
        checkpoint->objects = NULL;
    }
    more = !checkpoint->scanned || checkpoint->objects != NULL;
    hold_end(&store->checkpoint, &hold);
    partition_unlock(s.p);
    for (struct checkpoint_chunk *chunk = s.taken; chunk != NULL && s.rc == 0; chunk = chunk->next)
        s.rc = checkpoint_chunk_fetch(chunk, records);
    checkpoint_chunks_free(s.taken);
    if (s.rc == 0)
        s.rc = checkpoint_objects_write(&checkpoint->encoding, records, s.before + s.max_bytes);
    if (s.rc != 0) return checkpoint_fail(store, s.rc);
    return more || checkpoint->encoding != NULL;
}

/* ---- statistics ------------------------------------------------------------------------------ */

bool checkpoint_full(const struct store *store)
{
    return METRIC_READ(store->checkpoint.waiting_bytes) > METRIC_READ(store->checkpoint.bound);
}

void checkpoint_set_bound(struct store *store, uint64_t bytes)
{
    METRIC_SET(store->checkpoint.bound, bytes);
}

void checkpoint_stats(const struct store *store, struct checkpoint_stats *ret)
{
    *ret = (struct checkpoint_stats){
        .preimage_bytes = METRIC_READ(store->checkpoint.waiting_bytes),
        .preimage_bytes_max = METRIC_READ(store->checkpoint.waiting_bytes_max),
        .lock_max_ns = METRIC_READ(store->checkpoint.lock_max_ns),
        .lock_max_cpu_ns = METRIC_READ(store->checkpoint.lock_max_cpu_ns)};
    for (uint32_t i = 0; i < store->n_partitions; i++)
        ret->preimages += METRIC_READ(store->partitions[i].checkpoint.n_waiting);
}
