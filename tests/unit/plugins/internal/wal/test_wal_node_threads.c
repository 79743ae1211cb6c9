/* This file tests several submit queues on separate threads, with concurrent snapshots and setting changes. No write
 * may be lost, and a restart must recover the same data. It is also meant for ThreadSanitizer. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "core/base/random.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

TestSuite(wal_node_threads, .timeout = 250);

#define THREADS 3
#define ROUNDS 250
#define BURST 40

static struct wal_node_kit kit;
static uint32_t over; /* atomic: threads that have finished */

struct client_thread {
    pthread_t thread;
    uint32_t queue;
    struct random random;
    uint64_t n_counted; /* INCRs that were answered */
};

static unsigned roll(struct client_thread *w, unsigned n) { return (unsigned)random_below(&w->random, n); }

static void send_transaction(struct client_thread *w)
{
    if (roll(w, 2)) wal_node_kit_sendf(&kit, w->queue, "WATCH k:%u", roll(w, 100));
    wal_node_kit_send(&kit, w->queue, "MULTI");
    wal_node_kit_sendf(&kit, w->queue, "APPEND k:%u x", roll(w, 100));
    wal_node_kit_sendf(&kit, w->queue, "SET k:%u %u", roll(w, 100), roll(w, 1000));
    wal_node_kit_send(&kit, w->queue, "EXEC");
}

static void send_one(struct client_thread *w)
{
    unsigned a = roll(w, 300), b = roll(w, 300);

    switch (roll(w, 12)) {
    case 0: wal_node_kit_sendf(&kit, w->queue, "MSET k:%u %u k:%u %u k:%u x", a, b, b, a, roll(w, 300)); break;
    case 1: wal_node_kit_sendf(&kit, w->queue, "COPY k:%u k:%u REPLACE", a, b); break;
    case 2: wal_node_kit_sendf(&kit, w->queue, "SET k:%u %0500u PX %u", a, b, 1 + roll(w, 50)); break;
    case 3: wal_node_kit_sendf(&kit, w->queue, "GET k:%u", a); break;
    case 4: wal_node_kit_sendf(&kit, w->queue, "DEL k:%u k:%u", a, b); break;
    case 5:
        if (roll(w, 8) == 0) send_transaction(w);
        break;
    case 6:
        if (roll(w, 200) == 0) wal_node_kit_sendf(&kit, w->queue, "SWAPDB 1 %u", 2 + roll(w, 2));
        break;
    default:
        wal_node_kit_send(&kit, w->queue, "INCR counter");
        w->n_counted++;
        break;
    }
}

static void *work(void *arg)
{
    struct client_thread *w = arg;

    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < BURST; i++) send_one(w);
        wal_node_kit_turn(&kit, w->queue);
        if (roll(w, 4) == 0) wal_node_kit_tick(&kit, w->queue);
        if (roll(w, 3) == 0) wal_node_kit_run(&kit, w->queue);
        const char *output = wal_node_kit_wait(&kit, w->queue);

        if (output == NULL || strstr(output, "-MISCONF") || strstr(output, "-OOM")) {
            fprintf(stderr, "lane %u: %s\n", w->queue, output != NULL ? output : kit.fatal.text);
            abort();
        }
    }
    __atomic_add_fetch(&over, 1, __ATOMIC_RELEASE);
    /* Others may wait for what is ours to apply: nothing is, but they may wake us. */
    return NULL;
}

/* The control thread's part. */
static void control(bool switch_sync)
{
    struct wal_node_status status;
    struct wal_node_group_status group;
    static const enum wal_sync ways[] = {WAL_SYNC_INTERVAL, WAL_SYNC_NEVER, WAL_SYNC_ALWAYS};

    for (unsigned i = 0; __atomic_load_n(&over, __ATOMIC_ACQUIRE) < THREADS; i++) {
        struct error error;

        if (i % 10 == 0) wal_node_snapshot_start(kit.wal_node, &error);
        if (i % 3 == 0) wal_node_snapshot_wait(kit.wal_node, 20, &error);
        if (switch_sync && i % 4 == 0) wal_node_set_sync(kit.wal_node, ways[i / 4 % 3], 2);
        wal_node_status(kit.wal_node, &status);
        wal_node_group_status(kit.wal_node, i % kit.setup.n_groups, &group);
        if (i % 7 == 0) wal_node_flush(kit.wal_node, 10000, &error);
        nanosleep(&(struct timespec){.tv_nsec = 2000000}, NULL);
    }
}

static void live(struct wal_node_kit_setup setup, bool switch_sync)
{
    struct client_thread workers[THREADS] = {0};
    uint64_t n = 0;
    char text[64];

    setup.n_queues = THREADS;
    setup.segment_bytes = 1u << 20;
    wal_node_kit_init(&kit, &setup);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    over = 0;
    for (uint32_t i = 0; i < THREADS; i++) {
        workers[i].queue = i;
        random_seed(&workers[i].random, i + 1);
        cr_assert_eq(pthread_create(&workers[i].thread, NULL, work, &workers[i]), 0);
    }
    control(switch_sync);
    for (uint32_t i = 0; i < THREADS; i++) {
        pthread_join(workers[i].thread, NULL);
        n += workers[i].n_counted;
    }
    cr_assert_eq(kit.n_fatal, 0, "%s", kit.fatal.text);
    snprintf(text, sizeof text, "%lu", n);
    if (setup.max_memory == 0) {
        const char *output = wal_node_kit_say(&kit, 0, "GET counter");

        cr_assert(strstr(output, text) != NULL, "%s, not %s", output, text);
    }
    wal_node_snapshot_wait(kit.wal_node, WAL_NODE_KIT_DEADLINE_MS, &kit.error);
    cr_assert(wal_node_kit_verify(&kit));
    uint64_t digest = wal_node_kit_digest(&kit, UINT32_MAX);

    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest);
    wal_node_kit_free(&kit);
}

Test(wal_node_threads, always) { live((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS}, false); }
Test(wal_node_threads, always_in_one_group)
{
    live((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = 1}, false);
}
Test(wal_node_threads, interval_with_a_limit)
{
    live((struct wal_node_kit_setup){.sync = WAL_SYNC_INTERVAL, .n_groups = 4, .max_memory = 100u << 10}, false);
}
Test(wal_node_threads, sync_is_switched) { live((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS}, true); }

/* A submit queue is closed while others go on and the log still has entries of its. */
Test(wal_node_threads, a_queue_goes_before_the_others)
{
    for (int i = 0; i < 30; i++) {
        wal_node_kit_init(&kit, &(struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
        for (int k = 0; k < 50; k++) wal_node_kit_sendf(&kit, 0, "MSET k:%d 1 l:%d 1 m:%d 1", k, k, k);
        disk_sim_hold(kit.sim, i % 2 == 0);
        wal_node_kit_turn(&kit, 0);
        wal_node_kit_send(&kit, 1, "SET a 1");
        wal_node_kit_turn(&kit, 1);
        if (i % 3 == 0) wal_node_kit_queue_mute(&kit, 0);
        wal_node_kit_queue_close(&kit, 0);
        disk_sim_hold(kit.sim, false);
        cr_assert_str_eq(wal_node_kit_wait(&kit, 1), "+OK\r\n");
        cr_assert_str_eq(wal_node_kit_say(&kit, 1, "FLUSHALL"), "+OK\r\n");
        wal_node_kit_stop(&kit);
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
        cr_assert_eq(wal_node_kit_items(&kit), 0);
        wal_node_kit_free(&kit);
    }
}

/* ---- stopping ------------------------------------------------------------------------------------- */

static void *look(void *arg)
{
    (void)arg;
    while (!LOAD_RELAXED(over)) {
        snapshotter_idle(kit.wal_node);
        wal_node_snapshot_unpin(kit.wal_node, 1);
    }
    return NULL;
}

/* The peers' thread asks for snapshots until it ends, and that is after they have. */
Test(wal_node_threads, snapshots_end_while_somebody_asks)
{
    pthread_t asker;

    for (int i = 0; i < 20; i++) {
        wal_node_kit_init(&kit, &(struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
        STORE_RELAXED(over, 0);
        pthread_create(&asker, NULL, look, NULL);
        wal_node_stop(kit.wal_node);
        STORE_RELAXED(over, 1);
        pthread_join(asker, NULL);
        wal_node_kit_free(&kit);
    }
}
