/* This file tests the routing of commands while the leader of their group changes. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/clock.h"
#include "core/base/mem.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

#define WAITING(node) (group_of(node)->member->sessions.n_waiting)

TestSuite(route, .init = scratch_open, .fini = scratch_close, .timeout = 120);

Test(route, a_read_outlives_a_transfer_that_fails)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *to = other(&kit, leader);
    struct group *group = cluster_group_at(leader->cluster, 0);
    struct asked asked;
    struct error error;

    kit_isolate(&kit, to->index, true);
    ask(leader, &asked, "GET key");
    cr_assert_eq(member_transfer(leader->queue, group, to->wal_node->self, kit.now_us / 1000, &error), 0, "%s",
                 error.text);
    cr_assert(!member_leads(group));
    for (int i = 0; i < 100 && asked.output[0] == '\0'; i++) kit_run(&kit, 20);
    cr_assert_str_eq(asked.output, "$-1\r\n");
    kit_close(&kit);
}

Test(route, who_leaves_a_group_asks_the_next_leader_about_its_entries)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit);
    struct group *group = cluster_group_at(leader->cluster, 0);
    struct asked asked;
    struct error error;

    kit_isolate(&kit, leader->index, true);
    ask(leader, &asked, "INCR key");
    cr_assert_str_eq(asked.output, "");
    cr_assert_eq(member_forget(leader->queue, group, &error), 0, "%s", error.text);
    kit_run(&kit, 10);
    cr_assert(asked.n == 0 && WAITING(leader) == 1);
    kit_run(&kit, 3100);
    cr_assert_eq(strncmp(asked.output, "-UNCERTAIN", 10), 0, "there is none: '%s'", asked.output);
    kit_close(&kit);
}

Test(route, a_command_for_the_leader_of_an_earlier_term_goes_back)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *from = other(&kit, leader);
    struct cluster *c = from->cluster;
    struct asked asked;
    uint64_t forwards = c->forwarding->n_forwards;

    c->transport->leaders[0].term--; /* as before an election that it has not heard of */
    ask(from, &asked, "INCR key");
    for (int i = 0; i < 100 && asked.output[0] == '\0'; i++) kit_run(&kit, 20);
    cr_assert_str_eq(asked.output, ":1\r\n");
    cr_assert_gt(c->forwarding->n_forwards, forwards + 1, "it was taken at once");
    kit_close(&kit);
}

Test(route, a_wrong_guess_does_not_hide_the_leader_of_that_term)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *from = other(&kit, leader);
    struct asked asked;

    from->cluster->transport->leaders[0].id = other(&kit, from)->wal_node->self;
    ask(from, &asked, "INCR key");
    until_answered(&kit, &asked, 1);
    cr_assert_str_eq(asked.output, ":1\r\n");
    kit_close(&kit);
}

Test(route, a_leader_that_says_nothing_gets_nothing)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *from = other(&kit, leader);
    struct peer *peer = peer_of_id(from->cluster, leader->wal_node->self);
    struct cluster_view view;
    struct asked asked;

    leader->dead = true; /* it stands still; its connections are there */
    for (uint64_t ms = 0; ms < 3000; ms += 20) {
        kit.now_us += 20000;
        cluster_run_once(from->cluster, kit.now_us / 1000);
    }
    cr_assert(peer_is_linked(peer) && !peer_reachable(peer));
    ask(from, &asked, "INCR key");
    cr_assert_eq(WAITING(from), 1);
    cluster_view(from->cluster, &view);
    cr_assert(!view.quorum);
    leader->dead = false;
    kit_close(&kit);
}

/* ---- many, and large ------------------------------------------------------------------------- */

/* More than a message may hold. */
Test(route, however_many_have_waited_they_all_go)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *from = other(&kit, leader);
    const uint32_t n = 70000;
    struct asked asked;

    kit_isolate(&kit, from->index, true);
    begin(from, &asked);
    for (uint32_t i = 0; i < n; i++) {
        say(&asked, "GET key");
        submit_queue_flush_all(from->queue, clock_unix_ms());
    }
    cr_assert_eq(WAITING(from), n);
    kit_isolate(&kit, from->index, false);
    until_answered(&kit, &asked, n);
    cr_assert_str_eq(asked.output, "$-1\r\n");
    kit_close(&kit);
}

Test(route, what_has_waited_is_not_one_entry)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit);
    struct group *group = cluster_group_at(leader->cluster, 0);
    const struct member *m = group->member;
    uint64_t first, largest = 0, all = 0;
    struct asked asked;
    uint32_t n = 0;
    char last[20];

    kit_isolate(&kit, leader->index, true); /* for no time at all */
    begin(leader, &asked);
    for (; WAITING(leader) == 0; n++) {
        say(&asked, "INCR key");
        submit_queue_flush_all(leader->queue, clock_unix_ms());
        cr_assert_lt(n, 5000);
    }
    for (first = group->last_index + 1; WAITING(leader) < 10000; n++) {
        say(&asked, "INCR key");
        submit_queue_flush_all(leader->queue, clock_unix_ms());
    }
    kit_isolate(&kit, leader->index, false);
    until_answered(&kit, &asked, n);
    snprintf(last, sizeof last, ":%u\r\n", n);
    cr_assert_str_eq(asked.output, last, "in their order");
    for (uint64_t i = first; i <= group->last_index; i++) {
        uint64_t bytes = entry_cache_at(&m->cache, i)->bytes;

        all += bytes;
        if (bytes > largest) largest = bytes;
    }
    cr_assert_lt(largest, all / 2);
    kit_close(&kit);
}

static char *text_of(size_t bytes)
{
    char *text = malloc(bytes + 1);

    memset(text, 'x', bytes);
    text[bytes] = '\0';
    return text;
}

static void forward_reads(struct kit_node *node) { group_of(node)->member->follower.pause_until_ms = UINT64_MAX; }

/* The kit's connections take messages of 64 MiB, a node none of more than 1100 MiB. */
Test(route, a_large_answer_comes_in_pieces)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *from = other(&kit, leader);
    const size_t bytes = 8u << 20;
    char *value = text_of(bytes);
    struct asked asked;

    cr_assert(kit_set(&kit, "key", value));
    forward_reads(from);
    begin(from, &asked);
    for (int i = 0; i < 9; i++) say(&asked, "GET key");
    submit_queue_flush_all(from->queue, clock_unix_ms());
    until_answered(&kit, &asked, 9);
    cr_assert_eq(asked.bytes, bytes + strlen("$8388608\r\n\r\n"));
    free(value);
    kit_close(&kit);
}

Test(route, a_small_answer_does_not_wait_for_a_large_one)
{
    struct kit kit;
    struct kit_node *from = other(&kit, open_three(&kit));
    char *value = text_of(16u << 20);
    struct asked large, small;

    cr_assert(kit_set(&kit, "key", value));
    begin(from, &large);
    say(&large, "GETDEL key");
    ask(from, &small, "INCR other");
    until_answered(&kit, &small, 1);
    cr_assert_eq(large.n, 0);
    until_answered(&kit, &large, 1);
    cr_assert_str_eq(large.output, "$16777216\r\n", "the value is sent from where it came");
    free(value);
    kit_close(&kit);
}

Test(route, a_read_is_answered_when_the_change_beside_it_is_refused)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit);
    struct asked asked;

    store_set_limits(leader->store, 1u << 20, 0);
    begin(leader, &asked);
    say(&asked, "SETRANGE key 2000000 x");
    say(&asked, "GET key");
    until_answered(&kit, &asked, 2);
    cr_assert_str_eq(answer_of(&asked, "DEL key"), ":0\r\n");
    kit_close(&kit);
}

Test(route, an_answer_too_large_for_any_message_is_an_error)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *from = other(&kit, leader);
    char *value = text_of(12u << 20), line[500] = "MGET";
    struct asked asked;

    cr_assert(kit_set(&kit, "k", value));
    for (int i = 0; i < 100; i++) strcat(line, " k");
    forward_reads(from);
    ask(from, &asked, line);
    until_answered(&kit, &asked, 1);
    cr_assert_eq(strncmp(asked.output, "-ERR the command was executed but its reply of 1258", 51), 0, "%s",
                 asked.output);
    free(value);
    kit_close(&kit);
}

/* fill - the leader's link, until not even an answer may be put; nobody waits for what that says. */
static void fill(struct peer *peer)
{
    char *block = calloc(1, 1 << 20);
    const struct loom_slice part = slice_of(block, 1 << 20);

    while (link_accepts(peer->out, LINK_REPLY)) cr_assert(peer_send(peer, LINK_REPLY, LINK_CHANNEL_REPLY, &part, 1));
    free(block);
}

Test(route, an_answer_waits_for_space_in_its_link)
{
    struct kit kit;
    struct kit_node *leader = open_reading(&kit, true), *from = other(&kit, leader);
    struct peer *peer = peer_of_id(leader->cluster, from->wal_node->self);
    struct asked asked;

    forward_reads(from);
    ask(from, &asked, "GET key");
    kit_run(&kit, 2); /* it is there, and not looked at yet */
    cr_assert_eq(leader->queue->n_in_flight, 1);
    fill(peer);
    submit_queue_flush_all(leader->queue, clock_unix_ms());
    cr_assert_eq(leader->queue->n_in_flight, 0);
    until_answered(&kit, &asked, 1);
    cr_assert_str_eq(asked.output, "$-1\r\n");
    kit_close(&kit);
}

Test(route, a_node_that_stops_forgets_what_others_wanted)
{
    struct kit kit;
    struct kit_node *leader = open_reading(&kit, true), *from = other(&kit, leader);
    struct asked asked;

    begin(from, &asked);
    say(&asked, "GET key");
    say(&asked, "INCR key");
    submit_queue_flush_all(from->queue, clock_unix_ms());
    kit_run(&kit, 2);
    cr_assert_eq(leader->queue->n_in_flight, 2);
    kit_close(&kit);
    cr_assert_eq(mem_used(MEM_CONN), 0);
}

/* ---- waiting --------------------------------------------------------------------------------- */

Test(route, each_waits_for_its_own_time)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *from = other(&kit, leader);
    struct asked early, late;

    kit_isolate(&kit, from->index, true);
    ask(from, &early, "GET key");
    kit_run(&kit, 1000);
    ask(from, &late, "GET key");
    kit_run(&kit, 1980);
    cr_assert_eq(early.n, 0);
    kit_run(&kit, 40);
    cr_assert_eq(strncmp(early.output, "-CLUSTERDOWN", 12), 0, "'%s'", early.output);
    cr_assert(late.n == 0 && WAITING(from) == 1);
    kit_run(&kit, 960);
    cr_assert_eq(late.n, 0);
    kit_run(&kit, 40);
    cr_assert_eq(late.n, 1);
    cr_assert(WAITING(from) == 0);
    kit_close(&kit);
}

/* ---- reads that may be stale ----------------------------------------------------------------- */

Test(route, what_is_heard_late_is_not_fresh)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *node = other(&kit, leader);
    struct group *group = cluster_group_at(node->cluster, 0);
    const struct member *m = group->member;

    kit_run(&kit, 300); /* it has applied everything, and been told so */
    uint64_t now_ms = clock_boot_ms(), last = group->last_index;
    const struct raft_message message = {
        .kind = RAFT_APPEND,
        .term = raft_term(group->raft),
        .append = {.prev_index = last, .prev_term = group->applied_term, .commit = last}};
    char bytes[MESSAGE_HEAD_MAX];
    struct error error = {0};

    cr_assert(m->staleness.fresh_ms + 200 >= now_ms && m->staleness.fresh_ms <= now_ms);
    kit_isolate(&kit, leader->index, true);
    kit_run(&kit, 100);
    /* As if it had lain in a buffer since then. */
    struct loom_slice output = slice_of(bytes, message_head(&message, now_ms, 0, 0, bytes));

    kit.now_us += 60000000;
    cr_assert_eq(member_receive(node->queue, group, peer_of_id(node->cluster, leader->wal_node->self), output,
                                clock_boot_ms(), &error),
                 0, "%s", error.text);
    cr_assert(m->staleness.fresh_ms >= now_ms && m->staleness.fresh_ms < now_ms + 100, "%lu, %lu",
              m->staleness.fresh_ms, now_ms);
    kit_close(&kit);
}

Test(route, who_has_left_a_group_has_nothing_fresh)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *node = other(&kit, leader);
    struct group *group = cluster_group_at(node->cluster, 0);
    struct error error;

    cr_assert_gt(group->member->staleness.fresh_ms, 0);
    cr_assert_eq(member_forget(node->queue, group, &error), 0, "%s", error.text);
    cr_assert(!group->member->voters.belongs && group->member->staleness.fresh_ms == 0);
    kit_close(&kit);
}

/* ---- what must be durable first -------------------------------------------------------------- */

Test(route, what_waits_for_a_full_disk_is_bounded)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *to = other(&kit, leader);
    struct group *group = cluster_group_at(leader->cluster, 0);
    struct member *m = group->member;
    uint64_t position = m->outbox.meta_position, before = mem_used(MEM_LOG);
    const struct raft_message message = {
        .kind = RAFT_VOTE_RESULT, .peer = to->wal_node->self, .term = raft_term(group->raft)};

    m->outbox.meta_position = UINT64_MAX; /* it will not be */
    for (int i = 0; i < 100000; i++) member_send(group, &message);
    cr_assert(m->outbox.n_held > 0 && m->outbox.n_held <= 1024, "%zu messages", m->outbox.n_held);
    cr_assert_lt(mem_used(MEM_LOG), before + (1u << 20));
    m->outbox.meta_position = position;
    member_send_held(group);
    cr_assert(m->outbox.held == NULL && m->outbox.n_held == 0 && m->outbox.held_bytes == 0);
    kit_close(&kit);
}
