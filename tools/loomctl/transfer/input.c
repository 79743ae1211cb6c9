/* This file implements the buffered reader that input.h describes. */
#include "tools/loomctl/transfer/input.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define COMMAND_BYTES_MAX (1ull << 30)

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

int input_peek(struct input *input, struct error *error)
{
    int rc = input->next == input->end ? input_refill(input, error) : 0;

    return rc != 0 ? rc : (uint8_t)input->buffer[input->next];
}

int input_line(struct input *input, struct text *to, struct loom_slice *ret, struct error *error)
{
    const size_t first = to->used;

    for (const char *end = NULL; end == NULL;) {
        int rc = input_peek(input, error);

        if (rc < 0) return rc;
        const char *at = input->buffer + input->next;
        size_t n = input->end - input->next;

        end = memchr(at, '\n', n);
        if (end != NULL) n = (size_t)(end - at) + 1;
        if (to->used - first + n >= INPUT_LINE_BYTES)
            return error_set(error, LOOM_E_CORRUPT, "expected a shorter line");
        if ((rc = input_take(input, n, to, error)) != 0) return rc;
    }
    *ret = slice_of(to->at + first, to->used - first - 1);
    if (ret->len > 0 && ret->data[ret->len - 1] == '\r') ret->len--;
    return 0;
}

static int input_count(struct input *input, char kind, struct text *to, uint64_t *ret,
                       struct error *error)
{
    struct loom_slice line = {0};
    int rc = input_peek(input, error);

    if (rc == kind) rc = input_line(input, to, &line, error);
    if (rc < 0) return rc;
    if (line.len > 0 && bytes_to_u64(slice_of(line.data + 1, line.len - 1), ret) &&
        (*ret > 0 || kind == '$') && *ret <= COMMAND_BYTES_MAX &&
        to->used + *ret <= COMMAND_BYTES_MAX)
        return 0;
    return error_set(error, LOOM_E_CORRUPT, "expected a command of at most 1 GiB");
}

int input_command(struct input *input, struct input_command *ret, struct error *error)
{
    struct text *bytes = &ret->bytes;
    uint64_t n_words = 0, n = 0;

    bytes->used = ret->slices.used = 0;
    int rc = input_count(input, '*', bytes, &n_words, error);

    for (uint64_t i = 0; rc == 0 && i < n_words; i++) {
        rc = input_count(input, '$', bytes, &n, error);
        if (rc == 0) rc = input_take(input, n + 2, bytes, error);
        if (rc == 0 && memcmp(bytes->at + bytes->used - 2, "\r\n", 2) != 0)
            rc = error_set(error, LOOM_E_CORRUPT, "expected the end of an argument");
        text_add_bytes(&ret->slices, &(struct loom_slice){NULL, n}, sizeof(struct loom_slice));
    }
    if (rc != 0) return rc;
    if (ret->slices.failed) return error_set(error, LOOM_E_NOMEM, "out of memory");
    /* The buffer may have moved, so the addresses are found only now. */
    struct loom_slice *words = (void *)ret->slices.at;
    const char *at = (const char *)rawmemchr(bytes->at, '\n') + 1;

    for (uint64_t i = 0; i < n_words; i++) {
        words[i].data = (const char *)rawmemchr(at, '\n') + 1;
        at = words[i].data + words[i].len + 2;
    }
    ret->words = words;
    ret->n_words = n_words;
    return 0;
}

void input_command_free(struct input_command *command)
{
    text_free(&command->bytes);
    text_free(&command->slices);
}
