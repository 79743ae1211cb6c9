/* This file buffers and sends the replies that a socket did not accept immediately (see
 * conn_output.h). */
#include "core/server/conn_output.h"

#include <inttypes.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_requests.h"

struct conn_output {
    struct conn *conn;
    uv_write_t request;
    struct reply sending, waiting;
    /* With TLS, the encrypted bytes that are being written. They were taken from the front of
     * `sending`. */
    struct reply encrypted;
    size_t write_bytes;    /* The size in bytes of the write in progress, or 0 if there is none. */
    uint64_t queued_bytes; /* The bytes that libuv and the kernel held at the last sweep. */
    size_t kernel_bytes;   /* The size of the full socket buffer, if a container pays for it. */
    uint64_t over_soft_ms; /* The time since which the soft limit is exceeded, or 0. */
};

static size_t unsent_bytes(const struct conn_output *output)
{
    return reply_waiting(&output->sending) + reply_waiting(&output->waiting);
}

static size_t reply_memory(const struct reply *reply)
{
    return reply->capacity + reply->blobs_capacity * sizeof *reply->blobs + reply->blob_bytes;
}

static size_t kernel_queue_bytes(const struct conn *conn)
{
    int bytes = 0;

    ioctl(conn->fd, SIOCOUTQ, &bytes);
    return (size_t)bytes;
}

size_t output_memory(const struct conn *conn)
{
    const struct conn_output *output = conn->output;

    if (output == NULL) return 0;
    const struct reply *sending = &output->sending;
    size_t bytes = reply_memory(sending) + reply_memory(&output->waiting) +
                   output->encrypted.capacity + output->kernel_bytes;

    if (sending->blob_start == sending->n_blobs) return bytes;
    /* Many clients may be reading the same large value, so they share the charge for the blob that
     * is being sent. One of its references is assumed to be the store's. */
    const struct reply_blob *first = &sending->blobs[sending->blob_start];
    uint32_t refs = LOAD_RELAXED(first->blob->refs);

    return bytes - first->n + first->blob->bytes / (refs > 1 ? refs - 1 : 1);
}

void output_sweep(struct conn *conn)
{
    const struct server_limits *limits = &conn->loop->server->limits;
    struct conn_output *output = conn->output;
    bool class = session_is_subscribed(&conn->session);
    uint64_t soft_max = LOAD_RELAXED(limits->output_soft_max[class]);
    uint64_t queued =
        uv_stream_get_write_queue_size((uv_stream_t *)&conn->tcp) + kernel_queue_bytes(conn);

    if (queued != output->queued_bytes) STORE_RELAXED(conn->read_ms, conn->loop->now_ms);
    output->queued_bytes = queued;
    if (soft_max == 0 || conn->output_bytes <= soft_max) output->over_soft_ms = 0;
    else if (output->over_soft_ms == 0) output->over_soft_ms = conn->loop->now_ms;
    if (output->over_soft_ms == 0 ||
        conn->loop->now_ms <= output->over_soft_ms + LOAD_RELAXED(limits->output_soft_ms[class]))
        return;
    METRIC_ADD(conn->loop->stats.output_overruns, 1);
    LOG_WARN("server",
             "output buffer soft limit exceeded: disconnecting client %" PRIu64
             ", which has had more than %" PRIu64 " unsent bytes for too long. Make the client "
             "read faster, or raise server.%s_buffer_soft_max",
             conn->session.id, soft_max, class ? "subscriber" : "output");
    conn_close(conn, "output buffer soft limit exceeded");
}

void output_discard(struct conn *conn)
{
    if (conn->output == NULL) return;
    reply_free(&conn->output->sending);
    reply_free(&conn->output->waiting);
    reply_free(&conn->output->encrypted);
}

void output_free(struct conn *conn)
{
    if (conn->output == NULL) return;
    output_discard(conn);
    mem_charge(MEM_SOCKET, -(int64_t)conn->output->kernel_bytes);
    mem_free(MEM_BUFFER, conn->output);
    conn->output = NULL;
}

static void send_output(struct conn *conn);

static void on_written(uv_write_t *request, int status)
{
    struct conn_output *output = request->data;
    struct conn *conn = output->conn;
    size_t n = output->write_bytes;

    output->write_bytes = 0;
    if (conn->closing == CONN_CLOSED) return; /* on_closed() in conn.c frees the output buffer. */
    if (status < 0) {
        conn_close(conn, uv_strerror(status));
        return;
    }
    STORE_RELAXED(conn->read_ms, conn->loop->now_ms);
    if (conn->filter == NULL) {
        METRIC_ADD(conn->loop->stats.bytes_out, n);
        reply_cut(&output->sending, n);
    }
    if (reply_waiting(&output->sending) == 0) {
        struct reply empty = output->sending;

        output->sending = output->waiting;
        output->waiting = empty;
        reply_begin(&output->waiting, conn->session.proto, 0);
    }
    if (reply_waiting(&output->sending) > 0 ||
        (conn->filter != NULL && filter_of(conn)->has_output(conn))) {
        STORE_RELAXED(conn->output_bytes, unsent_bytes(output));
        send_output(conn);
        conn_memory_update(conn);
        return;
    }
    output_free(conn);
    STORE_RELAXED(conn->output_bytes, 0);
    requests_unthrottle(conn);
    conn_memory_update(conn);
    if (conn->closing == CONN_FINISHING) conn_finish(conn);
}

static void send_output(struct conn *conn)
{
    struct conn_output *output = conn->output;
    struct iovec iovecs[OUTPUT_IOVECS_MAX];

    if (conn->filter != NULL &&
        !filter_of(conn)->encode(conn, &output->sending, &output->encrypted)) {
        conn_close(conn, "cannot encrypt the output");
        return;
    }
    size_t n = reply_iovecs(conn->filter != NULL ? &output->encrypted : &output->sending, 0, iovecs,
                            OUTPUT_IOVECS_MAX);

    for (size_t i = 0; i < n; i++) output->write_bytes += iovecs[i].iov_len;
    output->request.data = output;
    int rc = uv_write(&output->request, (uv_stream_t *)&conn->tcp, (uv_buf_t *)(void *)iovecs,
                      (unsigned)n, on_written);

    if (rc < 0) {
        output->write_bytes = 0;
        conn_close(conn, uv_strerror(rc));
    }
}

void output_keep(struct conn *conn, struct reply *reply, size_t written)
{
    struct loop *loop = conn->loop;
    struct conn_output *output = conn->output;

    if (output == NULL) {
        output = mem_zalloc(MEM_BUFFER, sizeof *output);
        if (output == NULL) {
            conn_close(conn, "out of memory for the output buffer");
            return;
        }
        output->conn = conn;
        STORE_RELAXED(conn->read_ms, loop->now_ms);
        if (loop->server->config->cgroup.counts_sockets)
            output->kernel_bytes = kernel_queue_bytes(conn);
        mem_charge(MEM_SOCKET, (int64_t)output->kernel_bytes);
        conn->output = output;
    }
    if (reply != NULL)
        reply_move_rest(output->write_bytes ? &output->waiting : &output->sending, reply, written);
    size_t bytes = unsent_bytes(output);

    STORE_RELAXED(conn->output_bytes, bytes);
    if (output->sending.failed || output->waiting.failed) {
        conn_memory_evict(conn);
    } else if (bytes > LOAD_RELAXED(loop->server->limits.output_buffer_max)) {
        METRIC_ADD(loop->stats.output_overruns, 1);
        LOG_WARN("server",
                 "output buffer limit exceeded: disconnecting client %" PRIu64
                 ", which reads too slowly. It has %zu bytes of unsent replies, and "
                 "server.output_buffer_max is %" PRIu64,
                 conn->session.id, bytes, LOAD_RELAXED(loop->server->limits.output_buffer_max));
        conn_close(conn, "output buffer limit exceeded");
    } else if (output->write_bytes == 0) {
        send_output(conn);
    }
}
