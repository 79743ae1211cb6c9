/* This header declares the function table through which the core calls the script host.
 *
 * The plugin "scripting" implements loomcache/script.h, and provides this table as a service. The
 * server installs the table before any command is registered. Without the table, no language and no
 * command with LOOM_CMD_SCRIPT can be registered. No script can run then, so the core never calls
 * these functions.
 *
 * Thread: the table is installed before threads start, and never changes afterward. */
#ifndef CORE_COMMAND_SCRIPT_HOST_H
#define CORE_COMMAND_SCRIPT_HOST_H

#include <loomcache/script.h>

#include "core/command/execute.h"

#define SERVICE_SCRIPT_HOST "script_host"
struct script_history;
struct script_host {
    /* register_language() adds a scripting language. It returns LOOM_E_INVALID for an invalid or
     * duplicate language, and LOOM_E_LIMIT if there are too many. */
    int (*register_language)(const struct loom_language *ops, uint8_t set);
    /* execute() locks the partitions of a script outside EXEC, and calls the command's run(). */
    void (*execute)(struct call *call);
    /* history_of() returns what a script has reported before it set call->met_hazard. */
    const struct script_history *(*history_of)(const struct call *call);
    /* run_command() runs a command that has LOOM_CMD_SCRIPT. */
    void (*run_command)(struct call *call);
    /* random_seed() returns a seed for loom_random() in a script. */
    uint64_t (*random_seed)(struct loom_script *script);
    /* These functions release the caches in executor.script, and all of it. */
    void (*trim_buffers)(struct script_buffers *buffers);
    void (*free_buffers)(struct script_buffers *buffers);
};

/* This pointer is NULL if the plugin "scripting" is not loaded. */
extern const struct script_host *script_host;

/* A plugin that routes commands sets this pointer to tell the script host where a script runs. The
 * core does not use it. */
extern thread_local struct script_scope *script_scope;
/* Several plugins can remove a function library, and count that here with an atomic addition. */
extern uint64_t script_library_generation;

/* This is the error message for LOOM_E_UNSUPPORTED from command_api_register(). */
#define SCRIPT_HOST_MISSING                                                                        \
    "cannot register a script language or a command with LOOM_CMD_SCRIPT: the plugin scripting "   \
    "is not loaded. Enable scripting, or disable the plugin that needs it"

#endif
