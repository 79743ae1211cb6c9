/* buffer.c - see buffer.h. */
#include "core/ctl/buffer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

char *ctl_buffer_extend(struct ctl_buffer *buffer, size_t bytes)
{
    if (bytes > SIZE_MAX / 4 - buffer->bytes) buffer->failed = true;
    if (buffer->failed) return NULL;
    if (buffer->at == NULL || buffer->bytes + bytes > buffer->room) {
        size_t room = buffer->bytes + bytes + buffer->bytes / 2 + 256;
        char *at = realloc(buffer->at, room);

        buffer->failed = at == NULL;
        if (at == NULL) return NULL;
        buffer->at = at;
        buffer->room = room;
    }
    buffer->bytes += bytes;
    return buffer->at + buffer->bytes - bytes;
}

void ctl_buffer_append(struct ctl_buffer *buffer, struct slice more)
{
    char *to = ctl_buffer_extend(buffer, more.bytes);

    if (to != NULL && more.bytes > 0) memcpy(to, more.at, more.bytes);
}

static void append_count(struct ctl_buffer *buffer, char kind, size_t count)
{
    char line[32];
    int n = snprintf(line, sizeof line, "%c%zu\r\n", kind, count);

    ctl_buffer_append(buffer, slice_of(line, (size_t)n));
}

void ctl_buffer_command(struct ctl_buffer *buffer, size_t n_words, const struct slice *words)
{
    append_count(buffer, '*', n_words);
    for (size_t i = 0; i < n_words; i++) {
        append_count(buffer, '$', words[i].bytes);
        ctl_buffer_append(buffer, words[i]);
        ctl_buffer_append(buffer, slice_of("\r\n", 2));
    }
}
