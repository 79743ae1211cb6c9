/* script_host.h - the functions through which the core reaches the host of scripts.
 *
 * The plugin "scripting" implements loomcache/script.h and installs this table before any command
 * is registered.  Without the table, a language or a command with LOOM_CMD_CALLS is not registered,
 * so no script can run and the core never calls these functions.
 *
 * Thread: the table is installed before threads start and never changes afterwards.
 */
#ifndef CORE_COMMAND_SCRIPT_HOST_H
#define CORE_COMMAND_SCRIPT_HOST_H

#include <loomcache/script.h>

#include "core/command/execute.h"

struct script_host {
    /* Errors: LOOM_E_INVALID for an invalid or duplicate language, LOOM_E_LIMIT for too many. */
    int (*register_language)(const struct loom_language *ops, uint8_t set);
    void (*run_command)(struct call *call); /* Runs a command that has LOOM_CMD_CALLS. */
    uint64_t (*random_seed)(struct loom_script *script);  /* The same on every replica. */
    void (*free_buffers)(struct script_buffers *buffers); /* Frees executor.script. */
};

extern const struct script_host *script_host; /* NULL if the plugin is not loaded. */

/* The text for LOOM_E_UNSUPPORTED from door_register(). */
#define SCRIPT_HOST_MISSING                                                                        \
    "a script language or a command with LOOM_CMD_CALLS needs the plugin scripting, which is not " \
    "loaded: enable scripting, or disable the plugin that needs it"

#endif
