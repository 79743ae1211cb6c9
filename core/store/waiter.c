/* This file implements the queues of blocked clients (see waiter.h). The queues of a key are
 * attached to its watch (watch.c). */
#include "core/store/waiter.h"

#include "core/store/store_private.h"
#include "core/store/types.h"

void waiters_expect(struct store *store)
{
    if (!waiters_expected(store)) METRIC_SET(store->had_waiters, true);
}

bool waiters_expected(const struct store *store) { return METRIC_READ(store->had_waiters); }

uint64_t waiters_count_keys(const struct store *store, bool on_removal)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < store->n_partitions; i++)
        n += METRIC_READ(store->partitions[i].waiting.n_keys[on_removal]);
    return n;
}

/* ---- signaling ------------------------------------------------------------------------------- */

static void waiter_signal(struct waiter *waiter)
{
    if (!waiter->called) {
        waiter->called = true;
        waiter->overdue_ms = 0;
        waiter->watch->n_called++;
        METRIC_ADD(waiter->partition->waiting.n_turns, 1);
    }
    if (waiter->wake != NULL) waiter->wake(waiter);
}

void waiter_rest(struct waiter *waiter)
{
    if (!waiter->called) return;
    waiter->called = false;
    waiter->watch->n_called--;
    turn_step(waiter->partition, waiter->watch);
}

void waiters_wake(const struct watch *watch, const struct loom_type *holds)
{
    for (struct waiter *first = watch->lines; first != NULL; first = first->next_line)
        if (first->on_removal || (holds != NULL && first->type == holds)) waiter_signal(first);
}

void waiters_wake_all(const struct watch *watch)
{
    for (struct waiter *first = watch->lines; first != NULL; first = first->next_line) {
        waiter_signal(first);
        for (struct waiter *w = first->next; w != first; w = w->next)
            if (w->wake != NULL) w->wake(w);
    }
}

bool waiter_is_due(const struct waiter *waiter)
{
    loom_entry *e = watch_entry(waiter->partition, waiter->watch);

    return waiter->on_removal || (e != NULL && value_type(e) == waiter->type);
}

/* ---- queues ---------------------------------------------------------------------------------- */

static struct waiter *queue_first(const struct waiter *waiter)
{
    struct waiter *first = waiter->line != 0 ? waiter->watch->lines : NULL;

    while (first != NULL && (first->line != waiter->line || first->type != waiter->type))
        first = first->next_line;
    return first;
}

bool waiter_is_behind(const struct waiter *waiter)
{
    const struct waiter *first = queue_first(waiter);

    return first != NULL && first->called && first->owner != waiter->owner;
}

static void queue_link_first(struct waiter *first, struct waiter **link, struct waiter *next_queue)
{
    *link = first;
    first->line_place = link;
    first->next_line = next_queue;
    if (next_queue != NULL) next_queue->line_place = &first->next_line;
}

static void queue_insert_before(struct waiter *waiter, struct waiter *other)
{
    waiter->line_place = NULL;
    waiter->next = other;
    waiter->previous = other->previous;
    other->previous->next = waiter;
    other->previous = waiter;
}

void line_join(struct waiter *waiter)
{
    struct watch *watch = waiter->watch;
    struct waiter *first = queue_first(waiter);

    if (first != NULL) {
        queue_insert_before(waiter, first);
    } else {
        waiter->next = waiter->previous = waiter;
        queue_link_first(waiter, &watch->lines, watch->lines);
    }
}

void line_leave(struct waiter *waiter)
{
    struct waiter *next = waiter->next;

    next->previous = waiter->previous;
    waiter->previous->next = next;
    if (waiter->line_place != NULL && next != waiter) {
        queue_link_first(next, waiter->line_place, waiter->next_line);
        if (waiter_is_due(next)) waiter_signal(next);
    } else if (waiter->line_place != NULL) {
        *waiter->line_place = waiter->next_line;
        if (waiter->next_line != NULL) waiter->next_line->line_place = waiter->line_place;
    }
    /* This comes after the next waiter was signaled, so that the waiters keep their priority. */
    waiter_rest(waiter);
}

/* The search runs from both ends, because the waiter is usually the first (being served) or the
 * last (just added). */
struct waiter *line_find(const struct watch *watch, uint64_t wait_id)
{
    for (struct waiter *first = watch->lines; first != NULL; first = first->next_line)
        for (struct waiter *a = first, *b = first->previous;; a = a->next, b = b->previous) {
            if (a->ticket == wait_id) return a;
            if (b->ticket == wait_id) return b;
            if (a == b || a->next == b) break;
        }
    return NULL;
}

/* ---- clients of this node -------------------------------------------------------------------- */

static void count_waiter(const struct waiter *waiter, int32_t step)
{
    for (int kind = 0; kind <= (int)waiter->on_removal; kind++) {
        uint32_t *n = &waiter->watch->n_waiters[kind];

        *n += (uint32_t)step;
        if (*n == (step > 0 ? 1u : 0u))
            METRIC_ADD(waiter->partition->waiting.n_keys[kind], (uint32_t)step);
    }
}

int waiter_add(struct waiter *waiter, const struct store_key *key)
{
    struct watch *watch = partition_watch(key);

    if (watch == NULL) return LOOM_E_NOMEM;
    struct waiter *proxy = waiter->ticket != 0 ? line_find(watch, waiter->ticket) : NULL;

    waiter->partition = key->partition;
    waiter->watch = watch;
    waiter->called = false;
    count_waiter(waiter, 1);
    /* A real waiter with the same id is found if the command lists a key twice. */
    if (proxy == NULL || proxy->wake != NULL) {
        line_join(waiter);
        if (waiter->line_place != NULL && waiter_is_due(waiter)) waiter_signal(waiter);
        return 0;
    }
    waiter->placed = true;
    queue_insert_before(waiter, proxy);
    if (proxy->line_place != NULL) queue_link_first(waiter, proxy->line_place, proxy->next_line);
    proxy->line_place = NULL;
    if (proxy->called) waiter_signal(waiter);
    proxy_free(proxy);
    return 0;
}

void waiter_remove(struct waiter *waiter)
{
    line_leave(waiter);
    count_waiter(waiter, -1);
    partition_unwatch(waiter->partition, waiter->watch);
    waiter->watch = NULL;
}
