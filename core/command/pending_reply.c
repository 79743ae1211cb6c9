/* This file stores and delivers pending replies (see pending_reply.h). */
#include "core/command/pending_reply.h"

#include <string.h>

#include "core/base/mem.h"
#include "core/base/mem_limit.h"

/* A reply of a write up to this size may use the reserve, so that pops work on a full node. */
#define SMALL_WRITE_REPLY_BYTES 8192u

static uint64_t stored_max, sent_max;

void pending_reply_set_limits(uint64_t stored_bytes, uint64_t sent_bytes)
{
    STORE_RELAXED(stored_max, stored_bytes);
    STORE_RELAXED(sent_max, sent_bytes);
}

uint64_t pending_reply_limit(void) { return LOAD_RELAXED(stored_max); }

void pending_reply_begin(struct reply *reply, int proto)
{
    reply_begin(reply, proto, pending_reply_limit());
}

void pending_reply_begin_write(struct reply *reply, int proto)
{
    reply_begin(reply, proto,
                mem_is_available(0) ? LOAD_RELAXED(sent_max) : SMALL_WRITE_REPLY_BYTES);
}

struct pending_reply *pending_reply_new_done(struct reply *reply, bool silent)
{
    struct pending_reply *pending = mem_alloc(MEM_CONN, sizeof *pending);

    if (pending == NULL) return NULL;
    *pending = (struct pending_reply){.bytes = sizeof *pending, .silent = silent, .done = true};
    pending_reply_store(pending, reply);
    return pending;
}

bool pending_reply_store(struct pending_reply *pending, struct reply *reply)
{
    size_t bytes = reply_waiting(reply);

    if (pending->silent && bytes == 0) return true;
    if (bytes <= REQUEST_INLINE_REPLY_BYTES && reply->n_blobs == 0 && !reply->failed) {
        memcpy(pending->inline_reply, reply->at + reply->start, bytes);
        pending->inline_reply_bytes = (uint8_t)bytes;
        reply_begin(reply, reply->proto, reply->limit);
        return true;
    }
    pending->long_reply = mem_zalloc(MEM_BUFFER, sizeof *pending->long_reply);
    /* If that allocation has failed, pending_reply_append_to() later sends an error. */
    if (pending->long_reply != NULL) reply_move_rest(pending->long_reply, reply, 0);
    return pending->long_reply != NULL && !pending->long_reply->failed;
}

struct reply pending_reply_peek(struct pending_reply *pending)
{
    if (pending->long_reply != NULL) return *pending->long_reply;
    return (struct reply){.at = pending->inline_reply, .bytes = pending->inline_reply_bytes};
}

bool pending_reply_starts_with(struct pending_reply *pending, const char *prefix)
{
    const struct reply stored = pending_reply_peek(pending);

    return stored.bytes - stored.start >= strlen(prefix) &&
           memcmp(stored.at + stored.start, prefix, strlen(prefix)) == 0;
}

void pending_reply_append_to(struct pending_reply *pending, struct reply *to)
{
    if (pending->silent) return;
    if (pending->long_reply != NULL) {
        reply_move_rest(to, pending->long_reply, 0);
        return;
    }
    bool was_refusable = mem_set_refusable(false); /* As in reply_move_rest(). */

    if (pending->inline_reply_bytes != 0)
        reply_raw(to, pending->inline_reply, pending->inline_reply_bytes);
    else reply_error(to, "UNCERTAIN out of memory for the reply: the command may have run");
    mem_set_refusable(was_refusable);
}

void pending_reply_clear(struct pending_reply *pending)
{
    pending->inline_reply_bytes = 0;
    if (pending->long_reply == NULL) return;
    reply_free(pending->long_reply);
    mem_free(MEM_BUFFER, pending->long_reply);
    pending->long_reply = NULL;
}

void pending_reply_free(struct pending_reply *pending)
{
    pending_reply_clear(pending);
    mem_free(MEM_CONN, pending);
}
