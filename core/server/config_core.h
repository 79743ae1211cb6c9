/* This header declares how a node's configuration is loaded, which includes the settings of the
 * core and of its plugins.
 * Thread: [init]. */
#ifndef CORE_SERVER_CONFIG_CORE_H
#define CORE_SERVER_CONFIG_CORE_H

#include "core/config/config_table.h"

extern const struct config_table config_core_table;

/* config_load() reads the configuration file, the environment and the command line. It then loads
 * the plugins that they select and validates all keys. environment has the format of environ, and
 * may be NULL.
 * Ownership: the caller frees *ret with config_free().
 * Errors: LOOM_E_CONFIG, LOOM_E_IO (the file cannot be read) or LOOM_E_NOMEM. The message names the
 * file and the line. */
int config_load(const struct config_args *args, char *const *environment, struct config **ret,
                struct error *error);

/* This is the root directory for reading the limits of the container. Only tests change it. */
extern const char *config_cgroup_root;

#endif
