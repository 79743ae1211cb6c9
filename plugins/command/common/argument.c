/* This file implements the argument parsers that argument.h describes. */
#include "plugins/command/common/argument.h"

#include <stdio.h>
#include <string.h>

#include "core/base/bytes.h"

int slice_compare(struct loom_slice a, struct loom_slice b)
{
    size_t common = a.len < b.len ? a.len : b.len;
    int sign = common ? memcmp(a.data, b.data, common) : 0;

    return sign ? sign : (a.len > b.len) - (a.len < b.len);
}

int slice_which(struct loom_slice text, const char *const *lower_case_words)
{
    for (int i = 0; lower_case_words[i] != NULL; i++)
        if (loom_slice_is(text, lower_case_words[i])) return i;
    return -1;
}

bool slice_to_unsigned(struct loom_slice text, uint64_t *ret)
{
    size_t i = text.len > 1 && text.data[0] == '+';

    for (*ret = 0; i < text.len; i++)
        if (text.data[i] < '0' || text.data[i] > '9' || __builtin_mul_overflow(*ret, 10, ret) ||
            __builtin_add_overflow(*ret, text.data[i] - '0', ret))
            return false;
    return text.len > 0;
}

bool slice_to_int(struct loom_slice text, int64_t *ret) { return bytes_to_i64(text, ret); }

struct loom_slice slice_from_int(char at[INT_TEXT_BYTES], int64_t value)
{
    return loom_slice_of(at, bytes_from_i64(at, value));
}

struct loom_slice slice_from_long_double(char at[LOOM_FLOAT_TEXT_BYTES], long double value)
{
    size_t n = (size_t)snprintf(at, LOOM_FLOAT_TEXT_BYTES, "%.17Lf", value);

    while (at[n - 1] == '0') n--;
    if (at[n - 1] == '.') n--;
    return n == 2 && memcmp(at, "-0", 2) == 0 ? loom_slice_of(at + 1, 1) : loom_slice_of(at, n);
}

int argument_mpop(struct loom_call *call, uint32_t arg, const char *first, const char *last,
                  bool *ret_is_last, int64_t *ret_count)
{
    int64_t n_keys;

    if (loom_parse_range(call, call->argv[arg], 1, INT64_MAX, "numkeys should be greater than 0",
                         &n_keys) != 0)
        return LOOM_E_INVALID;
    if (n_keys >= call->argc - arg - 1) return loom_reply_syntax_error(call);
    arg += (uint32_t)n_keys + 1;
    *ret_is_last = loom_slice_is(call->argv[arg], last);
    *ret_count = 1;
    if (!*ret_is_last && !loom_slice_is(call->argv[arg], first))
        return loom_reply_syntax_error(call);
    if (++arg + 1 < call->argc && loom_slice_is(call->argv[arg], "count")) {
        if (loom_parse_range(call, call->argv[arg + 1], 1, INT64_MAX,
                             "count should be greater than 0", ret_count))
            return LOOM_E_INVALID;
        arg += 2;
    }
    return arg == call->argc ? 0 : loom_reply_syntax_error(call);
}

int argument_random_count(struct loom_call *call, const char *word, int64_t *ret_count)
{
    if (loom_parse_range(call, call->argv[2], -INT64_MAX, INT64_MAX, NULL, ret_count) != 0)
        return LOOM_E_INVALID;
    if (call->argc == 3) return 0;
    if (call->argc > 4 || !loom_slice_is(call->argv[3], word)) return loom_reply_syntax_error(call);
    return loom_parse_range(call, call->argv[2], -INT64_MAX / 2, INT64_MAX / 2,
                            "value is out of range", ret_count);
}

uint64_t argument_ranks(int64_t start, int64_t end, uint64_t n, uint64_t *ret_first)
{
    if (start < 0) start += (int64_t)n;
    if (end < 0) end += (int64_t)n;
    if (start < 0) start = 0;
    if (end >= (int64_t)n) end = (int64_t)n - 1;
    *ret_first = start > end ? 0 : (uint64_t)start;
    return start > end ? 0 : (uint64_t)(end - start) + 1;
}

bool argument_positions(int64_t *start, int64_t *end, int64_t n)
{
    int64_t from = *start, to = *end;

    if (from < 0) from = from + n > 0 ? from + n : 0;
    if (to < 0) to = to + n > 0 ? to + n : 0;
    if (to >= n) to = n - 1;
    if (from > to) return false;
    *start = from;
    *end = to;
    return true;
}
