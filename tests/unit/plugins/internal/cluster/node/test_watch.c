/* This file tests WATCH and transactions through followers. */
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

static struct kit kit;
static struct asked here, there; /* at the two followers */

static void start(void)
{
    scratch_open();
    begin(other(&kit, open_three(&kit)), &here);
    begin(other(&kit, here.node), &there);
}

static void stop(void)
{
    session_close(&here.session);
    session_close(&there.session);
    kit_close(&kit);
    scratch_close();
}

TestSuite(watch, .init = start, .fini = stop, .timeout = 120);

static void says(struct asked *asked, const char *line, const char *want)
{
    const char *output = answer_of(asked, line);

    cr_assert(strncmp(output, want, strlen(want)) == 0, "%s: %s", line, output);
}

static void exec_says(struct asked *asked, const char *line, const char *want)
{
    says(asked, "MULTI", "+OK");
    says(asked, line, "+QUEUED");
    says(asked, "EXEC", want);
}

Test(watch, one_of_two_gets_the_lock)
{
    says(&here, "WATCH lock", "+OK");
    says(&there, "WATCH lock", "+OK");
    exec_says(&here, "SET lock here", "*1");
    exec_says(&there, "SET lock there", "*-1");
}

Test(watch, changed_and_changed_back_is_changed)
{
    says(&there, "SET k 1", "+OK");
    says(&here, "WATCH k", "+OK");
    says(&there, "MSET k 2 k 1", "+OK");
    says(&there, "WATCH k", "+OK");
    exec_says(&here, "GET k", "*-1");
    exec_says(&there, "GET k", "*1");
}

Test(watch, expiry_is_a_change)
{
    says(&there, "SET k 1 PX 500", "+OK");
    says(&here, "WATCH k", "+OK");
    kit_run(&kit, 600);
    exec_says(&here, "SET k 2", "*-1");
}

Test(watch, a_flush_changes_the_keys_that_exist)
{
    says(&here, "SET k 1", "+OK");
    says(&here, "WATCH k", "+OK");
    says(&there, "WATCH absent", "+OK");
    says(&there, "FLUSHALL", "+OK");
    exec_says(&here, "SET k 2", "*-1");
    exec_says(&there, "SET k 2", "*1");
}

Test(watch, a_select_in_a_refused_transaction_is_undone)
{
    says(&here, "WATCH k", "+OK");
    says(&there, "SET k 1", "+OK");
    exec_says(&here, "SELECT 5", "*-1");
    cr_assert_eq(here.session.db, 0);
}

Test(watch, one_that_failed_guards_too)
{
    kit_isolate(&kit, here.node->index, true);
    say(&here, "WATCH k");
    kit_run(&kit, 15000);
    cr_assert_eq(here.output[0], '-', "%s", here.output);
    kit_isolate(&kit, here.node->index, false);
    kit_until(&kit, kit_settled, 30000);
    exec_says(&here, "SET k 1", "*-1");
}

Test(watch, a_forwarded_command_that_the_leader_does_not_know_is_an_error_and_the_link_stays)
{
    struct command *def = (struct command *)(uintptr_t)command_find(slice_of("incr", 4));

    say(&here, "INCR k");
    submit_queue_flush_all(here.node->queue, clock_unix_ms());
    def->flags &= ~(uint32_t)COMMAND_ROUTED; /* the nodes share one table: changed while the message is on its way */
    until_answered(&kit, &here, 1);
    cr_assert_not_null(strstr(here.output, "unknown command"), "%s", here.output);
    says(&here, "SETNX k 1", ":1");
}

Test(watch, a_repair_of_the_leader_does_not_repeat_a_version)
{
    says(&here, "WATCH k", "+OK");
    says(&there, "SET k 1", "+OK");
    for (uint32_t i = 0; i < 3; i++) group_clear_sections(group_of(&kit.nodes[i]));
    says(&there, "WATCH k", "+OK");
    exec_says(&here, "GET k", "*-1");
    exec_says(&there, "GET k", "*1");
}
