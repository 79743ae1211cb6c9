/* plugin_check.h - refuses to start when recovery would need a bundled plugin that is disabled or
 * replaced.  README.md, "Disabled plugins", has the rules and their reasons.
 *
 * Thread: [init]
 */
#ifndef PLUGINS_WAL_PLUGIN_CHECK_H
#define PLUGINS_WAL_PLUGIN_CHECK_H

#include "core/config/config.h"

/* plugin_check_config - would a log that these plugins write replay alike with all plugins?
 * Reads no file.  LOOM_E_CONFIG. */
int plugin_check_config(const struct config *config, struct error *error);

/* plugin_check_directory - can these plugins recover persistence.dir?  All commands and types must
 * be registered.  It creates, locks and changes nothing.  If a plugin with BUNDLED_LOGGED is left
 * out, it costs one read of the snapshot and of the log behind it; otherwise it reads nothing.
 * LOOM_E_CONFIG: a plugin is needed.  Disabled plugins may have been loaded to find its name, so
 * the node must not go on.  LOOM_E_CORRUPT, LOOM_E_IO, LOOM_E_NOMEM: the log cannot be read. */
int plugin_check_directory(const struct config *config, struct error *error);

/* plugin_check_install - registers cluster_placeholders.c if the cluster plugin is disabled. */
void plugin_check_install(void);

#endif
