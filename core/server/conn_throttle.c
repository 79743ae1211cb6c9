/* This file applies backpressure to a connection (see conn_requests.h and conn_memory.h). It holds
 * the commands of a client that has not read its replies, limits the number of requests whose
 * replies may be large, and stops reading from a client that has too many commands waiting. */
#include "core/server/conn_memory.h"
#include "core/server/conn_suspend.h"

/* The server stops reading from a connection that has more pending requests, or more bytes of
 * requests and held commands, than these limits. The last applies while memory is scarce. */
#define REQUESTS_MAX 4096u
#define REQUESTS_BYTES_MAX (32u << 20)
#define REQUESTS_SCARCE_BYTES_MAX (256u << 10)
/* A throttled client that has read nothing for this long is probably blocked in a write. */
#define WRITER_BLOCKED_MS 200
#define WINDOW_MIN 2u
/* At the start of a pipeline, the window is small enough for replies of this size. */
#define ASSUMED_REPLY_BYTES (1u << 20)
/* A write that adds no data, such as GETDEL or LPOP, may return a copied value of this size. */
#define ASSUMED_WRITE_REPLY_BYTES (16u << 10)

/* ---- holding commands until the client has read ---------------------------------------------- */

void requests_throttle(struct conn *conn)
{
    struct conn_requests *t = requests_of(conn);

    if (t == NULL) return;
    suspend_begin(t, SUSPEND_OUTPUT);
    conn->session.waiting = SESSION_HELD;
}

static void process_soon(struct conn *conn)
{
    suspend_schedule(conn->requests);
    uv_async_send(&conn->loop->wake);
}

void requests_unthrottle(struct conn *conn)
{
    struct conn_requests *t = conn->requests;

    if (t == NULL || !is_suspended(t, SUSPEND_OUTPUT) || conn->output != NULL) return;
    suspend_end(t, SUSPEND_OUTPUT);
    t->keeps_reading = false;
    process_soon(conn);
}

bool requests_sweep_throttled(struct conn *conn, uint64_t unread_ms)
{
    struct conn_requests *t = conn->requests;

    if (t == NULL || !is_suspended(t, SUSPEND_OUTPUT) || conn->output == NULL) return false;
    t->keeps_reading = unread_ms >= WRITER_BLOCKED_MS;
    if (!conn_memory_is_scarce(conn->loop->server)) {
        suspend_end(t, SUSPEND_OUTPUT);
        process_soon(conn);
        return false;
    }
    if (is_suspended(t, SUSPEND_INPUT) && t->keeps_reading) process_soon(conn);
    return t->held_first != NULL;
}

/* ---- the window of requests ------------------------------------------------------------------ */

/* window_for() returns how many replies of this size fit in an eighth of the budget. */
static uint32_t window_for(const struct conn_requests *t, size_t reply_bytes)
{
    uint64_t n = conn_memory_budget(t->conn->loop->server) / 8 / reply_bytes;

    return n > 2 * REQUESTS_MAX ? 2 * REQUESTS_MAX : n > 0 ? (uint32_t)n : 1;
}

static bool has_window(const struct conn_requests *t, const struct command *command)
{
    return !(command->flags & COMMAND_WRITE) || t->has_large_replies;
}

void throttle_proposed(struct conn_requests *t, const struct command *command)
{
    if (!has_window(t, command)) {
        if (!(command->flags & COMMAND_GROWS) && t->n >= window_for(t, ASSUMED_WRITE_REPLY_BYTES))
            t->conn->session.waiting = SESSION_HELD;
        return;
    }
    if (t->window == 0) t->window = window_for(t, ASSUMED_REPLY_BYTES);
    if (t->n >= t->window) t->conn->session.waiting = SESSION_HELD;
}

void throttle_answered(struct conn_requests *t, const struct pending_reply *request)
{
    if (request->command == NULL) return;
    if (has_window(t, request->command) && t->window < 2 * REQUESTS_MAX) t->window += 3;
    if (request->long_reply == NULL) return;
    uint32_t most = window_for(t, reply_waiting(request->long_reply) + 1);

    if (most > REQUESTS_MAX) return;
    t->has_large_replies = true;
    if (t->window == 0 || t->window > most) t->window = most;
}

void throttle_reset(struct conn_requests *t)
{
    if (t->window <= WINDOW_MIN) return;
    uint32_t most = window_for(t, ASSUMED_REPLY_BYTES);

    if (t->window < most) return;
    t->window = most;
    t->has_large_replies = false;
}

/* ---- pausing the input ----------------------------------------------------------------------- */

/* is_full() returns true if the backlog exceeds the limits, each divided by `divisor`. */
static bool is_full(const struct conn_requests *t, uint32_t divisor)
{
    const struct loop *loop = t->conn->loop;

    if (is_suspended(t, SUSPEND_OUTPUT) && t->keeps_reading) return false;
    if (t->n > REQUESTS_MAX / divisor || t->bytes > REQUESTS_BYTES_MAX / divisor) return true;
    if (t->bytes > REQUESTS_SCARCE_BYTES_MAX / divisor && conn_memory_is_scarce(loop->server))
        return true;
    return loop->queue != NULL && loop->server->request_ops->congested(loop->queue);
}

void throttle_resume_paused(struct loop *loop)
{
    /* Resuming can close or suspend connections, so the loop's list is moved here first. */
    struct requests_list list = loop->suspended[SUSPEND_INPUT];

    LIST_FIRST(&list)->links[SUSPEND_INPUT].le_prev = &list.lh_first;
    LIST_INIT(&loop->suspended[SUSPEND_INPUT]);
    for (struct conn_requests *t; (t = LIST_FIRST(&list)) != NULL;) {
        suspend_end(t, SUSPEND_INPUT);
        if (conn_memory_holds_input(t->conn) || is_full(t, 2)) suspend_begin(t, SUSPEND_INPUT);
        else conn_resume_reading(t->conn);
    }
}

void requests_pause_if_full(struct conn *conn)
{
    const struct conn_requests *t = conn->requests;

    if (conn->closing != CONN_OPEN || (t != NULL && is_suspended(t, SUSPEND_INPUT))) return;
    if (!(t != NULL && is_full(t, 1)) &&
        !(conn->pending_bytes != 0 && conn_memory_holds_input(conn)))
        return;
    suspend_begin(conn->requests, SUSPEND_INPUT);
    conn_pause_reading(conn);
}
