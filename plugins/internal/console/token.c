/* This file reads RESP3 replies (see token.h). */
#include "plugins/internal/console/token.h"

#define VERBATIM_PREFIX_BYTES 4 /* The length of "txt:". */

struct resp_token resp_token_take(struct slice *input)
{
    static const struct resp_token incomplete = {0, {"", 0}, 0}, malformed = {'?', {"", 0}, 0};
    const char *newline = input->bytes > 0 ? memchr(input->at, '\n', input->bytes) : NULL;
    uint64_t n;

    if (newline == NULL) return incomplete;
    size_t used = (size_t)(newline + 1 - input->at);

    if (used < 3 || *input->at == '\0') return malformed;
    struct resp_token token = {*input->at, slice_of(input->at + 1, used - 3), 0};

    if (strchr("+-:,#_(", token.type) == NULL) {
        if (strchr("$=*~%", token.type) == NULL || !bytes_to_u64(token.text, &n) || n > UINT32_MAX)
            return malformed;
        if (token.type == '$' || token.type == '=') {
            size_t prefix = token.type == '=' ? VERBATIM_PREFIX_BYTES : 0;

            if (n < prefix) return malformed;
            if (input->bytes - used < n + 2) return incomplete;
            token.text = slice_of(input->at + used + prefix, n - prefix);
            used += n + 2;
        } else {
            token.n_elements = token.type == '%' ? 2 * n : n;
        }
    }
    *input = slice_of(input->at + used, input->bytes - used);
    return token;
}

uint64_t resp_token_skip(struct slice *input, uint64_t n)
{
    while (n > 0) {
        struct resp_token token = resp_token_take(input);

        if (token.type == 0 || token.type == '?') break;
        n = n - 1 + token.n_elements;
    }
    return n;
}
