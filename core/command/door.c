/* This file translates the commands of the plugin API to internal definitions and runs them. It
 * also calls data types for DUMP, RESTORE and OBJECT ENCODING. */
#include "core/command/door.h"

#include <string.h>

#include "core/command/admit.h"
#include "core/command/blocking.h"
#include "core/command/script_host.h"
#include "core/command/turn.h"
#include "core/store/types.h"

/* This is the limit for the subcommands of all commands together, including the terminator of each
 * list. */
#define CHILDREN_MAX 256u
#define ELEMENT_BYTES 8 /* The estimated memory overhead of each argument, in bytes. */

const struct script_host *script_host;

/* ---- running --------------------------------------------------------------------------------- */

/* reserve_memory() evicts keys for the estimated growth of the command. It returns false if the
 * command must not run, either because it was refused or because this is a dry run. */
static bool make_room_for(struct call *call, const struct store_key *key)
{
    uint64_t bytes = (uint64_t)admit_argument_bytes(call);
    /* A single element may be as large as all arguments together, and it must fit into one snapshot
     * record. */
    int rc = bytes > STORE_VALUE_MAX ? LOOM_E_LIMIT
                                     : partition_reserve(key, bytes + call->argc * ELEMENT_BYTES);

    if (rc != 0) call_failed(call, rc);
    return rc == 0 && key->partition->dry_run == NULL;
}

/* builds_in_dry_run() returns true if this is a dry run on a node with a WAL. In that case, a
 * command that builds a new value is really executed, to measure the value. */
static bool is_built_dry(const struct call *call)
{
    return call->keys[0].partition->dry_run != NULL && call->keys[0].partition->logged;
}

/* written_key() returns the key that grows. That is the last key if the command reads its first key
 * group or updates its second (as LMOVE does), and the first key otherwise. */
static const struct store_key *written_key(const struct call *call)
{
    const struct loom_keys *groups = call->command->door->keys;

    bool last = groups[0].access == LOOM_KEY_READ || groups[1].access == LOOM_KEY_UPDATE;

    return &call->keys[last ? call->n_keys - 1 : 0];
}

/* spend_on_targets() counts the values that a command has built against the quota of the log entry.
 * The destination is either the first key or all keys except the first. */
static void spend_on_targets(const struct call *call)
{
    bool first = written_key(call) == call->keys;

    for (uint32_t i = first ? 0 : 1; i < (first ? 1 : call->n_keys); i++)
        allowance_spend_on(call, &call->keys[i]);
}

static void door_run(struct call *call)
{
    struct door_call door;

    if (call->may_yield && !call->locked && turn_yields_locked(call)) return;
    /* With only one key, the command either has no source key or stores nothing. */
    bool builds = (call->command->flags & COMMAND_EXPANDS) && call->n_keys > 1;

    if (builds && !allowance_admits(call)) return;
    if ((call->command->flags & COMMAND_GROWS) && call->n_keys > 0 &&
        !(builds && is_built_dry(call)) && !make_room_for(call, written_key(call)))
        return;
    door_call_begin(&door, call, call->command->set);
    if (builds) door_call_bound(&door);
    door_enter(&door);
    door_call_end(&door);
    if (builds) spend_on_targets(call);
    if (call->ticket != 0 && !door.blocked) blocking_served(call);
}

/* run_bundled_string_command() is compiled without a stack protector, which would slow down every
 * GET. This is safe because its frame contains no buffer. */
__attribute__((no_stack_protector)) static void door_run_own_strings(struct call *call)
{
    struct door_call door;

    door_call_begin(&door, call, EPOCH_OWN_SET);
    door.evicts = true;
    call->command->door->run(&door.public);
    door_call_end(&door);
}

static void door_run_strings(struct call *call)
{
    struct door_call door;

    door_call_begin(&door, call, call->command->set);
    door.evicts = true;
    door_plugin_run(&door);
    door_call_end(&door);
}

/* ---- command definitions -------------------------------------------------------------------- */

/* describe_keys() derives the key positions and the read or write flag of `def` from the key
 * groups. Adjacent groups are merged into one plain range. */
static void describe_keys(const struct loom_keys *groups, struct command *row)
{
    for (size_t i = 0; i < LOOM_KEY_GROUPS && groups[i].access != 0; i++) {
        const struct loom_keys *g = &groups[i];

        row->flags |= g->access == LOOM_KEY_READ ? COMMAND_READ : COMMAND_WRITE;
        if (g->count_at != 0 || g->half || g->after != NULL ||
            (i > 0 && g->first != row->last_key + 1))
            row->key_groups = groups;
        if (i == 0) row->first_key = g->first;
        row->last_key = g->last;
        row->key_step = 1;
    }
    if (row->flags & COMMAND_WRITE) row->flags &= ~(uint32_t)COMMAND_READ;
    if (row->key_groups == NULL) return;
    row->first_key = 1;
    row->last_key = -1;
}

static bool builds_a_value(const struct loom_keys *groups)
{
    unsigned accesses = 0;

    for (size_t i = 0; i < LOOM_KEY_GROUPS && groups[i].access != 0; i++)
        accesses |= 1u << groups[i].access;
    return accesses == (1u << LOOM_KEY_READ | 1u << LOOM_KEY_OVERWRITE);
}

/* make_script() adjusts a definition so that the command is locked, routed and checked for memory
 * like EVAL. */
static void make_script(struct command *row)
{
    row->run = script_host->run_command;
    row->flags &= ~(uint32_t)(COMMAND_EXPANDS | COMMAND_FAST);
    row->flags |= COMMAND_SCRIPT | COMMAND_ALL_KEYS | COMMAND_NO_SCRIPT;
    if (row->flags & COMMAND_WRITE) row->flags |= COMMAND_GROWS;
    row->key_groups = row->door->keys;
    row->first_key = 1;
    row->last_key = -1;
}

/* make_strings() adjusts the definition of a command with LOOM_CMD_STRINGS. The bundled string
 * commands are older than the plugin API, so every peer protocol version supports them. */
static void make_strings(struct command *row)
{
    if (row->door->run == NULL) return;
    row->run = row->set == EPOCH_OWN_SET ? door_run_own_strings : door_run_strings;
    if (row->set == EPOCH_OWN_SET) row->flags &= ~(uint32_t)COMMAND_PROTOCOL_2;
    if (row->door->flags & LOOM_CMD_EXPANDS) row->flags |= COMMAND_EXPANDS;
}

static struct command translate_row(const struct loom_command *from,
                                    const struct loom_command_ops *ops, const char *group,
                                    uint8_t set)
{
    struct command row = {.name = from->name,
                          .run = door_run,
                          .arity = (int16_t)from->arity,
                          .flags = COMMAND_PROTOCOL_2,
                          .group = group,
                          .since = from->since != NULL ? from->since : "1.0.0",
                          .syntax = from->syntax != NULL ? from->syntax : "",
                          .summary = from->summary,
                          .acl = door_row_acl(ops, from),
                          .door = from,
                          .type = ops->type,
                          .set = set,
                          .epoch = (uint8_t)(from->flags / LOOM_CMD_SINCE(1))};

    if (set != EPOCH_OWN_SET && row.epoch == 0) row.epoch = 1;
    if (from->flags & LOOM_CMD_FAST) row.flags |= COMMAND_FAST;
    if (from->flags & LOOM_CMD_GROWS) row.flags |= COMMAND_GROWS;
    if ((from->flags & LOOM_CMD_GROWS) && builds_a_value(from->keys)) row.flags |= COMMAND_EXPANDS;
    if (from->flags & LOOM_CMD_BLIND) row.flags |= COMMAND_BLIND;
    if (from->flags & LOOM_CMD_BLOCKS) row.flags |= COMMAND_BLOCKS;
    if (from->flags & (LOOM_CMD_AT_S | LOOM_CMD_AT_MS | LOOM_CMD_AT_OPTION))
        row.flags |= COMMAND_NORMALIZED;
    if (from->children != NULL) row.flags |= COMMAND_SUBCOMMANDS;
    if (from->run == NULL) row.run = from->children != NULL ? call_wrong_args : cmd_help;
    describe_keys(from->keys, &row);
    if ((from->flags & LOOM_CMD_PAIRS) && row.first_key != row.last_key) row.key_step = 2;
    if (from->flags & LOOM_CMD_STRINGS) make_strings(&row);
    if (from->flags & LOOM_CMD_CALLS) make_script(&row);
    return row;
}

static int register_row(const struct loom_command *from, const struct loom_command_ops *ops,
                        const char *group, uint8_t set)
{
    static struct command children[CHILDREN_MAX];
    static size_t n_children;

    if ((from->flags & LOOM_CMD_CALLS) && script_host == NULL) return LOOM_E_UNSUPPORTED;
    struct command rows[2] = {translate_row(from, ops, group, set)};

    if (from->children != NULL) rows[0].children = &children[n_children];
    for (const struct loom_command *child = from->children; child != NULL;
         child = door_next_row(ops, child)) {
        if (n_children == CHILDREN_MAX) return LOOM_E_LIMIT;
        n_children++;
        if (child->name == NULL) break;
        children[n_children - 1] = translate_row(child, ops, group, set);
        if (children[n_children - 1].epoch < rows[0].epoch)
            children[n_children - 1].epoch = rows[0].epoch;
    }
    return command_register(rows);
}

static const char *table_group(const struct loom_command_ops *ops, size_t table)
{
    if (LOOM_HAS(ops, table_groups) && ops->table_groups[table] != NULL)
        return ops->table_groups[table];
    return ops->group != NULL ? ops->group : "module";
}

int door_register(const struct loom_command_ops *ops, uint8_t set)
{
    if (LOOM_HAS(ops, language) && script_host == NULL) return LOOM_E_UNSUPPORTED;
    int rc = ops->type != NULL ? types_register(ops->type) : 0;

    if (rc == 0 && LOOM_HAS(ops, language)) rc = script_host->register_language(ops->language, set);
    for (size_t i = 0; ops->commands != NULL && ops->commands[i] != NULL; i++)
        for (const struct loom_command *row = ops->commands[i]; rc == 0 && row->name != NULL;
             row = door_next_row(ops, row))
            rc = register_row(row, ops, table_group(ops, i), set);
    return rc;
}

/* ---- calls from built-in commands to a data type -------------------------------------------- */

const char *door_encoding(struct call *call, const struct loom_type *type)
{
    struct door_call door;

    if (type->encoding == NULL) return type->name;
    door_call_begin(&door, call, door_set_of_type(type));
    door.only_peeks = true;
    const char *name = type->encoding(&door.public);

    door_call_end(&door);
    return door.failed ? NULL : name;
}

int door_dump(struct call *call, const struct loom_type *type, struct loom_writer *to,
              uint16_t *ret_rdb_version)
{
    struct door_call door;

    if (type->dump == NULL) {
        call_error(call, "a value of type %s has no form in Redis' RDB", type->name);
        return LOOM_E_UNSUPPORTED;
    }
    door_call_begin(&door, call, door_set_of_type(type));
    door.only_peeks = true; /* DUMP has already counted the access. */
    int rc = type->dump(&door.public, to);

    door_call_end(&door);
    if (rc < 0 && !door.failed) call_failed(call, rc);
    if (rc >= 0) *ret_rdb_version = (uint16_t)rc;
    return rc < 0 ? rc : 0;
}

int door_restore(struct call *call, struct slice rdb)
{
    const struct loom_type *type;
    struct door_call door = {0};
    int rc = LOOM_E_UNSUPPORTED;

    if (!is_built_dry(call) && !make_room_for(call, &call->keys[0])) return LOOM_E_CANCELLED;
    for (size_t i = 0; rc == LOOM_E_UNSUPPORTED && (type = types_at(i)) != NULL; i++) {
        uint8_t set = door_set_of_type(type);

        door_call_begin(&door, call, set);
        door_call_bound(&door);
        if (type->restore != NULL && (set == EPOCH_OWN_SET || door.public.epoch != 0))
            rc = type->restore(&door.public, (struct loom_span){rdb.at, rdb.bytes});
        door_call_end(&door);
    }
    if (rc != 0 && !door.failed) call_error(call, "Bad data format");
    return rc;
}
