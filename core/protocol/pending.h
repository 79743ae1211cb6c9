/* This header declares the incremental parser for a command that has not arrived completely. It is
 * private to resp.c (see resp.h).
 *
 * The parser is a state machine that consumes bytes as they arrive and copies each byte once. Its
 * result depends only on the bytes, never on how they were split into reads. It has four main
 * states:
 *
 *   COUNT   *3\r\n          reading the number of arguments
 *   LENGTH  $5\r\n          reading the length of the next argument
 *   BODY    hello\r\n       reading that argument
 *   INLINE  set key 1\r\n   reading an inline command */
#ifndef CORE_PROTOCOL_PENDING_H
#define CORE_PROTOCOL_PENDING_H

#include "core/protocol/resp.h"

#define PENDING_LINE_BYTES 32 /* A count or length line has a type byte and up to 20 digits. */

struct resp_pending {
    struct resp_pending *next; /* Link in the list resp_batch.finished. */
    enum { PENDING_START, PENDING_COUNT, PENDING_LENGTH, PENDING_BODY, PENDING_INLINE } state;
    uint32_t n_args, args_capacity, n_expected;
    uint64_t n_taken; /* Number of bytes of the command consumed so far. */
    struct loom_slice *args;
    /* NULL until an argument is in a blob, then an array of args_capacity elements. */
    struct blob **blobs;

    char line[PENDING_LINE_BYTES];
    uint32_t n_line;

    char *text; /* The line of an inline command. */
    size_t n_text, text_capacity;

    /* In state BODY, `body` receives the argument and its CRLF (whole_bytes in all). It points
     * into scratch memory or into a blob. */
    char *body;
    uint64_t body_bytes, whole_bytes, n_body;
    struct blob *blob;
    uint64_t blob_capacity; /* The blob grows as bytes arrive. */
    uint64_t blobs_bytes;   /* The total length of the complete arguments that are in blobs. */
    uint64_t moved_bytes;   /* The blobs count as buffers until the command has run. */
    struct scratch scratch;
};

/* pending_new() returns a parser in its initial state, or NULL if memory is exhausted. */
struct resp_pending *pending_new(void);
void pending_free(struct resp_pending *p);

enum pending_result {
    PENDING_READY,     /* The arguments are complete. */
    PENDING_NONE,      /* The command was empty. */
    PENDING_NEED_MORE, /* All input was consumed and more is needed. */
    PENDING_IS_HTTP,   /* The input is HTTP, and args[0] is the request line. */
    PENDING_ERROR,     /* The input is invalid, and `error` has the message. */
    PENDING_NOMEM
};
/* pending_feed() consumes the bytes of *input that belong to this command. `error` must have space
 * for 80 bytes. */
enum pending_result pending_feed(struct resp_pending *p, const struct resp_limits *limits,
                                 struct loom_slice *input, char *error);

#endif
