/* This header declares how the console writes JSON into a growing buffer.
 *
 * Each function writes one value, with a comma before it if one is needed. `name` is the name of a
 * member, which is not escaped, or NULL for an element of an array.
 *
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_CONSOLE_EMIT_H
#define PLUGINS_INTERNAL_CONSOLE_EMIT_H

#include "core/base/text.h"

#define EMIT_ELEMENT_BYTES 1024u /* emit_element() cuts longer elements. */

/* emit_raw() writes a number, a literal or an opening bracket. */
void emit_raw(struct text *out, const char *name, const char *json);
/* emit_close() writes closing brackets. */
void emit_close(struct text *out, const char *brackets);
void emit_bool(struct text *out, const char *name, bool value);
void emit_u64(struct text *out, const char *name, uint64_t value);
/* emit_decimal() writes a number that is not negative with up to four decimals, and null for any
 * other number. */
void emit_decimal(struct text *out, const char *name, double value);
/* emit_integer() writes the text as a number, or null if it is not an integer. */
void emit_integer(struct text *out, const char *name, struct slice text);
/* emit_text() writes a string. Invalid UTF-8 becomes U+FFFD. */
void emit_text(struct text *out, const char *name, struct slice text);
/* emit_bytes() writes a string of printable ASCII, with \xNN for every other byte and for the
 * backslash. */
void emit_bytes(struct text *out, const char *name, struct slice bytes);
/* emit_element() is emit_bytes() for a member that may be cut. It then adds the member NAME_bytes
 * with the full size. */
void emit_element(struct text *out, const char *name, struct slice bytes);
/* emit_reply() removes one complete RESP3 value from *input and writes it as JSON. */
void emit_reply(struct text *out, const char *name, struct slice *input);

#endif
