/* This file tests the upload of large values in chunks before their command. These tests use 4-byte chunks. */
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/unit.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

#define VALUE "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

static struct kit kit;
static struct kit_node *leader, *from, *third;
static struct asked asked;

static void open_all(void)
{
    scratch_open();
    leader = open_three(&kit);
    from = other(&kit, leader);
    third = other(&kit, from);
    for (uint32_t i = 0; i < 3; i++) kit.nodes[i].cluster->settings.chunk_bytes = 4;
    begin(from, &asked);
}

static void close_all(void)
{
    kit_close(&kit);
    cr_assert(mem_used(MEM_CONN) == 0 && mem_used(MEM_BLOB) == 0);
}

TestSuite(upload, .init = open_all, .fini = scratch_close, .timeout = 120);

static void all_hold(const char *name, const char *value)
{
    kit_run(&kit, 1500);
    for (uint32_t i = 0; i < 3; i++) {
        struct value_view view;
        struct store_key key;

        store_key_make(kit.nodes[i].store, slice_of(name, strlen(name)), 0, &key);
        partition_lock(key.partition, clock_unix_ms());
        loom_entry *e = partition_find(&key, STORE_PEEK);

        cr_assert(e != NULL && value_read(key.partition, e, &view) == 0, "node %u lacks %s", i, name);
        cr_assert(slice_equal(slice_of(view.at, view.bytes), slice_of(value, strlen(value))), "node %u: %s", i, name);
        partition_unlock(key.partition);
        cr_assert_eq(group_of(&kit.nodes[i])->stage.n, 0);
    }
}

static void upload_half(void)
{
    const struct stage *stage = &group_of(third)->stage;

    say(&asked, "APPEND key " VALUE);
    for (int i = 0; i < 500 && (stage->n == 0 || stage->first->end.offset < 20); i++) kit_run(&kit, 2);
    cr_assert(stage->n == 1 && asked.n == 0);
}

Test(upload, every_kind_of_command_gets_its_values)
{
    uint64_t before = group_of(leader)->last_index;

    cr_assert_str_eq(answer_of(&asked, "MSET a " VALUE " b 1 c x" VALUE), "+OK\r\n");
    cr_assert_geq(group_of(leader)->last_index - before, 2 * strlen(VALUE) / 4);
    for (int i = 0; i < 2; i++) cr_assert_str_eq(answer_of(&asked, "LOOM.ONCE token APPEND b " VALUE), ":63\r\n");
    all_hold("a", VALUE);
    all_hold("b", "1" VALUE);
    all_hold("c", "x" VALUE);
    for (uint32_t i = 0; i < 3; i++) {
        begin(&kit.nodes[i], &asked);
        say(&asked, "MULTI");
        say(&asked, "SET t " VALUE " EX 100");
        say(&asked, "STRLEN t");
        say(&asked, "APPEND t +" VALUE);
        cr_assert_str_eq(answer_of(&asked, "EXEC"), "*3\r\n+OK\r\n:62\r\n:125\r\n");
        all_hold("t", VALUE "+" VALUE);
    }
    close_all();
}

Test(upload, others_pass_it_but_not_its_own_connection)
{
    struct asked passer;

    upload_half();
    asked.session.waiting = SESSION_REQUESTS;
    say(&asked, "GET key");
    cr_assert(asked.held);
    begin(from, &passer);
    cr_assert_str_eq(answer_of(&passer, "APPEND key !"), ":1\r\n");
    all_hold("key", "!" VALUE);
    close_all();
}

/* apply_without_memory() lets the third node, which has paused, apply its entries when the process has no memory. */
static void apply_without_memory(uint64_t reserve_bytes)
{
    KIT_WHILE(&kit, group_of(third)->commit < group_of(leader)->commit);
    cr_assert_gt(group_of(third)->stage.n, 0);
    mem_charge(MEM_OTHER, INT64_C(1) << 36);
    mem_limit_set(64u << 20, reserve_bytes);
    third->has_no_worker = false;
    kit_run(&kit, 500);
}

/* write_during_upload() pauses the third node in the middle of an upload. It writes the key "after" at the end. */
static void write_during_upload(const char *line)
{
    struct asked passer;

    upload_half();
    third->has_no_worker = true;
    begin(leader, &passer);
    cr_assert_neq(answer_of(&passer, line)[0], '-');
    until_answered(&kit, &asked, 1);
    cr_assert_str_eq(answer_of(&passer, "SET after 1"), "+OK\r\n");
}

Test(upload, a_follower_does_not_wait_for_the_memory_that_its_stage_holds)
{
    write_during_upload("SET during 1");
    apply_without_memory(8u << 20);
    cr_assert(kit_has(&kit, third->index, "during") && kit_has(&kit, third->index, "key"));
    cr_assert_not(kit_has(&kit, third->index, "after"));
    close_all();
}

Test(upload, a_follower_still_waits_for_the_memory_of_other_large_values)
{
    write_during_upload("SETRANGE during 1000000 x");
    apply_without_memory(8u << 20);
    cr_assert_not(kit_has(&kit, third->index, "during"));
    close_all();
}

Test(upload, a_finished_upload_does_not_count_as_growth_during_a_shortage)
{
    struct asked longer;
    char line[500];

    snprintf(line, sizeof line, "SET short %0300d", 0);
    say(&asked, line);
    begin(leader, &longer);
    snprintf(line, sizeof line, "SET long %0480d", 0);
    say(&longer, line);
    KIT_WHILE(&kit, group_of(third)->stage.n < 2);
    third->has_no_worker = true;
    KIT_WHILE(&kit, asked.n == 0 || longer.n == 0);
    apply_without_memory(1000); /* The data may grow by a quarter of this. */
    cr_assert(kit_has(&kit, third->index, "short") && kit_has(&kit, third->index, "long"));
    close_all();
}

Test(upload, it_goes_on_under_the_next_leader)
{
    upload_half();
    kit_crash(&kit, leader->index);
    until_answered(&kit, &asked, 1);
    cr_assert_str_eq(asked.output, ":62\r\n");
    kit_start(&kit, leader->index);
    all_hold("key", VALUE);
    close_all();
}

Test(upload, a_snapshot_holds_what_is_staged)
{
    upload_half();
    cr_assert(snapshotter_request(third->wal_node) && wal_node_snapshot_step(third->wal_node));
    kit_crash(&kit, third->index);
    kit_start(&kit, third->index);
    all_hold("key", VALUE);
    close_all();
}

Test(upload, what_is_abandoned_is_forgotten)
{
    upload_half();
    kit_crash(&kit, from->index);
    kit_start(&kit, from->index);
    kit_run(&kit, STAGE_IDLE_MS + 1000);
    ask(leader, &asked, "SET later 1");
    kit_run(&kit, STAGE_IDLE_MS + 1000); /* A follower keeps an upload for twice as long. */
    ask(leader, &asked, "SET later 1");
    all_hold("later", "1");
    cr_assert(!kit_has(&kit, leader->index, "key"));
    close_all();
}

Test(upload, a_command_whose_chunks_are_gone_is_not_carried_out)
{
    upload_half();
    for (uint32_t i = 0; i < 3; i++) stage_clear(&group_of(&kit.nodes[i])->stage);
    until_answered(&kit, &asked, 1);
    cr_assert_eq(strncmp(asked.output, "-TRYAGAIN", 9), 0, "%s", asked.output);
    cr_assert_str_eq(answer_of(&asked, "EXISTS key"), ":0\r\n");
    close_all();
}

Test(upload, values_of_a_refused_command_are_dropped)
{
    store_set_limits(leader->store, 16, 0);
    cr_assert(strncmp(answer_of(&asked, "SET key " VALUE), "-OOM", 4) == 0, "%s", asked.output);
    kit_run(&kit, 1500);
    for (uint32_t i = 0; i < 3; i++) cr_assert_eq(group_of(&kit.nodes[i])->stage.n, 0);
    close_all();
}

/* Followers keep abandoned uploads for longer than the leader, so their stages can be full while its stage is not. */
Test(upload, a_full_stage_of_a_follower_takes_what_the_leader_has_accepted)
{
    struct staged_value value = {2, {"12345678", 8}, NULL};
    const struct staged abandoned = {.id = 1, .bytes = STAGE_BYTES_MAX, .end = {1, 0, 8}, .n = 1, .values = &value};
    char chunk[STAGE_HEADS_BYTES + 4];
    size_t bytes = staged_chunk(&abandoned, &(struct staged_cursor){0}, chunk, sizeof chunk);

    cr_assert_eq(stage_put(&group_of(third)->stage, slice_of(chunk, bytes), clock_unix_ms()), 0);
    say(&asked, "SET key " VALUE);
    for (int i = 0; i < 500 && group_of(third)->stage.n < 2; i++) kit_run(&kit, 2);
    cr_assert_eq(group_of(third)->stage.n, 2);
    cr_assert(snapshotter_request(third->wal_node) && wal_node_snapshot_step(third->wal_node));
    kit_crash(&kit, third->index);
    kit_start(&kit, third->index);
    until_answered(&kit, &asked, 1);
    staged_free_all(stage_take(&group_of(third)->stage, abandoned.id));
    all_hold("key", VALUE);
    close_all();
}

Test(upload, a_write_that_is_rolled_back_ends_its_upload_everywhere)
{
    cr_assert_str_eq(answer_of(&asked, "SET key 1"), "+OK\r\n");
    unit_limits.max_logged_bytes = 300;
    cr_assert_eq(strncmp(answer_of(&asked, "MSET key 1234567890123456 " VALUE VALUE VALUE VALUE VALUE " 1"), "-OOM", 4),
                 0);
    all_hold("key", "1");
    close_all();
}
