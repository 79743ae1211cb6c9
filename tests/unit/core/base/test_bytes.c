/* This file tests that numbers and names are parsed and compared as in Redis. */
#include <criterion/criterion.h>
#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/bytes.h"
#include "core/base/clock.h"

static struct loom_slice text(const char *s) { return slice_of(s, strlen(s)); }

Test(bytes, names_are_compared_without_case)
{
    cr_assert(slice_is(text("GeT"), "get"));
    cr_assert(slice_is(text(""), ""));
    cr_assert_not(slice_is(text("get"), "gets"));
    cr_assert_not(slice_is(text("gets"), "get"));
    cr_assert_not(slice_is(slice_of("get\0", 4), "get"));
    cr_assert_not(slice_is(text("@"), "`"), "only letters have a case");
    cr_assert(slice_equal(slice_of("a\0b", 3), slice_of("a\0b", 3)));
    cr_assert_not(slice_equal(slice_of("a\0b", 3), slice_of("a\0c", 3)));
    cr_assert(slice_equal(slice_of(NULL, 0), text("")));
    cr_assert_eq(slice_compare_nocase(text("ABC"), text("abc")), 0);
    cr_assert_lt(slice_compare_nocase(text("ab"), text("ABC")), 0);
    cr_assert_gt(slice_compare_nocase(text("b"), text("ABC")), 0);
    cr_assert_gt(slice_compare_nocase(text("\xff"), text("a")), 0);
}

Test(bytes, integers_to_the_edge)
{
    static const struct {
        const char *text;
        int64_t value;
    } good[] = {{"0", 0},
                {"7", 7},
                {"-1", -1},
                {"10", 10},
                {"9223372036854775807", INT64_MAX},
                {"-9223372036854775808", INT64_MIN},
                {"-9223372036854775807", INT64_MIN + 1}};
    static const char *const bad[] = {"",
                                      "-",
                                      "+1",
                                      "01",
                                      "-0",
                                      "-01",
                                      " 1",
                                      "1 ",
                                      "1a",
                                      "a",
                                      "--1",
                                      "0x1",
                                      "1.0",
                                      "9223372036854775808",
                                      "-9223372036854775809",
                                      "18446744073709551616",
                                      "100000000000000000000",
                                      "99999999999999999999999"};

    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) {
        int64_t value = 42;
        char back[24];
        cr_assert(bytes_to_i64(text(good[i].text), &value), "%s", good[i].text);
        cr_assert_eq(value, good[i].value);
        cr_assert_eq(bytes_from_i64(back, value), strlen(good[i].text));
        cr_assert_arr_eq(back, good[i].text, strlen(good[i].text));
    }
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        int64_t value = 42;
        cr_assert_not(bytes_to_i64(text(bad[i]), &value), "%s", bad[i]);
        cr_assert_eq(value, 42, "untouched on failure");
    }
    cr_assert_not(bytes_to_i64(slice_of("1\0", 2), &(int64_t){0}));
}

Test(bytes, unsigned_to_the_edge)
{
    uint64_t value = 0;

    cr_assert(bytes_to_u64(text("18446744073709551615"), &value));
    cr_assert_eq(value, UINT64_MAX);
    cr_assert_not(bytes_to_u64(text("18446744073709551616"), &value));
    cr_assert_not(bytes_to_u64(text("-1"), &value));
    cr_assert_not(bytes_to_u64(text("00"), &value));
    cr_assert_eq(value, UINT64_MAX);
}

Test(bytes, digits_as_printf_writes_them)
{
    uint64_t value = 1;

    for (int i = 0; i < 20000; i++) {
        char ours[24], theirs[24];
        int n = snprintf(theirs, sizeof theirs, "%" PRIu64, value);
        cr_assert_eq(bytes_from_u64(ours, value), (size_t)n);
        cr_assert_arr_eq(ours, theirs, (size_t)n);
        value = value * 6364136223846793005u + 1442695040888963407u;
        value >>= i % 64; /* every length */
    }
}

Test(bytes, secrets)
{
    cr_assert(bytes_equal_secret(text("password"), text("password")));
    cr_assert_not(bytes_equal_secret(text("password"), text("passwore")));
    cr_assert_not(bytes_equal_secret(text("password"), text("qassword")));
    cr_assert_not(bytes_equal_secret(text("pass"), text("password")));
    cr_assert_not(bytes_equal_secret(text("password"), text("pass")));
    cr_assert(bytes_equal_secret(text(""), text("")));
}

Test(bytes, nearest_name)
{
    static const char *const names[] = {"max_memory", "max_items", "policy", "port", "id"};

    cr_assert_str_eq(bytes_nearest("max_memroy", names, 5), "max_memory");
    cr_assert_str_eq(bytes_nearest("MAX_ITEM", names, 5), "max_items");
    cr_assert_str_eq(bytes_nearest("prot", names, 5), "port");
    cr_assert_null(bytes_nearest("zzzzzzzz", names, 5));
    cr_assert_null(bytes_nearest("", names, 5));
    cr_assert_null(bytes_nearest("port", names, 0));
    cr_assert_null(bytes_nearest("xy", names, 5), "nothing of it is right");
}
