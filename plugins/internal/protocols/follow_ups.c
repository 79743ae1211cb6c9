/* This file starts the work that waits for responses: the follow-ups that render() has submitted,
 * input that parse() has put off, and the end of the connection.
 *
 * A chain of follow-ups may be long, so they never run at once. The core holds them, and runs them
 * in a later event-loop iteration. */
#include "core/base/mem.h"
#include "core/server/conn_suspend.h"
#include "plugins/internal/protocols/protocols.h"

#define UNWRITTEN_MAX_BYTES (64u << 10)

/* A queued command is its number of arguments, and then the length and the bytes of each. */
bool follow_ups_add(struct protocol_conn *t, uint32_t argc, const struct loom_slice *argv,
                    struct loom_slice note)
{
    if (t->follow_ups == NULL) t->follow_ups = mem_zalloc(MEM_CONN, sizeof *t->follow_ups);
    if (t->follow_ups == NULL) return false;
    struct reply *commands = &t->follow_ups->commands;

    t->is_waiting = true;
    if (argc > 0) reply_raw(commands, &argc, sizeof argc);
    for (uint32_t i = 0; i < argc; i++) {
        reply_raw(commands, &argv[i].len, sizeof argv[i].len);
        if (argv[i].len > 0) reply_raw(commands, argv[i].data, argv[i].len);
    }
    return !commands->failed && protocol_add_note(&t->follow_ups->queued, note, argc > 0);
}

void follow_ups_free(struct protocol_conn *t)
{
    struct protocol_follow_ups *f = t->follow_ups;

    if (f == NULL) return;
    reply_free(&f->running);
    reply_free(&f->queued);
    reply_free(&f->commands);
    reply_free(&f->overtaken);
    mem_free(MEM_CONN, f);
    t->follow_ups = NULL;
}

/* follow_ups_hold() makes the core hold the next commands until the client has read its output, or
 * else until other clients have been served. It returns false if memory ran out. */
static bool follow_ups_hold(struct conn *conn)
{
    if (requests_of(conn) == NULL) return false;
    if (conn->output != NULL) {
        requests_throttle(conn);
        return true;
    }
    conn->session.waiting = SESSION_HELD;
    suspend_begin(conn->requests, SUSPEND_CONDITION);
    uv_async_send(&conn->loop->wake);
    return true;
}

/* follow_ups_run() passes the queued commands to the core. It returns false if memory ran out. */
static bool follow_ups_run(struct conn *conn, struct protocol_follow_ups *f)
{
    const struct reply empty = f->running;

    if (!follow_ups_hold(conn)) return false;
    f->running = f->queued;
    f->queued = empty;
    reply_begin(&f->queued, 2, 0);
    for (size_t at = 0; at < f->commands.bytes;) {
        uint32_t argc;

        memcpy(&argc, f->commands.at + at, sizeof argc);
        at += sizeof argc;
        struct loom_slice *argv = scratch_take(&conn->loop->batch.scratch, argc * sizeof *argv);

        if (argv == NULL) return false;
        for (uint32_t i = 0; i < argc; i++) {
            memcpy(&argv[i].len, f->commands.at + at, sizeof argv[i].len);
            argv[i].data = f->commands.at + at + sizeof argv[i].len;
            at += sizeof argv[i].len + argv[i].len;
        }
        conn_execute(conn, &(struct execute_item){argc, argv, NULL}, 1);
    }
    reply_begin(&f->commands, 2, 0);
    return true;
}

void follow_ups_serve_input(struct conn *conn)
{
    struct protocol_conn *t = protocol_conn_of(conn);
    bool had_requests = conn_has_requests(conn);

    t->is_waiting = false;
    protocol_serve(conn, slice_of(NULL, 0));
    requests_served(conn);
    if (conn->closing == CONN_CLOSED) return;
    if (conn_has_requests(conn)) requests_after_serve(conn, had_requests);
    if (conn->closing == CONN_CLOSED) return;
    /* The core counts the buffered input only after a read. */
    METRIC_ADD(conn->loop->stats.query_buffer_bytes,
               (uint64_t)conn_input_bytes(conn) - conn->pending_bytes);
    STORE_RELAXED(conn->pending_bytes, conn_input_bytes(conn));
    if (t->is_waiting || !t->is_paused) return;
    /* The core resumes reading at the end of the iteration, unless it has a reason of its own. */
    if (requests_of(conn) != NULL) suspend_begin(conn->requests, SUSPEND_INPUT);
    else conn->loop->reply.failed = REPLY_NOMEM;
    t->is_paused = false;
}

bool follow_ups_continue(struct conn *conn)
{
    struct protocol_conn *t = protocol_conn_of(conn);
    struct protocol_follow_ups *f = t->follow_ups;
    bool has_memory = true;

    if (f != NULL && reply_waiting(&f->running) == 0 && reply_waiting(&f->queued) == 0)
        follow_ups_free(t);
    bool is_idle = t->follow_ups == NULL && reply_waiting(&t->notes) == 0;

    if (t->is_muted || (t->is_ending && is_idle)) {
        if (conn->closing == CONN_OPEN) conn->closing = CONN_FINISHING;
    } else if (is_idle) {
        /* With much output, the commands of that input wait until it has been written. */
        if (conn->output != NULL || reply_waiting(&conn->loop->reply) > UNWRITTEN_MAX_BYTES)
            has_memory = follow_ups_hold(conn);
        if (has_memory) return true;
    } else if (t->follow_ups != NULL && reply_waiting(&f->running) == 0 &&
               !conn_has_requests(conn)) {
        has_memory = follow_ups_run(conn, f);
    }
    if (!has_memory) conn->loop->reply.failed = REPLY_NOMEM;
    return false;
}
