/* config_core.h - load a node's configuration: the core's settings and those of its plugins.
 * Thread: [init]. */
#ifndef CORE_SERVER_CONFIG_CORE_H
#define CORE_SERVER_CONFIG_CORE_H

#include "core/config/config_table.h"

extern const struct config_table config_core_table;

/* config_load - read the file, the environment (as environ; NULL: none) and the command line, load
 * the plugins that they choose, and check all keys.  The caller ends with config_free().
 * Errors: LOOM_E_CONFIG, LOOM_E_IO (file), LOOM_E_NOMEM.  The message names the file and line. */
int config_load(const struct config_args *args, char *const *environment, struct config **ret,
                struct error *error);

/* `loomcache --check-config` and `loomcache --describe`.  They return the exit code, 0 or 2. */
int config_check(const struct config_args *args, char *const *environment, FILE *out, FILE *err);
int config_describe(const struct config_args *args, char *const *environment, FILE *out, FILE *err);

#endif
