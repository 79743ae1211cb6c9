/* This file tests recovery after restarts at random points, in every sync mode and with snapshots, and the errors that
 * prevent recovery. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/base/random.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

static struct wal_node_kit kit;

TestSuite(recover, .timeout = 200);

static void open_kit(struct wal_node_kit_setup setup)
{
    wal_node_kit_init(&kit, &setup);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
}

static void says(uint32_t queue, const char *line, const char *reply)
{
    const char *output = wal_node_kit_say(&kit, queue, line);

    cr_assert_not_null(output, "%s: %s", line, kit.fatal.text);
    cr_assert_str_eq(output, reply, "%s: %s", line, output);
}

/* ---- random ------------------------------------------------------------------------------------- */

static struct random dice;

static unsigned roll(unsigned n) { return (unsigned)random_below(&dice, n); }

static const char *value_of(char *capacity)
{
    size_t n = roll(10) == 0 ? roll(8000) : roll(60);

    for (size_t i = 0; i < n; i++) capacity[i] = (char)('a' + roll(26));
    capacity[n] = 'v';
    capacity[n + 1] = '\0';
    return capacity;
}

static void send_transaction(uint32_t queue)
{
    char value[8100];

    if (roll(2)) wal_node_kit_sendf(&kit, queue, "WATCH key:%u key:%u", roll(40), roll(40));
    if (roll(2)) wal_node_kit_sendf(&kit, queue, "GET key:%u", roll(40));
    wal_node_kit_send(&kit, queue, "MULTI");
    for (unsigned n = roll(4) + 1; n > 0; n--) {
        if (roll(3) == 0) wal_node_kit_sendf(&kit, queue, "INCR n:%u", roll(10));
        else if (roll(5) == 0) wal_node_kit_sendf(&kit, queue, "SELECT %u", roll(3));
        else if (roll(30) == 0) wal_node_kit_sendf(&kit, queue, "SWAPDB 0 %u", roll(3));
        else wal_node_kit_sendf(&kit, queue, "SET key:%u %s", roll(40), value_of(value));
    }
    wal_node_kit_send(&kit, queue, roll(10) == 0 ? "DISCARD" : "EXEC");
}

static void send_one(uint32_t queue)
{
    char a[8100], b[8100];
    unsigned k = roll(200), l = roll(200);

    switch (roll(22)) {
    case 0:
        wal_node_kit_sendf(&kit, queue, "MSET key:%u %s key:%u %s key:%u x", k, value_of(a), l, value_of(b), roll(200));
        break;
    case 1: wal_node_kit_sendf(&kit, queue, "RENAME key:%u key:%u", k, l); break;
    case 2: wal_node_kit_sendf(&kit, queue, "DEL key:%u key:%u", k, l); break;
    case 3: wal_node_kit_sendf(&kit, queue, "PEXPIRE key:%u %u", k, roll(4000)); break;
    case 4: wal_node_kit_sendf(&kit, queue, "SET key:%u %s PX %u", k, value_of(a), 1 + roll(3000)); break;
    case 5: wal_node_kit_sendf(&kit, queue, "INCR n:%u", roll(10)); break;
    case 6: wal_node_kit_sendf(&kit, queue, "APPEND key:%u %s", k, value_of(a)); break;
    case 7: wal_node_kit_sendf(&kit, queue, "COPY key:%u key:%u REPLACE", k, l); break;
    case 8: wal_node_kit_sendf(&kit, queue, "GETEX key:%u PX %u", k, 1 + roll(3000)); break;
    case 9: wal_node_kit_sendf(&kit, queue, "PERSIST key:%u", k); break;
    case 10: wal_node_kit_sendf(&kit, queue, "SETBIT bits:%u %u 1", roll(5), roll(3000)); break;
    case 11: wal_node_kit_sendf(&kit, queue, "BITOP XOR bits:%u bits:%u bits:%u", roll(5), roll(5), roll(5)); break;
    case 12: wal_node_kit_sendf(&kit, queue, "MSETNX key:%u 1 key:%u 2", k, l); break;
    case 13: wal_node_kit_sendf(&kit, queue, "SELECT %u", roll(3)); break;
    case 14: wal_node_kit_sendf(&kit, queue, "GETDEL key:%u", k); break;
    case 15: wal_node_kit_sendf(&kit, queue, "MOVE key:%u %u", k, roll(3)); break;
    case 16: send_transaction(queue); break;
    case 17:
        if (roll(30) == 0) wal_node_kit_send(&kit, queue, roll(2) ? "FLUSHALL" : "FLUSHDB");
        else if (roll(10) == 0) wal_node_kit_sendf(&kit, queue, "SWAPDB %u %u", roll(3), roll(3));
        break;
    default: wal_node_kit_sendf(&kit, queue, "SET key:%u %s", k, value_of(a)); break;
    }
}

static void work(unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        uint32_t queue = roll(kit.setup.n_queues);

        send_one(queue);
        if (roll(4) == 0) wal_node_kit_turn(&kit, queue);
        if (roll(6) == 0) wal_node_kit_run(&kit, roll(kit.setup.n_queues));
        if (roll(20) == 0) wal_node_kit_tick(&kit, queue);
        if (roll(10) == 0) kit.now_ms += roll(200);
        if (roll(150) == 0) wal_node_snapshot_start(kit.wal_node, &kit.error);
        if (roll(40) == 0) cr_assert_not_null(wal_node_kit_wait(&kit, queue), "%s", kit.fatal.text);
    }
    for (uint32_t i = 0; i < kit.setup.n_queues; i++)
        cr_assert_not_null(wal_node_kit_wait(&kit, i), "%s", kit.fatal.text);
}

static void same_again(uint64_t seed, unsigned round)
{
    uint64_t digest = wal_node_kit_digest(&kit, UINT32_MAX), n = wal_node_kit_items(&kit);

    wal_node_snapshot_wait(kit.wal_node, WAL_NODE_KIT_DEADLINE_MS, &kit.error);
    cr_assert(wal_node_kit_verify(&kit), "seed %lu, round %u", seed, round);
    if (roll(3) == 0) wal_node_snapshot_start(kit.wal_node, &kit.error); /* and is stopped */
    wal_node_kit_stop(&kit);
    cr_assert_eq(kit.n_fatal, 0, "seed %lu, round %u: %s", seed, round, kit.fatal.text);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "seed %lu, round %u: %s", seed, round, kit.error.text);
    cr_assert_eq(wal_node_kit_items(&kit), n, "seed %lu, round %u: %lu items, not %lu", seed, round,
                 wal_node_kit_items(&kit), n);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest, "seed %lu, round %u", seed, round);
    cr_assert(wal_node_kit_verify(&kit), "seed %lu, round %u", seed, round);
}

static void lives(enum wal_sync sync, uint32_t n_groups, uint64_t max_memory)
{
    static const char *const policies[] = {"fifo", "lru", "s3fifo"};

    for (uint64_t seed = 1; seed <= 4; seed++) {
        random_seed(&dice, seed);
        open_kit((struct wal_node_kit_setup){.sync = sync,
                                             .n_groups = n_groups,
                                             .n_partitions = 16,
                                             .n_queues = 3,
                                             .max_memory = max_memory,
                                             .policy = policies[seed % 3],
                                             .segment_bytes = 256u << 10,
                                             .snapshot_entries = seed % 2 ? 300 : 0});
        for (unsigned round = 0; round < 8; round++) {
            work(20 + roll(400));
            same_again(seed, round);
        }
        wal_node_kit_free(&kit);
    }
}

Test(recover, random_lives_16_groups_always) { lives(WAL_SYNC_ALWAYS, 16, 0); }
Test(recover, random_lives_4_groups_always) { lives(WAL_SYNC_ALWAYS, 4, 0); }
Test(recover, random_lives_16_groups_interval) { lives(WAL_SYNC_INTERVAL, 16, 0); }
Test(recover, random_lives_4_groups_never) { lives(WAL_SYNC_NEVER, 4, 0); }
Test(recover, random_lives_1_group) { lives(WAL_SYNC_ALWAYS, 1, 0); }
Test(recover, random_lives_with_a_limit_always) { lives(WAL_SYNC_ALWAYS, 16, 200u << 10); }
Test(recover, random_lives_with_a_limit_interval) { lives(WAL_SYNC_INTERVAL, 4, 200u << 10); }

/* ---- whose directory ------------------------------------------------------------------------------- */

Test(recover, one_node_one_directory)
{
    struct error error = {0};
    struct store_settings settings = STORE_KIT_SETTINGS;
    struct store *store;
    struct wal_node *other = NULL;
    char pid[32];

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    store = store_kit_open("fifo", &settings, &error);
    cr_assert_eq(wal_node_open(&kit.settings, store, &other, &error), LOOM_E_BUSY);
    snprintf(pid, sizeof pid, "process %d.", (int)getpid());
    cr_assert(strstr(error.text, pid) != NULL && strstr(error.text, kit.dir) != NULL, "%s", error.text);
    cr_assert_null(other);
    store_close(store);
    wal_node_kit_free(&kit);
}

Test(recover, groups_are_fixed_by_the_first_start)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = 16});
    says(0, "MSET a 1 b 2 c 3", "+OK\r\n");
    wal_node_kit_stop(&kit);
    kit.settings.n_groups = 4;
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_n_groups(kit.wal_node), 16, "the data directory decides the number of groups");
    says(0, "MGET a b c", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n");
    wal_node_kit_stop(&kit);
    kit.setup.n_partitions = 8;
    cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CONFIG);
    cr_assert(strstr(kit.error.text, "16 groups") != NULL && strstr(kit.error.text, "allows 8") != NULL, "%s",
              kit.error.text);
    kit.setup.n_partitions = 32; /* More partitions to a group are fine. TSan cannot follow 64 and another lock. */
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    says(0, "MGET a b c", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n");
    wal_node_kit_free(&kit);
}

Test(recover, a_damaged_node_file_is_reported)
{
    char path[300], *at;
    size_t bytes;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    wal_node_kit_stop(&kit);
    snprintf(path, sizeof path, "%s/node", kit.dir);
    at = disk_sim_data(kit.sim, path, &bytes);
    cr_assert_not_null(at);
    for (size_t i = 0; i + 1 < bytes; i++) {
        at[i] ^= 1;
        cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CORRUPT, "byte %zu of %zu", i, bytes);
        cr_assert(strstr(kit.error.text, "/node: the checksum does not match") != NULL, "%s", kit.error.text);
        at[i] ^= 1;
    }
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    wal_node_kit_free(&kit);
}

static void remove_file(const char *path)
{
    char copy[300];

    snprintf(copy, sizeof copy, "%s", path);
    cr_assert_eq(disk_sim_disk(kit.sim)->ops->unlink(disk_sim_disk(kit.sim), copy), 0, "%s", copy);
}

/* A directory that was restored from a backup: a snapshot of 100 keys, no node file, no log. */
static uint64_t open_restored(uint32_t n_groups)
{
    const char *name;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = n_groups});
    for (int i = 0; i < 100; i++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d %d", i, i));
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    uint64_t digest = wal_node_kit_digest(&kit, UINT32_MAX);

    wal_node_kit_stop(&kit);
    remove_file(disk_sim_find(kit.sim, "/node", 0));
    while ((name = disk_sim_find(kit.sim, ".dat", 0)) != NULL) remove_file(name);
    return digest;
}

Test(recover, a_snapshot_alone)
{
    uint64_t digest = open_restored(4);

    kit.settings.n_groups = 16;
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_n_groups(kit.wal_node), 4, "as the snapshot has");
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest);
    says(0, "SET key:1 x", "+OK\r\n");
    digest = wal_node_kit_digest(&kit, UINT32_MAX);
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest);
    wal_node_kit_free(&kit);
}

/* The only snapshot there is has a spoilt byte: that is no empty directory. */
static void refuses_a_spoilt(const char *part)
{
    uint64_t digest = open_restored(16);
    char path[300];
    char *at;
    size_t bytes;

    snprintf(path, sizeof path, "%s", disk_sim_find(kit.sim, part, 0));
    at = disk_sim_data(kit.sim, path, &bytes);
    at[bytes / 2] ^= 1;
    for (int start = 0; start < 2; start++) {
        cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CORRUPT, "%s, start %d: %s", part, start, kit.error.text);
        cr_assert(strstr(kit.error.text, path) != NULL && strstr(kit.error.text, "restore a backup") != NULL, "%s",
                  kit.error.text);
    }
    cr_assert_null(disk_sim_find(kit.sim, "/node", 0));
    cr_assert_null(disk_sim_find(kit.sim, ".dat", 0), "no log has begun");
    at = disk_sim_data(kit.sim, path, &bytes);
    at[bytes / 2] ^= 1;
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest);
    wal_node_kit_free(&kit);
}

Test(recover, a_snapshot_alone_that_is_spoilt)
{
    refuses_a_spoilt("g003.snap");
    refuses_a_spoilt(".manifest");
}

/* Files that no manifest names: a restore that was interrupted, or a manifest that was lost. */
Test(recover, a_snapshot_alone_without_its_manifest)
{
    open_restored(16);
    remove_file(disk_sim_find(kit.sim, ".manifest", 0));
    cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CORRUPT, "%s", kit.error.text);
    cr_assert(strstr(kit.error.text, "g000.snap has no manifest") != NULL, "%s", kit.error.text);
    cr_assert_not_null(disk_sim_find(kit.sim, "g015.snap", 0), "nothing was swept away");
    cr_assert_null(disk_sim_find(kit.sim, "/node", 0));
    wal_node_kit_free(&kit);
}

Test(recover, a_snapshot_alone_of_more_groups_than_partitions)
{
    uint64_t digest = open_restored(16);

    kit.setup.n_partitions = kit.settings.n_groups = 8;
    cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CONFIG, "%s", kit.error.text);
    cr_assert(strstr(kit.error.text, ".manifest") != NULL &&
                  strstr(kit.error.text, "storage.partitions must be at least 16, but it allows only 8") != NULL,
              "%s", kit.error.text);
    cr_assert_null(disk_sim_find(kit.sim, "/node", 0), "nothing has been written");
    cr_assert_null(disk_sim_find(kit.sim, ".dat", 0));
    kit.setup.n_partitions = 16;
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest);
    wal_node_kit_free(&kit);
}

/* The log is gone, the snapshot is spoilt; or the log begins later.  With a node file, too. */
Test(recover, a_spoilt_snapshot_and_no_log)
{
    const char *name;
    size_t bytes;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "SET a 1", "+OK\r\n");
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    wal_node_kit_stop(&kit);
    disk_sim_data(kit.sim, disk_sim_find(kit.sim, ".manifest", 0), &bytes)[50] ^= 1;
    cr_assert_eq(wal_node_kit_start(&kit), 0, "the log says it all: %s", kit.error.text);
    says(0, "GET a", "$1\r\n1\r\n");
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    wal_node_kit_stop(&kit);
    while ((name = disk_sim_find(kit.sim, ".dat", 0)) != NULL) remove_file(name);
    for (size_t i = 0; (name = disk_sim_find(kit.sim, ".manifest", i)) != NULL; i++)
        disk_sim_data(kit.sim, name, &bytes)[60] ^= 2;
    cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CORRUPT, "%s", kit.error.text);
    cr_assert(strstr(kit.error.text, ".manifest") != NULL, "%s", kit.error.text);
    cr_assert_null(disk_sim_find(kit.sim, ".dat", 0));
    wal_node_kit_free(&kit);
}

/* ---- what is said meanwhile, and what ends it ------------------------------------------------------ */

Test(recover, is_seen_and_counted)
{
    struct wal_node_status status;
    struct wal_node_group_status before, after;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    for (int i = 0; i < 100; i++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d %d", i, i));
    says(0, "MSET a 1 b 1 c 1", "+OK\r\n");
    wal_node_group_status(kit.wal_node, 3, &before);
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    wal_node_status(kit.wal_node, &status);
    cr_assert_eq(status.phase, WAL_NODE_READY);
    cr_assert_eq(status.percent, 100);
    cr_assert_eq(status.replayed_entries, 103, "%lu", status.replayed_entries);
    cr_assert_eq(status.torn_bytes, 0);
    wal_node_group_status(kit.wal_node, 3, &after);
    cr_assert_eq(after.term, before.term + 1, "a term of its own for each start");
    cr_assert_eq(after.applied, before.applied + 1, "its barrier");
    wal_node_kit_free(&kit);
}

Test(recover, can_be_cancelled)
{
    struct error error = {0};
    struct wal_node *w = NULL;
    struct store_settings settings = {.n_partitions = 16, .inline_max = 4096};
    struct store *store;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    for (int i = 0; i < 100; i++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d %d", i, i));
    for (int with_snapshot = 0; with_snapshot < 2; with_snapshot++) {
        if (with_snapshot) cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
        wal_node_kit_stop(&kit);
        store = store_kit_open("fifo", &settings, &error);
        cr_assert_eq(wal_node_open(&kit.settings, store, &w, &error), 0, "%s", error.text);
        wal_node_cancel(w);
        cr_assert_eq(wal_node_recover(w, &error), LOOM_E_CANCELLED, "%s", error.text);
        cr_assert(!wal_node_ready(w));
        cr_assert_null(wal_node_log_stats(w));
        wal_node_close(w);
        store_close(store);
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
        says(0, "GET key:99", "$2\r\n99\r\n");
    }
    wal_node_kit_free(&kit);
}

/* A bit in the middle of the log: with a file and an offset; nothing is made of what is left. */
Test(recover, damage_is_reported)
{
    const char *path;
    char *at;
    size_t bytes;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    for (int i = 0; i < 100; i++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d %d", i, i));
    wal_node_kit_stop(&kit);
    path = disk_sim_find(kit.sim, ".dat", 0);
    at = disk_sim_data(kit.sim, path, &bytes);
    at[3000] ^= 4;
    cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CORRUPT);
    cr_assert(strstr(kit.error.text, "offset") != NULL, "%s", kit.error.text);
    at[3000] ^= 4;
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_items(&kit), 100);
    wal_node_kit_free(&kit);
}

/* ---- snapshots that cannot be used ------------------------------------------------------------------ */

static void fallback(const char *part)
{
    char *at;
    size_t bytes, i = 0;
    const char *path, *last = NULL;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .segment_bytes = 16u << 10});
    for (int round = 0; round < 3; round++) {
        for (int k = 0; k < 100; k++)
            cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d:%d %d PX 100000", round, k, k));
        says(0, "DEL key:0:1 key:0:2", round == 0 ? ":2\r\n" : ":0\r\n");
        for (int k = 0; k < 50; k++) /* of a snapshot that was half loaded nothing may be left */
            cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "APPEND round:%d:%d x", round, k));
        if (round < 2) cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    }
    uint64_t digest = wal_node_kit_digest(&kit, UINT32_MAX), n_items = wal_node_kit_items(&kit);

    wal_node_kit_stop(&kit);
    while ((path = disk_sim_find(kit.sim, part, i++)) != NULL) last = path;
    cr_assert_not_null(last, "%s", part);
    at = disk_sim_data(kit.sim, last, &bytes);
    at[bytes / 2] ^= 1;
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest);
    cr_assert_eq(wal_node_kit_items(&kit), n_items);
    says(0, "TTL key:1:1", ":100\r\n");
    cr_assert(wal_node_kit_verify(&kit));
    /* The next snapshot is a new one, and good. */
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest);
    wal_node_kit_free(&kit);
}

Test(recover, falls_back_to_the_previous_snapshot)
{
    fallback(".snap");
    fallback(".manifest");
    fallback("g003.snap"); /* not the last file: others are loaded already */
}

/* What was passed over is no snapshot to keep: the good one is, until there is another. */
static void keeps_the_good_one(const char *part)
{
    struct wal_node_status status;
    char path[300];
    const char *name;
    size_t bytes;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .segment_bytes = 16u << 10});
    for (int round = 1; round <= 3; round++) {
        for (int k = 0; k < 400; k++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d:%d %d", round, k, k));
        cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
        uint64_t digest = wal_node_kit_digest(&kit, UINT32_MAX);

        wal_node_kit_stop(&kit);
        if (round > 1) { /* each but the first is spoilt as soon as it is there */
            snprintf(path, sizeof path, "%s/snapshot-%08d%s", kit.dir, round, part);
            disk_sim_data(kit.sim, path, &bytes)[40] ^= 1;
        }
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s, round %d: %s", part, round, kit.error.text);
        cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), digest, "%s, round %d", part, round);
        wal_node_status(kit.wal_node, &status);
        cr_assert_eq(status.quarantined, round > 1 ? 17 : 0, "%lu", status.quarantined);
    }
    for (size_t i = 0; (name = disk_sim_find(kit.sim, ".manifest", i)) != NULL; i++)
        cr_assert_eq(strstr(name, "quarantine") != NULL, i != 2, "%zu: %s", i, name);
    wal_node_kit_free(&kit);
}

Test(recover, a_spoilt_snapshot_is_set_aside)
{
    keeps_the_good_one("-g003.snap");
    keeps_the_good_one(".manifest");
}

/* Again and again the same: nothing is overwritten there.  And where it cannot be moved, it is said. */
Test(recover, a_spoilt_snapshot_is_set_aside_beside_another)
{
    char path[300];
    size_t bytes;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "SET a 1", "+OK\r\n");
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    wal_node_kit_stop(&kit);
    snprintf(path, sizeof path, "%s/quarantine", kit.dir);
    cr_assert_eq(disk_sim_disk(kit.sim)->ops->make_dir(disk_sim_disk(kit.sim), path), 0);
    snprintf(path, sizeof path, "%s/quarantine/snapshot-00000001.manifest", kit.dir);
    disk_sim_put(kit.sim, path, "old", 3);
    snprintf(path, sizeof path, "%s/snapshot-00000001.manifest", kit.dir);
    disk_sim_data(kit.sim, path, &bytes)[40] ^= 1;
    disk_sim_fail(kit.sim, SIM_RENAME, 1, 1, -EIO);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_not_null(disk_sim_data(kit.sim, path, &bytes));
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    says(0, "GET a", "$1\r\n1\r\n");
    cr_assert_null(disk_sim_data(kit.sim, path, &bytes));
    snprintf(path, sizeof path, "%s/quarantine/snapshot-00000001.manifest", kit.dir);
    disk_sim_data(kit.sim, path, &bytes);
    cr_assert_eq(bytes, 3);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    snprintf(path, sizeof path, "%s/snapshot-00000002.manifest", kit.dir);
    cr_assert_not_null(disk_sim_data(kit.sim, path, &bytes), "a number that none had");
    wal_node_kit_free(&kit);
}

/* Neither is good, and the log does not reach back: no data are made up. */
Test(recover, no_snapshot_and_not_enough_log)
{
    const char *path;
    size_t bytes;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .segment_bytes = 16u << 10});
    for (int round = 0; round < 4; round++) {
        for (int k = 0; k < 400; k++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d:%d %d", round, k, k));
        cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    }
    for (int i = 0; i < 20000 && wal_oldest(kit.wal_node->log) == 0; i++)
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    cr_assert_gt(wal_oldest(kit.wal_node->log), 0);
    wal_node_kit_stop(&kit);
    for (size_t i = 0; (path = disk_sim_find(kit.sim, "g003.snap", i)) != NULL; i++)
        disk_sim_data(kit.sim, path, &bytes)[40] ^= 1;
    cr_assert_eq(wal_node_kit_start(&kit), LOOM_E_CORRUPT, "%s", kit.error.text);
    cr_assert(strstr(kit.error.text, "g003.snap: offset") != NULL, "%s", kit.error.text);
    wal_node_kit_free(&kit);
}

/* ---- settings while it goes on ----------------------------------------------------------------------- */

static void *recover_here(void *arg)
{
    struct wal_node_kit *k = arg;

    return (void *)(intptr_t)wal_node_recover(k->wal_node, &k->error);
}

/* The log has been opened with the old answer. */
Test(recover, sync_is_switched_meanwhile)
{
    struct store_settings settings = {.n_partitions = 16, .inline_max = 4096, .hash_seed = 1};
    struct error error = {0};
    pthread_t thread;
    void *rc;

    wal_node_kit_init(&kit, &(struct wal_node_kit_setup){.sync = WAL_SYNC_INTERVAL});
    kit.store = store_kit_open("fifo", &settings, &error);
    cr_assert_eq(wal_node_open(&kit.settings, kit.store, &kit.wal_node, &error), 0, "%s", error.text);
    uint64_t n_open = disk_sim_calls(kit.sim, SIM_OPEN);

    disk_sim_hold(kit.sim, true);
    cr_assert_eq(pthread_create(&thread, NULL, recover_here, &kit), 0);
    while (disk_sim_calls(kit.sim, SIM_OPEN) == n_open) nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    wal_node_set_sync(kit.wal_node, WAL_SYNC_ALWAYS, 7);
    disk_sim_hold(kit.sim, false);
    pthread_join(thread, &rc);
    cr_assert_eq((intptr_t)rc, 0, "%s", kit.error.text);
    struct wal_node_kit_queue *queue = &kit.queues[0];

    (void)queue;
    cr_assert_eq(kit.wal_node->sync, WAL_SYNC_ALWAYS);
    struct wal_frame frame = {.kind = WAL_META, .group = 0, .index = kit.wal_node->self, .term = 2};
    uint64_t position = wal_append(kit.wal_node->log, &frame, 1);

    for (int i = 0; i < 10000 && wal_durable_position(kit.wal_node->log) < position; i++)
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    cr_assert_geq(wal_durable_position(kit.wal_node->log), position, "nobody asked for it");
    wal_node_kit_free(&kit);
}
