/* This file implements the argument parsers that argument.h describes. */
#include "plugins/command/common/argument.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/bytes.h"

bool span_equal(struct loom_slice a, struct loom_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

int span_compare(struct loom_slice a, struct loom_slice b)
{
    size_t common = a.len < b.len ? a.len : b.len;
    int sign = common ? memcmp(a.data, b.data, common) : 0;

    return sign ? sign : (a.len > b.len) - (a.len < b.len);
}

bool span_is(struct loom_slice text, const char *lower_case_word)
{
    return slice_is(slice_of(text.data, text.len), lower_case_word);
}

int span_which(struct loom_slice text, const char *const *lower_case_words)
{
    for (int i = 0; lower_case_words[i] != NULL; i++)
        if (span_is(text, lower_case_words[i])) return i;
    return -1;
}

bool span_to_unsigned(struct loom_slice text, uint64_t *ret)
{
    size_t i = text.len > 1 && text.data[0] == '+';

    for (*ret = 0; i < text.len; i++)
        if (text.data[i] < '0' || text.data[i] > '9' || __builtin_mul_overflow(*ret, 10, ret) ||
            __builtin_add_overflow(*ret, text.data[i] - '0', ret))
            return false;
    return text.len > 0;
}

bool span_to_int(struct loom_slice text, int64_t *ret)
{
    return bytes_to_i64(slice_of(text.data, text.len), ret);
}

struct loom_slice span_from_int(char at[SPAN_DIGITS_BYTES], int64_t value)
{
    return span_of(at, bytes_from_i64(at, value));
}

/* plain_decimal() is a fast path for short decimals without an exponent. It returns false for any
 * other text. A number of up to 15 digits and a power of ten are both exact doubles, so their
 * quotient is rounded as strtod() would round it. */
static bool plain_decimal(struct loom_slice text, double *ret)
{
    size_t first = text.len > 0 && text.data[0] == '-', i = first;
    int64_t digits = 0, divisor = 1;

    if (text.len > 15) return false;
    for (; i < text.len && (unsigned)(text.data[i] - '0') < 10; i++)
        digits = digits * 10 + (text.data[i] - '0');
    if (i == first || (i < text.len && text.data[i++] != '.')) return false;
    for (; i < text.len; i++, divisor *= 10) {
        if ((unsigned)(text.data[i] - '0') >= 10) return false;
        digits = digits * 10 + (text.data[i] - '0');
    }
    *ret = (first ? -(double)digits : (double)digits) / (double)divisor;
    return true;
}

bool span_to_double(struct loom_slice text, double *ret)
{
    char copy[SPAN_LONG_DOUBLE_BYTES], *end;

    if (plain_decimal(text, ret)) return true;
    if (text.len == 0 || text.len >= sizeof copy) return false;
    /* Reject leading whitespace, which strtod() would skip. */
    if (strchr(" \t\n\v\f\r", text.data[0]) != NULL) return false;
    memcpy(copy, text.data, text.len);
    copy[text.len] = '\0';
    errno = 0;
    double value = strtod(copy, &end);
    if (end != copy + text.len || isnan(value)) return false;
    if (errno == ERANGE && (isinf(value) || value == 0)) return false;
    *ret = value;
    return true;
}

bool span_to_long_double(struct loom_slice text, long double *ret)
{
    return bytes_to_long_double(slice_of(text.data, text.len), ret);
}

struct loom_slice span_from_long_double(char at[SPAN_LONG_DOUBLE_BYTES], long double value)
{
    size_t n = (size_t)snprintf(at, SPAN_LONG_DOUBLE_BYTES, "%.17Lf", value);

    while (at[n - 1] == '0') n--;
    if (at[n - 1] == '.') n--;
    return n == 2 && memcmp(at, "-0", 2) == 0 ? span_of(at + 1, 1) : span_of(at, n);
}

static int refuse(struct loom_call *call, const char *message)
{
    loom_reply_error(call, "ERR %s", message);
    return LOOM_E_INVALID;
}

int argument_syntax_error(struct loom_call *call) { return refuse(call, "syntax error"); }

int argument_count_error(struct loom_call *call)
{
    return loom_reply_error(call, "ERR wrong number of arguments for '%s' command", call->name);
}

int argument_int(struct loom_call *call, uint32_t arg, int64_t *ret)
{
    if (span_to_int(call->argv[arg], ret)) return 0;
    return refuse(call, "value is not an integer or out of range");
}

int argument_range(struct loom_call *call, uint32_t arg, int64_t least, int64_t most,
                   const char *error, int64_t *ret)
{
    bool is_number = span_to_int(call->argv[arg], ret);

    if (is_number && *ret >= least && *ret <= most) return 0;
    if (error != NULL) return refuse(call, error);
    if (!is_number) return argument_int(call, arg, ret);
    return loom_reply_error(
        call, "ERR value is out of range, value must between %" PRId64 " and %" PRId64, least,
        most);
}

int argument_double(struct loom_call *call, uint32_t arg, double *ret)
{
    return span_to_double(call->argv[arg], ret) ? 0 : refuse(call, "value is not a valid float");
}

int argument_timeout(struct loom_call *call, uint32_t arg, bool seconds, uint64_t *ret_ms)
{
    long double exact;
    int64_t ms;

    if (seconds) {
        if (!span_to_long_double(call->argv[arg], &exact))
            return refuse(call, "timeout is not a float or out of range");
        exact *= 1000;
        if (exact > (long double)INT64_MAX) return refuse(call, "timeout is out of range");
        ms = exact <= -1 ? -1 : (int64_t)exact;
        if (ms < exact) ms++; /* Round up, because a timeout of 0 would block forever. */
    } else if (!span_to_int(call->argv[arg], &ms)) {
        return refuse(call, "timeout is not an integer or out of range");
    }
    if (ms < 0) return refuse(call, "timeout is negative");
    if ((uint64_t)ms > INT64_MAX - call->now_ms) return refuse(call, "timeout is out of range");
    *ret_ms = (uint64_t)ms;
    return 0;
}

int argument_mpop(struct loom_call *call, uint32_t arg, const char *first, const char *last,
                  bool *ret_is_last, int64_t *ret_count)
{
    int64_t n_keys;

    if (argument_range(call, arg, 1, INT64_MAX, "numkeys should be greater than 0", &n_keys) != 0)
        return LOOM_E_INVALID;
    if (n_keys >= call->argc - arg - 1) return argument_syntax_error(call);
    arg += (uint32_t)n_keys + 1;
    *ret_is_last = span_is(call->argv[arg], last);
    *ret_count = 1;
    if (!*ret_is_last && !span_is(call->argv[arg], first)) return argument_syntax_error(call);
    if (++arg + 1 < call->argc && span_is(call->argv[arg], "count")) {
        if (argument_range(call, arg + 1, 1, INT64_MAX, "count should be greater than 0",
                           ret_count))
            return LOOM_E_INVALID;
        arg += 2;
    }
    return arg == call->argc ? 0 : argument_syntax_error(call);
}

int argument_random_count(struct loom_call *call, const char *word, int64_t *ret_count)
{
    if (argument_range(call, 2, -INT64_MAX, INT64_MAX, NULL, ret_count) != 0) return LOOM_E_INVALID;
    if (call->argc == 3) return 0;
    if (call->argc > 4 || !span_is(call->argv[3], word)) return argument_syntax_error(call);
    return argument_range(call, 2, -INT64_MAX / 2, INT64_MAX / 2, "value is out of range",
                          ret_count);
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
