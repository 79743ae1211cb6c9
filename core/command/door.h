/* door.h - commands that are written against loomcache/command.h, made rows like any other.
 *
 *   door.c       their rows are translated and registered; types answer DUMP, RESTORE and OBJECT
 *   door_call.c  what a running command may ask
 *   door_plugin.c  those of shared objects are checked, as tables and while they run
 *   script.h     those that call other commands
 *
 * A change in place cannot be run dry: its growth is estimated from its arguments, and room is made
 * before it runs.  Its writes then borrow: nothing is evicted from under its pointers.
 *
 * A command that builds (it only reads and overwrites keys: SUNIONSTORE, RESTORE) may need far
 * more.  It is stopped at the memory limit.  Applying must not fail for that, so with a log it is
 * built twice: first in the dry run of the node that proposes it.
 */
#ifndef CORE_COMMAND_DOOR_H
#define CORE_COMMAND_DOOR_H

#include <loomcache/script.h>

#include "core/command/execute.h"
#include "core/store/object.h"
#include "core/wire/scratch.h"

/* The modules of this program that stand on the door, up to NULL: modules/modules_commands.c. */
extern const struct loom_command_ops *const modules_commands[];

/* door_register - the commands, the type and the language; *ops is static.  Errors as
 * command_register(), types_register() and language_register().  [init] */
int door_register(const struct loom_command_ops *ops, uint8_t set);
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

struct door_call {
    struct loom_call public; /* first */
    struct call *call;
    size_t reply_start;
    enum store_look look; /* what loom_look() counts as */
    bool failed;          /* its reply is an error */
    uint32_t found_key;   /* the last that was looked up; UINT32_MAX: none */
    loom_entry *found;
    uint32_t removed_key;   /* whose "del" is still to be told; UINT32_MAX: none */
    struct object *in_hand; /* created or being changed, each with a hold */
    struct scratch scratch;
    struct random random;
    bool seeded;
    /* Of one that builds: what each new object may weigh, and what is left for scratch. */
    uint64_t build_max_bytes, scratch_left_bytes;
    bool blocked; /* its reply is a notice */
};

#define DOOR_FLAGS (2u * LOOM_CMD_CALLS - 1)
#define DOOR_ROW_BYTES_1_0 sizeof(struct loom_command)
#define DOOR_TYPE_BYTES_1_0 sizeof(struct loom_type)
#define DOOR_LANGUAGE_BYTES_1_1 sizeof(struct loom_language)

static inline const struct loom_command *door_next_row(const struct loom_command_ops *ops,
                                                       const struct loom_command *row)
{
    return (const struct loom_command *)(const void *)((const char *)row + ops->row_size);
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

void door_call_begin(struct door_call *door, struct call *call, uint8_t set);
/* door_call_bound - after door_call_begin(), for a command that builds. */
void door_call_bound(struct door_call *door);
/* door_call_end - charges what has changed, and lets go of the rest. */
void door_call_end(struct door_call *door);

#endif
