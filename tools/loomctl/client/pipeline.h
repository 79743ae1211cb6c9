/* A pipeline collects commands, sends them over a link at once, and keeps all their replies. */
#ifndef TOOLS_LOOMCTL_CLIENT_PIPELINE_H
#define TOOLS_LOOMCTL_CLIENT_PIPELINE_H

#include "core/base/text.h"
#include "tools/loomctl/client/link.h"

struct pipeline { /* A zeroed struct is an empty pipeline. */
    struct text wire;
    size_t n_commands;
    size_t refused; /* After pipeline_run(), the first command with an error, or n_commands. */
    struct text replies;
};

/* resp_append() appends a command to a buffer, encoded as RESP. */
void resp_append(struct text *wire, size_t n_words, const struct loom_slice *words);

/* These macros make the words of a command. A DIGITS() lasts until the end of its block. */
#define WORD(text) slice_of_text(text)
#define DIGITS(value) resp_number((char[24]){0}, value)
static inline struct loom_slice resp_number(char digits[24], uint64_t value)
{
    return slice_of(digits, bytes_from_u64(digits, value));
}

/* These functions copy their arguments. pipeline_run() reports a lack of memory. */
void pipeline_add(struct pipeline *pipeline, size_t n_words, const struct loom_slice *words);
void pipeline_add_encoded(struct pipeline *pipeline, struct loom_slice command);
#define PIPELINE_ADD(pipeline, ...)                                                                \
    pipeline_add(pipeline, sizeof((struct loom_slice[]){__VA_ARGS__}) / sizeof(struct loom_slice), \
                 (struct loom_slice[]){__VA_ARGS__})
/* pipeline_add_fields() adds a command with the words `head`, followed by every step-th string of
 * an array. */
void pipeline_add_fields(struct pipeline *pipeline, size_t n_head, const struct loom_slice *head,
                         const redisReply *array, size_t step);

/* pipeline_run() sends the commands and waits for all replies. It may be repeated.
 * Errors: LOOM_E_IO if the link broke or the first error reply is temporary, LOOM_E_INVALID for
 * another error reply, LOOM_E_NOMEM. After LOOM_E_INVALID, all replies are available. */
int pipeline_run(struct pipeline *pipeline, struct link *link, struct error *error);
/* pipeline_reply() returns a reply, which is valid until the next run or pipeline_clear(). */
static inline const redisReply *pipeline_reply(const struct pipeline *pipeline, size_t i)
{
    return ((redisReply *const *)(const void *)pipeline->replies.at)[i];
}
/* pipeline_take() removes a reply, which the caller frees with freeReplyObject(). */
redisReply *pipeline_take(struct pipeline *pipeline, size_t i);
/* pipeline_clear() frees everything, and leaves an empty pipeline. */
void pipeline_clear(struct pipeline *pipeline);

/* resp_is_scan_page() returns true if a reply consists of a cursor and an array. */
bool resp_is_scan_page(const redisReply *reply, uint64_t *ret_cursor);

#endif
