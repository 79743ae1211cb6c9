/* This file implements TLS for client connections, including the scheduling of handshakes. */
#include "plugins/tls/conn_tls.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/queue.h>

#include "core/base/mem.h"
#include "core/server/conn_output.h"
#include "core/server/conn_stranger.h"
#include "core/server/login.h"
#include "plugins/tls/certificates.h"

/* The size of a socket read. Its plaintext, plus one record left incomplete by the previous read,
 * must fit in the loop's read buffer. */
#define READ_BYTES (LOOP_READ_BYTES - TLS_RECORD_BYTES - 1024)
#define PEEK_BYTES 16384u
#define SEAL_PIECES 16
/* Maximum number of encrypt-and-send steps in one call of conn_tls_write(). */
#define SEAL_ROUNDS 16
#define SLICE_NS 1000000u
/* Maximum pause between handshake time slices. A slice that appears longer was waiting for a CPU or
 * was serving commands. */
#define REST_MAX_MS 8u
/* Time for which an unauthenticated session is safe from being closed to admit another. */
#define GRACE_MS 1000u
/* Queueing delay above which the newest handshakes are served first. */
#define BACKLOG_MS 1000u
#define STRANGERS_MIN 128u /* Lower bound on one thread's limit of unauthenticated sessions. */
/* Maximum number of refused connections per thread that are kept open to receive their error
 * message. */
#define REFUSED_MAX 8u

struct conn_filter {
    struct conn *conn;
    /* NULL until the first bytes from the client have been processed. */
    struct tls_session *session;
    TAILQ_ENTRY(conn_filter) in_queue, in_strangers;
    /* Time when the connection was queued, and time when its ClientHello was answered (0 until
     * then). */
    uint64_t queued_ms, answered_ms;
    /* If not NULL, the connection is refused. It receives this error reply and is then closed. */
    const char *last_words;
    /* Unprocessed plaintext that was decrypted from the first peeked_bytes in the socket. */
    struct reply *peeked;
    /* Number of bytes that were fed to the session with MSG_PEEK. They stay in the socket, so that
     * the event loop reports it as readable. */
    uint32_t peeked_bytes;
    uint32_t seen; /* State for certificates_is_revoked(). */
    bool is_queued, is_stranger, may_be_plain, is_established;
};

TAILQ_HEAD(conn_tls_list, conn_filter);

struct loop_filter {
    /* Must be the first member, because the timer's close callback frees this struct. */
    uv_timer_t timer;
    /* Handshakes waiting to start (index 0) and handshakes in progress (index 1). */
    struct conn_tls_list queues[2];
    struct conn_tls_list strangers;
    bool begun_next; /* Index of the queue served last. The two queues alternate. */
    uint32_t n_strangers, n_refused;
    uint64_t spent_ns, rest_until_ms;
    char input[READ_BYTES];
};

/* ---- opening and closing --------------------------------------------------------------------- */

/* mode_of_socket() returns the TLS mode of the port that accepted `fd`. Unix domain sockets never
 * use TLS. */
static enum tls_mode mode_of_socket(const struct server *server, int fd)
{
    if (server->certificates == NULL) return TLS_OFF;
    enum tls_mode mode = certificates_mode(server->certificates, TLS_FOR_CLIENTS);
    uint32_t own_port = config_second_port(server->config);
    /* The family and port have the same offsets as in sockaddr_in. */
    struct sockaddr_in6 at = {0};
    socklen_t bytes = sizeof at;

    if (mode == TLS_OFF && own_port == 0) return TLS_OFF;
    if (getsockname(fd, (struct sockaddr *)&at, &bytes) != 0) return TLS_CLOSED;
    if (at.sin6_family == AF_UNIX) return TLS_OFF;
    return ntohs(at.sin6_port) == own_port ? TLS_ON : mode;
}

static struct loop_filter *loop_tls_of(struct loop *loop)
{
    struct loop_filter *all = loop->filter;

    if (all != NULL || (all = mem_zalloc(MEM_BUFFER, sizeof *all)) == NULL) return all;
    uv_timer_init(&loop->uv, &all->timer);
    all->timer.data = loop;
    TAILQ_INIT(&all->queues[false]);
    TAILQ_INIT(&all->queues[true]);
    TAILQ_INIT(&all->strangers);
    return loop->filter = all;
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

static bool conn_tls_may_come(const struct server *server, int fd)
{
    return mode_of_socket(server, fd) >= TLS_ON;
}

/* conn_tls_refuse() takes over a socket that the server cannot admit, so that the error reply can
 * be sent after the handshake. It returns false if the caller must close the socket. */
static bool conn_tls_refuse(struct loop *loop, int fd, const char *last_words)
{
    enum tls_mode mode = mode_of_socket(loop->server, fd);

    if ((mode != TLS_ON && mode != TLS_EITHER) || loop_tls_of(loop) == NULL ||
        loop->filter->n_refused >= REFUSED_MAX)
        return false;
    loop_count_client(loop, 1);
    struct conn *conn = conn_open(loop, fd);

    if (conn == NULL) return true; /* conn_open() has closed the socket. */
    if (conn->filter == NULL) {    /* The port's TLS mode has changed in the meantime. */
        conn_close(conn, "it has no place");
        return true;
    }
    /* This connection holds no client slot, so closing it would not free one for another client. */
    stranger_remove(conn);
    conn->filter->last_words = last_words;
    loop->filter->n_refused++;
    return true;
}

static void leave_queue(struct conn_filter *t)
{
    if (t->is_queued) TAILQ_REMOVE(&t->conn->loop->filter->queues[t->session != NULL], t, in_queue);
    t->is_queued = false;
}

static void leave_strangers(struct conn_filter *t)
{
    struct loop_filter *all = t->conn->loop->filter;

    if (!t->is_stranger) return;
    TAILQ_REMOVE(&all->strangers, t, in_strangers);
    all->n_strangers--;
    t->is_stranger = false;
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
    conn_tls_end(conn);
    leave_queue(conn->filter);
    leave_strangers(conn->filter);
    conn->loop->filter->n_refused -= conn->filter->last_words != NULL;
}

static void forget_peeked(struct conn_filter *t)
{
    if (t->peeked != NULL) reply_free(t->peeked);
    mem_free(MEM_BUFFER, t->peeked);
    t->peeked = NULL;
}

static void conn_tls_free(struct conn *conn)
{
    forget_peeked(conn->filter);
    tls_session_close(conn->filter->session);
    mem_free(MEM_CONN, conn->filter);
    conn->filter = NULL;
}

static void on_loop_tls_closed(uv_handle_t *timer) { mem_free(MEM_BUFFER, timer); }

static void conn_tls_stop(struct loop *loop)
{
    uv_close((uv_handle_t *)&loop->filter->timer, on_loop_tls_closed);
    loop->filter = NULL;
}

static void refuse_session(struct conn *conn, const char *why)
{
    char peer[64];

    conn_peer(conn, peer, sizeof peer);
    certificates_refused(conn->loop->server->certificates, TLS_FOR_CLIENTS, peer, why);
    conn_close(conn, why);
}

static void conn_tls_sweep(struct conn *conn, uint64_t quiet_ms)
{
    struct conn_filter *t = conn->filter;
    bool may_be_silent = t->may_be_plain && t->last_words == NULL;

    if (t->is_established) {
        if (certificates_revoke(conn->loop->server->certificates, TLS_FOR_CLIENTS, t->session,
                                &t->seen))
            refuse_session(conn, "certificate revoked");
    } else if (!may_be_silent && quiet_ms > CONN_TLS_HANDSHAKE_MS) {
        refuse_session(conn, "the handshake takes too long");
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

/* encrypt_chunk() encrypts part of the reply, starting at `offset`. It returns the number of
 * plaintext bytes consumed, or 0 if the session has failed. */
static size_t seal_piece(struct conn_filter *t, const struct reply *reply, size_t offset)
{
    struct iovec pieces[SEAL_PIECES];
    size_t n = reply_iovecs(reply, offset, pieces, SEAL_PIECES), bytes = 0;

    if (!t->is_established) return 0;
    for (size_t i = 0; i < n && bytes < CONN_TLS_SEAL_BYTES; i++) {
        size_t room = CONN_TLS_SEAL_BYTES - bytes;
        size_t part = pieces[i].iov_len < room ? pieces[i].iov_len : room;

        if (!tls_write(t->session, pieces[i].iov_base, part)) return 0;
        bytes += part;
    }
    return bytes;
}

static bool conn_tls_is_behind(const struct conn *conn)
{
    return conn->filter->session != NULL && tls_output(conn->filter->session).bytes > 0;
}

static void conn_tls_write(struct conn *conn, struct reply *reply)
{
    size_t spent = 0, total = reply_waiting(reply);

    for (int i = 0; conn->output == NULL && spent < total && i < SEAL_ROUNDS; i++) {
        size_t n = seal_piece(conn->filter, reply, spent);
        int code = n > 0 ? tls_send(conn->filter->session, conn->fd) : EPROTO;

        spent += n;
        if (code != 0) {
            conn_close(conn, strerror(code));
            return;
        }
        if (conn_tls_is_behind(conn)) break;
    }
    METRIC_ADD(conn->loop->stats.bytes_out, spent);
    if (spent < total || conn_tls_is_behind(conn)) output_keep(conn, reply, spent);
}

static bool conn_tls_seal(struct conn *conn, struct reply *plain, struct reply *sealed)
{
    struct conn_filter *t = conn->filter;

    if (!conn_tls_is_behind(conn)) {
        size_t n = seal_piece(t, plain, 0);

        if (n == 0) return false;
        METRIC_ADD(conn->loop->stats.bytes_out, n);
        reply_cut(plain, n);
    }
    struct slice output = tls_output(t->session);

    /* Copy the output, because a read during libuv's write may extend and move the session's
     * buffer. */
    reply_begin(sealed, 2, 0);
    reply_raw(sealed, output.at, output.bytes);
    tls_sent(t->session, output.bytes);
    return !sealed->failed;
}

static bool conn_tls_say(struct conn *conn, struct slice bytes)
{
    struct conn_filter *t = conn->filter;

    return t->is_established && conn->output == NULL &&
           tls_write(t->session, bytes.at, bytes.bytes) && tls_send(t->session, conn->fd) == 0 &&
           !conn_tls_is_behind(conn);
}

/* send_protocol_output() sends data that the TLS session itself has produced, such as handshake
 * messages and alerts. */
static void send_own_output(struct conn *conn)
{
    if (conn->closing == CONN_CLOSED || conn->output != NULL || !conn_tls_is_behind(conn)) return;
    int code = tls_send(conn->filter->session, conn->fd);

    if (code != 0) conn_close(conn, strerror(code));
    else if (conn_tls_is_behind(conn)) output_keep(conn, NULL, 0);
}

/* ---- reading --------------------------------------------------------------------------------- */

static ssize_t read_plaintext(struct conn_filter *t, char *at, size_t room)
{
    if (t->peeked == NULL) return tls_read(t->session, at, room);
    size_t n = reply_waiting(t->peeked) < room ? reply_waiting(t->peeked) : room;

    memcpy(at, t->peeked->at + t->peeked->start, n);
    reply_cut(t->peeked, n);
    if (reply_waiting(t->peeked) == 0) forget_peeked(t);
    ssize_t more = tls_read(t->session, at + n, room - n);

    return (ssize_t)n + (more > 0 ? more : 0);
}

/* deliver_plaintext() passes all decrypted input to the connection, even if the connection pauses
 * reading meanwhile. It cannot leave any for later, because the session only borrows the input
 * buffer. */
static void deliver_plaintext(struct conn *conn)
{
    struct conn_filter *t = conn->filter;
    ssize_t n = TLS_MORE;
    uv_buf_t room;

    if (conn->session.authenticated) leave_strangers(t);
    while (conn->closing == CONN_OPEN && !conn->http) {
        conn_room(conn, &room);
        n = read_plaintext(t, room.base, room.len);
        if (n <= 0) break;
        conn_received(conn, n, &room);
        if (!conn->queued) continue;
        /* All input is consumed. A zero-length read checks whether the session has ended. */
        n = tls_read(t->session, room.base, 0);
        break;
    }
    tls_feed(t->session, (struct slice){0});
    send_own_output(conn);
    if (conn->closing != CONN_OPEN) return;
    if (n == TLS_ENDED) conn_received(conn, UV_EOF, &room);
    else if (n == TLS_FAILED) conn_close(conn, tls_failure(t->session));
}

static void on_cipher_room(uv_handle_t *handle, size_t suggested, uv_buf_t *ret)
{
    const struct conn *conn = handle->data;

    (void)suggested;
    *ret = uv_buf_init(conn->loop->filter->input, READ_BYTES);
}

static void on_cipher_read(uv_stream_t *stream, ssize_t n, const uv_buf_t *buffer)
{
    struct conn *conn = stream->data;
    struct conn_filter *t = conn->filter;

    if (n <= 0) {
        conn_received(conn, n, buffer);
        return;
    }
    size_t known = t->peeked_bytes < (size_t)n ? t->peeked_bytes : (size_t)n;

    t->peeked_bytes -= (uint32_t)known;
    tls_feed(t->session, slice_of(buffer->base + known, (size_t)n - known));
    deliver_plaintext(conn);
    /* After a full buffer, libuv reads again immediately, so serve the queued commands first. */
    if (n == READ_BYTES && conn->queued) conn_serve_turn(conn->loop);
}

static struct slice conn_tls_peek(struct conn *conn)
{
    struct conn_filter *t = conn->filter;
    char input[PEEK_BYTES], text[4096];
    ssize_t n =
        t->is_established ? recv(conn->fd, input, sizeof input, MSG_DONTWAIT | MSG_PEEK) : 0;

    if (n > (ssize_t)t->peeked_bytes) {
        if (t->peeked == NULL && (t->peeked = mem_zalloc(MEM_BUFFER, sizeof *t->peeked)) == NULL)
            return (struct slice){0};
        tls_feed(t->session, slice_of(input + t->peeked_bytes, (size_t)n - t->peeked_bytes));
        t->peeked_bytes = (uint32_t)n;
        while ((n = tls_read(t->session, text, sizeof text)) > 0)
            reply_raw(t->peeked, text, (size_t)n);
        tls_feed(t->session, (struct slice){0});
    }
    if (t->peeked == NULL || t->peeked->at == NULL) return (struct slice){0};
    return slice_of(t->peeked->at + t->peeked->start, reply_waiting(t->peeked));
}

static bool conn_tls_consume(struct conn *conn, size_t bytes)
{
    struct conn_filter *t = conn->filter;
    char dropped[PEEK_BYTES];

    if (t->peeked == NULL) return true;
    if (t->peeked->failed) {
        forget_peeked(t);
        /* Input was lost, so the bytes that follow must not be parsed as commands. */
        conn->closing = CONN_FINISHING;
        return false;
    }
    if (bytes > 0) reply_cut(t->peeked, bytes);
    if (reply_waiting(t->peeked) > 0) return true;
    forget_peeked(t);
    /* Leave the bytes in the socket, so that the event loop notices the end of the session. */
    if (tls_read(t->session, dropped, 0) != TLS_MORE) return true;
    ssize_t n = recv(conn->fd, dropped, t->peeked_bytes, MSG_DONTWAIT);

    if (n > 0) t->peeked_bytes -= (uint32_t)n;
    return true;
}

/* ---- the handshake --------------------------------------------------------------------------- */

/* conn_tls_log_in() logs the client in under its certificate's common name, if that is enabled. If
 * the name matches no user, the connection is unchanged and may still send AUTH. */
static void conn_tls_log_in(struct conn *conn)
{
    char name[TLS_NAME_BYTES];

    if (certificates_log_in(conn->loop->server->certificates) &&
        tls_common_name(conn->filter->session, name))
        conn->loop->server->logins->as(conn, slice_of_text(name));
}

static void begin_serving_session(struct conn *conn)
{
    struct conn_filter *t = conn->filter;

    t->is_established = true;
    certificates_accepted(conn->loop->server->certificates, TLS_FOR_CLIENTS);
    if (t->last_words != NULL) {
        conn_tls_say(conn, slice_of_text(t->last_words));
        conn_close(conn, "it has no place");
        return;
    }
    METRIC_SET(conn->active_ms, conn->loop->now_ms);
    conn_tls_log_in(conn);
    conn_resume_reading(conn);
    deliver_plaintext(conn);
    /* Serve queued commands now, because the event loop would otherwise sleep first. */
    if (conn->queued) conn_serve_turn(conn->loop);
}

static bool open_session(struct conn_filter *t)
{
    struct loop *loop = t->conn->loop;

    t->session = certificates_session(loop->server->certificates, TLS_FOR_CLIENTS, TLS_ACCEPTS);
    if (t->session == NULL) return false;
    t->is_stranger = true;
    TAILQ_INSERT_HEAD(&loop->filter->strangers, t, in_strangers);
    loop->filter->n_strangers++;
    return true;
}

/* start_grace_period() protects the session for GRACE_MS once its ClientHello has been answered. An
 * incomplete ClientHello gets no protection, because it costs an attacker nothing. */
static void note_answer(struct conn_filter *t)
{
    struct loop *loop = t->conn->loop;

    if (t->answered_ms != 0 || !conn_tls_is_behind(t->conn)) return;
    t->answered_ms = uv_now(&loop->uv);
    TAILQ_REMOVE(&loop->filter->strangers, t, in_strangers);
    TAILQ_INSERT_TAIL(&loop->filter->strangers, t, in_strangers);
}

static void step_handshake(struct conn_filter *t)
{
    struct conn *conn = t->conn;
    char *input = conn->loop->filter->input;
    ssize_t n = recv(conn->fd, input, READ_BYTES, MSG_DONTWAIT);

    leave_queue(t);
    if (conn->closing != CONN_OPEN || (n == 0 && t->session == NULL)) {
        conn_close(conn, "before its handshake");
    } else if (n < 0 && (errno == EAGAIN || errno == EINTR)) {
        conn_resume_reading(conn);
    } else if (n <= 0) {
        refuse_session(conn, "the client has left in the handshake");
    } else if (t->session == NULL && !tls_is_opening(slice_of(input, (size_t)n))) {
        refuse_session(conn, "the client speaks no TLS, and this port nothing else");
    } else if (t->session == NULL && !open_session(t)) {
        conn_close(conn, "no memory for TLS");
    } else {
        tls_feed(t->session, slice_of(input, (size_t)n));
        enum tls_result result = tls_handshake(t->session);

        if (result == TLS_FAILED) refuse_session(conn, tls_failure(t->session));
        else note_answer(t);
        send_own_output(conn);
        if (result == TLS_DONE && conn->closing == CONN_OPEN) begin_serving_session(conn);
        else conn_resume_reading(conn);
    }
}

/* reserve_session_slot() closes the oldest unauthenticated session if the thread is at its limit.
 * It returns false if all such sessions are still in their grace period. */
static bool make_room_for_session(struct loop *loop)
{
    struct loop_filter *all = loop->filter;
    uint32_t n_loops = METRIC_READ(loop->server->n_loops);
    uint32_t share = CONN_TLS_STRANGERS_MAX / (n_loops > 0 ? n_loops : 1);
    struct conn_filter *oldest = TAILQ_FIRST(&all->strangers);

    if (all->n_strangers < share || all->n_strangers < STRANGERS_MIN) return true;
    if (oldest->is_established && oldest->conn->session.authenticated) leave_strangers(oldest);
    else if (uv_now(&loop->uv) - oldest->answered_ms < GRACE_MS) return false;
    else refuse_session(oldest->conn, "too many have not logged in, and it is the oldest");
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
    uint64_t now_ms = uv_now(&loop->uv), until_ms = loop->filter->rest_until_ms;

    uv_timer_start(&loop->filter->timer, on_handshakes_due,
                   until_ms > now_ms + least_ms ? until_ms - now_ms : least_ms, 0);
}

static void on_handshakes_due(uv_timer_t *timer)
{
    struct loop *loop = timer->data;
    struct loop_filter *all = loop->filter;

    loop_time(loop);
    while (all->spent_ns < SLICE_NS) {
        uint64_t began_ns = clock_monotonic_ns();
        bool may_begin = !TAILQ_EMPTY(&all->queues[false]) && make_room_for_session(loop);

        if (!may_begin && TAILQ_EMPTY(&all->queues[true])) break;
        all->begun_next = !may_begin || (!all->begun_next && !TAILQ_EMPTY(&all->queues[true]));
        step_handshake(choose_handshake(loop, &all->queues[all->begun_next]));
        all->spent_ns += clock_monotonic_ns() - began_ns;
    }
    if (all->spent_ns >= SLICE_NS) {
        uint64_t rest_ms = all->spent_ns / SLICE_NS;

        uv_update_time(&loop->uv);
        all->rest_until_ms = uv_now(&loop->uv) + (rest_ms < REST_MAX_MS ? rest_ms : REST_MAX_MS);
        all->spent_ns = 0;
    }
    if (!TAILQ_EMPTY(&all->queues[false]) || !TAILQ_EMPTY(&all->queues[true]))
        wait_for_handshakes(loop, 1);
}

/* try_plaintext() inspects the first bytes on a port where TLS is optional. It returns true if the
 * client sent plaintext, in which case the connection continues without the filter or has been
 * closed. */
static bool turn_plain(struct conn *conn)
{
    const char *last_words = conn->filter->last_words;
    char first[3];
    ssize_t n = recv(conn->fd, first, sizeof first, MSG_DONTWAIT | MSG_PEEK);

    conn->filter->may_be_plain = false;
    METRIC_SET(conn->active_ms, conn->loop->now_ms);
    if (n <= 0 || tls_is_opening(slice_of(first, (size_t)n)) ||
        conn_tls_may_come(conn->loop->server, conn->fd))
        return false;
    if (last_words != NULL) {
        (void)send(conn->fd, last_words, strlen(last_words), MSG_NOSIGNAL | MSG_DONTWAIT);
        conn_close(conn, "it has no place");
        return true;
    }
    conn_tls_free(conn);
    conn_resume_reading(conn);
    return true;
}

/* on_alloc_nothing() returns an empty buffer. libuv then reports that the socket is readable
 * without reading from it. */
static void on_no_room(uv_handle_t *handle, size_t suggested, uv_buf_t *ret)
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
        conn_close(conn, "before its handshake");
    } else if (!t->is_queued && !(t->may_be_plain && turn_plain(conn))) {
        t->is_queued = true;
        t->queued_ms = uv_now(&conn->loop->uv);
        TAILQ_INSERT_TAIL(&conn->loop->filter->queues[t->session != NULL], t, in_queue);
        wait_for_handshakes(conn->loop, 0);
    }
}

static int conn_tls_start_reading(struct conn *conn)
{
    uv_stream_t *stream = (uv_stream_t *)&conn->tcp;

    if (conn->filter->is_established) return uv_read_start(stream, on_cipher_room, on_cipher_read);
    return uv_read_start(stream, on_no_room, on_handshake_readable);
}

const struct conn_filter_ops conn_tls_filter = {
    .open = conn_tls_open,
    .refuse = conn_tls_refuse,
    .is_required = conn_tls_may_come,
    .stop_loop = conn_tls_stop,
    .start_reading = conn_tls_start_reading,
    .write = conn_tls_write,
    .has_output = conn_tls_is_behind,
    .encode = conn_tls_seal,
    .try_send = conn_tls_say,
    .end = conn_tls_end,
    .peek = conn_tls_peek,
    .consume = conn_tls_consume,
    .log_in = conn_tls_log_in,
    .sweep = conn_tls_sweep,
    .close = conn_tls_close,
    .free = conn_tls_free,
};
