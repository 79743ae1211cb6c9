/* This file tests the reader of replies with every type, with truncated input and with malformed input. */
#include <criterion/criterion.h>
#include <stdlib.h>

#include "core/protocol/reply_reader.h"
#include "plugins/internal/common/reply_helpers.h"

static const struct {
    const char *input;
    char type;
    int64_t n;
    uint64_t n_elements;
    const char *text;
} tokens[] = {
    {"+OK\r\n", '+', 0, 0, "OK"},
    {"-ERR x\r\n", '-', 0, 0, "ERR x"},
    {":-9223372036854775808\r\n", ':', INT64_MIN, 0, "-9223372036854775808"},
    {",1.5\r\n", ',', 0, 0, "1.5"},
    {"(12\r\n", '(', 0, 0, "12"},
    {"#t\r\n", '#', 1, 0, "t"},
    {"#f\r\n", '#', 0, 0, "f"},
    {"_\r\n", '_', 0, 0, ""},
    {"$-1\r\n", '_', -1, 0, "-1"},
    {"*-1\r\n", '_', -1, 0, "-1"},
    {"$0\r\n\r\n", '$', 0, 0, ""},
    {"$4\r\na\r\nb\r\n", '$', 4, 0, "a\r\nb"},
    {"=5\r\ntxt:a\r\n", '=', 5, 0, "a"},
    {"*12\r\n", '*', 12, 12, "12"},
    {"~1\r\n", '~', 1, 1, "1"},
    {">3\r\n", '>', 3, 3, "3"},
    {"%2\r\n", '%', 2, 4, "2"},
};

Test(reply_reader, reads_every_type_only_when_it_is_complete)
{
    for (size_t i = 0; i < sizeof tokens / sizeof *tokens; i++) {
        struct loom_slice input = slice_of_text(tokens[i].input);

        for (size_t n = 1; n < input.len; n++) {
            char *copy = memcpy(malloc(n), input.data, n);
            struct loom_slice part = slice_of(copy, n);

            cr_expect(reply_read(&part).type == TOKEN_INCOMPLETE && part.len == n, "%s", tokens[i].input);
            free(copy);
        }
        const struct reply_token token = reply_read(&input);

        cr_expect(token.type == tokens[i].type && input.len == 0, "%s", tokens[i].input);
        cr_expect(token.n == tokens[i].n && token.n_elements == tokens[i].n_elements, "%s", tokens[i].input);
        cr_expect(slice_equal_text(reply_token_text(token), tokens[i].text), "%s", tokens[i].input);
    }
}

Test(reply_reader, leaves_malformed_input_in_place)
{
    static const char *const inputs[] = {"\n",      "\r\n",  "+OK\n",   "x\r\n",           ":\r\n",
                                         ":1x\r\n", "$\r\n", "$-2\r\n", "*4294967296\r\n", "$18446744073709551617\r\n"};

    for (size_t i = 0; i < sizeof inputs / sizeof *inputs; i++) {
        struct loom_slice input = slice_of_text(inputs[i]);

        cr_expect(reply_read(&input).type == TOKEN_MALFORMED && input.data == inputs[i], "%s", inputs[i]);
    }
}

Test(reply_reader, skips_nested_values_and_counts_the_rest)
{
    struct loom_slice input = slice_of_text("%1\r\n+a\r\n*2\r\n:1\r\n_\r\n*3\r\n:1\r\n$5\r\nab");

    cr_expect_eq(reply_skip(&input, 1), 0);
    cr_expect_eq(reply_skip(&input, 1), 2);
    cr_expect(reply_read_head(&input).has_body && slice_equal_text(input, "ab"));
}
