/* This file classifies commands by their use of a source's keys (see command_keys.h). */
#include "plugins/internal/sources/command_keys.h"

#include <loomcache/command.h>

#include "core/command/normalize.h"

/* These commands do not read the value, but depend on whether the row exists. */
#define LOADING_COMMANDS "exists, type, strlen, setnx, msetnx, restore"
/* These commands move what the cache holds to another server. */
#define COPYING_COMMANDS "dump, migrate"
#define HAS_CONDITIONS 128u /* The options of the command decide about KEY_LOADS. */

static uint8_t uses_by_command[COMMANDS_MAX];

static uint8_t classify_uses(const struct command *c)
{
    bool is_for_strings = c->type == NULL && !(c->flags & (COMMAND_BLOCKS | COMMAND_OWN_LOCKS));
    bool reads_value = is_for_strings && !(c->flags & COMMAND_BLIND) &&
                       !option_lists_word(COPYING_COMMANDS, c->name);
    uint8_t uses = reads_value || option_lists_word(LOADING_COMMANDS, c->name) ? KEY_LOADS : 0;

    if (c->first_key == 0 || !(c->flags & COMMAND_ROUTED) || (c->flags & COMMAND_SUBCOMMANDS) ||
        strcmp(c->name, "loom.unwait") == 0)
        return 0;
    if (!(c->flags & COMMAND_WRITE)) return uses;
    if (option_lists_word("del, unlink", c->name)) uses |= KEY_DELETES | KEY_DELETES_ALWAYS;
    else if (option_lists_word("getdel, delex, delifeq", c->name)) uses |= KEY_DELETES;
    else if (reads_value || (is_for_strings && (c->flags & COMMAND_GROWS))) uses |= KEY_STORES;
    if (option_lists_word("set, msetex, restore", c->name)) uses |= HAS_CONDITIONS;
    return uses | KEY_WRITES;
}

void key_uses_init(void)
{
    for (size_t i = 0; i < command_count(); i++) uses_by_command[i] = classify_uses(command_at(i));
}

uint32_t key_uses_of(const struct command *command, uint32_t argc, const struct loom_slice *argv)
{
    uint32_t uses = uses_by_command[command_index(command)];
    struct key_positions keys;

    if (command->shape == SHAPE_WRAPPER) {
        const struct command *inner = command_resolve(argc - 2, argv + 2);

        return inner != NULL && inner != command ? key_uses_of(inner, argc - 2, argv + 2) : 0;
    }
    if (!(uses & HAS_CONDITIONS) || !command_key_positions(command, argc, argv, &keys) ||
        keys.n == 0)
        return uses;
    for (uint32_t i = key_positions_at(&keys, keys.n - 1) + 2; i < argc; i++)
        if (slice_is(argv[i], "replace")) return uses & ~(uint32_t)KEY_LOADS;
        else if (slice_is(argv[i], "nx") || slice_is(argv[i], "xx") || slice_is(argv[i], "get") ||
                 normalize_is_comparison(argv[i]))
            return uses | KEY_LOADS;
    return uses;
}

bool key_is_only_read(const struct call *call, uint32_t i)
{
    const struct command *c = call->command;
    struct key_positions positions;

    if (call->n_keys == 1) return false;
    if (c->api_def == NULL)
        return (i == 0 ? c->acl.first_key : c->acl.other_keys) == LOOM_PERM_READ;
    /* The host merges adjacent groups of keys, so this needs the plugin's own definition. */
    const struct command grouped = {.key_groups = c->api_def->keys, .key_step = c->key_step};

    command_key_positions(&grouped, call->argc, call->argv, &positions);
    for (size_t k = 0; k < LOOM_KEY_SPECS_MAX; i -= positions.runs[k++].n)
        if (i < positions.runs[k].n) return grouped.key_groups[k].access == LOOM_KEY_READ;
    return false;
}

static void each_of_command(const struct command *command, uint32_t argc,
                            const struct loom_slice *argv, uint8_t db,
                            void (*each)(void *arg, const struct source_key *key), void *arg)
{
    struct source_key key = {.db = db};
    struct key_positions positions;

    if (command->first_key == 0) return;
    command_key_positions(command, argc, argv, &positions);
    for (uint32_t i = 0; i < positions.n; i++) {
        key.name = argv[key_positions_at(&positions, i)];
        if (key.name.len > SOURCE_KEY_MAX || (key.source = source_of(key.name, db)) == NULL)
            continue;
        if (key.uses == 0 && (key.uses = key_uses_of(command, argc, argv)) == 0) return;
        each(arg, &key);
    }
}

void source_keys_each(const struct call *call, const struct transaction *t,
                      void (*each)(void *arg, const struct source_key *key), void *arg)
{
    if (t == NULL) {
        each_of_command(call->command, call->argc, call->argv, call->session->db, each, arg);
        return;
    }
    for (struct transaction_cursor at = {0}; transaction_next(t, &at);)
        if (!at.q->has_reply)
            each_of_command(at.q->command, at.q->argc, at.q->argv, at.db, each, arg);
}
