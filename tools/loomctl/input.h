/* input.h - a file or a socket, read from front to back through a buffer. */
#ifndef TOOLS_LOOMCTL_INPUT_H
#define TOOLS_LOOMCTL_INPUT_H

#include "core/base/error.h"
#include "core/base/text.h"

#define INPUT_BUFFER_BYTES 65536u

struct input {
    int fd; /* the caller's */
    /* Before each read(): 0 when fd can be read, or a failure, which is passed on.  May be NULL. */
    int (*wait)(void *arg, struct error *error);
    void *arg;
    bool ended;      /* read() has said so */
    uint64_t offset; /* bytes that have been taken */
    /* the rest is private, and zero at first */
    size_t next, end;
    char buffer[INPUT_BUFFER_BYTES];
};

/* input_take - exactly so many bytes onto the end of to, which grows only as they come: a length
 * that lies costs no memory.  LOOM_E_IO: they ended before, or cannot be read; LOOM_E_NOMEM. */
int input_take(struct input *input, uint64_t bytes, struct text *to, struct error *error);

#endif
