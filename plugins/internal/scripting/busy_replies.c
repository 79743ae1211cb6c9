/* This file answers other clients while a unit has exceeded server.script_busy_after. */
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "core/command/transaction.h"
#include "core/server/client_ops.h"
#include "core/server/conn.h"
#include "core/server/conn_filter.h"
#include "core/server/conn_requests.h"
#include "core/server/conn_unauth.h"
#include "core/server/listen.h"
#include "core/server/login.h"
#include "plugins/internal/acl/renames.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/scripting/scripting.h"

/* ---- reading from idle connections ----------------------------------------------------------- */

/* This section lets an I/O thread answer clients while a busy script blocks its event loop
 * (core/base/stall.h).
 *
 * New connections are opened, and input that the loop has already read is answered first.
 * Only connections that have no pending replies and watch no keys are served, by reading their
 * sockets directly instead of through libuv. Each complete command at the front of the socket is
 * passed to answer(), and is consumed if answer() has replied. A command that answer() declines
 * stays in the socket with all later input, and is served after the script has finished.
 *
 * Cost: one system call for each connection of the thread. */

#define INPUT_BYTES 16384u
/* No further command is answered once the replies reach this size, so that an empty socket accepts
 * them in one send(). */
#define OUTPUT_BYTES 2048u
#define OPENS_MAX 128u /* The most new connections that one call opens. */

static bool is_idle_conn(const struct conn *conn)
{
    const struct session *s = &conn->session;

    return conn != conn->loop->reply_target && conn->closing == CONN_OPEN && !conn->http &&
           conn->protocol == NULL && conn->pending == NULL && conn->output == NULL &&
           conn->blocked == NULL && !conn_has_requests(conn) && !s->close_after_reply &&
           client_used_slots(conn) == 0 && session_watched(s) == 0 && !s->reply_off &&
           !s->reply_skip_next;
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
        renames_translate(command.argc, command.argv, &batch.scratch);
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

/* busy_conns_serve() serves all eligible connections of the loop. The call that answer() receives
 * has a command, arguments, a session and a reply, but no locked partitions. */
static void busy_conns_serve(struct loop *loop, bool (*answer)(struct call *call))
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

/* ---- replies --------------------------------------------------------------------------------- */

/* busy_error_for() returns the error for a command, or NULL if no slow unit is in its way. */
static const char *busy_error_for(const struct call *call)
{
    uint32_t first;

    if (command_keys(call->command, call->argc, call->argv, &first, 1) < 1)
        return unit_busy_error(NULL);
    uint16_t slot = store_slot(call->store, call->argv[first], call->session->db);

    return unit_busy_error(store_partition_of_slot(call->store, slot));
}

/* refuse_if_busy() replies -BUSY to a command that needs data, and returns true if it did. If a
 * command in MULTI gets that reply, the whole transaction is aborted. */
static bool refuse_if_busy(struct call *call)
{
    const struct command *def = call->command;
    bool needs_data =
        (def->flags & (COMMAND_READ | COMMAND_WRITE)) && !(def->flags & COMMAND_LOADING);
    const char *error = needs_data || strcmp(def->name, "ping") == 0 ? busy_error_for(call) : NULL;

    if (error == NULL) return false;
    reply_error(call->reply, "%s", error);
    transaction_mark_aborted(call->session);
    return true;
}

/* refuse_exec() discards a transaction at its EXEC, and returns true if it did. It leaves one with
 * watched keys alone, because removing watches would lock partitions. */
static bool refuse_exec(struct call *call, const char *error)
{
    struct session *s = call->session;

    if (!call_ends_multi(call) || session_watched(s) > 0) return false;
    reply_error(call->reply, "EXECABORT Transaction discarded because of: %s", error);
    transaction_free(s);
    return true;
}

/* is_greeting() returns true for the commands with which a client begins a connection. In a
 * cluster, HELLO must wait, because it locks the Raft groups to find the node's role. */
static bool is_greeting(const struct call *call)
{
    const char *name = call->command->name;

    if (strcmp(name, "hello") == 0) return server_of(call)->cluster == NULL;
    return strcmp(name, "auth") == 0 || strcmp(name, "client|setinfo") == 0 ||
           strcmp(name, "client|setname") == 0;
}

/* answer_while_busy() is for a thread that is kept from its event loop. It replies to one command
 * and returns true, or returns false to leave it for later. Commands that change the connection's
 * state, such as SELECT and WATCH, must wait, because the commands that follow depend on them. */
static bool answer_while_busy(struct call *call)
{
    const struct command *def = call->command;
    const char *error = unit_busy_error(NULL);

    if (error == NULL) return false;
    if (refuse_exec(call, error)) return true;
    if (strcmp(def->name, "function|stats") == 0) {
        if (session_in_multi(call->session)) return false;
        function_stats_local(call);
    } else if (strcmp(def->name, "loom.doctor") == 0) {
        if (session_in_multi(call->session)) return false;
        /* The checks cannot run here, and the error is the diagnosis. */
        reply_error(call->reply, "%s", error);
    } else if ((def->first_key == 0 && def->run == busy_kill) || strcmp(def->name, "multi") == 0 ||
               is_greeting(call)) {
        if (session_in_multi(call->session)) return false;
        def->run(call);
    } else {
        return refuse_if_busy(call);
    }
    return true;
}

void scripting_on_busy(struct loop *loop)
{
    script_announce(loop->server);
    if (unit_busy_error(NULL) == NULL) return;
    server_enable_filter(loop->server, &busy_filter, true);
    busy_conns_serve(loop, answer_while_busy);
}

static bool scripting_on_command(struct call *call, bool is_retry)
{
    (void)is_retry;
    if (!filter_is_enabled(call, &busy_filter)) return true;
    const char *error = unit_busy_error(NULL);

    if (error == NULL) server_enable_filter(server_of(call), &busy_filter, false);
    if (error == NULL || call->session->waiting != SESSION_CLEAR) return true;
    /* In a cluster, the transaction may be for another group, so its own group decides. */
    if (server_of(call)->cluster == NULL && refuse_exec(call, error)) return false;
    return !refuse_if_busy(call);
}

const struct command_filter busy_filter = {.before = scripting_on_command};
