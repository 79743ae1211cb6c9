/* This file tests OBJECT and MEMORY USAGE. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "plugins/internal/keyspace/keyspace.h"
#include "tests/unit/core/command/fixture.h"

/* The row of MEMORY belongs to the server room; what USAGE does is here. */
static const struct command memory_children[] = {{.name = "memory|usage",
                                                  .run = command_memory_usage,
                                                  .arity = -3,
                                                  .flags = COMMAND_READ,
                                                  .first_key = 2,
                                                  .last_key = 2,
                                                  .key_step = 1,
                                                  .group = "server"},
                                                 {.name = NULL}};
static const struct command memory_defs[] = {{.name = "memory",
                                              .run = command_memory_usage,
                                              .arity = -2,
                                              .flags = COMMAND_READ | COMMAND_SUBCOMMANDS,
                                              .group = "server",
                                              .children = memory_children},
                                             {.name = NULL}};

static struct fixture f;
static void open_node(void)
{
    fixture_register();
    cr_assert_eq(command_register(memory_defs), 0);
    fixture_open(&f, NULL);
}
static void close_node(void) { fixture_close(&f); }

TestSuite(object, .init = open_node, .fini = close_node);

#define INTEGER BULK("3", "int")
#define EMBSTR BULK("6", "embstr")
#define RAW BULK("3", "raw")
#define FORTY_FOUR "01234567890123456789012345678901234567890abc"

Test(object, encoding)
{
    FIXTURE_STEPS(&f, {"OBJECT ENCODING no", NIL}, {"SET k 1", OK}, {"OBJECT ENCODING k", INTEGER},
                  {"SET k -9223372036854775808", OK}, {"OBJECT ENCODING k", INTEGER}, {"SET k 9223372036854775807", OK},
                  {"OBJECT ENCODING k", INTEGER}, {"SET k 9223372036854775808", OK}, {"OBJECT ENCODING k", EMBSTR},
                  {"SET k 01", OK}, {"object encoding k", EMBSTR}, {"SET k \"\"", OK}, {"OBJECT ENCODING k", EMBSTR},
                  {"SET k " FORTY_FOUR, OK}, {"OBJECT ENCODING k", EMBSTR}, {"SET k " FORTY_FOUR "5", OK},
                  {"OBJECT ENCODING k", RAW});
}

Test(object, subcommands)
{
    FIXTURE_STEPS(
        &f, {"OBJECT", WRONG_ARGS("object")}, {"OBJECT FOO", ERROR("ERR unknown subcommand 'FOO'. Try OBJECT HELP.")},
        {"OBJECT ENCODING", WRONG_ARGS("object|encoding")}, {"OBJECT ENCODING a b", WRONG_ARGS("object|encoding")},
        {"OBJECT HELP me", WRONG_ARGS("object|help")}, {"OBJECT REFCOUNT no", NIL}, {"OBJECT IDLETIME no", NIL},
        {"OBJECT FREQ no", NIL}, {"SET k v", OK}, {"OBJECT REFCOUNT k", INT("1")},
        {"OBJECT IDLETIME k",
         ERROR("ERR An LFU maxmemory policy is selected, idle time not tracked. Start LoomCache with "
               "storage.track_access = true to track it.")},
        {"OBJECT FREQ k", INT("0")}, {"TOUCH k", INT("1")}, {"OBJECT FREQ k", INT("1")});
    cr_assert_eq(strncmp(fixture_say(&f, "OBJECT HELP"), "*11\r\n+OBJECT ", 13), 0);
}

Test(object, tracked_accesses)
{
    fixture_close(&f);
    fixture_open(&f, &(struct fixture_setup){.track_access = true, .types = true});
    FIXTURE_STEPS(&f, {"SET k v", OK}, {"SET other v", OK}, {"RPUSH list a", INT("1")}, {"OBJECT FREQ k", INT("5")});
    f.now_ms += 125000;
    FIXTURE_STEPS(&f, {"TYPE k", "+string\r\n"}, {"EXISTS k", INT("1")}, {"OBJECT IDLETIME k", INT("125")},
                  {"OBJECT FREQ k", INT("3")}, {"GET k", BULK("1", "v")}, {"OBJECT IDLETIME k", INT("0")},
                  {"OBJECT FREQ k", INT("4")}, {"OBJECT IDLETIME other", INT("125")},
                  {"RPUSH list " FORTY_FOUR, INT("2")}, {"OBJECT IDLETIME list", INT("0")},
                  {"OBJECT FREQ list", INT("4")}, {"DEL other", INT("1")}, {"SET other v", OK},
                  {"OBJECT IDLETIME other", INT("0")});
    for (int i = 0; i < 1000; i++) fixture_say(&f, "GET k");
    long count = atol(fixture_say(&f, "OBJECT FREQ k") + 1);

    cr_assert(count > 8 && count < 50, "%ld", count);
#define TEN "\"\\x00\\xc0\\n\\t\\x00\\xbem\\x06\\x89Z(\\x00\\n\""
    FIXTURE_STEPS(&f, {"RESTORE k 0 " TEN " REPLACE IDLETIME 1000", OK}, {"OBJECT IDLETIME k", INT("1000")},
                  {"RESTORE k 0 " TEN " REPLACE FREQ 100", OK}, {"OBJECT FREQ k", INT("100")});
}

Test(object, every_expire_resets_the_idle_time)
{
    fixture_close(&f);
    fixture_open(&f, &(struct fixture_setup){.track_access = true});
    FIXTURE_STEPS(&f, {"SET k v", OK});
    for (int i = 0; i < 2; i++) {
        f.now_ms += 5000;
        FIXTURE_STEPS(&f, {"OBJECT IDLETIME k", INT("5")}, {"EXPIRE k 100", INT("1")}, {"OBJECT IDLETIME k", INT("0")});
    }
}

/* Without storage.track_access, OBJECT FREQ shows the hits that the policy sees. */
Test(object, only_the_first_ttl_is_no_hit)
{
    FIXTURE_STEPS(&f, {"SET k v", OK}, {"EXPIRE k 100", INT("1")}, {"OBJECT FREQ k", INT("0")},
                  {"EXPIRE k 100", INT("1")}, {"OBJECT FREQ k", INT("1")}, {"SET other v", OK},
                  {"SET other v EX 100", OK}, {"OBJECT FREQ other", INT("1")});
}

/* ---- MEMORY USAGE --------------------------------------------------------------------------- */

static long used(void) { return (long)store_used_bytes(f.store); }

Test(object, memory_usage)
{
    static char value[100000];
    struct loom_slice set[] = {slice_of("SET", 3), slice_of("large", 5), slice_of(value, sizeof value)};
    long before;

    cr_assert_str_eq(fixture_say(&f, "MEMORY USAGE no"), NIL);
    cr_assert_str_eq(fixture_say(&f, "MEMORY USAGE no SAMPLES 5"), NIL);
    before = used();
    FIXTURE_STEPS(&f, {"SET k value", OK});
    cr_assert_eq(atol(fixture_say(&f, "MEMORY USAGE k") + 1), used() - before);
    cr_assert_eq(atol(fixture_say(&f, "MEMORY USAGE k SAMPLES 0") + 1), used() - before);
    before = used();
    cr_assert_str_eq(fixture_run(&f, 3, set, NULL), OK);
    cr_assert_eq(atol(fixture_say(&f, "MEMORY USAGE large") + 1), used() - before);
    cr_assert_geq(used() - before, (long)sizeof value);
    cr_assert_str_eq(fixture_say(&f, "MEMORY USAGE k SAMPLES"), SYNTAX);
    cr_assert_str_eq(fixture_say(&f, "MEMORY USAGE k FOO 1"), SYNTAX);
    cr_assert_str_eq(fixture_say(&f, "MEMORY USAGE k SAMPLES -1"), SYNTAX);
    cr_assert_str_eq(fixture_say(&f, "MEMORY USAGE k SAMPLES x"), NOT_INTEGER);
}
