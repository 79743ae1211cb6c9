/* This file proposes and completes the requests of clients (see clients.h). */
#include "plugins/internal/wal/clients/clients.h"

#include "core/base/log.h"
#include "core/command/stats.h"
#include "core/server/conn_blocked.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_priority.h"
#include "core/store/waiter.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/state/request.h"

#define WINDOW_MIN 2u
#define KEY_AND_FIELD_ARGC 3u
/* At the start of a pipeline, the window is small enough for replies of this size. */
#define ASSUMED_REPLY_BYTES (1u << 20)
/* A write that adds no data, such as GETDEL or LPOP, may return a copied value of this size. */
#define ASSUMED_WRITE_REPLY_BYTES (16u << 10)

/* ---- the window of requests ------------------------------------------------------------------ */

/* The reply of a request is stored before the connection can react to its size. A window therefore
 * limits the pending requests of a pipeline. It starts small, grows with each reply, and shrinks so
 * that replies of the size just seen fit in the clients' budget. window_proposed() holds further
 * commands when the window is full, window_answered() adjusts the window, and window_reset()
 * shrinks it at the end of a pipeline, because the next one may have larger replies. */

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

/* A request can wait for memory and run again only if no write has followed it (retry.c). Writes
 * are therefore held behind a read or EXEC that may have a large reply, until the pipeline has had
 * a small one. That costs a pipeline one more round trip, and another for each large reply. */
static bool may_have_large_reply(const struct command *command, uint32_t argc)
{
    if (call_is_exec(&(const struct call){.command = command})) return true;
    return command_only_reads(command) &&
           (!(command->flags & COMMAND_FAST) || argc > KEY_AND_FIELD_ARGC);
}

static void window_proposed(struct conn_requests *t, const struct call *call)
{
    const struct command *command = call->command;

    if (!has_window(t, command)) {
        if (!(command->flags & COMMAND_GROWS) && t->n >= window_for(t, ASSUMED_WRITE_REPLY_BYTES))
            t->conn->session.waiting = SESSION_HELD;
        return;
    }
    call->session->holds_writes |= !t->had_small_reply && may_have_large_reply(command, call->argc);
    if (t->window == 0) t->window = window_for(t, ASSUMED_REPLY_BYTES);
    if (t->n >= t->window) t->conn->session.waiting = SESSION_HELD;
}

static void window_answered(struct conn_requests *t, struct pending_reply *request)
{
    if (request->command == NULL) return;
    if (has_window(t, request->command)) {
        if (t->window < 2 * REQUESTS_MAX) t->window += 3;
        if (t->has_waited_in_vain) t->has_waited_in_vain = pending_reply_starts_with(request, "-");
        if (may_have_large_reply(request->command, request->argc))
            t->had_small_reply = pending_reply_bytes(request) <= CONN_ORDINARY_BYTES;
    }
    if (request->long_reply == NULL) return;
    uint32_t most = window_for(t, reply_waiting(request->long_reply) + 1);

    if (most > REQUESTS_MAX) return;
    t->has_large_replies = true;
    if (t->window == 0 || t->window > most) t->window = most;
}

static void window_reset(struct conn_requests *t)
{
    if (t->window <= WINDOW_MIN) return;
    uint32_t most = window_for(t, ASSUMED_REPLY_BYTES);

    if (t->window < most) return;
    t->window = most;
    t->has_large_replies = false;
}

/* ---- proposing and completing ---------------------------------------------------------------- */

static inline bool review_is_retry(struct pending_reply *request)
{
    return request->reviewed != NULL && pending_reply_starts_with(request, "-" CALL_RETRY);
}

/* review_may_follow() returns true if the call may be submitted after a read that may be retried.
 * It then marks the call for review. */
static bool review_may_follow(struct call *call)
{
    call->review |= REVIEW_MAY_RETRY;
    return !(call->command->flags & (COMMAND_WRITE | COMMAND_BLOCKS | COMMAND_SCRIPT));
}

enum execute_action requests_propose(void *arg, struct call *call, const struct store_key *key)
{
    struct loop *loop = arg;
    struct conn_requests *t = requests_of(conn_of(call->session));
    uint64_t received_ns = clock_monotonic_ns() - loop->executor.waited_ns;
    size_t before = call->reply->bytes;
    struct pending_reply *request;
    enum execute_action action;

    if (t == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return EXECUTE_TAKEN;
    }
    if (t->n_delayable != 0 && (call->review & REVIEW_MAY_RETRY)) return EXECUTE_HOLD;
    if (t->n_retryable != 0 && !review_may_follow(call)) return EXECUTE_HOLD;
    if (t->first == NULL) {
        call->session->holds_writes = false;
        t->had_small_reply &= t->resuming; /* Otherwise a new pipeline begins. */
        t->has_waited_in_vain &= t->resuming;
    }
    struct held *copy = NULL;

    if (call->review != 0 && (copy = held_new(call)) == NULL) {
        if (t->first != NULL) return EXECUTE_HOLD;
        call_failed(call, LOOM_E_NOMEM);
        return EXECUTE_TAKEN;
    }
    if (call->command->flags & COMMAND_BLOCKS) call->wait_id = blocked_wait_id(t->conn);
    else if (waiters_expected(call->store)) priority_client_announce(t->conn, call, key);
    action = loop->server->request_ops->propose(loop->queue, call, key, &request);
    if (copy != NULL) review_begin(t, call, copy, request);
    if (t->conn->priority != NULL) priority_client_proposed(t->conn, request);
    if (action == EXECUTE_TAKEN && request != NULL) {
        request->received_ns = received_ns;
        if (call->is_rewritten && copy == NULL && request->queue != NULL)
            ((struct request *)request)->original = held_new(call);
        requests_append(t, request);
        if (call->command->flags & COMMAND_BLOCKS) call->session->waiting = SESSION_HELD;
        window_proposed(t, call);
    }
    if (action == EXECUTE_TAKEN && request != NULL && request->done) {
        const struct reply reply = pending_reply_peek(request);

        stats_count_refusal(call, &reply);
    }
    if (action == EXECUTE_TAKEN && request == NULL && call->reply->bytes == before) {
        /* There was not even enough memory for an error reply. */
        call->session->close_after_reply = true;
        LOG_WARN("server", "client disconnected: id %llu: cannot allocate memory for a reply",
                 (unsigned long long)call->session->id);
    }
    return action;
}

void requests_done(struct loop *loop, struct pending_reply *request)
{
    if (request->on_done != NULL) {
        requests_notify(loop, request);
        return;
    }
    struct conn_requests *t = request->owner;

    if (t != NULL && (request->long_reply != NULL || request->inline_reply[0] == '-') &&
        retry_if_memory_lacks(t, request))
        return;
    /* A command that has waited is the first request. A later one may complete before it. */
    if (t != NULL && t->memory.since_ms != 0 && request == t->first) conn_memory_end_wait(t->conn);
    bool has_run = request->command != NULL && !pending_reply_would_block(request) &&
                   !review_is_retry(request) &&
                   (t != NULL || !pending_reply_starts_with(request, "-" REQUEST_ABANDONED));

    /* The latency includes the time for which a review delays the reply. */
    if (has_run && request->owner != NULL && request->reviewed != NULL)
        request->reviewed->is_uncounted = true;
    else if (has_run) requests_count(loop, request);
    else if (request->owner == NULL && request->client_wait_id != 0 &&
             !(request->client_wait_id & BLOCKING_RETRY))
        blocked_unwait(loop, request->client_wait_id, request->db, request->argc, request->argv);
    if (request->command != NULL && !(request->command->flags & COMMAND_READ))
        request->fence_seq = fence_wait_id(store_fence(loop->server->store));
    if (request->owner == NULL) {
        request_free((struct request *)request);
        return;
    }
    t->reply_bytes += pending_reply_bytes(request);
    suspend_schedule(t);
}

void requests_conclude(struct conn_requests *t, struct pending_reply *request)
{
    window_answered(t, request);
    if (t->first == NULL && t->held_first == NULL) window_reset(t);
    request_conclude((struct request *)request, &t->conn->session);
}

/* ---- the time limit for a full or stalled disk ----------------------------------------------- */

/* timeout_reply() returns a completed request with the error for `request`, or NULL if memory ran
 * out. */
static struct pending_reply *timeout_reply(const struct pending_reply *request)
{
    struct reply reply = {0};

    if (request->queue != NULL)
        return (struct pending_reply *)request_new_timeout((const struct request *)request);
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
    struct pending_reply *error = timeout_reply(request);

    if (error == NULL) return false;
    const struct reply reply = pending_reply_peek(error);

    stats_count_if_error(&t->conn->loop->executor, NULL, &reply, reply.start);
    if (t->conn->priority != NULL) priority_client_answered(t->conn, request);
    error->owner = t;
    error->reviewed = request->reviewed;
    error->conn_next = request->conn_next;
    if (t->last == &request->conn_next) t->last = &error->conn_next;
    t->bytes += error->bytes;
    t->bytes -= request->bytes;
    t->reply_bytes += pending_reply_bytes(error);
    request->owner = NULL;
    *at = error;
    return true;
}

static bool waits_for_wal(const struct conn_requests *t, const struct pending_reply *request)
{
    return request != NULL && !request->done &&
           (request->queue != NULL || request == t->deferred_write);
}

/* requests_abandon_overdue() is called at every tick. If a connection's first request has waited
 * for request_ops.wait_limit_ms(), its unfinished requests that depend on the WAL get an error. */
void requests_abandon_overdue(struct loop *loop)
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
