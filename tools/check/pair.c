/* This file implements a leader and a follower of a command plugin (see pair.h). */
#include "tools/check/pair.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/plugin/bundled.h"
#include "core/store/element_expiry.h"
#include "core/store/store_private.h"
#include "core/store/types.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/common/stub_host.h"
#include "plugins/internal/keyspace/keyspace.h"
#include "plugins/internal/scripting/script.h"
#include "plugins/internal/wal/records/redo.h"

#define REPLY_BYTES_MAX (1u << 20)
#define REPEATS 64u /* A read with this many equal replies counts as deterministic. */
#define DIFFERENT "two replicas hold different values"

const char *const pair_keys[PAIR_KEYS] = {"a", "b", "c", "d"};
static const char *const words[] = {"0",
                                    "1",
                                    "2",
                                    "3",
                                    "7",
                                    "-1",
                                    "100",
                                    "0.5",
                                    "",
                                    "x",
                                    "y",
                                    "apple",
                                    "$",
                                    "*",
                                    "9223372036854775807",
                                    "-9223372036854775808"};
#define COUNT(all) (sizeof(all) / sizeof *(all))

/* register_callees() registers the commands that a command with LOOM_CMD_SCRIPT may call. */
static void register_callees(const struct plugin *subject)
{
    static const struct command *const tables[] = {keyspace_key_commands, keyspace_expire_commands};

    script_host = &scripting_host;
    for (size_t i = 0; i < COUNT(tables); i++) command_register(tables[i]);
    /* A bundled plugin that is not installed is left out, as it would be in the node. */
    BUNDLED_EACH (entry)
        if ((entry->flags & BUNDLED_COMMANDS) && strcmp(entry->name, subject->name) != 0)
            bundled_open(entry, registry_path(subject->registry), NULL);
    command_api_register_bundled();
}

int pair_open_node(struct pair_node *node, const struct subject *s, uint64_t seed,
                   struct error *error)
{
    if ((node->store = conformance_store_open(s, "lru", 0, seed, error)) == NULL)
        return error->code;
    return executor_open(&node->executor, node->store, error);
}

int pair_open(struct pair *pair, const struct subject *s, struct error *error)
{
    int rc = stub_host_open(s->plugin, s->settings, s->n_settings, &pair->instance, error);

    if (rc == 0 && (rc = stub_host_start(pair->instance)) != 0)
        return plugin_instance_failed(pair->instance, rc, error);
    register_callees(s->plugin);
    const size_t n_callees = command_count();

    if (rc == 0) rc = command_api_register_plugin(pair->instance, error);
    for (size_t i = n_callees; rc == 0 && i < command_count(); i++) {
        const struct command *command = command_at(i);

        if (command->children == NULL) pair->commands[pair->n_commands++] = command;
        for (command = command->children;
             command != NULL && command->name != NULL && pair->n_commands < PLUGIN_COMMANDS_MAX / 2;
             command++)
            pair->commands[pair->n_commands++] = command;
    }
    for (size_t i = 0; rc == 0 && i < 2; i++) {
        struct pair_node *node = i == 0 ? &pair->leader : &pair->follower;

        if ((rc = pair_open_node(node, s, i + 1, error)) == 0) store_set_logged(node->store);
    }
    if (rc == 0) rc = store_log_attach(&pair->log, pair->leader.store, 0, 1);
    pair->fx = (struct effects){.store = pair->leader.store, .log = &pair->log, .n_partitions = 1};
    random_seed(&pair->random, 1);
    if (rc != 0 || pair->n_commands > 0) return rc;
    return ((const struct loom_command_ops *)s->plugin->ops)->language != NULL
               ? 0
               : error_set(error, LOOM_E_STATE, "the plugin defines no commands");
}

/* draw_word() returns a random argument. Sometimes it picks an uppercase keyword from the command's
 * syntax string. */
static struct loom_slice draw_word(struct pair *pair, const struct command *command)
{
    static const char capitals[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
    const char *at = command->syntax + random_below(&pair->random, strlen(command->syntax) + 1);

    while (at > command->syntax && strchr(capitals, at[-1]) != NULL) at--;
    if (strspn(at, capitals) > 0) return slice_of(at, strspn(at, capitals));
    return slice_of_text(words[random_below(&pair->random, COUNT(words))]);
}

const struct command *pair_draw_call(struct pair *pair)
{
    /* The plugin is only a scripting language, and the checks cannot generate its scripts. */
    if (pair->n_commands == 0) return NULL;
    pair->before_draw = pair->random;
    return pair_draw_arguments(pair, random_below(&pair->random, pair->n_commands));
}

const struct command *pair_draw_arguments(struct pair *pair, size_t drawn)
{
    const struct command *command = pair->commands[pair->drawn = drawn];
    const char *bar = strchr(command->name, '|');
    uint32_t positions[PAIR_ARGUMENTS_MAX];

    pair->argc =
        (uint32_t)(command->arity > 0 ? command->arity
                                      : -command->arity + (int)random_below(&pair->random, 4));
    if (pair->argc > PAIR_ARGUMENTS_MAX) return NULL;
    for (uint32_t i = 1; i < pair->argc; i++) pair->argv[i] = draw_word(pair, command);
    pair->argv[0] = slice_of(command->name, strcspn(command->name, "|"));
    if (bar != NULL) pair->argv[1] = slice_of_text(bar + 1);
    for (int i = command_keys(command, pair->argc, pair->argv, positions, PAIR_ARGUMENTS_MAX);
         i-- > 0;)
        pair->argv[positions[i]] = slice_of_text(pair_keys[random_below(&pair->random, PAIR_KEYS)]);
    return command;
}

/* ---- the leader's effects -------------------------------------------------------------------- */

void pair_execute(struct pair *pair, struct pair_node *node, const struct command *command)
{
    struct session session;
    struct call call = {.command = command,
                        .executor = &node->executor,
                        .store = node->store,
                        .session = &session,
                        .reply = &node->reply,
                        .argc = pair->argc,
                        .argv = pair->argv,
                        .now_ms = pair->now_ms,
                        .n_partitions = 1,
                        .detached = true};

    session_init(&session, 0);
    reply_begin(&node->reply, 3, REPLY_BYTES_MAX);
    effects_current = node == &pair->leader ? &pair->fx : NULL;
    execute_detached(&node->executor, &call, NULL);
    effects_current = NULL;
    pair->used_random = call.seed != 0;
}

void pair_begin_entry(struct pair *pair)
{
    effects_reset(&pair->fx);
    pair->log.resolved = pair->fx.number++;
    log_entry_begin(&pair->fx, epochs_newest());
}

const char *pair_apply(struct pair *pair, struct loom_slice bytes)
{
    struct log_entry entry;
    struct effect_record record = {0};
    struct redo redo = {pair->follower.store, &entry, .n_partitions = 1};
    bool is_same_key;

    int rc = log_entry_parse(bytes, &entry, &(struct error){0});

    if (rc != 0) return "the log entry is malformed";
    redo_begin(&redo);
    while (rc == 0 && (rc = log_entry_next(&entry.records, &record, &is_same_key)) == 1)
        rc = redo_apply(&redo, &record, is_same_key);
    redo_end(&redo);
    if (rc != 0) return "validate() or decode() rejected a value that the plugin wrote";
    return redo.mismatches != 0 ? DIFFERENT : NULL;
}

const char *pair_replicate(struct pair *pair)
{
    log_entry_finish(&pair->fx, pair->now_ms, LOG_ENTRY_SPANS);
    effects_drop_undo(&pair->fx);
    return pair_apply(pair, slice_of(pair->fx.redo.at, pair->fx.redo.bytes));
}

/* ---- values ---------------------------------------------------------------------------------- */

loom_entry *pair_find_key(struct store *store, const char *name, struct store_key *ret_key)
{
    store_key_make(store, slice_of_text(name), 0, ret_key);
    return key_index_find(&ret_key->partition->keys, &ret_key->key);
}

uint64_t pair_hash_keys(struct store *store)
{
    uint64_t sum = 0;

    for (size_t k = 0; k < PAIR_KEYS; k++) {
        struct store_key key;
        loom_entry *e = pair_find_key(store, pair_keys[k], &key);
        uint64_t hash = 0;

        if (e != NULL) value_hash(key.partition, e, entry_deadline_ms(e), &hash);
        sum += hash * (2 * k + 1);
    }
    return sum;
}

const char *pair_put_copy(loom_entry *e, const struct store_key *key, loom_entry *old)
{
    const struct object *from = object_of(e);
    struct object *to = object_new(from->type, 0);
    int rc = object_copy_by_chunks(from, to);

    to->charge = to->heap_bytes;
    to->generation = from->generation;
    to->ends_ms = from->ends_ms;
    to->key_expires_ms = from->key_expires_ms;
    if (rc == 0)
        partition_put(key,
                      &(struct store_put){.value = {"", 0},
                                          .blob = &to->blob,
                                          .old = old,
                                          .expires_ms = loom_entry_expires_ms(e),
                                          .kind = ENTRY_TYPE_OBJECT},
                      NULL);
    blob_drop(&to->blob);
    return rc == 0 ? NULL : "decode() rejected the output of encode()";
}

/* remove_expired_elements() does one step of the background expiry in the key's object. It returns
 * NULL, or a description of the failure. */
static const char *remove_expired_elements(const struct store_key *key, loom_entry *e)
{
    const struct object *object = object_of(e);
    const struct loom_type *type = object->type;
    uint64_t now_ms = key->partition->now_ms;

    if (type->remove_expired == NULL) return NULL;
    uint64_t n = type->count_expired(object->data, now_ms);
    uint64_t next_ms = type->next_expiry_ms(object->data);

    if ((n > 0) != (next_ms != 0 && next_ms <= now_ms))
        return "next_expiry_ms() and count_expired() contradict each other";
    if (element_expiry_step(key, e) != 0) return "remove_expired() failed";
    n -= n < ELEMENT_EXPIRY_STEP ? n : ELEMENT_EXPIRY_STEP;
    object = object_of(partition_find(key, STORE_PEEK));
    return type->count_expired(object->data, now_ms) == n
               ? NULL
               : "remove_expired() removed the wrong number of elements";
}

const char *pair_maintain_leader(struct pair *pair, bool removes_keys)
{
    struct partition *p = store_partition(pair->leader.store, 0);
    const char *fault = NULL;
    struct store_key key;

    effects_current = &pair->fx;
    partition_lock(p, pair->now_ms);
    for (size_t k = 0; fault == NULL && k < PAIR_KEYS; k++) {
        pair_find_key(pair->leader.store, pair_keys[k], &key);
        loom_entry *e = partition_find(&key, STORE_PEEK);

        if (e != NULL && removes_keys) partition_remove(&key, e);
        else if (e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT)
            fault = remove_expired_elements(&key, e);
    }
    partition_unlock(p);
    effects_current = NULL;
    return fault;
}

const char *pair_reload_follower(struct pair *pair)
{
    struct partition *p = store_partition(pair->follower.store, 0);
    const char *fault = NULL;
    struct store_key key;

    partition_apply(p, pair->now_ms);
    for (size_t k = 0; fault == NULL && k < PAIR_KEYS; k++) {
        loom_entry *e = pair_find_key(pair->follower.store, pair_keys[k], &key);

        if (e != NULL && entry_type(e) == ENTRY_TYPE_OBJECT) fault = pair_put_copy(e, &key, e);
    }
    partition_unlock(p);
    return fault;
}

const char *pair_roll_back(struct pair *pair, const struct effects_position *to, uint64_t before)
{
    struct partition *p = store_partition(pair->leader.store, 0);

    partition_apply(p, pair->now_ms);
    int rc = effects_undo(&pair->fx, to);

    partition_unlock(p);
    if (rc == LOOM_E_STATE && !pair->fx.has_failed) return NULL;
    effects_truncate(&pair->fx, to);
    pair->fx.has_failed = false;
    /* The change can be neither logged nor undone, so both stores start again without keys. */
    if (rc == LOOM_E_STATE) {
        for (size_t k = 0; k < PAIR_KEYS; k++)
            effects_add(&pair->fx,
                        &(struct effect_record){EFFECT_DELETE, .key = slice_of_text(pair_keys[k])});
        return pair_maintain_leader(pair, true);
    }
    if (rc != 0) return "apply_edit() rejected an inverse edit that the plugin described";
    return pair_hash_keys(pair->leader.store) == before ? NULL
                                                        : "a rollback did not restore the values";
}

/* ---- replies --------------------------------------------------------------------------------- */

uint64_t pair_hash_reply(const struct pair_node *node)
{
    const struct reply *reply = &node->reply;
    uint64_t sum = 1;

    for (size_t from = reply->start, i = from; i < reply->bytes; i++) {
        if (reply->at[i] != '\n') continue;
        sum += hash_key(reply->at + from, i - from, 0, 0);
        from = i + 1;
    }
    return sum;
}

bool pair_is_repeatable(const struct pair *pair, const struct command *command)
{
    const uint32_t kinds = COMMAND_READ | COMMAND_WRITE | COMMAND_SCRIPT | COMMAND_BLOCKS;

    return (command->flags & kinds) == COMMAND_READ && !pair->used_random &&
           command_keys(command, pair->argc, pair->argv, NULL, 0) > 0;
}

bool pair_read_differs(struct pair *pair, const struct command *command, struct pair_node *first,
                       struct pair_node *second)
{
    if (!pair_is_repeatable(pair, command)) return false;
    pair_execute(pair, second, command);
    const uint64_t of_first = pair_hash_reply(first), of_second = pair_hash_reply(second);

    for (uint32_t i = 0; of_first != of_second && i < REPEATS; i++) {
        pair_execute(pair, first, command);
        pair_execute(pair, second, command);
        if (pair_hash_reply(first) != of_first || pair_hash_reply(second) != of_second)
            return false;
    }
    return of_first != of_second;
}

/* compare_with_parts() repeats a call with LOOM_CMD_SPLITS for each key alone, as a cluster may. */
static const char *compare_with_parts(struct pair *pair, const struct command *command)
{
    static char whole[REPLY_BYTES_MAX];
    const struct reply *reply = &pair->leader.reply;
    struct loom_slice argv[PAIR_ARGUMENTS_MAX], rest = slice_of(whole, reply->bytes - reply->start);
    const uint32_t argc = pair->argc, first = (uint32_t)command->first_key;
    const int n_keys = command_keys(command, argc, pair->argv, NULL, 0);
    char head[16];

    if (n_keys <= 0 || reply->failed || pair->used_random || rest.len > sizeof whole) return NULL;
    memcpy(whole, reply->at + reply->start, rest.len);
    if (slice_begins(rest, "-")) return NULL;
    snprintf(head, sizeof head, "*%d\r\n", n_keys);
    bool agrees = slice_take(&rest, head);

    memcpy(argv, pair->argv, sizeof argv);
    pair->argc = argc - (uint32_t)n_keys + 1;
    memcpy(pair->argv + first + 1, argv + first + n_keys, (pair->argc - first - 1) * sizeof *argv);
    for (int i = 0; agrees && i < n_keys; i++) {
        pair->argv[first] = argv[first + (uint32_t)i];
        pair_execute(pair, &pair->leader, command);
        struct loom_slice part = slice_of(reply->at + reply->start, reply->bytes - reply->start);

        agrees = slice_take(&part, "*1\r\n") && part.len <= rest.len &&
                 memcmp(part.data, rest.data, part.len) == 0;
        if (agrees) rest = slice_of(rest.data + part.len, rest.len - part.len);
    }
    memcpy(pair->argv, argv, sizeof argv);
    pair->argc = argc;
    return agrees ? NULL
                  : "a command with LOOM_CMD_SPLITS must reply with one array element for each "
                    "key, which does not depend on the other keys";
}

/* ---- the run --------------------------------------------------------------------------------- */

/* step_pair() runs one call, in which the allocation number fail_at fails unless that is 0. */
static const char *step_pair(struct pair *pair, uint64_t fail_at)
{
    const struct command *command = pair_draw_call(pair);
    bool undoes = random_below(&pair->random, 8) == 0, inspects = pair->now_ms % 8 == 0;
    uint64_t before = undoes || fail_at != 0 ? pair_hash_keys(pair->leader.store) : 0;
    const char *fault = NULL;

    if (command == NULL) return NULL;
    pair_begin_entry(pair);
    const struct effects_position start = effects_position(&pair->fx);

    mem_fail_at(fail_at);
    if (pair->execute != NULL) fault = pair->execute(pair, command);
    else pair_execute(pair, &pair->leader, command);
    mem_fail_at(0);
    if (fault == NULL && fail_at == 0 && (command->api_def->flags & LOOM_CMD_SPLITS) &&
        (command->flags & COMMAND_READ) && pair->instance->n_faults == 0)
        fault = compare_with_parts(pair, command);
    if (fault != NULL) return fault;
    if (pair->instance->n_faults > 0)
        return "a command violated the plugin API (see the log line above)";
    if (undoes || pair->fx.has_failed) fault = pair_roll_back(pair, &start, before);
    /* Without the removal, values would only grow. */
    if (fault == NULL && inspects) fault = pair_maintain_leader(pair, pair->now_ms % 512 == 0);
    if (fault == NULL) fault = pair_replicate(pair);
    if (fault == NULL && pair->after_step != NULL) fault = pair->after_step(pair);
    conformance_compact(pair->leader.store, pair->now_ms);
    if (fault == NULL && inspects) fault = pair_reload_follower(pair);
    if (fault != NULL || !inspects) return fault;
    return pair_hash_keys(pair->leader.store) == pair_hash_keys(pair->follower.store) ? NULL
                                                                                      : DIFFERENT;
}

int pair_report(const struct pair *pair, const char *fault, struct error *error)
{
    char line[300] = "";

    for (size_t i = 0, n = 0; i < pair->argc && n < sizeof line; i++)
        n += (size_t)snprintf(line + n, sizeof line - n, " \"%.*s\"", (int)pair->argv[i].len,
                              pair->argv[i].data);
    return error_set(error, LOOM_E_STATE, "%s, at or shortly before the command%s", fault, line);
}

static int close_pair(struct pair *pair, uint64_t before, struct error *error)
{
    effects_free(&pair->fx);
    store_log_detach(&pair->log, pair->leader.store);
    store_close(pair->leader.store);
    store_close(pair->follower.store);
    if (mem_used(MEM_BLOB) == before) return 0;
    return error_set(error, LOOM_E_STATE,
                     "memory leak: %" PRIu64 " bytes are still allocated after release()",
                     mem_used(MEM_BLOB) - before);
}

int pair_run(struct pair *pair, const struct subject *s, uint64_t n, struct error *error)
{
    uint64_t before = mem_used(MEM_BLOB);

    if (pair_open(pair, s, error) != 0) return error->code;
    for (pair->now_ms = CONFORMANCE_NOW_MS; n > 0; n--, pair->now_ms++) {
        const char *fault =
            step_pair(pair, pair->allocations_fail ? random_below(&pair->random, 8) : 0);

        if (fault != NULL) return pair_report(pair, fault, error);
        conformance_progress();
    }
    return close_pair(pair, before, error);
}
