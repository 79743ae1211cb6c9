/* This check refuses a start if recovery would need a disabled bundled plugin or an earlier
 * release. README.md, "Disabled plugins", has the rules and their reasons.
 *
 * Thread: the main thread during startup. */
#ifndef PLUGINS_INTERNAL_WAL_PLUGIN_CHECK_H
#define PLUGINS_INTERNAL_WAL_PLUGIN_CHECK_H

#include "core/config/config.h"

/* plugin_check_directory() checks that the loaded plugins can recover persistence.dir. All commands
 * and types must already be registered. It does not create, lock or change any file.
 * Errors: LOOM_E_CONFIG if either is needed. The node must then exit, because disabled
 * plugins may have been loaded to find that plugin's name. LOOM_E_CORRUPT, LOOM_E_IO or
 * LOOM_E_NOMEM if the WAL cannot be read.
 * Cost: one read of the snapshot and of the WAL after it if a plugin with BUNDLED_LOGGED is
 * disabled or replaced. Otherwise only the first entry after the snapshot is read. */
int plugin_check_directory(const struct config *config, struct error *error);

#endif
