/* cmd_text.c - see cmd_text.h. */
#include "core/server/cmd_text.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"

#define FIRST_BYTES 4096

/* Room for so many more bytes; NULL: there is none. */
static char *reserve(struct text *text, size_t bytes)
{
    size_t room = text->room ? text->room : FIRST_BYTES;
    char *to;

    if (text->failed) return NULL;
    while (room - text->used < bytes) room *= 2;
    if (room != text->room) {
        to = mem_realloc(MEM_BUFFER, text->at, room);
        if (to == NULL) {
            text->failed = true;
            return NULL;
        }
        text->at = to;
        text->room = room;
    }
    return text->at + text->used;
}

void text_add_va(struct text *text, const char *format, va_list args)
{
    va_list measured;

    va_copy(measured, args);
    int n = vsnprintf(NULL, 0, format, measured);
    char *at = n < 0 ? NULL : reserve(text, (size_t)n + 1);

    va_end(measured);
    if (at != NULL) text->used += (size_t)vsnprintf(at, (size_t)n + 1, format, args);
}

void text_add(struct text *text, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    text_add_va(text, format, args);
    va_end(args);
}

void text_add_bytes(struct text *text, const char *from, size_t bytes)
{
    char *at = reserve(text, bytes);

    if (at == NULL || bytes == 0) return;
    memcpy(at, from, bytes);
    text->used += bytes;
}

void text_free(struct text *text)
{
    mem_free(MEM_BUFFER, text->at);
    *text = (struct text){0};
}

void text_reply(struct call *call, struct text *text)
{
    if (text->failed) call_failed(call, LOOM_E_NOMEM);
    else reply_verbatim(call->reply, "txt", slice_of(text->at, text->used));
    text_free(text);
}
