/* This file keeps commands from waiting without a limit for a slow command at their owner. A
 * command can wait in three places, and gets -BUSY in each after server.script_busy_after:
 *
 *   for the lock of its partition     Its own thread replies.
 *   in the inbox of a stalled thread  The cluster thread replies.
 *   behind a batch that is in flight  Its own node replies, once the owner reports the stall. */
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/base/stall.h"
#include "plugins/internal/cluster/cache/cache_private.h"

/* A thread without progress may only lack a processor, unless a slow unit explains the delay. */
#define UNEXPLAINED_MIN_MS 2000u

const char *cache_await_partition(struct partition *p)
{
    const char *error = NULL;

    for (int rc = pthread_mutex_trylock(&p->lock); rc != 0;) {
        const struct timespec until = deadline_after_ms(CLOCK_REALTIME, STALL_EVERY_MS);

        if (error != NULL || (error = unit_busy_error(p)) != NULL) return error;
        rc = pthread_mutex_timedlock(&p->lock, &until);
        store_has_waited = true;
        /* The holder may itself wait for the partition of the slow unit. */
        if (rc != 0) error = unit_busy_error(NULL);
    }
    pthread_mutex_unlock(&p->lock);
    return NULL;
}

struct cache_message *cache_pop_message(struct cache_queue *q, bool only_commands)
{
    struct cache_message **at = &q->inbox, *message;

    pthread_mutex_lock(&q->queue->inbox_lock);
    while (q->queue->open && only_commands && *at != NULL && (*at)->kind != LINK_FORWARD)
        at = &(*at)->next;
    if ((message = q->queue->open ? *at : NULL) != NULL) {
        if ((*at = message->next) == NULL) q->inbox_end = at;
        STORE_RELAXED(q->inbox_bytes, q->inbox_bytes - message->bytes);
    }
    pthread_mutex_unlock(&q->queue->inbox_lock);
    return message;
}

/* busy_code() returns the value for cache_node.busy that a thread's delay calls for. */
static uint8_t busy_code(uint64_t stalled_ms)
{
    uint32_t after_ms = LOAD_RELAXED(unit_limits.busy_after_ms);
    const char *error = stalled_ms >= CACHE_STALLED_MS ? unit_busy_error(NULL) : NULL;

    for (uint8_t kind = 0; error != NULL && kind <= UNIT_FUNCTION; kind++)
        if (strcmp(error, unit_busy_text(kind)) == 0) return 1 + kind;
    return after_ms != 0 && stalled_ms >= after_ms && stalled_ms >= UNEXPLAINED_MIN_MS
               ? 1 + UNIT_COMMAND
               : 0;
}

void cache_watch_threads(struct cache_mode *cache, uint64_t elapsed_ms)
{
    cache->nodes[CACHE_SELF].busy = 0;
    for (uint32_t i = 0; i < cache->wal_node->n_queues; i++) {
        struct cache_queue *q = cache->queues[i];
        uint64_t n_steps = LOAD_RELAXED(q->n_steps);

        if (n_steps != q->watched_steps) q->stalled_ms = 0;
        else if (n_steps % 2 == 1 || LOAD_RELAXED(q->inbox_bytes) > 0) q->stalled_ms += elapsed_ms;
        q->watched_steps = n_steps;
        uint8_t busy = busy_code(q->stalled_ms);

        if (busy == 0) continue;
        cache->nodes[CACHE_SELF].busy = busy;
        for (struct cache_message *message; (message = cache_pop_message(q, true)) != NULL;) {
            cache_refuse(q, message, unit_busy_text(busy - 1));
            mem_free(MEM_LOG, message);
        }
    }
}
