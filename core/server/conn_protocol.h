/* A connection may speak another protocol than RESP. Its input is then translated to commands, and
 * their replies are translated back just before they are sent.
 *
 * One plugin may install its table in server->protocols before MODULE_ATTACH. It owns
 * conn->protocol, which is NULL for a RESP connection. Nothing but the replies of commands may be
 * written to a translated connection, and only through loop->reply.
 *
 * Thread: the connection's loop, unless marked otherwise. */
#ifndef CORE_SERVER_CONN_PROTOCOL_H
#define CORE_SERVER_CONN_PROTOCOL_H

#include "core/server/conn.h"

/* This struct is the beginning of the plugin's state for one connection. */
struct conn_protocol {
    size_t input_bytes; /* The memory of an incomplete request that is not in conn->pending. */
    size_t note_bytes;  /* The memory that is needed to translate the pending replies. */
};

struct conn_protocol_ops {
    /* open() sets conn->protocol if the port of a new connection has another protocol. It returns
     * false if memory ran out. */
    bool (*open)(struct conn *conn);
    /* refusal() returns the static text that replaces the RESP error `message` for this socket. It
     * may be empty. [any-thread] */
    const char *(*refusal)(const struct server *server, int fd, const char *message);

    /* The remaining functions are called only for translated connections. */
    /* serve() passes the commands in the input to conn_execute(). It returns false if the
     * connection must close after their replies. */
    bool (*serve)(struct conn *conn, struct loom_slice input);
    /* render() replaces the replies in loop->reply with their translation. */
    void (*render)(struct conn *conn);
    void (*free)(struct conn *conn);
};

/* conn_execute() executes n commands into loop->reply, and then releases loop->batch. */
void conn_execute(struct conn *conn, const struct execute_item *items, size_t n);
/* This function gets the commands of all protocols once, on arrival. One plugin may wrap it during
 * startup, and may change the items' arguments. Other nodes pay no instruction for that. */
extern typeof(execute_batch) *conn_execute_batch;

/* conn_input_bytes() returns the memory of the connection's incomplete command. */
static inline size_t conn_input_bytes(const struct conn *conn)
{
    return (conn->protocol ? conn->protocol->input_bytes : 0) + resp_pending_bytes(conn->pending);
}

/* conn_refusal() returns the text with which a socket is refused for the RESP error `message`. */
static inline const char *conn_refusal(const struct server *server, int fd, const char *message)
{
    return server->protocols != NULL ? server->protocols->refusal(server, fd, message) : message;
}

#endif
