/* plugin_scan.h - a read-only pass over a single node's data directory, which finds the first
 * command, type or script that the loaded plugins cannot recover.
 *
 * Thread: [init], after all commands and types have been registered.
 */
#ifndef PLUGINS_WAL_PLUGIN_SCAN_H
#define PLUGINS_WAL_PLUGIN_SCAN_H

#include "core/base/error.h"

enum need_kind { NEED_NOTHING, NEED_COMMAND, NEED_TYPE, NEED_PLUGIN };

struct plugin_need {
    enum need_kind kind;
    char name[64];      /* of the command, the type or the bundled plugin */
    char evidence[128]; /* for the message: "its log holds the command hset" */
};

/* plugin_scan - reads the snapshot that recovery would choose, and the log behind it.  dir exists.
 * LOOM_E_CONFIG: *ret describes what is missing, and error has no text.
 * LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM: as recovery would report them. */
int plugin_scan(const char *dir, struct plugin_need *ret, struct error *error);

#endif
