/* This file tests that commands over several Raft groups are applied atomically and in log order on a standalone
 * node. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/state/apply.h"
#include "plugins/internal/wal/state/node.h"
#include "plugins/internal/wal/write/group.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

static struct wal_node_kit kit;

TestSuite(multi_group, .timeout = 120);

static void open_kit(struct wal_node_kit_setup setup)
{
    wal_node_kit_init(&kit, &setup);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
}

static void hold(void) { disk_sim_hold(kit.sim, true); }
static void let_go(void) { disk_sim_hold(kit.sim, false); }

static void says(uint32_t queue, const char *line, const char *reply)
{
    const char *output = wal_node_kit_say(&kit, queue, line);

    cr_assert_not_null(output, "%s: %s", line, kit.fatal.text);
    cr_assert_str_eq(output, reply, "%s: %s", line, output);
}

static void sends(uint32_t queue, const char *line)
{
    wal_node_kit_send(&kit, queue, line);
    wal_node_kit_turn(&kit, queue);
}

static void waits(uint32_t queue, const char *replies)
{
    const char *output = wal_node_kit_wait(&kit, queue);

    cr_assert_not_null(output, "%s", kit.fatal.text);
    cr_assert_str_eq(output, replies, "%s", output);
}

static void same_after_restart(void)
{
    uint64_t before = wal_node_kit_digest(&kit, UINT32_MAX), n = wal_node_kit_items(&kit);

    cr_assert(wal_node_kit_verify(&kit));
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_items(&kit), n);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), before);
}

/* Everything is on disk; nobody has looked yet. */
static void durable(void)
{
    struct error error;

    cr_assert_eq(wal_node_flush(kit.wal_node, 10000, &error), 0, "%s", error.text);
}

static uint32_t group_of(const char *name)
{
    struct store_key key;

    store_key_make(kit.store, slice_of(name, strlen(name)), 0, &key);
    return group_of_partition(kit.wal_node, key.partition->index)->index;
}

Test(multi_group, the_keys_of_these_tests_lie_apart)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    cr_assert(group_of("a") != group_of("b") && group_of("b") != group_of("c") && group_of("a") != group_of("c"));
    wal_node_kit_free(&kit);
}

Test(multi_group, in_order_with_single_ones_of_several_queues)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 3});
    for (int run_first = 0; run_first < 3; run_first++) {
        says(0, "FLUSHALL", "+OK\r\n");
        hold();
        sends(1, "APPEND a 1");
        sends(2, "APPEND b 1");
        sends(0, "MSET a x b x c x");
        sends(1, "APPEND a 2");
        sends(2, "APPEND c 2");
        sends(1, "RENAME a b");
        sends(2, "APPEND b 3");
        sends(0, "APPEND a 4");
        sends(0, "APPEND b 5");
        let_go();
        durable();
        submit_queue_run(kit.queues[run_first].queue); /* one submit queue applies what all of them sent */
        waits(0, "+OK\r\n:1\r\n:4\r\n");
        waits(1, ":1\r\n:2\r\n+OK\r\n");
        waits(2, ":1\r\n:2\r\n:3\r\n");
        says(2, "MGET a b c", "*3\r\n$1\r\n4\r\n$4\r\nx235\r\n$2\r\nx2\r\n");
        same_after_restart();
    }
    wal_node_kit_free(&kit);
}

Test(multi_group, no_part_of_it_is_read_before_it_is_durable)
{
    static const char *const reads[][2] = {{"GET b", "$1\r\n1\r\n"},
                                           {"EXISTS a", ":0\r\n"},
                                           {"DBSIZE", ":1\r\n"},
                                           {"MGET c b", "*2\r\n$-1\r\n$1\r\n1\r\n"}};

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
        says(0, "SET a 1", "+OK\r\n");
        hold();
        sends(0, "RENAME a b");
        sends(1, reads[i][0]);
        cr_assert_eq(wal_node_kit_answered(&kit, 1), 0, "%s", reads[i][0]);
        let_go();
        waits(0, "+OK\r\n");
        waits(1, reads[i][1]);
    }
    wal_node_kit_free(&kit);
}

Test(multi_group, a_snapshot_includes_batches_that_are_not_released_yet)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "MSET a 1 b 1 c 1", "+OK\r\n");
    hold();
    sends(0, "RENAME a b");
    sends(0, "APPEND b x");
    let_go();
    cr_assert_not_null(kit.wal_node->groups[0].head);
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    waits(0, "+OK\r\n:2\r\n");
    same_after_restart();
    says(0, "MGET a b c", "*3\r\n$-1\r\n$2\r\n1x\r\n$1\r\n1\r\n");
    wal_node_kit_free(&kit);
}

/* apply_to() applies an entry with one record as a member of one group of a cluster does. */
static int apply_to(uint32_t group, const struct effect_record *record)
{
    struct effects fx = {.log = &kit.wal_node->groups[0].log};

    log_entry_begin(&fx, &kit.wal_node->epochs);
    effects_add(&fx, record);
    log_entry_finish(&fx, kit.now_ms, record->kind == EFFECT_FLUSH ? LOG_ENTRY_SPANS : 0);
    int rc = apply_log_entry(&kit.wal_node->groups[group], true, slice_of(fx.redo.at, fx.redo.bytes),
                             &(struct applied){0}, &kit.error);

    effects_free(&fx);
    return rc;
}

Test(multi_group, an_entry_of_a_cluster_changes_only_its_own_group)
{
    const struct effect_record string = {.kind = EFFECT_STRING, .key = {"a", 1}, .body = {"2", 1}};
    const struct effect_record token = {.kind = EFFECT_TOKEN, .number = hash_slot("a", 1), .key = {"t", 1}};

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "MSET a 1 b 1", "+OK\r\n");
    cr_assert_eq(apply_to(group_of("b"), &string), LOOM_E_CONFIG);
    cr_assert_not_null(strstr(kit.error.text, "[database.0] sharded"), "%s", kit.error.text);
    cr_assert_eq(apply_to(group_of("b"), &token), LOOM_E_CORRUPT);
    cr_assert_eq(apply_to(group_of("a"), &token), 0);
    cr_assert_eq(
        apply_to(group_of("b"), &(struct effect_record){.kind = EFFECT_FLUSH,
                                                        .db = EFFECT_ALL_DBS,
                                                        .number = (uint64_t)group_of("b") * 1024 << 16 | 1024}),
        0, "%s", kit.error.text);
    says(0, "MGET a b", "*2\r\n$1\r\n1\r\n$-1\r\n");
    wal_node_kit_free(&kit);
}

/* Each waits for another one, all around. */
Test(multi_group, chained)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    says(0, "MSET a 1 b 2 c 3", "+OK\r\n");
    hold();
    sends(0, "RENAME a b");     /* b: 1 */
    sends(1, "RENAME b c");     /* c: 1 */
    sends(0, "RENAME c a");     /* a: 1 */
    sends(1, "COPY a b");       /* a: 1, b: 1 */
    sends(1, "MSETNX b 7 c 7"); /* no: b is there */
    sends(0, "DEL a b c");
    sends(1, "MSETNX b 7 c 7");
    let_go();
    waits(0, "+OK\r\n+OK\r\n:2\r\n");
    waits(1, "+OK\r\n:1\r\n:0\r\n:1\r\n");
    says(0, "MGET a b c", "*3\r\n$-1\r\n$1\r\n7\r\n$1\r\n7\r\n");
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* Its time is that of the group that is furthest. */
Test(multi_group, has_the_newest_stamp_of_its_groups)
{
    static const char *const names[] = {"a", "b", "c"};

    for (int ahead = 0; ahead < 3; ahead++) {
        open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
        kit.now_ms += 5000;
        wal_node_kit_sayf(&kit, 0, "SET %s 0", names[ahead]);
        kit.now_ms -= 5000;
        says(0, "MULTI", "+OK\r\n");
        for (int i = 0; i < 3; i++) wal_node_kit_sayf(&kit, 0, "SET %s 1 PX 1000", names[i]);
        says(0, "EXEC", "*3\r\n+OK\r\n+OK\r\n+OK\r\n");
        kit.now_ms += 5999;
        says(0, "MGET a b c", "*3\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n1\r\n");
        same_after_restart();
        kit.now_ms += 1;
        says(0, "MGET a b c", "*3\r\n$-1\r\n$-1\r\n$-1\r\n");
        wal_node_kit_free(&kit);
    }
}

/* What a submit queue gathered before in the same turn comes before. */
Test(multi_group, in_order_with_its_own_turn)
{
    for (enum wal_sync sync = WAL_SYNC_ALWAYS; sync <= WAL_SYNC_NEVER; sync++) {
        open_kit((struct wal_node_kit_setup){.sync = sync});
        wal_node_kit_send(&kit, 0, "APPEND a 1");
        wal_node_kit_send(&kit, 0, "APPEND b 1");
        wal_node_kit_send(&kit, 0, "RENAME a b");
        wal_node_kit_send(&kit, 0, "APPEND b 2");
        wal_node_kit_send(&kit, 0, "GET b");
        wal_node_kit_send(&kit, 0, "FLUSHALL");
        wal_node_kit_send(&kit, 0, "APPEND b 3");
        wal_node_kit_send(&kit, 0, "GET b");
        waits(0, ":1\r\n:1\r\n+OK\r\n:2\r\n$2\r\n12\r\n+OK\r\n:1\r\n$1\r\n3\r\n");
        same_after_restart();
        wal_node_kit_free(&kit);
    }
}

Test(multi_group, whole_data_set)
{
    for (uint32_t n_groups = 1; n_groups <= 16; n_groups *= 4) {
        open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = n_groups});
        says(0, "MSET a 1 b 2 c 3", "+OK\r\n");
        says(0, "SWAPDB 0 1", "+OK\r\n");
        says(0, "SET a 9", "+OK\r\n");
        same_after_restart();
        says(0, "MGET a b c", "*3\r\n$1\r\n9\r\n$-1\r\n$-1\r\n");
        says(0, "SELECT 1", "+OK\r\n");
        says(0, "MGET a b c", "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n");
        says(0, "FLUSHDB", "+OK\r\n");
        same_after_restart(); /* and database 0 for the new client */
        says(0, "GET a", "$1\r\n9\r\n");
        says(0, "FLUSHALL", "+OK\r\n");
        same_after_restart();
        cr_assert_eq(wal_node_kit_items(&kit), 0);
        wal_node_kit_free(&kit);
    }
}

Test(multi_group, transactions)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    says(0, "MULTI", "+OK\r\n");
    says(0, "SET a 1", "+QUEUED\r\n");
    says(0, "INCR b", "+QUEUED\r\n");
    says(0, "GET a", "+QUEUED\r\n");
    says(0, "SELECT 2", "+QUEUED\r\n");
    says(0, "SET c 7", "+QUEUED\r\n");
    says(0, "EXEC", "*5\r\n+OK\r\n:1\r\n$1\r\n1\r\n+OK\r\n+OK\r\n");
    says(0, "GET c", "$1\r\n7\r\n");
    says(1, "MGET a b c", "*3\r\n$1\r\n1\r\n$1\r\n1\r\n$-1\r\n");
    same_after_restart();
    says(1, "MGET a b c", "*3\r\n$1\r\n1\r\n$1\r\n1\r\n$-1\r\n");
    says(1, "SELECT 2", "+OK\r\n");
    says(1, "GET c", "$1\r\n7\r\n");
    wal_node_kit_free(&kit);
}

/* What was refused is refused again, what ran runs again. */
Test(multi_group, watched)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    says(0, "SET a 1", "+OK\r\n");
    says(0, "WATCH a nothing", "+OK\r\n");
    says(0, "MULTI", "+OK\r\n");
    says(0, "SET b 1", "+QUEUED\r\n");
    hold();
    sends(1, "SET a 2"); /* not applied yet, but before it in the log */
    sends(0, "EXEC");
    let_go();
    waits(0, "*-1\r\n");
    waits(1, "+OK\r\n");
    says(0, "GET b", "$-1\r\n");
    same_after_restart();
    says(0, "MGET a b", "*2\r\n$1\r\n2\r\n$-1\r\n");

    says(0, "WATCH a nothing", "+OK\r\n");
    says(0, "MULTI", "+OK\r\n");
    says(0, "SET b 1", "+QUEUED\r\n");
    hold();
    sends(1, "APPEND c 2"); /* of no concern */
    sends(0, "EXEC");
    sends(1, "SET a 3"); /* behind it */
    let_go();
    waits(0, "*1\r\n+OK\r\n");
    waits(1, ":1\r\n+OK\r\n");
    says(0, "WATCH a", "+OK\r\n");
    says(1, "SET a 4", "+OK\r\n"); /* seen before it is proposed */
    says(0, "MULTI", "+OK\r\n");
    says(0, "SET b 5", "+QUEUED\r\n");
    says(0, "EXEC", "*-1\r\n");
    says(0, "WATCH nothing", "+OK\r\n");
    says(0, "MULTI", "+OK\r\n");
    says(0, "SET b 6", "+QUEUED\r\n");
    hold();
    sends(1, "SET nothing 1");
    sends(0, "EXEC");
    let_go();
    waits(0, "*-1\r\n");
    waits(1, "+OK\r\n");
    same_after_restart();
    says(0, "MGET a b c", "*3\r\n$1\r\n4\r\n$1\r\n1\r\n$1\r\n2\r\n");
    wal_node_kit_free(&kit);
}

/* Its victims are named in every group it grows in; a refused one gives them back. */
Test(multi_group, makes_space)
{
    char line[9000], *at = line;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .max_memory = 128u << 10, .n_groups = 4});
    for (int i = 0; i < 400; i++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d %0500d", i, i));
    at += sprintf(at, "MSET");
    for (int i = 0; i < 12; i++) at += sprintf(at, " wide:%d %0600d", i, i);
    for (int i = 0; i < 20; i++) {
        says(0, line, "+OK\r\n");
        same_after_restart();
    }
    cr_assert_leq(store_used_bytes(kit.store), 140u << 10);
    wal_node_kit_free(&kit);
}

/* Victims that are chosen after an uncommitted SWAPDB must be the same keys after a restart. */
static void swap_and_grow(uint32_t n_groups, bool exec)
{
    open_kit((struct wal_node_kit_setup){
        .sync = WAL_SYNC_ALWAYS, .max_memory = 256u << 10, .n_groups = n_groups, .n_queues = 2});
    says(1, "SELECT 1", "+OK\r\n");
    for (int i = 0; i < 40; i++) cr_assert_str_eq(wal_node_kit_sayf(&kit, 1, "SET key:%d small", i), "+OK\r\n");
    for (int i = 0; i < 230; i++) cr_assert_str_eq(wal_node_kit_sayf(&kit, 0, "SET key:%d %0800d", i, i), "+OK\r\n");
    says(1, "SELECT 0", "+OK\r\n");
    hold();
    if (exec) {
        says(1, "MULTI", "+OK\r\n");
        says(1, "SWAPDB 0 1", "+QUEUED\r\n");
        says(1, "SET x 1", "+QUEUED\r\n");
    }
    sends(1, exec ? "EXEC" : "SWAPDB 0 1");
    for (int i = 0; i < 60; i++) wal_node_kit_sendf(&kit, 0, "SET more:%d %0800d", i, i);
    wal_node_kit_turn(&kit, 0);
    store_set_limits(kit.store, 200u << 10, 0); /* a debt */
    wal_node_kit_tick(&kit, 0);
    store_set_limits(kit.store, 256u << 10, 0);
    let_go();
    waits(1, exec ? "*2\r\n+OK\r\n+OK\r\n" : "+OK\r\n");
    cr_assert_not_null(wal_node_kit_wait(&kit, 0));
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(multi_group, victims_while_databases_are_exchanged)
{
    swap_and_grow(16, false);
    swap_and_grow(1, false);
    swap_and_grow(16, true);
    swap_and_grow(1, true);
}

Test(multi_group, more_keys_than_are_counted_at_once)
{
    char line[30000], *at = line;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    at += sprintf(at, "MSET");
    for (int i = 0; i < 1000; i++) at += sprintf(at, " key:%d %d", i, i);
    says(0, line, "+OK\r\n");
    cr_assert_eq(wal_node_kit_items(&kit), 1000);
    /* One group holds 70 keys, and then one more. */
    at = line;
    at += sprintf(at, "DEL");
    for (int i = 0; i < 70; i++) at += sprintf(at, " {a}%d", i);
    at += sprintf(at, " key:999 key:998 key:997");
    says(0, line, ":3\r\n");
    cr_assert_eq(wal_node_kit_items(&kit), 997);
    same_after_restart();
    wal_node_kit_free(&kit);
}
