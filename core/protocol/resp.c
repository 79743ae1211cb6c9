/* This file implements the fast path of the request parser, for commands that are completely in the
 * input (see resp.h). pending.c has the slow path.
 *
 * The fast path never rejects a command. It leaves anything unusual (a sign, an exceeded limit, a
 * missing end) to the slow path, which parses the command again from its start. For an incomplete
 * command this happens at most once per input, so the work stays linear. */
#include "core/protocol/resp.h"

#include "core/protocol/pending.h"

/* A thread keeps this much scratch memory between batches. */
#define SCRATCH_KEEP_BYTES (128u << 10)

/* number() parses a type byte, a number of at most 9 digits without sign or leading zeros, and
 * CRLF. It returns the position after the CRLF, or NULL for any other input. */
static inline const char *number(const char *p, const char *end, uint32_t *ret)
{
    uint32_t value;

    if (end - p < 4) return NULL;
    value = (uint32_t)(unsigned char)p[1] - '0';
    if (value > 9) return NULL;
    if (__builtin_expect(p[2] == '\r', 1)) {
        *ret = value;
        return p[3] == '\n' ? p + 4 : NULL;
    }
    if (value == 0) return NULL;
    end = end - p > 12 ? p + 12 : end;
    for (p += 2; p < end; p++) {
        uint32_t digit = (uint32_t)(unsigned char)*p - '0';
        if (digit > 9) break;
        value = value * 10 + digit;
    }
    if (end - p < 2 || p[0] != '\r' || p[1] != '\n') return NULL;
    *ret = value;
    return p + 2;
}

/* parse_whole() parses a well-formed command that is completely in the input. It returns false for
 * anything else. */
__attribute__((always_inline)) static inline bool parse_whole(struct resp_batch *batch,
                                                              const struct resp_limits *limits,
                                                              struct loom_slice *input,
                                                              struct resp_command *ret)
{
    const char *p = input->data, *end = p + input->len;
    struct loom_slice *args, *arg;
    uint32_t n;

    if (*p != '*' || (p = number(p, end, &n)) == NULL || n == 0 || n > limits->max_args)
        return false;
    /* An argument takes at least 6 bytes, so do not allocate for more arguments than the input can
     * hold. */
    if ((size_t)(end - p) < (size_t)n * 6) return false;
    args = scratch_take(&batch->scratch, n * sizeof *args);
    if (args == NULL) return false;
    for (arg = args; arg < args + n; arg++) {
        uint32_t bytes;
        if (p == end || *p != '$' || (p = number(p, end, &bytes)) == NULL) goto slow_path;
        if ((size_t)(end - p) < (size_t)bytes + 2 || bytes > limits->max_bulk_bytes) goto slow_path;
        arg->data = p;
        arg->len = bytes;
        p += bytes;
        if (p[0] != '\r' || p[1] != '\n') goto slow_path;
        p += 2;
    }
    if ((size_t)(p - input->data) > limits->max_command_bytes) goto slow_path;
    input->len -= (size_t)(p - input->data);
    input->data = p;
    *ret = (struct resp_command){n, args, NULL};
    return true;
slow_path:
    scratch_untake(&batch->scratch, args);
    return false;
}

/* skip_blank_lines() skips the empty lines that telnet and older clients send between commands. */
static void skip_blank_lines(struct loom_slice *input)
{
    for (;;) {
        size_t n = input->len >= 2 && input->data[0] == '\r' ? 2 : 1;
        if (input->len == 0 || input->data[n - 1] != '\n') return;
        *input = slice_of(input->data + n, input->len - n);
    }
}

/* finish_pending() moves a completed pending command into the batch, or frees it after an error. */
static enum resp_result finish_pending(struct resp_batch *batch, struct resp_pending **pending,
                                       enum pending_result result, struct resp_command *ret)
{
    struct resp_pending *p = *pending;

    if (result == PENDING_READY || result == PENDING_IS_HTTP) {
        p->next = batch->finished;
        batch->finished = p;
        *pending = NULL;
        *ret = (struct resp_command){p->n_args, p->args, p->blobs};
        return result == PENDING_READY ? RESP_COMMAND : RESP_HTTP;
    }
    resp_forget(pending);
    return result == PENDING_ERROR ? RESP_ERROR : RESP_NOMEM;
}

/* This function is exported, so link-time optimization would not inline it into the read loop as it
 * does a function with one caller. The call would cost about 40 instructions per command. */
__attribute__((always_inline)) inline enum resp_result
resp_parse(struct resp_batch *batch, struct resp_pending **pending,
           const struct resp_limits *limits, struct loom_slice *input, struct resp_command *ret)
{
    for (;;) {
        enum pending_result result;
        if (*pending == NULL) {
            if (input->len > 0 && *input->data != '*') skip_blank_lines(input);
            if (input->len == 0) return RESP_MORE;
            if (parse_whole(batch, limits, input, ret)) return RESP_COMMAND;
            *pending = pending_new();
            if (*pending == NULL) return RESP_NOMEM;
        }
        result = pending_feed(*pending, limits, input, batch->error);
        if (result == PENDING_NEED_MORE) return RESP_MORE;
        if (result != PENDING_NONE) return finish_pending(batch, pending, result, ret);
        resp_forget(pending);
    }
}

static void finished_free(struct resp_batch *batch)
{
    while (batch->finished != NULL) {
        struct resp_pending *p = batch->finished;
        batch->finished = p->next;
        pending_free(p);
    }
}

void resp_release(struct resp_batch *batch)
{
    if (batch->finished != NULL) finished_free(batch);
    scratch_reset(&batch->scratch, SCRATCH_KEEP_BYTES);
}

void resp_batch_free(struct resp_batch *batch)
{
    finished_free(batch);
    scratch_reset(&batch->scratch, 0);
}

/* ---- peeking --------------------------------------------------------------------------------- */

bool resp_peek_key(struct loom_slice input, struct loom_slice *ret)
{
    const char *at = input.data, *end = input.data + input.len;
    uint32_t n;

    if (at == end || *at != '*' || (at = number(at, end, &n)) == NULL || n < 2) return false;
    if ((at = number(at, end, &n)) == NULL || end - at <= n + 2 || at[n + 2] != '$') return false;
    if ((at = number(at + n + 2, end, &n)) == NULL || end - at < n) return false;
    *ret = slice_of(at, n);
    return true;
}
