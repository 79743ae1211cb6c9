/* This file passes replies to the module that reviews them (see conn_review.h). */
#include "core/server/conn_review.h"

#include "core/server/module.h"

static enum review_result review_ask(struct call *call, enum reviewed_reply reply,
                                     uint64_t since_ms)
{
    MODULES_EACH (module)
        if (module->reply_reviewed != NULL) return module->reply_reviewed(call, reply, since_ms);
    return REVIEW_SEND;
}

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
        MODULES_NOTIFY(command_held, call);
    }
    if ((copy->next = *t->retry_at) == NULL) t->held_last = &copy->next;
    *t->retry_at = copy;
    t->retry_at = t->n_retryable > 0 ? &copy->next : NULL;
    t->held_bytes += copy->bytes;
    call->session->waiting = SESSION_HELD;
    call->session->intercepted = false;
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
                        .silent = request->silent};
    enum reviewed_reply reply = copy->may_retry && review_is_retry(request) ? REVIEWED_RETRY
                                : pending_reply_starts_with(request, "-")   ? REVIEWED_ERROR
                                                                            : REVIEWED_SUCCESS;
    size_t before = to->bytes;
    enum review_result result =
        t->retry_at != NULL ? REVIEW_RETRY : review_ask(&call, reply, copy->submitted_ms);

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

bool review_immediate(struct call *call, size_t before)
{
    struct reply *reply = call->reply;
    const struct slice text = slice_of(reply->at + before, reply->bytes - before);

    if (call->session->waiting != SESSION_CLEAR) return false;
    /* Only a logged write can be delayed, so any other reply is final, like an error. */
    if (!slice_begins(text, "-" CALL_RETRY) || requests_of(conn_of(call->session)) == NULL) {
        review_ask(call, REVIEWED_ERROR, 0);
        return false;
    }
    reply_rewind(reply, before);
    if (review_ask(call, REVIEWED_RETRY, 0) != REVIEW_RETRY) return false;
    requests_postpone(call);
    call->session->intercepted = false;
    return true;
}
