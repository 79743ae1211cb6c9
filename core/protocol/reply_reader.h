/* This header has the reader for the RESP2 and RESP3 replies that a node has written. It yields one
 * token at a time. The elements of an aggregate are the tokens that follow it.
 *
 * The functions are safe for any input, and do not allocate. They are inline, because a script
 * reads every reply of its commands with them.
 * Thread: any. */
#ifndef CORE_PROTOCOL_REPLY_READER_H
#define CORE_PROTOCOL_REPLY_READER_H

#include "core/base/bytes.h"

/* A function that returns a token of one of these types has removed nothing from its input. */
enum { TOKEN_INCOMPLETE = 0, TOKEN_MALFORMED = 1 };

struct reply_token {
    char type;     /* The RESP type byte, or a TOKEN_ constant. Every null has the type '_'. */
    bool has_body; /* True for a string whose n bytes follow the first line. */
    /* The value of an integer or a boolean, or the length in a header, which is -1 for a RESP2
     * null. */
    int64_t n;
    uint64_t n_elements;    /* The number of values of an aggregate. A map has two per entry. */
    struct loom_slice text; /* The text of a string, an error or a number. It borrows the input. */
};

static inline bool reply_token_is_valid(struct reply_token token)
{
    return token.type > TOKEN_MALFORMED;
}

/* reply_token_parse() completes a token from its type and the rest of its first line. */
static inline bool reply_token_parse(struct reply_token *token)
{
    uint64_t per_entry = 0, n = 0;
    int64_t integer;

    switch (token->type) {
    case '+':
    case '-':
    case ',':
    case '(':
    case '_': return true;
    case '#': token->n = *token->text.data == 't'; return true;
    case ':':
        if (!bytes_to_i64(token->text, &integer)) return false;
        token->n = integer;
        return true;
    case '$':
    case '=': break;
    case '*':
    case '~':
    case '>': per_entry = 1; break;
    case '%': per_entry = 2; break;
    default: return false;
    }
    for (size_t i = 0; i < token->text.len; i++) {
        unsigned digit = (unsigned)(token->text.data[i] - '0');

        if (digit > 9 || (n = n * 10 + digit) > UINT32_MAX) {
            token->type = '_';
            token->n = -1;
            return token->text.len == 2 && memcmp(token->text.data, "-1", 2) == 0;
        }
    }
    token->n = (int64_t)n;
    token->n_elements = n * per_entry;
    token->has_body = per_entry == 0;
    return token->text.len > 0;
}

/* reply_read_head() removes only the first line of a token from *input. It is for the buffer of a
 * struct reply, where the body of a string may be in a blob. */
static inline struct reply_token reply_read_head(struct loom_slice *input)
{
    const char *newline = input->len > 0 ? memchr(input->data, '\n', input->len) : NULL;

    if (newline == NULL) return (struct reply_token){.type = TOKEN_INCOMPLETE, .text = {"", 0}};
    size_t used = (size_t)(newline + 1 - input->data);
    struct reply_token token = {.type = *input->data, .text = slice_of(input->data + 1, used - 3)};

    if (used < 3 || newline[-1] != '\r' || !reply_token_parse(&token))
        return (struct reply_token){.type = TOKEN_MALFORMED, .text = {"", 0}};
    *input = slice_of(input->data + used, input->len - used);
    return token;
}

/* reply_read() removes one token from *input. */
static inline struct reply_token reply_read(struct loom_slice *input)
{
    struct loom_slice rest = *input;
    struct reply_token token = reply_read_head(&rest);

    if (token.has_body) {
        size_t used = (size_t)token.n + 2;

        if (rest.len < used) return (struct reply_token){.type = TOKEN_INCOMPLETE, .text = {"", 0}};
        token.text = slice_of(rest.data, (size_t)token.n);
        rest = slice_of(rest.data + used, rest.len - used);
    }
    *input = rest;
    return token;
}

#endif
