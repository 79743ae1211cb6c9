/* These functions give a node the habits of the server that the launcher (tools/launcher) replaces.
 *
 * The launcher writes the section [launcher] into a configuration file that exists only in memory.
 * On a node without that section, its settings do not exist and these functions do nothing.
 * Thread: [control], unless marked otherwise. */
#ifndef PLUGINS_INTERNAL_ADMIN_LAUNCHER_H
#define PLUGINS_INTERNAL_ADMIN_LAUNCHER_H

#include "core/server/module.h"

/* launcher_add_settings() is the prepare() hook of the plugin's settings. */
int launcher_add_settings(struct config *config, char *const *environment, struct error *error);
/* launcher_is_used() returns true if the launcher has started the node. [any-thread] */
bool launcher_is_used(const struct config *config);
/* launcher_permits() enforces enable-debug-command and enable-module-command. It replies if it
 * returns false. [any-thread] */
bool launcher_permits(struct call *call);
/* These functions validate and apply the directives rename-command (acl/renames.h). */
int launcher_check_renames(const struct config *config, struct error *error);
int launcher_load_renames(struct server *server, struct error *error);

/* As in Redis, a pid file that cannot be written causes only a warning. */
int launcher_write_pid(struct server *server, struct error *error);
void launcher_remove_pid(struct server *server);
/* launcher_detach() ends the launcher of a daemon, which reads the node's standard error until a
 * NUL byte arrives. Standard error then goes to standard output, which is /dev/null. */
int launcher_detach(struct server *server, struct error *error);

#endif
