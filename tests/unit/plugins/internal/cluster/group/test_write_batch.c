/* This file tests write batches in a cluster: their commit and their rollback. */
#include <signal.h>

#include "core/base/mem.h"
#include "core/base/random.h"
#include "core/command/unit.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/write/group.h"
#include "plugins/internal/wal/write/worker.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

#define PARTS_COMMAND                                                                                                  \
    "MSET a 0123456789012345678901234567890123456789 b 0123456789012345678901234567890123456789 "                      \
    "c 0123456789012345678901234567890123456789 d 0123456789012345678901234567890123456789 "                           \
    "e 0123456789012345678901234567890123456789"

static struct kit kit;
static struct kit_node *leader, *second, *third;
static struct asked writer, reader;

static void open_all(void)
{
    scratch_open();
    leader = open_reading(&kit, true);
    second = other(&kit, leader);
    third = other(&kit, second);
    begin(leader, &writer);
    begin(leader, &reader);
    reader.session.id++;
    cr_assert_str_eq(answer_of(&writer, "SET old 1"), "+OK\r\n");
    kit_run(&kit, 200);
}

static void close_all(void)
{
    for (uint32_t i = 0; i < 3; i++) cr_expect_not(kit.nodes[i].up && kit.nodes[i].dead, "%s", kit.nodes[i].fatal);
    kit_close(&kit);
    scratch_close();
}

TestSuite(write_batch, .init = open_all, .fini = close_all, .timeout = 120);

static bool has(const struct kit_node *node, const char *key) { return kit_has(&kit, node->index, key); }

static bool another_leads(void) { return member_leads(group_of(second)) || member_leads(group_of(third)); }

/* execute_alone() executes a command at the leader after cutting it off from the other nodes. */
static void execute_alone(const char *line)
{
    kit_isolate(&kit, leader->index, true);
    ask(leader, &writer, line);
    cr_assert_not_null(group_of(leader)->head);
}

/* return_as_follower() reconnects the old leader after an election, and waits until it has resolved its batches. */
static void return_as_follower(void)
{
    KIT_WHILE(&kit, !another_leads());
    kit_isolate(&kit, leader->index, false);
    KIT_WHILE(&kit, group_of(leader)->head != NULL || member_installing(group_of(leader)->member));
}

/* assert_same_data() requests a scrub, which every node must pass. */
static void assert_same_data(void)
{
    struct check_view view;

    for (uint32_t i = 0; i < 3; i++) {
        check_view(kit.nodes[i].cluster, &view);
        uint64_t before = view.n_scrubs;

        if (before == 0) check_request_scrub(kit.nodes[i].cluster);
        KIT_WHILE(&kit, (check_view(kit.nodes[i].cluster, &view), view.n_scrubs + view.n_divergences == 0));
        cr_assert_eq(view.n_divergences, 0, "node %u", i);
    }
}

static void take_snapshot(struct kit_node *node)
{
    cr_assert_eq(wal_node_snapshot_start(node->wal_node, &(struct error){0}), 0);
    cr_assert(wal_node_snapshot_step(node->wal_node));
}

Test(write_batch, only_a_read_of_an_uncommitted_key_waits)
{
    ask(leader, &writer, "SET new 1");
    say(&reader, "GET old");
    cr_assert(reader.n == 1 && leader->wal_node->n_waiting_reads == 0);
    say(&reader, "GET new");
    submit_queue_flush_all(leader->queue, clock_unix_ms());
    cr_assert(reader.n == 1 && writer.n == 0 && leader->wal_node->n_waiting_reads == 1);
    until_answered(&kit, &reader, 2);
    cr_assert_str_eq(reader.output, "$1\r\n1\r\n");
}

/* A forwarded command that may be slow names its client, and GET does not. */
Test(write_batch, a_forwarded_read_waits_for_a_slow_command_of_its_client)
{
    ask(second, &writer, "MSET new 1 other 2");
    writer.session.waiting = SESSION_REQUESTS;
    say(&writer, "GET old");
    submit_queue_flush_all(second->queue, clock_unix_ms());
    KIT_WHILE(&kit, writer.n == 0);
    cr_assert(has(leader, "new") && group_of(leader)->head == NULL, "the read was answered before the commit");
    until_answered(&kit, &writer, 2);
}

/* The read would otherwise wait for a ReadIndex round, and run again if that failed. */
Test(write_batch, a_commit_releases_the_reads_before_it)
{
    struct group *group = group_of(leader);

    STORE_RELAXED(group->member->lease.forfeited_term, raft_term(group->raft));
    STORE_RELAXED(group->member->lease.until_ms, 0);
    ask(leader, &reader, "GET old");
    ask(leader, &writer, "SET old 2");
    pthread_mutex_lock(&group->lock);
    STORE_RELAXED(group->member->leads, false); /* No round can end. */
    group->member->ready_applied = UINT64_MAX;
    pthread_mutex_unlock(&group->lock);
    KIT_WHILE(&kit, writer.n == 0);
    cr_assert_eq(reader.n, 1);
    cr_assert_str_eq(reader.output, "$1\r\n1\r\n");
}

Test(write_batch, an_invalid_read_that_meets_a_hazard_gets_its_error)
{
    execute_alone("SET new 1");
    say(&reader, "SCAN abc");
    cr_assert_str_eq(reader.output, "-ERR invalid cursor\r\n");
}

Test(write_batch, a_read_overtakes_writes_that_wait_for_capacity)
{
    const uint64_t excess_bytes = 1ull << 30;

    STORE_RELAXED(group_of(leader)->member->lease.forfeited_term, raft_term(group_of(leader)->raft));
    STORE_RELAXED(group_of(leader)->member->lease.until_ms, 0);
    group_of(leader)->unresolved_bytes += excess_bytes;
    ask(leader, &writer, "SET old 2");
    cr_assert_str_eq(answer_of(&reader, "GET old"), "$1\r\n1\r\n");
    cr_assert_eq(writer.n, 0);
    group_of(leader)->unresolved_bytes -= excess_bytes;
    until_answered(&kit, &writer, 1);
    cr_assert_str_eq(writer.output, "+OK\r\n");
}

Test(write_batch, a_barrier_that_meets_an_open_batch_is_proposed_after_it)
{
    struct group *group = group_of(leader);

    pthread_mutex_lock(&group->lock);
    cr_assert(worker_acquire(group, 0));
    cr_assert(group_open_batch(leader->queue, group));
    uint64_t index = member_request_barrier(group, slice_of(NULL, 0));

    cr_assert_eq(index, group->last_index + 1);
    group_close_batch(group);
    worker_release(group);
    worker_run(leader->queue, group);
    pthread_mutex_unlock(&group->lock);
    cr_assert_eq(group->last_index, index);
    KIT_WHILE(&kit, group_of(second)->applied < index);
}

Test(write_batch, a_truncated_batch_is_undone_and_its_command_runs_once)
{
    execute_alone("INCR old");
    return_as_follower();
    until_answered(&kit, &writer, 1);
    cr_assert_str_eq(writer.output, ":2\r\n");
    cr_assert(leader->wal_node->n_undone == 1);
    assert_same_data();
}

/* The log has no reply for a client of the leader, so the reply must come from the request itself. */
Test(write_batch, an_abandoned_batch_that_commits_is_not_applied_again)
{
    ask(leader, &writer, "INCR old");
    KIT_WHILE(&kit, group_of(second)->last_index < group_of(leader)->last_index);
    kit_isolate(&kit, leader->index, true);
    cr_assert_eq(writer.n, 0);
    return_as_follower();
    until_answered(&kit, &writer, 1);
    cr_assert_str_eq(writer.output, ":2\r\n");
    cr_assert_eq(leader->wal_node->n_undone, 0);
    cr_assert_str_eq(answer_of(&reader, "GET old"), "$1\r\n2\r\n");
    assert_same_data();
}

Test(write_batch, a_token_is_rolled_back_with_its_command)
{
    execute_alone("LOOM.ONCE token INCR old");
    return_as_follower();
    until_answered(&kit, &writer, 1);
    cr_assert_str_eq(writer.output, ":2\r\n");
    cr_assert_str_eq(answer_of(&writer, "LOOM.ONCE token INCR old"), ":2\r\n");
    cr_assert_str_eq(answer_of(&reader, "GET old"), "$1\r\n2\r\n");
}

Test(write_batch, a_snapshot_leaves_out_a_batch_that_commits_later)
{
    execute_alone("SET new 1");
    take_snapshot(leader);
    cr_assert(leader->wal_node->n_undone == 1 && !has(leader, "new"));
    kit_isolate(&kit, leader->index, false);
    until_answered(&kit, &writer, 1);
    cr_assert_str_eq(writer.output, "+OK\r\n");
    KIT_WHILE(&kit, !has(leader, "new"));
    assert_same_data();
}

static void run_worker(void)
{
    pthread_mutex_lock(&group_of(leader)->lock);
    worker_run(leader->queue, group_of(leader));
    pthread_mutex_unlock(&group_of(leader)->lock);
}

/* execute_large() executes a transaction whose payload is proposed in parts of the real size. */
static void execute_large(size_t bytes)
{
    char *value = mem_zalloc(MEM_OTHER, bytes);
    const struct loom_slice argv[] = {slice_of("SET", 3), slice_of("large", 5), slice_of(value, bytes)};
    struct reply reply = {0};

    leader->cluster->settings.chunk_bytes = (uint32_t)bytes; /* This avoids an upload. */
    begin(leader, &writer);
    say(&writer, "MULTI");
    reply_begin(&reply, 2, 0);
    execute_batch(&leader->executor, &writer.session, &reply, &(struct execute_item){3, argv, NULL}, 1,
                  clock_unix_ms());
    reply_free(&reply);
    mem_free(MEM_OTHER, value);
    leader->queue->is_worker = false;
    say(&writer, "EXEC");
    submit_queue_flush_all(leader->queue, clock_unix_ms());
    leader->queue->is_worker = true;
    leader->cluster->settings.chunk_bytes = 0;
    run_worker();
}

Test(write_batch, the_cluster_thread_runs_between_two_parts)
{
    struct group *group = group_of(leader);
    uint64_t before = group->last_index;

    execute_large(5000000);
    for (uint64_t n_parts = 1; n_parts <= 3; n_parts++) {
        run_worker();
        cr_assert_eq(group->last_index, before + n_parts);
        member_tick(leader->cluster->queue, group, clock_boot_ms());
    }
    KIT_WHILE(&kit, !has(second, "large"));
}

Test(write_batch, a_request_behind_a_slow_batch_has_no_deadline_until_that_is_resolved)
{
    struct group *group = group_of(leader);

    execute_large(3000000);
    leader->has_no_worker = true;
    ask(second, &reader, "INCR old");
    kit_run(&kit, 5000);
    cr_assert(member_unproposed(group) != NULL && reader.n == 0, "%s", reader.output);
    /* A snapshot undoes the batch, so that the worker must apply it from the log. */
    pthread_mutex_lock(&group->lock);
    cr_assert(member_propose_next(group) && member_unproposed(group) == NULL && worker_acquire(group, 0));
    cr_assert_eq(group_undo_batches(group), 0);
    worker_release(group);
    pthread_mutex_unlock(&group->lock);
    kit_run(&kit, 5000);
    cr_assert(group->head != NULL && reader.n == 0, "%s", reader.output);
    leader->has_no_worker = false;
    until_answered(&kit, &reader, 1);
    cr_assert_str_eq(reader.output, ":2\r\n");
    KIT_WHILE(&kit, group->member->sessions.watch.batch_ms != 0);
}

Test(write_batch, parts_are_applied_together_and_after_a_restart)
{
    uint64_t before = group_of(leader)->last_index;

    leader->cluster->settings.chunk_bytes = 48;
    second->has_no_worker = true;
    cr_assert_str_eq(answer_of(&writer, PARTS_COMMAND), "+OK\r\n");
    cr_assert_gt(group_of(leader)->last_index, before + 2);
    cr_assert_eq(entry_cache_at(&group_of(leader)->member->cache, before + 1)->type, RAFT_PART);
    kit_run(&kit, 200);
    cr_assert(has(third, "a") && has(third, "e") && !has(second, "a"));
    kit_crash(&kit, second->index);
    second->has_no_worker = false;
    kit_start(&kit, second->index);
    KIT_WHILE(&kit, !has(second, "a"));
    cr_assert(has(second, "e"));
    assert_same_data();
}

Test(write_batch, parts_without_an_end_are_skipped_in_the_next_term)
{
    struct group *group = group_of(leader);

    pthread_mutex_lock(&group->lock);
    cr_assert_eq(member_submit(group, RAFT_PART, slice_of("a beginning", 11)), 0);
    pthread_mutex_unlock(&group->lock);
    kit_run(&kit, 200);
    cr_assert(group_of(second)->commit == group->last_index && group_of(second)->applied < group->last_index);
    kit_crash(&kit, leader->index);
    KIT_WHILE(&kit, !another_leads());
    cr_assert(kit_set(&kit, "new", "1"));
    kit_start(&kit, leader->index);
    KIT_WHILE(&kit, !has(leader, "new"));
    assert_same_data();
}

/* lose_a_flush() makes the leader execute a FLUSHALL that is never committed, and whose client gives up. */
static void lose_a_flush(void)
{
    execute_alone("FLUSHALL");
    cr_assert_not(has(leader, "old"));
    KIT_WHILE(&kit, writer.n == 0);
    cr_assert_eq(writer.output[0], '-');
    return_as_follower();
    cr_assert(leader->wal_node->n_undone == 1 && has(leader, "old"));
}

Test(write_batch, a_lost_flush_is_undone)
{
    lose_a_flush();
    assert_same_data();
}

Test(write_batch, a_lost_flush_is_undone_after_a_snapshot)
{
    answer_of(&writer, "LOOM.ONCE token INCR old");
    take_snapshot(leader);
    leader->cluster->settings.chunk_bytes = 48;
    answer_of(&writer, PARTS_COMMAND);
    answer_of(&writer, "APPEND old x");
    lose_a_flush();
    cr_assert(has(leader, "e"));
    assert_same_data();
    kit_until(&kit, kit_settled, 60000);
    cr_assert_str_eq(answer_of(&writer, "LOOM.ONCE token INCR old"), ":2\r\n");
    take_snapshot(leader);
}

Test(write_batch, an_abandoned_flush_does_not_block_a_snapshot)
{
    struct group *group = group_of(leader);

    execute_alone("FLUSHALL");
    KIT_WHILE(&kit, !group->head->is_abandoned);
    cr_assert_eq(wal_node_snapshot_start(leader->wal_node, &(struct error){0}), 0);
    cr_assert(wal_node_snapshot_step(leader->wal_node));
    cr_assert(has(leader, "old"));
    take_snapshot(leader);
    return_as_follower();
    assert_same_data();
}

Test(write_batch, a_handover_waits_for_the_batches)
{
    struct group *group = group_of(leader);

    ask(leader, &writer, "FLUSHALL");
    cr_assert_eq(member_transfer(leader->queue, group, second->wal_node->self, clock_boot_ms(), &(struct error){0}), 0);
    cr_assert(!raft_transferring(group->raft) && !member_may_execute(group));
    KIT_WHILE(&kit, !raft_transferring(group->raft));
    cr_assert_null(group->head);
    KIT_WHILE(&kit, !member_leads(group_of(second)));
    cr_assert(writer.n == 1 && leader->wal_node->n_undone == 0);
}

Test(write_batch, a_planned_handover_is_dropped_if_its_target_fails)
{
    struct group *group = group_of(leader);
    uint64_t id = second->wal_node->self;

    kit_crash(&kit, second->index);
    KIT_WHILE(&kit, peer_reachable(peer_of_id(leader->cluster, id)));
    ask(leader, &writer, "INCR old");
    cr_assert_eq(member_transfer_planned(leader->queue, group, id, clock_boot_ms(), &(struct error){0}), 0);
    cr_assert_eq(group->member->handover.id, id);
    KIT_WHILE(&kit, group->member->handover.id != 0);
    cr_assert(!raft_transferring(group->raft) && member_leads(group));
}

Test(write_batch, a_busy_worker_causes_no_election_and_loses_no_request)
{
    struct group *group = group_of(leader);
    uint64_t term = raft_term(group->raft);

    pthread_mutex_lock(&group->lock);
    cr_assert(worker_acquire(group, 0));
    cr_assert_not(worker_acquire(group, 0));
    pthread_mutex_unlock(&group->lock);
    ask(leader, &writer, "INCR old");
    kit_run(&kit, 2000);
    cr_assert(writer.n == 0 && member_leads(group) && raft_term(group->raft) == term);
    pthread_mutex_lock(&group->lock);
    worker_release(group);
    pthread_mutex_unlock(&group->lock);
    until_answered(&kit, &writer, 1);
    cr_assert_str_eq(writer.output, ":2\r\n");
}

Test(write_batch, a_reported_read_of_a_locked_partition_is_left_to_the_worker)
{
    struct store_key key;

    store_key_make(leader->store, slice_of("old", 3), 0, &key);
    uint64_t accesses = key.partition->clock;

    begin(second, &reader);
    leader->has_no_worker = true;
    partition_lock(key.partition, 0);
    cr_assert_str_eq(answer_of(&reader, "GET old"), "$1\r\n1\r\n");
    partition_unlock(key.partition);
    leader->has_no_worker = false;
    KIT_WHILE(&kit, key.partition->clock == accesses);
}

Test(write_batch, a_holder_of_the_group_lock_may_not_lock_a_partition, .signal = SIGABRT)
{
    pthread_mutex_lock(&group_of(leader)->lock);
    has(leader, "old");
}

Test(write_batch, a_payload_may_exceed_the_bound_of_the_wal)
{
    const size_t bytes = 12u << 20;
    char *value = mem_zalloc(MEM_OTHER, bytes);
    const struct loom_slice argv[] = {slice_of("SET", 3), slice_of("large", 5), slice_of(value, bytes)};
    struct reply reply = {0};
    struct random random;

    random_seed(&random, 1);
    for (size_t i = 0; i < bytes; i++) value[i] = (char)random_below(&random, 256); /* This does not compress. */
    for (uint32_t i = 0; i < 3; i++) {
        kit.nodes[i].wal_node->settings.snapshot_wal_bytes = kit.nodes[i].setup.snapshot_wal_bytes = 1u << 20;
        kit.nodes[i].cluster->settings.chunk_bytes = 0;
    }
    kit_run(&kit, 10);
    cr_assert_lt(second->wal_node->limits.entries_until, bytes / 2);
    /* EXEC and scripts produce such a payload without an upload. */
    begin(leader, &writer);
    say(&writer, "MULTI");
    reply_begin(&reply, 2, 0);
    execute_batch(&leader->executor, &writer.session, &reply, &(struct execute_item){3, argv, NULL}, 1,
                  clock_unix_ms());
    reply_free(&reply);
    mem_free(MEM_OTHER, value);
    uint64_t before = group_of(leader)->last_index;

    say(&writer, "EXEC");
    KIT_WHILE(&kit, writer.n < 2 || !has(second, "large") || !has(third, "large"));
    cr_assert_str_eq(writer.output, "*1\r\n+OK\r\n");
    cr_assert_geq(group_of(leader)->last_index, before + 10);
    cr_assert_gt(second->wal_node->status.snapshots, 0);
}

static const char *transaction_of(const char *const *lines)
{
    cr_assert_str_eq(answer_of(&writer, "MULTI"), "+OK\r\n");
    for (; *lines != NULL; lines++) cr_assert_str_eq(answer_of(&writer, *lines), "+QUEUED\r\n");
    return answer_of(&writer, "EXEC");
}

Test(write_batch, a_transaction_that_flushes_and_fills_the_entry_is_rolled_back)
{
    unit_limits.max_logged_bytes = 150;
    const char *said = transaction_of((const char *[]){"FLUSHDB", "SET kept 1", PARTS_COMMAND, "SET later 1", NULL});

    cr_assert_not_null(strstr(said, "-OOM the command was rolled back"), "%s", said);
    cr_assert(!has(leader, "kept") && has(leader, "old") && !has(leader, "a") && !has(leader, "later"));
    assert_same_data();
}

Test(write_batch, a_copy_counts_as_new_data_and_a_rename_does_not)
{
    cr_assert_str_eq(answer_of(&writer, "SETRANGE large 999999 x"), ":1000000\r\n");
    unit_limits.max_bytes = 100000;
    cr_assert_str_eq(transaction_of((const char *[]){"RENAME large moved", "MOVE moved 1", NULL}),
                     "*2\r\n+OK\r\n:1\r\n");
    cr_assert_str_eq(answer_of(&writer, "SETRANGE large 999999 x"), ":1000000\r\n");
    cr_assert_not_null(strstr(transaction_of((const char *[]){"COPY large copy", NULL}), "server.transaction_max"));
}

Test(write_batch, a_follower_frees_the_cached_parts_that_it_has_copied)
{
    struct group *group = group_of(second);

    leader->cluster->settings.chunk_bytes = 64;
    group->member->cache.bytes_max = 0;
    group->worker.is_active = true;
    cr_assert_str_eq(answer_of(&writer, PARTS_COMMAND), "+OK\r\n");
    KIT_WHILE(&kit, !member_has_entries(group));
    cr_assert_gt(group->member->cache.bytes, 200);
    pthread_mutex_lock(&group->lock);
    cr_assert(member_apply(second->queue, group));
    cr_assert_eq(group->member->cache.bytes, 0);
    worker_release(group);
    pthread_mutex_unlock(&group->lock);
    cr_assert(has(second, "e"));
}

/* ---- scarce memory ------------------------------------------------------------------------------------------- */

/* leave_available() sets the limit that the three nodes share. The large charge hides the unaccounted memory, except
 * for the free space in jemalloc's pages, which are larger on arm64. */
static void leave_available(uint64_t bytes)
{
    mem_charge(MEM_OTHER, INT64_C(1) << 36);
    for (int i = 0; i < 2; i++) mem_limit_set(0, 0); /* Unaccounted memory counts once it has been measured twice. */
    mem_limit_set(mem_total_used() + mem_limit_get().unaccounted_bytes + bytes + (8u << 20), 8u << 20);
}

Test(write_batch, a_follower_asks_for_the_memory_of_a_short_entry_with_a_large_result)
{
    ask(leader, &writer, "SETRANGE large 8000000 x");
    leave_available(2u << 20); /* A follower may also use half of the reserve. */
    until_answered(&kit, &writer, 1);
    KIT_WHILE(&kit, group_of(second)->commit < group_of(leader)->commit);
    kit_run(&kit, 200);
    cr_assert(!has(second, "large") && mem_available_bytes() < 0);
    leave_available(32u << 20);
    KIT_WHILE(&kit, !has(second, "large") || !has(third, "large"));
    cr_assert(mem_available_bytes() > 8 << 20 && !group_of(second)->member->memory_wait.has_timed_out);
}

/* A member goes on only if its data is within its limit. Otherwise it gives up its keys or stops. */
Test(write_batch, a_follower_does_not_wait_for_memory_forever)
{
    for (uint32_t i = 0; i < 3; i++) store_set_limits(kit.nodes[i].store, 64u << 20, 0);
    ask(leader, &writer, "SETRANGE large 8000000 x");
    leave_available(0);
    kit_run(&kit, HEADROOM_WAIT_MS / 2);
    cr_assert(!has(second, "large") && !has(third, "large"));
    kit_run(&kit, HEADROOM_WAIT_MS / 2 + 1000);
    cr_assert(has(second, "large") && has(third, "large"));
    cr_assert_str_eq(answer_of(&reader, "DEL large"), ":1\r\n");
    KIT_WHILE(&kit, has(second, "large") || has(third, "large"));
}

Test(write_batch, a_write_waits_for_memory_and_keeps_its_place)
{
    ask(second, &writer, "SET new 1");
    say(&writer, "APPEND new 2");
    leave_available(0);
    kit_run(&kit, WRITE_WAIT_MS / 2);
    cr_assert(!has(leader, "new") && mem_available_bytes() < -(1 << 20), "the demand makes clients give way");
    cr_assert_str_eq(answer_of(&reader, "GET old"), "$1\r\n1\r\n");
    leave_available(32u << 20);
    until_answered(&kit, &writer, 2);
    cr_assert_str_eq(writer.output, ":2\r\n");
}

Test(write_batch, a_removal_does_not_wait_forever_behind_writes)
{
    begin(second, &writer);
    for (int i = 0; i < 5; i++) say(&writer, "SET new 1");
    say(&writer, "DEL old");
    leave_available(0);
    kit_run(&kit, WRITE_WAIT_MS + 200);
    cr_assert(!has(leader, "old"));
}

Test(write_batch, preimages_make_leaders_and_followers_wait)
{
    struct store *stores[] = {group_of(leader)->wal_node->store, group_of(third)->wal_node->store};

    for (int i = 0; i < 2; i++) {
        checkpoint_set_bound(stores[i], 1);
        cr_assert_eq(checkpoint_begin(stores[i]), 0);
    }
    cr_assert_str_eq(answer_of(&writer, "SET old 2"), "+OK\r\n");
    KIT_WHILE(&kit, !checkpoint_full(stores[1]));
    ask(second, &writer, "SET new 1");
    kit_run(&kit, 300);
    cr_assert(!has(leader, "new"));
    checkpoint_end(stores[0]);
    kit_run(&kit, 500);
    cr_assert(has(second, "new") && !has(third, "new"));
    checkpoint_end(stores[1]);
    kit_run(&kit, 100);
    cr_assert(has(third, "new"));
}

Test(write_batch, a_large_forwarded_reply_is_refused_without_memory)
{
    cr_assert_str_eq(answer_of(&writer, "SETRANGE large 8000000 x"), ":8000001\r\n");
    KIT_WHILE(&kit, !has(second, "large") || !has(third, "large"));
    leave_available(6u << 20);
    ask(second, &writer, "GETEX large PERSIST");
    until_answered(&kit, &writer, 1);
    cr_assert_str_eq(writer.output, "-" REQUEST_REPLY_NOT_SENT "\r\n");
}

Test(write_batch, a_member_catches_up_within_the_available_memory)
{
    cr_assert_str_eq(answer_of(&writer, "SETRANGE large 499999 x"), ":500000\r\n");
    kit_isolate(&kit, third->index, true);
    uint64_t before = mem_used(MEM_LOG), most = 0;

    leave_available(16u << 20);
    for (int i = 0; i < 40; i++) cr_assert_str_eq(answer_of(&writer, "BITOP NOT large large"), ":500000\r\n");
    cr_assert_gt(group_of(leader)->member->hinted + 10, group_of(leader)->commit, "recovery would hold all entries");
    kit_isolate(&kit, third->index, false);
    KIT_WHILE(&kit, (most = mem_used(MEM_LOG) > most ? mem_used(MEM_LOG) : most,
                     group_of(third)->applied < group_of(leader)->applied));
    cr_assert_lt(most, before + (16u << 20));
    assert_same_data();
}
