/* This header declares a reader for the RESP3 replies of this node. It yields one token at a time.
 * The elements of an aggregate are the tokens that follow it.
 *
 * Thread: any. The functions do not allocate. */
#ifndef PLUGINS_INTERNAL_CONSOLE_TOKEN_H
#define PLUGINS_INTERNAL_CONSOLE_TOKEN_H

#include "core/base/bytes.h"

struct resp_token {
    /* The first byte of the token, or 0 if the input is incomplete, or '?' if it is malformed. */
    char type;
    struct slice text;   /* The text of a string, an error or a number. It borrows the input. */
    uint64_t n_elements; /* The number of elements of an aggregate. A map has two per entry. */
};

/* resp_token_take() removes one token from *input. It removes nothing if the type is 0 or '?'. */
struct resp_token resp_token_take(struct slice *input);
/* resp_token_skip() removes n values, including their elements. It stops early at an incomplete or
 * malformed token. It returns the number of values that remain to be removed. */
uint64_t resp_token_skip(struct slice *input, uint64_t n);

#endif
