/* This header provides a parser that splits a RESP reply written by this process into its elements.
 * It is for internal plugins. */
#ifndef PLUGINS_COMMON_REPLY_PARSE_H
#define PLUGINS_COMMON_REPLY_PARSE_H

#include <loomcache/script.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/bytes.h"

/* reply_parse_line() consumes the given number of bytes and the CRLF that follows them. */
static inline struct loom_span reply_parse_line(struct loom_span *reply, size_t bytes)
{
    const struct loom_span taken = {reply->at, bytes};

    if (bytes + 2 > reply->bytes) abort();
    *reply = (struct loom_span){reply->at + bytes + 2, reply->bytes - bytes - 2};
    return taken;
}

/* reply_parse_next() consumes one element, or the header of an aggregate. ret->text points into the
 * reply. A malformed reply aborts the process, so never pass network input. Any thread may call
 * it. */
static inline void reply_parse_next(struct loom_span *reply, struct loom_element *ret)
{
    const char *end = memchr(reply->at, '\r', reply->bytes);

    if (end == NULL) abort();
    const struct loom_span line = reply_parse_line(reply, (size_t)(end - reply->at));

    ret->kind = (enum loom_reply)line.at[0];
    ret->text = (struct loom_span){line.at + 1, line.bytes - 1};
    if (!bytes_to_i64(slice_of(ret->text.at, ret->text.bytes), &ret->n))
        ret->n = ret->kind == LOOM_BOOL && line.at[1] == 't';
    if (ret->n < 0 && (ret->kind == LOOM_BULK || ret->kind == LOOM_ARRAY)) ret->kind = LOOM_NULL;
    if (ret->kind == LOOM_BULK || ret->kind == LOOM_VERBATIM)
        ret->text = reply_parse_line(reply, (size_t)ret->n);
}

#endif
