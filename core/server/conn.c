/* This file implements reading, serving and closing client connections (see conn.h).
 *
 * In each event-loop iteration, the loop first reads from every readable connection. It then
 * prefetches their keys together and serves the connections one by one. A connection's input is
 * parsed into a batch of commands. The batch is executed into the thread's reply buffer, which is
 * sent with one write. Bytes that the socket does not accept move to the connection's own output
 * buffer (conn_output.h). */
#include "core/server/conn.h"

#include <errno.h>
#include <inttypes.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "core/base/buffer_poison.h"
#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/stats.h"
#include "core/command/transaction.h"
#include "core/server/client_ops.h"
#include "core/server/conn_blocked.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_output.h"
#include "core/server/conn_protocol.h"
#include "core/server/conn_suspend.h"
#include "core/server/conn_unauth.h"
#include "core/server/login.h"
#include "core/server/module.h"
#include "core/store/prefetch.h"

/* The maximum number of direct writes per flush. The rest goes to the output buffer. */
#define WRITE_ROUNDS 16
#define READ_ROUNDS 32 /* The maximum number of reads per connection and event-loop iteration. */
#define SHORT_READ_BYTES 4096
#define UNSENT_BYTES_MAX (32 << 10)

/* ---- opening and closing --------------------------------------------------------------------- */

static void unlink_conn(struct conn *conn)
{
    struct loop *loop = conn->loop;

    /* The transaction is freed before conns_lock is taken. Dropping its WATCHes locks partitions,
     * and CLIENT LIST inside EXEC takes the two locks in the opposite order. */
    transaction_free(&conn->session);
    requests_drop(conn);
    CLIENT_NOTIFY(conn, ended, conn, false);
    MODULES_NOTIFY(client_closed, loop->server, conn->session.id);
    login_end(conn);
    pthread_mutex_lock(&loop->conns_lock);
    if (loop->idle_cursor == conn) loop->idle_cursor = LIST_NEXT(conn, link);
    LIST_REMOVE(conn, link);
    session_close(&conn->session);
    pthread_mutex_unlock(&loop->conns_lock);
    /* The connection is unlinked, so no other thread can attach data to it any more. */
    CLIENT_NOTIFY(conn, ended, conn, true);
}

static void on_closed(uv_handle_t *handle)
{
    struct conn *conn = handle->data;
    struct loop *loop = conn->loop;

    output_free(conn);
    if (loop->reply_target == conn) loop->reply_target = NULL;
    if (conn->filter != NULL) filter_of(conn)->free(conn);
    if (conn->protocol != NULL) loop->server->protocols->free(conn);
    mem_free(MEM_CONN, conn->relayed_peer);
    mem_free(MEM_CONN, conn);
    loop_count_client(loop, -1);
}

static void start_reading(struct conn *conn);

void conn_close(struct conn *conn, const char *reason)
{
    if (conn->closing == CONN_CLOSED) return;
    LOG_DEBUG("server", "client connection closed: id %" PRIu64 ": %s", conn->session.id, reason);
    conn->closing = CONN_CLOSED;
    if (conn->filter != NULL) filter_of(conn)->close(conn);
    unauth_remove(conn);
    unlink_conn(conn);
    METRIC_ADD(conn->loop->stats.query_buffer_bytes, 0 - (uint64_t)conn->pending_bytes);
    conn->pending_bytes = 0;
    resp_forget(&conn->pending);
    /* Other clients may need this memory before the end of the event-loop iteration. */
    output_discard(conn);
    conn_memory_release(conn);
    uv_close((uv_handle_t *)&conn->tcp, on_closed);
}

/* is_delivered() returns true if the peer has acknowledged every byte that was written. */
static bool is_delivered(const struct conn *conn)
{
    int n = 0;

    /* Most clients read only after they have sent all of a request, which a reset would prevent. */
    return !conn->is_cut_off && (ioctl(conn->fd, SIOCOUTQ, &n) != 0 || n == 0);
}

static void end_sending(struct conn *conn)
{
    if (conn->filter != NULL) filter_of(conn)->end(conn);
    shutdown(conn->fd, SHUT_WR);
}

/* linger() sends a FIN to the peer, and then reads and discards any further input. */
static void linger(struct conn *conn)
{
    conn->closing = CONN_LINGERING;
    STORE_RELAXED(conn->active_ms, conn->loop->now_ms);
    end_sending(conn);
    start_reading(conn);
}

/* cork() makes the kernel hold the last reply, and send it together with the FIN. */
static void cork(const struct conn *conn)
{
    setsockopt(conn->fd, IPPROTO_TCP, TCP_CORK, &(int){1}, sizeof(int));
}

bool conn_has_unread_input(const struct conn *conn)
{
    int n = 0;

    return ioctl(conn->fd, SIOCINQ, &n) != 0 || n > 0;
}

void conn_finish(struct conn *conn)
{
    if (conn->closing >= CONN_LINGERING) return;
    if (conn->draining) cork(conn);
    /* A blocked client's reply may never come, so do not wait for it. */
    if (blocked_is_parked(conn) || conn_memory_holds_blocking_command(conn)) requests_drop(conn);
    if (conn->output != NULL || conn_has_requests(conn)) conn->closing = CONN_FINISHING;
    else if (!conn->ended && !is_delivered(conn)) linger(conn);
    else {
        /* If the peer is still sending, close() causes a TCP reset, which the peer might see
         * instead of the end of the stream. The FIN is therefore sent first. */
        end_sending(conn);
        conn_close(conn, "finished");
    }
}

void conn_close_after_next_reply(struct conn *conn)
{
    if (conn->closing == CONN_OPEN) conn->draining = true;
}

/* can_finish_draining() returns true if a draining connection can close: it has no unread input,
 * pending request, incomplete command or open transaction. */
static bool can_finish_draining(const struct conn *conn)
{
    return conn->draining && conn->closing == CONN_OPEN && !conn->queued &&
           !conn_has_requests(conn) && conn_input_bytes(conn) == 0 &&
           conn->session.transaction == NULL && !conn_has_unread_input(conn);
}

void conn_sweep(struct conn *conn, uint64_t quiet_ms)
{
    if (conn->closing == CONN_LINGERING && is_delivered(conn)) conn_close(conn, "finished");
    else if ((conn->http || conn->closing == CONN_LINGERING) && quiet_ms > CONN_LINGER_MS)
        conn_close(conn, "the peer did not close in time");
    else if (conn->filter != NULL) filter_of(conn)->sweep(conn, quiet_ms);
    if (conn->closing != CONN_CLOSED && conn->output != NULL) output_sweep(conn);
    if (conn->closing != CONN_CLOSED) conn_memory_sweep(conn, quiet_ms);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* try_send() is uv_try_write(), but takes the shortest path for a reply in one piece. Unlike
 * write(), sendto() bypasses the kernel's file layer. Its wrapper in the C library is a
 * cancellation point, which costs two atomic operations. */
static ssize_t try_send(struct conn *conn, struct iovec *iovecs, size_t n)
{
    if (n != 1)
        return uv_try_write((uv_stream_t *)&conn->tcp, (uv_buf_t *)(void *)iovecs, (unsigned)n);
    long rc =
        syscall(SYS_sendto, conn->fd, iovecs->iov_base, iovecs->iov_len, MSG_NOSIGNAL, NULL, 0);

    if (rc >= 0) return rc;
    return errno == EINTR || errno == ENOBUFS ? UV_EAGAIN : uv_translate_sys_error(errno);
}

static void flush(struct conn *conn)
{
    struct reply *reply = &conn->loop->reply;

    if (__builtin_expect(conn->protocol != NULL, 0)) conn->loop->server->protocols->render(conn);
    size_t written = 0, total = reply_waiting(reply);

    if (reply->failed) {
        if (LOAD_RELAXED(conn->evicted_kib) != 0 || reply->failed == REPLY_NOMEM)
            conn_memory_evict(conn);
        if (conn->closing == CONN_CLOSED) return;
        METRIC_ADD(conn->loop->stats.output_overruns, 1);
        LOG_WARN("server",
                 "client disconnected: id %" PRIu64
                 ": cannot buffer a reply. It exceeded server.output_buffer_max",
                 conn->session.id);
        conn_close(conn, "reply exceeded the output buffer limit");
        return;
    }
    if (total == 0 || conn->closing == CONN_CLOSED) return;
    METRIC_ADD(conn->replied_bytes, total);
    if (__builtin_expect(conn->filter != NULL, 0)) {
        filter_of(conn)->write(conn, reply);
        return;
    }
    for (int i = 0; conn->output == NULL && written < total && i < WRITE_ROUNDS; i++) {
        struct iovec iovecs[OUTPUT_IOVECS_MAX];
        size_t n = reply_iovecs(reply, written, iovecs, OUTPUT_IOVECS_MAX);
        ssize_t rc = try_send(conn, iovecs, n);

        if (rc == UV_EAGAIN) break;
        if (rc < 0) {
            conn_close(conn, uv_strerror((int)rc));
            return;
        }
        written += (size_t)rc;
    }
    METRIC_ADD(conn->loop->stats.bytes_out, written);
    if (written < total) output_keep(conn, reply, written);
}

/* has_memory() returns false in the usual case that the client needs no accounting. */
static inline bool has_memory(const struct conn *conn)
{
    return ((uintptr_t)conn->session.transaction | (uintptr_t)conn->output | conn->memory_kib |
            conn->session.waiting | conn->closing) != 0;
}

/* settle_memory() updates the client's charge after a reply, and starts or ends backpressure. It
 * releases the reply now instead of at the next command, because the reply can be large. */
static __attribute__((noinline)) void settle_memory(struct conn *conn)
{
    reply_begin(&conn->loop->reply, conn->session.proto, CONN_REPLY_STEP_BYTES);
    conn_memory_update(conn);
    if (conn->closing == CONN_CLOSED) return;
    if (conn->output == NULL) requests_unthrottle(conn);
    else if (conn->closing == CONN_OPEN && conn_memory_is_backlogged(conn, 0))
        requests_throttle(conn);
}

bool conn_begin_reply(struct conn *conn)
{
    const size_t limit = conn->loop->reply_step_bytes; /* conn_memory_extend() raises it. */

    conn->loop->reply_target = conn;
    conn->loop->refused_reply_bytes = 0;
    reply_begin(&conn->loop->reply, conn->session.proto, limit);
    if (__builtin_expect(client_used_slots(conn) == 0, 1)) return true;
    CLIENT_NOTIFY(conn, before_reply, conn);
    /* Send the push messages separately, because the replies may be delayed. */
    if (conn->closing != CONN_CLOSED) flush(conn);
    if (has_memory(conn)) settle_memory(conn);
    reply_begin(&conn->loop->reply, conn->session.proto, limit);
    return conn->closing != CONN_CLOSED;
}

void conn_send_reply(struct conn *conn, bool close)
{
    if (!close && can_finish_draining(conn)) {
        close = true;
        cork(conn);
    }
    flush(conn);
    conn->loop->reply_target = NULL;
    if (conn->closing == CONN_FINISHING || (close && conn->closing == CONN_OPEN)) conn_finish(conn);
    if (__builtin_expect(has_memory(conn), 0)) settle_memory(conn);
}

/* ---- HTTP on the client port ----------------------------------------------------------------- */

/* answer_http() responds to an HTTP request based on its request line alone, and ends the
 * connection. The rest of the request is read and discarded until the peer closes or conn_sweep()
 * gives up. Closing immediately would reset the connection, and the client could lose the
 * response. */
static void answer_http(struct conn *conn, struct loom_slice line)
{
    static const char not_found[] =
        "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    const struct http_service *http = service_find(SERVICE_HTTP);

    if (http != NULL) http->respond(conn, line);
    else reply_raw(&conn->loop->reply, not_found, sizeof not_found - 1);
    conn->http = true;
    flush(conn);
    if (conn->closing == CONN_OPEN && conn->output == NULL) end_sending(conn);
}

/* ---- reading --------------------------------------------------------------------------------- */

static void limits_of(const struct conn *conn, struct resp_limits *ret)
{
    const struct server_limits *limits = &conn->loop->server->limits;

    if (!conn->session.authenticated) {
        *ret = (struct resp_limits)RESP_LIMITS_UNAUTHENTICATED;
        return;
    }
    *ret = (struct resp_limits)RESP_LIMITS;
    ret->max_args = LOAD_RELAXED(limits->args_max);
    ret->max_inline_bytes = (uint32_t)LOAD_RELAXED(limits->inline_max);
    ret->max_bulk_bytes = LOAD_RELAXED(limits->bulk_max);
    ret->max_command_bytes = LOAD_RELAXED(limits->query_buffer_max);
}

typeof(execute_batch) *conn_execute_batch = execute_batch;

static inline void run_batch(struct conn *conn, const struct execute_item *items, size_t n)
{
    struct loop *loop = conn->loop;

    METRIC_ADD(loop->stats.commands, n);
    METRIC_ADD(conn->session.n_commands, n);
    conn->input_waited_ms = 0; /* The next request has its own time limit. */
    conn_execute_batch(&loop->executor, &conn->session, &loop->reply, items, n, loop->now_ms);
    resp_release(&loop->batch);
    if (conn->unauth.listed) unauth_count_command(conn);
}

void conn_execute(struct conn *conn, const struct execute_item *items, size_t n)
{
    run_batch(conn, items, n);
}

/* parse_and_execute() parses and executes all commands in the input. It returns the parser's last
 * result. */
static enum resp_result parse_and_execute(struct conn *conn, struct loom_slice *input,
                                          struct loom_slice *ret_http)
{
    struct execute_item items[EXECUTE_BATCH];
    struct loop *loop = conn->loop;
    struct resp_limits limits;
    struct resp_command command;
    size_t n = 0;

    for (;;) {
        limits_of(conn, &limits);
        enum resp_result result =
            resp_parse(&loop->batch, &conn->pending, &limits, input, &command);

        if (result == RESP_COMMAND) {
            items[n++] = (struct execute_item){command.argc, command.argv, command.blobs};
            /* Before AUTH, commands run one at a time, because a successful AUTH changes the
             * parser's limits for the next command. */
            if (n < EXECUTE_BATCH && conn->session.authenticated) continue;
        }
        if (n > 0) run_batch(conn, items, n);
        n = 0;
        if (result != RESP_COMMAND || conn->session.close_after_reply || loop->reply.failed) {
            if (result == RESP_HTTP) *ret_http = command.argv[0];
            return result;
        }
    }
}

/* reply_fatal_error() sends an error and then closes the connection. The error is queued after the
 * replies of any pending requests. */
static void reply_fatal_error(struct conn *conn, const char *error)
{
    stats_count_error(&conn->loop->executor, NULL, slice_of_text(error));
    if (conn_has_requests(conn)) {
        requests_queue_fatal_error(conn, error);
        return;
    }
    reply_error(&conn->loop->reply, "%s", error);
    conn->session.close_after_reply = true;
}

static void serve(struct conn *conn, struct loom_slice input)
{
    struct loop *loop = conn->loop;
    struct loom_slice http = {0};
    enum resp_result result = RESP_MORE;
    bool had_requests = conn_has_requests(conn), close = false;
    char text[256];

    if (!conn_begin_reply(conn)) return;
    STORE_RELAXED(conn->active_ms, loop->now_ms);
    if (!had_requests) CLIENT_NOTIFY(conn, before_commands, conn);
    if (__builtin_expect(conn->protocol == NULL, 1))
        result = parse_and_execute(conn, &input, &http);
    else close = !loop->server->protocols->serve(conn, input);
    switch (result) {
    case RESP_HTTP: answer_http(conn, http); return;
    case RESP_ERROR:
        METRIC_ADD(loop->stats.protocol_errors, 1);
        snprintf(text, sizeof text, "ERR %s", loop->batch.error);
        reply_fatal_error(conn, text);
        close = true;
        break;
    case RESP_NOMEM:
        reply_fatal_error(conn, "OOM out of memory while reading the command. Send a smaller one, "
                                "lower maxmemory, or enlarge the container or "
                                "server.process_memory_max");
        close = conn->is_cut_off = true;
        break;
    default: break;
    }
    close = close || conn->session.close_after_reply;
    requests_served(conn);
    if (conn_has_requests(conn)) requests_after_serve(conn, had_requests);
    if (conn->closing == CONN_OPEN) conn_send_reply(conn, close);
    if (conn->requests != NULL && requests_suspend_input(conn)) conn_pause_reading(conn);
}

static __attribute__((noinline)) void count_input(struct conn *conn)
{
    size_t held = conn_input_bytes(conn);

    if (held == 0 && conn->pending_bytes == 0) return;
    METRIC_ADD(conn->loop->stats.query_buffer_bytes, (uint64_t)held - conn->pending_bytes);
    STORE_RELAXED(conn->pending_bytes, held);
    conn_memory_update(conn);
    if (requests_suspend_input(conn)) conn_pause_reading(conn);
}

static void serve_counted(struct conn *conn, struct loom_slice input)
{
    bool was_refusable = mem_set_refusable(true);

    serve(conn, input);
    mem_set_refusable(was_refusable);
    /* The input is in the loop's read buffer, and must not be used after this point. */
    buffer_poison((char *)(uintptr_t)input.data, input.len);
    if (conn->closing == CONN_CLOSED) return;
    if (((uintptr_t)conn->pending | (uintptr_t)conn->protocol | conn->pending_bytes) != 0)
        count_input(conn);
    if (conn->unauth.listed) unauth_check_limits(conn, input.len);
}

/* prefetch_keys() guesses the key of each queued read and prefetches all of these keys together.
 * With one command per connection, their cache misses would otherwise occur one after another. */
static void prefetch_keys(const struct loop *loop)
{
    struct prefetch wanted[LOOP_READS_MAX];
    size_t n = 0;

    for (const struct loop_read *read = loop->reads; read < loop->reads + loop->n_reads; read++) {
        struct store_key key;
        struct loom_slice name;

        if (!resp_peek_key(read->input, &name) || name.len > STORE_KEY_MAX) continue;
        store_key_make(loop->server->store, name, read->conn->session.db, &key);
        prefetch_init(&wanted[n++], &key, ACCESS_HIT);
    }
    if (n > 1) prefetch_lookups(wanted, n);
}

void conn_serve_reads(struct loop *loop)
{
    if (loop->n_reads > 1) prefetch_keys(loop);
    for (uint32_t i = 0; i < loop->n_reads; i++) {
        struct conn *conn = loop->reads[i].conn;

        conn->queued = false;
        if (conn->closing == CONN_OPEN) serve_counted(conn, loop->reads[i].input);
    }
    loop->n_reads = 0;
    loop->read_used = 0;
    if (loop->queue != NULL) requests_process(loop);
}

void conn_on_iteration_end(uv_check_t *check)
{
    struct loop *loop = check->data;

    conn_serve_reads(loop);
    if (!LIST_EMPTY(&loop->suspended[SUSPEND_INPUT])) throttle_resume_paused(loop);
    loop->defers_reads = false;
}

void conn_read_buffer(struct conn *conn, uv_buf_t *ret)
{
    struct loop *loop = conn->loop;

    if (conn->pending != NULL && resp_read_buffer(conn->pending, &ret->base, &ret->len)) return;
    ret->base = loop->read_buffer + loop->read_used;
    /* The beginning of a large value must be copied, but the rest is read into its blob. The
     * beginnings of many large requests must also not fill the memory for which they will wait. */
    bool is_short = (conn->sends_large && conn->pending == NULL) ||
                    LOAD_RELAXED(loop->server->memory_queue.first) != NULL;

    ret->len = is_short || !mem_is_available(MEM_LARGE_BYTES) ? SHORT_READ_BYTES : LOOP_READ_BYTES;
}

/* conn_received() queues a small read until the end of the event-loop iteration, when all such
 * reads are served together. It serves the input immediately if it continues an incomplete command,
 * or if it fills the buffer (more may follow). A connection is therefore queued at most once, and
 * its bytes stay in order. A call would add 1 % to the instructions of a single GET. */
__attribute__((always_inline)) inline void conn_received(struct conn *conn, ssize_t n,
                                                         const uv_buf_t *buffer)
{
    struct loop *loop = conn->loop;

    if (n == 0 || conn->closing == CONN_CLOSED) return;
    if (n < 0) {
        if (n == UV_ENOBUFS) return; /* The read is deferred to the next iteration. */
        conn_serve_reads(loop);      /* The client may have sent a last command before closing. */
        if (n == UV_EOF && conn->closing != CONN_CLOSED &&
            (conn_has_requests(conn) || conn->output != NULL)) {
            conn_pause_reading(conn); /* Replies are still outstanding, so close gracefully. */
            conn->ended = true;
            conn_finish(conn);
        } else {
            conn_close(conn, n == UV_EOF ? "the client closed it" : uv_strerror((int)n));
        }
        return;
    }
    METRIC_ADD(loop->stats.bytes_in, (uint64_t)n);
    METRIC_ADD(conn->received_bytes, (uint64_t)n);
    if (conn->http || conn->closing != CONN_OPEN) return; /* Discard the input. */
    loop_time(loop);
    if (buffer->base != loop->read_buffer + loop->read_used) {
        conn->sends_large = true;
        resp_filled(conn->pending, (size_t)n);
        serve_counted(conn, slice_of(NULL, 0));
        return;
    }
    if (conn->pending != NULL || (size_t)n == buffer->len) {
        conn->sends_large &= (size_t)n != buffer->len;
        serve_counted(conn, slice_of(buffer->base, (size_t)n));
        return;
    }
    loop->reads[loop->n_reads++] =
        (struct loop_read){.conn = conn, .input = slice_of(buffer->base, (size_t)n)};
    conn->queued = true;
    loop->read_used += ((uint32_t)n + 63) & ~63u;
    if (loop->n_reads == LOOP_READS_MAX || LOOP_BUFFER_BYTES - loop->read_used < LOOP_READ_BYTES)
        conn_serve_reads(loop);
}

/* on_alloc() gives libuv no buffer, so libuv reports a readable socket and does not read it. */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *ret)
{
    (void)handle, (void)suggested;
    *ret = (uv_buf_t){0};
}

/* on_readable() uses recvfrom() instead of libuv's read(), for the reasons given at try_send().
 * With 1,024 ready sockets, libuv polls again in the same iteration, so a connection may still be
 * queued. It is not read then, because a full buffer would be served before its queued input. */
static void on_readable(uv_stream_t *stream, ssize_t status, const uv_buf_t *empty)
{
    struct conn *conn = stream->data;
    uv_buf_t buffer;

    (void)status, (void)empty;
    if (conn_memory_holds_read(conn)) {
        conn_pause_reading(conn);
        return;
    }
    for (int i = 1; !conn->queued && !conn->loop->defers_reads; i++) {
        conn_read_buffer(conn, &buffer);
        long n = syscall(SYS_recvfrom, conn->fd, buffer.base, buffer.len, 0, NULL, NULL);

        if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
        conn_received(conn, n > 0 ? n : n == 0 ? UV_EOF : uv_translate_sys_error(errno), &buffer);
        if (n != (long)buffer.len || i == READ_ROUNDS || stream->read_cb == NULL) return;
        if (conn->sends_large && conn->pending == NULL) return; /* The value filled its blob. */
    }
}

void conn_pause_reading(struct conn *conn) { uv_read_stop((uv_stream_t *)&conn->tcp); }

/* start_reading() starts or resumes reading from the socket. */
static void start_reading(struct conn *conn)
{
    int rc = conn->filter != NULL ? filter_of(conn)->start_reading(conn)
                                  : uv_read_start((uv_stream_t *)&conn->tcp, on_alloc, on_readable);

    if (rc != 0 && rc != UV_EALREADY) conn_close(conn, "cannot start reading from the socket");
}

void conn_resume_reading(struct conn *conn)
{
    if (conn->closing == CONN_OPEN) start_reading(conn);
}

static void set_socket_options(const struct server *server, int fd)
{
    int seconds = (int)((LOAD_RELAXED(server->limits.tcp_keepalive_ms) + 999) / 1000);
    int third = seconds / 3 > 0 ? seconds / 3 : 1, on = 1, probes = 3;

    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    /* The kernel charges a container for socket buffers. A client that never reads would pin
     * several megabytes there. */
    if (server->config->cgroup.memory_bytes != 0)
        setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){UNSENT_BYTES_MAX}, sizeof(int));
    if (seconds == 0) return;
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &seconds, sizeof seconds);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &third, sizeof third);
    setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
}

struct conn *conn_open(struct loop *loop, int fd)
{
    struct server *server = loop->server;
    struct conn *conn = mem_zalloc(MEM_CONN, sizeof *conn);

    if (conn == NULL || uv_tcp_init(&loop->uv, &conn->tcp) != 0) {
        close(fd);
        mem_free(MEM_CONN, conn);
        loop_count_client(loop, -1);
        return NULL;
    }
    set_socket_options(server, fd);
    conn->loop = loop;
    conn->tcp.data = conn;
    conn->fd = fd;
    session_init(&conn->session, __atomic_add_fetch(&server->next_client_id, 1, __ATOMIC_RELAXED));
    login_begin(conn);
    conn->created_ms = conn->active_ms = loop->now_ms;
    conn->draining = LOAD_RELAXED(server->stopping);
    pthread_mutex_lock(&loop->conns_lock);
    LIST_INSERT_HEAD(&loop->conns, conn, link);
    pthread_mutex_unlock(&loop->conns_lock);
    unauth_add(conn);
    if (uv_tcp_open(&conn->tcp, fd) != 0) {
        conn_close(conn, "cannot add the socket to the event loop");
        close(fd);
        return NULL;
    }
    if (server->protocols != NULL && !server->protocols->open(conn))
        conn_close(conn, "out of memory");
    else if (server->filter == NULL || server->filter->open(conn)) start_reading(conn);
    else conn_close(conn, "the TLS filter refused it (closed port, or out of memory)");
    return conn->closing != CONN_CLOSED ? conn : NULL;
}
