/* This test plugin uses ACL declarations, subcommands, groups of tables and loom_find_type(). */
#include <loomcache/command.h>

#include <stdio.h>

static void run_is(struct loom_call *call)
{
    char name[32];

    snprintf(name, sizeof name, "%.*s", (int)call->argv[3].len, call->argv[3].data);
    const struct loom_type *type = loom_find_type(call, name);

    if (type == NULL) loom_reply_null(call);
    else loom_reply_int(call, loom_key_has_type(call, 0, type));
}

static void run_count(struct loom_call *call)
{
    char digits[16];
    uint32_t n = 0;

    for (uint32_t key = 1; key < call->n_keys; key++)
        n += loom_key_stat(call, key, LOOM_LOOKUP_NOTOUCH, NULL) != LOOM_KEYTYPE_NONE;
    const struct loom_slice value = {digits, (size_t)snprintf(digits, sizeof digits, "%u", n)};

    if (loom_value_set(call, 0, NULL, value, 0) == 0) loom_reply_int(call, n);
}

static void run_clear(struct loom_call *call)
{
    const struct loom_slice last = call->argv[call->argc - 1];
    bool gets = call->argc == 3 && last.len == 3 && (last.data[0] | 32) == 'g' && (last.data[1] | 32) == 'e' &&
                (last.data[2] | 32) == 't';

    if (!gets) loom_reply_ok(call);
    else if (!loom_reply_value(call, 0, LOOM_LOOKUP_WRITE)) return;
    loom_key_delete(call, 0);
}

static const struct loom_command subcommands[] = {
    {.name = "probe|is",
     .run = run_is,
     .arity = 4,
     .keys = {LOOM_KEY(LOOM_KEY_READ, 2)},
     .syntax = "key type",
     .summary = "Checks whether a key holds the type with this name.",
     LOOM_PERMS(LOOM_PERM_METADATA)},
    {.name = "probe|help", .arity = 2, .summary = "Lists the subcommands."},
    {0},
};

static const struct loom_command key_commands[] = {
    {.name = "probe", .arity = -2, .summary = "Examines keys.", .subcommands = subcommands},
    {.name = "probe.count",
     .run = run_count,
     .arity = -2,
     .growth = LOOM_GROWTH_BY_ARGS,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1), LOOM_KEYS(LOOM_KEY_READ, 2, -1)},
     .syntax = "destination [source ...]",
     .summary = "Stores how many of the sources exist.",
     LOOM_PERMS_BY_KEY(LOOM_PERM_WRITE, LOOM_PERM_METADATA)},
    {0},
};

static const struct loom_command_option clear_options[] = {
    {"fetch", 0, LOOM_ARG_NEEDS_READ_WRITE}, {"get", 0, LOOM_ARG_NEEDS_READ_WRITE}, {0}};

static const struct loom_command string_commands[] = {
    {.name = "probe.clear",
     .run = run_clear,
     .arity = -2,
     .flags = LOOM_CMD_FAST,
     .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)},
     .syntax = "key [GET]",
     .summary = "Deletes a key, and optionally returns its value.",
     .acl = {.categories = LOOM_CATEGORY_DANGEROUS | LOOM_CATEGORY_SLOW,
             .first_key = LOOM_PERM_WRITE,
             .redis_commands = "getdel"},
     .options = clear_options},
    {0},
};

static const struct loom_command *const tables[] = {key_commands, string_commands, NULL};
static const char *const table_groups[] = {NULL, "string"};

static const struct loom_command_ops ops = {
    .struct_size = sizeof ops, LOOM_COMMANDS(tables), .table_groups = table_groups};

LOOM_PLUGIN("Tests", "1.0", "Apache-2.0", LOOM_PROVIDES_COMMANDS("probe", "Examines keys.", &ops))
