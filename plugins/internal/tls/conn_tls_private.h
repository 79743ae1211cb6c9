/* This header holds the state that conn_tls.c shares with conn_tls_busy.c.
 * Thread: the connection's loop. */
#ifndef PLUGINS_INTERNAL_TLS_CONN_TLS_PRIVATE_H
#define PLUGINS_INTERNAL_TLS_CONN_TLS_PRIVATE_H

#include <sys/queue.h>

#include "core/server/conn.h"
#include "plugins/internal/tls/certificates.h"
#include "plugins/internal/tls/conn_tls.h"

/* The size of a socket read. Its plaintext, plus one record left incomplete by the previous read,
 * must fit in the loop's read buffer. */
#define READ_BYTES (LOOP_READ_BYTES - TLS_RECORD_BYTES - 1024)
/* Lower bound on one thread's limit of unauthenticated sessions. */
#define UNAUTHENTICATED_MIN 128u

struct conn_filter {
    struct conn *conn;
    /* NULL until the first bytes from the client have been processed. */
    struct tls_session *session;
    TAILQ_ENTRY(conn_filter) in_queue, in_unauthenticated;
    /* Time when the connection was queued, and time when its ClientHello was answered (0 until
     * then). */
    uint64_t queued_ms, answered_ms;
    /* If not NULL, the connection is refused. It receives this error reply and is then closed. */
    const char *refusal_reply;
    /* Unprocessed plaintext that was decrypted from the first peeked_bytes in the socket. */
    struct reply *peeked;
    /* Number of bytes that were fed to the session with MSG_PEEK. They stay in the socket, so that
     * the event loop reports it as readable. */
    uint32_t peeked_bytes;
    uint32_t revocation_generation; /* State for certificates_is_revoked(). */
    bool is_queued, is_unauthenticated, may_be_plain, is_established;
};

TAILQ_HEAD(conn_tls_list, conn_filter);

struct loop_filter {
    /* Must be the first member, because the timer's close callback frees this struct. */
    uv_timer_t timer;
    /* Handshakes waiting to start (index 0) and handshakes in progress (index 1). */
    struct conn_tls_list queues[2];
    struct conn_tls_list unauthenticated;
    bool begun_next; /* Index of the queue served last. The two queues alternate. */
    uint32_t n_unauthenticated, n_refused;
    uint64_t spent_ns, pause_until_ms;
    char input[READ_BYTES];
};

/* conn_tls.c defines these functions. */
void conn_tls_leave_queue(struct conn_filter *t);
void conn_tls_free_peeked(struct conn_filter *t);
bool conn_tls_open_session(struct conn_filter *t);
void conn_tls_start_grace_period(struct conn_filter *t);
bool conn_tls_try_plaintext(struct conn *conn);
bool conn_tls_has_output(const struct conn *conn);
void conn_tls_log_in(struct conn *conn);

/* conn_tls_busy.c defines these two operations of the filter (conn_filter.h). */
struct loom_slice conn_tls_peek(struct conn *conn);
bool conn_tls_consume(struct conn *conn, size_t bytes);

#endif
