/* This file tests the JSON of data that Jansson would refuse or change, and failing allocations. */
#include <criterion/criterion.h>
#include <math.h>

#include "core/base/mem.h"
#include "plugins/internal/common/json_build.h"

#define BYTES(literal) slice_of(literal, sizeof literal - 1)
#define REPLACED "\xef\xbf\xbd"

static void expect_json(json_t *value, const char *expected)
{
    struct text out = {0};

    json_write(value, &out);
    cr_expect(!out.failed && slice_equal_text(text_bytes(&out), expected), "%.*s, not %s", (int)out.used, out.at,
              expected);
    text_free(&out);
}

Test(json_build, strings_and_names_may_hold_any_bytes)
{
    json_t *object = json_object();

    expect_json(json_of_text(slice_of(NULL, 0)), "\"\"");
    expect_json(json_of_bytes(slice_of(NULL, 0)), "\"\"");
    expect_json(json_of_text(BYTES("\0\xc3\xa9\xc3\"")), "\"\\u0000\xc3\xa9" REPLACED "\\\"\"");
    expect_json(json_of_string("\xed\xa0\x80"), "\"" REPLACED REPLACED REPLACED "\"");
    expect_json(json_of_bytes(BYTES("a\0\\\"\x7f\xff")), "\"a\\\\x00\\\\x5c\\\"\\\\x7f\\\\xff\"");
    json_put_named(&object, BYTES("\xff\0z"), json_true());
    expect_json(object, "{\"" REPLACED "\\u0000z\":true}");
}

Test(json_build, numbers_keep_their_value)
{
    expect_json(json_of_u64(INT64_MAX), "9223372036854775807");
    expect_json(json_of_u64(UINT64_MAX), "\"18446744073709551615\"");
    expect_json(json_of_decimal(0.1, 4), "0.1");
    expect_json(json_of_decimal(2. / 3, 9), "0.666666667");
    expect_json(json_of_decimal(41.999, 2), "42");
    expect_json(json_of_decimal(9007199254740991., 4), "9007199254740991");
    expect_json(json_of_decimal(-1e300, 9), "-1e300");
    expect_json(json_of_decimal(NAN, 2), "null");
    expect_json(json_of_decimal(INFINITY, 2), "null");
}

static void *counted_alloc(size_t bytes) { return mem_alloc(MEM_BUFFER, bytes); }
static void counted_free(void *at) { mem_free(MEM_BUFFER, at); }

Test(json_build, a_failed_allocation_never_gives_a_partial_document)
{
    static const char whole[] = "{\"z\":[0,1,2,3,4,5,6,7,8],\"a\":{\"s\":\"" REPLACED "\"},\"n\":\"b\"}";
    uint64_t used = mem_used(MEM_BUFFER), k = 0;

    json_set_alloc_funcs(counted_alloc, counted_free);
    do {
        struct text out = {0};

        mem_fail_at(++k);
        json_t *list = json_array();

        for (uint64_t i = 0; i < 9; i++) json_push(&list, json_of_u64(i));
        json_t *object = JSON_OF({"z", list}, {"a", JSON_OF({"s", json_of_string("\xff")})});

        json_put_named(&object, BYTES("n"), json_of_bytes(BYTES("b")));
        json_write(object, &out);
        cr_assert(out.failed ? mem_count() >= k : slice_equal_text(text_bytes(&out), whole));
        text_free(&out);
        cr_assert_eq(mem_used(MEM_BUFFER), used);
    } while (mem_count() >= k);
    cr_expect_gt(k, 20);
}
