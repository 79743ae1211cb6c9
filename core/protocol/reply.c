/* This file implements the reply buffer (see reply.h). The functions that write replies come first,
 * followed by the functions that send them. */
#include "core/protocol/reply.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#include "core/base/buffer_poison.h"
#include "core/base/error.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"

#define KEEP_BYTES (256u << 10) /* A buffer of up to this size is kept for reuse. */
#define KEEP_BLOBS 64u
#define FIRST_BYTES 1024u
#define ERROR_BYTES 512u

static void fail(struct reply *reply, enum reply_failure why)
{
    if (reply->failed == REPLY_NO_FAILURE) reply->failed = (uint8_t)why;
    reply->end = reply->bytes; /* This blocks all further writes. */
}

/* set_end() sets reply->end to the end of the buffer, or to the output limit if that comes
 * first. */
static void set_end(struct reply *reply)
{
    size_t most = reply->capacity;

    if (reply->failed != REPLY_NO_FAILURE) {
        most = reply->bytes;
    } else if (reply->limit != 0) {
        size_t left = reply->limit > reply->blob_bytes ? reply->limit - reply->blob_bytes : 0;
        if (left < most - reply->start) most = reply->start + left;
        if (most < reply->bytes) most = reply->bytes;
    }
    reply->end = most;
}

/* fits_limit() returns true if the limit allows, or was raised to allow, this many more buffered
 * bytes and blob bytes. */
static bool fits_limit(struct reply *reply, size_t bytes, size_t blob_bytes)
{
    size_t waiting = reply_waiting(reply), more = bytes + blob_bytes;

    if (more > SIZE_MAX / 4 - waiting) return false;
    if (reply->limit == 0 || waiting + more <= reply->limit) return true;
    if (reply->extend == NULL) return false;
    size_t limit = reply->extend(reply, waiting + more, reply->bytes - reply->start + bytes);

    if (limit != 0) reply->limit = limit;
    return limit != 0;
}

/* next_capacity() returns the size to which a full buffer grows. All of it counts towards the
 * memory limit, so the steps are smaller near that limit. */
static size_t next_capacity(const struct reply *reply)
{
    size_t now = reply->capacity, most = reply->extend != NULL ? 0 : reply->limit;
    size_t capacity = now < FIRST_BYTES ? FIRST_BYTES : now * 2;

    if (now >= KEEP_BYTES && !mem_is_available(4 * now)) capacity = mem_capacity_of(now + now / 8);
    return most == 0 || capacity < reply->start + most ? capacity : reply->start + most;
}

char *reply_grow(struct reply *reply, size_t bytes)
{
    size_t capacity;
    char *to;

    if (reply->failed != REPLY_NO_FAILURE) return NULL;
    if (!fits_limit(reply, bytes, 0)) {
        fail(reply, REPLY_OVER_LIMIT);
        return NULL;
    }
    if (reply->capacity - reply->bytes < bytes) {
        capacity = next_capacity(reply);
        if (capacity < reply->bytes + bytes) capacity = reply->bytes + bytes;
        to = mem_realloc(MEM_BUFFER, reply->at, capacity);
        if (to == NULL) {
            fail(reply, REPLY_NOMEM);
            return NULL;
        }
        reply->at = to;
        reply->capacity = capacity;
    }
    set_end(reply);
    return reply->at + reply->bytes;
}

static void drop_blobs(struct reply *reply, uint32_t from)
{
    for (uint32_t i = from; i < reply->n_blobs; i++) {
        reply->blob_bytes -= reply->blobs[i].n;
        blob_drop(reply->blobs[i].blob);
    }
    reply->n_blobs = from;
}

static inline void begin_empty(struct reply *reply, int proto, size_t limit_bytes)
{
    reply->start = reply->bytes = 0;
    reply->blob_start = reply->n_blobs = 0;
    reply->failed = REPLY_NO_FAILURE;
    reply->proto = (uint8_t)proto;
    reply->limit = limit_bytes;
    set_end(reply);
}

/* The function is not inlined, so that the usual case saves no registers. */
static __attribute__((noinline)) void begin_freeing(struct reply *reply, int proto,
                                                    size_t limit_bytes)
{
    drop_blobs(reply, reply->blob_start);
    if (reply->capacity > KEEP_BYTES) {
        mem_free(MEM_BUFFER, reply->at);
        reply->at = NULL;
        reply->capacity = 0;
    }
    if (reply->blobs_capacity > KEEP_BLOBS) {
        mem_free(MEM_BUFFER, reply->blobs);
        reply->blobs = NULL;
        reply->blobs_capacity = 0;
    }
    begin_empty(reply, proto, limit_bytes);
}

void reply_begin(struct reply *reply, int proto, size_t limit_bytes)
{
    buffer_poison(reply->at, reply->bytes);
    if (reply->n_blobs != 0 || reply->capacity > KEEP_BYTES || reply->blobs_capacity > KEEP_BLOBS)
        begin_freeing(reply, proto, limit_bytes);
    else begin_empty(reply, proto, limit_bytes);
}

void reply_free(struct reply *reply)
{
    drop_blobs(reply, reply->blob_start);
    mem_free(MEM_BUFFER, reply->at);
    mem_free(MEM_BUFFER, reply->blobs);
    *reply = (struct reply){0};
}

void reply_line(struct reply *reply, char mark, const char *text, size_t n)
{
    char *at = reply_reserve(reply, n + 3);

    if (at == NULL) return;
    *at = mark;
    if (n > 0) memcpy(at + 1, text, n);
    memcpy(at + 1 + n, "\r\n", 2);
    reply->bytes += n + 3;
}

void reply_simple(struct reply *reply, const char *text)
{
    reply_line(reply, '+', text, strlen(text));
}

void reply_bulk_int(struct reply *reply, int64_t value)
{
    char digits[20];

    reply_bulk(reply, digits, bytes_from_i64(digits, value));
}

void reply_double(struct reply *reply, double value)
{
    char text[40];
    int n = 0;

    /* Most sorted set scores are integers. */
    if (value != 0 && fabs(value) < 1e15 && value == (double)(int64_t)value) {
        n = (int)bytes_from_i64(text, (int64_t)value);
    } else if (isnan(value)) {
        n = snprintf(text, sizeof text, "nan");
    } else {
        for (int digits = 15; digits <= 17; digits++) {
            n = snprintf(text, sizeof text, "%.*g", digits, value);
            if (strtod(text, NULL) == value) break;
        }
    }
    if (reply->proto == 3) reply_line(reply, ',', text, (size_t)n);
    else reply_bulk(reply, text, (size_t)n);
}

void reply_big_number(struct reply *reply, struct loom_slice digits)
{
    if (reply->proto == 3) reply_line(reply, '(', digits.data, digits.len);
    else reply_bulk(reply, digits.data, digits.len);
}

void reply_verbatim(struct reply *reply, const char *kind, struct loom_slice text)
{
    ASSERT(strlen(kind) == 3);
    if (reply->proto != 3) {
        reply_bulk(reply, text.data, text.len);
        return;
    }
    char *at = reply_reserve(reply, text.len + REPLY_HEAD_BYTES + 6);

    if (at == NULL) return;
    at = stpcpy(stpcpy(reply_head(at, '=', text.len + 4), kind), ":");
    if (text.len > 0) at = mempcpy(at, text.data, text.len);
    reply_commit(reply, mempcpy(at, "\r\n", 2));
}

void reply_error(struct reply *reply, const char *format, ...)
{
    char *at = reply_reserve(reply, ERROR_BYTES + 3);
    va_list args;
    int n;

    if (at == NULL) return;
    at[0] = '-';
    va_start(args, format);
    n = vsnprintf(at + 1, ERROR_BYTES, format, args);
    va_end(args);
    if (n < 0) n = 0;
    if (n >= (int)ERROR_BYTES) n = (int)ERROR_BYTES - 1;
    at++;
    for (char *end = at + n; at < end; at++)
        if (*at == '\r' || *at == '\n') *at = ' ';
    reply_commit(reply, mempcpy(at, "\r\n", 2));
}

void reply_blob_raw(struct reply *reply, struct blob *blob, const char *from, size_t n)
{
    if (reply->failed != REPLY_NO_FAILURE) return;
    if (!fits_limit(reply, 0, n)) {
        fail(reply, REPLY_OVER_LIMIT);
        return;
    }
    if (reply->n_blobs == reply->blobs_capacity) {
        uint32_t capacity = reply->blobs_capacity ? reply->blobs_capacity * 2 : 8;
        struct reply_blob *blobs = mem_realloc(MEM_BUFFER, reply->blobs, capacity * sizeof *blobs);
        if (blobs == NULL) {
            fail(reply, REPLY_NOMEM);
            return;
        }
        reply->blobs = blobs;
        reply->blobs_capacity = capacity;
    }
    /* The reference is taken last, so that a failure leaks nothing. */
    reply->blobs[reply->n_blobs++] = (struct reply_blob){reply->bytes, blob_hold(blob), from, n};
    reply->blob_bytes += n;
    set_end(reply);
}

void reply_blob(struct reply *reply, struct blob *blob, const char *from, size_t n)
{
    reply_head_only(reply, '$', n);
    if (n > 0) reply_blob_raw(reply, blob, from, n);
    reply_raw(reply, "\r\n", 2);
}

size_t reply_later(struct reply *reply)
{
    size_t offset = reply->bytes;

    if (reply_reserve(reply, REPLY_HEAD_BYTES) != NULL) reply->bytes += REPLY_HEAD_BYTES;
    return offset;
}

/* head_at() writes a header into the space reserved by reply_later() and closes the gap after
 * it. */
static void head_at(struct reply *reply, size_t offset, char mark, uint64_t n)
{
    size_t after = offset + REPLY_HEAD_BYTES, gap;
    char *end;

    if (reply->failed != REPLY_NO_FAILURE) return;
    ASSERT(offset >= reply->start && after <= reply->bytes);
    end = reply_head(reply->at + offset, mark, n);
    gap = (size_t)(reply->at + after - end);
    memmove(end, reply->at + after, reply->bytes - after);
    reply->bytes -= gap;
    for (uint32_t i = reply->n_blobs; i > reply->blob_start && reply->blobs[i - 1].at > offset; i--)
        reply->blobs[i - 1].at -= gap;
}

void reply_array_at(struct reply *reply, size_t offset, uint64_t n)
{
    head_at(reply, offset, '*', n);
}

void reply_map_at(struct reply *reply, size_t offset, uint64_t n)
{
    if (reply->proto == 3) head_at(reply, offset, '%', n);
    else head_at(reply, offset, '*', 2 * n);
}

void reply_rewind(struct reply *reply, size_t bytes)
{
    uint32_t keep = reply->n_blobs;

    ASSERT(bytes >= reply->start && bytes <= reply->bytes);
    /* A blob always lies between its header and its CRLF, so it is never exactly at the rewind
     * position. */
    while (keep > reply->blob_start && reply->blobs[keep - 1].at > bytes) keep--;
    drop_blobs(reply, keep);
    reply->bytes = bytes;
    set_end(reply);
}

/* This iterator returns a range of the output in sending order, alternating between buffered bytes
 * and blobs. */
struct walk {
    const struct reply *reply;
    size_t skip, left; /* The bytes before the range, and its remaining length. */
    size_t at;         /* Offset in the reply's buffer. */
    uint32_t next;     /* Index of the next blob. */
    struct loom_slice chunk;
    struct blob *blob; /* It holds the chunk, or is NULL if the chunk is from the buffer. */
};
#define WALK(r, offset, n) {r, offset, n, .at = (r)->start, .next = (r)->blob_start}

/* walk_next() advances to the next non-empty chunk, or returns false at the end. */
static inline bool walk_next(struct walk *w)
{
    for (const struct reply *r = w->reply; w->left > 0; w->skip -= w->chunk.len) {
        size_t until = w->next < r->n_blobs ? r->blobs[w->next].at : r->bytes;

        if (w->at == until && w->next == r->n_blobs) break;
        const struct reply_blob *b = w->at == until ? &r->blobs[w->next++] : NULL;

        w->chunk = b != NULL ? slice_of(b->from, b->n) : slice_of(r->at + w->at, until - w->at);
        w->blob = b != NULL ? b->blob : NULL;
        w->at = until;
        if (w->skip >= w->chunk.len) continue;
        w->chunk = slice_of(w->chunk.data + w->skip, MIN(w->chunk.len - w->skip, w->left));
        w->left -= w->chunk.len;
        w->skip = 0;
        return true;
    }
    return false;
}

size_t reply_iovecs(const struct reply *reply, size_t offset, struct iovec *ret, size_t cap)
{
    size_t n = 0;

    for (struct walk w = WALK(reply, offset, SIZE_MAX); n < cap && walk_next(&w);)
        ret[n++] = (struct iovec){(char *)(uintptr_t)w.chunk.data, w.chunk.len};
    return n;
}

/* compact() moves the unsent bytes to the front of the buffer once they are no more than the sent
 * bytes. Each byte is thus moved at most once on average. */
static void compact(struct reply *reply)
{
    size_t unsent = reply->bytes - reply->start;

    if (reply->start < unsent || reply->start == 0) return;
    memmove(reply->at, reply->at + reply->start, unsent);
    for (uint32_t i = reply->blob_start; i < reply->n_blobs; i++)
        reply->blobs[i].at -= reply->start;
    reply->start = 0;
    reply->bytes = unsent;
}

static void compact_blobs(struct reply *reply)
{
    uint32_t unsent = reply->n_blobs - reply->blob_start;

    if (reply->blob_start < unsent || reply->blob_start == 0) return;
    memmove(reply->blobs, reply->blobs + reply->blob_start, unsent * sizeof *reply->blobs);
    reply->blob_start = 0;
    reply->n_blobs = unsent;
}

void reply_cut(struct reply *reply, size_t n)
{
    ASSERT(n <= reply_waiting(reply));
    while (n > 0) {
        bool more = reply->blob_start < reply->n_blobs;
        struct reply_blob *blob = more ? &reply->blobs[reply->blob_start] : NULL;
        size_t before = (more ? blob->at : reply->bytes) - reply->start;
        size_t step = n < before ? n : before;
        reply->start += step;
        n -= step;
        if (n == 0 || !more) break;
        step = n < blob->n ? n : blob->n;
        blob->from += step;
        blob->n -= step;
        reply->blob_bytes -= step;
        n -= step;
        if (blob->n > 0) break;
        blob_drop(blob->blob);
        reply->blob_start++;
    }
    compact(reply);
    compact_blobs(reply);
    set_end(reply);
}

void reply_copy(struct reply *to, const struct reply *from, size_t offset, size_t n)
{
    for (struct walk w = WALK(from, offset, n); to->failed == REPLY_NO_FAILURE && walk_next(&w);) {
        if (w.blob == NULL) reply_raw(to, w.chunk.data, w.chunk.len);
        else reply_blob_raw(to, w.blob, w.chunk.data, w.chunk.len);
    }
}

void reply_flatten(const struct reply *reply, size_t offset, char *to, size_t n)
{
    for (struct walk w = WALK(reply, offset, n); walk_next(&w);)
        to = mempcpy(to, w.chunk.data, w.chunk.len);
}

/* take_buffers() gives the buffers of `from` to the empty reply `to`, and returns false if the
 * output should be copied instead. */
static bool take_buffers(struct reply *to, struct reply *from)
{
    if (from->bytes <= KEEP_BYTES || from->start != 0 || from->failed != REPLY_NO_FAILURE ||
        to->bytes != 0 || to->n_blobs != 0 || to->failed != REPLY_NO_FAILURE ||
        !fits_limit(to, from->bytes, from->blob_bytes))
        return false;
    const struct reply empty = *to, full = *from;

    *to = full;
    *from = empty;
    to->limit = empty.limit, from->limit = full.limit;
    to->proto = empty.proto, from->proto = full.proto;
    to->extend = empty.extend, from->extend = full.extend;
    set_end(to);
    return true;
}

void reply_move_rest(struct reply *to, struct reply *from, size_t offset)
{
    /* Only a reply without a limit is cut, because its owner keeps no offsets into it. */
    if ((offset == 0 || to->limit == 0) && take_buffers(to, from)) {
        reply_cut(to, offset);
    } else {
        /* The original is freed at once, and a refusal would cost the client its connection. */
        bool was_refusable = mem_set_refusable(mem_is_refusable && from->bytes > MEM_LARGE_BYTES);

        reply_copy(to, from, offset, SIZE_MAX);
        mem_set_refusable(was_refusable);
    }
    if (from->failed != REPLY_NO_FAILURE && to->failed == REPLY_NO_FAILURE)
        fail(to, (enum reply_failure)from->failed);
    reply_begin(from, from->proto, from->limit);
}

void reply_move_front(struct reply *to, struct reply *from, size_t n)
{
    reply_copy(to, from, 0, n);
    reply_cut(from, n);
}
