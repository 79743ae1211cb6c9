/* conn_stranger.h - connections that have not yet run a command as an admitted client.
 *
 * Any host that reaches the port can be one, so strangers must cost little and keep no client out:
 *   - when server.max_clients is reached, the oldest stranger makes way for a new connection;
 *   - one without the password is closed after STRANGER_COMMANDS_MAX commands, which bounds the
 *     work that it causes and the replies that it may leave unread (4 KiB of input count as one);
 *   - one without the password is closed after server.login_timeout, whatever it sends;
 *   - all those without the password together hold at most STRANGER_BYTES_MAX of unfinished or
 *     held commands and unsent replies; beyond that the oldest that hold any are closed.
 *
 * Thread: the connection's loop.
 */
#ifndef CORE_SERVER_CONN_STRANGER_H
#define CORE_SERVER_CONN_STRANGER_H

#include "core/server/conn.h"

#define STRANGER_COMMANDS_MAX 256u
#define STRANGER_BYTES_MAX (8u << 20)

/* stranger_add - a new connection.  stranger_remove - it closes; nothing if it is no stranger. */
void stranger_add(struct conn *conn);
void stranger_remove(struct conn *conn);
/* stranger_ran - after a command: it is a client now, or has one attempt less. */
void stranger_ran(struct conn *conn);
/* stranger_weigh - after its input was served.  May close it, and other strangers of its loop. */
void stranger_weigh(struct conn *conn, size_t input_bytes);
/* stranger_sweep - close it if its time is over; the loop asks from time to time. */
void stranger_sweep(struct conn *conn);
/* stranger_displace - say this to the oldest one and close it; not one whose first bytes wait to be
 * read.  false: there is none. */
bool stranger_displace(struct loop *loop, const char *last_words);

#endif
