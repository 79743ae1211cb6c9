/* The admin socket is a Unix socket that accepts clients even when the node is full.
 * Thread: [control], unless marked otherwise. */
#ifndef PLUGINS_INTERNAL_ADMIN_SOCKET_H
#define PLUGINS_INTERNAL_ADMIN_SOCKET_H

#include "core/server/module.h"
#include "plugins/internal/common/unix_listener.h"

extern const struct config_table admin_socket_options;
/* The filter enforces server.admin_socket_only, and calls launcher_permits(). */
extern const struct command_filter admin_socket_filter;

/* admin_socket_open() listens on the socket, if one is configured. It returns 0 or LOOM_E_IO. */
int admin_socket_open(struct server *server, struct error *error);
void admin_socket_close(struct server *server);
/* admin_socket_is_exclusive() returns the value of server.admin_socket_only. [any-thread] */
bool admin_socket_is_exclusive(const struct config *config);
/* admin_is_privileged() returns true if the client may change protected settings. */
bool admin_is_privileged(const struct call *call);

#endif
