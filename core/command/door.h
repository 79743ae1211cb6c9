/* door.h - commands that are written against loomcache/command.h, made rows like any other.
 *
 *   door.c       their rows are translated and registered; types answer DUMP, RESTORE and OBJECT
 *   door_call.c  what a running command may ask
 *   door_string.c  the same, of strings
 *   door_plugin.c  those of shared objects are checked, as tables and while they run
 *   script_host.h  those that call other commands
 *
 * A change in place cannot be run dry: its growth is estimated from its arguments, and room is made
 * before it runs.  Its writes then borrow: nothing is evicted from under its pointers.
 *
 * A row of LOOM_CMD_STRINGS needs no estimate: the store can pretend its writes, so it is run dry
 * itself, and each write makes its own room.
 *
 * A command that builds (it only reads and overwrites keys: SUNIONSTORE, RESTORE) may need far
 * more.  It is stopped at the memory limit.  Applying must not fail for that, so with a log it is
 * built twice: first in the dry run of the node that proposes it.
 */
#ifndef CORE_COMMAND_DOOR_H
#define CORE_COMMAND_DOOR_H

#include <loomcache/script.h>

#include "core/command/execute.h"
#include "core/protocol/scratch.h"
#include "core/store/object.h"

/* door_register - the commands, the type and the language; *ops is static.  A subcommand without a
 * function is HELP.  Errors as command_register(), types_register() and register_language() of
 * script_host.h; LOOM_E_UNSUPPORTED if it needs a script host and none is installed.  [init] */
int door_register(const struct loom_command_ops *ops, uint8_t set);
/* door_register_bundled - the same for every bundled command plugin that is loaded, in set 0. */
int door_register_bundled(void);
/* door_register_plugin - the same for a plugin, as a set of its own (epoch.h); the instance
 * outlives all commands and values.  LOOM_E_CONFIG with a sentence.  [init] */
int door_register_plugin(struct plugin_instance *instance, struct error *error);

/* Of key 0 of a call, which holds a value of this type.  NULL, or not 0: the reply says why. */
const char *door_encoding(struct call *call, const struct loom_type *type);
int door_dump(struct call *call, const struct loom_type *type, struct loom_writer *to,
              uint16_t *ret_rdb_version);
/* door_restore - into key 0, by the type whose bytes these are.  Not 0: the reply says why. */
int door_restore(struct call *call, struct slice rdb);

/* ---- between those files --------------------------------------------------------------------- */

#define DOOR_NO_KEY UINT32_MAX

/* Every GET fills one in: what begins alike stands together. */
struct door_call {
    struct loom_call public; /* first */
    struct object *in_hand;  /* created or being changed, each with a hold */
    struct scratch scratch;
    bool only_peeks; /* loom_look() is no access */
    bool evicts;     /* LOOM_CMD_STRINGS: its writes make their own room */
    bool failed;     /* its reply is an error */
    bool blocked;    /* its reply is a notice */
    bool has_written, has_view, seeded;
    bool is_untidy;       /* door_call_end() has something to do */
    uint32_t found_key;   /* the last that was looked up, or DOOR_NO_KEY */
    uint32_t removed_key; /* whose "del" is still to be told, likewise */
    /* Of one that builds: what each new object may weigh, and what is left for scratch. */
    uint64_t build_max_bytes, scratch_left_bytes;
    struct call *call;
    size_t reply_start;
    loom_entry *found;
    struct value_view view; /* of loom_read() */
    struct random random;
};

#define DOOR_FLAGS (2u * LOOM_CMD_BLIND - 1)
#define DOOR_ROW_BYTES_1_0 104u
#define DOOR_TYPE_BYTES_1_0 96u
#define DOOR_LANGUAGE_BYTES_1_1 48u

static inline const struct loom_command *door_next_row(const struct loom_command_ops *ops,
                                                       const struct loom_command *row)
{
    return (const struct loom_command *)(const void *)((const char *)row + ops->row_size);
}
/* door_row_acl - the entries of a plugin built before ABI 1.3 end before this field. */
static inline struct loom_acl door_row_acl(const struct loom_command_ops *ops,
                                           const struct loom_command *row)
{
    bool has_acl = ops->row_size >= offsetof(struct loom_command, acl) + sizeof row->acl;

    return has_acl ? row->acl : (struct loom_acl){0};
}
/* door_epochs - a dry run has no executor. */
static inline const struct epochs *door_epochs(const struct call *call)
{
    return call->executor != NULL ? call->executor->epochs : epochs_newest();
}
void *door_plugin_self(uint8_t set);
uint8_t door_set_of_type(const struct loom_type *type);
void door_plugin_run(struct door_call *door);
/* door_plugin_guard - enter() is code of that plugin: what it asks is checked, and a fault is its
 * reply. */
void door_plugin_guard(struct door_call *door, uint8_t set, bool owes_reply,
                       void (*enter)(struct loom_call *call, void *arg), void *arg);
bool door_holds_object(struct door_call *door, uint32_t key);

extern const struct loom_call_host door_host;

static inline void door_call_begin(struct door_call *door, struct call *call, uint8_t set)
{
    struct loom_call *c = &door->public;

    LOOM_STATIC_ASSERT(sizeof *c == 72, "each field is set below: a literal is zeroed first");
    c->struct_size = sizeof *c;
    c->host = &door_host;
    c->argc = call->argc;
    c->n_keys = call->n_keys;
    c->argv = (const struct loom_span *)(const void *)call->argv;
    c->now_ms = call->now_ms;
    c->name = call->command->name;
    c->self = set != EPOCH_OWN_SET ? door_plugin_self(set) : NULL;
    c->script = NULL;
    c->resp3 = call->reply->proto == 3;
    door->reply_start = call->reply->bytes;
    c->epoch = METRIC_READ(door_epochs(call)->of[set]);
    door->in_hand = NULL;
    door->scratch = (struct scratch){0};
    door->only_peeks = door->evicts = door->failed = door->blocked = false;
    door->has_written = door->has_view = door->seeded = door->is_untidy = false;
    door->found_key = door->removed_key = DOOR_NO_KEY;
    door->build_max_bytes = door->scratch_left_bytes = UINT64_MAX;
    door->call = call;
}
/* door_call_bound - after door_call_begin(), for a command that builds. */
void door_call_bound(struct door_call *door);
void door_call_tidy(struct door_call *door);
/* door_call_end - charges what has changed, and lets go of the rest. */
static inline void door_call_end(struct door_call *door)
{
    if (door->is_untidy) door_call_tidy(door);
}

static inline struct door_call *door_of(struct loom_call *c)
{
    return (struct door_call *)(void *)c;
}
static inline bool door_is_dry(const struct door_call *door)
{
    return door->call->n_keys > 0 && door->call->keys[0].partition->dry_run != NULL;
}
static inline const struct store_key *door_key(const struct door_call *door, uint32_t key)
{
    LOOM_ASSERT(key < door->call->n_keys);
    return &door->call->keys[key];
}
/* door_find - most commands look at a key and then change it: it is looked up once. */
static inline loom_entry *door_find(struct door_call *door, uint32_t key, enum store_look look)
{
    if (look == STORE_PEEK && door->found_key == key) return door->found;
    door->found_key = key;
    return door->found = partition_find(door_key(door, key), look);
}
/* door_failed - the error for rc takes the place of what was answered.  Returns rc. */
int door_failed(struct door_call *door, int rc);
/* door_put - put: its value, blob and kind.  Not 0: the reply says why. */
int door_put(struct door_call *door, uint32_t key, struct store_put *put, uint64_t expires_ms);

/* door_string.c: those of struct loom_call_host with the same names. */
enum loom_holds door_string_find(struct loom_call *c, uint32_t key, enum loom_as as,
                                 struct loom_found *ret);
int door_string_read(struct loom_call *c, uint32_t key, enum loom_as as, struct loom_span *ret);
bool door_string_reply(struct loom_call *c, uint32_t key, enum loom_as as);
bool door_string_reply_part(struct loom_call *c, uint32_t key, uint64_t from, uint64_t bytes);
int door_string_write_argument(struct loom_call *c, uint32_t key, uint32_t arg,
                               uint64_t expires_ms);
int door_string_build(struct loom_call *c, uint32_t key, uint64_t bytes, uint64_t expires_ms,
                      int (*fill)(struct loom_call *, char *, uint64_t, void *), void *arg);
int door_string_allow(struct loom_call *c, uint64_t bytes);
int door_string_edit(struct loom_call *c, uint32_t key, uint64_t bytes, char **ret_at);
int door_string_edit_argument(struct loom_call *c, uint32_t key, uint64_t offset, uint32_t arg);

/* door_enter - calls the function of the command, with checks if it is a third party's. */
static inline void door_enter(struct door_call *door)
{
    const struct command *row = door->call->command;

    if (row->set == EPOCH_OWN_SET) row->door->run(&door->public);
    else door_plugin_run(door);
}

#endif
