/* These checks test a command plugin. They apply random calls of its commands to two stores, as the
 * Raft log is applied to two replicas. The second store repeatedly encodes and decodes its values,
 * as a restart from a snapshot would. The first store is compacted, and both remove expired
 * elements. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"
#include "core/command/command_api.h"
#include "core/command/execute.h"
#include "core/plugin/bundled.h"
#include "core/plugin/stub_host.h"
#include "core/store/element_expiry.h"
#include "core/store/logged.h"
#include "core/store/object.h"
#include "core/store/types.h"
#include "plugins/keyspace/keyspace.h"
#include "plugins/scripting/script.h"
#include "tools/check/conformance.h"

#define ARGUMENTS_MAX 12u
#define PLUGIN_COMMANDS_MAX 512u
#define REPLY_BYTES_MAX (1u << 20)

static const char *const keys[] = {"a", "b", "c", "d"};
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
                                    "9223372036854775807",
                                    "-9223372036854775808"};
#define COUNT(all) (sizeof(all) / sizeof *(all))

struct replica {
    struct store *store;
    struct executor executor;
    struct reply reply;
};

struct pair {
    struct replica replicas[2];
    struct plugin_instance *instance;
    const struct command *commands[PLUGIN_COMMANDS_MAX];
    size_t n_commands;
    struct random random;
    struct slice argv[ARGUMENTS_MAX];
    uint32_t argc;
    uint64_t now_ms;
};

/* register_callees() registers the commands that a command with LOOM_CMD_CALLS may call. */
static void register_callees(const struct plugin *subject)
{
    static const struct command *const tables[] = {keyspace_key_commands, keyspace_expire_commands};

    script_host_install();
    for (size_t i = 0; i < COUNT(tables); i++) command_register(tables[i]);
    /* A bundled plugin that is not installed is left out, as it would be in the node. */
    BUNDLED_EACH (entry)
        if ((entry->flags & BUNDLED_COMMANDS) && strcmp(entry->name, subject->name) != 0)
            bundled_open(entry, registry_path(subject->registry), NULL);
    command_api_register_bundled();
}

static int open_pair(struct pair *pair, const struct subject *s, struct error *error)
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
        struct replica *r = &pair->replicas[i];

        if ((r->store = conformance_store_open(s, "lru", 0, i + 1, error)) == NULL)
            return error->code;
        store_set_logged(r->store);
        rc = executor_open(&r->executor, r->store, error);
    }
    random_seed(&pair->random, 1);
    if (rc != 0 || pair->n_commands > 0) return rc;
    return LOOM_HAS((const struct loom_command_ops *)s->plugin->ops, language)
               ? 0
               : error_set(error, LOOM_E_STATE, "the plugin defines no commands");
}

/* draw_word() returns a random argument. Sometimes it picks an uppercase keyword from the command's
 * syntax string. */
static struct slice draw_word(struct pair *pair, const struct command *command)
{
    static const char capitals[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
    const char *at = command->syntax + random_below(&pair->random, strlen(command->syntax) + 1);

    while (at > command->syntax && strchr(capitals, at[-1]) != NULL) at--;
    if (strspn(at, capitals) > 0) return slice_of(at, strspn(at, capitals));
    return slice_of_text(words[random_below(&pair->random, COUNT(words))]);
}

static const struct command *draw_call(struct pair *pair)
{
    /* The plugin is only a scripting language, and the checks cannot generate its scripts. */
    if (pair->n_commands == 0) return NULL;
    const struct command *command = pair->commands[random_below(&pair->random, pair->n_commands)];
    const char *bar = strchr(command->name, '|');
    uint32_t positions[ARGUMENTS_MAX];

    pair->argc =
        (uint32_t)(command->arity > 0 ? command->arity
                                      : -command->arity + (int)random_below(&pair->random, 4));
    if (pair->argc > ARGUMENTS_MAX) return NULL;
    for (uint32_t i = 1; i < pair->argc; i++) pair->argv[i] = draw_word(pair, command);
    pair->argv[0] = slice_of(command->name, strcspn(command->name, "|"));
    if (bar != NULL) pair->argv[1] = slice_of_text(bar + 1);
    for (int i = command_keys(command, pair->argc, pair->argv, positions, ARGUMENTS_MAX); i-- > 0;)
        pair->argv[positions[i]] = slice_of_text(keys[random_below(&pair->random, COUNT(keys))]);
    return command;
}

static struct slice apply_call(struct pair *pair, struct replica *r, const struct command *command)
{
    struct session session;
    struct call call = {.command = command,
                        .executor = &r->executor,
                        .store = r->store,
                        .session = &session,
                        .reply = &r->reply,
                        .argc = pair->argc,
                        .argv = pair->argv,
                        .now_ms = pair->now_ms,
                        .applying = true,
                        .detached = true};

    session_init(&session, 0);
    reply_begin(&r->reply, 3, REPLY_BYTES_MAX);
    execute_apply(&r->executor, &call, NULL);
    return slice_of(r->reply.at, r->reply.bytes);
}

/* reload_object() replaces the key's object with a copy made by encode() and decode(). It returns
 * NULL, or a description of the failure. */
static const char *reload_object(const struct store_key *key, loom_entry *e)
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
                                          .old = e,
                                          .expires_ms = loom_entry_expires_ms(e),
                                          .kind = LOOM_TYPE_OBJECT},
                      NULL);
    loom_blob_drop(&to->blob);
    return rc == 0 ? NULL : "decode() rejected the output of encode()";
}

/* remove_expired_elements() does one step of the background expiry in the key's object. It returns
 * NULL, or a description of the failure. */
static const char *remove_expired_elements(const struct store_key *key, loom_entry *e)
{
    const struct object *object = object_of(e);
    const struct loom_type *type = object->type;
    uint64_t now_ms = key->partition->now_ms;

    if (!LOOM_HAS(type, remove_expired)) return NULL;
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

/* inspect_key() validates the key's value in replica i, and stores its hash, or 0 if the key is
 * absent. It returns NULL, or a description of the failure. */
static const char *inspect_key(struct pair *pair, size_t i, const char *name, uint64_t *ret_hash)
{
    const char *fault = NULL;
    struct store_key key;

    store_key_make(pair->replicas[i].store, slice_of_text(name), 0, &key);
    partition_apply(key.partition, pair->now_ms);
    loom_entry *e = partition_find(&key, STORE_PEEK);
    const struct loom_type *type = e != NULL ? value_type(e) : NULL;
    struct value_view view;

    *ret_hash = 0;
    if (type != NULL && loom_entry_type(e) == LOOM_TYPE_OBJECT) {
        fault = remove_expired_elements(&key, e);
        if (fault == NULL && i == 1) fault = reload_object(&key, partition_find(&key, STORE_PEEK));
        e = partition_find(&key, STORE_PEEK);
    } else if (type != NULL && type->check != NULL && value_read(key.partition, e, &view) == 0) {
        if (!type->check((struct loom_span){view.at, view.bytes}))
            fault = "check() rejected a value that the plugin wrote";
        value_release(&view);
    }
    if (e != NULL) value_hash(key.partition, e, entry_deadline_ms(e), ret_hash);
    /* Without this, values would only grow. */
    if (e != NULL && pair->now_ms % 512 == 0) partition_remove(&key, e);
    partition_unlock(key.partition);
    return fault;
}

static const char *step_pair(struct pair *pair)
{
    const struct command *command = draw_call(pair);
    const char *fault = NULL;
    uint64_t hashes[2];

    if (command == NULL) return NULL;
    struct slice first = apply_call(pair, &pair->replicas[0], command);
    struct slice second = apply_call(pair, &pair->replicas[1], command);

    if (pair->instance->n_faults > 0)
        return "a command violated the plugin API (see the log line above)";
    if ((command->flags & COMMAND_WRITE) && !slice_equal(first, second))
        return "two replicas returned different replies";
    conformance_compact(pair->replicas[0].store, pair->now_ms);
    for (size_t k = 0; fault == NULL && pair->now_ms % 8 == 0 && k < COUNT(keys); k++) {
        fault = inspect_key(pair, 0, keys[k], &hashes[0]);
        if (fault == NULL) fault = inspect_key(pair, 1, keys[k], &hashes[1]);
        if (fault == NULL && hashes[0] != hashes[1]) fault = "two replicas hold different values";
    }
    return fault;
}

static int report_call(const struct pair *pair, const char *fault, struct error *error)
{
    char line[300] = "";

    for (size_t i = 0, n = 0; i < pair->argc && n < sizeof line; i++)
        n += (size_t)snprintf(line + n, sizeof line - n, " \"%.*s\"", (int)pair->argv[i].bytes,
                              pair->argv[i].at);
    return error_set(error, LOOM_E_STATE, "%s, at or shortly before the command%s", fault, line);
}

static int close_pair(struct pair *pair, uint64_t before, struct error *error)
{
    store_close(pair->replicas[0].store);
    store_close(pair->replicas[1].store);
    if (mem_used(MEM_BLOB) == before) return 0;
    return error_set(error, LOOM_E_STATE,
                     "memory leak: %" PRIu64 " bytes are still allocated after release()",
                     mem_used(MEM_BLOB) - before);
}

static int try_replicas(const struct subject *s, struct error *error)
{
    static struct pair pair = {.now_ms = CONFORMANCE_NOW_MS};
    uint64_t before = mem_used(MEM_BLOB);

    if (open_pair(&pair, s, error) != 0) return error->code;
    for (uint64_t i = 0; i < s->n_steps / 4; i++, pair.now_ms++) {
        const char *fault = step_pair(&pair);

        if (fault != NULL) return report_call(&pair, fault, error);
    }
    return close_pair(&pair, before, error);
}

static int try_failing_calls(const struct subject *s, struct error *error)
{
    static struct pair pair = {.now_ms = CONFORMANCE_NOW_MS};
    uint64_t before = mem_used(MEM_BLOB), hash;

    if (open_pair(&pair, s, error) != 0) return error->code;
    for (uint64_t i = 0; i < s->n_steps / 8; i++, pair.now_ms++) {
        const struct command *command = draw_call(&pair);

        mem_fail_at(random_below(&pair.random, 8));
        if (command != NULL) apply_call(&pair, &pair.replicas[1], command);
        mem_fail_at(0);
        for (size_t k = 0; pair.now_ms % 8 == 0 && k < COUNT(keys); k++) {
            const char *fault = inspect_key(&pair, 1, keys[k], &hash);

            if (fault != NULL) return report_call(&pair, fault, error);
        }
    }
    return close_pair(&pair, before, error);
}

const struct conformance_check command_checks[] = {
    {"keeps two replicas equal under random calls", try_replicas, true},
    {"leaves valid values when allocations fail", try_failing_calls, false},
    {0},
};
