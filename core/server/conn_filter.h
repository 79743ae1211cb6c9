/* conn_filter.h - a layer between a client's socket and its connection, such as TLS.
 *
 * One plugin may install its table in server->filter during MODULE_OPEN.  Without one, every
 * connection is plain.  A connection is filtered while conn->filter is not NULL; a plain connection
 * pays only for that test.  The filter owns conn->filter and loop->filter.
 *
 * Thread: the connection's loop, unless marked otherwise.
 */
#ifndef CORE_SERVER_CONN_FILTER_H
#define CORE_SERVER_CONN_FILTER_H

#include "core/server/conn.h"

struct conn_filter_ops {
    /* Sets conn->filter if the port of a new connection may need it.  false: close it. */
    bool (*open)(struct conn *conn);
    /* Takes a socket beyond the client limit, to send it the static message after a handshake.
     * false: the caller still owns the socket. */
    bool (*refuse)(struct loop *loop, int fd, const char *message);
    /* True if this socket must not be sent unfiltered bytes.  [any-thread] */
    bool (*is_required)(const struct server *server, int fd);
    void (*stop_loop)(struct loop *loop); /* All connections of the loop are closed by now. */

    /* The rest are called for filtered connections only. */
    int (*start_reading)(struct conn *conn); /* Replaces uv_read_start(); feeds conn_received(). */
    /* Sends what the socket takes and passes the rest to output_keep().  May close the conn. */
    void (*write)(struct conn *conn, struct reply *reply);
    bool (*has_output)(const struct conn *conn); /* Encoded bytes are waiting to be sent. */
    /* Fills encoded with those bytes, or cuts and encodes the front of plain.  false: failed. */
    bool (*encode)(struct conn *conn, struct reply *plain, struct reply *encoded);
    bool (*try_send)(struct conn *conn, struct slice bytes); /* false: not all were sent. */
    void (*end)(struct conn *conn);                          /* Signals the end of the output. */
    /* While a script blocks the loop (conn_stalled.h): peek returns the decoded input, valid until
     * the next call, and consume drops its first bytes.  false: the connection is broken. */
    struct slice (*peek)(struct conn *conn);
    bool (*consume)(struct conn *conn, size_t bytes);
    /* Authenticates the connection as the user that the filter has identified, if there is one. */
    void (*log_in)(struct conn *conn);
    void (*sweep)(struct conn *conn, uint64_t quiet_ms); /* Periodic; may close the connection. */
    void (*close)(struct conn *conn);
    void (*free)(struct conn *conn); /* Follows close, once libuv has released the handle. */
};

static inline const struct conn_filter_ops *filter_of(const struct conn *conn)
{
    return conn->loop->server->filter;
}

#endif
