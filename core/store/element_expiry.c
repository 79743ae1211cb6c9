/* This file implements the timers of objects with expiring elements, and the removal of those
 * elements (see element_expiry.h). */
#include "core/store/element_expiry.h"

#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/store/object.h"
#include "core/store/store_private.h"

#define HEAP_MIN 16u
#define RESCAN_BUCKETS 1024u /* One tick scans this many index buckets for lost timers. */
/* These are estimates of the time that it takes to apply a step. */
#define STEP_US 2
#define ELEMENT_US 1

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
    quota_account(p, timer_charge(timer), 0);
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
    quota_account(p, -timer_charge(timer), 0);
    mem_free(MEM_INDEX, timer);
    if (all->capacity > HEAP_MIN && all->by_key.n < all->capacity / 4)
        timers_resize(all, all->capacity / 2);
}

/* timer_start() makes the timer of e fire at due_ms. */
static void timer_start(struct partition *p, const loom_entry *e, uint64_t hash, uint64_t due_ms)
{
    struct element_timer *timer = timer_find(p, e, hash);

    if (timer == NULL) timer = timer_new(p, e, hash);
    if (timer != NULL) timer_set(&p->timers, timer, due_ms);
    else p->timers.has_lost = true;
}

void element_expiry_cancel(struct partition *p, const loom_entry *e, uint64_t hash)
{
    struct element_timer *timer = timer_find(p, e, hash);

    if (timer != NULL) timer_free(p, timer);
}

void element_expiry_schedule(struct partition *p, loom_entry *e, uint64_t hash)
{
    uint64_t due_ms = loom_entry_type(e) == LOOM_TYPE_OBJECT ? object_due_ms(object_of(e)) : 0;

    if (due_ms != 0) timer_start(p, e, hash, due_ms);
    else element_expiry_cancel(p, e, hash);
}

void element_expiry_compact(struct partition *p, const loom_entry *e, int64_t *budget)
{
    struct index *by_key = &p->timers.by_key;
    struct element_timer *timer = by_key->n != 0 ? timer_find(p, e, entry_hash(p, e)) : NULL;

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

static void schedule_each(void *p, loom_entry *e)
{
    if (loom_entry_type(e) == LOOM_TYPE_OBJECT) element_expiry_schedule(p, e, entry_hash(p, e));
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

static struct element_timer *first_due(const struct partition *p)
{
    const struct element_timers *all = &p->timers;

    return all->by_key.n > 0 && all->heap[0]->due_ms <= p->now_ms ? all->heap[0] : NULL;
}

/* timer_entry() returns the timer's entry. *ret_key borrows the name from the timer. */
static loom_entry *timer_entry(struct partition *p, const struct element_timer *timer,
                               struct store_key *ret_key)
{
    *ret_key =
        (struct store_key){.key = {timer->key, timer->node.hash, timer->key_bytes, timer->db},
                           .partition = p,
                           .slot = hash_slot(timer->key, timer->key_bytes)};
    loom_entry *e = key_index_find(&p->keys, &ret_key->key);

    LOOM_ASSERT(e != NULL && loom_entry_type(e) == LOOM_TYPE_OBJECT);
    return e;
}

/* ---- removal --------------------------------------------------------------------------------- */

static uint64_t count_expired(const struct object *object, uint64_t now_ms)
{
    const struct loom_type *type = object->type;

    return LOOM_HAS(type, count_expired) ? type->count_expired(object->data, now_ms) : 0;
}

static void publish(struct partition *p, const loom_entry *e, uint32_t event_class,
                    const char *name)
{
    if (!observer_is_enabled(p, event_class)) return;
    const struct loom_key key = entry_key(p, e);

    observer_notify_event(p, &key, event_class, name);
}

static void report_removed(struct partition *p, loom_entry *e, uint64_t n)
{
    const struct loom_type *type = object_of(e)->type;

    METRIC_ADD(p->stats.expired_elements, n);
    publish(p, e, type->expiry_event_class, type->expiry_event);
}

bool element_expiry_report_end(struct partition *p, loom_entry *e)
{
    if (loom_entry_type(e) != LOOM_TYPE_OBJECT) return false;
    const struct object *object = object_of(e);

    if (!LOOM_HAS(object->type, count_expired) || object->ends_ms != entry_deadline_ms(e))
        return false;
    report_removed(p, e, count_expired(object, p->now_ms));
    publish(p, e, LOOM_EVENT_GENERIC, "del");
    return true;
}

int element_expiry_step(const struct store_key *key, loom_entry *e)
{
    struct partition *p = key->partition;
    struct object *object = loom_entry_type(e) == LOOM_TYPE_OBJECT ? object_of(e) : NULL;
    uint64_t n_before = object != NULL ? count_expired(object, p->now_ms) : 0;

    if (n_before == 0) return 0;
    int rc = partition_change(key, &e, &object);

    if (rc != 0) return rc;
    SLOW_CALL(rc = object->type->remove_expired(object->data, &object->heap, p->now_ms,
                                                ELEMENT_EXPIRY_STEP));
    partition_settle(key, object);
    uint64_t n_left = count_expired(object, p->now_ms);

    if (n_left >= n_before) return rc;
    report_removed(p, e, n_before - n_left);
    /* If elements remain, the key moves behind the other keys that are due, so that one large
     * object cannot delay them. */
    if (n_left > 0) timer_start(p, e, key->key.hash, p->now_ms);
    else element_expiry_schedule(p, e, key->key.hash);
    return rc;
}

/* timer_fire() returns true if the timer's object has work that is due. The timer is then postponed
 * in case that work fails. Otherwise the timer was too early, and is set again or freed. */
static bool timer_fire(struct partition *p, struct element_timer *timer, loom_entry *e)
{
    uint64_t due_ms = object_due_ms(object_of(e));
    bool is_due = due_ms != 0 && due_ms <= p->now_ms;

    if (due_ms == 0) timer_free(p, timer);
    else timer_set(&p->timers, timer, is_due ? p->now_ms + ELEMENT_EXPIRY_RETRY_MS : due_ms);
    return is_due;
}

bool element_expiry_tick(struct partition *p, uint32_t budget_us)
{
    replace_lost_timers(p);
    if (p->logged || budget_us == 0 || first_due(p) == NULL) return false;
    uint64_t end_ns = clock_monotonic_ns() + budget_us * UINT64_C(1000);

    do {
        struct element_timer *timer = first_due(p);
        struct store_key key;
        loom_entry *e = timer_entry(p, timer, &key);

        if (entry_expired(e, p->now_ms)) partition_remove_expired(p, e);
        else if (timer_fire(p, timer, e)) element_expiry_step(&key, e);
    } while (first_due(p) != NULL && clock_monotonic_ns() < end_ns);
    return first_due(p) != NULL;
}

/* report_steps() reports the key of e once for each step that it needs, within the budget. A single
 * step removes an expired key, regardless of its size. */
static void report_steps(struct store_key *key, loom_entry *e, struct element_expiry_search *search)
{
    struct partition *p = key->partition;
    bool is_gone = entry_expired(e, p->now_ms);
    uint64_t n_left = is_gone ? 1 : search->only_ended ? 0 : count_expired(object_of(e), p->now_ms);

    key->key.db = store_db_logical(p->store, key->key.db);
    while (n_left > 0 && search->budget_us > 0) {
        uint64_t n = n_left < ELEMENT_EXPIRY_STEP ? n_left : ELEMENT_EXPIRY_STEP;

        search->each(search->arg, &key->key);
        search->budget_us -= (int64_t)n * ELEMENT_US;
        n_left -= n;
    }
    search->has_more |= n_left > 0;
}

void logged_expired_elements(struct partition *p, struct element_expiry_search *search)
{
    struct element_timer *timer;

    partition_lock(p, search->now_ms);
    uint64_t start_ns = clock_monotonic_ns();

    for (; (timer = first_due(p)) != NULL && search->budget_us > 0; search->budget_us -= STEP_US) {
        struct store_key key;
        loom_entry *e = timer_entry(p, timer, &key);

        if (timer_fire(p, timer, e)) report_steps(&key, e, search);
    }
    search->has_more |= timer != NULL;
    partition_record_lock_time(p, start_ns);
    partition_unlock(p);
}
