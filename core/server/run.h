/* run.h - the node from start to end: what main() calls, and what signals do. */
#ifndef CORE_SERVER_RUN_H
#define CORE_SERVER_RUN_H

#include "core/server/server.h"

/* server_open - everything, in order.  After a failure server_close() takes down what stands. */
int server_open(struct server *server, struct config *config, struct error *error);
void server_close(struct server *server);

/* server_register_commands - every room's rows into the one table; a second time is nothing to do.
 */
int server_register_commands(struct error *error);

#define EXIT_START 1  /* the node cannot start: a port is taken, no memory, data it cannot read */
#define EXIT_BROKEN 3 /* it cannot go on without breaking a promise about its data */

/* server_run - bring back what is on disk, serve until a signal, SHUTDOWN or server_stop(), and
 * stop in order (shutdown.h); returns the exit code: 0, EXIT_START when the data cannot be read, or
 * SHUTDOWN_EXIT_LATE.  server_close() is the last phase. */
int server_run(struct server *server);

#endif
