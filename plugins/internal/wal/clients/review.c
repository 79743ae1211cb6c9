/* This file lets a filter review the reply of a command before it is sent (see filter.h). The
 * filter may delay the reply, replace it, or have the command run again.
 *
 * A command that runs again must not be overtaken by later commands of its client. Only reads may
 * therefore follow a read that may be retried, and they are retried with it. Nothing may follow a
 * write that may be retried. A command that may be retried also waits for a reply that may be
 * delayed, because it must see that write.
 *
 * Thread: the connection's loop.
 * Cost: one copy of the command for each reviewed request. */
#include "plugins/internal/wal/clients/clients.h"

#include "core/command/filter.h"
#include "plugins/internal/wal/state/request.h"

void review_begin(struct conn_requests *t, const struct call *call, struct held *copy,
                  struct pending_reply *request)
{
    if (request == NULL) {
        held_free(copy);
        return;
    }
    request->reviewed = copy;
    copy->is_uncounted = false;
    copy->may_retry = call->review & REVIEW_MAY_RETRY;
    t->n_retryable += copy->may_retry;
    t->n_delayable += !copy->may_retry;
    t->bytes += copy->bytes;
    if (copy->may_retry && (call->command->flags & COMMAND_ROUTED) != COMMAND_READ)
        call->session->waiting = SESSION_HELD;
}

struct held *review_end(struct conn_requests *t, struct pending_reply *request)
{
    struct held *copy = request->reviewed;

    request->reviewed = NULL;
    t->n_retryable -= copy->may_retry;
    t->n_delayable -= !copy->may_retry;
    t->bytes -= copy->bytes;
    return copy;
}

/* review_hold() queues a command for its retry, before the commands that have not run at all. */
static void review_hold(struct conn_requests *t, struct held *copy, const struct call *call)
{
    if (t->retry_at == NULL) {
        t->retry_at = &t->held_first;
        call->session->reply_skip_next = call->silent && !call->session->reply_off;
    } else {
        FILTERS_NOTIFY(&call->executor->filters, held, call);
    }
    if ((copy->next = *t->retry_at) == NULL) t->held_last = &copy->next;
    *t->retry_at = copy;
    t->retry_at = t->n_retryable > 0 ? &copy->next : NULL;
    t->bytes += copy->bytes;
    t->held_bytes += copy->bytes;
    call->session->waiting = SESSION_HELD;
    call->session->filtered = false;
}

/* review_request() reviews the connection's first request, which is complete. It returns false if
 * the reply is delayed. If the command must run again, it makes the request silent. */
bool review_request(struct conn_requests *t, struct pending_reply *request)
{
    const struct reply stored = pending_reply_peek(request);
    struct loom_slice error = slice_of(stored.at + stored.start, stored.bytes - stored.start);
    struct reply replacement = {0};
    struct held *copy = request->reviewed;
    struct loop *loop = t->conn->loop;
    struct call call = {.command = command_resolve(copy->argc, copy->argv),
                        .executor = &loop->executor,
                        .store = loop->server->store,
                        .session = &t->conn->session,
                        .reply = &replacement,
                        .argc = copy->argc,
                        .argv = copy->argv,
                        .now_ms = loop->now_ms,
                        .silent = request->silent,
                        .review = copy->may_retry ? REVIEW_MAY_RETRY : REVIEW_MAY_DELAY};

    error = slice_take(&error, "-") ? slice_cut(&error, '\r') : slice_of("", 0);
    pending_reply_begin(&replacement, call.session->proto);
    enum review_result result = t->retry_at != NULL ? REVIEW_RETRY : filters_review(&call, error);

    if (result == REVIEW_REPLACED) {
        t->reply_bytes -= pending_reply_bytes(request);
        pending_reply_clear(request);
        request_store_reply(request, &replacement);
        t->reply_bytes += pending_reply_bytes(request);
    }
    reply_free(&replacement);
    if (result == REVIEW_DELAY) {
        suspend_begin(t, SUSPEND_CONDITION);
        return false;
    }
    if (copy->is_uncounted || (result == REVIEW_REPLACED && request->command != NULL))
        requests_count(loop, request);
    request->silent |= result == REVIEW_RETRY;
    review_end(t, request);
    if (result == REVIEW_RETRY) review_hold(t, copy, &call);
    else held_free(copy);
    return true;
}
