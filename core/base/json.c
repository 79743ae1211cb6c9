/* This file implements the JSON writer (see json.h). */
#include "core/base/json.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

struct json json_to_buffer(char *buffer, size_t capacity_bytes, enum json_style style)
{
    buffer[0] = '\0';
    return (struct json){.buffer = buffer, .capacity_bytes = capacity_bytes, .style = style};
}

static void put(struct json *json, struct loom_slice text)
{
    if (json->truncated || text.len >= json->capacity_bytes - json->used_bytes) {
        json->truncated = true;
    } else {
        memcpy(json->buffer + json->used_bytes, text.data, text.len);
        json->used_bytes += text.len;
    }
}

/* finish() ends a call that began at start_bytes. If part of the call's output did not fit, all of
 * it is removed. */
static void finish(struct json *json, size_t start_bytes)
{
    if (json->truncated) json->used_bytes = start_bytes;
    json->buffer[json->used_bytes] = '\0';
}

void json_raw(struct json *json, const char *format, ...)
{
    size_t start_bytes = json->used_bytes, free_bytes = json->capacity_bytes - start_bytes;
    va_list args;

    va_start(args, format);
    int n = vsnprintf(json->buffer + start_bytes, free_bytes, format, args);

    if (n < 0 || (size_t)n >= free_bytes) json->truncated = true;
    else json->used_bytes += (size_t)n;
    va_end(args);
    finish(json, start_bytes);
}

/* escape_next() consumes the first character of *text and returns its escaped form, which may point
 * into scratch. */
static struct loom_slice escape_next(struct loom_slice *text, enum json_style style,
                                     char scratch[JSON_ESCAPE_BYTES + 1])
{
    unsigned char c = (unsigned char)text->data[0];
    size_t n = style == JSON_ASCII ? 1 : bytes_utf8_length(*text);
    struct loom_slice character = slice_of(text->data, n > 0 ? n : 1);

    *text = slice_of(text->data + character.len, text->len - character.len);
    if (n == 0) return slice_of_text("\\ufffd");
    if (c == '"') return slice_of_text("\\\"");
    if (c == '\\') return slice_of_text("\\\\");
    if (n > 1 || (c >= ' ' && c <= '~')) return character;
    if (style == JSON_UTF8 && (c == '\n' || c == '\r' || c == '\t'))
        return slice_of_text(c == '\n' ? "\\n" : c == '\r' ? "\\r" : "\\t");
    snprintf(scratch, JSON_ESCAPE_BYTES + 1, "\\u%04x", c);
    return slice_of(scratch, JSON_ESCAPE_BYTES);
}

void json_quoted(struct json *json, const char *prefix, struct loom_slice text)
{
    size_t start_bytes = json->used_bytes;
    char scratch[JSON_ESCAPE_BYTES + 1];

    put(json, slice_of_text(prefix));
    put(json, slice_of_text("\""));
    while (text.len > 0 && !json->truncated) put(json, escape_next(&text, json->style, scratch));
    put(json, slice_of_text("\""));
    finish(json, start_bytes);
}

void json_member(struct json *json, const char *name, struct loom_slice text)
{
    size_t start_bytes = json->used_bytes;

    json_raw(json, ",\"%s\":", name);
    json_quoted(json, "", text);
    finish(json, start_bytes);
}

size_t json_quoted_bytes(struct loom_slice text, enum json_style style)
{
    char scratch[JSON_ESCAPE_BYTES + 1];
    size_t bytes = 2;

    while (text.len > 0) bytes += escape_next(&text, style, scratch).len;
    return bytes;
}
