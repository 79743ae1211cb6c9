/* text.h - bytes that grow at their end: lines of a reply, a file's contents, an array.  The first
 * failure stays: add on, and look once.  Thread: [owner]. */
#ifndef CORE_BASE_TEXT_H
#define CORE_BASE_TEXT_H

#include <stdarg.h>

#include "core/base/bytes.h"
#include "core/base/error.h"

struct text { /* zeroed is empty */
    char *at;
    size_t used, room;
    bool failed; /* no memory: what follows is not written */
};

/* text_extend - so many more bytes, not yet written; NULL: failed.  Its bytes may move. */
char *text_extend(struct text *text, size_t bytes);
void text_add(struct text *text, const char *format, ...) LOOM_PRINTF(2, 3);
void text_add_va(struct text *text, const char *format, va_list args) LOOM_PRINTF(2, 0);
void text_add_bytes(struct text *text, const void *from, size_t bytes);
void text_free(struct text *text);

static inline struct slice text_bytes(const struct text *text)
{
    return slice_of(text->at != NULL ? text->at : "", text->used);
}

#endif
