/* This file implements the growable byte buffer (see text.h). */
#include "core/base/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "core/base/mem.h"

#define FIRST_BYTES 4096

char *text_extend(struct text *text, size_t bytes)
{
    size_t capacity = text->capacity ? text->capacity : FIRST_BYTES;

    if (bytes > SIZE_MAX / 4 - text->used) text->failed = true;
    if (text->failed) return NULL;
    while (capacity - text->used < bytes) capacity *= 2;
    char *at = capacity != text->capacity ? mem_realloc(MEM_BUFFER, text->at, capacity) : text->at;

    text->failed = at == NULL;
    if (at == NULL) return NULL;
    *text = (struct text){at, text->used + bytes, capacity, false};
    return at + text->used - bytes;
}

void text_add_va(struct text *text, const char *format, va_list args)
{
    va_list measured;

    va_copy(measured, args);
    int n = vsnprintf(NULL, 0, format, measured);
    char *at = n < 0 ? NULL : text_extend(text, (size_t)n + 1);

    va_end(measured);
    if (at == NULL) return;
    vsnprintf(at, (size_t)n + 1, format, args);
    text->used--; /* The terminating NUL does not count as content. */
}

void text_add(struct text *text, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    text_add_va(text, format, args);
    va_end(args);
}

void text_add_bytes(struct text *text, const void *from, size_t bytes)
{
    char *at = text_extend(text, bytes);

    if (at != NULL && bytes > 0) memcpy(at, from, bytes);
}

void text_free(struct text *text)
{
    mem_free(MEM_BUFFER, text->at);
    *text = (struct text){0};
}
