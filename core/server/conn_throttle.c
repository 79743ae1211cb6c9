/* This file applies backpressure to a connection (see conn_requests.h and conn_memory.h). It holds
 * the commands of a client that has not read its replies. It stops reading from a client that has
 * too many commands waiting, or whose request must wait for memory. */
#include "core/server/conn_memory.h"
#include "core/server/conn_suspend.h"

/* The server stops reading from a connection that has more pending requests, or more bytes of
 * requests and held commands, than REQUESTS_MAX and this limit. */
#define REQUESTS_BYTES_MAX (32u << 20)
/* A throttled client that has read nothing for this long is probably blocked in a write. */
#define WRITER_BLOCKED_MS 200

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

__attribute__((noinline)) void throttle_resume_paused(struct loop *loop)
{
    struct requests_list list = {0};
    uint64_t admitted_bytes = 0;

    /* Resuming can close or suspend connections, so they move to this list, oldest first. */
    for (struct conn_requests *t; (t = LIST_FIRST(&loop->suspended[SUSPEND_INPUT])) != NULL;) {
        LIST_REMOVE(t, links[SUSPEND_INPUT]);
        LIST_INSERT_HEAD(&list, t, links[SUSPEND_INPUT]);
    }
    for (struct conn_requests *t; (t = LIST_FIRST(&list)) != NULL;) {
        suspend_end(t, SUSPEND_INPUT);
        if (t->unread_since_ms != 0 && t->conn->output == NULL) /* The client is not idle. */
            STORE_RELAXED(t->conn->active_ms, loop->now_ms);
        if (conn_memory_holds_input(t->conn) || is_full(t, 2) ||
            (t->unread_since_ms != 0 && !loop->server->request_ops->gives_turn(t, &admitted_bytes)))
            suspend_begin(t, SUSPEND_INPUT);
        else conn_resume_reading(t->conn);
    }
}

bool requests_suspend_input(struct conn *conn)
{
    const struct conn_requests *t = conn->requests;

    if (conn->closing != CONN_OPEN || (t != NULL && is_suspended(t, SUSPEND_INPUT))) return false;
    if (!(t != NULL && is_full(t, 1)) &&
        !(conn->pending_bytes != 0 && conn_memory_holds_input(conn)))
        return false;
    suspend_begin(conn->requests, SUSPEND_INPUT);
    return true;
}
