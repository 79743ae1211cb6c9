/* This file stores and delivers pending replies (see pending_reply.h). */
#include "core/command/pending_reply.h"

#include <string.h>

#include "core/base/mem.h"

/* A reply of at most this size always fits, and is not counted. */
#define UNCOUNTED_BYTES 1024u

/* This is the allocation behind pending_reply.long_reply. */
struct counted_reply {
    struct reply reply; /* This member must be first. */
    size_t counted_bytes;
};

/* The atomic total size of the stored replies of this process, and its limit. */
static uint64_t stored_bytes, stored_max;

void pending_reply_set_limit(uint64_t bytes) { METRIC_SET(stored_max, bytes); }

uint64_t pending_reply_limit(void) { return METRIC_READ(stored_max); }

static bool may_store(const struct reply *reply)
{
    size_t bytes = reply->bytes - reply->start;

    if (reply->failed == REPLY_OVER_LIMIT) return false;
    return bytes <= UNCOUNTED_BYTES || METRIC_READ(stored_max) == 0 ||
           METRIC_READ(stored_bytes) + bytes <= METRIC_READ(stored_max);
}

struct pending_reply *pending_reply_new_done(struct reply *reply, bool silent)
{
    struct pending_reply *pending = mem_alloc(MEM_CONN, sizeof *pending);

    if (pending == NULL) return NULL;
    *pending = (struct pending_reply){.bytes = sizeof *pending, .silent = silent, .done = true};
    pending_reply_store(pending, reply);
    return pending;
}

void pending_reply_store(struct pending_reply *pending, struct reply *reply)
{
    size_t bytes = reply_waiting(reply);

    if (pending->silent && bytes == 0) return;
    if (bytes <= REQUEST_INLINE_REPLY_BYTES && reply->n_blobs == 0 && !reply->failed) {
        memcpy(pending->inline_reply, reply->at + reply->start, bytes);
        pending->inline_reply_bytes = (uint8_t)bytes;
        reply_begin(reply, reply->proto, reply->limit);
        return;
    }
    struct counted_reply *counted = mem_zalloc(MEM_BUFFER, sizeof *counted);

    /* If this allocation fails, pending_reply_append_to() later sends an -OOM error. */
    if (counted == NULL) return;
    if (reply->bytes - reply->start > UNCOUNTED_BYTES) {
        counted->counted_bytes = reply->bytes - reply->start;
        __atomic_fetch_add(&stored_bytes, counted->counted_bytes, __ATOMIC_RELAXED);
    }
    pending->long_reply = &counted->reply;
    reply_move_rest(pending->long_reply, reply, 0);
}

static __attribute__((noinline, cold)) void replace_with_error(struct reply *reply)
{
    reply_begin(reply, reply->proto, reply->limit);
    reply_error(reply, "OOM the command was executed, but its reply does not fit in "
                       "server.client_memory_max");
}

void pending_reply_store_one(struct pending_reply *pending, struct reply *reply)
{
    if (!may_store(reply)) replace_with_error(reply);
    pending_reply_store(pending, reply);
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
    if (pending->long_reply != NULL) reply_move_rest(to, pending->long_reply, 0);
    else if (pending->inline_reply_bytes != 0)
        reply_raw(to, pending->inline_reply, pending->inline_reply_bytes);
    else reply_error(to, "OOM out of system memory while storing the reply");
}

void pending_reply_clear(struct pending_reply *pending)
{
    pending->inline_reply_bytes = 0;
    if (pending->long_reply == NULL) return;
    size_t counted_bytes = ((struct counted_reply *)(void *)pending->long_reply)->counted_bytes;

    if (counted_bytes != 0) __atomic_fetch_sub(&stored_bytes, counted_bytes, __ATOMIC_RELAXED);
    reply_free(pending->long_reply);
    mem_free(MEM_BUFFER, pending->long_reply);
    pending->long_reply = NULL;
}

void pending_reply_free(struct pending_reply *pending)
{
    pending_reply_clear(pending);
    mem_free(MEM_CONN, pending);
}
