/* This header declares the parser for inline commands. An inline command is one line of
 * whitespace-separated, optionally quoted arguments, as a person would type it.
 *
 * The rules are the same as in Redis. Double quotes support \n \r \t \b \a \" \\ and \xHH. Single
 * quotes support only \'. A closing quote must be followed by whitespace or the end of the line. */
#ifndef CORE_PROTOCOL_INLINE_H
#define CORE_PROTOCOL_INLINE_H

#include "core/base/bytes.h"

/* inline_count() returns an upper bound for the number of arguments in line. */
size_t inline_count(struct loom_slice line);
/* inline_split() splits a line, given without its newline, into arguments and unquotes them in
 * place. args must have space for inline_count() elements, which will point into the line. It
 * returns the number of arguments, or -1 if the quotes are unbalanced. */
int inline_split(char *line, size_t bytes, struct loom_slice *args);
/* inline_is_http() returns true if the line looks like an HTTP request line ("GET /path
 * HTTP/1.1"). */
bool inline_is_http(struct loom_slice line);

#endif
