/* This file translates the commands of the plugin API to internal definitions and runs them. */
#include "core/command/command_api.h"

#include "core/command/admit.h"
#include "core/command/blocked_priority.h"
#include "core/command/call.h"
#include "core/command/script_host.h"
#include "core/store/extension.h"
#include "core/store/types.h"

/* This is the limit for the subcommands of all commands together, including the terminator of each
 * list. */
#define CHILDREN_MAX 256u
#define ELEMENT_BYTES 8 /* The estimated memory overhead of each argument, in bytes. */

const struct script_host *script_host;
thread_local struct script_scope *script_scope;
uint64_t script_library_generation;

/* ---- running --------------------------------------------------------------------------------- */

bool command_api_reserve(struct call *call, const struct store_key *key, uint64_t bytes)
{
    /* A single element may be as large as all arguments together, and it must fit into one snapshot
     * record. */
    int rc = bytes > STORE_VALUE_MAX ? LOOM_E_LIMIT
                                     : partition_reserve(key, bytes + call->argc * ELEMENT_BYTES);

    if (rc != 0) call_failed(call, rc);
    return rc == 0 && key->partition->dry_run == NULL;
}

/* written_key() returns the key that grows. That is the last key if the command reads its first key
 * group or updates its second (as LMOVE does), and the first key otherwise. */
static const struct store_key *written_key(const struct call *call)
{
    const struct loom_key_spec *groups = call->command->api_def->keys;

    bool last = groups[0].access == LOOM_KEY_READ || groups[1].access == LOOM_KEY_UPDATE;

    return &call->keys[last ? call->n_keys - 1 : 0];
}

static void run_type_command(struct call *call)
{
    struct command_api_call api;

    if (call->may_yield && !call->locked && priority_yields_locked(call)) return;
    if ((call->command->flags & COMMAND_GROWS) && call->n_keys > 0 &&
        call->command->api_def->growth != LOOM_GROWTH_DECLARED &&
        !command_api_reserve(call, written_key(call), (uint64_t)admit_argument_bytes(call)))
        return;
    command_api_call_begin(&api, call, call->command->set);
    /* With only one key, the command either has no source key or stores nothing. */
    if ((call->command->flags & COMMAND_EXPANDS) && call->n_keys > 1)
        command_api_call_set_limits(&api);
    command_api_enter(&api);
    command_api_call_end(&api);
    /* The space that a failed command has made must serve the next write to any partition. */
    if (api.failed && call->n_keys > 0)
        quota_release_all(written_key(call)->partition->part_of[written_key(call)->key.db]);
}

/* run_bundled_string_command() is compiled without a stack protector, which would slow down every
 * GET. This is safe because its frame contains no buffer. */
__attribute__((no_stack_protector)) static void run_bundled_string_command(struct call *call)
{
    struct command_api_call api;

    command_api_call_begin(&api, call, EPOCH_OWN_SET);
    api.evicts = true;
    call->command->api_def->run(&api.public);
    command_api_call_end(&api);
}

static void run_string_command(struct call *call)
{
    struct command_api_call api;

    command_api_call_begin(&api, call, call->command->set);
    api.evicts = true;
    command_api_enter(&api);
    command_api_call_end(&api);
}

static void run_command_with_step(struct call *call)
{
    const struct command *command = call->command;

    if (((int)call->argc - command->first_key) % command->key_step != 0) call_wrong_args(call);
    else if (command_is_of_type(command)) run_type_command(call);
    else run_string_command(call);
}

/* ---- command definitions -------------------------------------------------------------------- */

/* describe_keys() derives the key positions and the read or write flag of `def` from the key
 * groups. Adjacent groups are merged into one plain range. */
static void describe_keys(const struct loom_key_spec *groups, struct command *def)
{
    for (size_t i = 0; i < LOOM_KEY_SPECS_MAX && groups[i].access != 0; i++) {
        const struct loom_key_spec *g = &groups[i];

        def->flags |= g->access == LOOM_KEY_READ ? COMMAND_READ : COMMAND_WRITE;
        if (g->numkeys_index != 0 || g->first_half || g->keyword != NULL ||
            (i > 0 && g->first != def->last_key + 1))
            def->key_groups = groups;
        if (i == 0) def->first_key = g->first;
        def->last_key = g->last;
        def->key_step = g->step > 1 ? g->step : 1;
    }
    if (def->flags & COMMAND_WRITE) def->flags &= ~(uint32_t)COMMAND_READ;
    if (def->key_groups == NULL) return;
    def->first_key = 1;
    def->last_key = -1;
}

/* make_script() adjusts a definition so that the command is locked, routed and checked for memory
 * like EVAL. */
static void make_script(struct command *def)
{
    def->run = script_host->run_command;
    def->flags &= ~(uint32_t)(COMMAND_EXPANDS | COMMAND_FAST);
    def->flags |= COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT;
    if (def->flags & COMMAND_WRITE) def->flags |= COMMAND_GROWS;
    def->key_groups = def->api_def->keys;
    def->first_key = 1;
    def->last_key = -1;
}

static struct command translate_def(const struct loom_command *from,
                                    const struct loom_command_ops *ops, const char *group,
                                    uint8_t set)
{
    struct command def = {.name = from->name,
                          .run = run_type_command,
                          .arity = (int16_t)from->arity,
                          .properties = from->flags & COMMAND_API_FLAGS,
                          .first_option = from->first_option,
                          .options = from->options,
                          .no_undo_argc = from->no_undo_argc,
                          .group = group,
                          .since = from->since != NULL ? from->since : "1.0.0",
                          .syntax = from->syntax != NULL ? from->syntax : "",
                          .summary = from->summary,
                          .acl = from->acl,
                          .api_def = from,
                          .api_ops = ops,
                          .type = ops->type,
                          .set = set,
                          .epoch = (uint8_t)(from->flags / LOOM_CMD_SINCE(1))};

    if (set != EPOCH_OWN_SET && def.epoch == 0) def.epoch = 1;
    if (from->flags & LOOM_CMD_FAST) def.flags |= COMMAND_FAST;
    if (from->growth != LOOM_GROWTH_NONE) def.flags |= COMMAND_GROWS;
    if (from->growth > LOOM_GROWTH_BY_ARGS ||
        (from->growth == LOOM_GROWTH_BY_ARGS && command_api_builds_value(from)))
        def.flags |= COMMAND_EXPANDS;
    if (from->flags & LOOM_CMD_BLOCKING) def.flags |= COMMAND_BLOCKS;
    if (command_api_has_time(from)) def.flags |= COMMAND_NORMALIZED;
    if (from->subcommands != NULL) def.flags |= COMMAND_SUBCOMMANDS;
    describe_keys(from->keys, &def);
    if (from->run == NULL) def.run = from->subcommands != NULL ? call_wrong_args : cmd_help;
    else if (def.key_step > 1 && def.key_groups == NULL) def.run = run_command_with_step;
    else if (from->flags & LOOM_CMD_STRINGS)
        def.run = set == EPOCH_OWN_SET ? run_bundled_string_command : run_string_command;
    if (from->flags & LOOM_CMD_SCRIPT) make_script(&def);
    return def;
}

static int register_def(const struct loom_command *from, const struct loom_command_ops *ops,
                        const char *group, uint8_t set)
{
    static struct command children[CHILDREN_MAX];
    static size_t n_children;

    if ((from->flags & LOOM_CMD_SCRIPT) && script_host == NULL) return LOOM_E_UNSUPPORTED;
    struct command defs[2] = {translate_def(from, ops, group, set)};

    if (from->subcommands != NULL) defs[0].children = &children[n_children];
    for (const struct loom_command *child = from->subcommands; child != NULL;
         child = command_api_next_def(ops, child)) {
        if (n_children == CHILDREN_MAX) return LOOM_E_LIMIT;
        n_children++;
        if (child->name == NULL) break;
        children[n_children - 1] = translate_def(child, ops, group, set);
        if (children[n_children - 1].epoch < defs[0].epoch)
            children[n_children - 1].epoch = defs[0].epoch;
    }
    return command_register(defs);
}

static const char *table_group(const struct loom_command_ops *ops, size_t table)
{
    if (ops->table_groups != NULL && ops->table_groups[table] != NULL)
        return ops->table_groups[table];
    return ops->group != NULL ? ops->group : "module";
}

int command_api_register(const struct loom_command_ops *ops, uint8_t set)
{
    if (ops->language != NULL && script_host == NULL) return LOOM_E_UNSUPPORTED;
    int rc = ops->type != NULL ? types_register(ops->type, epoch_set_at(set)->vendor) : 0;

    if (rc == 0 && ops->language != NULL) rc = script_host->register_language(ops->language, set);
    for (size_t i = 0; ops->commands != NULL && ops->commands[i] != NULL; i++)
        for (const struct loom_command *def = ops->commands[i]; rc == 0 && def->name != NULL;
             def = command_api_next_def(ops, def))
            rc = register_def(def, ops, table_group(ops, i), set);
    return rc;
}
