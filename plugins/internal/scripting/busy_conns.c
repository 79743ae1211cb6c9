/* This file reads from and replies to idle connections while a script blocks their I/O thread. */
#include "plugins/internal/scripting/busy_conns.h"

#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "core/server/client_ops.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_requests.h"
#include "core/server/conn_unauth.h"
#include "core/server/listen.h"
#include "core/server/login.h"

#define INPUT_BYTES 16384u
/* No further command is answered once the replies reach this size, so that an empty socket accepts
 * them in one send(). */
#define OUTPUT_BYTES 2048u
#define OPENS_MAX 128u /* The most new connections that one call opens. */

static bool is_idle_conn(const struct conn *conn)
{
    const struct session *s = &conn->session;

    return conn != conn->loop->reply_target && conn->closing == CONN_OPEN && !conn->http &&
           conn->pending == NULL && conn->output == NULL && conn->blocked == NULL &&
           !conn_has_requests(conn) && !s->close_after_reply && client_used_slots(conn) == 0 &&
           session_watched(s) == 0 && !s->reply_off && !s->reply_skip_next;
}

static bool is_permitted(const struct conn *conn, const struct call *call)
{
    if (call->command == NULL || conn->session.close_after_reply) return false;
    return (call->command->flags & COMMAND_NO_AUTH) ||
           (conn->session.authenticated && conn->loop->server->logins->permits(call));
}

/* answer_input() answers the commands at the front of `input` and returns the number of input bytes
 * consumed. */
static size_t answer_input(struct conn *conn, struct loom_slice input, struct reply *reply,
                           bool (*answer)(struct call *call))
{
    static const struct resp_limits limits = {.max_args = INPUT_BYTES,
                                              .max_inline_bytes = INPUT_BYTES,
                                              .max_bulk_bytes = INPUT_BYTES,
                                              .max_command_bytes = INPUT_BYTES,
                                              .big_bulk_bytes = 2 * INPUT_BYTES};
    struct resp_batch batch = {0};
    struct resp_pending *pending = NULL;
    struct resp_command command;
    struct loom_slice rest = input;
    size_t bytes = 0;

    while (reply_waiting(reply) < OUTPUT_BYTES &&
           resp_parse(&batch, &pending, &limits, &rest, &command) == RESP_COMMAND) {
        struct call call = {.command = command_resolve(command.argc, command.argv),
                            .executor = &conn->loop->executor,
                            .store = conn->loop->server->store,
                            .session = &conn->session,
                            .reply = reply,
                            .argc = command.argc,
                            .argv = command.argv};

        if (!is_permitted(conn, &call) || !answer(&call)) break;
        if (conn->unauth.listed) unauth_count_command(conn);
        bytes = input.len - rest.len;
    }
    resp_forget(&pending);
    resp_batch_free(&batch);
    return reply->failed == REPLY_NO_FAILURE ? bytes : 0;
}

static bool is_send_queue_empty(const struct conn *conn)
{
    int n_unsent = 0;

    return ioctl(conn->fd, SIOCOUTQNSD, &n_unsent) == 0 && n_unsent == 0;
}

/* serve_plain() and serve_filtered() return false if the connection is broken. */
static bool serve_plain(struct conn *conn, struct reply *reply, bool (*answer)(struct call *call))
{
    const int flags = MSG_DONTWAIT | MSG_NOSIGNAL;
    char input[INPUT_BYTES];
    ssize_t n = recv(conn->fd, input, sizeof input, flags | MSG_PEEK);

    if (n <= 0 || !is_send_queue_empty(conn)) return true;
    size_t bytes = answer_input(conn, slice_of(input, (size_t)n), reply, answer);

    return bytes == 0 || (recv(conn->fd, input, bytes, flags) == (ssize_t)bytes &&
                          send(conn->fd, reply->at, reply->bytes, flags) == (ssize_t)reply->bytes);
}

static bool serve_filtered(struct conn *conn, struct reply *reply,
                           bool (*answer)(struct call *call))
{
    struct loom_slice input = filter_of(conn)->peek(conn);

    if (conn->filter == NULL) return true; /* The client has chosen plaintext. */
    size_t bytes =
        input.len > 0 && is_send_queue_empty(conn) ? answer_input(conn, input, reply, answer) : 0;

    return filter_of(conn)->consume(conn, bytes) &&
           (bytes == 0 || filter_of(conn)->try_send(conn, slice_of(reply->at, reply->bytes)));
}

/* queued_input() returns the input that the loop has read from a connection but not served, or
 * NULL. */
static struct loom_slice *queued_input(const struct conn *conn)
{
    for (uint32_t i = 0; conn->queued && i < conn->loop->n_reads; i++) {
        struct loop_read *read = &conn->loop->reads[i];

        if (read->conn == conn && read->input.len > 0) return &read->input;
    }
    return NULL;
}

static bool serve_queued(struct conn *conn, struct reply *reply, bool (*answer)(struct call *call))
{
    struct loom_slice *input = queued_input(conn);
    size_t bytes = is_send_queue_empty(conn) ? answer_input(conn, *input, reply, answer) : 0;

    if (bytes == 0) return true;
    *input = slice_of(input->data + bytes, input->len - bytes);
    if (conn->filter != NULL)
        return filter_of(conn)->try_send(conn, slice_of(reply->at, reply->bytes));
    return send(conn->fd, reply->at, reply->bytes, MSG_DONTWAIT | MSG_NOSIGNAL) ==
           (ssize_t)reply->bytes;
}

static bool serve_one(struct conn *conn, struct reply *reply, bool (*answer)(struct call *call))
{
    if (queued_input(conn) != NULL) return serve_queued(conn, reply, answer);
    return (conn->filter != NULL ? serve_filtered : serve_plain)(conn, reply, answer);
}

void busy_conns_serve(struct loop *loop, bool (*answer)(struct call *call))
{
    struct reply reply = {0};

    for (uint32_t n = 0; n < OPENS_MAX && listen_open_accepted(loop); n++) continue;
    for (struct conn *conn = LIST_FIRST(&loop->conns); conn != NULL; conn = LIST_NEXT(conn, link)) {
        if (!is_idle_conn(conn)) continue;
        reply_begin(&reply, conn->session.proto, 0);
        if (!serve_one(conn, &reply, answer))
            /* The event loop detects the shutdown later and closes the connection. */
            shutdown(conn->fd, SHUT_RDWR);
    }
    reply_free(&reply);
}
