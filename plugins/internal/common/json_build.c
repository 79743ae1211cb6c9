/* This file builds and writes Jansson values (see json_build.h). */
#include "plugins/internal/common/json_build.h"

#include <float.h>
#include <math.h>

#define REPLACEMENT_CHARACTER "\xef\xbf\xbd"

static json_t *string_from_buffer(struct text *text)
{
    json_t *value = text->failed ? NULL : json_stringn(text_bytes(text).data, text->used);

    text_free(text);
    return value;
}

json_t *json_of_text(struct loom_slice text)
{
    json_t *value = json_stringn(text.data, text.len);
    struct text valid = {0};

    if (value != NULL) return value;
    for (size_t i = 0; i < text.len;) {
        size_t n = bytes_utf8_length(slice_of(text.data + i, text.len - i));

        if (n > 0) text_add_bytes(&valid, text.data + i, n);
        else text_add_bytes(&valid, REPLACEMENT_CHARACTER, strlen(REPLACEMENT_CHARACTER));
        i += n > 0 ? n : 1;
    }
    return string_from_buffer(&valid);
}

json_t *json_of_string(const char *text) { return json_of_text(slice_of_text(text)); }

json_t *json_of_bytes(struct loom_slice bytes)
{
    struct text escaped = {0};
    char *at = text_extend(&escaped, bytes.len * strlen("\\xNN") + 1);

    if (at == NULL) return NULL;
    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = (uint8_t)bytes.data[i];

        if (c >= ' ' && c <= '~' && c != '\\') {
            *at++ = (char)c;
        } else {
            at = stpcpy(at, "\\x");
            bytes_to_hex(at, &c, 1);
            at += 2;
        }
    }
    escaped.used = (size_t)(at - escaped.at);
    return string_from_buffer(&escaped);
}

json_t *json_of_u64(uint64_t value)
{
    char digits[24];

    if (value <= INT64_MAX) return json_integer((json_int_t)value);
    return json_stringn(digits, bytes_from_u64(digits, value));
}

json_t *json_of_decimal(double value, unsigned n_decimals)
{
    double scale = pow(10, n_decimals);

    if (!isfinite(value)) return json_null();
    if (fabs(value) >= 0x1p63) return json_real(value);
    if (value != trunc(value)) value = round(value * scale) / scale;
    return value == trunc(value) ? json_integer((json_int_t)value) : json_real(value);
}

static void discard_container(json_t **container)
{
    json_decref(*container);
    *container = NULL;
}

void json_push(json_t **array, json_t *value)
{
    if (json_array_append_new(*array, value) != 0) discard_container(array);
}

void json_put(json_t **object, const char *name, json_t *value)
{
    if (json_object_set_new(*object, name, value) != 0) discard_container(object);
}

void json_put_named(json_t **object, struct loom_slice name, json_t *value)
{
    json_t *key = json_of_text(name);

    if (json_object_setn_new(*object, json_string_value(key), json_string_length(key), value) != 0)
        discard_container(object);
    json_decref(key);
}

json_t *json_with(json_t *object, const struct json_pair *pairs)
{
    for (; pairs->name != NULL; pairs++) json_put(&object, pairs->name, pairs->value);
    return object;
}

static int append_json_chunk(const char *chunk, size_t bytes, void *arg)
{
    struct text *out = arg;

    text_add_bytes(out, chunk, bytes);
    return out->failed ? -1 : 0;
}

void json_write(json_t *value, struct text *out)
{
    /* With more digits than DBL_DIG, 0.1 would be written as 0.10000000000000001. */
    size_t flags = JSON_COMPACT | JSON_ENCODE_ANY | JSON_REAL_PRECISION(DBL_DIG);

    if (value == NULL || json_dump_callback(value, append_json_chunk, out, flags) != 0)
        out->failed = true;
    json_decref(value);
}

bool json_print(json_t *value, FILE *out)
{
    struct text line = {0};

    json_write(value, &line);
    text_add_bytes(&line, "\n", 1);
    bool is_complete = !line.failed;

    if (is_complete) fwrite(line.at, 1, line.used, out);
    text_free(&line);
    return is_complete;
}
