/* This header declares the request parser, which turns client input (RESP or inline commands) into
 * commands. It does not use sockets.
 *
 * The parser has two kinds of state. A batch belongs to a thread and owns the memory of the
 * commands parsed since the last resp_release(). A pending command belongs to a connection and
 * holds an incomplete command. It is one pointer, which is NULL if there is none, so an idle
 * connection needs no parser memory.
 *
 *     read n bytes into the thread's buffer
 *     while (resp_parse(&batch, &conn->pending, &limits, &input, &command) == RESP_COMMAND)
 *         ... keep or execute command ...
 *     resp_release(&batch)
 *
 * A command that is completely in the input is not copied, and its arguments point into the input.
 * An incomplete command at the end of the input is copied once into the pending command, where
 * parsing later resumes. The work is therefore linear in the input, however it arrives. A large
 * argument is collected in a blob that the command can keep, and resp_read_buffer() lets the caller
 * read from the socket directly into that blob.
 *
 * Neither the acceptance nor the content of a command depends on how its bytes were split.
 *
 * Ownership: a parsed command points into the input or the batch, and is valid until resp_release()
 * or the next read. The bytes of a reply are valid until reply_begin(), and scratch memory until
 * scratch_reset(). */
#ifndef CORE_PROTOCOL_RESP_H
#define CORE_PROTOCOL_RESP_H

#include <loomcache/plugin.h>

#include "core/base/blob.h"
#include "core/base/bytes.h"
#include "core/protocol/scratch.h"

/* These limits on requests are passed with each call, so that they can change after AUTH. */
struct resp_limits {
    uint32_t max_args;          /* Maximum number of arguments per command. */
    uint32_t max_inline_bytes;  /* Maximum size of an inline command. */
    uint64_t max_bulk_bytes;    /* Maximum size of one argument. */
    uint64_t max_command_bytes; /* Maximum size of one command on the wire. */
    /* An incomplete argument of at least this size is collected in a blob. */
    uint32_t big_bulk_bytes;
    /* True to use Redis' "unauthenticated" error texts for max_args and max_bulk_bytes. */
    bool unauthenticated;
};
#define RESP_LIMITS                                                                                \
    {.max_args = 1024 * 1024,                                                                      \
     .max_inline_bytes = 64 << 10,                                                                 \
     .max_bulk_bytes = 512u << 20,                                                                 \
     .max_command_bytes = UINT64_C(1) << 30,                                                       \
     .big_bulk_bytes = 32 << 10}
/* These are Redis' limits for a connection that has not authenticated. */
#define RESP_LIMITS_UNAUTHENTICATED                                                                \
    {.max_args = 10,                                                                               \
     .max_inline_bytes = 64 << 10,                                                                 \
     .max_bulk_bytes = 16384,                                                                      \
     .max_command_bytes = UINT64_C(1) << 30,                                                       \
     .big_bulk_bytes = 32 << 10,                                                                   \
     .unauthenticated = true}

struct resp_pending; /* An incomplete command (pending.h). */

/* A parsed command is valid until resp_release(), and only as long as the input that it points
 * into. */
struct resp_command {
    uint32_t argc;           /* There is at least one argument. */
    struct loom_slice *argv; /* argv[0] is the command name. */
    /* NULL, or an array of argc elements. If blobs[i] is not NULL, argv[i] is its whole content. */
    struct blob **blobs;
};

/* A batch is owned by one thread. A zeroed batch is ready for use. */
struct resp_batch {
    struct scratch scratch;
    /* Completed pending commands, which are kept until resp_release(). */
    struct resp_pending *finished;
    char error[80]; /* After RESP_ERROR, the message "Protocol error: ...". */
};

enum resp_result {
    RESP_COMMAND, /* *ret is a command. The input may contain more. */
    RESP_MORE,    /* All input was consumed. */
    /* The client sent an HTTP request line and does not use RESP. ret->argv[0] is that line with
     * its line ending, and argc is 1. The rest of the request is still in the input. */
    RESP_HTTP,
    RESP_ERROR, /* The input is invalid. Reply with batch->error and close the connection. */
    /* Memory is exhausted and the parser has lost its position. Close the connection. */
    RESP_NOMEM
};

/* resp_parse() parses the next command and advances *input past the consumed bytes. *pending is the
 * connection's incomplete command. *ret is written only for RESP_COMMAND and RESP_HTTP. As in
 * Redis, empty commands (blank lines, *0) are skipped.
 * Cost: about 10 ns and no allocation for a GET with a 16-byte key that is completely in the input
 * (measured with -O3). */
enum resp_result resp_parse(struct resp_batch *batch, struct resp_pending **pending,
                            const struct resp_limits *limits, struct loom_slice *input,
                            struct resp_command *ret);

/* resp_peek_key() guesses the key of the first command in the input, as a hint for prefetching.
 * *ret is the first argument after the command name. It returns false for an inline command, or if
 * that argument has not arrived. It consumes nothing and takes about 10 ns. */
bool resp_peek_key(struct loom_slice input, struct loom_slice *ret);

/* resp_release() releases the memory of the batch's commands after they have been executed. */
void resp_release(struct resp_batch *batch);
/* resp_batch_free() is like resp_release(), but keeps no memory for reuse. */
void resp_batch_free(struct resp_batch *batch);

/* resp_expect() is for other protocols. The next `bytes` bytes of any content become a command with
 * one argument, in a blob. at_hand of them have arrived. It returns false if memory ran out. */
bool resp_expect(struct resp_pending **pending, uint64_t bytes, size_t at_hand);

/* resp_read_buffer() returns true if a large argument is being received. The caller may then read
 * up to *ret_bytes bytes from the socket directly to *ret_at. After reading n bytes, it calls
 * resp_filled() and then resp_parse() with empty input. If the result is false, the caller reads
 * into its own buffer and calls resp_parse() as usual. */
bool resp_read_buffer(struct resp_pending *pending, char **ret_at, size_t *ret_bytes);
void resp_filled(struct resp_pending *pending, size_t n);

/* resp_pending_bytes() returns the memory that an incomplete command uses, or 0 if pending is
 * NULL. */
size_t resp_pending_bytes(const struct resp_pending *pending);
/* resp_missing_bytes() estimates the memory that the rest of an incomplete command needs.
 * resp_reserve() allocates for its next bytes, and returns false if that is refused. Both accept
 * NULL. */
uint64_t resp_missing_bytes(const struct resp_pending *pending);
bool resp_reserve(struct resp_pending *pending);
/* resp_forget() frees an incomplete command, for example when its connection closes. It sets
 * *pending to NULL. */
void resp_forget(struct resp_pending **pending);

#endif
