/* reply_parse.h - splits a RESP reply that this process has written into its elements. */
#ifndef CORE_PROTOCOL_REPLY_PARSE_H
#define CORE_PROTOCOL_REPLY_PARSE_H

#include <loomcache/script.h>

/* reply_parse_next - consumes one element, or the header of an aggregate.  ret->text points into
 * the reply.  A malformed reply fails an assertion: never pass network input.  [any-thread] */
void reply_parse_next(struct loom_span *reply, struct loom_element *ret);

#endif
