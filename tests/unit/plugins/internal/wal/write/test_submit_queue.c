/* This file tests the stages of a command in the submit queue (batched, logged, durable, applied, replied) and the
 * refusal of commands. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/store/element_expiry.h"
#include "plugins/internal/wal/state/dedup.h"
#include "plugins/internal/wal/state/delivery.h"
#include "plugins/internal/wal/state/node.h"
#include "tests/kit/commands_kit.h"
#include "tests/kit/store_kit.h"
#include "tests/kit/wal_node_kit.h"

static struct wal_node_kit kit;

TestSuite(queue, .timeout = 120);

static void open_kit(struct wal_node_kit_setup setup)
{
    wal_node_kit_init(&kit, &setup);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
}

/* What a submit queue has in progress, nothing of it durable: the disk is held. */
static void hold(void) { disk_sim_hold(kit.sim, true); }
static void let_go(void) { disk_sim_hold(kit.sim, false); }

/* await_answers() runs queue 0 until n of its commands have been answered. */
static void await_answers(uint32_t n)
{
    for (; wal_node_kit_answered(&kit, 0) < n; usleep(100)) wal_node_kit_run(&kit, 0);
}

static void says(uint32_t queue, const char *line, const char *reply)
{
    const char *output = wal_node_kit_say(&kit, queue, line);

    cr_assert_not_null(output, "%s: %s", line, kit.fatal.text);
    cr_assert_str_eq(output, reply, "%s: %s", line, output);
}

/* The same keys, values and expiries after a restart. */
static void same_after_restart(void)
{
    uint64_t before = wal_node_kit_digest(&kit, UINT32_MAX), n = wal_node_kit_items(&kit);

    cr_assert(wal_node_kit_verify(&kit));
    wal_node_kit_stop(&kit);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    cr_assert_eq(wal_node_kit_items(&kit), n);
    cr_assert_eq(wal_node_kit_digest(&kit, UINT32_MAX), before);
    cr_assert(wal_node_kit_verify(&kit));
}

Test(queue, answers_in_every_mode)
{
    for (enum wal_sync sync = WAL_SYNC_ALWAYS; sync <= WAL_SYNC_NEVER; sync++) {
        open_kit((struct wal_node_kit_setup){.sync = sync});
        says(0, "SET a 1", "+OK\r\n");
        says(0, "INCR a", ":2\r\n");
        says(0, "GET a", "$1\r\n2\r\n");
        says(0, "MSET b 1 c 2 d 3 e 4", "+OK\r\n");
        says(0, "MGET a b c d e x", "*6\r\n$1\r\n2\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n$1\r\n4\r\n$-1\r\n");
        says(0, "RENAME a z", "+OK\r\n");
        says(0, "DEL b c nothing", ":2\r\n");
        says(0, "INCR d nonsense", "-ERR wrong number of arguments for 'incr' command\r\n");
        same_after_restart();
        says(0, "MGET a z b", "*3\r\n$-1\r\n$1\r\n2\r\n$-1\r\n");
        wal_node_kit_free(&kit);
    }
}

Test(queue, waits_for_the_disk)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    hold();
    wal_node_kit_send(&kit, 0, "SET a 1");
    wal_node_kit_turn(&kit, 0);
    wal_node_kit_run(&kit, 0);
    cr_assert_eq(wal_node_kit_answered(&kit, 0), 0, "not before it is on disk");
    says(1, "GET other", "$-1\r\n");
    wal_node_kit_send(&kit, 1, "GET a");
    wal_node_kit_turn(&kit, 1);
    cr_assert_eq(wal_node_kit_answered(&kit, 1), 0, "a read of the key waits too");
    let_go();
    cr_assert_str_eq(wal_node_kit_wait(&kit, 0), "+OK\r\n");
    cr_assert_str_eq(wal_node_kit_wait(&kit, 1), "$1\r\n1\r\n");
    wal_node_kit_free(&kit);
}

Test(queue, does_not_wait_otherwise)
{
    for (enum wal_sync sync = WAL_SYNC_INTERVAL; sync <= WAL_SYNC_NEVER; sync++) {
        open_kit((struct wal_node_kit_setup){.sync = sync});
        hold();
        wal_node_kit_send(&kit, 0, "SET a 1");
        wal_node_kit_send(&kit, 0, "MSET b 1 c 2 d 3");
        wal_node_kit_turn(&kit, 0);
        await_answers(2); /* No sync can complete meanwhile. */
        let_go();
        cr_assert_str_eq(wal_node_kit_wait(&kit, 0), "+OK\r\n+OK\r\n");
        wal_node_kit_free(&kit);
    }
}

Test(queue, reads_join_their_clients_pending_commands)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    hold();
    wal_node_kit_send(&kit, 0, "SET a 1");
    wal_node_kit_send(&kit, 0, "GET a");
    wal_node_kit_send(&kit, 0, "APPEND a 2");
    wal_node_kit_turn(&kit, 0);
    wal_node_kit_send(&kit, 0, "GET a"); /* an entry of reads alone, behind the last one */
    wal_node_kit_send(&kit, 0, "STRLEN a");
    wal_node_kit_turn(&kit, 0);
    wal_node_kit_send(&kit, 0, "APPEND a 3");
    wal_node_kit_send(&kit, 0, "GET other");
    wal_node_kit_send(&kit, 0, "MGET a other");
    wal_node_kit_send(&kit, 0, "SET a 9");
    wal_node_kit_send(&kit, 0, "GET a");
    says(1, "GET other", "$-1\r\n");
    let_go();
    cr_assert_str_eq(wal_node_kit_wait(&kit, 0), "+OK\r\n$1\r\n1\r\n:2\r\n$2\r\n12\r\n:2\r\n:3\r\n$-1\r\n"
                                                 "*2\r\n$3\r\n123\r\n$-1\r\n+OK\r\n$1\r\n9\r\n");
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(queue, a_write_waits_for_memory_and_keeps_its_place)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_NEVER, .n_queues = 2});
    wal_node_kit_send(&kit, 0, "SET a 1");
    wal_node_kit_send(&kit, 0, "APPEND a 2");
    mem_limit_set(2, 1);
    wal_node_kit_turn(&kit, 0);
    wal_node_kit_tick(&kit, 0);
    cr_assert_eq(wal_node_kit_answered(&kit, 0), 0);
    says(1, "GET a", "$-1\r\n");
    mem_limit_set(0, 0);
    wal_node_kit_tick(&kit, 0);
    cr_assert_str_eq(wal_node_kit_wait(&kit, 0), "+OK\r\n:2\r\n");
    wal_node_kit_free(&kit);
}

/* One turn is one entry for each group, whatever it holds. */
Test(queue, one_entry_a_turn)
{
    struct wal_node_group_status before, after;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = 1});
    wal_node_group_status(kit.wal_node, 0, &before);
    for (int i = 0; i < 100; i++) wal_node_kit_sendf(&kit, 0, "SET key:%d %d", i, i);
    cr_assert_not_null(wal_node_kit_wait(&kit, 0));
    wal_node_group_status(kit.wal_node, 0, &after);
    cr_assert_eq(after.last, before.last + 1);
    cr_assert_eq(after.applied, after.last);
    cr_assert_eq(after.commit, after.last);
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(queue, what_is_counted)
{
    struct wal_node_status status;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    for (int i = 0; i < 10; i++) says(0, "INCR n", i < 9 ? (char[]){':', (char)('1' + i), '\r', '\n', 0} : ":10\r\n");
    says(0, "MSET a 1 b 2 c 3", "+OK\r\n");
    wal_node_status(kit.wal_node, &status);
    cr_assert_eq(status.applied, 11);
    cr_assert_eq(status.in_flight_bytes, 0);
    cr_assert(status.accepts_writes);
    cr_assert_eq(status.phase, WAL_NODE_READY);
    cr_assert_eq(status.n_groups, 16);
    cr_assert_geq(status.entries_since_snapshot, 11);
    cr_assert_eq(kit.queues[0].queue->n_in_flight, 0);
    cr_assert_eq(kit.queues[0].queue->bytes_in_flight, 0);
    cr_assert(!submit_queue_congested(kit.queues[0].queue));
    wal_node_kit_free(&kit);
}

Test(queue, is_congested_by_what_is_in_progress)
{
    char value[20001];
    uint64_t n = 0;

    memset(value, 'v', sizeof value - 1);
    value[sizeof value - 1] = '\0';
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .segment_bytes = 1u << 20});
    hold();
    while (!submit_queue_congested(kit.queues[0].queue) && n < WAL_NODE_KIT_SENT * 2ull) {
        struct call call = {.command = command_find(slice_of("SET", 3)),
                            .session = &kit.queues[0].session,
                            .executor = &kit.queues[0].executor,
                            .reply = &kit.queues[0].reply,
                            .store = kit.store,
                            .argc = 3,
                            .now_ms = kit.now_ms,
                            .silent = true};
        struct loom_slice argv[] = {slice_of("SET", 3), slice_of("k", 1), slice_of(value, 20000)};
        struct store_key key;
        struct request *request;

        call.argv = argv;
        store_key_make(kit.store, argv[1], 0, &key);
        cr_assert_eq(submit_queue_propose(kit.queues[0].queue, &call, &key, &request), EXECUTE_TAKEN);
        n++;
    }
    cr_assert_gt(n, 6000);
    cr_assert_lt(n, 7000, "128 MiB of them");
    let_go();
    wal_node_kit_free(&kit);
}

/* ---- the clock ------------------------------------------------------------------------------------ */

Test(queue, stamps_never_go_back)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "SET a 1 PX 1000", "+OK\r\n");
    kit.now_ms += 5000;
    says(0, "SET b 1", "+OK\r\n"); /* another group */
    says(0, "MSET a 2 b 3 c 4 d 5 e 6", "+OK\r\n");
    kit.now_ms -= 5000; /* the clock jumps back: this submit queue's, or another one's */
    says(0, "SET a 1 PX 1000", "+OK\r\n");
    kit.now_ms += 5500;
    says(0, "GET a", "$1\r\n1\r\n"); /* it has its second from the newest stamp on */
    kit.now_ms += 500;
    says(0, "GET a", "$-1\r\n");
    kit.now_ms -= 9000;
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* The newest stamp of the whole log is where the clock goes on, not that of its last entry. */
Test(queue, stamps_never_go_back_over_a_restart)
{
    for (int with_snapshot = 0; with_snapshot < 2; with_snapshot++) {
        open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
        uint64_t start_ms = kit.now_ms;

        kit.now_ms = start_ms + 90000;
        says(0, "SET early 1", "+OK\r\n");
        if (with_snapshot) cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
        kit.now_ms = start_ms + 10; /* a submit queue whose turn began before: in another group */
        says(0, "SET {other}late 1", "+OK\r\n");
        wal_node_kit_stop(&kit);
        kit.now_ms = start_ms;
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
        cr_assert_eq(wal_node_newest_timestamp_ms(kit.wal_node), start_ms + 90000);
        cr_assert_eq(kit.wal_node->groups[0].log.clock_ms, start_ms + 90000);
        wal_node_kit_free(&kit);
    }
}

/* An entry that expired after the log's stamps is not expired for them. */
Test(queue, replay_lives_in_the_time_of_the_log)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "SET a 5 PX 1000", "+OK\r\n");
    cr_assert_eq(wal_node_kit_snapshot(&kit), 0, "%s", kit.error.text);
    kit.now_ms += 900;
    says(0, "INCR a", ":6\r\n");
    says(0, "PERSIST a", ":1\r\n");
    kit.now_ms += 3600000;
    same_after_restart();
    says(0, "GET a", "$1\r\n6\r\n");
    wal_node_kit_free(&kit);
}

/* ---- leaving by the log --------------------------------------------------------------------------- */

Test(queue, expired_keys_leave_by_the_log)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    for (int i = 0; i < 200; i++) wal_node_kit_sendf(&kit, 0, "SET key:%d x PX %d", i, i < 100 ? 10 : 100000);
    cr_assert_not_null(wal_node_kit_wait(&kit, 0));
    kit.now_ms += 50;
    says(0, "GET key:5", "$-1\r\n");
    cr_assert_eq(wal_node_kit_items(&kit), 200, "a read changes nothing");
    same_after_restart();
    for (int rounds = 0; wal_node_kit_items(&kit) > 100 && rounds < 1000; rounds++) {
        struct error error;

        wal_node_kit_tick(&kit, 0);
        wal_node_kit_tick(&kit, 1);
        cr_assert_eq(wal_node_flush(kit.wal_node, 10000, &error), 0);
        kit.queues[0].woken = true;
        wal_node_kit_run(&kit, 0);
    }
    cr_assert_eq(wal_node_kit_items(&kit), 100);
    same_after_restart();
    says(0, "GET key:105", "$1\r\nx\r\n");
    wal_node_kit_free(&kit);
}

static uint64_t n_expired_fields(void)
{
    struct partition_stats stats;

    store_stats(kit.store, &stats);
    return stats.expired_elements;
}

static void tick_and_apply(void)
{
    struct error error;

    wal_node_kit_tick(&kit, 0);
    cr_assert_eq(wal_node_flush(kit.wal_node, 10000, &error), 0);
    kit.queues[0].woken = true;
    wal_node_kit_run(&kit, 0);
}

Test(queue, expired_fields_are_removed_by_the_log)
{
    wal_node_kit_init(&kit, &(struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 1});
    commands_kit_register_hashes();
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    says(0, "HSETEX all PX 10 FIELDS 1 a 1", ":1\r\n");
    says(0, "HSET some a 1", ":1\r\n");
    for (int i = 0; i < 300; i++) wal_node_kit_sendf(&kit, 0, "HSETEX some PX 10 FIELDS 1 f%d 1", i);
    cr_assert_not_null(wal_node_kit_wait(&kit, 0));
    kit.now_ms += 50;
    for (int i = 0; i < 10; i++) tick_and_apply();
    cr_assert_eq(n_expired_fields(), 301);
    same_after_restart();
    cr_assert_eq(n_expired_fields(), 301);
    wal_node_kit_free(&kit);
}

Test(queue, victims_leave_by_the_log)
{
    char value[1001];

    memset(value, 'v', 1000);
    value[1000] = '\0';
    for (enum wal_sync sync = WAL_SYNC_ALWAYS; sync <= WAL_SYNC_NEVER; sync++) {
        open_kit((struct wal_node_kit_setup){.sync = sync, .max_memory = 256u << 10, .n_groups = 4});
        for (int i = 0; i < 2000; i++) {
            wal_node_kit_sendf(&kit, 0, "SET key:%d %s", i, value);
            if (i % 7 == 0) wal_node_kit_sendf(&kit, 0, "MSET a:%d %s b:%d %s c:%d 1", i, value, i, value, i);
            if (i % 50 == 49) cr_assert_not_null(wal_node_kit_wait(&kit, 0), "%s", kit.fatal.text);
        }
        struct partition_stats stats;

        store_stats(kit.store, &stats);
        cr_assert_gt(stats.evictions, 1000);
        cr_assert_leq(store_used_bytes(kit.store), 300u << 10);
        same_after_restart();
        for (int i = 0; i < 300; i++) says(0, "SET more 1", "+OK\r\n");
        same_after_restart();
        wal_node_kit_free(&kit);
    }
}

/* A limit that is lowered is a debt, paid by the log in ticks. */
Test(queue, debts_are_paid_by_the_log)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_INTERVAL, .max_memory = 4u << 20, .n_queues = 2});
    for (int i = 0; i < 2000; i++) {
        wal_node_kit_sendf(&kit, 0, "SET key:%d %0500d", i, i);
        if (i % 100 == 99) cr_assert_not_null(wal_node_kit_wait(&kit, 0));
    }
    uint64_t n = wal_node_kit_items(&kit);

    cr_assert_eq(n, 2000);
    kit.setup.max_memory = 512u << 10;
    store_set_limits(kit.store, 512u << 10, 0);
    for (int i = 0; store_used_bytes(kit.store) > 520u << 10 && i < 1000; i++) {
        wal_node_kit_tick(&kit, 0);
        wal_node_kit_tick(&kit, 1);
    }
    cr_assert_leq(store_used_bytes(kit.store), 520u << 10);
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* Victims were claimed, and then there is no memory for the entry: they are none any more. */
Test(queue, victims_are_given_back)
{
    char wide[4000], *at = wide;
    unsigned n_refused = 0;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .max_memory = 128u << 10, .n_groups = 4});
    for (int i = 0; i < 400; i++) cr_assert_not_null(wal_node_kit_sayf(&kit, 0, "SET key:%d %0500d", i, i));
    at += sprintf(at, "MSET");
    for (int i = 0; i < 6; i++) at += sprintf(at, " w:%d %0600d", i, i);
    for (int way = 0; way < 2; way++) {
        for (uint64_t k = 1; k < 60; k++) {
            char line[4000];

            if (way) snprintf(line, sizeof line, "%s", wide);
            else snprintf(line, sizeof line, "SET new:%d %0900d", (int)k, (int)k);
            mem_fail_at(k);
            wal_node_kit_send(&kit, 0, line);
            wal_node_kit_turn(&kit, 0);
            mem_fail_at(0);
            const char *output = wal_node_kit_wait(&kit, 0);

            if (output == NULL) { /* of the log itself: that is the end of the node */
                wal_node_kit_stop(&kit);
                cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
                continue;
            }
            n_refused += output[0] == '-';
            cr_assert(wal_node_kit_verify(&kit), "allocation %lu: %s", k, output);
        }
    }
    cr_assert_gt(n_refused, 0);
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(queue, a_token_has_its_reply_after_any_failed_allocation)
{
    bool is_reached = true;

    for (uint64_t k = 1; is_reached; k++) {
        wal_node_kit_init(&kit,
                          &(struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_groups = 1, .n_partitions = 1});
        /* An executor has statistics only for the commands that exist when it starts. */
        if (k == 1) cr_assert_eq(command_register(dedup_command_defs), 0);
        cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
        wal_node_kit_send(&kit, 0, "LOOM.ONCE t INCR n");
        mem_fail_at(k);
        wal_node_kit_turn(&kit, 0);
        is_reached = mem_count() >= k;
        mem_fail_at(0);
        if (wal_node_kit_wait(&kit, 0) != NULL) { /* The node stops if its log has no memory. */
            const char *output = wal_node_kit_say(&kit, 0, "LOOM.ONCE t INCR n");

            cr_expect_str_eq(output, ":1\r\n", "allocation %lu: %s", k, output);
        }
        wal_node_kit_free(&kit);
    }
}

Test(queue, no_space_is_refused_and_not_logged)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .policy = "none", .max_memory = 128u << 10});
    const char *output;
    int n = 0;

    do output = wal_node_kit_sayf(&kit, 0, "SET key:%d %01000d", n++, 1);
    while (!strcmp(output, "+OK\r\n") && n < 1000);
    cr_assert_str_eq(output, "-OOM command not allowed when used memory > 'maxmemory'.\r\n");
    output = wal_node_kit_sayf(&kit, 0, "MSET x:1 %01000d x:2 %01000d x:3 %02000d", 1, 2, 3);
    cr_assert_str_eq(output, "-OOM command not allowed when used memory > 'maxmemory'.\r\n");
    same_after_restart();
    says(0, "DEL key:0 key:1 key:2 key:3 key:4", ":5\r\n");
    says(0, "SET key:0 1", "+OK\r\n");
    same_after_restart();
    wal_node_kit_free(&kit);
}

/* ---- the disk ------------------------------------------------------------------------------------- */

static void fill_disk(int *n)
{
    const char *output;
    struct random random;
    char value[1001]; /* that does not compress */

    random_seed(&random, 1);
    do {
        for (int i = 0; i < 1000; i++) value[i] = (char)('a' + random_below(&random, 26));
        value[1000] = '\0';
        output = wal_node_kit_sayf(&kit, 0, "SET key:%d %s", *n % 50, value);
        *n += 1;
        cr_assert_not_null(output, "%s", kit.fatal.text);
    } while (!strcmp(output, "+OK\r\n") && *n < 5000);
    cr_assert_eq(strncmp(output, "-MISCONF cannot append to the WAL (", 35), 0, "%s", output);
    cr_assert(strstr(output, "reads are still served") != NULL, "%s", output);
}

Test(queue, a_full_disk_refuses_changes_until_there_is_space)
{
    struct wal_node_status status;
    const char *output;

    for (enum wal_sync sync = WAL_SYNC_ALWAYS; sync <= WAL_SYNC_INTERVAL; sync++) {
        open_kit((struct wal_node_kit_setup){.sync = sync});
        int n = 0;

        disk_sim_capacity(kit.sim, disk_sim_used(kit.sim) + (400u << 10));
        fill_disk(&n);
        output = wal_node_kit_say(&kit, 0, "MSET a 1 b 2");
        cr_assert_eq(strncmp(output, "-MISCONF", 8), 0, "%s", output);
        says(0, "MULTI", "+OK\r\n");
        says(0, "SET a 1", "+QUEUED\r\n");
        output = wal_node_kit_say(&kit, 0, "EXEC");
        cr_assert_eq(strncmp(output, "-MISCONF", 8), 0, "%s", output);
        wal_node_kit_say(&kit, 0, "DISCARD");
        output = wal_node_kit_say(&kit, 0, "GET key:1");
        cr_assert_eq(output[0], '$', "reads go on: %s", output);
        wal_node_status(kit.wal_node, &status);
        cr_assert(!status.accepts_writes);
        cr_assert_eq(kit.n_fatal, 0);
        disk_sim_capacity(kit.sim, UINT64_MAX);
        for (int i = 0; i < 20000 && !wal_accepts(kit.wal_node->log); i++)
            nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
        says(0, "SET there 1", "+OK\r\n");
        same_after_restart();
        says(0, "GET there", "$1\r\n1\r\n");
        wal_node_kit_free(&kit);
    }
}

Test(queue, a_failed_fsync_is_the_end)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "SET a 1", "+OK\r\n");
    disk_sim_fail(kit.sim, SIM_SYNC, 1, 100, -EIO);
    /* The log's thread may meet the fault first, in the next segment that it prepares. */
    const char *answer = wal_node_kit_say(&kit, 0, "SET a 2");
    cr_assert(answer == NULL || answer[0] == '-', "%s", answer);
    wal_node_kit_send(&kit, 0, "SET b 2");
    cr_assert_null(wal_node_kit_wait(&kit, 0) == NULL ? NULL : strstr(kit.queues[0].output, "+OK"));
    wal_node_kit_turn(&kit, 0);
    wal_node_kit_tick(&kit, 0);
    cr_assert_eq(kit.n_fatal, 1, "said once");
    cr_assert(strstr(kit.fatal.text, "cannot sync") != NULL || strstr(kit.fatal.text, "prepared.tmp") != NULL, "%s",
              kit.fatal.text);
    wal_node_kit_stop(&kit);
    cr_assert_eq(kit.n_fatal, 1, "said once");
    disk_sim_fail(kit.sim, SIM_SYNC, 0, 0, 0);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    const char *output = wal_node_kit_say(&kit, 0, "GET a");
    cr_assert(!strcmp(output, "$1\r\n1\r\n") || !strcmp(output, "$1\r\n2\r\n"), "%s", output);
    wal_node_kit_free(&kit);
}

/* ---- changing and closing with entries in progress --------------------------------------------------- */

Test(queue, sync_is_switched_with_entries_in_progress)
{
    struct error error;

    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    hold();
    wal_node_kit_send(&kit, 0, "SET a 1");
    wal_node_kit_send(&kit, 0, "MSET a 2 b 2 c 2");
    wal_node_kit_turn(&kit, 0);
    cr_assert_eq(wal_node_kit_answered(&kit, 0), 0);
    wal_node_set_sync(kit.wal_node, WAL_SYNC_INTERVAL, 5);
    wal_node_kit_send(&kit, 0, "APPEND a 3");
    wal_node_kit_send(&kit, 0, "APPEND d 3");
    wal_node_kit_turn(&kit, 0);
    let_go();
    cr_assert_str_eq(wal_node_kit_wait(&kit, 0), "+OK\r\n+OK\r\n:2\r\n:1\r\n");
    hold();
    wal_node_kit_send(&kit, 0, "SET a 1");
    wal_node_kit_turn(&kit, 0);
    await_answers(1); /* With interval, the reply needs no sync. */
    wal_node_set_sync(kit.wal_node, WAL_SYNC_ALWAYS, 5);
    wal_node_kit_send(&kit, 0, "APPEND a 2");
    wal_node_kit_turn(&kit, 0);
    cr_assert_eq(wal_node_kit_answered(&kit, 0), 1, "always: not yet");
    let_go();
    cr_assert_str_eq(wal_node_kit_wait(&kit, 0), "+OK\r\n:2\r\n");
    wal_node_set_sync(kit.wal_node, WAL_SYNC_NEVER, 5);
    says(0, "APPEND a 3", ":3\r\n");
    cr_assert_eq(wal_node_flush(kit.wal_node, 10000, &error), 0);
    same_after_restart();
    wal_node_kit_free(&kit);
}

Test(queue, closed_with_entries_in_progress)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS, .n_queues = 2});
    says(0, "SET a 1", "+OK\r\n");
    hold();
    wal_node_kit_send(&kit, 0, "SET a 2");
    wal_node_kit_send(&kit, 0, "MSET b 2 c 2 d 2 e 2");
    wal_node_kit_turn(&kit, 0);
    wal_node_kit_send(&kit, 0, "SET a 3"); /* gathered only */
    wal_node_kit_send(&kit, 1, "SET a 4");
    wal_node_kit_turn(&kit, 1);
    let_go();
    wal_node_kit_stop(&kit);
    cr_assert_eq(kit.n_fatal, 0);
    cr_assert_eq(wal_node_kit_start(&kit), 0, "%s", kit.error.text);
    says(0, "GET a", "$1\r\n4\r\n"); /* the log was closed in order */
    says(0, "MGET b c d e", "*4\r\n$1\r\n2\r\n$1\r\n2\r\n$1\r\n2\r\n$1\r\n2\r\n");
    wal_node_kit_free(&kit);
}

Test(queue, refuses_when_it_stops)
{
    open_kit((struct wal_node_kit_setup){.sync = WAL_SYNC_ALWAYS});
    says(0, "SET a 1", "+OK\r\n");
    wal_node_stop(kit.wal_node);
    says(0, "SET a 2", "-MISCONF writes are refused: this node is shutting down\r\n");
    says(0, "GET a", "$1\r\n1\r\n");
    wal_node_kit_free(&kit);
}
