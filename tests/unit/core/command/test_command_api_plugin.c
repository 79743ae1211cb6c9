/* This file tests the validation and the digest of a third-party command table. */
#include <criterion/criterion.h>

#include "core/command/command_api.h"
#include "core/plugin/host.h"
#include "core/plugin/registry.h"
#include "core/store/types.h"

#define PLAIN_DIGEST 0x83db774au /* Every 1.x release must compute this digest for plain_def(). */

static struct error error;
static struct loom_command_ops ops = {.struct_size = sizeof ops};

static void run_nothing(struct loom_call *call) { (void)call; }

static struct loom_command plain_def(void)
{
    return (struct loom_command){
        .name = "mine", .run = run_nothing, .arity = -2, .keys = {LOOM_KEY(LOOM_KEY_UPDATE, 1)}, .summary = "A test."};
}

/* Registers a table of one command.  It can succeed once in each test. */
static int register_def(struct loom_command def, size_t row_size)
{
    static struct loom_command defs[2];
    static const struct loom_command *const tables[] = {defs, NULL};
    static struct plugin plugin = {.name = "mine", .vendor = "", .file = "mine.so", .ops = &ops};
    static struct plugin_instance instance = {.plugin = &plugin};

    memcpy(defs, &def, row_size);
    ops.commands = tables;
    ops.command_size = row_size;
    return command_api_register_plugin(&instance, &error);
}

static uint32_t digest_with(struct loom_acl acl, size_t row_size)
{
    struct loom_command def = plain_def();

    def.acl = acl;
    cr_assert_eq(register_def(def, row_size), 0, "%s", error.text);
    return epoch_set_at(EPOCH_OWN_SET + 1)->digests[0];
}

static uint32_t digest_of(struct loom_acl acl) { return digest_with(acl, sizeof(struct loom_command)); }

static void expect_refusal(struct loom_command def, const char *reason)
{
    cr_assert_eq(register_def(def, sizeof def), LOOM_E_CONFIG);
    cr_expect_not_null(strstr(error.text, reason), "%s", error.text);
}

Test(command_api_plugin, a_definition_has_all_fields_of_the_first_abi)
{
    cr_expect_eq(register_def(plain_def(), offsetof(struct loom_command, acl)), LOOM_E_CONFIG);
    cr_expect_eq(digest_with((struct loom_acl){0}, COMMAND_API_DEF_BYTES_1_0), PLAIN_DIGEST);
}

Test(command_api_plugin, acl_defaults_keep_the_digest) { cr_expect_eq(digest_of((struct loom_acl){0}), PLAIN_DIGEST); }

Test(command_api_plugin, categories_change_the_digest)
{
    cr_expect_neq(digest_of((struct loom_acl){.categories = LOOM_CATEGORY_ADMIN}), PLAIN_DIGEST);
}

Test(command_api_plugin, key_usage_changes_the_digest)
{
    cr_expect_neq(digest_of((struct loom_acl){.other_keys = LOOM_PERM_WRITE}), PLAIN_DIGEST);
}

Test(command_api_plugin, redis_commands_change_the_digest)
{
    cr_expect_neq(digest_of((struct loom_acl){.redis_commands = "get"}), PLAIN_DIGEST);
}

static uint32_t digest_of_option(uint32_t flags)
{
    static struct loom_command_option options[2];
    struct loom_command def = plain_def();

    options[0] = (struct loom_command_option){"get", 0, flags};
    def.options = options;
    cr_assert_eq(register_def(def, sizeof def), 0, "%s", error.text);
    return epoch_set_at(1)->digests[0];
}

Test(command_api_plugin, an_option_with_permissions_changes_the_digest)
{
    cr_expect_neq(digest_of_option(LOOM_ARG_NEEDS_READ_WRITE), PLAIN_DIGEST);
}

/* A later epoch must be able to add an option. */
Test(command_api_plugin, other_options_keep_the_digest)
{
    cr_expect_eq(digest_of_option(LOOM_ARG_READS_VALUE), PLAIN_DIGEST);
}

Test(command_api_plugin, invalid_options_are_refused)
{
    struct loom_command def = plain_def();

    def.options = (const struct loom_command_option[]){{"GET", 0, 0}, {0}};
    expect_refusal(def, "the name of an option");
    def.options = (const struct loom_command_option[]){{"get", 0, 2 * LOOM_ARG_UNIXTIME_MS}, {0}};
    expect_refusal(def, "an option has a flag");
    def.options = (const struct loom_command_option[]){{"at", 1, LOOM_ARG_UNIXTIME_S}, {0}};
    def.flags = LOOM_CMD_UNIXTIME_S;
    expect_refusal(def, "cannot be both argument 2 and an option");
    def.keys[0].access = 0;
    expect_refusal(def, ".options requires a command with a key");
}

Test(command_api_plugin, the_use_of_keys_must_suit_the_command)
{
    struct loom_command def = plain_def();

    def.keys[0].access = LOOM_KEY_UPDATE;
    def.flags = LOOM_CMD_DELETES | LOOM_CMD_EXPIRY_ONLY;
    expect_refusal(def, "exclude each other");
    def.flags = LOOM_CMD_LIKE_GET;
    expect_refusal(def, "LOOM_CMD_LIKE_GET requires");
    def.flags = LOOM_CMD_POPS_IN_ORDER | LOOM_CMD_BLOCKING;
    expect_refusal(def, "LOOM_CMD_POPS_IN_ORDER requires");
    def.keys[0].access = LOOM_KEY_READ;
    def.flags = LOOM_CMD_DELETES;
    expect_refusal(def, "require a key that the command writes");
}

Test(command_api_plugin, invalid_acl_declarations_are_refused)
{
    struct loom_command def = plain_def();

    def.acl = (struct loom_acl){.categories = 2 * LOOM_CATEGORY_SCRIPTING};
    expect_refusal(def, "unknown ACL category");
    def.acl = (struct loom_acl){.categories = LOOM_CATEGORY_FAST | LOOM_CATEGORY_SLOW};
    expect_refusal(def, "LOOM_CATEGORY_SLOW cannot both be set");
    def.acl = (struct loom_acl){.first_key = LOOM_PERM_METADATA + 1};
    expect_refusal(def, "unknown key usage");
    def.acl.first_key = LOOM_PERM_READ;
    def.keys[0].access = 0;
    expect_refusal(def, "but the command has no keys");
}

Test(command_api_plugin, growth_must_suit_the_command)
{
    struct loom_command def = plain_def();

    def.growth = LOOM_GROWTH_DECLARED + 1;
    expect_refusal(def, "must be a value of enum loom_growth");
    def.growth = LOOM_GROWTH_DECLARED;
    def.flags = LOOM_CMD_BLOCKING;
    expect_refusal(def, "LOOM_GROWTH_DECLARED cannot be combined");
    def.growth = LOOM_GROWTH_MEASURED;
    def.flags = 0;
    expect_refusal(def, "LOOM_GROWTH_MEASURED requires");
    def.keys[0].access = LOOM_KEY_READ;
    expect_refusal(def, "requires a key that the command writes");
    def.keys[1] = (struct loom_key_spec)LOOM_KEYS(LOOM_KEY_OVERWRITE, 2, -1);
    cr_expect_eq(register_def(def, sizeof def), 0, "%s", error.text);
}

Test(command_api_plugin, only_a_later_group_of_keys_may_be_empty)
{
    struct loom_command def = plain_def();

    def.keys[0] = (struct loom_key_spec)LOOM_KEYS(LOOM_KEY_READ, 2, -1);
    expect_refusal(def, "a key position lies beyond");
    def = plain_def();
    def.keys[1] = (struct loom_key_spec)LOOM_KEY(LOOM_KEY_READ, 2);
    expect_refusal(def, "a key position lies beyond");
    def.keys[1].last = -1;
    cr_expect_eq(register_def(def, sizeof def), 0, "%s", error.text);
}

Test(command_api_plugin, a_step_and_splitting_need_one_open_range)
{
    static const struct {
        uint32_t flags;
        struct loom_key_spec keys[2];
        const char *reason;
    } cases[] = {{0, {LOOM_KEYS_EVERY(LOOM_KEY_READ, 1, -3)}, "not a valid range"},
                 {0, {LOOM_KEY(LOOM_KEY_READ, 1), LOOM_KEYS_EVERY(LOOM_KEY_READ, 2, 3)}, "not a valid range"},
                 {0, {LOOM_KEYS_EVERY(LOOM_KEY_READ, 1, 3), LOOM_KEY(LOOM_KEY_READ, 2)}, ".step requires"},
                 {0, {{LOOM_KEY_READ, 1, -2, .step = 3}}, ".step requires"},
                 {0, {{LOOM_KEY_READ, 1, -1, .step = 3, .keyword = "keys"}}, ".step requires"},
                 {LOOM_CMD_SCRIPT, {LOOM_KEYS_EVERY(LOOM_KEY_READ, 1, 3)}, ".step requires"},
                 {LOOM_CMD_SPLITS, {{0}}, "LOOM_CMD_SPLITS requires"},
                 {LOOM_CMD_SPLITS, {LOOM_KEYS(LOOM_KEY_READ, 1, 2)}, "LOOM_CMD_SPLITS requires"},
                 {LOOM_CMD_SPLITS, {LOOM_KEYS_COUNTED(LOOM_KEY_READ, 1)}, "LOOM_CMD_SPLITS requires"},
                 {LOOM_CMD_SPLITS, {LOOM_KEYS_EVERY(LOOM_KEY_READ, 1, 2)}, "LOOM_CMD_SPLITS requires"},
                 {LOOM_CMD_SPLITS | LOOM_CMD_BLOCKING, {LOOM_KEYS(LOOM_KEY_READ, 1, -1)}, "LOOM_CMD_SPLITS requires"},
                 {LOOM_CMD_SPLITS | LOOM_CMD_SCRIPT, {LOOM_KEYS(LOOM_KEY_READ, 1, -1)}, "LOOM_CMD_SPLITS requires"},
                 {LOOM_CMD_SPLITS, {LOOM_KEYS(LOOM_KEY_READ, 1, -4)}, "a key position lies beyond"}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct loom_command def = plain_def();

        def.arity = -4;
        def.flags = cases[i].flags;
        memcpy(def.keys, cases[i].keys, sizeof cases[i].keys);
        expect_refusal(def, cases[i].reason);
    }
}

Test(command_api_plugin, only_the_module_and_the_type_may_have_capitals)
{
    static const struct loom_type taken = {.struct_size = sizeof taken, .name = "taken"};
    static struct loom_type type = {.struct_size = sizeof type};
    static const char *const bad[] = {"", "a b", "a@b", "a\r\n", "String", "NONE", "abcdefghijklmnopqrstuvwxyz012345"};

    ops.category = "Mine";
    expect_refusal(plain_def(), "expected 1 to 31 characters");
    ops.category = NULL;
    ops.module_name = "My module";
    expect_refusal(plain_def(), "expected 1 to 31 characters");
    ops.module_name = "My-Module";
    ops.type = &type;
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        type.name = bad[i];
        expect_refusal(plain_def(), "expected 1 to 31 characters");
    }
    types_register(&taken, "Tests");
    type.name = "TAKEN";
    expect_refusal(plain_def(), "already exists");
    type.name = "My-Type";
    cr_expect_eq(register_def(plain_def(), sizeof(struct loom_command)), 0, "%s", error.text);
}

Test(command_api_plugin, only_help_may_lack_a_function)
{
    static struct loom_command children[2] = {{.name = "mine|other", .arity = 2, .summary = "A test."}};
    const struct loom_command def = {.name = "mine", .arity = -2, .summary = "A test.", .subcommands = children};

    expect_refusal(def, "set exactly one of");
    children[0].name = "mine|help";
    cr_expect_eq(register_def(def, sizeof def), 0, "%s", error.text);
}
