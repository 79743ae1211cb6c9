/* This file reads from TLS connections, and performs their handshakes, while a script keeps the
 * thread from its event loop. */
#include <sys/socket.h>

#include "core/base/mem.h"
#include "plugins/internal/tls/conn_tls_private.h"

#define PEEK_BYTES 16384u

/* finish_handshake_while_busy() keeps the plaintext that followed the handshake. The peeked bytes
 * stay in the socket until that plaintext is consumed. It returns false if memory is exhausted. */
static bool finish_handshake_while_busy(struct conn_filter *t, size_t bytes)
{
    struct conn *conn = t->conn;
    char text[4096];

    if ((t->peeked = mem_zalloc(MEM_BUFFER, sizeof *t->peeked)) == NULL) return false;
    t->peeked_bytes = (uint32_t)bytes;
    for (ssize_t n; (n = tls_read(t->session, text, sizeof text)) > 0;)
        reply_raw(t->peeked, text, (size_t)n);
    t->is_established = true;
    certificates_accepted(conn->loop->server->certificates, TLS_FOR_CLIENTS);
    conn_tls_log_in(conn);
    return true;
}

/* step_handshake_while_busy() is step_handshake() for a thread that a script keeps from its event
 * loop. `input` holds the bytes at the front of the socket. It leaves refusals and the closing of
 * connections to the event loop. */
static void step_handshake_while_busy(struct conn *conn, char *input, size_t bytes)
{
    struct conn_filter *t = conn->filter;
    bool is_plain = t->session == NULL && !tls_is_client_hello(slice_of(input, bytes));

    if (t->refusal_reply != NULL || (is_plain && !t->may_be_plain) ||
        (t->session == NULL && conn->loop->filter->n_unauthenticated >= UNAUTHENTICATED_MIN))
        return;
    conn_pause_reading(conn);
    conn_tls_leave_queue(t);
    if (is_plain && conn_tls_try_plaintext(conn)) return;
    t->may_be_plain = false;
    if (t->session != NULL || (!is_plain && conn_tls_open_session(t))) {
        tls_feed(t->session, slice_of(input, bytes));
        enum tls_result result = tls_handshake(t->session);
        bool is_ok = result == TLS_DONE
                         ? finish_handshake_while_busy(t, bytes)
                         : recv(conn->fd, input, bytes, MSG_DONTWAIT) > 0 && result != TLS_FAILED;

        tls_feed(t->session, (struct loom_slice){0});
        conn_tls_start_grace_period(t);
        if (tls_send(t->session, conn->fd) != 0 || conn_tls_has_output(conn) || !is_ok) {
            conn->closing = CONN_FINISHING;
            shutdown(conn->fd, SHUT_RDWR);
        }
    }
    conn_resume_reading(conn);
}

struct loom_slice conn_tls_peek(struct conn *conn)
{
    struct conn_filter *t = conn->filter;
    char input[PEEK_BYTES], text[4096];
    ssize_t n = recv(conn->fd, input, sizeof input, MSG_DONTWAIT | MSG_PEEK);

    if (!t->is_established) {
        if (n > 0) step_handshake_while_busy(conn, input, (size_t)n);
        return (struct loom_slice){0};
    }
    if (n > (ssize_t)t->peeked_bytes) {
        if (t->peeked == NULL && (t->peeked = mem_zalloc(MEM_BUFFER, sizeof *t->peeked)) == NULL)
            return (struct loom_slice){0};
        tls_feed(t->session, slice_of(input + t->peeked_bytes, (size_t)n - t->peeked_bytes));
        t->peeked_bytes = (uint32_t)n;
        while ((n = tls_read(t->session, text, sizeof text)) > 0)
            reply_raw(t->peeked, text, (size_t)n);
        tls_feed(t->session, (struct loom_slice){0});
    }
    if (t->peeked == NULL || t->peeked->at == NULL) return (struct loom_slice){0};
    return slice_of(t->peeked->at + t->peeked->start, reply_waiting(t->peeked));
}

bool conn_tls_consume(struct conn *conn, size_t bytes)
{
    struct conn_filter *t = conn->filter;
    char dropped[PEEK_BYTES];

    if (t->peeked == NULL) return true;
    if (t->peeked->failed) {
        conn_tls_free_peeked(t);
        /* Input was lost, so the bytes that follow must not be parsed as commands. */
        conn->closing = CONN_FINISHING;
        return false;
    }
    if (bytes > 0) reply_cut(t->peeked, bytes);
    if (reply_waiting(t->peeked) > 0) return true;
    conn_tls_free_peeked(t);
    /* Leave the bytes in the socket, so that the event loop notices the end of the session. */
    if (tls_read(t->session, dropped, 0) != TLS_MORE) return true;
    ssize_t n = recv(conn->fd, dropped, t->peeked_bytes, MSG_DONTWAIT);

    if (n > 0) t->peeked_bytes -= (uint32_t)n;
    return true;
}
