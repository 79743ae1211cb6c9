/* The restart check finds out whether the node's configuration and plugins would load again.
 *
 * The node watches the files that a start reads. When one changes, it runs its program with its own
 * arguments and --check-config, which is the code of a real start. That child is the dry start. It
 * loads no third-party plugin, and no plugin of this release whose file has changed since the node
 * started. The dynamic linker checks such files without running them.
 *
 * Besides its errors, the dry start prints these lines:
 *
 *     watch PATH           The result depends on this file.
 *     value HASH NAME      The hash of a setting that decides which data and peers the node finds.
 *     skipped HASH PATH    This plugin file is intact, but was not loaded. */
#ifndef PLUGINS_INTERNAL_PLUGIN_SAFETY_RESTART_H
#define PLUGINS_INTERNAL_PLUGIN_SAFETY_RESTART_H

#include "plugins/internal/doctor/api.h"

/* This variable selects the dry start. Its value is the Unix time of the node's start in ms. */
#define DRY_START_VARIABLE "LOOM_DRY_START_MS"
#define DRY_START_SKIPPED "(not loaded by a dry start)" /* The error for a skipped file. */

/* These hooks of the module do nothing outside a dry start (dry_start.c). [init] */
void dry_start_prepare(void);
void dry_start_describe(const struct config *config);
int dry_start_check(const struct config *config, struct error *error);
int dry_start_check_early(struct config *config, struct ini_errors *errors, struct error *error);
/* dry_start_each_file() calls each() for the files that the settings name. [init] */
void dry_start_each_file(const struct config *config, void (*each)(const char *path));
/* dry_start_value() returns the hash of a setting as its source gave it, or 0 if it is empty or
 * does not exist. It needs the lock of the configuration. */
uint64_t dry_start_value(const struct config *config, const char *name);

/* These functions run in the node (restart.c). restart_diagnose() is a check with uses_disk. */
int restart_open(struct server *server, struct error *error);
void restart_diagnose(struct diagnosis *d);
void restart_audited(struct server *server, const struct audit_event *event);
void restart_close(void);

#endif
