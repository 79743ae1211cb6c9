/* This file buffers and sends the replies that a socket did not accept immediately (see
 * conn_output.h). */
#include "core/server/conn_output.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/conn_filter.h"

struct conn_output {
    struct conn *conn;
    uv_write_t request;
    struct reply sending, waiting;
    /* With TLS, the encrypted bytes that are being written. They were taken from the front of
     * `sending`. */
    struct reply encrypted;
    size_t write_bytes; /* The size in bytes of the write in progress, or 0 if there is none. */
};

void output_free(struct conn *conn)
{
    if (conn->output == NULL) return;
    reply_free(&conn->output->sending);
    reply_free(&conn->output->waiting);
    reply_free(&conn->output->encrypted);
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
        send_output(conn);
        return;
    }
    output_free(conn);
    METRIC_SET(conn->output_bytes, 0);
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
        conn->output = output;
    }
    if (reply != NULL)
        reply_move_rest(output->write_bytes ? &output->waiting : &output->sending, reply, written);
    size_t bytes = reply_waiting(&output->sending) + reply_waiting(&output->waiting);

    METRIC_SET(conn->output_bytes, bytes);
    if (output->sending.failed || output->waiting.failed) {
        conn_close(conn, "out of memory for the output buffer");
    } else if (bytes > METRIC_READ(loop->server->limits.output_buffer_max)) {
        METRIC_ADD(loop->stats.output_overruns, 1);
        LOG_WARN("server",
                 "output buffer limit exceeded: disconnecting client %" PRIu64
                 ", which reads too slowly. It has %zu bytes of unsent replies, and "
                 "server.output_buffer_max is %" PRIu64,
                 conn->session.id, bytes, METRIC_READ(loop->server->limits.output_buffer_max));
        conn_close(conn, "output buffer limit exceeded");
    } else if (output->write_bytes == 0) {
        send_output(conn);
    }
}
