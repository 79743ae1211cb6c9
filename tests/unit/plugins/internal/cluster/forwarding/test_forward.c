/* This file tests that a forwarded command is retried and executed once if its reply is lost with the leader or the
 * link. */
#include <stdlib.h>

#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "plugins/internal/wal/write/group.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

static struct kit kit;
static struct kit_node *leader, *from, *third;
static struct asked asked;

static void open_all(void)
{
    scratch_open();
    leader = open_three(&kit);
    from = other(&kit, leader);
    third = other(&kit, from);
    begin(from, &asked);
}

static void close_all(void)
{
    session_close(&asked.session);
    kit_close(&kit);
    scratch_close();
}

TestSuite(forward, .init = open_all, .fini = close_all, .timeout = 120);

/* unheard - what was said reaches the leader, is applied there and durable at the third node; the
 * client's node hears nothing of it. */
static void unheard(void)
{
    submit_queue_flush_all(from->queue, clock_unix_ms());
    KIT_WHILE(&kit, group_of(leader)->head == NULL);
    cr_assert_not_null(group_of(leader)->head->requests.first);
    kit_cut(&kit, leader->index, from->index, true);
    KIT_WHILE(&kit, group_of(leader)->head != NULL);
}

static void failover(uint32_t n_answers)
{
    uint32_t n = asked.n;

    unheard();
    cr_assert_eq(asked.n, n);
    kit_crash(&kit, leader->index);
    until_answered(&kit, &asked, n + n_answers);
}

static uint64_t n_repeated(void)
{
    return from->cluster->forwarding->n_replies_repeated + third->cluster->forwarding->n_replies_repeated;
}

static char *text_of(size_t bytes)
{
    char *text = calloc(1, bytes + 1);

    return memset(text, 'x', bytes);
}

Test(forward, the_next_leader_has_the_reply)
{
    say(&asked, "INCR key");
    failover(1);
    cr_assert_str_eq(asked.output, ":1\r\n");
    cr_assert_eq(n_repeated(), 1);
    cr_assert_str_eq(answer_of(&asked, "INCR key"), ":2\r\n");
}

Test(forward, so_has_the_same_leader_over_a_new_link)
{
    say(&asked, "INCR key");
    unheard();
    kit_cut(&kit, leader->index, from->index, false);
    until_answered(&kit, &asked, 1);
    cr_assert_str_eq(asked.output, ":1\r\n");
    cr_assert_eq(leader->cluster->forwarding->n_replies_repeated, 1);
}

Test(forward, a_copy_waits_for_the_entry_that_is_on_its_way)
{
    struct forward_sessions *streams = &group_of(from)->member->sessions;

    ask(from, &asked, "INCR key");
    streams->target.connection_id--; /* as if its link had been another: it is sent again at once */
    streams->check_ms = 0;
    until_answered(&kit, &asked, 1);
    cr_assert_eq(from->cluster->forwarding->n_forwards, 2);
    cr_assert_str_eq(asked.output, ":1\r\n");
    cr_assert_str_eq(answer_of(&asked, "INCR key"), ":2\r\n");
}

Test(forward, the_reply_is_in_the_clients_protocol)
{
    asked.session.proto = 3;
    say(&asked, "GETDEL key");
    failover(1);
    cr_assert_str_eq(asked.output, "_\r\n");
}

Test(forward, a_transaction_has_the_replies_of_its_reads)
{
    say(&asked, "MULTI");
    say(&asked, "GET key");
    say(&asked, "INCR key");
    say(&asked, "GET key");
    say(&asked, "EXEC");
    failover(1);
    cr_assert_str_eq(asked.output, "*3\r\n$-1\r\n:1\r\n$1\r\n1\r\n");
}

Test(forward, also_of_those_that_go_over_all_keys)
{
    say(&asked, "MULTI");
    say(&asked, "INCR key");
    say(&asked, "DBSIZE");
    say(&asked, "KEYS *");
    say(&asked, "EXEC");
    failover(1);
    cr_assert_str_eq(asked.output, "*3\r\n:1\r\n:1\r\n*1\r\n$3\r\nkey\r\n");
}

Test(forward, a_read_does_not_see_the_change_behind_it)
{
    struct asked change;

    begin(from, &change); /* the same client, so that each answer can be looked at */
    say(&asked, "GET key");
    change.session = asked.session;
    change.session.waiting = SESSION_REQUESTS;
    say(&change, "INCR key");
    failover(1);
    until_answered(&kit, &change, 1);
    cr_assert_str_eq(asked.output, "$-1\r\n");
    cr_assert_str_eq(change.output, ":1\r\n");
}

Test(forward, a_change_waits_for_a_read_that_has_gone_ahead)
{
    say(&asked, "GET key");
    submit_queue_flush_all(from->queue, clock_unix_ms());
    asked.session.waiting = SESSION_REQUESTS;
    say(&asked, "INCR key");
    cr_assert(asked.held);
    until_answered(&kit, &asked, 1);
}

Test(forward, a_large_reply_is_kept_whole_and_outlives_a_restart)
{
    char *value = text_of(3u << 20);

    cr_assert(kit_set(&kit, "key", value));
    free(value);
    say(&asked, "GETDEL key");
    unheard();
    cr_assert(kit_set(&kit, "later", "1")); /* only the third node can be elected */
    kit_cut(&kit, third->index, from->index, true);
    KIT_WHILE(&kit, group_of(third)->applied < group_of(leader)->applied);
    cr_assert(snapshotter_request(third->wal_node) && wal_node_snapshot_step(third->wal_node));
    kit_crash(&kit, third->index);
    kit_crash(&kit, leader->index);
    kit_start(&kit, third->index);
    kit_cut(&kit, third->index, from->index, false);
    until_answered(&kit, &asked, 1);
    cr_assert_eq(asked.bytes, (3u << 20) + strlen("$3145728\r\n\r\n"), "%s", asked.output);
    cr_assert_eq(third->cluster->forwarding->n_replies_repeated, 1);
}

Test(forward, a_leader_that_is_deposed_repeats_its_own)
{
    kit_isolate(&kit, leader->index, true);
    ask(leader, &asked, "INCR key");
    kit_run(&kit, 1500);
    cr_assert_eq(asked.n, 0);
    kit_isolate(&kit, leader->index, false);
    until_answered(&kit, &asked, 1);
    cr_assert_str_eq(asked.output, ":1\r\n");
}

Test(forward, what_was_refused_unheard_is_not_done_behind_later_commands)
{
    struct asked later;

    store_set_limits(leader->store, 1u << 20, 0);
    say(&asked, "SETRANGE key 2000000 x");
    begin(from, &later);
    say(&later, "INCR other");
    failover(1);
    cr_assert_eq(strncmp(asked.output, "-OOM", 4), 0, "%s", asked.output);
    cr_assert_str_eq(answer_of(&asked, "EXISTS key"), ":0\r\n");
    cr_assert_str_eq(later.output, ":1\r\n");
}

static size_t kept_bytes(const struct kit_node *node)
{
    return reply_waiting(&replies_of(&group_of(node)->replies, from->cluster->forwarding->forward_session_id)->bytes);
}

Test(forward, a_full_window_delays_until_the_replies_have_come)
{
    char *value = text_of(12u << 20);
    struct asked small;

    cr_assert(kit_set(&kit, "a", value) && kit_set(&kit, "b", value) && kit_set(&kit, "c", value));
    free(value);
    say(&asked, "GETDEL a");
    asked.session.waiting = SESSION_REQUESTS;
    say(&asked, "GETDEL b");
    say(&asked, "GETDEL c");
    KIT_WHILE(&kit, replies_of(&group_of(leader)->replies, from->cluster->forwarding->forward_session_id) == NULL ||
                        kept_bytes(leader) < 36u << 20);
    ask(from, &small, "INCR other");
    kit_run(&kit, 8);
    cr_assert(asked.n < 3 && small.n == 0 && !kit_has(&kit, leader->index, "other"), "%u %u", asked.n, small.n);
    cr_assert(kit_set(&kit, "of another node", "1"));
    until_answered(&kit, &small, 1);
    cr_assert_str_eq(small.output, ":1\r\n");
    until_answered(&kit, &asked, 3);
    cr_assert_str_eq(answer_of(&small, "INCR other"), ":2\r\n");
    kit_run(&kit, 200);
    cr_assert(kept_bytes(leader) == 4 && kept_bytes(third) == 4);
    kit_run(&kit, 40000);
    cr_assert(kept_bytes(leader) == 0 && kept_bytes(third) == 0, "an idle stream's are forgotten");
}
