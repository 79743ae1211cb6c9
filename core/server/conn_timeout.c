/* This file bounds the time for which a client waits while the WAL cannot complete requests (see
 * conn_suspend.h). */
#include "core/server/conn_priority.h"
#include "core/server/conn_suspend.h"

/* abandon() replaces the unfinished request *at with an error reply. The request continues without
 * a client. The function returns false if memory ran out. */
static bool abandon(struct conn_requests *t, struct pending_reply **at)
{
    struct pending_reply *request = *at;
    struct pending_reply *error = t->conn->loop->server->wal->abandon(request);

    if (error == NULL) return false;
    if (t->conn->priority != NULL) priority_client_answered(t->conn, request);
    error->owner = t;
    error->conn_next = request->conn_next;
    if (t->last == &request->conn_next) t->last = &error->conn_next;
    t->bytes += error->bytes;
    t->bytes -= request->bytes;
    request->owner = NULL;
    *at = error;
    return true;
}

static bool is_in_wal(const struct pending_reply *request)
{
    return request != NULL && request->queue != NULL && !request->done;
}

void timeout_abandon_overdue(struct loop *loop)
{
    uint32_t limit_ms = loop->server->wal->wait_limit_ms(loop->queue);
    struct conn *conn;

    if (limit_ms == 0) return;
    LIST_FOREACH (conn, &loop->conns, link) {
        struct conn_requests *t = conn->requests;

        if (t == NULL || !is_in_wal(t->first)) continue;
        if (t->waiting_since_ms == 0) t->waiting_since_ms = loop->now_ms;
        if (loop->now_ms < t->waiting_since_ms + limit_ms) continue;
        /* The next tick tries again if memory runs out. */
        for (struct pending_reply **at = &t->first; *at != NULL; at = &(*at)->conn_next)
            if (is_in_wal(*at) && !abandon(t, at)) break;
        requests_mark_ready(conn);
    }
}
