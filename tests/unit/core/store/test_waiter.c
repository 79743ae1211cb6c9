/* This file tests the queues of blocked clients, with proxies and priority. In these tests, any write to a key wakes
 * its waiters. */
#include <criterion/criterion.h>

#include "core/base/clock.h"
#include "core/store/waiter.h"
#include "tests/kit/store_kit.h"

#define NOW_MS 1000000
#define GRACE_MS 1000
#define TICKET(node, n) ((uint64_t)(node) << 32 | 2 * (n))

static struct store *store;
static struct store_key key;

static void open_locked(void)
{
    store = store_kit_open("lru", &(struct store_settings)STORE_KIT_SETTINGS, NULL);
    proxies_set_grace(store, GRACE_MS);
    store_key_make(store, slice_of("k", 1), 0, &key);
    partition_lock(key.partition, NOW_MS);
}

static void close_store(void)
{
    partition_unlock(key.partition);
    store_close(store); /* which holds that no watch is left */
}

TestSuite(waiter, .init = open_locked, .fini = close_store);

static void count_wake(struct waiter *waiter) { ++*(int *)waiter->owner; }

static struct waiter client(uint64_t ticket, int *n_wakes)
{
    return (struct waiter){.queue_id = 1, .wait_id = ticket, .on_removal = true, .wake = count_wake, .owner = n_wakes};
}

static void apply_attempt(uint64_t ticket, uint64_t timeout_ms)
{
    const struct waiter like = client(ticket, NULL);

    proxy_add(&like, &key, timeout_ms);
}

static void change(void)
{
    const struct store_put put = {.value = {"v", 1}, .old = partition_find(&key, STORE_PEEK)};

    cr_assert_eq(partition_put(&key, &put, NULL), 0);
}

static void tick(uint64_t now_ms)
{
    partition_unlock(key.partition);
    store_tick(store, key.partition->index, now_ms, 0);
    partition_lock(key.partition, now_ms);
}

Test(waiter, a_client_takes_the_place_of_its_proxy)
{
    int n = 0;
    struct waiter w = client(TICKET(1, 1), &n);

    apply_attempt(TICKET(2, 1), 0);
    apply_attempt(w.wait_id, 0);
    apply_attempt(TICKET(3, 1), 0);
    cr_assert_eq(waiter_add(&w, &key), 0);
    change();
    cr_assert(n == 0 && waiter_is_behind(&w) && waiter_priority_find(&key, false) != NULL);
    proxy_clear_signal(&key, TICKET(2, 1));
    cr_assert(n == 0 && waiter_priority_find(&key, false) == NULL);
    proxy_remove(&key, TICKET(2, 1));
    cr_assert_eq(n, 1);
    waiter_remove(&w);
}

Test(waiter, one_whose_answer_came_early_moves_to_its_place)
{
    int n = 0;
    struct waiter w = client(TICKET(1, 1), &n);

    cr_assert_eq(waiter_add(&w, &key), 0);
    apply_attempt(TICKET(2, 1), 0);
    apply_attempt(w.wait_id, 0);
    n = 0;
    change();
    cr_assert(n == 0 && waiter_is_behind(&w));
    waiter_remove(&w);
}

Test(waiter, a_node_that_misses_its_turn_loses_its_places)
{
    int n = 0;
    struct waiter w = client(0, &n);

    for (int i = 1; i <= 3; i++) apply_attempt(TICKET(2, i), 0);
    apply_attempt(TICKET(3, 1), 10);
    cr_assert_eq(waiter_add(&w, &key), 0);
    tick(NOW_MS + 10 + GRACE_MS);
    cr_assert_eq(key.partition->waiting.n_proxies, 3, "one has timed out");
    change();
    tick(NOW_MS + 5000);
    tick(NOW_MS + 5000 + GRACE_MS - 1);
    cr_assert_eq(n, 0);
    tick(NOW_MS + 5000 + GRACE_MS);
    cr_assert(n > 0 && key.partition->waiting.n_proxies == 0);
    waiter_remove(&w);
}

Test(waiter, a_turn_holds_others_up_for_a_while)
{
    int n = 0, n_steps = 0;
    struct waiter w = client(0, &n), other = client(0, &n_steps);

    cr_assert_null(waiter_priority_announce(&key));
    cr_assert_eq(waiter_add(&w, &key), 0);
    waiter_clear_signal(&w);
    struct watch *watch = waiter_priority_announce(&key);

    cr_assert(waiter_priority_find(&key, false) == NULL && waiter_priority_find(&key, true) == watch);
    cr_assert_eq(waiter_priority_yield(&other, key.partition, watch, 50), 50);
    change();
    waiter_priority_arrived(key.partition, watch);
    cr_assert_eq(n_steps, 0);
    waiter_priority_leave(&other);
    tick(NOW_MS + 50);
    cr_assert_eq(waiter_priority_yield(&other, key.partition, watch, 50), 0);
    waiter_clear_signal(&w);
    change();
    cr_assert_eq(waiter_priority_yield(&other, key.partition, watch, 50), 50, "after a pause it is a new one");
    waiter_remove(&w);
    cr_assert_eq(n_steps, 1);
    waiter_priority_leave(&other);
    cr_assert_eq(key.partition->waiting.n_prioritized, 0);
}

Test(waiter, a_client_waits_once_for_a_repeated_key)
{
    for (uint64_t ticket = 0; ticket <= TICKET(1, 1); ticket += TICKET(1, 1)) {
        int n = 0;
        struct waiter w = client(ticket, &n), again = w;

        cr_assert(waiter_add(&w, &key) == 0 && waiter_add(&again, &key) == 0);
        cr_assert(w.watch != NULL && again.watch == NULL);
        waiter_remove(&w);
    }
}

static void assert_quick_since(uint64_t start_ns)
{
    cr_assert_lt(clock_thread_ns() - start_ns, (getenv("LOOM_EMULATED") != NULL ? 8 : 1) * UINT64_C(1000000000));
}

/* A search through the queue would take 10^9 steps. */
Test(waiter, leaving_does_not_search_the_queue)
{
    for (int i = 1; i <= 2000; i++) apply_attempt(TICKET(2, i), 0);
    uint64_t start_ns = clock_thread_ns();

    for (int i = 0; i < 500000; i++) proxy_remove(&key, TICKET(2, 1000));
    assert_quick_since(start_ns);
    cr_assert_eq(key.partition->waiting.n_proxies, 1999);
}

/* Walking the queues for each write would take 10^9 steps. Every other waiter cannot be served by a string. */
Test(waiter, repeated_writes_do_not_walk_the_queues)
{
    static struct waiter all[10000];
    static int n_wakes[10000];

    for (int i = 0; i < 10000; i++) {
        all[i] = (struct waiter){.on_removal = i % 2, .wake = count_wake, .owner = &n_wakes[i]};
        cr_assert_eq(waiter_add(&all[i], &key), 0);
        n_wakes[i] = 0;
    }
    uint64_t start_ns = clock_thread_ns();

    for (int i = 0; i < 100000; i++) change();
    assert_quick_since(start_ns);
    cr_assert(n_wakes[0] == 0 && n_wakes[1] == 1);
    waiter_listen(&all[1]);
    change();
    cr_assert(n_wakes[0] == 0 && n_wakes[1] == 2);
    for (int i = 0; i < 10000; i++) waiter_remove(&all[i]);
}
