/* conn_output.h - what a client's socket did not take at once: one reply that the kernel is working
 * on, and one that gathers what comes meanwhile.  It exists only while there is such a rest.
 *
 * Thread: the connection's loop.
 */
#ifndef CORE_SERVER_CONN_OUTPUT_H
#define CORE_SERVER_CONN_OUTPUT_H

#include "core/server/conn.h"

#define OUTPUT_PIECES 64 /* of one write */

/* output_keep - what the reply (NULL: none) has beyond its first bytes becomes the connection's,
 * behind what its TLS has left, and is sent when the socket has room.  Closes the connection beyond
 * server.output_buffer_max, or without memory. */
void output_keep(struct conn *conn, struct reply *reply, size_t written);
void output_free(struct conn *conn);

#endif
