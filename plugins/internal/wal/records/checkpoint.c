/* This file begins, steps and ends a checkpoint (see checkpoint.h).
 *
 * An entry counts as written if it has the mark MARK_CHECKPOINT (core/store/extension.h). An
 * abandoned checkpoint leaves unmarked entries, which are marked before the next one begins. */
#include "plugins/internal/wal/records/checkpoint.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/extension.h"
#include "core/store/object.h"
#include "plugins/internal/common/mark_scan.h"
#include "plugins/internal/common/mem_limit_part.h"
#include "plugins/internal/wal/records/checkpoint_record.h"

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

/* This is a partition's state during a checkpoint. The partition's lock protects it. */
struct partition_checkpoint {
    struct checkpoint_chunk *waiting;  /* Pre-images that have not been collected yet. */
    uint64_t n_waiting;                /* Number of records in `waiting`. */
    struct checkpoint_object *objects; /* Referenced objects that are not encoded yet. */
    /* Objects that the thread running checkpoint_step() has taken from `objects`. */
    struct checkpoint_object *encoding;
    uint64_t cursor; /* Position of the index scan. */
    bool is_running;
    bool scanned; /* True if the scan is complete and every entry is marked as written. */
    bool stale;   /* True if an abandoned checkpoint left the entry marks inconsistent. */
};

/* This is the state of the store's only checkpoint. Several threads access it, so
 * its scalar members are relaxed atomics. */
struct store_checkpoint {
    uint32_t in_progress;
    int failed; /* A LOOM_E_* code if the checkpoint was canceled or failed. */
    /* Map from physical to logical databases when the checkpoint began. */
    uint8_t logical[STORE_DBS];
    uint64_t bound, waiting_bytes, waiting_bytes_max;
    uint64_t lock_max_ns, lock_max_cpu_ns;
    int (*on_unreadable)(void *arg, const struct checkpoint_unreadable *record);
    void *arg;
    struct partition_checkpoint partitions[];
};
#define CHECKPOINT_BOUND_DEFAULT (64ull << 20)

static struct store_checkpoint *checkpoint_of(const struct store *store)
{
    return store_extensions(store)->mark_states[MARK_CHECKPOINT];
}

static struct partition_checkpoint *checkpoint_in(const struct partition *p)
{
    return &checkpoint_of(p->store)->partitions[p->index];
}

/* checkpoint_db_of() returns the logical database that e had when the checkpoint began. */
static uint8_t checkpoint_db_of(const struct partition *p, const loom_entry *e)
{
    return checkpoint_of(p->store)->logical[loom_entry_db(e)];
}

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
             most = LOAD_RELAXED(checkpoint->lock_max_ns);

    while (ns > most) {
        if (!__atomic_compare_exchange_n(&checkpoint->lock_max_ns, &most, ns, true,
                                         __ATOMIC_RELAXED, __ATOMIC_RELAXED))
            continue;
        STORE_RELAXED(checkpoint->lock_max_cpu_ns, clock_thread_ns() - hold->cpu_ns);
        break;
    }
}

/* ---- objects --------------------------------------------------------------------------------- */

/* checkpoint_object_hold() adds a reference to the object of e to the partition's list. It returns
 * 0 or LOOM_E_NOMEM. */
static int checkpoint_object_hold(struct partition *p, loom_entry *e)
{
    struct checkpoint_object *held = mem_alloc(MEM_CHECKPOINT, sizeof *held + e->key_bytes);
    struct object *object = object_of(e);

    if (held == NULL) return LOOM_E_NOMEM;
    *held = (struct checkpoint_object){.next = checkpoint_in(p)->objects,
                                       .object = object,
                                       .record = {.kind = CHECKPOINT_OBJECT,
                                                  .db = checkpoint_db_of(p, e),
                                                  .expires_ms = entry_deadline_ms(e),
                                                  .type = object->type,
                                                  .generation = object->generation,
                                                  .ends_ms = object->ends_ms,
                                                  .key_expires_ms = object->key_expires_ms,
                                                  .key = {held->key, e->key_bytes}}};
    memcpy(held->key, loom_entry_key(e), e->key_bytes);
    blob_hold(&object->blob);
    checkpoint_in(p)->objects = held;
    return 0;
}

/* checkpoint_objects_write() encodes the listed objects in chunks until records has reached
 * until_bytes or the list is empty. It runs without the lock. It returns 0 or LOOM_E_NOMEM. */
static int checkpoint_objects_write(struct checkpoint_object **list,
                                    struct checkpoint_records *records, size_t until_bytes)
{
    while (*list != NULL && records->bytes < until_bytes) {
        struct checkpoint_object *held = *list;
        int rc =
            checkpoint_records_encode(records, &held->record, held->object->data, &held->cursor);

        if (rc != 0) return rc;
        held->record.kind = CHECKPOINT_OBJECT_CHUNK;
        if (held->cursor == 0) checkpoint_object_pop(list);
    }
    return 0;
}

/* ---- pre-images ------------------------------------------------------------------------------ */

int checkpoint_fail(struct store *store, int code)
{
    int none = 0;

    __atomic_compare_exchange_n(&checkpoint_of(store)->failed, &none, code, false, __ATOMIC_RELAXED,
                                __ATOMIC_RELAXED);
    return LOAD_RELAXED(checkpoint_of(store)->failed);
}

/* count_waiting() adds to the store-wide size of the uncollected pre-images and updates the
 * peak. */
static void count_waiting(struct store_checkpoint *checkpoint, uint64_t bytes)
{
    uint64_t now = __atomic_add_fetch(&checkpoint->waiting_bytes, bytes, __ATOMIC_RELAXED);
    uint64_t most = LOAD_RELAXED(checkpoint->waiting_bytes_max);

    while (now > most)
        if (__atomic_compare_exchange_n(&checkpoint->waiting_bytes_max, &most, now, true,
                                        __ATOMIC_RELAXED, __ATOMIC_RELAXED))
            break;
}

static int keep_preimage(struct partition *p, const struct checkpoint_record *record,
                         struct blob *blob)
{
    struct partition_checkpoint *part = checkpoint_in(p);
    const struct checkpoint_chunk *was = part->waiting;
    uint64_t counted = was != NULL ? checkpoint_chunk_charge(was) : 0;

    if (checkpoint_chunks_add(&part->waiting, record, blob) != 0) return LOOM_E_NOMEM;
    uint64_t more = checkpoint_chunk_charge(part->waiting);
    if (part->waiting == was) more -= counted;
    if (more > 0) count_waiting(checkpoint_of(p->store), more);
    METRIC_ADD(part->n_waiting, 1);
    return 0;
}

/* checkpoint_preimage() copies an entry that is about to change. The copy stays in a list of the
 * partition until checkpoint_step() collects it. */
static void checkpoint_preimage(struct partition *p, loom_entry *e)
{
    struct checkpoint_record record;
    struct blob *blob = NULL;
    int rc;

    if (!checkpoint_in(p)->is_running) return;
    if (LOAD_RELAXED(checkpoint_of(p->store)->failed) != 0) return;
    if (entry_type(e) == ENTRY_TYPE_OBJECT) rc = checkpoint_object_hold(p, e);
    else if ((rc = checkpoint_record_of(p, e, checkpoint_db_of(p, e), &record, &blob)) == 0)
        rc = keep_preimage(p, &record, blob);
    blob_drop(blob);
    if (rc != 0) checkpoint_fail(p->store, rc);
}

/* checkpoint_take_waiting() removes one chunk from the partition's list of pre-images, which must
 * not be empty. */
static struct checkpoint_chunk *checkpoint_take_waiting(struct partition *p)
{
    struct partition_checkpoint *part = checkpoint_in(p);
    struct checkpoint_chunk *chunk = part->waiting;

    part->waiting = chunk->next;
    METRIC_ADD(part->n_waiting, -chunk->n);
    __atomic_fetch_sub(&checkpoint_of(p->store)->waiting_bytes, checkpoint_chunk_charge(chunk),
                       __ATOMIC_RELAXED);
    return chunk;
}

/* ---- resetting the marks after an abandoned checkpoint --------------------------------------- */

static void mark_each(void *p, loom_entry *e) { entry_mark(p, e, MARK_CHECKPOINT); }

/* tidy_partition() resets entry marks for at most budget_us under the lock. It returns false if
 * work remains. */
static bool tidy_partition(struct partition *p, uint32_t budget_us, uint64_t now_ms)
{
    struct partition_checkpoint *part = checkpoint_in(p);

    partition_lock(p, now_ms);
    struct hold hold = hold_begin();

    for (uint32_t n = 1; part->stale; n++) {
        part->cursor = mark_scan(p, MARK_CHECKPOINT, part->cursor, mark_each, p);
        if (part->cursor == 0) part->stale = false;
        if (n % CLOCK_VISITS != 0) continue;
        if (clock_monotonic_ns() - hold.start_ns > budget_us * 1000ull) break;
    }
    bool done = !part->stale;

    hold_end(checkpoint_of(p->store), &hold);
    partition_unlock(p);
    return done;
}

bool checkpoint_tidy(struct store *store, uint32_t budget_us, uint64_t now_ms)
{
    if (LOAD_RELAXED(checkpoint_of(store)->in_progress)) return true;
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        if (!tidy_partition(store_partition(store, i), budget_us, now_ms)) return false;
    return true;
}

/* ---- begin, end ------------------------------------------------------------------------------ */

static bool checkpoint_claim(struct store *store)
{
    struct store_checkpoint *checkpoint = checkpoint_of(store);
    uint32_t idle = 0;

    if (!__atomic_compare_exchange_n(&checkpoint->in_progress, &idle, 1, false, __ATOMIC_ACQUIRE,
                                     __ATOMIC_RELAXED))
        return false;
    checkpoint->on_unreadable = NULL;
    STORE_RELAXED(checkpoint->failed, 0);
    STORE_RELAXED(checkpoint->waiting_bytes_max, 0);
    STORE_RELAXED(checkpoint->lock_max_ns, 0);
    STORE_RELAXED(checkpoint->lock_max_cpu_ns, 0);
    for (uint8_t db = 0; db < STORE_DBS; db++) checkpoint->logical[store_db(store, db)] = db;
    return true;
}

static void partition_begin(struct partition *p)
{
    struct hold hold = hold_begin();

    ASSERT(!checkpoint_in(p)->stale);
    partition_unmark_all(p, MARK_CHECKPOINT);
    checkpoint_in(p)->is_running = true;
    checkpoint_in(p)->cursor = 0;
    checkpoint_in(p)->scanned = false;
    hold_end(checkpoint_of(p->store), &hold);
}

int checkpoint_begin(struct store *store)
{
    uint64_t now_ms = clock_unix_ms();

    if (!checkpoint_claim(store)) return LOOM_E_BUSY;
    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct partition *p = store_partition(store, i);

        while (!tidy_partition(p, TIDY_US, now_ms)) continue;
        partition_lock(p, now_ms);
        partition_begin(p);
        partition_unlock(p);
    }
    return 0;
}

void checkpoint_begin_locked(struct store *store)
{
    bool is_claimed = checkpoint_claim(store);

    ASSERT(is_claimed);
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        partition_begin(store_partition(store, i));
}

static void partition_end(struct partition *p)
{
    struct partition_checkpoint *part = checkpoint_in(p);

    stall_lock(&p->lock);
    struct checkpoint_object *objects = part->objects;
    struct checkpoint_chunk *waiting = part->waiting;
    part->objects = NULL;
    part->waiting = NULL;
    STORE_RELAXED(part->n_waiting, 0);
    part->is_running = false;
    /* If the scan did not finish, the marks from the cursor onward must be reset. */
    part->stale = !part->scanned && p->entry_bytes != 0;
    pthread_mutex_unlock(&p->lock);
    checkpoint_objects_free(objects);
    checkpoint_objects_free(part->encoding);
    part->encoding = NULL;
    checkpoint_chunks_free(waiting);
}

void checkpoint_end(struct store *store)
{
    if (!LOAD_RELAXED(checkpoint_of(store)->in_progress)) return;
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        partition_end(store_partition(store, i));
    STORE_RELAXED(checkpoint_of(store)->waiting_bytes, 0);
    __atomic_store_n(&checkpoint_of(store)->in_progress, 0, __ATOMIC_RELEASE);
}

/* ---- attaching to the store ------------------------------------------------------------------ */

static bool checkpoint_is_busy(const struct partition *p) { return checkpoint_in(p)->is_running; }

static void checkpoint_before_clear(struct partition *p)
{
    if (checkpoint_in(p)->is_running) checkpoint_fail(p->store, LOOM_E_CANCELLED);
}

static void checkpoint_close(struct store *store)
{
    checkpoint_end(store);
    mem_free(MEM_OTHER, checkpoint_of(store));
}

int checkpoint_attach(struct store *store)
{
    static const struct mark_ops ops = {.before_change = checkpoint_preimage,
                                        .before_clear = checkpoint_before_clear,
                                        .is_busy = checkpoint_is_busy,
                                        .close = checkpoint_close};

    if (checkpoint_of(store) != NULL) return 0;
    struct store_checkpoint *state = mem_zalloc(
        MEM_OTHER, sizeof *state + store_n_partitions(store) * sizeof state->partitions[0]);

    if (state == NULL) return LOOM_E_NOMEM;
    state->bound = CHECKPOINT_BOUND_DEFAULT;
    store_extensions(store)->mark_states[MARK_CHECKPOINT] = state;
    store_extensions(store)->marks[MARK_CHECKPOINT] = &ops;
    return 0;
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
    struct blob *blob;

    if (entry_is_marked(s->p, e, MARK_CHECKPOINT)) return true;
    if (entry_type(e) == ENTRY_TYPE_OBJECT) {
        s->rc = checkpoint_object_hold(s->p, e);
        s->taken_bytes += object_of(e)->charge;
    } else if ((s->rc = checkpoint_record_of(s->p, e, checkpoint_db_of(s->p, e), &record, &blob)) ==
               0) {
        size_t bytes = checkpoint_record_bytes(&record);

        if (blob != NULL) { /* The value must not be copied under the lock. */
            s->rc = checkpoint_chunks_add(&s->taken, &record, blob);
            s->taken_bytes += bytes;
            blob_drop(blob);
        } else {
            /* If the record does not fit, the next step begins with enough space for it. */
            if (bytes > s->records->capacity - s->records->bytes) return false;
            checkpoint_records_add(s->records, &record);
            s->bytes_since += bytes;
        }
    }
    if (s->rc != 0) return false;
    entry_mark(s->p, e, MARK_CHECKPOINT);
    if (step_is_full(s)) s->stop = true;
    else if (++s->n_since >= CLOCK_ENTRIES || s->bytes_since >= CLOCK_BYTES) check_deadline(s);
    return true;
}

static void found_each(void *arg, loom_entry *e)
{
    struct step *s = arg;

    if (s->skip_written && entry_is_marked(s->p, e, MARK_CHECKPOINT)) return;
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
    struct partition_checkpoint *checkpoint = checkpoint_in(s->p);

    for (uint32_t n_visits = 1; !s->stop && !checkpoint->scanned; n_visits++) {
        s->n_found = 0;
        s->overflow = false;
        uint64_t next = mark_scan(s->p, MARK_CHECKPOINT, checkpoint->cursor, found_each, s);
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

void checkpoint_on_unreadable(struct store *store,
                              int (*each)(void *arg, const struct checkpoint_unreadable *record),
                              void *arg)
{
    checkpoint_of(store)->on_unreadable = each;
    checkpoint_of(store)->arg = arg;
}

static int collect_chunk(struct step *s, const struct checkpoint_chunk *chunk)
{
    const struct store_checkpoint *checkpoint = checkpoint_of(s->p->store);
    int rc = checkpoint_chunk_fetch(s->p->store, chunk, s->records);

    if ((rc != LOOM_E_CORRUPT && rc != LOOM_E_IO) || checkpoint->on_unreadable == NULL) return rc;
    const char *end = chunk->at + chunk->bytes;
    const struct checkpoint_unreadable record = {
        .rc = rc,
        .partition = s->p->index,
        .kind = chunk->last.kind,
        .db = chunk->last.db,
        .head = slice_of(end - chunk->last.head_bytes, chunk->last.head_bytes),
        .key = slice_of(end - chunk->last.key_bytes, chunk->last.key_bytes),
        .hold = chunk->blob};

    return checkpoint->on_unreadable(checkpoint->arg, &record);
}

static void collect_taken(struct step *s)
{
    for (struct checkpoint_chunk **link = &s->taken, *chunk;
         s->rc == 0 && (chunk = *link) != NULL;) {
        if (s->records->takes_large && chunk->blob != NULL &&
            chunk->blob->bytes > MEM_LARGE_BYTES / 2 &&
            !blob_is_tier_hold(s->p->store, chunk->blob)) {
            *link = chunk->next;
            chunk->next = s->records->large;
            s->records->large = chunk;
        } else {
            s->rc = collect_chunk(s, chunk);
            link = &chunk->next;
        }
    }
    checkpoint_chunks_free(s->taken);
}

int checkpoint_step(struct store *store, uint32_t partition, struct checkpoint_records *records,
                    size_t max_bytes, uint32_t budget_us, uint64_t now_ms)
{
    struct step s = {.p = store_partition(store, partition), .records = records};
    struct partition_checkpoint *checkpoint = checkpoint_in(s.p);
    bool more;

    ASSERT(LOAD_RELAXED(checkpoint_of(store)->in_progress));
    if (checkpoint_records_reserve(records, max_bytes > STEP_BUFFER_BYTES ? max_bytes
                                                                          : STEP_BUFFER_BYTES) != 0)
        return checkpoint_fail(store, LOOM_E_NOMEM);
    s.before = records->bytes;
    s.max_bytes = max_bytes > 0 ? max_bytes : 1;
    partition_lock(s.p, now_ms);
    struct hold hold = hold_begin();

    s.end_ns = hold.start_ns + budget_us * 1000ull;
    /* Clearing a partition sets this under the lock. */
    s.rc = LOAD_RELAXED(checkpoint_of(store)->failed);
    while (checkpoint->waiting != NULL && !step_is_full(&s)) take_waiting(&s);
    /* The scan continues only when no pre-image is pending, so none is left when the scan ends. */
    s.stop = s.rc != 0 || step_is_full(&s) || checkpoint->encoding != NULL;
    write_residents(&s);
    if (checkpoint->encoding == NULL) {
        checkpoint->encoding = checkpoint->objects;
        checkpoint->objects = NULL;
    }
    more = !checkpoint->scanned || checkpoint->objects != NULL;
    hold_end(checkpoint_of(store), &hold);
    partition_unlock(s.p);
    collect_taken(&s);
    if (records->takes_objects) {
        records->objects = checkpoint->encoding;
        checkpoint->encoding = NULL;
    }
    if (s.rc == 0)
        s.rc = checkpoint_objects_write(&checkpoint->encoding, records, s.before + s.max_bytes);
    if (s.rc != 0) return checkpoint_fail(store, s.rc);
    return more || checkpoint->encoding != NULL;
}

/* ---- statistics ------------------------------------------------------------------------------ */

bool checkpoint_full(const struct store *store)
{
    uint64_t bytes = LOAD_RELAXED(checkpoint_of(store)->waiting_bytes);

    if (bytes == 0 || LOAD_RELAXED(checkpoint_of(store)->failed) != 0) return false;
    /* The pre-image of an offloaded value occupies space that the tier already counts as free. */
    return bytes > LOAD_RELAXED(checkpoint_of(store)->bound) || bytes > mem_limit_part(8) ||
           (store_has_tier(store) && (int64_t)bytes > store_tier(store)->spare_bytes(store) / 4);
}

void checkpoint_set_bound(struct store *store, uint64_t bytes)
{
    STORE_RELAXED(checkpoint_of(store)->bound, bytes);
}

void checkpoint_stats(const struct store *store, struct checkpoint_stats *ret)
{
    *ret = (struct checkpoint_stats){
        .in_progress = LOAD_RELAXED(checkpoint_of(store)->in_progress),
        .preimage_bytes = LOAD_RELAXED(checkpoint_of(store)->waiting_bytes),
        .preimage_bytes_max = LOAD_RELAXED(checkpoint_of(store)->waiting_bytes_max),
        .lock_max_ns = LOAD_RELAXED(checkpoint_of(store)->lock_max_ns),
        .lock_max_cpu_ns = LOAD_RELAXED(checkpoint_of(store)->lock_max_cpu_ns)};
    for (uint32_t i = 0; i < store_n_partitions(store); i++)
        ret->preimages += LOAD_RELAXED(checkpoint_of(store)->partitions[i].n_waiting);
}
