/* A struct text is a growable byte buffer, for example for the lines of a reply, a file's content
 * or an array. An allocation failure is sticky, so the caller can append repeatedly and check once
 * at the end. Only one thread at a time may use a buffer. */
#ifndef CORE_BASE_TEXT_H
#define CORE_BASE_TEXT_H

#include <stdarg.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

struct text { /* A zeroed struct is an empty buffer. */
    char *at;
    size_t used, capacity;
    bool failed; /* True after an allocation failed. Later appends do nothing. */
};

/* text_extend() appends `bytes` uninitialized bytes and returns their address, or NULL if the
 * buffer has failed. The content of the buffer may move. */
char *text_extend(struct text *text, size_t bytes);
void text_add(struct text *text, const char *format, ...) LOOM_PRINTF(2, 3);
void text_add_va(struct text *text, const char *format, va_list args) LOOM_PRINTF(2, 0);
void text_add_bytes(struct text *text, const void *from, size_t bytes);
void text_free(struct text *text);

static inline struct loom_slice text_bytes(const struct text *text)
{
    return slice_of(text->at != NULL ? text->at : "", text->used);
}

#endif
