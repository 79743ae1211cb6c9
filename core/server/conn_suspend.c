/* This file suspends and resumes connections that wait for a module or for the store's fence, and
 * bounds the time for which they wait for a disk (see conn_suspend.h). */
#include "core/server/conn_suspend.h"

#include "core/server/conn_priority.h"
#include "core/server/module.h"

void suspend_until_wake(struct conn_requests *t)
{
    struct loop *loop = t->conn->loop;

    __atomic_store_n(&loop->has_suspended, true, __ATOMIC_SEQ_CST);
    if (t->suspended) return;
    t->suspended = true;
    t->next_suspended = loop->suspended;
    loop->suspended = t;
}

static void suspend_command(struct conn_requests *t)
{
    METRIC_ADD(t->conn->loop->stats.n_blocked, !t->postponed);
    t->postponed = true;
    suspend_until_wake(t);
}

void suspend_release(struct conn_requests *t)
{
    if (t->postponed) METRIC_ADD(t->conn->loop->stats.n_blocked, UINT64_MAX);
    t->postponed = t->conn->session.intercepted = false;
}

void suspend_remove(struct conn_requests *t)
{
    struct conn_requests **at = &t->conn->loop->suspended;

    suspend_release(t);
    if (!t->suspended) return;
    while (*at != t) at = &(*at)->next_suspended;
    *at = t->next_suspended;
}

void requests_wake(struct server *server)
{
    for (uint32_t i = 0; i < METRIC_READ(server->n_loops); i++)
        if (__atomic_exchange_n(&server->loops[i]->has_suspended, false, __ATOMIC_SEQ_CST))
            uv_async_send(&server->loops[i]->wake);
}

bool requests_expect_wake(struct loop *loop)
{
    return __atomic_exchange_n(&loop->has_suspended, true, __ATOMIC_SEQ_CST);
}

void requests_retry(struct loop *loop)
{
    for (; loop->suspended != NULL; loop->suspended = loop->suspended->next_suspended) {
        loop->suspended->suspended = false;
        requests_mark_ready(loop->suspended->conn);
    }
    if (loop->ready != NULL) requests_process(loop);
}

/* ---- commands that wait ---------------------------------------------------------------------- */

size_t requests_bytes(const struct conn *conn)
{
    return conn->requests != NULL ? conn->requests->bytes + conn->requests->reply_bytes : 0;
}

size_t requests_held_bytes(const struct conn *conn)
{
    return conn->requests != NULL ? conn->requests->held_bytes : 0;
}

bool suspend_intercept(void *arg, struct call *call)
{
    struct conn *conn = conn_of(call->session);
    bool again = call->session->intercepted || conn->blocked != NULL;
    size_t before = call->reply->bytes;

    if (((struct loop *)arg)->queue == NULL) store_writer.client = call->session->id;
    call->session->intercepted = false;
    MODULES_EACH (module) {
        if (module->command_arrived == NULL || module->command_arrived(call, again)) continue;
        if (call->reply->bytes != before) return false;
        /* If there is no memory to hold the command, it runs anyway. */
        if (requests_of(conn) == NULL) continue;
        suspend_command(conn->requests);
        return false;
    }
    return true;
}

void suspend_intercept_nested(void *arg, const struct call *call)
{
    (void)arg;
    MODULES_NOTIFY(command_nested, call);
}

bool requests_postpone(struct call *call)
{
    struct session *session = call->session;
    struct conn_requests *t = requests_of(conn_of(session));

    if (t == NULL) return false;
    session->reply_skip_next = call->silent && !session->reply_off;
    session->intercepted = METRIC_READ(call->executor->intercept_mask) != 0;
    session->audit_checked |= call->audit_checked;
    call->executor->hooks.hold(call->executor->hooks.arg, call);
    suspend_command(t);
    return true;
}

/* ---- replies that wait ----------------------------------------------------------------------- */

/* The connection is suspended before the final check of the fence, so that the wake-up cannot be
 * missed if the fence advances in between. */
bool suspend_if_fenced(struct conn_requests *t, const struct pending_reply *request)
{
    if (request->fence_seq == 0) return false;
    const struct fence *fence = store_fence(t->conn->loop->server->store);

    if (fence_holds(fence, request->fence_seq)) suspend_until_wake(t);
    return fence_holds(fence, request->fence_seq);
}

void requests_fence(struct conn *conn)
{
    struct loop *loop = conn->loop;
    bool has_notified = store_change_notified;

    store_change_notified = false;
    /* With a WAL, requests_done() reads the fence for each request instead. */
    if (loop->queue != NULL) return;
    store_writer.client = 0;
    MODULES_NOTIFY(client_served, conn);
    uint64_t sequence = has_notified ? fence_wait_id(store_fence(loop->server->store)) : 0;

    if (sequence == 0 || reply_waiting(&loop->reply) == 0 || loop->reply.failed) return;
    struct conn_requests *t = requests_of(conn);
    struct pending_reply *delayed = t != NULL ? pending_reply_new_done(&loop->reply, false) : NULL;

    if (delayed == NULL) {
        conn_close(conn, "out of memory for delayed replies");
        return;
    }
    delayed->fence_seq = sequence;
    requests_append(t, delayed);
    conn->session.waiting = SESSION_HELD;
    /* The fence has already advanced, so wake the loop to call requests_retry(). */
    if (!suspend_if_fenced(t, delayed)) uv_async_send(&loop->wake);
}

/* ---- requests that wait for a disk ----------------------------------------------------------- */

struct pending_reply *requests_defer_write(const struct call *call)
{
    struct pending_reply *request = requests_defer(call);

    if (request != NULL) conn_of(call->session)->requests->deferred_write = request;
    return request;
}

/* timeout_reply() returns a completed request with the error for `request`, or NULL if memory ran
 * out. */
static struct pending_reply *timeout_reply(const struct loop *loop,
                                           const struct pending_reply *request)
{
    struct reply reply = {0};

    if (request->queue != NULL) return loop->server->wal->abandon(request);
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
    uint32_t limit_ms = loop->server->wal->wait_limit_ms(loop->queue);

    if (limit_ms == 0) return;
    for (struct conn *conn = LIST_FIRST(&loop->conns); conn != NULL; conn = LIST_NEXT(conn, link)) {
        struct conn_requests *t = conn->requests;

        if (t == NULL || !waits_for_wal(t, t->first)) continue;
        if (t->waiting_since_ms == 0) t->waiting_since_ms = loop->now_ms;
        if (loop->now_ms < t->waiting_since_ms + limit_ms) continue;
        /* The next tick tries again if memory runs out. */
        for (struct pending_reply **at = &t->first; *at != NULL; at = &(*at)->conn_next)
            if (waits_for_wal(t, *at) && !abandon(t, at)) break;
        requests_mark_ready(conn);
    }
}
