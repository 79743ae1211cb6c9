/* This file classifies commands by their use of a source's keys (see command_keys.h). */
#include "plugins/internal/sources/command_keys.h"

#include <loomcache/command.h>

#include "core/protocol/reply_reader.h"
#include "core/store/types.h"
#include "plugins/internal/common/command_properties.h"

static const struct loom_type *hash_type;

static uint32_t classify_type(const struct command *c)
{
    /* A blocking command cannot also wait for a load. */
    if (c->shape == SHAPE_KEY_PATTERNS || (c->flags & COMMAND_BLOCKS)) return KEY_IS_OTHER;
    if (c->type != NULL) return c->type == hash_type ? KEY_IS_HASH : KEY_IS_OTHER;
    return c->api_def != NULL && !command_is_of_type(c) ? KEY_IS_STRING : 0;
}

/* needs_row() returns true if the result of a call depends on the row. */
static bool needs_row(const struct command *c, uint32_t options)
{
    if (options & (LOOM_ARG_READS_VALUE | LOOM_ARG_TESTS_KEY)) return true;
    return !(c->properties & LOOM_CMD_NO_LOAD) && !(options & ARG_REPLACES_KEY);
}

static uint32_t classify_write(const struct command *c, uint32_t options)
{
    if (c->properties & LOOM_CMD_DELETES)
        return needs_row(c, options) ? KEY_DELETES : KEY_DELETES | KEY_DELETES_ALWAYS;
    if (c->properties & LOOM_CMD_EXPIRY_ONLY) return KEY_EXPIRES;
    bool sets_expiry = (c->properties & LOOM_CMD_SETS_EXPIRY) || (options & LOOM_ARG_SETS_EXPIRY);

    return sets_expiry ? KEY_STORES | KEY_STORES_EXPIRY : KEY_STORES;
}

void key_uses_init(void) { hash_type = types_find(slice_of_text("hash")); }

const struct loom_type *key_uses_hash_type(void) { return hash_type; }

uint32_t key_uses_of(const struct command *command, uint32_t argc, const struct loom_slice *argv)
{
    if (command->shape == SHAPE_WRAPPER) {
        const struct command *inner = command_resolve(argc - 2, argv + 2);

        return inner != NULL && inner != command ? key_uses_of(inner, argc - 2, argv + 2) : 0;
    }
    /* The subcommands of internal plugins, such as OBJECT FREQ, only describe what is cached. */
    if (command->first_key == 0 || !(command->flags & COMMAND_ROUTED) ||
        (command->flags & (COMMAND_SUBCOMMANDS | COMMAND_INTERNAL)) ||
        !command_is_wrappable(command))
        return 0;
    uint32_t uses = classify_type(command) | (command->flags & COMMAND_WRITE ? KEY_WRITES : 0);
    uint32_t options = command_option_flags(command, argc, argv);

    if (uses & (KEY_IS_HASH | KEY_IS_OTHER)) return uses == KEY_IS_HASH ? uses | KEY_LOADS : uses;
    if (needs_row(command, options)) uses |= KEY_LOADS;
    return uses & KEY_WRITES ? uses | classify_write(command, options) : uses;
}

uint8_t command_other_db(const struct call *call)
{
    const struct command *c = call->command;
    uint32_t at = c->shape == SHAPE_TARGET_DB ? 2 : 0;
    uint64_t db;

    if (c->shape == SHAPE_DB_OPTION)
        at = command_option_value(c, call->argc, call->argv, ARG_NAMES_DB);
    return at != 0 && bytes_to_u64(call->argv[at], &db) && db < STORE_DBS ? (uint8_t)db
                                                                          : call->session->db;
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

int run_on_key(const struct call *outer, const struct store_key *key, uint32_t argc,
               const struct loom_slice *argv, int64_t *ret_n)
{
    struct reply reply = {0};
    struct call call = *outer;

    if ((call.command = command_resolve(argc, argv)) == NULL) return LOOM_E_UNSUPPORTED;
    call.argc = argc;
    call.argv = argv;
    call.blobs = NULL;
    call.keys = key;
    call.n_keys = 1;
    call.reply = &reply;
    call.locked = call.suppress_events = true;
    reply_begin(&reply, 2, 0);
    run_unwrapped(&call);
    const struct reply_token token = reply_read(&(struct loom_slice){reply.at, reply.bytes});
    int rc = !reply_token_is_valid(token)       ? LOOM_E_NOSPACE
             : token.type != '-'                ? 0
             : slice_begins(token.text, "OOM ") ? LOOM_E_NOSPACE
                                                : LOOM_E_INVALID;

    if (ret_n != NULL) *ret_n = token.n;
    reply_free(&reply);
    return rc;
}
