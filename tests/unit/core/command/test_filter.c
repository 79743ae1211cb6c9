/* This file tests which commands a filter gets, in which order, and what its results do. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "tests/unit/core/command/fixture.h"

static struct fixture f;
static char trace[512];
static bool holds, refuses;

static void note(const char *event, const struct call *call)
{
    size_t n = strlen(trace);

    snprintf(trace + n, sizeof trace - n, "%s%s:%s", n > 0 ? " " : "", event, call->command->name);
}

static bool before_all(struct call *call, bool again)
{
    note(again ? "again" : "all", call);
    if (refuses) reply_error(call->reply, "ERR refused");
    return !holds && !refuses;
}

static bool before_administrative(struct call *call, bool again)
{
    note(again ? "again" : "admin", call);
    return true;
}

static void on_outcome(const struct call *call, const struct command_outcome *outcome)
{
    note(outcome->error.len > 0 ? "error" : outcome->reply_bytes > 0 ? "measured" : "slow", call);
}

static void on_nested(const struct call *call) { note("nested", call); }

static void on_held(void *arg, struct call *call)
{
    (void)arg;
    note(call->postponed ? "postponed" : "held", call);
}

static const struct command_filter gate = {.before = before_all, .nested = on_nested};
static const struct command_filter measurer = {.after = on_outcome};
static const struct command_filter slow = {.selects = FILTER_SLOW, .after = on_outcome};
static const struct command_filter administrative = {
    .selects = FILTER_ADMINISTRATIVE, .before = before_administrative, .after = on_outcome};

static void open_filters(void)
{
    fixture_open(&f, NULL);
    filters_add(&f.executor.filters, &administrative);
    filters_add(&f.executor.filters, &gate);
    filters_add(&f.executor.filters, &measurer);
    filters_add(&f.executor.filters, &slow);
    f.executor.hooks.hold = on_held;
}

static void close_filters(void) { fixture_close(&f); }

static void enable(const struct command_filter *filter)
{
    f.executor.filters.enabled |= filters_bit(&f.executor.filters, filter);
}

static void expect(const char *line, const char *reply, const char *events)
{
    trace[0] = '\0';
    const char *actual = fixture_say(&f, line);

    cr_expect_str_eq(actual, reply, "%s: %s", line, actual);
    cr_expect_str_eq(trace, events, "%s: %s", line, trace);
}

TestSuite(filter, .init = open_filters, .fini = close_filters);

Test(filter, each_filter_gets_only_its_selection)
{
    expect("GET k", NIL, "");
    expect("FLUSHALL", OK, "admin:flushall");
    expect("FLUSHALL x", SYNTAX, "admin:flushall error:flushall");
    enable(&gate);
    expect("FLUSHALL", OK, "all:flushall admin:flushall");
    enable(&measurer);
    expect("GET k", NIL, "all:get measured:get");
    f.executor.slow_ns = 0;
    expect("GET k", NIL, "all:get measured:get slow:get");
    f.session.authenticated = false;
    expect("GET k", ERROR("NOAUTH Authentication required."), "error:get");
}

Test(filter, a_held_or_refused_command_does_not_run)
{
    enable(&gate);
    holds = true;
    expect("SET k v", "", "all:set postponed:set");
    refuses = true;
    expect("FLUSHALL", ERROR("ERR refused"), "all:flushall");
    holds = refuses = false;
    f.session.filtered = true;
    expect("GET k", NIL, "again:get");
    expect("GET k", NIL, "all:get");
}

Test(filter, a_transaction_shows_its_commands)
{
    FIXTURE_STEPS(&f, {"MULTI", OK}, {"GET k", "+QUEUED\r\n"});
    enable(&gate);
    expect("EXEC", ARRAY("1") NIL, "all:exec nested:get");
}
