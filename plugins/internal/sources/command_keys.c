/* This file classifies commands by their use of a source's keys (see command_keys.h). */
#include "plugins/internal/sources/command_keys.h"

#include <loomcache/command.h>

#include "core/command/normalize.h"
#include "core/protocol/reply_reader.h"

/* These commands do not read the value, but depend on whether the row exists. */
#define LOADING_COMMANDS "exists, type, restore"
/* Any other command of a plugin may depend on that too, even if it has LOOM_CMD_NO_VALUE_READ. */
#define OVERWRITING_COMMANDS "set, setex, psetex, mset, msetex"
/* These commands move what the cache holds to another server. */
#define COPYING_COMMANDS "dump, migrate"
#define EXPIRING_COMMANDS "expire, pexpire, expireat, pexpireat, persist, getex"
#define HAS_OPTIONS (1u << 15) /* The options of the command decide about further bits. */

void (*unwrapped_runs[COMMAND_SLOTS])(struct call *call);
static uint16_t uses_by_command[COMMAND_SLOTS];
static const struct loom_type *hash_type;

static uint32_t classify_type(const struct command *c)
{
    if (c->shape == SHAPE_KEY_PATTERNS) return KEY_IS_OTHER;
    if (c->type != NULL) return c->type == hash_type ? KEY_IS_HASH : KEY_IS_OTHER;
    return c->api_def != NULL && !command_is_of_type(c) ? KEY_IS_STRING : 0;
}

static uint32_t classify_write(const struct command *c, bool reads_value)
{
    if (option_lists_word("del, unlink", c->name)) return KEY_DELETES | KEY_DELETES_ALWAYS;
    if (option_lists_word("getdel, delex, delifeq", c->name)) return KEY_DELETES;
    if (option_lists_word(EXPIRING_COMMANDS, c->name)) return KEY_EXPIRES;
    if (option_lists_word("setex, psetex", c->name)) return KEY_STORES | KEY_STORES_EXPIRY;
    if (option_lists_word("mset, msetnx", c->name)) return KEY_STORES | KEY_KEEPS_EXPIRY;
    if (option_lists_word("set, msetex, increx", c->name))
        return KEY_STORES | KEY_KEEPS_EXPIRY | HAS_OPTIONS;
    if (option_lists_word("rename, renamenx, move", c->name)) return KEY_STORES | KEY_MOVES;
    if (option_lists_word("restore, loom.restore", c->name))
        return KEY_STORES | KEY_RESTORES | HAS_OPTIONS;
    return reads_value || (c->flags & COMMAND_GROWS) ? KEY_STORES : 0;
}

static uint32_t classify_uses(const struct command *c)
{
    uint32_t uses = classify_type(c);
    bool reads_value = !(c->flags & (COMMAND_BLOCKS | COMMAND_OWN_LOCKS | COMMAND_BLIND)) &&
                       !option_lists_word(COPYING_COMMANDS, c->name);

    if (c->first_key == 0 || !(c->flags & COMMAND_ROUTED) || (c->flags & COMMAND_SUBCOMMANDS) ||
        strcmp(c->name, "loom.unwait") == 0)
        return uses & KEY_IS_OTHER;
    if (uses & (KEY_IS_HASH | KEY_IS_OTHER))
        return uses | (c->flags & COMMAND_WRITE ? KEY_WRITES : uses == KEY_IS_HASH ? KEY_LOADS : 0);
    if (uses == KEY_IS_STRING) reads_value |= !option_lists_word(OVERWRITING_COMMANDS, c->name);
    if (reads_value || option_lists_word(LOADING_COMMANDS, c->name)) uses |= KEY_LOADS;
    return c->flags & COMMAND_WRITE ? uses | KEY_WRITES | classify_write(c, reads_value) : uses;
}

void key_uses_init(void)
{
    const struct command *hset = command_find(slice_of_text("hset"));

    hash_type = hset != NULL ? hset->type : NULL;
    for (size_t i = 0; i < command_stats_count(); i++) {
        const struct command *c = command_stats_at(i);

        unwrapped_runs[command_slot(c)] = c->run;
        if (command_is_guarded(c)) uses_by_command[command_slot(c)] = (uint16_t)classify_uses(c);
    }
}

const struct loom_type *key_uses_hash_type(void) { return hash_type; }

uint32_t key_uses_of(const struct command *command, uint32_t argc, const struct loom_slice *argv)
{
    uint32_t uses = uses_by_command[command_slot(command)];
    struct key_positions keys;

    if (command->shape == SHAPE_WRAPPER) {
        const struct command *inner = command_resolve(argc - 2, argv + 2);

        return inner != NULL && inner != command ? key_uses_of(inner, argc - 2, argv + 2) : 0;
    }
    if (!(uses & HAS_OPTIONS) || !command_key_positions(command, argc, argv, &keys) || keys.n == 0)
        return uses;
    bool has_value = strcmp(command->name, "increx") != 0;

    for (uint32_t i = key_positions_at(&keys, keys.n - 1) + 1 + has_value; i < argc; i++) {
        const struct loom_slice word = argv[i];

        if (slice_is(word, "replace") && (uses & KEY_RESTORES)) uses &= ~(uint32_t)KEY_LOADS;
        if (slice_is(word, "nx") || slice_is(word, "xx") || slice_is(word, "get"))
            uses |= KEY_LOADS;
        if (slice_is(word, "ex") || slice_is(word, "px") || slice_is(word, "exat") ||
            slice_is(word, "pxat"))
            uses |= KEY_STORES_EXPIRY;
        if (!normalize_is_comparison(word)) continue;
        uses |= KEY_LOADS;
        i++;
    }
    return uses;
}

uint8_t command_other_db(const struct call *call)
{
    uint64_t db = STORE_DBS;

    if (call->command->shape == SHAPE_TARGET_DB) bytes_to_u64(call->argv[2], &db);
    for (uint32_t i = 4; call->command->shape == SHAPE_DB_OPTION && i < call->argc; i++)
        if (slice_is(call->argv[i - 1], "db")) bytes_to_u64(call->argv[i], &db);
    return db < STORE_DBS ? (uint8_t)db : call->session->db;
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
