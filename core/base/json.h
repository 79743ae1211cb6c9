/* This header declares a JSON writer for a fixed-size buffer. The log, the audit log and /health
 * use it, because they must work when memory has run out. Other code uses Jansson.
 *
 * The caller writes the punctuation, the names and the numbers with json_raw(), and any other text
 * with json_quoted(). The writer does not allocate and does not log. Only one thread at a time may
 * use a writer. */
#ifndef CORE_BASE_JSON_H
#define CORE_BASE_JSON_H

#include "core/base/bytes.h"

/* Every style escapes the quotation mark, the backslash, the control characters and DEL. */
enum json_style {
    /* Valid UTF-8 is copied, and each byte of an invalid sequence becomes U+FFFD. Newline, carriage
     * return and tab become \n, \r and \t. */
    JSON_UTF8,
    JSON_ASCII, /* Each byte above 127 is escaped as the code point of that number. */
};

/* No byte of a string takes more than this in the output. */
#define JSON_ESCAPE_BYTES 6

struct json {
    char *buffer;
    size_t capacity_bytes, used_bytes;
    enum json_style style;
    bool truncated; /* A call did not fit into the buffer. It and all later calls wrote nothing. */
};

/* json_to_buffer() returns a writer that borrows the buffer and always keeps it NUL-terminated.
 * capacity_bytes includes the NUL, so it is at least 1. */
struct json json_to_buffer(char *buffer, size_t capacity_bytes, enum json_style style);

/* json_raw() writes formatted text without escaping it. */
void json_raw(struct json *json, const char *format, ...) LOOM_PRINTF(2, 3);
/* json_quoted() writes prefix unescaped, then text as a quoted string. text may hold any bytes. */
void json_quoted(struct json *json, const char *prefix, struct loom_slice text);
/* json_member() writes ,"name":"text", which is a member that follows another member. name is not
 * escaped. */
void json_member(struct json *json, const char *name, struct loom_slice text);

/* json_quoted_bytes() returns the length of text as a JSON string, including its quotation
 * marks. */
size_t json_quoted_bytes(struct loom_slice text, enum json_style style);

#endif
