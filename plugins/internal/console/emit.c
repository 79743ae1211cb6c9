/* This file writes the JSON of the console (see emit.h). */
#include "plugins/internal/console/emit.h"

#include "core/base/json.h"
#include "core/protocol/reply_reader.h"

#define DEPTH_MAX 8

void emit_close(struct text *out, const char *brackets)
{
    text_add_bytes(out, brackets, strlen(brackets));
}

void emit_raw(struct text *out, const char *name, const char *json)
{
    if (out->used > 0 && strchr("[{:", out->at[out->used - 1]) == NULL) text_add_bytes(out, ",", 1);
    if (name != NULL) {
        text_add_bytes(out, "\"", 1);
        text_add_bytes(out, name, strlen(name));
        text_add_bytes(out, "\":", 2);
    }
    text_add_bytes(out, json, strlen(json));
}

void emit_bool(struct text *out, const char *name, bool value)
{
    emit_raw(out, name, value ? "true" : "false");
}

void emit_u64(struct text *out, const char *name, uint64_t value)
{
    char digits[24];

    digits[bytes_from_u64(digits, value)] = '\0';
    emit_raw(out, name, digits);
}

/* The digits are written without printf(), which would take milliseconds for the history. */
void emit_decimal(struct text *out, const char *name, double value)
{
    char digits[24];

    if (!(value >= 0 && value < 1e14)) {
        emit_raw(out, name, "null");
        return;
    }
    uint64_t scaled = (uint64_t)(value * 10000 + 0.5);
    size_t n = bytes_from_u64(digits, 10000 + scaled % 10000);

    emit_u64(out, name, scaled / 10000);
    digits[0] = '.';
    while (digits[n - 1] == '0') n--;
    if (n > 1) text_add_bytes(out, digits, n);
}

void emit_integer(struct text *out, const char *name, struct slice text)
{
    int64_t value;
    bool is_integer = bytes_to_i64(text, &value);

    emit_raw(out, name, is_integer ? "" : "null");
    if (is_integer) text_add_bytes(out, text.at, text.bytes);
}

void emit_text(struct text *out, const char *name, struct slice text)
{
    size_t bytes = json_quoted_bytes(text, JSON_UTF8_SHORT) + 1;

    emit_raw(out, name, "");
    char *at = text_extend(out, bytes);

    if (at == NULL) return;
    struct json json = json_to_buffer(at, bytes, JSON_UTF8_SHORT);

    json_quoted(&json, "", text);
    out->used--; /* The terminating NUL does not count as content. */
}

void emit_bytes(struct text *out, const char *name, struct slice bytes)
{
    emit_raw(out, name, "\"");
    char *at = text_extend(out, bytes.bytes * strlen("\\\\xNN") + 1);

    if (at == NULL) return;
    for (size_t i = 0; i < bytes.bytes; i++) {
        uint8_t c = (uint8_t)bytes.at[i];

        if (c < ' ' || c > '~' || c == '\\') {
            at[0] = at[1] = '\\';
            at[2] = 'x';
            bytes_to_hex(at + 3, &c, 1);
            at += 5;
            continue;
        }
        if (c == '"') *at++ = '\\';
        *at++ = (char)c;
    }
    *at++ = '"';
    out->used = (size_t)(at - out->at);
}

void emit_element(struct text *out, const char *name, struct slice bytes)
{
    bool is_cut = bytes.bytes > EMIT_ELEMENT_BYTES;

    emit_bytes(out, name, slice_of(bytes.at, is_cut ? EMIT_ELEMENT_BYTES : bytes.bytes));
    if (is_cut) text_add(out, ",\"%s_bytes\":%zu", name, bytes.bytes);
}

static void emit_nested(struct text *out, const char *name, struct slice *input, unsigned depth)
{
    struct reply_token token = reply_read(input);
    bool is_map = token.type == '%';

    if (token.type == ':') {
        emit_integer(out, name, token.text);
    } else if (token.type == '#') {
        emit_bool(out, name, slice_equal_text(token.text, "t"));
    } else if (token.type == '_' || depth == DEPTH_MAX) {
        reply_skip(input, token.n_elements);
        emit_raw(out, name, "null");
    } else if (is_map || token.type == '*' || token.type == '~') {
        emit_raw(out, name, is_map ? "{" : "[");
        for (uint64_t i = 0; i < token.n_elements; i += 1 + is_map) {
            if (is_map) {
                struct reply_token key = reply_read(input);

                reply_skip(input, key.n_elements);
                emit_text(out, NULL, key.text);
                emit_close(out, ":");
            }
            emit_nested(out, NULL, input, depth + 1);
        }
        emit_close(out, is_map ? "}" : "]");
    } else {
        emit_text(out, name, reply_token_text(token));
    }
}

void emit_reply(struct text *out, const char *name, struct slice *input)
{
    emit_nested(out, name, input, 0);
}
