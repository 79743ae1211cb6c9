/* This file implements the period in which the blocked clients of a key have priority over other
 * commands (see waiter.h). */
#include "core/store/store_private.h"
#include "core/store/waiter.h"

void turn_step(struct partition *p, struct watch *watch)
{
    METRIC_ADD(p->waiting.n_turns, UINT32_MAX);
    if (watch->n_called > 0) return;
    if (watch->n_announced == 0) watch->turn_ends_ms = 0;
    for (struct waiter *w = watch->yielding; w != NULL; w = w->next_line) w->wake(w);
}

struct watch *turn_announce(const struct store_key *key)
{
    struct watch *watch = watch_find(key);

    if (watch == NULL || watch->lines == NULL) return NULL;
    watch->refs++;
    watch->n_announced++;
    METRIC_ADD(key->partition->waiting.n_turns, 1);
    return watch;
}

void turn_arrived(struct partition *p, struct watch *watch)
{
    watch->n_announced--;
    turn_step(p, watch);
    partition_unwatch(p, watch);
}

struct watch *turn_find(const struct store_key *key, bool announced)
{
    struct watch *watch = key->partition->waiting.n_turns != 0 ? watch_find(key) : NULL;

    if (watch == NULL || watch->lines == NULL) return NULL;
    return watch->n_called > 0 || (announced && watch->n_announced > 0) ? watch : NULL;
}

uint64_t turn_yield(struct waiter *waiter, struct partition *p, struct watch *watch,
                    uint64_t max_ms)
{
    if (watch->turn_ends_ms == 0) watch->turn_ends_ms = p->now_ms + max_ms;
    if (watch->turn_ends_ms <= p->now_ms) return 0;
    watch->refs++;
    waiter->partition = p;
    waiter->watch = watch;
    waiter->next_line = watch->yielding;
    waiter->line_place = &watch->yielding;
    if (watch->yielding != NULL) watch->yielding->line_place = &waiter->next_line;
    watch->yielding = waiter;
    return watch->turn_ends_ms - p->now_ms;
}

void turn_leave(struct waiter *waiter)
{
    *waiter->line_place = waiter->next_line;
    if (waiter->next_line != NULL) waiter->next_line->line_place = waiter->line_place;
    partition_unwatch(waiter->partition, waiter->watch);
    waiter->watch = NULL;
}
