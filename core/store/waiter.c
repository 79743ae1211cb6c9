/* This file implements the queues of blocked clients (see waiter.h). The queues of a key are
 * attached to its watch (watch.c). */
#include "core/store/waiter.h"

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/store/store_private.h"
#include "core/store/types.h"

void waiters_expect(struct store *store)
{
    if (!waiters_expected(store)) STORE_RELAXED(store->had_waiters, true);
}

bool waiters_expected(const struct store *store) { return LOAD_RELAXED(store->had_waiters); }

/* ---- signaling ------------------------------------------------------------------------------- */

static void waiter_signal(struct waiter *waiter)
{
    if (!waiter->signaled) {
        waiter->signaled = true;
        waiter->overdue_ms = 0;
        waiter->watch->n_signaled++;
        METRIC_ADD(waiter->partition->waiting.n_prioritized, 1);
    }
    if (waiter->wake != NULL) waiter->wake(waiter);
}

/* waiter_priority_step() is called after the watch's count of signaled waiters or announced writes
 * was decremented. It wakes the yielding clients if no waiter is signaled. */
static void waiter_priority_step(struct partition *p, struct watch *watch)
{
    METRIC_ADD(p->waiting.n_prioritized, UINT32_MAX);
    if (watch->n_signaled > 0) return;
    if (watch->n_announced == 0) watch->priority_ends_ms = 0;
    for (struct waiter *w = watch->yielding; w != NULL; w = w->next_queue) w->wake(w);
}

void waiter_listen(struct waiter *waiter) { waiter->watch->woken_kinds = 0; }

void waiter_clear_signal(struct waiter *waiter)
{
    if (!waiter->signaled) return;
    waiter_listen(waiter);
    waiter->signaled = false;
    waiter->watch->n_signaled--;
    waiter_priority_step(waiter->partition, waiter->watch);
}

void waiters_wake(struct watch *watch, const struct loom_type *holds)
{
    uint32_t kind = watch->queues != NULL ? 1u << types_kind(holds) : 0;

    if (watch->woken_kinds & kind) return;
    watch->woken_kinds |= kind;
    for (struct waiter *first = watch->queues; first != NULL; first = first->next_queue)
        if (first->on_removal || (holds != NULL && first->type == holds)) waiter_signal(first);
}

bool waiter_is_due(const struct waiter *waiter)
{
    loom_entry *e = watch_entry(waiter->partition, waiter->watch);

    return waiter->on_removal || (e != NULL && value_type(e) == waiter->type);
}

/* ---- queues ---------------------------------------------------------------------------------- */

static struct waiter *queue_first(const struct waiter *waiter)
{
    struct waiter *first = waiter->queue_id != 0 ? waiter->watch->queues : NULL;

    while (first != NULL && (first->queue_id != waiter->queue_id || first->type != waiter->type))
        first = first->next_queue;
    return first;
}

bool waiter_is_behind(const struct waiter *waiter)
{
    const struct waiter *first = queue_first(waiter);

    return first != NULL && first->signaled && first->owner != waiter->owner;
}

static void queue_link_first(struct waiter *first, struct waiter **link, struct waiter *next_queue)
{
    waiter_listen(first);
    *link = first;
    first->queue_link = link;
    first->next_queue = next_queue;
    if (next_queue != NULL) next_queue->queue_link = &first->next_queue;
}

static void queue_insert_before(struct waiter *waiter, struct waiter *other)
{
    waiter->queue_link = NULL;
    waiter->next = other;
    waiter->previous = other->previous;
    other->previous->next = waiter;
    other->previous = waiter;
}

/* waiter_enqueue() and waiter_dequeue() add a waiter to its queue and remove it. waiter->watch must
 * be set. */
static void waiter_enqueue(struct waiter *waiter)
{
    struct watch *watch = waiter->watch;
    struct waiter *first = queue_first(waiter);

    if (first != NULL) {
        queue_insert_before(waiter, first);
    } else {
        waiter->next = waiter->previous = waiter;
        queue_link_first(waiter, &watch->queues, watch->queues);
    }
}

static void waiter_dequeue(struct waiter *waiter)
{
    struct waiter *next = waiter->next;

    next->previous = waiter->previous;
    waiter->previous->next = next;
    if (waiter->queue_link != NULL && next != waiter) {
        queue_link_first(next, waiter->queue_link, waiter->next_queue);
        if (waiter_is_due(next)) waiter_signal(next);
    } else if (waiter->queue_link != NULL) {
        *waiter->queue_link = waiter->next_queue;
        if (waiter->next_queue != NULL) waiter->next_queue->queue_link = waiter->queue_link;
    }
    /* This comes after the next waiter was signaled, so that the waiters keep their priority. */
    waiter_clear_signal(waiter);
}

/* A client is identified by its wait id, or by its owner if it has none. */
static uint64_t waiter_hash(const struct watch *watch, uint64_t wait_id, const void *owner)
{
    uint64_t id = wait_id != 0 ? wait_id : (uintptr_t)owner;

    return hash_key(&id, sizeof id, 0, watch->first_hash);
}

static struct waiter *waiter_find(const struct store_key *key, uint64_t wait_id, const void *owner)
{
    const struct watch *watch = watch_find(key);
    struct waiter *w = NULL;

    if (watch != NULL)
        w = (struct waiter *)index_chain(&key->partition->waiting.by_client,
                                         waiter_hash(watch, wait_id, owner));
    while (w && (w->watch != watch || w->wait_id != wait_id || (wait_id == 0 && w->owner != owner)))
        w = (struct waiter *)w->node.next;
    return w;
}

static int waiter_attach(struct waiter *waiter, const struct store_key *key)
{
    waiter->partition = key->partition;
    if ((waiter->watch = partition_watch(key)) == NULL) return LOOM_E_NOMEM;
    waiter->node.hash = waiter_hash(waiter->watch, waiter->wait_id, waiter->owner);
    if (index_add(&key->partition->waiting.by_client, &waiter->node) == 0) return 0;
    partition_unwatch(key->partition, waiter->watch);
    waiter->watch = NULL;
    return LOOM_E_NOMEM;
}

static void waiter_detach(struct waiter *waiter)
{
    waiter_dequeue(waiter);
    index_remove(&waiter->partition->waiting.by_client, &waiter->node);
    partition_unwatch(waiter->partition, waiter->watch);
    waiter->watch = NULL;
}

/* ---- proxies --------------------------------------------------------------------------------- */

/* This section implements proxies, which hold the queue positions of blocked clients of other nodes
 * (see waiter.h). */

struct proxy {
    struct waiter waiter; /* This member must be first. */
    LIST_ENTRY(proxy) of_partition;
};

void proxies_set_grace(struct store *store, uint32_t ms)
{
    STORE_RELAXED(store->proxy_grace_ms, ms);
}

static struct proxy *proxy_new(const struct waiter *like, const struct store_key *key)
{
    struct partition *p = key->partition;
    uint64_t n =
        (uint64_t)p->waiting.n_proxies * MIN(p->store->n_partitions, STORE_PARTITIONS_BASE);
    /* No client is charged for the names, so those of all partitions must leave as much free. */
    bool under_limit = n < PROXIES_MAX && (n == 0 || mem_is_available(n * key->key.bytes));
    struct proxy *proxy = under_limit ? mem_zalloc(MEM_CONN, sizeof *proxy) : NULL;

    if (proxy == NULL) return NULL;
    proxy->waiter = (struct waiter){.type = like->type,
                                    .queue_id = like->queue_id,
                                    .wait_id = like->wait_id,
                                    .on_removal = like->on_removal,
                                    .has_position = true};
    if (waiter_attach(&proxy->waiter, key) != 0) {
        mem_free(MEM_CONN, proxy);
        return NULL;
    }
    LIST_INSERT_HEAD(&p->waiting.proxies, proxy, of_partition);
    METRIC_ADD(p->waiting.n_proxies, 1);
    return proxy;
}

static void proxy_free(struct waiter *waiter)
{
    struct proxy *proxy = (struct proxy *)(void *)waiter;

    waiter_detach(waiter);
    LIST_REMOVE(proxy, of_partition);
    METRIC_ADD(waiter->partition->waiting.n_proxies, UINT32_MAX);
    mem_free(MEM_CONN, proxy);
}

void proxy_add(const struct waiter *like, const struct store_key *key, uint64_t timeout_ms)
{
    struct waiter *w = waiter_find(key, like->wait_id, NULL);
    struct proxy *proxy = w == NULL ? proxy_new(like, key) : NULL;

    /* The leader's reply arrived before the log entry was applied here. Requeue the waiter in log
     * order. */
    if (w != NULL && !w->has_position) {
        w->has_position = true;
        if (w->next == w) return;
        waiter_dequeue(w);
        waiter_enqueue(w);
    }
    if (proxy == NULL) return;
    if (timeout_ms == 0 || timeout_ms > PROXY_LIFE_MS) timeout_ms = PROXY_LIFE_MS;
    w = &proxy->waiter;
    w->until_ms =
        key->partition->now_ms + timeout_ms + LOAD_RELAXED(key->partition->store->proxy_grace_ms);
    waiter_enqueue(w);
}

void proxy_clear_signal(const struct store_key *key, uint64_t wait_id)
{
    struct waiter *w = waiter_find(key, wait_id, NULL);

    if (w != NULL && w->wake == NULL) waiter_clear_signal(w);
}

void proxy_remove(const struct store_key *key, uint64_t wait_id)
{
    struct waiter *w = waiter_find(key, wait_id, NULL);

    if (w != NULL && w->wake == NULL) proxy_free(w);
}

/* expire_node_proxies() expires all proxies in this queue that belong to the same node as `first`.
 * Otherwise each client of a dead node would delay the queue for another grace period. */
static void expire_node_proxies(struct waiter *first)
{
    struct waiter *w = first;

    do
        if (w->wake == NULL && w->wait_id >> 32 == first->wait_id >> 32) w->until_ms = 0;
    while ((w = w->next) != first);
}

void proxies_sweep(struct partition *p, uint64_t now_ms)
{
    struct proxy *proxy, *next;

    for (proxy = LIST_FIRST(&p->waiting.proxies); proxy != NULL; proxy = next) {
        struct waiter *w = &proxy->waiter;

        next = LIST_NEXT(proxy, of_partition);
        if (w->signaled && w->overdue_ms == 0)
            w->overdue_ms = now_ms + LOAD_RELAXED(p->store->proxy_grace_ms);
        else if (w->signaled && w->overdue_ms <= now_ms) expire_node_proxies(w);
    }
    for (proxy = LIST_FIRST(&p->waiting.proxies); proxy != NULL; proxy = next) {
        next = LIST_NEXT(proxy, of_partition);
        if (proxy->waiter.until_ms <= now_ms) proxy_free(&proxy->waiter);
    }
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
    struct waiter *proxy = waiter_find(key, waiter->wait_id, waiter->owner);

    if (proxy != NULL && proxy->owner == waiter->owner) return 0;
    if (waiter_attach(waiter, key) != 0) return LOOM_E_NOMEM;
    waiter->signaled = false;
    count_waiter(waiter, 1);
    if (proxy == NULL || proxy->wake != NULL) {
        waiter_enqueue(waiter);
        if (waiter->queue_link != NULL && waiter_is_due(waiter)) waiter_signal(waiter);
        return 0;
    }
    waiter->has_position = true;
    queue_insert_before(waiter, proxy);
    if (proxy->queue_link != NULL) queue_link_first(waiter, proxy->queue_link, proxy->next_queue);
    proxy->queue_link = NULL;
    if (proxy->signaled) waiter_signal(waiter);
    proxy_free(proxy);
    return 0;
}

void waiter_remove(struct waiter *waiter)
{
    count_waiter(waiter, -1);
    waiter_detach(waiter);
}

/* ---- the priority of blocked clients over other commands ------------------------------------- */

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
