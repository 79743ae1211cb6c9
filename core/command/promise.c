/* This file stores and delivers pending replies (see pending_reply.h). */
#include "core/command/promise.h"

#include <string.h>

#include "core/base/mem.h"

struct promise *promise_said(struct reply *reply, bool silent)
{
    struct promise *pending = mem_alloc(MEM_CONN, sizeof *pending);

    if (pending == NULL) return NULL;
    *pending = (struct promise){.bytes = sizeof *pending, .silent = silent, .done = true};
    promise_keep_reply(pending, reply);
    return pending;
}

void promise_keep_reply(struct promise *pending, struct reply *reply)
{
    size_t bytes = reply_waiting(reply);

    if (pending->silent && bytes == 0) return;
    if (bytes <= REQUEST_SAID_BYTES && reply->n_blobs == 0 && !reply->failed) {
        memcpy(pending->said, reply->at + reply->start, bytes);
        pending->said_bytes = (uint8_t)bytes;
        reply_begin(reply, reply->proto, reply->limit);
        return;
    }
    pending->long_reply = mem_zalloc(MEM_BUFFER, sizeof *pending->long_reply);
    /* If this allocation fails, pending_reply_append_to() later sends an -OOM error. */
    if (pending->long_reply == NULL) return;
    reply_move_rest(pending->long_reply, reply, 0);
}

struct reply promise_peek_reply(struct promise *pending)
{
    if (pending->long_reply != NULL) return *pending->long_reply;
    return (struct reply){.at = pending->said, .bytes = pending->said_bytes};
}

bool promise_says(struct promise *pending, const char *prefix)
{
    const struct reply stored = promise_peek_reply(pending);

    return stored.bytes - stored.start >= strlen(prefix) &&
           memcmp(stored.at + stored.start, prefix, strlen(prefix)) == 0;
}

void promise_reply(struct promise *pending, struct reply *to)
{
    if (pending->silent) return;
    if (pending->long_reply != NULL) reply_move_rest(to, pending->long_reply, 0);
    else if (pending->said_bytes != 0) reply_raw(to, pending->said, pending->said_bytes);
    else reply_error(to, "OOM out of system memory while storing the reply");
}

void promise_drop_reply(struct promise *pending)
{
    pending->said_bytes = 0;
    if (pending->long_reply == NULL) return;
    reply_free(pending->long_reply);
    mem_free(MEM_BUFFER, pending->long_reply);
    pending->long_reply = NULL;
}

void promise_free(struct promise *pending)
{
    promise_drop_reply(pending);
    mem_free(MEM_CONN, pending);
}
