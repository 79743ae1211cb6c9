/* This file keeps the replies of a connection in order while its commands go through the WAL or are
 * held (see conn_requests.h). */
#include "core/server/conn_requests.h"

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/command/stats.h"
#include "core/server/client_ops.h"
#include "core/server/conn_blocked.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_priority.h"
#include "core/server/conn_suspend.h"
#include "core/server/login.h"
#include "core/store/flush.h"

#define ROUNDS_MAX 1024

void requests_count(struct loop *loop, struct pending_reply *request)
{
    struct conn_requests *t = request->owner;
    const struct reply reply = pending_reply_peek(request);
    const struct call call = {.command = request->command,
                              .executor = &loop->executor,
                              .session = t != NULL ? &t->conn->session : NULL,
                              .argc = request->argc,
                              .argv = request->argv,
                              .now_ms = loop->now_ms,
                              .detached = t == NULL};
    uint64_t outer_ns = loop->executor.waited_ns;
    /* An internal command has no time of arrival. */
    uint64_t ns = request->received_ns != 0 ? clock_monotonic_ns() - request->received_ns : 0;

    loop->executor.waited_ns = ns > request->took_ns ? ns - request->took_ns : 0;
    stats_count_reply(&call, request->transaction, &reply, request->took_ns);
    loop->executor.waited_ns = outer_ns;
}

/* ---- hooks ----------------------------------------------------------------------------------- */

void requests_append(struct conn_requests *t, struct pending_reply *request)
{
    request->owner = t;
    request->conn_next = NULL;
    *t->last = request;
    t->last = &request->conn_next;
    t->n++;
    t->bytes += request->bytes;
    if (t->conn->session.waiting == SESSION_CLEAR) t->conn->session.waiting = SESSION_REQUESTS;
    if (!request->done) return;
    t->reply_bytes += pending_reply_bytes(request);
    suspend_schedule(t);
}

/* One reply would be missing from the sequence. */
void requests_close_unheld(struct session *session)
{
    session->close_after_reply = true;
    LOG_WARN("server", "client disconnected: id %llu: cannot allocate memory to queue a command",
             (unsigned long long)session->id);
}

static void hold(struct conn_requests *t, struct held *held)
{
    /* The command of a blocked client precedes those that have arrived while it was blocked. */
    struct held **at = t->conn->session.is_unblocking ? &t->held_first : t->held_last;

    t->conn->session.waiting = SESSION_HELD;
    if (held == NULL) {
        requests_close_unheld(&t->conn->session);
        return;
    }
    if ((held->next = *at) == NULL) t->held_last = &held->next;
    *at = held;
    t->bytes += held->bytes;
    t->held_bytes += held->bytes;
}

static void on_hold(void *arg, struct call *call)
{
    struct conn_requests *t = requests_of(conn_of(call->session));

    (void)arg;
    if (t == NULL) {
        requests_close_unheld(call->session);
        return;
    }
    if (call->postponed) {
        METRIC_ADD(t->conn->loop->stats.n_blocked, !t->postponed);
        t->postponed = true;
        suspend_begin(t, SUSPEND_CONDITION);
    }
    /* The command comes from the held queue, so it stays at the front of that queue. */
    if (t->resuming) {
        call->session->waiting = SESSION_HELD;
        t->held_again = true;
        return;
    }
    if (filters_enabled(&call->executor->filters))
        FILTERS_NOTIFY(&call->executor->filters, held, call);
    hold(t, held_new(call));
}

static bool on_wait(void *arg, struct call *call)
{
    struct loop *loop = arg;
    size_t bytes = loop->refused_reply_bytes;

    loop->refused_reply_bytes = 0;
    /* No wait helps a reply that exceeds server.output_buffer_max. */
    if (bytes == 0 && call->reply->failed == REPLY_OVER_LIMIT) return false;
    return held_fits(call) && conn_memory_wait(conn_of(call->session), call->command, bytes, false);
}

static bool on_block(void *arg, struct call *call, size_t offset)
{
    struct conn *conn = conn_of(call->session);

    (void)arg;
    return requests_of(conn) != NULL && blocked_park(conn, call->reply, offset, call->silent, 0);
}

static bool on_yield(void *arg, struct call *call, struct partition *p, struct watch *watch)
{
    struct conn *conn = conn_of(call->session);

    (void)arg;
    /* A blocked client that is rerunning its command has the priority itself, so it never yields
     * here. */
    return conn->blocked == NULL && requests_of(conn) != NULL &&
           priority_client_yield(conn, p, watch);
}

static void release_request(const struct loop *loop, struct pending_reply *request)
{
    if (request->queue != NULL) loop->server->request_ops->free(request);
    else pending_reply_free(request);
}

void requests_notify(struct loop *loop, struct pending_reply *request)
{
    request->on_done(request->owner, request);
    release_request(loop, request);
}

/* ---- replies that wait ----------------------------------------------------------------------- */

/* The connection is suspended before the final check of the fence, so that the wake-up cannot be
 * missed if the fence advances in between. */
static bool suspend_if_fenced(struct conn_requests *t, const struct pending_reply *request)
{
    if (request->fence_seq == 0) return false;
    const struct fence *fence = store_fence(t->conn->loop->server->store);

    if (fence_holds(fence, request->fence_seq)) suspend_begin(t, SUSPEND_CONDITION);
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
    FILTERS_NOTIFY(&loop->executor.filters, served, &conn->session);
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
    /* The fence has already advanced, so wake the loop to call suspend_collect(). */
    if (!suspend_if_fenced(t, delayed)) uv_async_send(&loop->wake);
}

/* ---- answering ------------------------------------------------------------------------------- */

void requests_after_serve(struct conn *conn, bool had_requests)
{
    struct conn_requests *t = conn->requests;
    struct reply *reply = &conn->loop->reply;

    if (t == NULL || t->first == NULL || reply_waiting(reply) == 0 || reply->failed) return;
    struct pending_reply *queued = pending_reply_new_done(reply, false);

    if (queued == NULL) {
        conn_close(conn, "out of memory for queued replies");
        return;
    }
    if (had_requests) {
        requests_append(t, queued);
        return;
    }
    queued->owner = t;
    queued->conn_next = t->first;
    t->first = queued;
    t->n++;
    t->bytes += queued->bytes;
    t->reply_bytes += pending_reply_bytes(queued);
    suspend_schedule(t);
}

bool requests_are_pending(const struct conn *conn)
{
    return conn->requests != NULL && conn->requests->first != NULL;
}

/* keeps_waiting() returns true if the request's reply must not be sent, because the command blocks
 * or continues to block. */
static bool keeps_waiting(struct conn *conn, struct pending_reply *request, struct reply *reply)
{
    bool would_block = pending_reply_would_block(request);

    /* Without a WAL, the request is a reply that requests_fence() delayed. */
    if (conn->loop->queue == NULL) return false;
    if (!would_block && conn->blocked == NULL) return false;
    const struct reply peeked = pending_reply_peek(request);

    if (!would_block)
        return blocked_keeps_waiting(
            conn, slice_of(peeked.at + peeked.start, peeked.bytes - peeked.start));
    if (!blocked_park(conn, &peeked, 0, request->silent, request->client_wait_id) &&
        !request->silent)
        reply_error(reply, REQUEST_NO_MEMORY);
    return true;
}

/* send_completed() appends the replies of the completed requests at the front of the queue to
 * reply. It returns true if no request remains. */
static bool send_completed(struct conn_requests *t, struct reply *reply)
{
    const struct loop *loop = t->conn->loop;

    while (t->first != NULL && t->first->done && !suspend_if_fenced(t, t->first)) {
        struct pending_reply *request = t->first;

        /* An empty reply takes over a large buffer, which would otherwise be copied. */
        if (reply->bytes != 0 && request->long_reply != NULL &&
            request->long_reply->bytes > MEM_LARGE_BYTES) {
            suspend_schedule(t);
            break;
        }
        if (request->reviewed != NULL && !loop->server->request_ops->review(t, request)) break;
        t->first = request->conn_next;
        if (t->first == NULL) t->last = &t->first;
        t->n--;
        t->waiting_since_ms = 0;
        t->bytes -= request->bytes;
        t->reply_bytes -= pending_reply_bytes(request);
        if (t->conn->priority != NULL) priority_client_answered(t->conn, request);
        if (request->queue != NULL) loop->server->request_ops->conclude(t, request);
        if (!keeps_waiting(t->conn, request, reply)) pending_reply_append_to(request, reply);
        release_request(loop, request);
    }
    return t->first == NULL;
}

void requests_queue_fatal_error(struct conn *conn, const char *error)
{
    hold(conn->requests, held_new_error(error));
}

/* run_held() executes one held command. It returns false if the command must keep waiting. */
static bool run_held(struct conn_requests *t, struct held *held, struct reply *reply)
{
    struct conn *conn = t->conn;
    const struct execute_item item = {held->argc, held->argv, held->blobs};

    if (held->argc == 0 && conn->session.waiting != SESSION_CLEAR) {
        conn->session.waiting = SESSION_HELD;
        return false;
    }
    if (held->argc == 0) {
        reply_error(reply, "%.*s", (int)held->argv[0].len, held->argv[0].data);
        conn->session.close_after_reply = true;
        return true;
    }
    uint64_t since_ns = held->received_ns > t->unblocked_ns ? held->received_ns : t->unblocked_ns;

    t->resuming = true;
    t->held_again = false;
    conn->loop->executor.waited_ns = clock_monotonic_ns() - since_ns;
    execute_batch(&conn->loop->executor, &conn->session, reply, &item, 1, conn->loop->now_ms);
    conn->loop->executor.waited_ns = 0;
    t->resuming = false;
    if (!t->held_again) suspend_release(t);
    return !t->held_again;
}

/* resume() executes the held commands in order, until one of them must wait again. */
static void resume(struct conn_requests *t, struct reply *reply)
{
    struct conn *conn = t->conn;
    struct session *session = &conn->session;

    if (conn_memory_holds_commands(conn)) return;
    session->waiting = t->first != NULL ? SESSION_REQUESTS : SESSION_CLEAR;
    if (is_suspended(t, SUSPEND_OUTPUT)) suspend_end(t, SUSPEND_OUTPUT);
    if (t->held_first != NULL && conn_memory_is_backlogged(conn, reply_waiting(reply)))
        requests_throttle(conn);
    while (t->held_first != NULL && session->waiting != SESSION_HELD &&
           !session->close_after_reply && !reply->failed) {
        struct held *held = t->held_first;

        if (!run_held(t, held, reply)) break;
        t->held_first = held->next;
        if (t->held_first == NULL) t->held_last = &t->held_first;
        t->bytes -= held->bytes;
        t->held_bytes -= held->bytes;
        held_free(held);
        if (t->first == NULL) conn_memory_end_wait(conn);
    }
    /* The command may have been refused meanwhile, or may now wait for something else. */
    if (t->first == NULL) conn_memory_end_wait(conn);
}

static void process_connection(struct conn_requests *t)
{
    struct conn *conn = t->conn;
    struct loop *loop = conn->loop;

    if (conn->priority != NULL) priority_client_resume(conn);
    if (!conn_begin_reply(conn)) return;
    if (conn->blocked != NULL || is_suspended(t, SUSPEND_OUTPUT))
        t->unblocked_ns = clock_monotonic_ns();
    if (send_completed(t, &loop->reply)) {
        CLIENT_NOTIFY(conn, before_commands, conn);
        if (conn->blocked == NULL || blocked_step(conn)) resume(t, &loop->reply);
    }
    requests_served(conn);
    if (conn->closing == CONN_CLOSED) return;
    conn_send_reply(conn, conn->session.close_after_reply && t->first == NULL);
    if (requests_suspend_input(conn)) conn_pause_reading(conn);
}

static void process_ready(struct loop *loop)
{
    bool was_refusable = mem_set_refusable(true);

    for (struct conn_requests *t; (t = LIST_FIRST(&loop->ready)) != NULL;) {
        LIST_REMOVE(t, ready_link);
        t->ready = false;
        if (t->conn->closing != CONN_CLOSED) process_connection(t);
    }
    mem_set_refusable(was_refusable);
}

void requests_process(struct loop *loop)
{
    for (int i = 0; i < ROUNDS_MAX; i++) {
        if (loop->queue != NULL) loop->server->request_ops->flush(loop->queue, loop->now_ms);
        if (LIST_EMPTY(&loop->ready)) break;
        flush_complete(loop->server->store);
        process_ready(loop);
    }
    /* Handle the remaining connections in the next event-loop iteration. */
    if (!LIST_EMPTY(&loop->ready)) uv_async_send(&loop->wake);
}

static void on_queue_wake(void *arg)
{
    struct loop *loop = arg;

    loop_time(loop);
    loop->server->request_ops->run(loop->queue, loop->now_ms);
    requests_process(loop);
}

bool requests_tick(struct loop *loop, uint32_t budget_us)
{
    bool behind = loop->server->request_ops->tick(loop->queue, loop->now_ms, budget_us);

    loop->server->request_ops->abandon_overdue(loop);
    requests_process(loop);
    return behind;
}

/* ---- deferred replies and internal commands -------------------------------------------------- */

struct pending_reply *requests_defer(const struct call *call)
{
    struct conn *conn = conn_of(call->session);
    struct conn_requests *t = requests_of(conn);
    struct reply nothing = {0};
    struct pending_reply *request = t != NULL ? pending_reply_new_done(&nothing, true) : NULL;

    if (request == NULL) return NULL;
    request->done = false;
    request->silent = call->silent;
    t->deferred_write = NULL;
    requests_append(t, request);
    return request;
}

struct pending_reply *requests_defer_write(const struct call *call)
{
    struct pending_reply *request = requests_defer(call);

    if (request != NULL) conn_of(call->session)->requests->deferred_write = request;
    return request;
}

void requests_answer(struct pending_reply *request, struct loop *loop, struct reply *reply)
{
    struct conn_requests *t = request->owner;

    if (t != NULL && request != t->deferred_write) t->unblocked_ns = clock_monotonic_ns();
    pending_reply_store(request, reply);
    reply_free(reply);
    request->done = true;
    if (t != NULL) {
        t->reply_bytes += pending_reply_bytes(request);
        suspend_schedule(t);
    } else {
        pending_reply_free(request);
    }
    requests_process(loop);
}

/* propose_internal() proposes a command that no client sent. It returns NULL if memory ran out. */
static struct pending_reply *propose_internal(struct loop *loop, uint8_t db, uint32_t argc,
                                              const struct loom_slice *argv)
{
    struct session session = {.db = db, .proto = 2, .authenticated = true};
    struct pending_reply *request = NULL;
    struct reply discarded = {0};
    struct call call = {.command = command_resolve(argc, argv),
                        .executor = &loop->executor,
                        .store = loop->server->store,
                        .session = &session,
                        .reply = &discarded,
                        .argc = argc,
                        .argv = argv,
                        .now_ms = loop->now_ms};

    reply_begin(&discarded, 2, 0);
    loop->server->request_ops->propose(loop->queue, &call, NULL, &request);
    reply_free(&discarded);
    return request;
}

void requests_send(struct loop *loop, uint8_t db, uint32_t argc, const struct loom_slice *argv)
{
    struct pending_reply *request = propose_internal(loop, db, argc, argv);

    if (request != NULL && request->done) release_request(loop, request);
}

int requests_submit(struct loop *loop, uint32_t argc, const struct loom_slice *argv,
                    void (*then)(void *arg, struct pending_reply *request), void *arg)
{
    struct pending_reply *request = propose_internal(loop, 0, argc, argv);

    if (request == NULL) return LOOM_E_NOMEM;
    request->on_done = then;
    request->owner = arg;
    if (request->done) requests_notify(loop, request);
    requests_process(loop);
    return 0;
}

/* ---- opening and closing --------------------------------------------------------------------- */

void requests_drop(struct conn *conn)
{
    struct conn_requests *t = conn->requests;

    if (t == NULL) return;
    blocked_end(conn);
    priority_client_end(conn);
    t->memory.holds_commands = t->memory.holds_input = false;
    conn_memory_end_wait(conn);
    suspend_remove(t);
    for (struct pending_reply *request = t->first, *next; request != NULL; request = next) {
        next = request->conn_next;
        if (request->reviewed != NULL && request->reviewed->is_uncounted)
            requests_count(conn->loop, request);
        if (request->reviewed != NULL) held_free(request->reviewed);
        STORE_RELAXED(request->is_abandoned, true);
        if (request->done) release_request(conn->loop, request);
        else request->owner = NULL;
    }
    for (struct held *held = t->held_first, *next; held != NULL; held = next) {
        next = held->next;
        held_free(held);
    }
    mem_free(MEM_CONN, t);
    conn->requests = NULL;
    conn->session.waiting = SESSION_CLEAR;
}

int requests_open(struct loop *loop, struct error *error)
{
    loop->executor.hooks.hold = on_hold;
    loop->executor.hooks.wait = on_wait;
    loop->executor.hooks.authorize = login_authorize;
    loop->executor.hooks.block = on_block;
    loop->executor.hooks.yield = on_yield;
    if (loop->server->request_ops == NULL) return 0;
    int rc = waker_open(&loop->uv, &loop->queue_waker, on_queue_wake, loop, false);

    if (rc != 0)
        return error_set(error, LOOM_E_IO, "cannot create the wake-up handle of I/O thread %u: %s",
                         loop->index, uv_strerror(rc));
    loop->queue = loop->server->request_ops->open(loop, error);
    if (loop->queue == NULL) return error->code;
    loop->executor.hooks.propose = loop->server->request_ops->propose_for_client;
    loop->executor.hooks.inspect = loop->server->request_ops->inspect;
    loop->executor.propose_reads = loop->server->routes_reads;
    return 0;
}

void requests_close_handles(struct loop *loop)
{
    if (loop->queue == NULL) return;
    loop->server->request_ops->stop_waking(loop->queue);
    waker_close(&loop->queue_waker);
}

void requests_close(struct loop *loop)
{
    if (loop->queue != NULL) loop->server->request_ops->close(loop->queue);
    waker_free(&loop->queue_waker);
}
