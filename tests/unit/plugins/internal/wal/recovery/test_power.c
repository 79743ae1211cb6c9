/* This file simulates a power loss at every modifying disk call and fails each allocation once. All acknowledged writes
 * must survive, and the recovered data must match the state after some command. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

TestSuite(power, .timeout = 290);

static struct wal_node_kit kit;

/* One after the other, each in a turn of its own: so the log is in their order, over all groups, and the
 * state after a crash is that after one of them.  Values differ, so that no state comes twice. */
static const char *const lines[] = {
    "SET a 1",
    "MSET a 2 b 2 c 2 d 2",
    "APPEND a 3",
    "RENAME a e",
    "SET f 4 PX 100000",
    "INCR n",
    "DEL b c",
    "SET big %b5",
    "SWAPDB 0 1",
    "MSET b 6 c 6 a 6",
    "INCR n",
    "COPY a g",
    "SNAPSHOT",
    "SET a 7",
    "RENAME g h",
    "MSETNX x 1 y 1 z 1",
    "SET big %b8",
    "APPEND big 9",
    "PEXPIRE a 90000",
    "DEL x y nothing",
    "INCR n",
    "SET a 10 KEEPTTL",
    "MSET z 11 a 11 q 11",
    "SNAPSHOT",
    "INCR n",
    "FLUSHALL",
    "SET a 12",
    "MSET a 13 b 13 c 13 d 13",
    "INCR n",
    "RENAME a e",
    "SNAPSHOT",
    "SET last 14",
    "SET big %b15",
    "INCR n",
};
#define N_LINES (sizeof lines / sizeof lines[0])

/* state[i]: after i commands. */
static uint64_t state[N_LINES + 1];

static const char *line_of(size_t i, char *capacity)
{
    const char *big = strstr(lines[i], "%b");

    if (big == NULL) return lines[i];
    size_t n = (size_t)sprintf(capacity, "%.*s", (int)(big - lines[i]), lines[i]);

    for (unsigned k = 0; k < 9000; k++) capacity[n++] = (char)('a' + (k * k * 7 + k * 13 + (unsigned)i * 31) % 26);
    capacity[n] = '\0';
    return capacity;
}

static void open_kit(enum wal_sync sync, uint32_t n_groups)
{
    wal_node_kit_init(&kit, &(struct wal_node_kit_setup){
                                .sync = sync, .n_groups = n_groups, .n_partitions = 16, .segment_bytes = 16u << 10});
    kit.settings.interval_ms = 1;
}

/* run - from the first command on, as long as the node lives.  record: note each state.  Returns how
 * many were acknowledged. */
static size_t run(size_t from, bool record)
{
    char capacity[10000];

    for (size_t i = from; i < N_LINES; i++) {
        if (strcmp(lines[i], "SNAPSHOT") == 0) {
            wal_node_kit_snapshot(&kit);
        } else {
            const char *output = wal_node_kit_say(&kit, 0, line_of(i, capacity));

            if (output == NULL) return i;
            /* After a crash in between others than in order; never an error. */
            cr_assert(output[0] != '-' || strstr(output, "ERR no such key") || strstr(output, "-MISCONF") ||
                          strstr(output, "no memory") || strstr(output, "out of memory"),
                      "%s: %s", lines[i], output);
            if (strstr(output, "-MISCONF") || strstr(output, "no memory") || strstr(output, "out of memory")) return i;
        }
        if (record) state[i + 1] = wal_node_kit_digest(&kit, UINT32_MAX);
    }
    return N_LINES;
}

/* n_good - how many of those in progress were answered, and not because the node has failed.  said: NULL,
 * or all replies, each of one line. */
static size_t n_good(const char *output)
{
    size_t n = 0;

    if (output == NULL) {
        for (; n < wal_node_kit_answered(&kit, 0); n++) {
            const struct request *request = kit.queues[0].sent[n].request;

            if (request == NULL || request->long_reply != NULL ||
                (request->inline_reply[0] == '-' && memcmp(request->inline_reply, "-ERR", 4)))
                break;
        }
        return n;
    }
    for (; *output != '\0' && (*output != '-' || !strncmp(output, "-ERR", 4)); n++) output = strstr(output, "\r\n") + 2;
    return n;
}

/* run_many - the same, several in progress at a time. */
static size_t run_many(size_t from)
{
    char capacity[10000];

    for (size_t i = from; i < N_LINES;) {
        size_t n = 0;

        for (; n < 7 && i + n < N_LINES && strcmp(lines[i + n], "SNAPSHOT") != 0; n++) {
            wal_node_kit_send(&kit, 0, line_of(i + n, capacity));
            wal_node_kit_turn(&kit, 0);
        }
        bool snapshot = i + n < N_LINES && strcmp(lines[i + n], "SNAPSHOT") == 0;

        /* It begins while they are in progress. */
        if (snapshot) wal_node_snapshot_start(kit.wal_node, &kit.error);
        size_t good = n_good(wal_node_kit_wait(&kit, 0));

        if (good < n) return i + good;
        if (snapshot) wal_node_snapshot_wait(kit.wal_node, WAL_NODE_KIT_DEADLINE_MS, &kit.error);
        i += n + snapshot;
    }
    return N_LINES;
}

static void record_states(uint32_t n_groups)
{
    open_kit(WAL_SYNC_ALWAYS, n_groups);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    state[0] = wal_node_kit_digest(&kit, UINT32_MAX);
    cr_assert_eq(run(0, true), N_LINES);
    wal_node_kit_free(&kit);
}

/* found - the newest command whose state this is; SIZE_MAX: of none. */
static size_t found(uint64_t digest)
{
    for (size_t i = N_LINES + 1; i-- > 0;)
        if (state[i] == digest) return i;
    return SIZE_MAX;
}

static size_t first_found(uint64_t digest)
{
    size_t i = 0;

    while (state[i] != digest) i++;
    return i;
}

/* check - after a recovery: at least so many commands, at most those in progress more than were answered. */
static size_t check(bool many, size_t acknowledged, size_t at_least, uint64_t k, uint64_t seed)
{
    size_t at = found(wal_node_kit_digest(&kit, UINT32_MAX));

    cr_assert_neq(at, SIZE_MAX, "k %lu, seed %lu: %zu answered, and this is the state after none of them", k, seed,
                  acknowledged);
    cr_assert_geq(at, at_least, "k %lu, seed %lu: %zu answered, %zu are there", k, seed, acknowledged, at);
    cr_assert_leq(first_found(state[at]), acknowledged + (many ? 7 : 1), "k %lu, seed %lu", k, seed);
    cr_assert(wal_node_kit_verify(&kit), "k %lu, seed %lu", k, seed);
    return at;
}

/* Two cuts, the second one perhaps during the recovery from the first.  false: k is behind the end. */
static bool one_life(enum wal_sync sync, uint32_t n_groups, bool many, uint64_t k, uint64_t seed)
{
    uint64_t second = k % 3 == 0 ? 100000 : 1 + k * 7 % 90;
    size_t acknowledged = 0;
    bool was_cut = false;

    open_kit(sync, n_groups);
    for (int life = 0; life < 3; life++) {
        disk_sim_cut(kit.sim, life == 0 ? k : life == 1 ? second : 0);
        int rc = wal_node_kit_start(&kit);

        if (rc == 0) {
            if (life > 0) acknowledged = check(many, acknowledged, sync == WAL_SYNC_ALWAYS ? acknowledged : 0, k, seed);
            acknowledged = many ? run_many(acknowledged) : run(acknowledged, false);
        } else {
            cr_assert(disk_sim_dark(kit.sim), "k %lu, seed %lu, life %d: %s", k, seed, life, kit.error.text);
        }
        wal_node_kit_stop(&kit);
        was_cut |= disk_sim_dark(kit.sim);
        if (disk_sim_dark(kit.sim)) disk_sim_reboot(kit.sim, seed * 31 + (uint64_t)life);
    }
    /* The last life was whole. */
    cr_assert_eq(wal_node_kit_start(&kit), 0, "k %lu, seed %lu: %s", k, seed, kit.error.text);
    cr_assert_eq(acknowledged, N_LINES);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), state[N_LINES], "k %lu, seed %lu", k, seed);
    wal_node_kit_free(&kit);
    return was_cut;
}

static void lives(enum wal_sync sync, uint32_t n_groups, bool many, uint64_t step)
{
    uint64_t k = 1;

    record_states(n_groups);
    while (one_life(sync, n_groups, many, k, k)) k += step;
    cr_assert_gt(k, 100, "%lu calls are few", k);
}

Test(power, SLOW_at_every_call_always) { lives(WAL_SYNC_ALWAYS, 16, false, 1); }
Test(power, LONG_at_every_call_always_4_groups) { lives(WAL_SYNC_ALWAYS, 4, false, 2); }
Test(power, LONG_at_every_call_always_many_in_progress) { lives(WAL_SYNC_ALWAYS, 16, true, 1); }
Test(power, SLOW_at_many_calls_interval) { lives(WAL_SYNC_INTERVAL, 16, false, 3); }
Test(power, LONG_at_many_calls_interval_many_in_progress) { lives(WAL_SYNC_INTERVAL, 16, true, 3); }
Test(power, SLOW_at_many_calls_never) { lives(WAL_SYNC_NEVER, 4, false, 3); }
