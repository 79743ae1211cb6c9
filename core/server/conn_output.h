/* A connection's output buffer holds the replies that its socket did not accept immediately. It has
 * two parts: the bytes that are being written, and the replies that accumulate meanwhile. It exists
 * only while there are unsent bytes.
 *
 * Thread: the connection's loop. */
#ifndef CORE_SERVER_CONN_OUTPUT_H
#define CORE_SERVER_CONN_OUTPUT_H

#include "core/server/conn.h"

#define OUTPUT_IOVECS_MAX 64 /* The maximum number of iovecs in one write. */

/* output_keep() moves the reply, except for its first `written` bytes, to the connection's output
 * buffer. reply may be NULL. The bytes are sent when the socket is writable, after any unsent TLS
 * data. The connection is closed if the buffer exceeds server.output_buffer_max, or if memory runs
 * out. */
void output_keep(struct conn *conn, struct reply *reply, size_t written);
void output_free(struct conn *conn);
void output_discard(struct conn *conn); /* This frees only the replies of a closed connection. */
/* output_memory() returns the memory that the output buffer keeps from being freed, or 0. */
size_t output_memory(const struct conn *conn);
/* output_sweep() needs an output buffer. It notes whether the client has read anything, and closes
 * the connection if it has exceeded its soft limit for too long. */
void output_sweep(struct conn *conn);

#endif
