/* waiter.c - see waiter.h.  The lines of a key hang on its watch (watch.c). */
#include "core/store/waiter.h"

#include "core/store/store_private.h"
#include "core/store/types.h"

void waiters_expect(struct store *store)
{
    if (!waiters_expected(store)) METRIC_SET(store->had_waiters, true);
}

bool waiters_expected(const struct store *store) { return METRIC_READ(store->had_waiters); }

void waiters_wake(const struct watch *watch, const struct loom_type *holds)
{
    for (struct waiter *first = watch->lines; first != NULL; first = first->next_line)
        if (first->on_removal || (holds != NULL && first->type == holds)) first->wake(first);
}

void waiters_wake_all(const struct watch *watch)
{
    for (struct waiter *first = watch->lines; first != NULL; first = first->next_line) {
        struct waiter *w = first;

        do w->wake(w);
        while ((w = w->next) != first);
    }
}

bool waiter_is_due(const struct waiter *waiter)
{
    struct partition *p = waiter->partition;
    const struct watch *watch = waiter->watch;
    const struct loom_key key = {watch->key, watch->hash, watch->key_bytes, watch->db};
    loom_entry *e = p->storage_ops->find(p->storage, &key);

    return waiter->on_removal || (e != NULL && value_type(p, e) == waiter->type);
}

static void line_link(struct waiter *first, struct waiter **place, struct waiter *next_line)
{
    *place = first;
    first->line_place = place;
    first->next_line = next_line;
    if (next_line != NULL) next_line->line_place = &first->next_line;
}

int waiter_add(struct waiter *waiter, const struct store_key *key)
{
    struct watch *watch = partition_watch(key);
    struct waiter *first;

    if (watch == NULL) return LOOM_E_NOMEM;
    waiter->partition = key->partition;
    waiter->watch = watch;
    first = waiter->line != 0 ? watch->lines : NULL;
    while (first != NULL && (first->line != waiter->line || first->type != waiter->type))
        first = first->next_line;
    if (first == NULL) {
        first = waiter->next = waiter->previous = waiter;
        line_link(waiter, &watch->lines, watch->lines);
    } else {
        waiter->line_place = NULL;
        waiter->next = first;
        waiter->previous = first->previous;
        first->previous->next = waiter;
        first->previous = waiter;
    }
    if (waiter_is_due(first)) first->wake(first);
    return 0;
}

void waiter_remove(struct waiter *waiter)
{
    struct waiter *next = waiter->next;

    next->previous = waiter->previous;
    waiter->previous->next = next;
    if (waiter->line_place != NULL && next != waiter) {
        line_link(next, waiter->line_place, waiter->next_line);
        if (waiter_is_due(next)) next->wake(next);
    } else if (waiter->line_place != NULL) {
        *waiter->line_place = waiter->next_line;
        if (waiter->next_line != NULL) waiter->next_line->line_place = waiter->line_place;
    }
    partition_unwatch(waiter->partition, waiter->watch);
    waiter->watch = NULL;
}
