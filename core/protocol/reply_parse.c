/* This file parses RESP replies that this process has written (see reply_parse.h). */
#include "core/protocol/reply_parse.h"

#include <string.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

/* take_line() consumes the given number of bytes and the CRLF that follows them. */
static struct loom_span take_line(struct loom_span *reply, size_t bytes)
{
    const struct loom_span taken = {reply->at, bytes};

    LOOM_ASSERT(bytes + 2 <= reply->bytes);
    *reply = (struct loom_span){reply->at + bytes + 2, reply->bytes - bytes - 2};
    return taken;
}

void reply_parse_next(struct loom_span *reply, struct loom_element *ret)
{
    const char *end = memchr(reply->at, '\r', reply->bytes);

    LOOM_ASSERT(end != NULL);
    const struct loom_span line = take_line(reply, (size_t)(end - reply->at));

    ret->kind = (enum loom_reply)line.at[0];
    ret->text = (struct loom_span){line.at + 1, line.bytes - 1};
    if (!bytes_to_i64(slice_of(ret->text.at, ret->text.bytes), &ret->n))
        ret->n = ret->kind == LOOM_BOOL && line.at[1] == 't';
    if (ret->n < 0 && (ret->kind == LOOM_BULK || ret->kind == LOOM_ARRAY)) ret->kind = LOOM_NULL;
    if (ret->kind == LOOM_BULK || ret->kind == LOOM_VERBATIM)
        ret->text = take_line(reply, (size_t)ret->n);
}
