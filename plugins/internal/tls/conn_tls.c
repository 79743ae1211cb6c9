/* This file implements TLS for client connections, including the scheduling of handshakes.
 * Thread: the connection's loop. */
#include "plugins/internal/tls/conn_tls.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/queue.h>
#include <sys/socket.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/server/conn.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_output.h"
#include "core/server/conn_suspend.h"
#include "core/server/conn_unauth.h"
#include "core/server/login.h"
#include "plugins/internal/tls/certificates.h"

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
    uint32_t charged_bytes;         /* The latest result of tls_memory_bytes(), or 0. */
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

#define ENCRYPT_IOVECS 16
/* Maximum number of encrypt-and-send steps in one call of conn_tls_write(). */
#define ENCRYPT_ROUNDS 16
#define SLICE_NS 1000000u
/* Maximum pause between handshake time slices. A slice that appears longer was waiting for a CPU or
 * was serving commands. */
#define PAUSE_MAX_MS 8u
/* Time for which an unauthenticated session is safe from being closed to admit another. */
#define GRACE_MS 1000u
/* Queueing delay above which the newest handshakes are served first. */
#define BACKLOG_MS 1000u
/* Maximum number of refused connections per thread that are kept open to receive their error
 * message. */
#define REFUSED_MAX 8u
/* An operator must be able to reach a node without memory. */
#define SESSIONS_ALWAYS_BYTES (1u << 20)
/* One thread's limit of unauthenticated sessions while memory is scarce. */
#define UNAUTHENTICATED_SCARCE_MAX 8u

/* ---- memory ---------------------------------------------------------------------------------- */

static uint64_t all_sessions_bytes; /* The atomic sum of charged_bytes. */

/* sessions_fit() returns true if `factor` times the memory of all sessions is still available.
 * Idle sessions are never evicted, so they must leave space for commands and data. */
static bool sessions_fit(uint32_t factor)
{
    uint64_t bytes = LOAD_RELAXED(all_sessions_bytes);

    return bytes < SESSIONS_ALWAYS_BYTES || mem_is_available(factor * bytes);
}

static uint32_t above_idle(uint32_t bytes) { return bytes != 0 ? bytes - TLS_IDLE_BYTES : 0; }

static void set_session_charge(struct conn_filter *t, uint32_t bytes)
{
    int64_t growth = (int64_t)bytes - t->charged_bytes;

    mem_charge(MEM_CONN, growth);
    __atomic_fetch_add(&all_sessions_bytes, (uint64_t)growth, __ATOMIC_RELAXED);
    conn_memory_add(t->conn, above_idle(t->charged_bytes), above_idle(bytes));
    t->charged_bytes = bytes;
}

/* charge_session() counts OpenSSL's memory after input. */
static void charge_session(struct conn_filter *t)
{
    uint32_t before = t->charged_bytes, bytes = tls_memory_bytes(t->session);

    if (bytes == before) return;
    set_session_charge(t, bytes);
    if (bytes > before) conn_memory_limit_growth(t->conn->loop);
}

/* ---- opening and closing --------------------------------------------------------------------- */

/* mode_of_socket() returns the TLS mode of the port that accepted `fd`. Unix domain sockets never
 * use TLS. */
static enum tls_mode mode_of_socket(const struct server *server, int fd)
{
    if (server->certificates == NULL) return TLS_OFF;
    enum tls_mode mode = certificates_mode(server->certificates, TLS_FOR_CLIENTS);
    uint32_t tls_port = config_second_port(server->config);
    /* The family and port have the same offsets as in sockaddr_in. */
    struct sockaddr_in6 at = {0};
    socklen_t bytes = sizeof at;

    if (mode == TLS_OFF && tls_port == 0) return TLS_OFF;
    if (getsockname(fd, (struct sockaddr *)&at, &bytes) != 0) return TLS_CLOSED;
    if (at.sin6_family == AF_UNIX) return TLS_OFF;
    /* An extra port, such as that of Sentinel or memcached, is like the advertised port. */
    return ntohs(at.sin6_port) == tls_port || (server->config->server.port == 0 && tls_port != 0)
               ? TLS_ON
               : mode;
}

static struct loop_filter *loop_tls_of(struct loop *loop)
{
    struct loop_filter *state = loop->filter;

    if (state != NULL || (state = mem_zalloc(MEM_BUFFER, sizeof *state)) == NULL) return state;
    uv_timer_init(&loop->uv, &state->timer);
    state->timer.data = loop;
    TAILQ_INIT(&state->queues[false]);
    TAILQ_INIT(&state->queues[true]);
    TAILQ_INIT(&state->unauthenticated);
    return loop->filter = state;
}

static bool conn_tls_open(struct conn *conn)
{
    enum tls_mode mode = mode_of_socket(conn->loop->server, conn->fd);

    if (mode == TLS_OFF) return true;
    if (mode == TLS_CLOSED || loop_tls_of(conn->loop) == NULL) return false;
    conn->filter = mem_zalloc(MEM_CONN, sizeof *conn->filter);
    if (conn->filter == NULL) return false;
    conn->filter->conn = conn;
    conn->filter->may_be_plain = mode == TLS_EITHER;
    return true;
}

static bool conn_tls_is_required(const struct server *server, int fd)
{
    return mode_of_socket(server, fd) >= TLS_ON;
}

/* conn_tls_refuse() takes over a socket that the server cannot admit, so that the error reply can
 * be sent after the handshake. It returns false if the caller must close the socket. */
static bool conn_tls_refuse(struct loop *loop, int fd, const char *refusal_reply)
{
    enum tls_mode mode = mode_of_socket(loop->server, fd);

    if ((mode != TLS_ON && mode != TLS_EITHER) || loop_tls_of(loop) == NULL ||
        loop->filter->n_refused >= REFUSED_MAX)
        return false;
    loop_count_client(loop, 1);
    struct conn *conn = conn_open(loop, fd);

    if (conn == NULL) return true; /* conn_open() has closed the socket. */
    if (conn->filter == NULL) {    /* The port's TLS mode has changed in the meantime. */
        conn_close(conn, "the client limit was reached");
        return true;
    }
    /* This connection holds no client slot, so closing it would not free one for another client. */
    unauth_remove(conn);
    conn->filter->refusal_reply = refusal_reply;
    loop->filter->n_refused++;
    return true;
}

static void conn_tls_leave_queue(struct conn_filter *t)
{
    if (t->is_queued) TAILQ_REMOVE(&t->conn->loop->filter->queues[t->session != NULL], t, in_queue);
    t->is_queued = false;
}

static void unlist_unauthenticated(struct conn_filter *t)
{
    struct loop_filter *state = t->conn->loop->filter;

    if (!t->is_unauthenticated) return;
    TAILQ_REMOVE(&state->unauthenticated, t, in_unauthenticated);
    state->n_unauthenticated--;
    t->is_unauthenticated = false;
}

static void conn_tls_end(struct conn *conn)
{
    struct conn_filter *t = conn->filter;

    if (t->session == NULL || conn->output != NULL) return;
    tls_end(t->session);
    /* This sends close_notify or, after a failure, the pending alert. */
    tls_send(t->session, conn->fd);
}

static void conn_tls_close(struct conn *conn)
{
    struct tls_session *session = conn->filter->session;

    conn_tls_end(conn);
    /* One event-loop iteration may close thousands of clients, so the output is freed at once. */
    if (session != NULL) tls_sent(session, tls_output(session).len);
    conn_tls_leave_queue(conn->filter);
    unlist_unauthenticated(conn->filter);
    conn->loop->filter->n_refused -= conn->filter->refusal_reply != NULL;
}

static void conn_tls_free_peeked(struct conn_filter *t)
{
    if (t->peeked != NULL) reply_free(t->peeked);
    mem_free(MEM_BUFFER, t->peeked);
    t->peeked = NULL;
}

static void conn_tls_free(struct conn *conn)
{
    conn_tls_free_peeked(conn->filter);
    tls_session_close(conn->filter->session);
    set_session_charge(conn->filter, 0);
    mem_free(MEM_CONN, conn->filter);
    conn->filter = NULL;
}

static void on_loop_tls_closed(uv_handle_t *timer) { mem_free(MEM_BUFFER, timer); }

static void conn_tls_stop(struct loop *loop)
{
    uv_close((uv_handle_t *)&loop->filter->timer, on_loop_tls_closed);
    loop->filter = NULL;
}

static void refuse_session(struct conn *conn, const char *reason)
{
    char peer[64];

    conn_peer(conn, peer, sizeof peer);
    certificates_refused(conn->loop->server->certificates, TLS_FOR_CLIENTS, peer, reason);
    conn_close(conn, reason);
}

static void conn_tls_sweep(struct conn *conn, uint64_t quiet_ms)
{
    struct conn_filter *t = conn->filter;
    bool may_be_silent = t->may_be_plain && t->refusal_reply == NULL;

    if (t->is_established) {
        if (certificates_is_revoked(conn->loop->server->certificates, TLS_FOR_CLIENTS, t->session,
                                    &t->revocation_generation))
            refuse_session(conn, "certificate revoked");
    } else if (!may_be_silent && quiet_ms > CONN_TLS_HANDSHAKE_MS) {
        refuse_session(conn, "the TLS handshake timed out");
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

/* encrypt_chunk() encrypts part of the reply, starting at `offset`. It returns the number of
 * plaintext bytes consumed, or 0 if the session has failed. */
static size_t encrypt_chunk(struct conn_filter *t, const struct reply *reply, size_t offset)
{
    struct iovec iovecs[ENCRYPT_IOVECS];
    size_t n = reply_iovecs(reply, offset, iovecs, ENCRYPT_IOVECS), bytes = 0;

    if (!t->is_established) return 0;
    for (size_t i = 0; i < n && bytes < CONN_TLS_ENCRYPT_BYTES; i++) {
        size_t capacity = CONN_TLS_ENCRYPT_BYTES - bytes;
        size_t part = iovecs[i].iov_len < capacity ? iovecs[i].iov_len : capacity;

        if (!tls_write(t->session, iovecs[i].iov_base, part)) return 0;
        bytes += part;
    }
    return bytes;
}

static bool conn_tls_has_output(const struct conn *conn)
{
    return conn->filter->session != NULL && tls_output(conn->filter->session).len > 0;
}

static void conn_tls_write(struct conn *conn, struct reply *reply)
{
    size_t spent = 0, total = reply_waiting(reply);

    for (int i = 0; conn->output == NULL && spent < total && i < ENCRYPT_ROUNDS; i++) {
        size_t n = encrypt_chunk(conn->filter, reply, spent);
        int code = n > 0 ? tls_send(conn->filter->session, conn->fd) : EPROTO;

        spent += n;
        if (code != 0) {
            conn_close(conn, strerror(code));
            return;
        }
        if (conn_tls_has_output(conn)) break;
    }
    METRIC_ADD(conn->loop->stats.bytes_out, spent);
    if (spent < total || conn_tls_has_output(conn)) output_keep(conn, reply, spent);
}

static bool conn_tls_encode(struct conn *conn, struct reply *plain, struct reply *encrypted)
{
    struct conn_filter *t = conn->filter;

    if (!conn_tls_has_output(conn)) {
        size_t n = encrypt_chunk(t, plain, 0);

        if (n == 0) return false;
        METRIC_ADD(conn->loop->stats.bytes_out, n);
        reply_cut(plain, n);
    }
    struct loom_slice output = tls_output(t->session);

    /* Copy the output, because a read during libuv's write may extend and move the session's
     * buffer. */
    reply_begin(encrypted, 2, 0);
    reply_raw(encrypted, output.data, output.len);
    tls_sent(t->session, output.len);
    return !encrypted->failed;
}

static bool conn_tls_try_send(struct conn *conn, struct loom_slice bytes)
{
    struct conn_filter *t = conn->filter;

    return t->is_established && conn->output == NULL &&
           tls_write(t->session, bytes.data, bytes.len) && tls_send(t->session, conn->fd) == 0 &&
           !conn_tls_has_output(conn);
}

/* send_protocol_output() sends data that the TLS session itself has produced, such as handshake
 * messages and alerts. */
static void send_protocol_output(struct conn *conn)
{
    if (conn->closing == CONN_CLOSED || conn->output != NULL || !conn_tls_has_output(conn)) return;
    int code = tls_send(conn->filter->session, conn->fd);

    if (code != 0) conn_close(conn, strerror(code));
    else if (conn_tls_has_output(conn)) output_keep(conn, NULL, 0);
}

/* ---- reading --------------------------------------------------------------------------------- */

static ssize_t read_plaintext(struct conn_filter *t, char *at, size_t capacity)
{
    if (t->peeked == NULL) return tls_read(t->session, at, capacity);
    size_t n = reply_waiting(t->peeked) < capacity ? reply_waiting(t->peeked) : capacity;

    memcpy(at, t->peeked->at + t->peeked->start, n);
    reply_cut(t->peeked, n);
    if (reply_waiting(t->peeked) == 0) conn_tls_free_peeked(t);
    ssize_t more = tls_read(t->session, at + n, capacity - n);

    return (ssize_t)n + (more > 0 ? more : 0);
}

/* deliver_plaintext() passes all decrypted input to the connection, even if the connection pauses
 * reading meanwhile. It cannot leave any for later, because the session only borrows the input
 * buffer. */
static void deliver_plaintext(struct conn *conn)
{
    struct conn_filter *t = conn->filter;
    ssize_t n = TLS_MORE;
    uv_buf_t buffer;

    if (conn->session.authenticated) unlist_unauthenticated(t);
    while (conn->closing == CONN_OPEN && !conn->http) {
        conn_read_buffer(conn, &buffer);
        n = read_plaintext(t, buffer.base, buffer.len);
        if (n <= 0) break;
        conn_received(conn, n, &buffer);
        if (!conn->queued) continue;
        /* All input is consumed. A zero-length read checks whether the session has ended. */
        n = tls_read(t->session, buffer.base, 0);
        break;
    }
    tls_feed(t->session, (struct loom_slice){0});
    send_protocol_output(conn);
    charge_session(t);
    if (conn->closing != CONN_OPEN) return;
    if (n == TLS_ENDED) conn_received(conn, UV_EOF, &buffer);
    else if (n == TLS_FAILED) conn_close(conn, tls_failure(t->session));
}

static void on_cipher_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *ret)
{
    struct conn *conn = handle->data;
    bool waits = conn->loop->defers_reads || conn_memory_holds_read(conn);
    /* All records that are read must be parsed, so scarce memory allows only one at a time. */
    unsigned bytes = mem_is_available(MEM_LARGE_BYTES) ? READ_BYTES : 4096;

    (void)suggested;
    *ret = uv_buf_init(conn->loop->filter->input, waits ? 0 : bytes);
}

static void on_cipher_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct conn *conn = stream->data;
    struct conn_filter *t = conn->filter;

    /* libuv does not allow on_cipher_alloc() to stop reading. */
    if (n == UV_ENOBUFS && conn->requests != NULL && is_suspended(conn->requests, SUSPEND_INPUT))
        conn_pause_reading(conn);
    if (n <= 0) {
        conn_received(conn, n, buffer);
        return;
    }
    size_t already_fed = t->peeked_bytes < (size_t)n ? t->peeked_bytes : (size_t)n;

    t->peeked_bytes -= (uint32_t)already_fed;
    tls_feed(t->session, slice_of(buffer->base + already_fed, (size_t)n - already_fed));
    deliver_plaintext(conn);
    /* After a full buffer, libuv reads again immediately, so serve the queued commands first. */
    if ((size_t)n == buffer->len && conn->queued) conn_serve_reads(conn->loop);
}

/* ---- the handshake --------------------------------------------------------------------------- */

/* conn_tls_log_in() logs the client in under its certificate's common name, if that is enabled. If
 * the name matches no user, the connection is unchanged and may still send AUTH. */
static void conn_tls_log_in(struct conn *conn)
{
    char name[TLS_NAME_BYTES];

    if (certificates_client_user(conn->loop->server->certificates, conn->filter->session, name))
        conn->loop->server->logins->as(conn, slice_of_text(name), "certificate");
}

static void begin_serving_session(struct conn *conn)
{
    struct conn_filter *t = conn->filter;

    t->is_established = true;
    certificates_accepted(conn->loop->server->certificates, TLS_FOR_CLIENTS);
    if (t->refusal_reply != NULL) {
        conn_tls_try_send(conn, slice_of_text(t->refusal_reply));
        conn_close(conn, "the client limit was reached");
        return;
    }
    STORE_RELAXED(conn->active_ms, conn->loop->now_ms);
    conn_tls_log_in(conn);
    conn_resume_reading(conn);
    deliver_plaintext(conn);
    /* Serve queued commands now, because the event loop would otherwise sleep first. */
    if (conn->queued) conn_serve_reads(conn->loop);
}

static bool conn_tls_open_session(struct conn_filter *t)
{
    struct loop *loop = t->conn->loop;

    if (!sessions_fit(1)) return false;
    t->session = certificates_session(loop->server->certificates, TLS_FOR_CLIENTS, TLS_ROLE_SERVER);
    if (t->session == NULL) return false;
    set_session_charge(t, tls_memory_bytes(t->session));
    t->is_unauthenticated = true;
    TAILQ_INSERT_HEAD(&loop->filter->unauthenticated, t, in_unauthenticated);
    loop->filter->n_unauthenticated++;
    return true;
}

/* conn_tls_start_grace_period() protects the session for GRACE_MS once its ClientHello has been
 * answered. An incomplete ClientHello gets no protection, because it costs an attacker nothing. */
static void conn_tls_start_grace_period(struct conn_filter *t)
{
    struct loop *loop = t->conn->loop;

    if (t->answered_ms != 0 || !conn_tls_has_output(t->conn)) return;
    t->answered_ms = uv_now(&loop->uv);
    TAILQ_REMOVE(&loop->filter->unauthenticated, t, in_unauthenticated);
    TAILQ_INSERT_TAIL(&loop->filter->unauthenticated, t, in_unauthenticated);
}

static void step_handshake(struct conn_filter *t)
{
    struct conn *conn = t->conn;
    char *input = conn->loop->filter->input;
    ssize_t n = recv(conn->fd, input, READ_BYTES, MSG_DONTWAIT);

    conn_tls_leave_queue(t);
    if (conn->closing != CONN_OPEN || (n == 0 && t->session == NULL)) {
        conn_close(conn, "the connection ended before the TLS handshake");
    } else if (n < 0 && (errno == EAGAIN || errno == EINTR)) {
        conn_resume_reading(conn);
    } else if (n <= 0) {
        refuse_session(conn, "the client disconnected during the TLS handshake");
    } else if (t->session == NULL && !tls_is_client_hello(slice_of(input, (size_t)n))) {
        refuse_session(conn, "the client sent plaintext to a port that requires TLS");
    } else if (t->session == NULL && !conn_tls_open_session(t)) {
        refuse_session(conn, "no memory for another TLS session. Open fewer connections, or raise "
                             "server.process_memory_max");
    } else {
        tls_feed(t->session, slice_of(input, (size_t)n));
        enum tls_result result = tls_handshake(t->session);

        if (result == TLS_FAILED) refuse_session(conn, tls_failure(t->session));
        else conn_tls_start_grace_period(t);
        send_protocol_output(conn);
        if (result == TLS_DONE && conn->closing == CONN_OPEN) begin_serving_session(conn);
        else conn_resume_reading(conn);
    }
}

/* reserve_session_slot() closes the oldest unauthenticated session if the thread is at its limit.
 * It returns false if all such sessions are still in their grace period. */
static bool reserve_session_slot(struct loop *loop)
{
    struct loop_filter *state = loop->filter;
    uint32_t n_loops = LOAD_RELAXED(loop->server->n_loops);
    uint32_t share = CONN_TLS_UNAUTHENTICATED_MAX / (n_loops > 0 ? n_loops : 1);
    struct conn_filter *oldest = TAILQ_FIRST(&state->unauthenticated);

    if (share < UNAUTHENTICATED_MIN) share = UNAUTHENTICATED_MIN;
    if (state->n_unauthenticated < (sessions_fit(2) ? share : UNAUTHENTICATED_SCARCE_MAX))
        return true;
    if (oldest->is_established && oldest->conn->session.authenticated)
        unlist_unauthenticated(oldest);
    else if (uv_now(&loop->uv) - oldest->answered_ms < GRACE_MS) return false;
    else
        refuse_session(oldest->conn,
                       "too many unauthenticated TLS connections, and this one was the oldest");
    return true;
}

/* choose_handshake() returns the oldest handshake in the queue. Under overload it returns the
 * newest, which is the most likely to finish before its client times out. */
static struct conn_filter *choose_handshake(struct loop *loop, struct conn_tls_list *queue)
{
    struct conn_filter *oldest = TAILQ_FIRST(queue);

    return uv_now(&loop->uv) - oldest->queued_ms < BACKLOG_MS ? oldest
                                                              : TAILQ_LAST(queue, conn_tls_list);
}

static void on_handshakes_due(uv_timer_t *timer);

static void wait_for_handshakes(struct loop *loop, uint64_t least_ms)
{
    uint64_t now_ms = uv_now(&loop->uv), until_ms = loop->filter->pause_until_ms;

    uv_timer_start(&loop->filter->timer, on_handshakes_due,
                   until_ms > now_ms + least_ms ? until_ms - now_ms : least_ms, 0);
}

static void on_handshakes_due(uv_timer_t *timer)
{
    struct loop *loop = timer->data;
    struct loop_filter *state = loop->filter;

    loop_time(loop);
    while (state->spent_ns < SLICE_NS) {
        uint64_t began_ns = clock_monotonic_ns();
        bool may_begin = !TAILQ_EMPTY(&state->queues[false]) && reserve_session_slot(loop);

        if (!may_begin && TAILQ_EMPTY(&state->queues[true])) break;
        state->begun_next =
            !may_begin || (!state->begun_next && !TAILQ_EMPTY(&state->queues[true]));
        step_handshake(choose_handshake(loop, &state->queues[state->begun_next]));
        state->spent_ns += clock_monotonic_ns() - began_ns;
    }
    if (state->spent_ns >= SLICE_NS) {
        uint64_t pause_ms = state->spent_ns / SLICE_NS;

        uv_update_time(&loop->uv);
        state->pause_until_ms =
            uv_now(&loop->uv) + (pause_ms < PAUSE_MAX_MS ? pause_ms : PAUSE_MAX_MS);
        state->spent_ns = 0;
    }
    if (!TAILQ_EMPTY(&state->queues[false]) || !TAILQ_EMPTY(&state->queues[true]))
        wait_for_handshakes(loop, 1);
}

/* conn_tls_try_plaintext() inspects the first bytes on a port where TLS is optional. It returns
 * true if the client sent plaintext, in which case the connection continues without the filter or
 * has been closed. */
static bool conn_tls_try_plaintext(struct conn *conn)
{
    const char *refusal_reply = conn->filter->refusal_reply;
    char first[3];
    ssize_t n = recv(conn->fd, first, sizeof first, MSG_DONTWAIT | MSG_PEEK);

    conn->filter->may_be_plain = false;
    STORE_RELAXED(conn->active_ms, conn->loop->now_ms);
    if (n <= 0 || tls_is_client_hello(slice_of(first, (size_t)n)) ||
        conn_tls_is_required(conn->loop->server, conn->fd))
        return false;
    if (refusal_reply != NULL) {
        (void)send(conn->fd, refusal_reply, strlen(refusal_reply), MSG_NOSIGNAL | MSG_DONTWAIT);
        conn_close(conn, "the client limit was reached");
        return true;
    }
    conn_tls_free(conn);
    conn_resume_reading(conn);
    return true;
}

/* on_alloc_nothing() returns an empty buffer. libuv then reports that the socket is readable
 * without reading from it. */
static void on_alloc_nothing(uv_handle_t *handle, size_t suggested, uv_buf_t *ret)
{
    (void)handle, (void)suggested;
    *ret = uv_buf_init(NULL, 0);
}

static void on_handshake_readable(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct conn *conn = stream->data;
    struct conn_filter *t = conn->filter;

    (void)n, (void)buffer;
    uv_read_stop(stream);
    if (conn->closing != CONN_OPEN) {
        conn_close(conn, "the connection ended before the TLS handshake");
    } else if (!t->is_queued && !(t->may_be_plain && conn_tls_try_plaintext(conn))) {
        t->is_queued = true;
        t->queued_ms = uv_now(&conn->loop->uv);
        TAILQ_INSERT_TAIL(&conn->loop->filter->queues[t->session != NULL], t, in_queue);
        wait_for_handshakes(conn->loop, 0);
    }
}

static int conn_tls_start_reading(struct conn *conn)
{
    uv_stream_t *stream = (uv_stream_t *)&conn->tcp;

    if (conn->filter->is_established) return uv_read_start(stream, on_cipher_alloc, on_cipher_read);
    return uv_read_start(stream, on_alloc_nothing, on_handshake_readable);
}

/* ---- while a script is busy ------------------------------------------------------------------ */

/* This section reads from TLS connections, and performs their handshakes, while a script keeps the
 * thread from its event loop. */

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

static struct loom_slice conn_tls_peek(struct conn *conn)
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

static bool conn_tls_consume(struct conn *conn, size_t bytes)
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

/* ---- the filter ------------------------------------------------------------------------------ */

const struct conn_filter_ops conn_tls_filter = {
    .open = conn_tls_open,
    .refuse = conn_tls_refuse,
    .is_required = conn_tls_is_required,
    .stop_loop = conn_tls_stop,
    .start_reading = conn_tls_start_reading,
    .write = conn_tls_write,
    .has_output = conn_tls_has_output,
    .encode = conn_tls_encode,
    .try_send = conn_tls_try_send,
    .end = conn_tls_end,
    .peek = conn_tls_peek,
    .consume = conn_tls_consume,
    .log_in = conn_tls_log_in,
    .sweep = conn_tls_sweep,
    .close = conn_tls_close,
    .free = conn_tls_free,
};
