/* This file implements the incremental command parser (see pending.h) and the functions of resp.h
 * that deal with an incomplete command. */
#include "core/protocol/pending.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "core/base/blob.h"
#include "core/base/error.h"
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "core/protocol/inline.h"

#define BATCH_ERROR_BYTES sizeof(((struct resp_batch *)NULL)->error)
/* A blob grows to at least this size. Clients that have hardly begun must not fill the memory. */
#define BLOB_FIRST_BYTES ((UINT64_C(112) << 10) - sizeof(struct blob))
/* A smaller remainder is not worth a separate read into the blob. */
#define DIRECT_READ_MIN_BYTES (16u << 10)

struct resp_pending *pending_new(void)
{
    return mem_zalloc(MEM_BUFFER, sizeof(struct resp_pending));
}

void pending_free(struct resp_pending *p)
{
    if (p->moved_bytes != 0) mem_transfer(MEM_BUFFER, MEM_BLOB, p->moved_bytes);
    for (uint32_t i = 0; p->blobs != NULL && i < p->n_args; i++) blob_drop(p->blobs[i]);
    blob_drop(p->blob);
    mem_free(MEM_BUFFER, p->blobs);
    mem_free(MEM_BUFFER, p->args);
    mem_free(MEM_BUFFER, p->text);
    scratch_reset(&p->scratch, 0);
    mem_free(MEM_BUFFER, p);
}

static enum pending_result protocol_error(char *error, const char *text)
{
    snprintf(error, BATCH_ERROR_BYTES, "Protocol error: %s", text);
    return PENDING_ERROR;
}

/* args_grow() doubles the capacity of the argument arrays, up to the announced number. */
static bool args_grow(struct resp_pending *p)
{
    uint32_t capacity = MIN(p->args_capacity ? p->args_capacity * 2 : 8, p->n_expected);
    struct loom_slice *args = mem_realloc(MEM_BUFFER, p->args, capacity * sizeof *args);

    if (args == NULL) return false;
    p->args = args;
    if (p->blobs != NULL) {
        struct blob **blobs = mem_realloc(MEM_BUFFER, p->blobs, capacity * sizeof(struct blob *));
        if (blobs == NULL) return false;
        memset(blobs + p->args_capacity, 0, (capacity - p->args_capacity) * sizeof(struct blob *));
        p->blobs = blobs;
    }
    p->args_capacity = capacity;
    return true;
}

/* args_push() appends the completed argument, and its blob if it has one, to the arrays. */
static bool args_push(struct resp_pending *p)
{
    if (p->n_args == p->args_capacity && !args_grow(p)) return false;
    if (p->blob != NULL && p->blobs == NULL) {
        p->blobs = mem_zalloc(MEM_BUFFER, p->args_capacity * sizeof(struct blob *));
        if (p->blobs == NULL) return false;
    }
    if (p->blob != NULL) {
        p->blob->bytes = p->body_bytes; /* The blob's length excludes the CRLF. */
        p->blobs[p->n_args] = p->blob;
        p->blobs_bytes += p->body_bytes;
    }
    p->args[p->n_args++] = slice_of(p->body, p->body_bytes);
    p->blob = NULL;
    return true;
}

/* blob_grow() grows the blob to about `capacity`. The final size includes the CRLF, so that one
 * read can receive both. Growing may copy the blob while the thread's other clients wait, so the
 * full announced length is allocated once an eighth of it has arrived. */
static bool blob_grow(struct resp_pending *p, uint64_t capacity)
{
    uint64_t all = p->whole_bytes;

    if (capacity + DIRECT_READ_MIN_BYTES > all || p->n_body >= all / 8) capacity = all;
    struct blob *blob = p->blob ? blob_resize(p->blob, capacity) : blob_new(capacity);

    if (blob == NULL) return false;
    uint64_t grown = capacity - (p->blob ? p->blob_capacity : 0);

    mem_transfer(MEM_BLOB, MEM_BUFFER, grown);
    p->moved_bytes += grown;
    p->blob = blob;
    p->blob_capacity = capacity;
    p->body = blob_data(blob);
    return true;
}

/* blob_begin() allocates only for the bytes at hand, so that the rest can wait for memory. The rest
 * is included if it is too small to wait, or smaller than the part that growing would copy. */
static bool blob_begin(struct resp_pending *p, size_t at_hand)
{
    return blob_grow(p, p->body_bytes > MAX(MEM_STEP_BYTES, 2 * at_hand) ? at_hand : p->body_bytes);
}

bool resp_reserve(struct resp_pending *p)
{
    if (p == NULL || p->blob == NULL || p->n_body < p->blob_capacity) return true;
    bool was_refusable = mem_set_refusable(true);
    bool has_grown = blob_grow(p, MAX(2 * p->blob_capacity, BLOB_FIRST_BYTES));

    mem_set_refusable(was_refusable);
    return has_grown;
}

/* line_feed() collects a line in p->line, without its CRLF. It returns PENDING_NEED_MORE,
 * PENDING_READY, or PENDING_ERROR if the line is too long. */
static enum pending_result line_feed(struct resp_pending *p, struct loom_slice *input)
{
    while (input->len > 0) {
        char c = *input->data++;
        input->len--;
        p->n_taken++;
        if (c == '\n' && p->n_line > 0 && p->line[p->n_line - 1] == '\r') {
            p->n_line--;
            return PENDING_READY;
        }
        if (p->n_line == sizeof p->line) return PENDING_ERROR;
        p->line[p->n_line++] = c;
    }
    return PENDING_NEED_MORE;
}

static enum pending_result count_feed(struct resp_pending *p, const struct resp_limits *limits,
                                      struct loom_slice *input, char *error)
{
    int64_t n;
    enum pending_result r = line_feed(p, input);

    if (r == PENDING_ERROR) return protocol_error(error, "too big mbulk count string");
    if (r != PENDING_READY) return r;
    if (!bytes_to_i64(slice_of(p->line + 1, p->n_line - 1), &n) || n > INT32_MAX)
        return protocol_error(error, "invalid multibulk length");
    if (n > (int64_t)limits->max_args)
        return protocol_error(error, limits->unauthenticated ? "unauthenticated multibulk length"
                                                             : "invalid multibulk length");
    if (n <= 0) return PENDING_NONE;
    p->n_expected = (uint32_t)n;
    p->state = PENDING_LENGTH;
    p->n_line = 0;
    return PENDING_READY;
}

static enum pending_result length_feed(struct resp_pending *p, const struct resp_limits *limits,
                                       struct loom_slice *input, char *error)
{
    int64_t n;
    enum pending_result r;

    if (input->len == 0) return PENDING_NEED_MORE;
    if (p->n_line == 0 && *input->data != '$') {
        unsigned char c = (unsigned char)*input->data;
        snprintf(error, BATCH_ERROR_BYTES,
                 c >= 0x20 && c < 0x7f ? "Protocol error: expected '$', got '%c'"
                                       : "Protocol error: expected '$', got '\\x%02x'",
                 c);
        return PENDING_ERROR;
    }
    r = line_feed(p, input);
    if (r == PENDING_ERROR) return protocol_error(error, "too big bulk count string");
    if (r != PENDING_READY) return r;
    if (!bytes_to_i64(slice_of(p->line + 1, p->n_line - 1), &n) || n < 0)
        return protocol_error(error, "invalid bulk length");
    if ((uint64_t)n > limits->max_bulk_bytes)
        return protocol_error(error, limits->unauthenticated ? "unauthenticated bulk length"
                                                             : "invalid bulk length");
    if (p->n_taken + (uint64_t)n + 2 > limits->max_command_bytes)
        return protocol_error(error, "command exceeds the maximum size");
    p->body_bytes = (uint64_t)n;
    p->whole_bytes = p->body_bytes + 2;
    p->n_body = 0;
    p->n_line = 0;
    p->state = PENDING_BODY;
    if ((uint64_t)n >= limits->big_bulk_bytes || (uint64_t)n >= BLOB_FIRST_BYTES)
        return blob_begin(p, input->len) ? PENDING_READY : PENDING_NOMEM;
    p->body = scratch_take(&p->scratch, p->whole_bytes);
    return p->body ? PENDING_READY : PENDING_NOMEM;
}

static enum pending_result body_feed(struct resp_pending *p, struct loom_slice *input, char *error)
{
    while (p->n_body < p->whole_bytes && input->len > 0) {
        if (!resp_reserve(p)) return PENDING_NOMEM;
        uint64_t n = MIN((p->blob ? p->blob_capacity : p->whole_bytes) - p->n_body, input->len);

        memcpy(p->body + p->n_body, input->data, n);
        input->data += n;
        input->len -= n;
        p->n_body += n;
        p->n_taken += n;
    }
    /* The CRLF is checked only when both bytes have arrived, so that the result does not depend on
     * how the input was split. */
    if (p->n_body < p->whole_bytes) return PENDING_NEED_MORE;
    if (memcmp(p->body + p->body_bytes, "\r\n", p->whole_bytes - p->body_bytes) != 0)
        return protocol_error(error, "expected CRLF after a bulk string");
    if (!args_push(p)) return PENDING_NOMEM;
    p->state = PENDING_LENGTH;
    return PENDING_READY;
}

static bool text_push(struct resp_pending *p, struct loom_slice chunk)
{
    if (p->text_capacity - p->n_text < chunk.len) {
        size_t capacity = (p->n_text + chunk.len) * 2;
        char *text = mem_realloc(MEM_BUFFER, p->text, capacity);
        if (text == NULL) return false;
        p->text = text;
        p->text_capacity = capacity;
    }
    memcpy(p->text + p->n_text, chunk.data, chunk.len);
    p->n_text += chunk.len;
    return true;
}

/* inline_ready() splits the complete line in p->text, which includes its newline, into
 * arguments. */
static enum pending_result inline_ready(struct resp_pending *p, char *error)
{
    struct loom_slice line = slice_of(p->text, p->n_text);
    bool http = inline_is_http(line);
    size_t n_most = http ? 1 : inline_count(line);
    int n;

    if (n_most == 0) return PENDING_NONE;
    p->args = mem_alloc(MEM_BUFFER, n_most * sizeof *p->args);
    if (p->args == NULL) return PENDING_NOMEM;
    if (http) {
        p->args[0] = line;
        p->n_args = 1;
        return PENDING_IS_HTTP;
    }
    n = inline_split(p->text, p->n_text - 1, p->args);
    if (n < 0) return protocol_error(error, "unbalanced quotes in request");
    p->n_args = (uint32_t)n;
    return PENDING_READY;
}

static enum pending_result inline_feed(struct resp_pending *p, const struct resp_limits *limits,
                                       struct loom_slice *input, char *error)
{
    if (input->len == 0) return PENDING_NEED_MORE;
    const char *newline = memchr(input->data, '\n', input->len);
    size_t n = newline ? (size_t)(newline - input->data) : input->len;

    if (p->n_text + n > limits->max_inline_bytes)
        return protocol_error(error, "too big inline request");
    n += newline != NULL;
    if (!text_push(p, slice_of(input->data, n))) return PENDING_NOMEM;
    input->data += n;
    input->len -= n;
    return newline ? inline_ready(p, error) : PENDING_NEED_MORE;
}

enum pending_result pending_feed(struct resp_pending *p, const struct resp_limits *limits,
                                 struct loom_slice *input, char *error)
{
    enum pending_result r;

    do {
        switch (p->state) {
        case PENDING_START:
            if (input->len == 0) return PENDING_NEED_MORE;
            p->state = *input->data == '*' ? PENDING_COUNT : PENDING_INLINE;
            r = PENDING_READY;
            break;
        case PENDING_COUNT: r = count_feed(p, limits, input, error); break;
        case PENDING_LENGTH: r = length_feed(p, limits, input, error); break;
        case PENDING_BODY: r = body_feed(p, input, error); break;
        default: return inline_feed(p, limits, input, error);
        }
    } while (r == PENDING_READY && (p->n_args == 0 || p->n_args < p->n_expected));
    return r;
}

bool resp_expect(struct resp_pending **pending, uint64_t bytes, size_t at_hand)
{
    if ((*pending = pending_new()) == NULL) return false;
    **pending = (struct resp_pending){
        .state = PENDING_BODY, .n_expected = 1, .body_bytes = bytes, .whole_bytes = bytes};
    return blob_begin(*pending, at_hand);
}

bool resp_read_buffer(struct resp_pending *p, char **ret_at, size_t *ret_bytes)
{
    if (p == NULL || p->blob == NULL) return false;
    if (p->whole_bytes - p->n_body < DIRECT_READ_MIN_BYTES) return false;
    /* If the blob cannot grow, resp_parse() will fail in the same way and report the error. */
    if (!resp_reserve(p)) return false;
    *ret_at = p->body + p->n_body;
    *ret_bytes = p->blob_capacity - p->n_body;
    return true;
}

void resp_filled(struct resp_pending *p, size_t n)
{
    ASSERT(p->blob != NULL && n <= p->blob_capacity - p->n_body);
    p->n_body += n;
    p->n_taken += n;
}

size_t resp_pending_bytes(const struct resp_pending *p)
{
    if (p == NULL) return 0;
    return sizeof *p + p->scratch.held_bytes + p->text_capacity + p->blobs_bytes +
           p->args_capacity * (sizeof *p->args + (p->blobs ? sizeof *p->blobs : 0)) +
           (p->blob ? p->blob_capacity : 0);
}

uint64_t resp_missing_bytes(const struct resp_pending *p)
{
    if (p == NULL || (p->n_args == 0 && p->blob == NULL)) return 0;
    bool is_in_body = p->state == PENDING_BODY, is_typical = is_in_body && p->blob == NULL;
    uint64_t known = p->n_taken - (is_in_body ? p->n_body : 0) + (is_typical ? p->body_bytes : 0);
    uint64_t each = known / MAX(p->n_args + is_typical, 1) + sizeof *p->args;

    return (p->blob != NULL ? p->whole_bytes - p->blob_capacity : 0) +
           (p->n_expected - p->n_args - is_in_body) * each;
}

void resp_forget(struct resp_pending **pending)
{
    if (*pending != NULL) pending_free(*pending);
    *pending = NULL;
}
