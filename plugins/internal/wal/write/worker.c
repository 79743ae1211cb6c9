/* This file decides which thread is a group's worker (see worker.h). */
#include "plugins/internal/wal/write/worker.h"

#include <time.h>

#include "core/base/clock.h"
#include "core/base/mem_limit.h"
#include "core/base/mutex.h"
#include "plugins/internal/wal/state/delivery.h"
#include "plugins/internal/wal/state/sequencer.h"

#define STEPS_MAX 8u /* After this many steps, the worker serves its own clients again. */
/* If a thread does not respond to a wakeup within this time, the next thread is woken. */
#define WAKE_AGAIN_MS 5u

void worker_run(struct submit_queue *queue, struct group *group)
{
    const struct sequencer *sequencer = group->wal_node->sequencer;
    struct worker *worker = &group->worker;
    bool works = queue->is_worker && !worker->is_active && worker->n_waiting == 0, has_more = works;
    bool was_refusable = mem_set_refusable(false);

    if (works) {
        worker->is_active = true;
        worker->queue = queue->index;
        STORE_RELAXED(worker->woken_ms, 0);
    }
    sequencer->advance(queue, group);
    for (uint32_t n = 0; has_more && n < STEPS_MAX && worker->n_waiting == 0; n++)
        if ((has_more = sequencer->work(queue, group))) sequencer->advance(queue, group);
    mem_set_refusable(was_refusable);
    if (!works) return;
    /* Only a worker has an open batch. */
    ASSERT(worker->is_active && group->open == NULL);
    if (has_more) worker_release(group);
    else worker->is_active = false;
    if (!has_more && worker->n_waiting > 0) pthread_cond_broadcast(&worker->is_free);
}

void worker_wake(struct group *group)
{
    struct wal_node *w = group->wal_node;
    struct worker *worker = &group->worker;
    uint32_t n = __atomic_load_n(&w->n_queues, __ATOMIC_ACQUIRE);

    if (worker->is_active || worker->n_waiting > 0) return;
    uint64_t now_ms = clock_boot_ms() + 1;

    if (worker->woken_ms != 0 && now_ms < worker->woken_ms + WAKE_AGAIN_MS) return;
    worker->queue += worker->woken_ms != 0;
    __atomic_store_n(&worker->woken_ms, now_ms, __ATOMIC_RELEASE);
    for (uint32_t i = 0; i < n; i++, worker->queue++)
        if (submit_queue_wake_worker(w->queues[worker->queue % n])) return;
}

bool worker_acquire(struct group *group, uint32_t wait_ms)
{
    struct worker *worker = &group->worker;
    const struct timespec until = deadline_after_ms(CLOCK_MONOTONIC, wait_ms);

    worker->n_waiting++;
    while (worker->is_active &&
           pthread_cond_clockwait(&worker->is_free, &group->lock, CLOCK_MONOTONIC, &until) == 0)
        continue;
    worker->n_waiting--;
    if (worker->is_active) return false;
    return worker->is_active = true;
}

void worker_release(struct group *group)
{
    ASSERT(group->worker.is_active && group->open == NULL);
    group->worker.is_active = false;
    STORE_RELAXED(group->worker.woken_ms, 0);
    if (group->worker.n_waiting > 0) pthread_cond_broadcast(&group->worker.is_free);
    else worker_wake(group);
}
