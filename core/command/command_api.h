/* This header implements the plugin API for commands (loomcache/command.h). It translates the
 * commands of a plugin to internal command definitions.
 *
 *   command_api.c         translates, registers and runs commands
 *   command_api_call.c    implements the host functions that a running command calls
 *   command_api_plugin.c  validates third-party plugins, at load time and on every host call
 *   script_host.h         is the interface for commands that call other commands
 *
 * The memory limit is enforced in one of four ways:
 * - A command that modifies a value in place cannot be measured in a dry run. Its growth is
 *   estimated from its arguments, and keys are evicted before it runs. Its writes may then exceed
 *   the limit, so that no eviction invalidates its pointers.
 * - A command with LOOM_CMD_STRINGS needs no estimate. The store can simulate its writes, so the
 *   command itself is executed as a dry run, and each real write evicts keys as needed.
 * - A command with LOOM_GROWTH_DECLARED declares the size of its value, first in a dry run.
 * - A command that builds a new value only reads and overwrites keys (SUNIONSTORE, RESTORE), and
 *   may need far more memory than any estimate. It is stopped when it reaches the memory limit. */
#ifndef CORE_COMMAND_COMMAND_API_H
#define CORE_COMMAND_COMMAND_API_H

#include <loomcache/script.h>

#include "core/command/execute.h"
#include "core/command/unit.h"
#include "core/protocol/scratch.h"
#include "core/store/object.h"

/* command_api_register() registers the commands, the data type and the language of *ops in the
 * command set `set` (epoch.h). *ops must be static. A subcommand without a function becomes a
 * generated HELP. Call the function only during startup.
 * Errors: the errors of command_register(), types_register() and script_host.register_language().
 * LOOM_E_UNSUPPORTED if the plugin needs the script host and none is installed. */
int command_api_register(const struct loom_command_ops *ops, uint8_t set);
/* command_api_register_bundled() calls command_api_register() for every loaded bundled command
 * plugin, with set 0. */
int command_api_register_bundled(void);
/* command_api_register_plugin() validates a third-party plugin and registers it as a command set of
 * its own (epoch.h). The instance must outlive all commands and values. Call the function only
 * during startup. On failure, it returns LOOM_E_CONFIG and sets *error. */
int command_api_register_plugin(struct plugin_instance *instance, struct error *error);

/* ---- for the files listed above, and for internal plugins that call a type or a language ----- */

#define COMMAND_API_NO_KEY UINT32_MAX

/* This struct is the host's state for one call through the plugin API. Every GET initializes one,
 * so fields with the same initial value are adjacent, which lets the compiler merge the stores. */
struct command_api_call {
    struct loom_call public; /* This member must be first: command_api_of() casts its address. */
    /* The list of objects that the call has created or is modifying. The call holds a reference to
     * each. */
    struct object *held_objects;
    struct command_api_exit *exit; /* It is NULL outside command_api_call_run(). */
    struct scratch scratch;
    bool only_peeks; /* If true, loom_value_get() does not count as an access. */
    bool evicts;     /* True for LOOM_CMD_STRINGS: each write evicts keys as needed. */
    bool failed;     /* True if the reply is an error. */
    bool has_written, has_view, seeded;
    /* True if command_api_call_end() has resources to release or an event to publish. Its size
     * makes the flags fill one word. */
    uint16_t needs_cleanup;
    uint32_t found_key;   /* The key that `found` belongs to, or COMMAND_API_NO_KEY. */
    uint32_t removed_key; /* The key that still needs a "del" event, or COMMAND_API_NO_KEY. */
    /* These limits apply to a command that builds a new value: the maximum size of each new object,
     * and the scratch memory that the command may still allocate. */
    uint64_t build_max_bytes, scratch_left_bytes;
    struct call *call;
    size_t reply_start;
    loom_entry *found;
    struct value_view view; /* The value that the last loom_string_get() returned. */
    struct random random;
    struct unit unit; /* It begins at the first loom_interrupted() outside another unit. */
};

/* COMMAND_API_FLAGS is the mask of all known LOOM_CMD_* flags. The next three constants are the
 * sizes of the public structs in ABI 1.0. */
#define COMMAND_API_FLAGS (2u * LOOM_CMD_SEES_REFUSAL - 1)
#define COMMAND_API_DEF_BYTES_1_0 144u
#define COMMAND_API_TYPE_BYTES_1_0 176u
#define COMMAND_API_LANGUAGE_BYTES_1_0 48u

/* command_api_next_def() returns the next definition in a plugin's table. The element size depends
 * on the ABI version that the plugin was built with. */
static inline const struct loom_command *command_api_next_def(const struct loom_command_ops *ops,
                                                              const struct loom_command *def)
{
    return (const struct loom_command *)(const void *)((const char *)def + ops->command_size);
}
/* command_api_epochs() returns the epochs that apply to the call. A dry run has no executor, and
 * uses the newest epochs. */
static inline const struct epochs *command_api_epochs(const struct call *call)
{
    return call->executor != NULL ? call->executor->epochs : epochs_newest();
}
/* command_api_builds_value() returns true if the command reads keys and overwrites all others. */
bool command_api_builds_value(const struct loom_command *def);
/* command_api_has_time() returns true if an argument or an option may be a Unix time. */
bool command_api_has_time(const struct loom_command *def);
/* command_api_plugin_self() returns the instance (`self`) of the third-party plugin that owns the
 * command set. */
void *command_api_plugin_self(uint8_t set);
/* command_api_set_of_type() returns the command set of the third-party plugin that defines the
 * type, or EPOCH_OWN_SET for a bundled type. */
uint8_t command_api_set_of_type(const struct loom_type *type);
/* command_api_plugin_run() runs a third-party command under command_api_plugin_guard(). It replies
 * -TRYAGAIN if the command does not exist in the active epoch. */
void command_api_plugin_run(struct command_api_call *api);
/* command_api_plugin_guard() calls enter(), which runs code of the third-party plugin that owns
 * `set`. It validates every host call that the plugin makes, and replaces the reply with an error
 * if the plugin breaks a rule. needs_reply is true if enter() must write exactly one reply. */
void command_api_plugin_guard(struct command_api_call *api, uint8_t set, bool needs_reply,
                              void (*enter)(struct loom_call *call, void *arg), void *arg);
bool command_api_holds_object(struct command_api_call *api, uint32_t key);

extern const struct loom_call_host command_api_host;

/* command_api_call_begin() initializes *api for a call of a plugin in the command set `set`. */
static inline void command_api_call_begin(struct command_api_call *api, struct call *call,
                                          uint8_t set)
{
    struct loom_call *c = &api->public;

    LOOM_STATIC_ASSERT(sizeof *c == 80, "a new field must be initialized below; a compound literal "
                                        "is avoided because it zeroes the struct first");
    c->struct_size = sizeof *c;
    c->host = &command_api_host;
    c->argc = call->argc;
    c->n_keys = call->n_keys;
    c->argv = call->argv;
    c->now_ms = call->now_ms;
    c->name = call->command->name;
    c->self = set != EPOCH_OWN_SET ? command_api_plugin_self(set) : NULL;
    c->script = NULL;
    c->work_left_bytes = unit_limits.poll_bytes;
    c->resp3 = call->reply->proto == 3;
    api->reply_start = call->reply->bytes;
    c->epoch = LOAD_RELAXED(command_api_epochs(call)->of[set]);
    api->held_objects = NULL;
    api->exit = NULL;
    api->scratch = (struct scratch){0};
    api->only_peeks = api->evicts = api->failed = false;
    api->has_written = api->has_view = api->seeded = false;
    api->needs_cleanup = false;
    api->found_key = api->removed_key = COMMAND_API_NO_KEY;
    api->build_max_bytes = api->scratch_left_bytes = UINT64_MAX;
    api->call = call;
}
/* command_api_reserve() evicts keys for the estimated growth of the command. It returns false if
 * the command must not run, either because it was refused or because this is a dry run. */
bool command_api_reserve(struct call *call, const struct store_key *key, uint64_t bytes);
/* command_api_call_set_limits() limits the memory of a command that builds a new value. Call it
 * after command_api_call_begin(). */
void command_api_call_set_limits(struct command_api_call *api);
/* command_api_call_run() calls enter(), which runs code of the command set `set`. If the call is
 * interrupted, the host leaves that code with longjmp(), and the result is false. Bundled code owns
 * no resources, so that happens at once. A third party gets some time to return by itself. */
bool command_api_call_run(struct command_api_call *api, uint8_t set,
                          void (*enter)(struct loom_call *call, void *arg), void *arg);
void command_api_call_cleanup(struct command_api_call *api);
/* command_api_call_end() updates the memory accounting of modified objects, and releases the
 * temporary resources of the call. */
static inline void command_api_call_end(struct command_api_call *api)
{
    if (api->needs_cleanup) command_api_call_cleanup(api);
}

static inline struct command_api_call *command_api_of(struct loom_call *c)
{
    return (struct command_api_call *)(void *)c;
}
static inline bool command_api_is_dry_run(const struct command_api_call *api)
{
    return api->call->n_keys > 0 && api->call->keys[0].partition->dry_run != NULL;
}
static inline const struct store_key *command_api_key(const struct command_api_call *api,
                                                      uint32_t key)
{
    ASSERT(key < api->call->n_keys);
    return &api->call->keys[key];
}
/* command_api_find() looks up the entry of a key, and returns NULL if there is none. It caches the
 * last result, because most commands read a key and then write it. */
static inline loom_entry *command_api_find(struct command_api_call *api, uint32_t key,
                                           enum store_lookup_mode look)
{
    if (look == STORE_PEEK && api->found_key == key) return api->found;
    api->found_key = key;
    return api->found = partition_find(command_api_key(api, key), look);
}

/* command_api_run_def() is an enter() that calls the command's run() function. */
void command_api_run_def(struct loom_call *call, void *unused);
/* command_api_enter() calls the command's run() function. A third-party command runs with
 * validation of its host calls. */
static inline void command_api_enter(struct command_api_call *api)
{
    const struct command *def = api->call->command;

    if (def->set != EPOCH_OWN_SET) {
        command_api_plugin_run(api);
    } else if (api->public.argc <= 3 && (def->flags & COMMAND_FAST) &&
               (def->flags & COMMAND_READ)) {
        api->public.work_left_bytes = INT64_MAX; /* One lookup is not worth a setjmp(). */
        def->api_def->run(&api->public);
    } else {
        command_api_call_run(api, EPOCH_OWN_SET, command_api_run_def, NULL);
    }
}

#endif
