/* This file stores and delivers pending replies (see pending_reply.h). */
#include "core/command/promise.h"

#include <string.h>

#include "core/base/mem.h"

struct promise *promise_said(struct reply *reply, bool silent)
{
    struct promise *promise = mem_alloc(MEM_CONN, sizeof *promise);

    if (promise == NULL) return NULL;
    *promise = (struct promise){.bytes = sizeof *promise, .silent = silent, .done = true};
    promise_keep_reply(promise, reply);
    return promise;
}

void promise_keep_reply(struct promise *promise, struct reply *reply)
{
    size_t bytes = reply_waiting(reply);

    if (promise->silent && bytes == 0) return;
    if (bytes <= REQUEST_SAID_BYTES && reply->n_blobs == 0 && !reply->failed) {
        memcpy(promise->said, reply->at + reply->start, bytes);
        promise->said_bytes = (uint8_t)bytes;
        reply_begin(reply, reply->proto, reply->limit);
        return;
    }
    promise->long_reply = mem_zalloc(MEM_BUFFER, sizeof *promise->long_reply);
    /* If this allocation fails, pending_reply_append_to() later sends an -OOM error. */
    if (promise->long_reply == NULL) return;
    reply_move_rest(promise->long_reply, reply, 0);
}

struct reply promise_peek_reply(struct promise *promise)
{
    if (promise->long_reply != NULL) return *promise->long_reply;
    return (struct reply){.at = promise->said, .bytes = promise->said_bytes};
}

bool promise_says(struct promise *promise, const char *prefix)
{
    const struct reply said = promise_peek_reply(promise);

    return said.bytes - said.start >= strlen(prefix) &&
           memcmp(said.at + said.start, prefix, strlen(prefix)) == 0;
}

void promise_reply(struct promise *promise, struct reply *to)
{
    if (promise->silent) return;
    if (promise->long_reply != NULL) reply_move_rest(to, promise->long_reply, 0);
    else if (promise->said_bytes != 0) reply_raw(to, promise->said, promise->said_bytes);
    else reply_error(to, "OOM the machine has no memory left for this reply");
}

void promise_drop_reply(struct promise *promise)
{
    promise->said_bytes = 0;
    if (promise->long_reply == NULL) return;
    reply_free(promise->long_reply);
    mem_free(MEM_BUFFER, promise->long_reply);
    promise->long_reply = NULL;
}

void promise_free(struct promise *promise)
{
    promise_drop_reply(promise);
    mem_free(MEM_CONN, promise);
}
