/* This file tests the case-insensitive lookup of command definitions and their key positions. */
#include <criterion/criterion.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "plugins/internal/common/command_helpers.h"
#include "tests/unit/core/command/fixture.h"

static struct loom_slice text(const char *s) { return slice_of(s, strlen(s)); }

TestSuite(table, .init = fixture_register);

Test(table, finds_every_def_in_any_case)
{
    cr_assert_gt(command_count(), 30);
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *def = command_at(i);
        char upper[32];
        size_t n = strlen(def->name);

        for (size_t j = 0; j <= n; j++) upper[j] = (char)toupper((unsigned char)def->name[j]);
        cr_expect_eq(command_find(text(def->name)), def, "%s", def->name);
        cr_expect_eq(command_find(text(upper)), def, "%s", upper);
        cr_expect_eq(command_index(def), i);
        /* One byte more, one byte less, one byte else. */
        upper[n] = 'X';
        upper[n + 1] = '\0';
        cr_expect_neq(command_find(text(upper)), def);
        cr_expect_neq(command_find(slice_of(upper, n - 1)), def);
        for (size_t j = 0; j < n; j++) {
            upper[j] ^= 0x80;
            cr_expect_null(command_find(slice_of(upper, n)), "byte %zu of %s", j, def->name);
            upper[j] ^= 0x80;
        }
    }
}

Test(table, does_not_find_what_is_not_there)
{
    static const char *const names[] = {
        "", "g", "ge", "gett", "tge", "g\xc5t", "get ", "[et", "a-name-of-16-byt", "a-name-of-17-byte"};

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        cr_expect_null(command_find(text(names[i])), "%s", names[i]);
}

static void run_nothing(struct call *call) { reply_ok(call->reply); }

Test(table, refuses_a_second_def_and_finds_long_names)
{
    struct command defs[2] = {{"get", run_nothing, 2, 0, 0, 0, 0, "server", "1.0.0", "", "", .children = NULL}, {0}};
    size_t before = command_count();

    cr_expect_eq(command_register(defs), LOOM_E_INVALID);
    defs[0].name = "GET";
    cr_expect_eq(command_register(defs), LOOM_E_INVALID);
    cr_expect_eq(command_count(), before);
    defs[0].name = "a-name-of-16-byt";
    cr_expect_eq(command_register(defs), 0);
    cr_expect_eq(command_index(command_find(text("A-NAME-OF-16-BYT"))), before);
    defs[0].name = "a-name-of-17-byte";
    cr_expect_eq(command_register(defs), 0);
    cr_expect_eq(command_register(defs), LOOM_E_INVALID);
    cr_expect_eq(command_index(command_find(text("A-NAME-OF-17-BYTE"))), before + 1);
    cr_expect_null(command_find(text("a-name-oF-27-byte")));
}

Test(table, is_full_one_day)
{
    static char names[400][16];
    int rc = 0;

    for (int i = 0; rc == 0 && i < 400; i++) {
        struct command defs[2] = {{names[i], run_nothing, 1, 0, 0, 0, 0, "server", "1.0.0", "", "", .children = NULL},
                                  {0}};
        snprintf(names[i], sizeof names[i], "x%d", i);
        rc = command_register(defs);
    }
    cr_expect_eq(rc, LOOM_E_LIMIT);
    for (size_t i = 0; i < command_count(); i++) cr_expect_eq(command_find(text(command_at(i)->name)), command_at(i));
}

Test(table, finds_children)
{
    const struct command *def = command_find(text("command"));
    const struct command *child = command_child(def, text("GetKeys"));

    cr_assert_not_null(child);
    cr_expect_str_eq(child->name, "command|getkeys");
    cr_expect_eq(command_index(child), command_index(def));
    cr_expect_null(command_child(def, text("getkey")));
    cr_expect_null(command_child(def, text("")));
    cr_expect_null(command_child(command_find(text("get")), text("x")));
}

/* The key indexes as text: "1,3", "-" for none, "bad". */
static const char *keys(const char *line)
{
    static char shown[128];
    struct loom_slice argv[16];
    uint32_t at[16], argc = 0;
    char copy[128], *save = NULL;
    int n;

    strcpy(copy, line);
    for (char *w = strtok_r(copy, " ", &save); w; w = strtok_r(NULL, " ", &save)) argv[argc++] = text(w);
    n = command_keys(command_find(argv[0]), argc, argv, at, 16);
    if (n <= 0) return n == 0 ? "-" : "bad";
    shown[0] = '\0';
    for (int i = 0; i < n; i++) sprintf(shown + strlen(shown), i ? ",%u" : "%u", at[i]);
    return shown;
}

static const struct loom_key_spec by_count[LOOM_KEY_SPECS_MAX] = {LOOM_KEYS_COUNTED(LOOM_KEY_READ, 1)};
static const struct loom_key_spec by_word[LOOM_KEY_SPECS_MAX] = {
    LOOM_KEY(LOOM_KEY_READ, 1),
    {.access = LOOM_KEY_READ, .first = 1, .last = -1, .first_half = true, .search_from = 2, .keyword = "streams"}};
static const struct command counted[] = {
    {.name = "counted",
     .run = run_nothing,
     .arity = -3,
     .first_key = 1,
     .last_key = -1,
     .key_step = 1,
     .key_groups = by_count},
    {.name = "worded",
     .run = run_nothing,
     .arity = -2,
     .first_key = 1,
     .last_key = -1,
     .key_step = 1,
     .key_groups = by_word},
    {0},
};

Test(table, knows_where_keys_are)
{
    cr_assert_eq(command_register(counted), 0);
    cr_expect_str_eq(keys("get a"), "1");
    cr_expect_str_eq(keys("set a b"), "1");
    cr_expect_str_eq(keys("mget a b c"), "1,2,3");
    cr_expect_str_eq(keys("mset a 1 b 2"), "1,3");
    cr_expect_str_eq(keys("lcs a b LEN"), "1,2");
    cr_expect_str_eq(keys("lcs a"), "bad");
    cr_expect_str_eq(keys("bitop and d a b"), "2,3,4");
    cr_expect_str_eq(keys("command count"), "-");
    cr_expect_str_eq(keys("get"), "bad");
    cr_expect_str_eq(keys("worded streams STREAMS a b 0 0"), "1,3,4");
    cr_expect_str_eq(keys("worded k a b"), "1");
    cr_expect_str_eq(keys("worded k streams"), "1");
    cr_expect_str_eq(keys("counted 2 a b c"), "2,3");
    cr_expect_str_eq(keys("counted 3 a b c"), "2,3,4");
    cr_expect_str_eq(keys("counted 4 a b c"), "-");
    cr_expect_str_eq(keys("counted 0 a"), "-");
    cr_expect_str_eq(keys("counted -1 a"), "-");
    cr_expect_str_eq(keys("counted x a"), "-");
    cr_expect_str_eq(keys("counted 9223372036854775807 a"), "-");
}

Test(table, counts_keys_beyond_the_capacity)
{
    struct loom_slice argv[] = {text("mget"), text("a"), text("b"), text("c")};
    uint32_t at[2] = {77, 77};

    cr_expect_eq(command_keys(command_find(argv[0]), 4, argv, at, 1), 3);
    cr_expect_eq(at[0], 1);
    cr_expect_eq(at[1], 77);
}

Test(table, every_def_is_complete)
{
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *def = command_at(i);
        bool reads = (def->flags & COMMAND_READ) != 0, writes = (def->flags & COMMAND_WRITE) != 0;

        cr_expect_not_null(def->syntax, "%s", def->name);
        cr_expect_gt(strlen(def->summary), 10, "%s", def->name);
        cr_expect_eq(def->summary[strlen(def->summary) - 1], '.', "%s", def->name);
        cr_expect_gt(strlen(def->since), 0, "%s", def->name);
        cr_expect_gt(strlen(def->group), 0, "%s", def->name);
        cr_expect_neq(def->arity, 0, "%s", def->name);
        cr_expect(!(reads && writes), "%s", def->name);
        cr_expect(writes || !(def->flags & COMMAND_GROWS), "%s", def->name);
        cr_expect(def->first_key == 0 || reads || writes || (def->flags & COMMAND_NO_MULTI) ||
                      (def->flags & COMMAND_IN_MULTI),
                  "%s", def->name); /* WATCH does neither */
        cr_expect_eq(def->children != NULL, (def->flags & COMMAND_SUBCOMMANDS) != 0, "%s", def->name);
    }
}

/* options_in() returns the keywords that the host finds in a call, each with the index of its value. */
static const char *options_in(struct command def, const char *line)
{
    static const struct loom_command_option options[] = {{"get", 0, 0}, {"at", 1, 0}, {"rest", LOOM_ANY_ARGC, 0}, {0}};
    static char found[100];
    struct loom_slice argv[16], rest = text(line);
    uint32_t argc = 0;

    while (rest.len > 0) argv[argc++] = slice_cut(&rest, ' ');
    def.options = options;
    found[0] = '\0';
    for (struct option_cursor at = {0}; command_next_option(&def, argc, argv, &at);)
        sprintf(found + strlen(found), "%s%u ", at.option->name, at.value);
    return found;
}

Test(table, options_are_told_from_keys_and_values)
{
    static const struct loom_key_spec groups[LOOM_KEY_SPECS_MAX] = {LOOM_KEYS_COUNTED(LOOM_KEY_READ, 1)};
    const struct command one = {.arity = -3, CMD_KEYS(1, 1, 1)};

    cr_expect_str_eq(options_in(one, "c get get AT get GET at"), "at4 get6 at7 ");
    cr_expect_str_eq(options_in(one, "c k v rest get"), "rest4 ");
    cr_expect_str_eq(options_in(one, "c k v unknown at get rest get"), "at5 get6 rest7 get8 ");
    cr_expect_str_eq(options_in((struct command){.arity = -5, CMD_KEYS(1, 1, 1), .first_option = 2}, "c k get rest 1"),
                     "get3 rest4 ");
    cr_expect_str_eq(options_in((struct command){.arity = -3, CMD_KEYS(1, -2, 1)}, "c k at get get"), "get5 ");
    cr_expect_str_eq(
        options_in((struct command){.arity = -4, CMD_KEYS(1, -1, 2), .key_groups = groups}, "c 2 k v get get at 1"),
        "at7 ");
}
