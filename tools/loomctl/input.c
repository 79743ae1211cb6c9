/* This file implements the buffered reader that input.h describes. */
#include "tools/loomctl/input.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

static int input_refill(struct input *input, struct error *error)
{
    ssize_t n;

    do {
        int rc = input->wait != NULL ? input->wait(input->arg, error) : 0;

        if (rc != 0) return rc;
        n = read(input->fd, input->buffer, sizeof input->buffer);
    } while (n < 0 && errno == EINTR);
    if (n < 0) return error_set(error, LOOM_E_IO, "read failed: %s", strerror(errno));
    input->ended = n == 0;
    if (n == 0) return error_set(error, LOOM_E_IO, "unexpected end of input");
    input->next = 0;
    input->end = (size_t)n;
    return 0;
}

int input_take(struct input *input, uint64_t bytes, struct text *to, struct error *error)
{
    while (bytes > 0) {
        int rc = input->next == input->end ? input_refill(input, error) : 0;
        size_t n = input->end - input->next;

        if (rc != 0) return rc;
        if (n > bytes) n = (size_t)bytes;
        text_add_bytes(to, input->buffer + input->next, n);
        if (to->failed) return error_set(error, LOOM_E_NOMEM, "out of memory");
        input->next += n;
        input->offset += n;
        bytes -= n;
    }
    return 0;
}
