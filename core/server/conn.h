/* A struct conn is one client connection. It reads requests, executes their commands and writes the
 * replies.
 *
 * An idle connection is small. It holds a buffer only while a command is incomplete, or while a
 * reply could not be written immediately. The session is the first member, so that a command can
 * find the connection from its session.
 *
 * Ownership: input is in the loop's shared read buffer, and is valid only until the connection has
 * been served (base/buffer_poison.h). Incomplete commands, held commands, pending requests and the
 * slow log keep copies.
 * Thread: the connection's loop, unless stated otherwise. */
#ifndef CORE_SERVER_CONN_H
#define CORE_SERVER_CONN_H

#include "core/server/loop.h"

/* The time to wait for the peer to close after an HTTP response or after the last reply. */
#define CONN_LINGER_MS 5000
#define CONN_SLOTS 2 /* The number of modules that have a struct client_ops. It may be at most 8. */

struct conn_output;   /* It is described in conn_output.h. */
struct conn_filter;   /* It is described in conn_filter.h. */
struct conn_protocol; /* It is described in conn_protocol.h. */

/* The stages of closing a connection. In CONN_FINISHING, replies remain to be written. In
 * CONN_LINGERING, everything has been written, but the kernel has not delivered all of it. Input is
 * discarded in both stages. */
enum conn_state { CONN_OPEN = 0, CONN_FINISHING, CONN_LINGERING, CONN_CLOSED };

/* The state of a connection that has not yet run a command as an authenticated client (see
 * conn_unauth.h). */
struct conn_unauth {
    TAILQ_ENTRY(conn) link;
    uint32_t held_bytes;
    uint16_t n_commands;
    bool listed, served;
};

/* The authentication state of a connection (see login.h). user and name are written under the
 * loop's conns_lock. */
struct conn_login {
    struct user *user;    /* The ACL module's user object, or NULL if none has been needed yet. */
    const char *name;     /* The name of that user. */
    uint64_t fingerprint; /* Fingerprint of the user's credentials at login, or 0 before a login. */
    uint32_t generation;  /* The version of the user table when the user was looked up. */
    /* False if the login was checked against a user table that may have been out of date. */
    bool is_verified;
    bool is_local_user; /* True if the user is defined in this node's own configuration. */
    /* True if logins->as() found no such user while the user table may have been out of date. */
    bool is_lookup_pending;
    bool is_trusted; /* True if the connection was opened by conn_open_trusted(). */
};

struct conn {
    struct session session; /* This member must be first, because conn_of() casts it. */
    struct loop *loop;
    LIST_ENTRY(conn) link;
    struct conn_unauth unauth;
    struct conn_login login;
    uv_tcp_t tcp;
    struct resp_pending *pending;
    struct conn_output *output; /* Unsent replies, or NULL if everything has been written. */
    /* The filter's state (TLS), or NULL for plaintext. It is fixed after the first command. */
    struct conn_filter *filter;
    struct conn_protocol *protocol; /* It is NULL for RESP, and never changes. */
    /* Pending requests and held commands (conn_requests.h), or NULL until the first one. */
    struct conn_requests *requests;
    /* The wait of a blocking command (conn_blocked.h), or NULL. It is written under the loop's
     * conns_lock. */
    struct blocked *blocked;
    void *slots[CONN_SLOTS]; /* The data of modules (client_ops.h). */
    /* The state for yielding to blocked clients (conn_priority.h), or NULL until it is needed. */
    struct priority_client *priority;
    /* The address of a client that a plugin relays, or NULL. It is written under conns_lock. */
    struct sockaddr_storage *relayed_peer;
    uint64_t created_ms, active_ms; /* Unix times of creation and of the last activity. */
    uint64_t read_ms;               /* The last time at which it was seen to read unsent replies. */
    uint64_t swept_ms;              /* The last time at which its loop looked for that. */
    size_t pending_bytes, output_bytes;
    uint64_t received_bytes, replied_bytes; /* The totals. A reply counts before it is written. */
    /* The client's own charge, and the atomic charge for the memory of modules (conn_memory.h). */
    uint32_t memory_kib, module_kib;
    uint32_t transit_kib, requests_kib; /* These are parts of memory_kib, and they overlap. */
    uint32_t coming_kib;                /* This is reserved for the rest of a request. */
    uint32_t input_waited_ms;           /* The sum of that request's finished waits for memory. */
    uint64_t admitted_ms;               /* The time at which that request was admitted, or 0. */
    /* Other threads access the next three members. They have a word of their own, because a
     * compiler may read adjacent flags with one load, which would race with those threads. */
    uint8_t used_slots; /* See client_used_slots(). */
    /* True once the connection has been killed, although its loop may not have closed it yet. It is
     * written under the loop's conns_lock. */
    bool killed;
    uint32_t evicted_kib; /* Its memory when it was chosen for eviction, or 0. It is atomic. */
    int fd; /* The socket. CLIENT LIST uses it from other threads, which must not access tcp. */
    uint8_t closing; /* An enum conn_state. */
    bool http;  /* True after an HTTP response. Input is then discarded until the peer closes. */
    bool ended; /* True once the peer has shut down its sending side. */
    bool is_cut_off;  /* True if it is still sending a request that was refused. */
    bool draining;    /* True if the connection closes after its next reply. */
    bool queued;      /* True while its input is in loop->reads and has not been served. */
    bool sends_large; /* True if its next request probably has a large value. */
};

static inline struct conn *conn_of(struct session *session)
{
    return (struct conn *)(void *)session;
}

/* conn_open() creates a connection for an accepted socket, which the caller has already counted
 * with loop_count_client(). It takes ownership of fd. On failure it closes fd and returns NULL. */
struct conn *conn_open(struct loop *loop, int fd);
/* conn_open_trusted() creates a connection for one end of a socket pair, through which this process
 * is its own client. The connection needs no password, and is accepted even if server.max_clients
 * is reached. */
void conn_open_trusted(struct loop *loop, int fd);
/* conn_serve_reads() serves the input that was read in this event-loop iteration. */
void conn_serve_reads(struct loop *loop);
/* conn_on_iteration_end() is the libuv callback that calls conn_serve_reads() after polling. */
void conn_on_iteration_end(uv_check_t *check);
/* conn_close() closes the connection immediately and discards unsent replies. The reason goes to
 * the debug log. */
void conn_close(struct conn *conn, const char *reason);
/* conn_finish() closes the connection gracefully. It waits until all replies have been written, and
 * then for at most CONN_LINGER_MS until they are delivered. Closing earlier is unsafe: if input
 * arrives on a closed socket, the kernel resets the connection and the peer loses undelivered
 * replies. */
void conn_finish(struct conn *conn);
/* conn_close_after_next_reply() makes the connection close after its next reply. The reply and the
 * FIN are sent in one TCP segment, so a client that checks its socket before each request never
 * sends to a closed connection. A client that sends nothing stays connected. */
void conn_close_after_next_reply(struct conn *conn);
/* conn_has_unread_input() returns true if the socket has bytes that the loop has not read. */
bool conn_has_unread_input(const struct conn *conn);
/* conn_sweep() closes the connection if it has lingered long enough. The loop calls it
 * periodically. quiet_ms is the time since the last activity. */
void conn_sweep(struct conn *conn, uint64_t quiet_ms);
/* conn_begin_reply() and conn_send_reply() send a reply, also later than its command. The caller
 * writes to loop->reply between the two calls. conn_begin_reply() first sends any queued
 * invalidations and pub/sub messages, and returns false if that closed the connection.
 * conn_send_reply() closes the connection gracefully afterwards if close is true, or if it was
 * already due to close. */
bool conn_begin_reply(struct conn *conn);
void conn_send_reply(struct conn *conn, bool close);
/* conn_read_buffer() returns the buffer into which a filter writes the next plaintext input. */
void conn_read_buffer(struct conn *conn, uv_buf_t *ret);
/* conn_received() processes n bytes in a buffer from conn_read_buffer(). A negative n is a libuv
 * error or UV_EOF. */
void conn_received(struct conn *conn, ssize_t n, const uv_buf_t *buffer);
void conn_pause_reading(struct conn *conn);
void conn_resume_reading(struct conn *conn);
/* conn_kill() closes the connection with this id, on any loop. It returns false if there is no such
 * connection. Any thread may call it, and the connection is freed asynchronously. To close the
 * caller's own connection, set session.close_after_reply instead. */
bool conn_kill(struct server *server, uint64_t id);
/* conn_lock() returns the connection with this id, or NULL if there is none. On success the
 * conns_lock of its loop is held, and the caller must release it. */
struct conn *conn_lock(struct server *server, uint64_t id);

/* conn_each() calls each() for every connection of every loop, with that loop's conns_lock held. It
 * omits killed connections. */
void conn_each(struct server *server, void (*each)(void *arg, struct conn *conn), void *arg);
/* conn_peer() writes the remote address and conn_local() writes the local address, in the form
 * "127.0.0.1:4711" or "[::1]:4711". They also work after the peer has reset the connection. The
 * peer of a Unix socket has the form "unix/uid=0/pid=4711:0". */
void conn_peer(struct conn *conn, char *at, size_t capacity);
void conn_local(struct conn *conn, char *at, size_t capacity);
/* conn_peer_address() stores the remote address in *ret. It leaves *ret unchanged on failure. */
void conn_peer_address(const struct conn *conn, struct sockaddr_storage *ret);

#endif
