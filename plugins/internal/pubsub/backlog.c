/* This file delivers messages later if their thread has no time for them (see backlog.h). */
#include "plugins/internal/pubsub/backlog.h"

#include <sys/param.h>

#include "core/base/clock.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/command/unit.h"
#include "plugins/internal/common/time_budget.h"
#include "plugins/internal/pubsub/patterns.h"

#define BUDGET_NS 50000000u
/* A cheap message is not charged, because its thread has needed about as long to create it. */
#define CHEAP_NS 1024u
#define CHANNEL_BYTE_NS 8u
#define SLICE_NS 2000000u /* An I/O thread serves its clients again after this time. */
#define LARGE_BYTES (1u << 20)

struct late_message {
    struct late_message *next;
    uint64_t since_ns;
    enum topic_kind kind;
    size_t channel_bytes, text_bytes;
    char bytes[];
};

/* ---- the budget of a thread --------------------------------------------------------------- */

static thread_local struct time_budget budget = {.max_ns = BUDGET_NS};

void backlog_charge(uint64_t ns)
{
    if (ns > CHEAP_NS) time_budget_charge(&budget, ns);
}

bool backlog_try_lock(struct broker *b)
{
    const uint64_t wait_ms = time_budget_left_ns(&budget) / 1000000;

    if (wait_ms == 0 || pthread_mutex_trylock(&b->lock) == 0) return wait_ms > 0;
    const uint64_t start_ns = clock_monotonic_ns();
    const struct timespec until = deadline_after_ms(CLOCK_REALTIME, wait_ms);
    bool is_locked = pthread_mutex_timedlock(&b->lock, &until) == 0;

    backlog_charge(MIN(clock_monotonic_ns() - start_ns, wait_ms * 1000000));
    return is_locked;
}

static uint64_t cheap_ns(struct loom_slice channel)
{
    return CHEAP_NS + CHANNEL_BYTE_NS * channel.len;
}

/* deliver_now() returns false if the budget is too small. The caller holds the broker's lock. */
static bool deliver_now(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                        struct loom_slice text)
{
    const uint64_t left_ns = time_budget_left_ns(&budget);
    uint64_t ns = kind == TOPIC_CHANNEL ? patterns_cost_ns(b, channel, left_ns) : 0;
    bool fits = ns <= left_ns;

    /* The estimate itself visits every pattern, and takes about as long again. */
    ns = ns > cheap_ns(channel) ? 2 * MIN(ns, left_ns) : 0;
    if (fits) ns += broker_deliver(b, kind, channel, text) * BACKLOG_SUBSCRIBER_NS;
    backlog_charge(ns);
    return fits;
}

/* ---- delivering ------------------------------------------------------------------------------ */

static size_t late_bytes(const struct late_message *m)
{
    return sizeof *m + m->channel_bytes + m->text_bytes;
}

static uint64_t timeout_ns(void)
{
    uint64_t ms = LOAD_RELAXED(unit_limits.timeout_ms);

    return ms != 0 ? ms * 1000000 : UINT64_MAX / 2;
}

/* An overdue message may cost so much that the backlog is empty after another timeout. */
static uint64_t cost_max_ns(const struct backlog *backlog, const struct late_message *m)
{
    if (clock_monotonic_ns() < m->since_ns + timeout_ns()) return patterns_cost_max_ns();
    uint64_t share_ns = MIN(timeout_ns() / LOAD_RELAXED(backlog->n), patterns_cost_max_ns());

    return MAX(share_ns, cheap_ns(slice_of(m->bytes, m->channel_bytes)));
}

/* deliver_oldest() returns the size of the message, or 0 if there is none. The message stays in the
 * backlog meanwhile, so that no other message overtakes it. */
static size_t deliver_oldest(struct broker *b)
{
    struct backlog *backlog = &b->backlog;
    size_t bytes = 0;

    pthread_mutex_lock(&b->lock);
    struct late_message *m = __atomic_load_n(&backlog->first, __ATOMIC_ACQUIRE);

    if (m != NULL) {
        const struct loom_slice channel = slice_of(m->bytes, m->channel_bytes);

        if (m->kind == TOPIC_CHANNEL) patterns_limit(b, channel, cost_max_ns(backlog, m));
        broker_deliver(b, m->kind, channel, slice_of(m->bytes + m->channel_bytes, m->text_bytes));
        bytes = late_bytes(m);
        pthread_mutex_lock(&backlog->lock);
        __atomic_store_n(&backlog->first, m->next, __ATOMIC_RELEASE);
        STORE_RELAXED(backlog->bytes, backlog->bytes - bytes);
        STORE_RELAXED(backlog->n, backlog->n - 1);
        STORE_RELAXED(backlog->excess_bytes,
                      backlog->excess_bytes - MIN(bytes, backlog->excess_bytes));
        pthread_mutex_unlock(&backlog->lock);
    }
    pthread_mutex_unlock(&b->lock);
    mem_free(MEM_BUFFER, m);
    return bytes;
}

bool backlog_flush(struct broker *b)
{
    size_t left = LOAD_RELAXED(b->backlog.bytes), bytes = 0;
    const uint64_t until_ns = left > 0 ? clock_monotonic_ns() + timeout_ns() : 0;

    for (; left > 0 && (bytes = deliver_oldest(b)) != 0 && bytes < left; left -= bytes)
        if (clock_monotonic_ns() >= until_ns) return false;
    return true;
}

static void deliver_slice(struct loop *loop, void *arg);

/* backlog_wake() wakes all I/O threads, because any of them may be running a slow command. The
 * caller holds the backlog's lock. */
static void backlog_wake(struct broker *b)
{
    struct backlog *backlog = &b->backlog;

    if (backlog->first == NULL || backlog->server == NULL) return;
    for (uint32_t i = 0; i < LOAD_RELAXED(backlog->server->n_loops); i++)
        if (!backlog->is_posted[i])
            backlog->is_posted[i] = loop_post(backlog->server->loops[i], deliver_slice, b) == 0;
}

/* deliver_slice() keeps its thread until it has made up for the growth of a large backlog, but for
 * one timeout at most. After that the backlog stays larger, and other clients get their turn. */
static void deliver_slice(struct loop *loop, void *arg)
{
    struct broker *b = arg;
    const uint64_t start_ns = clock_monotonic_ns();

    while (deliver_oldest(b) != 0 &&
           clock_monotonic_ns() - start_ns <
               (LOAD_RELAXED(b->backlog.excess_bytes) > 0 ? timeout_ns() : SLICE_NS))
        continue;
    pthread_mutex_lock(&b->backlog.lock);
    if (clock_monotonic_ns() - start_ns >= timeout_ns()) STORE_RELAXED(b->backlog.excess_bytes, 0);
    b->backlog.is_posted[loop->index] = false;
    backlog_wake(b);
    pthread_mutex_unlock(&b->backlog.lock);
}

/* ---- publishing ------------------------------------------------------------------------------ */

static void backlog_add(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                        struct loom_slice text)
{
    struct backlog *backlog = &b->backlog;
    struct late_message *m = LOAD_RELAXED(backlog->bytes) < BACKLOG_BYTES_MAX
                                 ? mem_alloc(MEM_BUFFER, sizeof *m + channel.len + text.len)
                                 : NULL;

    if (m == NULL) {
        __atomic_fetch_add(&b->n_dropped, 1, __ATOMIC_RELAXED);
        LOG_WARN("pubsub", "message dropped: too many wait for slow patterns or many subscribers. "
                           "Publish less at once, or use fewer patterns");
        return;
    }
    *m = (struct late_message){NULL, clock_monotonic_ns(), kind, channel.len, text.len};
    memcpy(mempcpy(m->bytes, channel.data, channel.len), text.data, text.len);
    pthread_mutex_lock(&backlog->lock);
    STORE_RELAXED(backlog->n, backlog->n + 1);
    if (backlog->first == NULL) __atomic_store_n(&backlog->first, m, __ATOMIC_RELEASE);
    else backlog->last->next = m;
    backlog->last = m;
    STORE_RELAXED(backlog->bytes, backlog->bytes + late_bytes(m));
    if (backlog->bytes > LARGE_BYTES)
        STORE_RELAXED(backlog->excess_bytes, backlog->excess_bytes + late_bytes(m));
    backlog_wake(b);
    pthread_mutex_unlock(&backlog->lock);
}

void backlog_publish(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                     struct loom_slice text)
{
    bool is_delivered = false;

    if (LOAD_RELAXED(b->backlog.server) == NULL) {
        broker_publish(b, NULL, kind, channel, text);
        return;
    }
    if (LOAD_RELAXED(b->backlog.bytes) == 0 && backlog_try_lock(b)) {
        is_delivered = deliver_now(b, kind, channel, text);
        pthread_mutex_unlock(&b->lock);
    }
    if (!is_delivered) backlog_add(b, kind, channel, text);
}

void backlog_set_server(struct broker *b, struct server *server)
{
    pthread_mutex_lock(&b->backlog.lock);
    STORE_RELAXED(b->backlog.server, server);
    pthread_mutex_unlock(&b->backlog.lock);
}

void backlog_tick(struct broker *b)
{
    pthread_mutex_lock(&b->backlog.lock);
    backlog_wake(b);
    pthread_mutex_unlock(&b->backlog.lock);
}

void backlog_free(struct broker *b)
{
    for (struct late_message *m; (m = b->backlog.first) != NULL; mem_free(MEM_BUFFER, m))
        b->backlog.first = m->next;
}
