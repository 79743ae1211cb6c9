/* This header declares the functions that main() calls to start, run and stop a node. */
#ifndef CORE_SERVER_RUN_H
#define CORE_SERVER_RUN_H

#include "core/server/server.h"

/* server_open() starts all components of the node in order. After a failure, call server_close() to
 * stop the components that did start. */
int server_open(struct server *server, struct config *config, struct error *error);
void server_close(struct server *server);

/* server_register_commands() registers the commands of the core and of all bundled plugins in the
 * global command table. A second call does nothing. */
int server_register_commands(struct error *error);

/* The exit code if the node cannot start, for example because a port is in use, memory ran out or
 * the data is unreadable. */
#define EXIT_START 1
/* The exit code if the configuration is invalid, or does not fit the stored data. */
#define EXIT_CONFIG 2
/* The exit code if the node cannot continue without violating a guarantee about its data. */
#define EXIT_BROKEN 3

/* server_run() recovers the data from disk and serves clients until a signal, SHUTDOWN or
 * server_stop(). It then runs the shutdown phases (shutdown.h), except for the last, which is
 * server_close(). It returns the exit code: 0, EXIT_START if the data cannot be read, or
 * SHUTDOWN_EXIT_LATE. */
int server_run(struct server *server);

#endif
