/* This file holds the parts of the recorder that do not call the store (see effects.h). */
#include "core/store/effects_private.h"

#include <string.h>

#include "core/base/mem.h"

#define FIRST_BYTES 2048u

_Thread_local struct effects *effects_current;

char *effects_buffer_grow(struct effects_buffer *b, size_t bytes)
{
    size_t capacity = b->bytes + bytes + b->bytes / 2 + FIRST_BYTES;
    char *at = mem_realloc(MEM_BUFFER, b->at, capacity);

    if (at == NULL) return NULL;
    b->at = at;
    b->capacity = capacity;
    return at + b->bytes;
}

void effects_keep_watch(struct effects_watch saved)
{
    struct effects *fx = effects_current;
    char *at = fx != NULL ? effects_buffer_reserve(&fx->watches, sizeof saved) : NULL;

    if (at == NULL) return;
    memcpy(at, &saved, sizeof saved);
    fx->watches.bytes += sizeof saved;
}
