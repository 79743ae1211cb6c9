/* This file delivers messages later if their thread has no time for them (see backlog.h). */
#include "plugins/internal/pubsub/backlog.h"

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "core/base/mutex.h"
#include "core/command/unit.h"
#include "plugins/internal/pubsub/patterns.h"

#define SUBSCRIBER_NS 64u /* Writing a message to one outbox takes about this long. */
/* A cheap message takes about as long as its thread has needed to create it. The message of an
 * overdue backlog may take longer, so that a subscriber with a few hundred patterns stays. */
#define CHEAP_NS 1024u
#define OVERDUE_NS 32768u
#define CHANNEL_BYTE_NS 8u
#define SLICE_NS 2000000u /* The I/O thread serves its clients again after this time. */

struct late_message {
    struct late_message *next;
    uint64_t since_ms;
    enum topic_kind kind;
    size_t channel_bytes, text_bytes;
    char bytes[];
};

/* ---- the budget of a thread --------------------------------------------------------------- */

static _Thread_local struct {
    uint64_t left_ns, at_ns;
} budget;

static uint64_t budget_left_ns(void)
{
    uint64_t now_ns = clock_monotonic_ns();

    budget.left_ns += (now_ns - budget.at_ns) / 2;
    if (budget.left_ns > PATTERNS_COST_MAX_NS) budget.left_ns = PATTERNS_COST_MAX_NS;
    budget.at_ns = now_ns;
    return budget.left_ns;
}

/* budget_pay() subtracts the time since the last budget_left_ns(). */
static void budget_pay(void)
{
    uint64_t spent_ns = clock_monotonic_ns() - budget.at_ns;

    budget.left_ns += spent_ns / 2;
    budget.left_ns -= spent_ns < budget.left_ns ? spent_ns : budget.left_ns;
    budget.at_ns += spent_ns;
}

bool backlog_try_lock(struct broker *b)
{
    if (pthread_mutex_trylock(&b->lock) == 0) return true;
    uint64_t wait_ms = budget_left_ns() / 1000000;
    const struct timespec until = deadline_after_ms(CLOCK_REALTIME, wait_ms);
    bool is_locked = wait_ms > 0 && pthread_mutex_timedlock(&b->lock, &until) == 0;

    budget_pay();
    return is_locked;
}

static bool costs_at_most(const struct broker *b, enum topic_kind kind, struct loom_slice channel,
                          uint64_t max_ns)
{
    const struct topic *topic = broker_find(b, kind, channel);
    uint64_t ns = topic != NULL ? (uint64_t)topic->n_subscriptions * SUBSCRIBER_NS : 0;

    return ns + (kind == TOPIC_CHANNEL ? patterns_cost_ns(b, channel, max_ns) : 0) <= max_ns;
}

/* deliver_now() returns false if the budget is too small. The caller holds the broker's lock. */
static bool deliver_now(struct broker *b, enum topic_kind kind, struct loom_slice channel,
                        struct loom_slice text)
{
    bool is_cheap = costs_at_most(b, kind, channel, CHEAP_NS + CHANNEL_BYTE_NS * channel.len);
    bool fits = is_cheap || costs_at_most(b, kind, channel, budget_left_ns());

    if (fits) broker_deliver(b, kind, channel, text);
    if (!is_cheap) budget_pay();
    return fits;
}

/* ---- delivering ------------------------------------------------------------------------------ */

static size_t late_bytes(const struct late_message *m)
{
    return sizeof *m + m->channel_bytes + m->text_bytes;
}

static bool is_overdue(const struct backlog *backlog, const struct late_message *m)
{
    uint64_t timeout_ms = LOAD_RELAXED(unit_limits.timeout_ms);

    return LOAD_RELAXED(backlog->bytes) > BACKLOG_BYTES_MAX / 2 ||
           (timeout_ms != 0 && clock_boot_ms() > m->since_ms + timeout_ms);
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

        if (m->kind == TOPIC_CHANNEL)
            patterns_limit(b, channel,
                           is_overdue(backlog, m) ? OVERDUE_NS + CHANNEL_BYTE_NS * channel.len
                                                  : PATTERNS_COST_MAX_NS);
        broker_deliver(b, m->kind, channel, slice_of(m->bytes + m->channel_bytes, m->text_bytes));
        bytes = late_bytes(m);
        pthread_mutex_lock(&backlog->lock);
        __atomic_store_n(&backlog->first, m->next, __ATOMIC_RELEASE);
        STORE_RELAXED(backlog->bytes, backlog->bytes - bytes);
        pthread_mutex_unlock(&backlog->lock);
    }
    pthread_mutex_unlock(&b->lock);
    mem_free(MEM_BUFFER, m);
    return bytes;
}

void backlog_flush(struct broker *b)
{
    for (size_t left = LOAD_RELAXED(b->backlog.bytes), bytes; left > 0; left -= bytes)
        if ((bytes = deliver_oldest(b)) == 0 || bytes > left) break;
}

static void deliver_slice(struct loop *loop, void *arg);

/* The caller of backlog_wake() holds the backlog's lock. */
static void backlog_wake(struct broker *b)
{
    struct backlog *backlog = &b->backlog;

    if (backlog->is_posted || backlog->first == NULL || backlog->server == NULL) return;
    backlog->is_posted = loop_post(backlog->server->loops[0], deliver_slice, b) == 0;
}

static void deliver_slice(struct loop *loop, void *arg)
{
    struct broker *b = arg;
    const uint64_t until_ns = clock_monotonic_ns() + SLICE_NS;

    (void)loop;
    while (deliver_oldest(b) != 0 && clock_monotonic_ns() < until_ns) continue;
    pthread_mutex_lock(&b->backlog.lock);
    b->backlog.is_posted = false;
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
        return;
    }
    *m = (struct late_message){NULL, clock_boot_ms(), kind, channel.len, text.len};
    memcpy(mempcpy(m->bytes, channel.data, channel.len), text.data, text.len);
    pthread_mutex_lock(&backlog->lock);
    if (backlog->first == NULL) __atomic_store_n(&backlog->first, m, __ATOMIC_RELEASE);
    else backlog->last->next = m;
    backlog->last = m;
    STORE_RELAXED(backlog->bytes, backlog->bytes + late_bytes(m));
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
