/* conn.h - one client's connection: bytes in, commands, bytes out.
 *
 * Small while idle: no buffer is held unless a command is unfinished or a reply could not be
 * written at once.  The session is first, so that commands can find the connection of their
 * session.
 *
 * Loans (base/loan.h).  What was read lies in the loop's buffer until the connection has been
 * served; unfinished commands, held commands, requests and the slow log keep copies.
 */
#ifndef CORE_SERVER_CONN_H
#define CORE_SERVER_CONN_H

#include "core/server/loop.h"

#define CONN_LINGER_MS 5000 /* for a peer that does not close: after HTTP, or its last reply */

struct conn_output; /* conn_output.h */
struct conn_filter; /* conn_filter.h */

/* Lingering: everything is written, the kernel has not delivered all of it; what comes is dropped.
 */
enum conn_state { CONN_OPEN = 0, CONN_FINISHING, CONN_LINGERING, CONN_CLOSED };

struct conn_stranger { /* conn_stranger.h */
    TAILQ_ENTRY(conn) link;
    uint32_t held_bytes;
    uint16_t n_commands;
    bool listed, served;
};

struct conn_login {      /* login.h; user and name are set under the loop's conns_lock */
    struct user *user;   /* the module's; NULL: none has been needed yet */
    const char *name;    /* the user's */
    uint64_t print;      /* of what let it in then; 0: it has not logged in */
    uint32_t generation; /* of the users, when that one was looked up */
    bool is_proved;      /* else it was let in by users that may have been out of date */
    bool is_own;         /* it is one of this node's configuration */
    bool is_unnamed;     /* logins->as() found no user, but the node was not sure of its users */
    bool is_trusted;     /* conn_open_trusted() */
};

struct conn {
    struct session session; /* first: conn_of() */
    struct loop *loop;
    LIST_ENTRY(conn) link;
    struct conn_stranger stranger;
    struct conn_login login;
    uv_tcp_t tcp;
    struct resp_pending *pending;
    struct conn_output *output; /* NULL: everything has been written */
    struct conn_filter *filter; /* NULL: plaintext; it does not change once a command has come */
    struct conn_requests *requests; /* NULL: never had any; conn_requests.h */
    struct blocked *blocked;        /* conn_blocked.h; set under the loop's conns_lock */
    struct tracker *tracker;  /* a module's, for client-side caching; atomic, set under that lock */
    struct turn_client *turn; /* conn_turn.h; NULL: it has had no part in one */
    uint64_t created_ms, active_ms; /* unix */
    size_t pending_bytes, output_bytes;
    int fd;          /* the socket, for CLIENT LIST: tcp is the loop's alone */
    uint8_t closing; /* enum conn_state */
    bool http;       /* answered as HTTP: reads and drops until the peer closes */
    bool ended;      /* the peer sends no more */
    bool leaving;    /* closes with its next reply */
    bool queued;     /* what it has sent is in loop->reads, and not served yet */
};

static inline struct conn *conn_of(struct session *session)
{
    return (struct conn *)(void *)session;
}

/* conn_open - take over an accepted socket, which is counted.  NULL: it is closed already. */
struct conn *conn_open(struct loop *loop, int fd);
/* conn_open_trusted - the same for one end of a socket pair, by which this process is a client of
 * itself: it needs no password, and gets a place beyond server.max_clients. */
void conn_open_trusted(struct loop *loop, int fd);
/* conn_serve_turn - serve what was read in this turn of the loop; at its end, conn_on_turn_end().
 */
void conn_serve_turn(struct loop *loop);
void conn_on_turn_end(uv_check_t *check);
/* conn_close - now; what is waiting to be written is lost. */
void conn_close(struct conn *conn, const char *why);
/* conn_finish - after what is waiting has been written and delivered, or CONN_LINGER_MS after it
 * was written: closing a socket while bytes come in resets it, and takes away what the peer has not
 * received yet. */
void conn_finish(struct conn *conn);
/* conn_leave - say so with the next reply: in one segment with it, so that a client that looks
 * before it asks again never asks in vain.  One that asks nothing stays. */
void conn_leave(struct conn *conn);
/* conn_sweep - close it if it has lingered for long enough; the loop asks from time to time. */
void conn_sweep(struct conn *conn, uint64_t quiet_ms);
/* conn_begin_reply, conn_send_reply - what is said between them, into the loop's reply, is sent;
 * then the connection closes if it was to.  For answers that come later than their commands.
 * false: it has been closed, while its invalidations were sent ahead. */
bool conn_begin_reply(struct conn *conn);
void conn_send_reply(struct conn *conn, bool close);
/* conn_write_page - the answer to this request line of HTTP, into the loop's reply. */
void conn_write_page(struct conn *conn, struct slice line);
/* conn_room - where its next plaintext goes.  conn_received - so many bytes are there now; or an
 * error of libuv, or its end. */
void conn_room(struct conn *conn, uv_buf_t *ret);
void conn_received(struct conn *conn, ssize_t n, const uv_buf_t *room);
void conn_pause_reading(struct conn *conn);
void conn_resume_reading(struct conn *conn);
/* conn_describe - the line that CLIENT LIST shows, without a newline; returns its length.  From any
 * thread, with the loop's conns_lock held. */
size_t conn_describe(struct conn *conn, char *at, size_t room);
/* conn_flags - that line's letters; returns ret. */
#define CONN_FLAGS_BYTES 8
const char *conn_flags(const struct conn *conn, char ret[CONN_FLAGS_BYTES]);
/* conn_kill - close the connection with this id, wherever it is; false: there is none such.  From
 * any thread; it is gone a moment later.  (The calling connection itself: close_after_reply.) */
bool conn_kill(struct server *server, uint64_t id);
/* conn_lock - the one with this id, with its loop's conns_lock held; NULL: there is none. */
struct conn *conn_lock(struct server *server, uint64_t id);

/* conn_each - visit every connection of every loop, each loop under its conns_lock. */
void conn_each(struct server *server, void (*each)(void *arg, struct conn *conn), void *arg);
/* conn_peer, conn_local - "127.0.0.1:4711", "[::1]:4711". */
void conn_peer(struct conn *conn, char *at, size_t room);
void conn_local(struct conn *conn, char *at, size_t room);
/* conn_is_local - it has come by a Unix socket; its address is "unix/uid=0/pid=4711:0". */
bool conn_is_local(const struct conn *conn);

#endif
