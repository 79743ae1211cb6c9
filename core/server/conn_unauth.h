/* This header limits unauthenticated connections. A connection counts as unauthenticated until it
 * has run a command as an authenticated client, even if no password is required.
 *
 * Any host that can reach the port can open such connections, so they must be cheap and must not
 * lock out real clients. Four rules apply:
 * - When server.max_clients is reached, the oldest unauthenticated connection is closed to admit a
 *   new one.
 * - A connection that still needs a password is closed after UNAUTH_COMMANDS_MAX commands. This
 *   bounds the work that it causes and the replies that it can leave unread. Every 4 KiB of input
 *   also count as one command.
 * - A connection that still needs a password is closed after server.login_timeout, even if it is
 *   active.
 * - Connections that still need a password may together hold UNAUTH_BYTES_MAX of incomplete
 *   commands, held commands and unsent replies. Above that limit, the oldest connections that hold
 *   memory are closed.
 *
 * Thread: the connection's loop. */
#ifndef CORE_SERVER_CONN_UNAUTH_H
#define CORE_SERVER_CONN_UNAUTH_H

#include "core/server/conn.h"

#define UNAUTH_COMMANDS_MAX 256u
#define UNAUTH_BYTES_MAX (8u << 20)

/* unauth_add() adds a new connection to its loop's list of unauthenticated connections. */
void unauth_add(struct conn *conn);
/* unauth_remove() removes a connection from that list, if it is in it. */
void unauth_remove(struct conn *conn);
/* unauth_count_command() is called after each command. It removes a connection that is now
 * authenticated from the list, and otherwise counts the command against the limit. */
void unauth_count_command(struct conn *conn);
/* unauth_check_limits() is called after the connection's input has been served. It may close this
 * connection, and other unauthenticated connections of the same loop. */
void unauth_check_limits(struct conn *conn, size_t input_bytes);
/* unauth_sweep() closes the connection if server.login_timeout has passed. The loop calls it
 * periodically. */
void unauth_sweep(struct conn *conn);
/* unauth_close_oldest() sends the message to the oldest unauthenticated connection and closes it.
 * It skips connections that have not been served yet and have unread input. It returns false if it
 * finds none to close. */
bool unauth_close_oldest(struct loop *loop, const char *message);

#endif
