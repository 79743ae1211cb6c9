/* This file tests that a command that fails or is rolled back leaves nothing behind, and that the memory for undoing
 * it is limited. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/unit.h"
#include "tests/unit/core/command/fixture.h"

#define ROLLED_BACK "-OOM the command was rolled back"

static struct fixture node;
static char zeros[4 << 20];

static void close_node(void) { fixture_close(&node); }

TestSuite(aborted, .fini = close_node);

static const char *ask(const char *line) { return fixture_say(&node, line); }
static long ask_number(const char *line) { return atol(ask(line) + 1); }

static void ask_each(const char *format, int n)
{
    char line[100];

    for (int i = 0; i < n; i++) snprintf(line, sizeof line, format, i), ask(line);
}

/* leave_available() limits the process so that about `bytes` are available, and lets allocations be refused. */
static void leave_available(int64_t bytes)
{
    mem_charge(MEM_OTHER, 1ll << 39); /* From now on, only the allocator's sparse pages are unaccounted. */
    for (int i = 0; i < 2; i++) mem_limit_set(0, 0); /* They count once they have been measured twice. */
    mem_limit_set(mem_total_used() + mem_limit_get().unaccounted_bytes + (uint64_t)bytes, 0);
    mem_set_refusable(true);
}

Test(aborted, a_failed_write_evicts_nothing)
{
    fixture_open(&node, &(struct fixture_setup){.max_memory = 8 << 20, .types = true});
    ask_each("SETRANGE k%d 1000 x", 7000);
    unit_limits.max_bytes = 4 << 20;
    ask("MULTI");
    ask_each("SETRANGE n%d 1000000 x", 6);
    cr_assert(strstr(ask("EXEC"), ROLLED_BACK));
    cr_assert_eq(ask_number("DBSIZE"), 7000);
    const struct loom_slice argv[] = {{"SADD", 4}, {"k1", 2}, {zeros, sizeof zeros}};

    cr_assert(strstr(fixture_run(&node, 3, argv, NULL), "WRONGTYPE"));
    cr_assert_eq(ask_number("DBSIZE"), 7000);
    leave_available(100000);
    cr_assert(strstr(ask("SETRANGE n 5000000 x"), "-OOM"));
    cr_assert_eq(ask_number("DBSIZE"), 7000);
}

Test(aborted, renaming_counts_the_memory_that_it_keeps)
{
    static const struct {
        const char *create, *change;
        bool fits;
    } cases[] = {{"SETRANGE a 2000000 x", "EXISTS b", true},
                 {"SETRANGE a 200000 x", "SETBIT b 1 1", false},
                 {"SETRANGE a 3000 x", "EXISTS b", false}};

    fixture_open(&node, &(struct fixture_setup){.types = true});
    unit_limits.max_bytes = 1 << 20;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        ask(cases[i].create);
        ask("MULTI");
        for (int k = 0; k < 200; k++) ask("RENAME a b"), ask(cases[i].change), ask("RENAME b a");
        cr_assert(strstr(ask("EXEC"), cases[i].fits ? "*600" : "server.transaction_max"), "case %zu", i);
        cr_assert(ask_number("GETBIT a 1") == 0 && ask_number("DEL a b") == 1);
    }
}

Test(aborted, old_values_belong_to_the_account_of_writes)
{
    struct effects_savepoint savepoint;

    fixture_open(&node, NULL);
    ask("SETRANGE a 2000000 x");
    effects_begin(&savepoint, &node.executor.effects, node.store);
    ask("DEL a");
    cr_assert(mem_used(MEM_EFFECT) > 2000000 && mem_used(MEM_BLOB) == 0);
    effects_end(&savepoint);
    cr_assert(mem_used(MEM_EFFECT) < 10000 && mem_used(MEM_BLOB) == 0);
}

Test(aborted, a_key_that_cannot_be_restored_costs_no_other)
{
    struct effects_savepoint savepoint;

    fixture_open(&node, NULL);
    ask("MSET a 1 b 2");
    effects_begin(&savepoint, &node.executor.effects, node.store);
    ask("DEL a b");
    mem_fail_at(1);
    cr_assert(effects_roll_back(&savepoint));
    effects_end(&savepoint);
    cr_assert_str_eq(ask("MGET a b"), ARRAY("2") BULK("1", "1") NIL);
}

Test(aborted, a_transaction_without_memory_is_rolled_back_but_can_delete)
{
    fixture_open(&node, NULL);
    ask_each("SETRANGE k%d 3000 x", 1000);
    ask("SETRANGE large 2000000 x");
    ask("MULTI");
    ask("APPEND k0 x");
    ask("SETRANGE new 5000000 x");
    leave_available(1 << 20);
    cr_assert(strstr(ask("EXEC"), "-OOM") && ask_number("STRLEN k0") == 3001);
    ask("MULTI");
    for (int i = 0; i < 500; i++) ask("RENAME k0 b"), ask("RENAME b k0");
    cr_assert_str_eq(ask("EXEC"), ERROR(REQUEST_NO_MEMORY));
    ask("MULTI");
    ask("DEL k0 k1 large");
    leave_available(-100000);
    cr_assert_str_eq(ask("EXEC"), ARRAY("1") INT("3"));
}

Test(aborted, a_write_of_many_elements_is_whole_or_refused)
{
    enum { N = 2000, BYTES = 500 };
    static const char *const cases[][2] = {
        {"SADD", "SCARD k"}, {"HSET", "HLEN k"}, {"RPUSH", "LLEN k"}, {"MSET", "DBSIZE"}};
    static struct loom_slice argv[2 + N] = {[1] = {"k", 1}};

    fixture_open(&node, &(struct fixture_setup){.types = true});
    for (int i = 0; i < N; i++) argv[2 + i] = slice_of(memcpy(zeros + i * BYTES, &i, sizeof i), BYTES);
    for (size_t i = 0; i < 4; i++) {
        argv[0] = slice_of_text(cases[i][0]);
        for (int64_t bytes = 200000;; bytes += 200000) {
            leave_available(bytes);
            if (*fixture_run(&node, 2 + N - (i == 3), argv, NULL) != '-') break;
            cr_assert_eq(ask_number(cases[i][1]), 0, "%s has half happened", cases[i][0]);
        }
        cr_assert_eq(ask_number(cases[i][1]), i % 2 ? N / 2 : N);
        ask("DEL k");
    }
}

Test(aborted, a_command_that_the_limit_of_the_data_refuses_leaves_the_rest_of_its_transaction)
{
    fixture_open(&node, &(struct fixture_setup){.policy = "none", .n_partitions = 1, .max_items = 3});
    FIXTURE_STEPS(&node, {"MULTI", OK}, {"SET a 1", "+QUEUED\r\n"}, {"MSET a 2 b 2 c 2 d 2", "+QUEUED\r\n"},
                  {"SET e 3", "+QUEUED\r\n"}, {"EXEC", ARRAY("3") OK OOM OK}, {"MSET a 4 b 4 c 4", OOM},
                  {"MGET a b e", ARRAY("3") BULK("1", "1") NIL BULK("1", "3")});
}

Test(aborted, removals_work_when_every_checked_allocation_is_refused)
{
    fixture_open(&node, &(struct fixture_setup){.types = true});
    ask_each("RPUSH jobs %01000d", 3000);
    ask("COPY jobs copy"); /* A pop now needs memory that it does not return. */
    ask_each("SET k%d v", 3);
    leave_available(-(1 << 20));
    for (int i = 0; i < 1000; i++) {
        mem_report_change();
        mem_charge(MEM_OTHER, MEM_STEP_BYTES); /* The next allocation is due to be checked. */
        cr_assert(*ask("LPOP jobs") == '$' && *ask("RPOP jobs 2") == '*', "pop %d", i);
    }
    FIXTURE_STEPS(&node, {"DEL k0 k1", INT("2")}, {"UNLINK k2", INT("1")}, {"FLUSHALL", OK});
}

Test(aborted, no_write_runs_after_a_reply_has_failed)
{
    const struct loom_slice get[] = {{"GET", 3}, {"a", 1}}, del[] = {{"DEL", 3}, {"a", 1}};
    const struct execute_item items[] = {{2, get, NULL}, {2, del, NULL}};

    fixture_open(&node, NULL);
    ask("SETRANGE a 2000 x");
    reply_begin(&node.reply, 2, 1000);
    execute_batch(&node.executor, &node.session, &node.reply, items, 2, node.now_ms);
    cr_assert(node.reply.failed && ask_number("EXISTS a") == 1);
}
