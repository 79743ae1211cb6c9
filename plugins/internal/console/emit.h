/* This header declares how the console converts replies to JSON. json_build.h has the rules for
 * ownership and errors.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_CONSOLE_EMIT_H
#define PLUGINS_INTERNAL_CONSOLE_EMIT_H

#include "plugins/internal/common/json_build.h"

#define EMIT_ELEMENT_BYTES 1024u /* emit_element() cuts longer elements. */

/* emit_integer() returns the text as a number, or null if it is not an integer. */
json_t *emit_integer(struct loom_slice text);
/* emit_element() adds a member with json_of_bytes(). If it cuts the value, it also adds the member
 * NAME_bytes with the full size. */
void emit_element(json_t **object, const char *name, struct loom_slice bytes);
/* emit_reply() removes one complete RESP3 value from *input and returns it as JSON. */
json_t *emit_reply(struct loom_slice *input);

#endif
