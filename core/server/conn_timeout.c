/* This file bounds the time for which a client waits for a full or stalled disk. */
#include "core/server/conn_priority.h"
#include "core/server/conn_suspend.h"

/* timeout_reply() returns a completed request with the error for `request`, or NULL if memory ran
 * out. */
static struct pending_reply *timeout_reply(const struct loop *loop,
                                           const struct pending_reply *request)
{
    struct reply reply = {0};

    if (request->queue != NULL) return loop->server->request_ops->abandon(request);
    reply_begin(&reply, 2, 0);
    reply_error(&reply, "UNCERTAIN timed out waiting for a full or stalled disk: this command "
                        "may or may not be executed");
    struct pending_reply *error =
        reply.failed ? NULL : pending_reply_new_done(&reply, request->silent);

    reply_free(&reply);
    return error;
}

/* abandon() replaces the unfinished request *at with an error reply. The request continues without
 * a client. The function returns false if memory ran out. */
static bool abandon(struct conn_requests *t, struct pending_reply **at)
{
    struct pending_reply *request = *at;
    struct pending_reply *error = timeout_reply(t->conn->loop, request);

    if (error == NULL) return false;
    if (t->conn->priority != NULL) priority_client_answered(t->conn, request);
    error->owner = t;
    error->reviewed = request->reviewed;
    error->conn_next = request->conn_next;
    if (t->last == &request->conn_next) t->last = &error->conn_next;
    t->bytes += error->bytes;
    t->bytes -= request->bytes;
    if (error->long_reply != NULL) t->reply_bytes += reply_waiting(error->long_reply);
    request->owner = NULL;
    *at = error;
    return true;
}

static bool waits_for_wal(const struct conn_requests *t, const struct pending_reply *request)
{
    return request != NULL && !request->done &&
           (request->queue != NULL || request == t->deferred_write);
}

void timeout_abandon_overdue(struct loop *loop)
{
    uint32_t limit_ms = loop->server->request_ops->wait_limit_ms(loop->queue);
    struct conn *conn;

    if (limit_ms == 0) return;
    for (conn = LIST_FIRST(&loop->conns); conn != NULL; conn = LIST_NEXT(conn, link)) {
        struct conn_requests *t = conn->requests;

        if (t == NULL || !waits_for_wal(t, t->first)) continue;
        if (t->waiting_since_ms == 0) t->waiting_since_ms = loop->now_ms;
        if (loop->now_ms < t->waiting_since_ms + limit_ms) continue;
        /* The next tick tries again if memory runs out. */
        for (struct pending_reply **at = &t->first; *at != NULL; at = &(*at)->conn_next)
            if (waits_for_wal(t, *at) && !abandon(t, at)) break;
        suspend_schedule(t);
    }
}
