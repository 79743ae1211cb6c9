/* This header declares a parser that splits a RESP reply written by this process into its
 * elements. */
#ifndef CORE_PROTOCOL_REPLY_PARSE_H
#define CORE_PROTOCOL_REPLY_PARSE_H

#include <loomcache/script.h>

/* reply_parse_next() consumes one element, or the header of an aggregate. ret->text points into the
 * reply. A malformed reply fails an assertion, so never pass network input. Any thread may call
 * it. */
void reply_parse_next(struct loom_span *reply, struct loom_element *ret);

#endif
