/* This file implements proxies, which hold the queue positions of blocked clients of other nodes
 * (see waiter.h). */
#include "core/base/mem.h"
#include "core/store/store_private.h"
#include "core/store/waiter.h"

struct proxy {
    struct waiter waiter; /* This member must be first. */
    LIST_ENTRY(proxy) of_partition;
};

void proxies_set_grace(struct store *store, uint32_t ms)
{
    STORE_RELAXED(store->proxy_grace_ms, ms);
}

static struct waiter *find_wait_id(const struct store_key *key, uint64_t wait_id)
{
    const struct watch *watch = watch_find(key);

    return watch != NULL ? waiter_find(watch, wait_id) : NULL;
}

static struct proxy *proxy_new(const struct store_key *key)
{
    struct partition *p = key->partition;
    bool under_limit = p->waiting.n_proxies < PROXIES_MAX / store_n_partitions(p->store);
    struct proxy *proxy = under_limit ? mem_zalloc(MEM_CONN, sizeof *proxy) : NULL;

    if (proxy == NULL || (proxy->waiter.watch = partition_watch(key)) == NULL) {
        mem_free(MEM_CONN, proxy);
        return NULL;
    }
    proxy->waiter.partition = p;
    LIST_INSERT_HEAD(&p->waiting.proxies, proxy, of_partition);
    METRIC_ADD(p->waiting.n_proxies, 1);
    return proxy;
}

void proxy_free(struct waiter *waiter)
{
    struct proxy *proxy = (struct proxy *)(void *)waiter;

    waiter_dequeue(waiter);
    LIST_REMOVE(proxy, of_partition);
    METRIC_ADD(waiter->partition->waiting.n_proxies, UINT32_MAX);
    partition_unwatch(waiter->partition, waiter->watch);
    mem_free(MEM_CONN, proxy);
}

void proxy_add(const struct waiter *like, const struct store_key *key, uint64_t timeout_ms)
{
    struct waiter *w = find_wait_id(key, like->wait_id);
    struct proxy *proxy = w == NULL ? proxy_new(key) : NULL;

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
    w->type = like->type;
    w->queue_id = like->queue_id;
    w->wait_id = like->wait_id;
    w->on_removal = like->on_removal;
    w->has_position = true;
    w->until_ms =
        key->partition->now_ms + timeout_ms + LOAD_RELAXED(key->partition->store->proxy_grace_ms);
    waiter_enqueue(w);
}

void proxy_clear_signal(const struct store_key *key, uint64_t wait_id)
{
    struct waiter *w = find_wait_id(key, wait_id);

    if (w != NULL && w->wake == NULL) waiter_clear_signal(w);
}

void proxy_remove(const struct store_key *key, uint64_t wait_id)
{
    struct waiter *w = find_wait_id(key, wait_id);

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
