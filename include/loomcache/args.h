/* This header parses keywords and numbers in the arguments of a command, by the rules of Redis. The
 * bundled commands use the same functions.
 *
 * Errors: a loom_parse_*() function returns 0, or LOOM_E_INVALID after it has replaced the reply
 * with the error of Redis. The command should then return. A loom_slice_*() function writes no
 * reply.
 * Thread: a function that takes the call may be used only inside run(), and the others anywhere.
 * Cost: linear in the length of the text. No function allocates memory or keeps a pointer. */
#ifndef LOOMCACHE_ARGS_H
#define LOOMCACHE_ARGS_H

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include <loomcache/command.h>

/* ---- slices ---------------------------------------------------------------------------------- */

/* loom_slice_of() returns a slice of the `len` bytes at `data`. */
static inline struct loom_slice loom_slice_of(const void *data, size_t len)
{
    const struct loom_slice slice = {(const char *)data, len};

    return slice;
}

/* loom_slice_equal() returns true if two slices contain the same bytes. */
static inline bool loom_slice_equal(struct loom_slice a, struct loom_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

/* loom_slice_is() returns true if `text` equals the keyword, ignoring the case of ASCII letters. */
static inline bool loom_slice_is(struct loom_slice text, const char *keyword)
{
    for (size_t i = 0; i < text.len; i++) {
        int lower = keyword[i] | 0x20;
        bool is_letter = lower >= 'a' && lower <= 'z';

        if (keyword[i] == '\0') return false;
        if (is_letter ? (text.data[i] | 0x20) != lower : text.data[i] != keyword[i]) return false;
    }
    return keyword[text.len] == '\0';
}

/* LOOM_FLOAT_TEXT_BYTES is the size of a buffer for any long double in decimal notation. */
#define LOOM_FLOAT_TEXT_BYTES 5120

/* This function is private to the header. It parses all of `text` with strtold() or strtod(). */
static inline bool loom_private_float(struct loom_slice text, bool is_long, long double *ret)
{
    char copy[LOOM_FLOAT_TEXT_BYTES], *end;

    if (text.len == 0 || text.len >= sizeof copy) return false;
    /* Reject leading whitespace, which strtod() would skip. */
    if (strchr(" \t\n\v\f\r", text.data[0]) != NULL) return false;
    memcpy(copy, text.data, text.len);
    copy[text.len] = '\0';
    errno = 0;
    long double value = is_long ? strtold(copy, &end) : strtod(copy, &end);

    if (end != copy + text.len || isnan(value)) return false;
    /* Reject overflow, and underflow to zero. The literal "inf" does not set ERANGE. */
    if (errno == ERANGE && (isinf(value) || value == 0)) return false;
    *ret = value;
    return true;
}

/* This function is private to the header. It is a fast path for short decimals without an exponent,
 * and returns false for any other text. A number of up to 15 digits and a power of ten are both
 * exact doubles, so their quotient is rounded as strtod() would round it. */
static inline bool loom_private_decimal(struct loom_slice text, double *ret)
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

/* loom_slice_to_double() parses all of `text` as a number, such as "3.0e3" or "inf". It returns
 * false for anything else, including "nan", whitespace and a number that is out of range. */
static inline bool loom_slice_to_double(struct loom_slice text, double *ret)
{
    long double value;

    if (loom_private_decimal(text, ret)) return true;
    if (!loom_private_float(text, false, &value)) return false;
    *ret = (double)value;
    return true;
}

/* loom_slice_to_long_double() is like loom_slice_to_double(), with the precision of INCRBYFLOAT. */
static inline bool loom_slice_to_long_double(struct loom_slice text, long double *ret)
{
    return loom_private_float(text, true, ret);
}

/* ---- arguments ------------------------------------------------------------------------------- */

/* loom_reply_syntax_error() replies with "ERR syntax error", and returns LOOM_E_INVALID. */
static inline int loom_reply_syntax_error(struct loom_call *call)
{
    return loom_reply_error(call, "ERR syntax error");
}

/* loom_reply_arity_error() replies with "ERR wrong number of arguments", for a rule that the arity
 * cannot express, such as an even number. It returns LOOM_E_INVALID. */
static inline int loom_reply_arity_error(struct loom_call *call)
{
    return loom_reply_error(call, "ERR wrong number of arguments for '%s' command", call->name);
}

/* loom_parse_int() parses a signed 64-bit decimal integer without '+' or leading zeros. */
static inline int loom_parse_int(struct loom_call *call, struct loom_slice text, int64_t *ret)
{
    return call->host->parse_int(call, text, ret);
}

/* loom_parse_range() parses an integer from min to max, inclusive. `message` is the text after
 * "ERR " for an argument that is out of range or not an integer. NULL selects Redis' texts. */
static inline int loom_parse_range(struct loom_call *call, struct loom_slice text, int64_t min,
                                   int64_t max, const char *message, int64_t *ret)
{
    int rc = loom_parse_int(call, text, ret);

    if (rc == 0 && *ret >= min && *ret <= max) return 0;
    if (message != NULL) return loom_reply_error(call, "ERR %s", message);
    if (rc != 0) return rc;
    return loom_reply_error(call, "ERR value is out of range, value must between %lld and %lld",
                            (long long)min, (long long)max);
}

/* loom_parse_double() parses a number that loom_slice_to_double() accepts. */
static inline int loom_parse_double(struct loom_call *call, struct loom_slice text, double *ret)
{
    if (loom_slice_to_double(text, ret)) return 0;
    loom_reply_error(call, "ERR value is not a valid float");
    return LOOM_E_INVALID;
}

/* This enum is the unit in which a client writes a timeout. */
enum loom_time_unit {
    LOOM_UNIT_SECONDS,     /* Seconds with an optional fraction, as in BLPOP. */
    LOOM_UNIT_MILLISECONDS /* Whole milliseconds, as in XREAD. */
};

/* loom_parse_timeout() parses the timeout of a blocking command, for struct loom_wait. */
static inline int loom_parse_timeout(struct loom_call *call, struct loom_slice text,
                                     enum loom_time_unit unit, uint64_t *ret_ms)
{
    long double exact;
    int64_t ms;

    *ret_ms = 0;
    if (unit == LOOM_UNIT_SECONDS) {
        if (!loom_slice_to_long_double(text, &exact))
            return loom_reply_error(call, "ERR timeout is not a float or out of range");
        exact *= 1000;
        if (exact > (long double)INT64_MAX)
            return loom_reply_error(call, "ERR timeout is out of range");
        ms = exact <= -1 ? -1 : (int64_t)exact;
        if (ms < exact) ms++; /* Round up, because a timeout of 0 would block forever. */
    } else if (loom_parse_int(call, text, &ms) != 0) {
        return loom_reply_error(call, "ERR timeout is not an integer or out of range");
    }
    if (ms < 0) return loom_reply_error(call, "ERR timeout is negative");
    if ((uint64_t)ms > INT64_MAX - call->now_ms)
        return loom_reply_error(call, "ERR timeout is out of range");
    *ret_ms = (uint64_t)ms;
    return 0;
}

#endif
