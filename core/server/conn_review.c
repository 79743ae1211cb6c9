/* This file passes replies to the filter that reviews them (see conn_review.h). */
#include "core/server/conn_review.h"

bool review_may_follow(struct call *call)
{
    call->review |= REVIEW_MAY_RETRY;
    return !(call->command->flags & (COMMAND_WRITE | COMMAND_BLOCKS | COMMAND_SCRIPT));
}

void review_begin(struct conn_requests *t, const struct call *call, struct held *copy,
                  struct pending_reply *request)
{
    if (request == NULL) {
        held_free(copy);
        return;
    }
    request->reviewed = copy;
    copy->submitted_ms = clock_boot_ms();
    copy->may_retry = call->review & REVIEW_MAY_RETRY;
    t->n_retryable += copy->may_retry;
    t->bytes += copy->bytes;
    if (copy->may_retry && (call->command->flags & COMMAND_ROUTED) != COMMAND_READ)
        call->session->waiting = SESSION_HELD;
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
    t->held_bytes += copy->bytes;
    call->session->waiting = SESSION_HELD;
    call->session->filtered = false;
}

bool review_request(struct conn_requests *t, struct pending_reply *request, struct reply *to)
{
    struct held *copy = request->reviewed;
    struct loop *loop = t->conn->loop;
    struct call call = {.command = command_resolve(copy->argc, copy->argv),
                        .executor = &loop->executor,
                        .store = loop->server->store,
                        .session = &t->conn->session,
                        .reply = to,
                        .argc = copy->argc,
                        .argv = copy->argv,
                        .now_ms = loop->now_ms,
                        .silent = request->silent,
                        .review = copy->may_retry ? REVIEW_MAY_RETRY : REVIEW_MAY_DELAY};
    enum reviewed_reply reply = copy->may_retry && review_is_retry(request) ? REVIEWED_RETRY
                                : pending_reply_starts_with(request, "-")   ? REVIEWED_ERROR
                                                                            : REVIEWED_SUCCESS;
    size_t before = to->bytes;
    enum review_result result =
        t->retry_at != NULL ? REVIEW_RETRY : filters_review(&call, reply, copy->submitted_ms);

    if (result == REVIEW_DELAY) {
        suspend_begin(t, SUSPEND_CONDITION);
        return false;
    }
    if (request->silent) reply_rewind(to, before);
    request->silent |= result != REVIEW_SEND;
    request->reviewed = NULL;
    t->n_retryable -= copy->may_retry;
    if (result == REVIEW_RETRY) {
        review_hold(t, copy, &call);
    } else {
        t->bytes -= copy->bytes;
        held_free(copy);
    }
    return true;
}
