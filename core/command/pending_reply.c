/* This file stores and delivers pending replies (see pending_reply.h). */
#include "core/command/pending_reply.h"

#include <string.h>

#include "core/base/mem.h"

/* A reply of at most this size always fits, and is not counted. */
#define UNCOUNTED_BYTES 1024u
#define STEP_BYTES (256u << 10) /* A growing reply is checked after this many bytes. */

/* This is the allocation behind pending_reply.long_reply. */
struct counted_reply {
    struct reply reply; /* This member must be first. */
    size_t counted_bytes;
};

/* The atomic total size of the stored replies of this process, and its limit. */
static uint64_t stored_bytes, stored_max;
static const uint64_t *charged_kib;

void pending_reply_set_limit(uint64_t bytes, const uint64_t *others_kib)
{
    STORE_RELAXED(charged_kib, others_kib);
    __atomic_store_n(&stored_max, bytes, __ATOMIC_RELEASE);
}

uint64_t pending_reply_limit(void) { return LOAD_RELAXED(stored_max); }

static bool fits_common_limit(size_t bytes)
{
    uint64_t most = __atomic_load_n(&stored_max, __ATOMIC_ACQUIRE);

    if (most == 0) return true;
    const uint64_t *others_kib = LOAD_RELAXED(charged_kib);

    /* The eighth leaves space for small replies while other clients use their whole budget. */
    return LOAD_RELAXED(stored_bytes) + (LOAD_RELAXED(*others_kib) << 10) + bytes <=
           most + most / 8;
}

static bool may_store_reply(const struct reply *reply)
{
    size_t bytes = reply->bytes - reply->start;

    if (reply->failed == REPLY_OVER_LIMIT) return false;
    return bytes <= UNCOUNTED_BYTES || fits_common_limit(bytes);
}

size_t pending_reply_growth_bytes(const struct reply *reply, size_t buffered, size_t step)
{
    /* A buffer of more than half the limit has its final size (see next_capacity() in reply.c). */
    bool grows = reply->start + buffered + step > reply->capacity;

    return grows && buffered + reply->bytes <= LOAD_RELAXED(stored_max) ? reply->bytes : 0;
}

static size_t extend_stored(struct reply *reply, size_t waiting, size_t buffered)
{
    uint64_t most = LOAD_RELAXED(stored_max);

    reply->expected_max = most;
    buffered += pending_reply_growth_bytes(reply, buffered, STEP_BYTES);
    return (most == 0 || waiting <= most) && fits_common_limit(buffered) ? waiting + STEP_BYTES : 0;
}

void pending_reply_begin(struct reply *reply, int proto)
{
    reply->extend = extend_stored;
    reply_begin(reply, proto, LOAD_RELAXED(stored_max) != 0 ? STEP_BYTES : 0);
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

    /* If this allocation fails, pending_reply_append_to() later sends an error. */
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
    if (!may_store_reply(reply)) replace_with_error(reply);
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
    else reply_error(to, "UNCERTAIN out of memory for the reply: the command may have run");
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
