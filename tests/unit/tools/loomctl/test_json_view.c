/* This file tests how loomctl finds values in a JSON reply. */
#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "tools/loomctl/json_view.h"

static const char document[] = "{\"a\":{\"n\":1,\"s\":\"}],\\\"\"}, \"s\" : \"x\\\\\\u001b\033\", \"n\":-2.5,"
                               "\"none\":null,\"list\":[[],{\"on\":true}],\"empty\":[]}";

Test(json_view, finds_members_and_elements)
{
    struct slice all = slice_of_text(document), list = json_view_member(all, "list"), element;
    struct slice empty = json_view_member(all, "empty");
    char text[16];

    cr_expect_eq(json_view_number(all, "n", 0), -2.5);
    cr_expect(json_view_number(all, "none", 7) == 7 && json_view_number(all, "absent", 7) == 7);
    cr_expect_str_eq(json_view_text(json_view_member(all, "a"), "s", text, sizeof text), "}],\"");
    cr_expect_str_eq(json_view_text(all, "s", text, sizeof text), "x\\?001b?");
    cr_expect_str_eq(json_view_text(all, "s", text, 6), "x\\...");
    cr_expect(json_view_next(&list, &element) && slice_is(element, "[]"));
    cr_expect(json_view_next(&list, &element) && json_view_is_true(element, "on"));
    cr_expect(!json_view_next(&list, &element) && !json_view_next(&empty, &element));
}

Test(json_view, stays_within_a_truncated_text)
{
    for (size_t bytes = 1; bytes < sizeof document; bytes++) {
        char *copy = memcpy(malloc(bytes), document, bytes), text[16];
        struct slice found = json_view_member(slice_of(copy, bytes), "s");

        cr_expect(found.bytes == 0 || found.at + found.bytes <= copy + bytes);
        cr_expect_null(strchr(json_view_text(slice_of(copy, bytes), "s", text, sizeof text), '\033'));
        free(copy);
    }
}
