/* A filter can review the reply of a command before it is sent (review() in filter.h). It
 * may delay the reply, replace it, or have the command run again.
 *
 * A command that runs again must not be overtaken by later commands of its client. Only reads may
 * therefore follow a read that may be retried, and they are retried with it. Nothing may follow a
 * write that may be retried.
 *
 * The header is private to core/server.
 * Thread: the connection's loop.
 * Cost: one copy of the command for each reviewed request. */
#ifndef CORE_SERVER_CONN_REVIEW_H
#define CORE_SERVER_CONN_REVIEW_H

#include "core/server/conn_suspend.h"

/* review_may_follow() returns true if the call may be submitted after a read that may be retried.
 * It then marks the call for review. */
bool review_may_follow(struct call *call);
/* review_begin() attaches a copy of the call to its request, or frees it if that is NULL. */
void review_begin(struct conn_requests *t, const struct call *call, struct held *copy,
                  struct pending_reply *request);
/* review_request() reviews the connection's first request, which is complete. It returns false if
 * the reply is delayed. If the stored reply must not be sent, it makes the request silent. */
bool review_request(struct conn_requests *t, struct pending_reply *request, struct reply *to);

static inline bool review_is_retry(struct pending_reply *request)
{
    return request->reviewed != NULL && pending_reply_starts_with(request, "-" CALL_RETRY);
}

#endif
