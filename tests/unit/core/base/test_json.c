/* This file tests JSON escaping in each style, with invalid UTF-8 and with buffers that are too small. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/json.h"

#define BYTES(literal) slice_of(literal, sizeof literal - 1)

/* The buffer and json_quoted_bytes() must agree with the expected output. */
static void check(enum json_style style, struct loom_slice text, const char *expected)
{
    char buffer[256];
    struct json to_buffer = json_to_buffer(buffer, sizeof buffer, style);

    json_quoted(&to_buffer, "", text);
    cr_assert_str_eq(buffer, expected);
    cr_assert_eq(to_buffer.used_bytes, strlen(expected));
    cr_assert_eq(json_quoted_bytes(text, style), strlen(expected));
}

Test(json, escapes_of_each_style)
{
    struct loom_slice text = BYTES("a/\"\\\0\n\r\t\x1f\x7f\xc3\xa9");

    check(JSON_UTF8, text, "\"a/\\\"\\\\\\u0000\\n\\r\\t\\u001f\\u007f\xc3\xa9\"");
    check(JSON_ASCII, text, "\"a/\\\"\\\\\\u0000\\u000a\\u000d\\u0009\\u001f\\u007f\\u00c3\\u00a9\"");
    check(JSON_UTF8, slice_of(NULL, 0), "\"\"");
}

Test(json, invalid_utf8_is_replaced_byte_by_byte)
{
    check(JSON_UTF8, BYTES("\xf0\x9f\x98\x80"), "\"\xf0\x9f\x98\x80\"");
    check(JSON_UTF8, BYTES("\x80x\xff"), "\"\\ufffdx\\ufffd\"");
    check(JSON_UTF8, BYTES("\xc0\xaf"), "\"\\ufffd\\ufffd\"");            /* overlong */
    check(JSON_UTF8, BYTES("\xed\xa0\x80"), "\"\\ufffd\\ufffd\\ufffd\""); /* a surrogate */
    check(JSON_UTF8, slice_of("\xe2\x82\xac", 2), "\"\\ufffd\\ufffd\"");  /* cut by the slice's end */
    check(JSON_UTF8, BYTES("\xc3\""), "\"\\ufffd\\\"\"");                 /* no quote is swallowed */
    check(JSON_ASCII, BYTES("\x80x\xff"), "\"\\u0080x\\u00ff\"");
}

Test(json, a_call_writes_everything_or_nothing_at_any_capacity)
{
    static const char whole[] = "{\"n\":42,\"a\":\"\\u0001\xc3\xa9\",\"b\":\"x\"}";
    static const size_t call_ends[] = {0, 7, 22, 30, 31};

    for (size_t capacity = 1; capacity <= sizeof whole + 1; capacity++) {
        char *buffer = malloc(capacity);
        struct json json = json_to_buffer(buffer, capacity, JSON_UTF8);
        size_t expected_bytes = 0;

        json_raw(&json, "{\"n\":%d", 42);
        json_member(&json, "a", BYTES("\x01\xc3\xa9"));
        json_quoted(&json, ",\"b\":", BYTES("x"));
        json_raw(&json, "}");
        for (size_t i = 0; i < sizeof call_ends / sizeof call_ends[0]; i++)
            if (call_ends[i] < capacity) expected_bytes = call_ends[i];
        cr_assert_eq(json.used_bytes, expected_bytes, "capacity %zu: %s", capacity, buffer);
        cr_assert_eq(strlen(buffer), expected_bytes);
        cr_assert_eq(memcmp(buffer, whole, expected_bytes), 0);
        cr_assert_eq(json.truncated, capacity < sizeof whole);
        free(buffer);
    }
}
