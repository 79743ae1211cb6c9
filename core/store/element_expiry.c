/* This file implements the timers of objects with expiring elements, and removes the elements that
 * have expired (see element_expiry.h). */
#include "core/store/element_expiry.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/store/effects.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

#define HEAP_MIN 16u

struct element_timer {
    struct index_node node; /* This member must be first. */
    uint64_t due_ms;
    uint32_t position; /* Index in the heap. */
    uint16_t key_bytes;
    uint8_t db; /* Physical database. */
    char key[];
};

/* ---- the heap -------------------------------------------------------------------------------- */

static void timer_place(struct element_timers *all, size_t position, struct element_timer *timer)
{
    all->heap[position] = timer;
    timer->position = (uint32_t)position;
}

/* timer_set() changes the time of a timer, and restores the order of the heap. */
static void timer_set(struct element_timers *all, struct element_timer *timer, uint64_t due_ms)
{
    size_t at = timer->position, n = all->by_key.n;

    timer->due_ms = due_ms;
    for (; at > 0 && all->heap[(at - 1) / 2]->due_ms > due_ms; at = (at - 1) / 2)
        timer_place(all, at, all->heap[(at - 1) / 2]);
    for (size_t child; (child = 2 * at + 1) < n; at = child) {
        if (child + 1 < n && all->heap[child + 1]->due_ms < all->heap[child]->due_ms) child++;
        if (all->heap[child]->due_ms >= due_ms) break;
        timer_place(all, at, all->heap[child]);
    }
    timer_place(all, at, timer);
}

static bool timers_resize(struct element_timers *all, size_t capacity)
{
    struct element_timer **heap = mem_realloc(MEM_INDEX, all->heap, capacity * sizeof *heap);

    if (heap == NULL) return false;
    all->heap = heap;
    all->capacity = capacity;
    return true;
}

/* ---- timers ---------------------------------------------------------------------------------- */

/* The charge includes the timer's pointers in the heap and in the hash table. */
static int64_t timer_charge(const struct element_timer *timer)
{
    return (int64_t)(mem_charge_of(sizeof *timer + timer->key_bytes) + 2 * sizeof timer);
}

static struct element_timer *timer_find(const struct partition *p, const loom_entry *e,
                                        uint64_t hash)
{
    for (struct index_node *node = index_chain(&p->timers.by_key, hash); node; node = node->next) {
        struct element_timer *timer = (struct element_timer *)node;

        if (node->hash == hash && timer->db == loom_entry_db(e) &&
            slice_equal(slice_of(timer->key, timer->key_bytes),
                        slice_of(loom_entry_key(e), e->key_bytes)))
            return timer;
    }
    return NULL;
}

/* timer_new() adds a timer at the end of the heap. It returns NULL if memory is exhausted. */
static struct element_timer *timer_new(struct partition *p, const loom_entry *e, uint64_t hash)
{
    struct element_timers *all = &p->timers;
    size_t n = all->by_key.n;

    if (n == all->capacity && !timers_resize(all, n != 0 ? 2 * n : HEAP_MIN)) return NULL;
    struct element_timer *timer = mem_alloc(MEM_INDEX, sizeof *timer + e->key_bytes);

    if (timer == NULL) return NULL;
    *timer = (struct element_timer){
        .node.hash = hash, .key_bytes = e->key_bytes, .db = loom_entry_db(e)};
    memcpy(timer->key, loom_entry_key(e), e->key_bytes);
    if (index_add(&all->by_key, &timer->node) != 0) {
        mem_free(MEM_INDEX, timer);
        return NULL;
    }
    timer_place(all, n, timer);
    return timer;
}

static void timer_free(struct partition *p, struct element_timer *timer)
{
    struct element_timers *all = &p->timers;
    struct element_timer *last = all->heap[all->by_key.n - 1];

    index_remove(&all->by_key, &timer->node);
    if (last != timer) {
        last->position = timer->position;
        timer_set(all, last, last->due_ms);
    }
    mem_free(MEM_INDEX, timer);
    if (all->capacity > HEAP_MIN && all->by_key.n < all->capacity / 4)
        timers_resize(all, all->capacity / 2);
}

int64_t element_timer_set(struct partition *p, const loom_entry *e, uint64_t hash, uint64_t due_ms)
{
    struct element_timer *timer = timer_find(p, e, hash);
    int64_t was_bytes = timer != NULL ? timer_charge(timer) : 0;

    if (due_ms == 0) {
        if (timer != NULL) timer_free(p, timer);
        return -was_bytes;
    }
    if (timer == NULL && (timer = timer_new(p, e, hash)) == NULL) {
        p->timers.has_lost = true;
        return 0;
    }
    timer_set(&p->timers, timer, due_ms);
    return timer_charge(timer) - was_bytes;
}

/* element_timer_first_due() returns false if no timer is due. Otherwise *ret is the key of the
 * earliest timer, and borrows the name from that timer. */
static bool element_timer_first_due(const struct partition *p, struct index_key *ret)
{
    const struct element_timer *timer = p->timers.by_key.n > 0 ? p->timers.heap[0] : NULL;

    if (timer == NULL || timer->due_ms > p->now_ms) return false;
    *ret = (struct index_key){timer->key, timer->node.hash, timer->key_bytes, timer->db};
    return true;
}

void element_timers_charge(const struct partition *p, int64_t bytes[STORE_DBS])
{
    for (size_t i = 0; i < p->timers.by_key.n; i++)
        bytes[p->timers.heap[i]->db] += timer_charge(p->timers.heap[i]);
}

void element_expiry_compact(struct partition *p, const loom_entry *e, uint64_t hash,
                            int64_t *budget)
{
    struct index *by_key = &p->timers.by_key;
    struct element_timer *timer = timer_find(p, e, hash);

    if (timer == NULL) return;
    struct index_node **link = &by_key->chains[timer->node.hash & (by_key->n_chains - 1)];

    while (*link != &timer->node) link = &(*link)->next;
    timer = compact_allocation(p, timer, sizeof *timer + timer->key_bytes, budget);
    *link = &timer->node;
    timer_place(&p->timers, timer->position, timer);
}

void element_expiry_clear(struct partition *p)
{
    while (p->timers.by_key.n > 0) timer_free(p, p->timers.heap[p->timers.by_key.n - 1]);
    mem_free(MEM_INDEX, p->timers.heap);
    p->timers = (struct element_timers){0};
}

/* ---- removing expired elements --------------------------------------------------------------- */

#define RESCAN_BUCKETS 1024u /* One tick scans this many index buckets for lost timers. */

static void schedule_each(void *p, loom_entry *e)
{
    if (entry_type(e) == ENTRY_TYPE_OBJECT) object_schedule(p, e, entry_hash(p, e));
}

/* replace_lost_timers() continues the scan for keys without a timer. A timer that is lost during
 * the scan causes another scan. */
static void replace_lost_timers(struct partition *p)
{
    struct element_timers *all = &p->timers;

    for (uint32_t i = 0; i < RESCAN_BUCKETS && (all->has_lost || all->rescan_cursor != 0); i++) {
        if (all->rescan_cursor == 0) all->has_lost = false;
        all->rescan_cursor = key_index_scan(&p->keys, all->rescan_cursor, schedule_each, p);
    }
}

/* first_due() returns the entry with the earliest timer that is due, or NULL if there is none.
 * *ret_key borrows the name from the timer. */
static loom_entry *first_due(struct partition *p, struct store_key *ret_key)
{
    struct index_key key;

    for (uint32_t n = 0; n < RESCAN_BUCKETS && element_timer_first_due(p, &key); n++) {
        loom_entry *e = key_index_find(&p->keys, &key);

        *ret_key =
            (struct store_key){key, p, store_slot(p->store, slice_of(key.at, key.bytes), key.db)};
        if (e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT) return e;
        /* The object has been flushed. */
        quota_account_fixed(p->part_of[key.db], -timer_charge(p->timers.heap[0]));
        timer_free(p, p->timers.heap[0]);
    }
    return NULL;
}

int element_expiry_step(const struct store_key *key, loom_entry *e)
{
    struct partition *p = key->partition;
    struct object *object = entry_type(e) == ENTRY_TYPE_OBJECT ? object_of(e) : NULL;
    uint64_t n_before = object != NULL ? object_count_expired(object, p->now_ms) : 0;

    if (n_before == 0) return 0;
    int rc = partition_change(key, &e, &object);

    if (rc != 0) return rc;
    SLOW_CALL(rc = object->type->remove_expired(object->data, &object->heap, p->now_ms,
                                                ELEMENT_EXPIRY_STEP));
    if (effects_are_recorded()) effects_finish_command();
    partition_settle(key, object);
    uint64_t n_left = object_count_expired(object, p->now_ms);

    if (n_left >= n_before) return rc;
    object_report_expired(p, e, n_before - n_left);
    if (effects_are_logged())
        effects_add_for(key, EFFECT_ELEMENTS_EXPIRED, n_before - n_left, slice_of("", 0));
    /* If elements remain, the key moves behind the other keys that are due, so that one large
     * object cannot delay them. */
    if (n_left > 0) object_set_timer(p, e, key->key.hash, p->now_ms);
    else object_schedule(p, e, key->key.hash);
    return rc;
}

/* timer_fire() returns true if the timer's object has work that is due. The timer is then postponed
 * in case that work fails. Otherwise the timer was too early, and is set again or freed. */
static bool timer_fire(struct partition *p, loom_entry *e, uint64_t hash)
{
    uint64_t due_ms = object_due_ms(object_of(e));
    bool is_due = due_ms != 0 && due_ms <= p->now_ms;

    object_set_timer(p, e, hash, is_due ? p->now_ms + ELEMENT_EXPIRY_RETRY_MS : due_ms);
    return is_due;
}

bool element_expiry_tick(struct partition *p, uint32_t budget_us)
{
    struct store_key key;

    replace_lost_timers(p);
    loom_entry *e = p->frozen || budget_us == 0 ? NULL : first_due(p, &key);

    if (e == NULL) return false;
    uint64_t end_ns = clock_monotonic_ns() + budget_us * UINT64_C(1000);

    do {
        if (entry_expired(e, p->now_ms)) partition_remove_expired(p, e);
        else if (timer_fire(p, e, key.key.hash)) element_expiry_step(&key, e);
    } while ((e = first_due(p, &key)) != NULL && clock_monotonic_ns() < end_ns);
    return e != NULL;
}
