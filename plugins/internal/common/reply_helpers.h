/* These helpers for writing and reading replies are needed only by internal plugins. Thread:
 * any. */
#ifndef PLUGINS_INTERNAL_COMMON_REPLY_HELPERS_H
#define PLUGINS_INTERNAL_COMMON_REPLY_HELPERS_H

#include "core/protocol/reply.h"
#include "core/protocol/reply_reader.h"

/* reply_pair_text() and reply_pair_int() write one name and value of a map. */
static inline void reply_pair_text(struct reply *reply, const char *name, const char *text)
{
    reply_text(reply, name);
    reply_text(reply, text);
}
static inline void reply_pair_int(struct reply *reply, const char *name, int64_t value)
{
    reply_text(reply, name);
    reply_int(reply, value);
}

/* reply_push() begins a message that is not the reply to a command. */
static inline void reply_push(struct reply *reply, uint64_t n)
{
    reply_head_only(reply, reply->proto == 3 ? '>' : '*', n);
}

/* reply_token_text() returns the text without the prefix of a verbatim string, such as "txt:". */
static inline struct loom_slice reply_token_text(struct reply_token token)
{
    size_t prefix = token.type == '=' && token.text.len >= 4 ? 4 : 0;

    return slice_of(token.text.data + prefix, token.text.len - prefix);
}

/* reply_skip() removes n values, including their elements. It stops early at an incomplete or
 * malformed token. It returns the number of values that remain to be removed. */
static inline uint64_t reply_skip(struct loom_slice *input, uint64_t n)
{
    while (n > 0) {
        struct reply_token token = reply_read(input);

        if (!reply_token_is_valid(token)) break;
        n = n - 1 + token.n_elements;
    }
    return n;
}

#endif
