/* An input reads a file or a socket sequentially through a buffer. */
#ifndef TOOLS_LOOMCTL_TRANSFER_INPUT_H
#define TOOLS_LOOMCTL_TRANSFER_INPUT_H

#include "core/base/error.h"
#include "core/base/text.h"

#define INPUT_BUFFER_BYTES 65536u

struct input {
    int fd; /* The caller owns this descriptor. */
    /* If wait is not NULL, it is called before each read(). It returns 0 when fd is readable, or an
     * error code that input_take() passes on. */
    int (*wait)(void *arg, struct error *error);
    void *arg;
    bool ended;      /* True once read() has returned 0. */
    uint64_t offset; /* Number of bytes consumed. */
    /* The remaining members are private, and must be zero initially. */
    size_t next, end;
    char buffer[INPUT_BUFFER_BYTES];
};

/* input_take() appends exactly `bytes` bytes to the buffer `to`. The buffer grows only as data
 * arrives, so a corrupt length cannot exhaust memory.
 * Errors: LOOM_E_IO if the input ends early or cannot be read, LOOM_E_NOMEM. */
int input_take(struct input *input, uint64_t bytes, struct text *to, struct error *error);
/* input_peek() returns the next byte without consuming it, or an error of input_take(). */
int input_peek(struct input *input, struct error *error);

/* A command in RESP. It is valid until the next read. A zeroed struct is ready for use. */
struct input_command {
    struct loom_slice *words;
    size_t n_words; /* This is at least 1. */
    /* The bytes that were read, also after a failure. */
    struct text bytes;
    struct text slices;
};

/* input_line() appends a line to `to`. *ret is the line without its ending, and is valid until `to`
 * grows. input_command() reads a command of at most 1 GiB.
 * Errors: those of input_take(), and LOOM_E_CORRUPT. */
#define INPUT_LINE_BYTES 256
int input_line(struct input *input, struct text *to, struct loom_slice *ret, struct error *error);
int input_command(struct input *input, struct input_command *ret, struct error *error);
void input_command_free(struct input_command *command);

#endif
