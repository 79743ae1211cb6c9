/* The plugin scan is a read-only pass over the data directory of a standalone node. It finds the
 * first command, type or script that the loaded plugins cannot recover.
 *
 * Thread: the main thread during startup, after all commands and types have been registered. */
#ifndef PLUGINS_INTERNAL_WAL_PLUGIN_SCAN_H
#define PLUGINS_INTERNAL_WAL_PLUGIN_SCAN_H

#include "core/base/error.h"

enum need_kind { NEED_NOTHING, NEED_COMMAND, NEED_TYPE, NEED_PLUGIN, NEED_EARLIER_RELEASE };

struct plugin_need {
    enum need_kind kind;
    char name[64]; /* Name of the missing command, type or bundled plugin. */
    /* Text for the error message, such as "its WAL holds a value of type hash". */
    char evidence[128];
};

/* plugin_scan() reads the snapshot that recovery would choose and the WAL after it. dir must exist.
 * Errors: LOOM_E_CONFIG if something is missing; *ret describes it, and error is not set.
 * LOOM_E_CORRUPT, LOOM_E_IO or LOOM_E_NOMEM, as recovery would report them. */
int plugin_scan(const char *dir, struct plugin_need *ret, struct error *error);

/* plugin_scan_finds_commands() returns true if the WAL after the newest snapshot holds the commands
 * that releases before LOG_ENTRY_VERSION logged. It also accepts the directory of a member, reads
 * only the first such entry, and leaves all errors to recovery. */
bool plugin_scan_finds_commands(const char *dir);

#endif
