/* These functions print data from a node safely, for a terminal or as JSON, even if it is
 * binary. */
#ifndef TOOLS_LOOMCTL_CLI_PRINT_H
#define TOOLS_LOOMCTL_CLI_PRINT_H

#include <stdio.h>

#include "core/base/error.h"
#include "plugins/internal/common/json_build.h"

/* print_json() prints a value as one line to standard output, and frees it. If memory ran out, it
 * prints nothing more, and print_json_has_failed() returns true. As after a write error, the
 * command runs to its end, and main() then reports the failure. */
void print_json(json_t *value);
bool print_json_has_failed(void);
/* print_plain() writes text into at as a C string, and returns at. Bytes other than printable ASCII
 * become \xNN, and truncated text ends with "...". PLAIN() does the same with a temporary buffer
 * that lasts until the end of the enclosing block. */
char *print_plain(char *at, size_t capacity, struct loom_slice text);
#define PLAIN(capacity, text) print_plain((char[capacity]){0}, capacity, text)
/* print_done() reports a command's success, with text or as JSON. It returns 0. */
int print_done(bool json, const char *text);
struct printed {
    char text[32];
};

/* print_bytes() formats 1536 as "1.5 KiB". print_time() formats a Unix time in milliseconds as
 * "2026-11-22T17:20:04Z". */
struct printed print_bytes(uint64_t bytes);
struct printed print_time(uint64_t unix_ms);

#endif
