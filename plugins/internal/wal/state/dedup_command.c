/* This file defines the command LOOM.ONCE token COMMAND key ... and decides which commands it may
 * wrap. request_execute.c executes the command. */
#include <stdio.h>

#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/state/dedup.h"

#define FIRST 2u /* Index of the argument that names the wrapped command. */

/* dedup_command_run() runs only on a node without a log. With a log, the command becomes a request,
 * and request_execute.c executes it. */
static void dedup_command_run(struct call *call)
{
    call_error(call, "LOOM.ONCE requires persistence or a replicated cluster: this node runs in "
                     "memory only, and cannot store tokens");
}

const struct command dedup_command_defs[] = {
    CMD_DEF(
        "loom.once", dedup_command_run, -4,
        COMMAND_WRITE | COMMAND_GROWS | COMMAND_NO_MULTI | COMMAND_NORMALIZED, "cluster", "1.0.0",
        "token command key [argument ...]",
        "Executes a single-key write at most once per token. A repeated token returns the original "
        "reply.",
        CMD_KEYS(3, 3, 1), .shape = SHAPE_WRAPPER, .acl.redis_commands = ""),
    {0},
};

bool dedup_is_command(const struct command *command) { return command->shape == SHAPE_WRAPPER; }

static bool may_wrap(const struct command *command)
{
    const uint32_t excluded = COMMAND_SUBCOMMANDS | COMMAND_ALL_KEYS | COMMAND_OWN_LOCKS |
                              COMMAND_NO_MULTI | COMMAND_IN_MULTI | COMMAND_BLOCKS;

    return (command->flags & COMMAND_WRITE) && !(command->flags & excluded) &&
           command->first_key == 1 && command->key_groups == NULL;
}

/* one_key() returns true if the call has exactly one key. A multi-key command such as DEL qualifies
 * if it is called with one key. */
static bool one_key(const struct call *inner)
{
    uint32_t few[2];

    return command_keys(inner->command, inner->argc, inner->argv, few, 2) == 1;
}

const char *dedup_inner(const struct call *call, struct call *ret, char *why, size_t capacity)
{
    struct loom_slice idempotency_key = call->argv[1], name = call->argv[FIRST];
    const struct command *command = command_find(name);
    int shown = (int)(name.len < 64 ? name.len : 64);

    *ret = *call;
    ret->command = command;
    ret->argc = call->argc - FIRST;
    ret->argv = call->argv + FIRST;
    ret->blobs = call->blobs != NULL ? call->blobs + FIRST : NULL;
    if (idempotency_key.len == 0 || idempotency_key.len > DEDUP_KEY_MAX)
        snprintf(why, capacity, "ERR invalid LOOM.ONCE token: it must have 1 to %u bytes, not %zu",
                 DEDUP_KEY_MAX, idempotency_key.len);
    else if (command == NULL)
        snprintf(why, capacity, "ERR LOOM.ONCE cannot run unknown command '%.*s'", shown,
                 name.data);
    else if (may_wrap(command) && !command_takes(command, ret->argc))
        snprintf(why, capacity, "ERR wrong number of arguments for '%s' command", command->name);
    else if (!may_wrap(command) || !one_key(ret))
        snprintf(why, capacity,
                 "ERR LOOM.ONCE cannot run '%s': it accepts only writes to a single key that is "
                 "the first argument",
                 command->name);
    else return NULL;
    return why;
}
