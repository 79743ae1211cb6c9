/* This file implements the period in which the blocked clients of a key have priority over other
 * commands (see waiter.h). */
#include "core/store/store_private.h"
#include "core/store/waiter.h"

void waiter_priority_step(struct partition *p, struct watch *watch)
{
    METRIC_ADD(p->waiting.n_prioritized, UINT32_MAX);
    if (watch->n_signaled > 0) return;
    if (watch->n_announced == 0) watch->priority_ends_ms = 0;
    for (struct waiter *w = watch->yielding; w != NULL; w = w->next_queue) w->wake(w);
}

struct watch *waiter_priority_announce(const struct store_key *key)
{
    struct watch *watch = watch_find(key);

    if (watch == NULL || watch->queues == NULL) return NULL;
    watch->refs++;
    watch->n_announced++;
    METRIC_ADD(key->partition->waiting.n_prioritized, 1);
    return watch;
}

void waiter_priority_arrived(struct partition *p, struct watch *watch)
{
    watch->n_announced--;
    waiter_priority_step(p, watch);
    partition_unwatch(p, watch);
}

struct watch *waiter_priority_find(const struct store_key *key, bool announced)
{
    struct watch *watch = key->partition->waiting.n_prioritized != 0 ? watch_find(key) : NULL;

    if (watch == NULL || watch->queues == NULL) return NULL;
    return watch->n_signaled > 0 || (announced && watch->n_announced > 0) ? watch : NULL;
}

uint64_t waiter_priority_yield(struct waiter *waiter, struct partition *p, struct watch *watch,
                               uint64_t max_ms)
{
    if (watch->priority_ends_ms == 0) watch->priority_ends_ms = p->now_ms + max_ms;
    if (watch->priority_ends_ms <= p->now_ms) return 0;
    watch->refs++;
    waiter->partition = p;
    waiter->watch = watch;
    waiter->next_queue = watch->yielding;
    waiter->queue_link = &watch->yielding;
    if (watch->yielding != NULL) watch->yielding->queue_link = &waiter->next_queue;
    watch->yielding = waiter;
    return watch->priority_ends_ms - p->now_ms;
}

void waiter_priority_leave(struct waiter *waiter)
{
    *waiter->queue_link = waiter->next_queue;
    if (waiter->next_queue != NULL) waiter->next_queue->queue_link = waiter->queue_link;
    partition_unwatch(waiter->partition, waiter->watch);
    waiter->watch = NULL;
}
