/* This header provides a parser that splits a RESP reply written by this process into its elements.
 * It is for internal plugins. */
#ifndef PLUGINS_COMMON_REPLY_PARSE_H
#define PLUGINS_COMMON_REPLY_PARSE_H

#include <loomcache/script.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/bytes.h"

/* reply_parse_line() consumes the given number of bytes and the CRLF that follows them. */
static inline struct loom_slice reply_parse_line(struct loom_slice *reply, size_t bytes)
{
    const struct loom_slice taken = {reply->data, bytes};

    if (bytes + 2 > reply->len) abort();
    *reply = (struct loom_slice){reply->data + bytes + 2, reply->len - bytes - 2};
    return taken;
}

/* reply_parse_next() consumes one element, or the header of an aggregate. ret->text points into the
 * reply. A malformed reply aborts the process, so never pass network input. Any thread may call
 * it. */
static inline void reply_parse_next(struct loom_slice *reply, struct loom_reply_item *ret)
{
    const char *end = memchr(reply->data, '\r', reply->len);

    if (end == NULL) abort();
    const struct loom_slice line = reply_parse_line(reply, (size_t)(end - reply->data));

    ret->kind = (enum loom_reply)line.data[0];
    ret->text = (struct loom_slice){line.data + 1, line.len - 1};
    if (!bytes_to_i64(slice_of(ret->text.data, ret->text.len), &ret->n))
        ret->n = ret->kind == LOOM_REPLY_BOOL && line.data[1] == 't';
    if (ret->n < 0 && (ret->kind == LOOM_REPLY_BULK || ret->kind == LOOM_REPLY_ARRAY))
        ret->kind = LOOM_REPLY_NULL;
    if (ret->kind == LOOM_REPLY_BULK || ret->kind == LOOM_REPLY_VERBATIM)
        ret->text = reply_parse_line(reply, (size_t)ret->n);
}

#endif
