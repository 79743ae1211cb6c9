/* This file tests the reads that run on their client's thread, and each check after the grant of their ticket. */
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/wal/state/delivery.h"
#include "plugins/internal/wal/write/worker.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

#define ONE "$1\r\n1\r\n"
#define CHILD 2 /* The upper half of group 0, to which "key" belongs. */

static struct kit kit;
static struct kit_node *leader, *follower;
static struct asked reader, writer;

static void open_all(void)
{
    scratch_open();
    leader = open_three(&kit);
    follower = other(&kit, leader);
    begin(leader, &writer);
    writer.session.id++;
    answer_of(&writer, "MSET key 1 other 1");
    answer_of(&writer, "SET brief 1 EX 100");
    kit_run(&kit, 200);
}

static void close_all(void)
{
    kit_close(&kit);
    scratch_close();
}

TestSuite(local_reads, .init = open_all, .fini = close_all, .timeout = 120);

static void hold_worker(struct kit_node *node, bool holds)
{
    struct group *group = group_of(node);

    pthread_mutex_lock(&group->lock);
    if (holds) cr_assert(worker_acquire(group, 0));
    else worker_release(group);
    pthread_mutex_unlock(&group->lock);
}

/* ask_until_granted() returns when the read has its ticket back, but has not run. */
static void ask_until_granted(struct kit_node *node, const char *line)
{
    ask(node, &reader, line);
    KIT_WHILE(&kit, node->queue->done.first == NULL);
    cr_assert(reader.n == 0 && read_ticket_of(node->queue->done.first)->is_granted);
}

/* take_ticket() keeps a granted ticket from its thread, until the caller delivers it again. */
static struct request *take_ticket(struct kit_node *node)
{
    struct request_list *done = &node->queue->done;
    struct request *ticket = request_pop(&done->first);

    cr_assert_null(done->first);
    done->last = &done->first;
    return ticket;
}

static struct store_key key_at(struct kit_node *node, const char *name)
{
    struct store_key key;

    store_key_make(node->store, slice_of_text(name), 0, &key);
    return key;
}

Test(local_reads, no_worker_is_needed)
{
    for (uint32_t i = 0; i < 3; i++) hold_worker(&kit.nodes[i], true);
    say(&writer, "SET key 2");
    for (uint32_t i = 0; i < 3; i++) {
        begin(&kit.nodes[i], &reader);
        cr_assert_str_eq(answer_of(&reader, "GET key"), ONE);
        reader.session.waiting = SESSION_REQUESTS;
        cr_assert_str_eq(answer_of(&reader, "MGET key other"), "*2\r\n" ONE ONE);
    }
    cr_assert_eq(writer.n, 2);
    for (uint32_t i = 0; i < 3; i++) hold_worker(&kit.nodes[i], false);
    until_answered(&kit, &writer, 3);
}

Test(local_reads, a_read_waits_for_the_write_of_its_connection)
{
    hold_worker(leader, true);
    ask(leader, &writer, "SET key 2");
    begin(leader, &reader); /* Both are the same client. */
    reader.session.waiting = SESSION_REQUESTS;
    say(&reader, "GET key");
    kit_run(&kit, 50);
    cr_assert_eq(reader.n, 0);
    hold_worker(leader, false);
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, "$1\r\n2\r\n");
}

Test(local_reads, a_write_after_the_grant_is_hidden_until_its_commit)
{
    ask_until_granted(leader, "MGET other key");
    kit_isolate(&kit, leader->index, true);
    say(&writer, "SET key 2");
    kit_run(&kit, 50);
    cr_assert_eq(reader.n, 0, "%s", reader.output);
}

Test(local_reads, data_that_were_removed_after_the_grant_are_not_read)
{
    ask_until_granted(follower, "GET key");
    cr_assert_eq(member_forget(follower->queue, group_of(follower), &(struct error){0}), 0);
    submit_queue_run(follower->queue);
    cr_assert(!kit_has(&kit, follower->index, "key"));
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, ONE);
}

Test(local_reads, data_that_were_quarantined_after_the_grant_are_not_read)
{
    const struct store_key key = key_at(follower, "key");

    ask_until_granted(follower, "GET key");
    struct request *ticket = take_ticket(follower);

    partition_lock(key.partition, 0);
    *entry_value_part(partition_find(&key, STORE_PEEK)) = '5';
    partition_unlock(key.partition);
    answer_of(&writer, "APPEND key x");
    KIT_WHILE(&kit, !check_is_quarantined(group_of(follower)));
    request_deliver(follower->queue, ticket);
    submit_queue_run(follower->queue);
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, "$2\r\n1x\r\n");
}

/* The follower has not heard of the split when the read arrives, and so asks for the read index of the parent. */
Test(local_reads, a_read_sees_the_writes_of_a_child_group)
{
    follower->up = false; /* Its process is suspended. */
    cr_assert_eq(member_split(leader->queue, group_of(leader), &(struct error){0}), 0);
    KIT_WHILE(&kit, !member_leads(cluster_group_at(leader->cluster, CHILD)));
    cr_assert_str_eq(answer_of(&writer, "SET key 2"), "+OK\r\n");
    follower->up = true;
    ask(follower, &reader, "GET key");
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, "$1\r\n2\r\n");
}

/* The follower's clock moves beyond the leader's, as it does if that node is elected. */
Test(local_reads, a_key_does_not_expire_after_the_grant)
{
    ask_until_granted(follower, "GET brief");
    group_timestamp(group_of(follower), clock_unix_ms() + 101000);
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, ONE);
}

/* The second read could otherwise see older data than the first, once the first has its reply. */
Test(local_reads, later_reads_follow_a_read_that_is_routed)
{
    ask_until_granted(follower, "GET brief");
    group_timestamp(group_of(follower), clock_unix_ms() + 101000);
    reader.session.waiting = SESSION_REQUESTS;
    say(&reader, "GET key");
    submit_queue_flush_all(follower->queue, clock_unix_ms());
    cr_assert_eq(follower->cluster->forwarding->n_forwards, 2);
    until_answered(&kit, &reader, 2);
}

Test(local_reads, earlier_reads_precede_a_read_that_is_routed)
{
    ask(follower, &reader, "GET key");
    reader.session.waiting = SESSION_REQUESTS;
    reader.session.tracks = true; /* A follower forwards such a read. */
    say(&reader, "GET other");
    submit_queue_flush_all(follower->queue, clock_unix_ms());
    cr_assert_eq(follower->cluster->forwarding->n_forwards, 2);
    until_answered(&kit, &reader, 2);
}

Test(local_reads, a_locked_partition_does_not_stop_the_thread)
{
    struct partition *p = key_at(follower, "key").partition;

    ask_until_granted(follower, "MGET other key");
    partition_lock(p, clock_unix_ms());
    submit_queue_run(follower->queue);
    partition_unlock(p);
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, "*2\r\n" ONE ONE);
    cr_assert_eq(follower->cluster->forwarding->n_forwards, 1);
}
