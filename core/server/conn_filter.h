/* A connection filter is a layer, such as TLS, between a client's socket and its connection.
 *
 * One plugin may install its table in server->filter during MODULE_OPEN. Without a table, every
 * connection is plaintext. A connection is filtered while conn->filter is not NULL, and that test
 * is the only cost for a plaintext connection. The filter owns conn->filter and loop->filter.
 *
 * Thread: the connection's loop, unless marked otherwise. */
#ifndef CORE_SERVER_CONN_FILTER_H
#define CORE_SERVER_CONN_FILTER_H

#include "core/server/conn.h"

struct conn_filter_ops {
    /* open() sets conn->filter if the port of a new connection may need the filter. It returns
     * false if the connection must be closed. */
    bool (*open)(struct conn *conn);
    /* refuse() takes ownership of a socket that exceeds the client limit, and sends it the static
     * message after a handshake. If it returns false, the caller still owns the socket. */
    bool (*refuse)(struct loop *loop, int fd, const char *message);
    /* is_required() returns true if unfiltered bytes must not be sent to this socket.
     * [any-thread] */
    bool (*is_required)(const struct server *server, int fd);
    /* stop_loop() is called when a loop stops, after all of its connections have closed. */
    void (*stop_loop)(struct loop *loop);

    /* The remaining functions are called only for filtered connections. */
    /* start_reading() replaces uv_read_start(), and passes the decoded input to conn_received(). */
    int (*start_reading)(struct conn *conn);
    /* write() sends as much of the reply as the socket accepts, and passes the rest to
     * output_keep(). It may close the connection. */
    void (*write)(struct conn *conn, struct reply *reply);
    /* has_output() returns true if encoded bytes are waiting to be sent. */
    bool (*has_output)(const struct conn *conn);
    /* encode() fills `encoded` with the encoded bytes that are waiting. If there are none, it
     * removes bytes from the front of `plain` and encodes them. It returns false on failure. */
    bool (*encode)(struct conn *conn, struct reply *plain, struct reply *encoded);
    /* try_send() sends without blocking, and returns false unless all bytes were sent. */
    bool (*try_send)(struct conn *conn, struct loom_slice bytes);
    void (*end)(struct conn *conn); /* end() signals the end of the output to the peer. */
    /* These two functions are used while a busy script blocks the loop (busy_replies.c). peek()
     * returns the decoded input, which is valid until the next call. consume() drops the first
     * bytes of that input, and returns false if the connection is broken. */
    struct loom_slice (*peek)(struct conn *conn);
    bool (*consume)(struct conn *conn, size_t bytes);
    /* log_in() authenticates the connection as the user that the filter has identified, if any. */
    void (*log_in)(struct conn *conn);
    /* sweep() is called periodically, and may close the connection. */
    void (*sweep)(struct conn *conn, uint64_t quiet_ms);
    void (*close)(struct conn *conn);
    /* free() is called after close(), once libuv has released the handle. */
    void (*free)(struct conn *conn);
};

static inline const struct conn_filter_ops *filter_of(const struct conn *conn)
{
    return conn->loop->server->filter;
}

#endif
