/* print.h - what a node said, written for a terminal or as JSON, whatever bytes are in it. */
#ifndef TOOLS_LOOMCTL_PRINT_H
#define TOOLS_LOOMCTL_PRINT_H

#include <stdio.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

/* print_json_text - on standard output: what stands before it, then a JSON string; bytes that are
 * not UTF-8 become U+FFFD. */
void print_json_text(const char *before, struct slice text);
/* print_plain - into at, always terminated: bytes that are not printable ASCII as \xNN, "..." at
 * the end of what does not fit.  Returns at.  PLAIN - the same, good until the block ends. */
char *print_plain(char *at, size_t room, struct slice text);
#define PLAIN(room, text) print_plain((char[room]){0}, room, text)
/* print_done - that a command has worked: in words, or as JSON.  Returns 0. */
int print_done(bool json, const char *text);
/* print_question - on standard error; LOOM_E_CANCELLED unless a terminal answers with this line. */
int print_question(const char *question, const char *wanted, struct error *error);
struct printed {
    char text[32];
};

/* print_bytes - 1536 as "1.5 KiB".  print_time - unix ms as "2026-11-22T17:20:04Z". */
struct printed print_bytes(uint64_t bytes);
struct printed print_time(uint64_t unix_ms);

#endif
