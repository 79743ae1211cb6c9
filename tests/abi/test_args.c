/* This file tests the parsers of loomcache/args.h. */
#include <criterion/criterion.h>

#include <loomcache/args.h>

#include "core/base/bytes.h"

static char reply[512];

static struct loom_slice text(const char *string) { return loom_slice_of(string, strlen(string)); }

static void keep_error(struct loom_call *c, const char *message)
{
    (void)c;
    snprintf(reply, sizeof reply, "%s", message);
}

static int parse_integer(struct loom_call *c, struct loom_slice digits, int64_t *ret)
{
    return bytes_to_i64(digits, ret) ? 0 : loom_reply_error(c, "ERR not an integer");
}

static const struct loom_call_host host = {.reply_error = keep_error, .parse_int = parse_integer};
static struct loom_call call = {.host = &host, .now_ms = 1000};

static bool fails_with(int rc, const char *message) { return rc == LOOM_E_INVALID && strstr(reply, message) != NULL; }

Test(args, keywords_ignore_only_the_case_of_letters)
{
    for (int a = 0; a < 256; a++)
        for (int b = 1; b < 256; b++) {
            const char byte = (char)a, keyword[] = {(char)b, '\0'};

            if (loom_slice_is(loom_slice_of(&byte, 1), keyword) != (strncasecmp(&byte, keyword, 1) == 0))
                cr_assert_fail("bytes %d and %d", a, b);
        }
    cr_expect(loom_slice_is(text("Nx"), "nX") && loom_slice_is(loom_slice_of(NULL, 0), ""));
    cr_expect_not(loom_slice_is(text("n"), "nx") || loom_slice_is(loom_slice_of("nx\0", 3), "nx"));
}

Test(args, ranges)
{
    int64_t n;

    cr_expect(loom_parse_range(&call, text("5"), 5, 5, NULL, &n) == 0 && n == 5);
    cr_expect(fails_with(loom_parse_range(&call, text("6"), 1, 5, NULL, &n), "between 1 and 5"));
    cr_expect(fails_with(loom_parse_range(&call, text("0"), 1, 5, "100%s", &n), "ERR 100%s"));
    cr_expect(fails_with(loom_parse_range(&call, text("x"), 1, 5, NULL, &n), "not an integer"));
    cr_expect(fails_with(loom_parse_range(&call, text("x"), 1, 5, "mine", &n), "ERR mine"));
}

Test(args, timeouts)
{
    uint64_t ms;

    cr_expect(loom_parse_timeout(&call, text("1.5"), LOOM_UNIT_SECONDS, &ms) == 0 && ms == 1500);
    cr_expect(loom_parse_timeout(&call, text("1e-9"), LOOM_UNIT_SECONDS, &ms) == 0 && ms == 1);
    cr_expect(loom_parse_timeout(&call, text("7"), LOOM_UNIT_MILLISECONDS, &ms) == 0 && ms == 7);
    cr_expect(fails_with(loom_parse_timeout(&call, text("-1"), LOOM_UNIT_SECONDS, &ms), "is negative"));
    cr_expect(fails_with(loom_parse_timeout(&call, text("inf"), LOOM_UNIT_SECONDS, &ms), "is out of range"));
    cr_expect(fails_with(loom_parse_timeout(&call, text("1.5"), LOOM_UNIT_MILLISECONDS, &ms), "timeout is not an"));
}

Test(args, doubles)
{
    const char *good[] = {"0.1", "-12.75", "3e3", "-inf", "0.30000000000000004"};
    const char *bad[] = {"", " 1", "1 ", "nan", "1e400", "1e-400"};
    double x;

    for (size_t i = 0; i < sizeof good / sizeof *good; i++)
        cr_expect(loom_parse_double(&call, text(good[i]), &x) == 0 && x == strtod(good[i], NULL), "%s", good[i]);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        cr_expect(fails_with(loom_parse_double(&call, text(bad[i]), &x), "not a valid float"), "%s", bad[i]);
}

Test(args, real_numbers)
{
    static const char *const bad[] = {"",   " 1",  "1 ",       "nan", "NaN", "-nan",
                                      "1e", "abc", "1e999999", "\t1", "1,5", "1e-99999"};
    long double value = 0;
    char longest[5200];

    cr_assert(loom_slice_to_long_double(text("3.0e3"), &value));
    cr_assert_float_eq(value, 3000.0L, 0);
    cr_assert(loom_slice_to_long_double(text("-0.5"), &value));
    cr_assert_float_eq(value, -0.5L, 0);
    cr_assert(loom_slice_to_long_double(text("inf"), &value));
    cr_assert(isinf(value) && value > 0);
    cr_assert(loom_slice_to_long_double(text("-inf"), &value));
    cr_assert(isinf(value) && value < 0);
    cr_assert(loom_slice_to_long_double(text("+1"), &value), "strtold() takes a plus, so does Redis");
    value = 42;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        cr_assert_not(loom_slice_to_long_double(text(bad[i]), &value), "%s", bad[i]);
    cr_assert_not(loom_slice_to_long_double(loom_slice_of("1\0", 2), &value));
    memset(longest, '1', sizeof longest);
    cr_assert_not(loom_slice_to_long_double(loom_slice_of(longest, sizeof longest), &value));
    cr_assert_float_eq(value, 42.0L, 0);
    memset(longest, '0', sizeof longest);
    longest[4999] = '1';
    cr_assert(loom_slice_to_long_double(loom_slice_of(longest, 5000), &value));
    cr_assert_float_eq(value, 1.0L, 0);
}
