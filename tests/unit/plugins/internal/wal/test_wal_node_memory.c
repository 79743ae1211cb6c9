/* This file fails each allocation of a WAL node once. The node must not crash or lose acknowledged writes. The
 * sanitizers detect leaks. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

TestSuite(wal_node_memory, .timeout = 290);

static struct wal_node_kit kit;

/* Each is of keys of its own, so that one that failed changes nothing for the others. */
static const char *const lines[] = {
    "SET a:%d 1", "MSET b:%d 2 c:%d 2 d:%d 2", "SET e:%d %03000d", "RENAME a:%d f:%d", "SET g:%d 4 PX 100000",
};
#define N_LINES (sizeof lines / sizeof lines[0])
#define N_ROUNDS 3

static char *line_of(size_t i, int round, char *capacity)
{
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
    sprintf(capacity, lines[i], round, round, round);
#pragma GCC diagnostic pop
    return capacity;
}

/* A reply that says no, whatever the reason. */
static bool refused(const char *output) { return output == NULL || output[0] == '-' || output[0] == '\0'; }

struct acknowledged {
    bool line[N_ROUNDS][N_LINES];
    bool exec[N_ROUNDS];
};

static bool say(const char *line)
{
    if (__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE) > 0) return false;
    return !refused(wal_node_kit_say(&kit, 0, line));
}

static void run(struct acknowledged *ret)
{
    char capacity[4000];

    for (int round = 0; round < N_ROUNDS; round++) {
        for (size_t i = 0; i < N_LINES; i++) ret->line[round][i] = say(line_of(i, round, capacity));
        if (round == 1) wal_node_kit_snapshot(&kit);
        snprintf(capacity, sizeof capacity, "SET h:%d 1", round);
        if (!say("MULTI")) continue;
        bool queued = say(capacity);

        snprintf(capacity, sizeof capacity, "SET i:%d 1", round);
        queued = say(capacity) && queued;
        bool exec = say("EXEC");

        ret->exec[round] = queued && exec && !strcmp(kit.queues[0].output, "*2\r\n+OK\r\n+OK\r\n");
        if (__atomic_load_n(&kit.n_fatal, __ATOMIC_ACQUIRE) == 0) wal_node_kit_tick(&kit, 0);
        if (kit.queues[0].session.transaction != NULL) say("DISCARD");
    }
}

static bool there(const char *name, int round)
{
    const char *output = wal_node_kit_sayf(&kit, 0, "EXISTS %s:%d", name, round);

    return output != NULL && !strcmp(output, ":1\r\n");
}

static void check(const struct acknowledged *a, uint64_t k, const char *when)
{
    for (int round = 0; round < N_ROUNDS; round++) {
        const bool *line = a->line[round];

        if (line[0]) cr_assert(there("a", round) || there("f", round), "k %lu, %s", k, when);
        if (line[1]) cr_assert(there("b", round) && there("c", round) && there("d", round), "k %lu, %s", k, when);
        if (line[2]) cr_assert(there("e", round), "k %lu, %s", k, when);
        if (line[3]) cr_assert(there("f", round) && !there("a", round), "k %lu, %s", k, when);
        if (line[4]) cr_assert(there("g", round), "k %lu, %s", k, when);
        if (a->exec[round]) cr_assert(there("h", round) && there("i", round), "k %lu, %s", k, when);
    }
}

static bool one_life(enum wal_sync sync, uint64_t k)
{
    struct acknowledged acknowledged = {0};
    bool reached;

    wal_node_kit_init(
        &kit, &(struct wal_node_kit_setup){.sync = sync, .n_groups = 4, .n_partitions = 4, .segment_bytes = 16u << 10});
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    mem_fail_at(k);
    run(&acknowledged);
    reached = mem_count() >= k;
    wal_node_kit_stop(&kit);
    mem_fail_at(0);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "k %lu: %s", k, kit.error.text);
    check(&acknowledged, k, "after a failure before");
    /* The same while it recovers: it starts, or says why not; and then it starts. */
    wal_node_kit_stop(&kit);
    kit.fail_at = k;
    int rc = wal_node_kit_start(&kit);

    kit.fail_at = 0;
    reached = mem_count() >= k || reached;
    mem_fail_at(0);
    if (rc == 0) check(&acknowledged, k, "after a failure while recovering");
    else cr_assert_gt(strlen(kit.error.text), 5, "k %lu: %d %s", k, rc, kit.error.text);
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "k %lu: %s", k, kit.error.text);
    check(&acknowledged, k, "after it");
    wal_node_kit_free(&kit);
    return reached;
}

static void lives(enum wal_sync sync)
{
    uint64_t k = 1;

    while (one_life(sync, k)) k++;
    cr_assert_gt(k, 80, "%lu allocations are few", k);
}

Test(wal_node_memory, every_allocation_always) { lives(WAL_SYNC_ALWAYS); }
Test(wal_node_memory, SLOW_every_allocation_interval) { lives(WAL_SYNC_INTERVAL); }

Test(wal_node_memory, many_groups_share_the_log_cache)
{
    cr_expect(headroom_log_cache(48 << 20, 1) == 32 << 20 && headroom_log_cache(48 << 20, 16) == 32 << 20);
    cr_expect(headroom_log_cache(512 << 20, 16) == 64 << 20 && headroom_log_cache(0, 16) == 128 << 20);
}
