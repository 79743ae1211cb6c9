/* This file tests reads that a follower serves locally. */
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

static struct kit kit;
static struct kit_node *leader, *from;
static struct asked reader, writer;

static void open_all(void)
{
    scratch_open();
    leader = open_reading(&kit, true);
    from = other(&kit, leader);
    begin(from, &reader);
    begin(leader, &writer);
}

static void close_all(void)
{
    kit_close(&kit);
    scratch_close();
}

TestSuite(follower, .init = open_all, .fini = close_all, .timeout = 120);

Test(follower, it_reads_every_answered_write_without_waiting_for_a_heartbeat)
{
    for (uint32_t i = 1; i < 10; i++) {
        answer_of(&writer, "INCR key");
        say(&reader, "GET key");
        kit_run(&kit, 10);
        cr_assert(reader.n == i && reader.output[4] == (char)('0' + i), "%u: %s", i, reader.output);
    }
    cr_assert_eq(from->cluster->forwarding->n_forwards, 0);
}

Test(follower, a_pipeline_of_reads_shares_one_question)
{
    reader.session.waiting = SESSION_REQUESTS;
    for (int i = 0; i < 50; i++) say(&reader, "MGET a b");
    until_answered(&kit, &reader, 50);
    cr_assert(from->cluster->forwarding->n_forwards == 0 && from->cluster->groups->n_reads_index == 1);
}

Test(follower, reads_before_and_behind_a_change_go_with_it)
{
    struct asked change, behind;

    ask(from, &reader, "GET key");
    begin(from, &change); /* all three are the same client */
    begin(from, &behind);
    change.session.waiting = behind.session.waiting = SESSION_REQUESTS;
    say(&change, "SET key 1");
    submit_queue_flush_all(from->queue, clock_unix_ms());
    cr_assert_str_eq(answer_of(&behind, "GET key"), "$1\r\n1\r\n");
    cr_assert_str_eq(reader.output, "$-1\r\n");
    cr_assert_eq(from->cluster->forwarding->n_forwards, 3);
}

Test(follower, a_read_outlives_the_leader)
{
    answer_of(&writer, "SET key 1");
    ask(from, &reader, "GET key");
    kit_crash(&kit, leader->index);
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, "$1\r\n1\r\n");
}

Test(follower, keys_expire_by_the_leaders_clock)
{
    answer_of(&writer, "SET key 1 EX 100");
    group_timestamp(group_of(leader), clock_unix_ms() + 101000);
    cr_assert_str_eq(answer_of(&reader, "GET key"), "$-1\r\n");
    cr_assert(from->cluster->forwarding->n_forwards == 0 &&
              store_used_bytes(from->store) == store_used_bytes(leader->store));
    cr_assert_gt(store_used_bytes(from->store), 0);
}

Test(follower, a_lease_reads_nothing_older_than_a_follower_may_have_shown)
{
    struct group *group = group_of(leader);

    answer_of(&writer, "SET key 1");
    cr_assert(reads_lease(group, kit.now_us / 1000));
    group->commit++; /* as another thread sees it, in the middle of a turn */
    cr_assert(!reads_lease(group, kit.now_us / 1000));
    group->commit--;
}

/* leader_accesses() returns the number of accesses that the leader's eviction policies have seen. */
static uint64_t leader_accesses(void)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < store_n_partitions(leader->store); i++) n += store_partition(leader->store, i)->clock;
    return n;
}

Test(follower, keys_that_do_not_fit_in_one_request_are_sent_with_the_next)
{
    char line[450];

    snprintf(line, sizeof line, "INCR %0400d", 1);
    answer_of(&writer, line);
    uint64_t before = leader_accesses();

    snprintf(line, sizeof line, "GET %0400d", 1);
    reader.session.waiting = SESSION_REQUESTS;
    for (int i = 0; i < 500; i++) say(&reader, line);
    until_answered(&kit, &reader, 500);
    cr_assert_eq(leader_accesses() - before, 500);
    cr_assert_eq(from->cluster->forwarding->n_forwards, 0);
}

Test(follower, the_leaders_cluster_thread_only_queues_a_bounded_number_of_keys)
{
    char line[450];

    snprintf(line, sizeof line, "INCR %0400d", 1);
    answer_of(&writer, line);
    uint64_t before = leader_accesses();

    leader->has_no_worker = true;
    snprintf(line, sizeof line, "GET %0400d", 1);
    reader.session.waiting = SESSION_REQUESTS;
    for (int i = 0; i < 4000; i++) say(&reader, line);
    until_answered(&kit, &reader, 4000);
    cr_assert(leader_accesses() == before && from->cluster->forwarding->n_forwards == 0);
    leader->has_no_worker = false;
    kit_run(&kit, 2);
    uint64_t bytes = (leader_accesses() - before) * 403;

    cr_assert(bytes > 900u << 10 && bytes <= 1u << 20, "%lu", (unsigned long)bytes);
}

/* reported_of() reads one key n times in a row, and returns the number of reads that reach the leader. */
static uint64_t reported_of(uint32_t n)
{
    uint64_t before = leader_accesses();

    for (uint32_t i = 0; i < n; i++) say(&reader, "GET key");
    kit_run(&kit, 300);
    return leader_accesses() - before;
}

Test(follower, readonly_reads_are_reported_and_sampled_if_there_are_too_many)
{
    const uint32_t n_full = 32768 / store_n_partitions(from->store);

    answer_of(&writer, "INCR key");
    kit_run(&kit, 300);
    reader.session.readonly = true;
    cr_assert_eq(reported_of(n_full), n_full);
    uint64_t n_sampled = reported_of(8 * n_full);

    cr_assert(n_sampled > n_full + n_full / 4 && n_sampled < 2 * n_full, "%lu", (unsigned long)n_sampled);
    cr_assert_eq(reported_of(100), 100);
    reader.session.no_touch = true;
    cr_assert_eq(reported_of(100), 0);
}

Test(follower, a_follower_with_readonly_reads_applies_a_write_before_the_next_heartbeat)
{
    answer_of(&writer, "INCR key");
    kit_run(&kit, 300);
    reader.session.readonly = true;
    reported_of(1);
    for (int i = 0; i < 5; i++) {
        answer_of(&writer, "INCR key");
        kit_run(&kit, 5);
        cr_assert_eq(cluster_group_at(from->cluster, 0)->applied, cluster_group_at(leader->cluster, 0)->applied);
    }
}
