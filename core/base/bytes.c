/* This file implements slices and conversions between numbers and text (see bytes.h). */
#include "core/base/bytes.h"

#include <stdio.h>
#include <string.h>

/* lower() folds only ASCII letters, because the encoding of bytes above 127 is up to the client. */
static unsigned char lower(unsigned char c)
{
    return c >= 'A' && c <= 'Z' ? (unsigned char)(c + 32) : c;
}

bool slice_is(struct loom_slice s, const char *text)
{
    for (size_t i = 0; i < s.len; i++)
        if (text[i] == '\0' || lower((unsigned char)s.data[i]) != lower((unsigned char)text[i]))
            return false;
    return text[s.len] == '\0';
}

bool slice_equal(struct loom_slice a, struct loom_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

bool slice_equal_text(struct loom_slice s, const char *text)
{
    return slice_equal(s, slice_of_text(text));
}

bool slice_begins(struct loom_slice s, const char *text)
{
    return s.len >= strlen(text) && memcmp(s.data, text, strlen(text)) == 0;
}

bool slice_take(struct loom_slice *rest, const char *text)
{
    if (!slice_begins(*rest, text)) return false;
    *rest = slice_of(rest->data + strlen(text), rest->len - strlen(text));
    return true;
}

struct loom_slice slice_cut(struct loom_slice *rest, char mark)
{
    const char *found = rest->len > 0 ? memchr(rest->data, mark, rest->len) : NULL;
    struct loom_slice part = slice_of(rest->data, found ? (size_t)(found - rest->data) : rest->len);
    size_t n = part.len + (found != NULL);

    *rest = slice_of(rest->data + n, rest->len - n);
    return part;
}

int slice_compare_nocase(struct loom_slice a, struct loom_slice b)
{
    size_t n = a.len < b.len ? a.len : b.len;

    for (size_t i = 0; i < n; i++) {
        int d = lower((unsigned char)a.data[i]) - lower((unsigned char)b.data[i]);
        if (d != 0) return d;
    }
    return (a.len > b.len) - (a.len < b.len);
}

/* digits() parses an unsigned decimal number without leading zeros. */
static bool digits(const char *at, size_t bytes, uint64_t *ret)
{
    uint64_t value = 0;

    if (bytes == 0 || bytes > 20 || (at[0] == '0' && bytes > 1)) return false;
    for (size_t i = 0; i < bytes; i++) {
        unsigned d = (unsigned)(unsigned char)at[i] - '0';
        if (d > 9 || __builtin_mul_overflow(value, (uint64_t)10, &value) ||
            __builtin_add_overflow(value, (uint64_t)d, &value))
            return false;
    }
    *ret = value;
    return true;
}

bool bytes_to_u64(struct loom_slice s, uint64_t *ret) { return digits(s.data, s.len, ret); }

bool bytes_to_i64(struct loom_slice s, int64_t *ret)
{
    uint64_t value;
    bool minus = s.len > 0 && s.data[0] == '-';

    if (!digits(s.data + minus, s.len - minus, &value)) return false;
    if (minus) {
        if (value == 0 || value > (uint64_t)INT64_MAX + 1) return false;
        *ret = (int64_t)(0 - value);
        return true;
    }
    if (value > (uint64_t)INT64_MAX) return false;
    *ret = (int64_t)value;
    return true;
}

size_t bytes_from_u64(char *at, uint64_t value)
{
    static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                                "25262728293031323334353637383940414243444546474849"
                                "50515253545556575859606162636465666768697071727374"
                                "75767778798081828384858687888990919293949596979899";
    char text[20];
    size_t i = sizeof text;

    while (value >= 100) {
        i -= 2;
        memcpy(text + i, pairs + value % 100 * 2, 2);
        value /= 100;
    }
    if (value >= 10) {
        i -= 2;
        memcpy(text + i, pairs + value * 2, 2);
    } else {
        text[--i] = (char)('0' + value);
    }
    memcpy(at, text + i, sizeof text - i);
    return sizeof text - i;
}

size_t bytes_from_i64(char *at, int64_t value)
{
    if (value >= 0) return bytes_from_u64(at, (uint64_t)value);
    *at = '-';
    return 1 + bytes_from_u64(at + 1, 0 - (uint64_t)value);
}

void bytes_to_hex(char *at, const uint8_t *from, size_t bytes)
{
    for (size_t i = 0; i < 2 * bytes; i++)
        at[i] = "0123456789abcdef"[from[i / 2] >> (i % 2 == 0 ? 4 : 0) & 15];
}

size_t bytes_utf8_length(struct loom_slice s)
{
    const unsigned char *at = (const unsigned char *)s.data;
    unsigned char low = 0x80, high = 0xbf, c = at[0];
    size_t n = c < 0x80 ? 1 : c < 0xc2 ? 0 : c < 0xe0 ? 2 : c < 0xf0 ? 3 : c < 0xf5 ? 4 : 0;

    if (n == 0 || n > s.len) return 0;
    if (c == 0xe0) low = 0xa0;  /* Reject overlong encodings. */
    if (c == 0xed) high = 0x9f; /* Reject surrogates. */
    if (c == 0xf0) low = 0x90;
    if (c == 0xf4) high = 0x8f; /* Reject code points above U+10FFFF. */
    for (size_t i = 1; i < n; i++, low = 0x80, high = 0xbf)
        if (at[i] < low || at[i] > high) return 0;
    return n;
}

bool bytes_equal_secret(struct loom_slice a, struct loom_slice b)
{
    volatile unsigned char differ = a.len != b.len;

    /* If the lengths differ, a is compared with itself. That takes the same time and does not read
     * past the end of b. */
    const char *with = differ ? a.data : b.data;
    for (size_t i = 0; i < a.len; i++) differ |= (unsigned char)(a.data[i] ^ with[i]);
    return differ == 0;
}

#define NEAREST_MAX 96 /* No suggestion is made for longer names. */

/* distance() returns the Levenshtein distance (1966) between two short words, ignoring case. It
 * keeps only the current part of the matrix. */
static size_t distance(const char *a, size_t n_a, const char *b, size_t n_b)
{
    size_t row[NEAREST_MAX + 1];

    for (size_t j = 0; j <= n_b; j++) row[j] = j;
    for (size_t i = 1; i <= n_a; i++) {
        size_t diagonal = row[0];
        row[0] = i;
        for (size_t j = 1; j <= n_b; j++) {
            bool differ = lower((unsigned char)a[i - 1]) != lower((unsigned char)b[j - 1]);
            size_t same = diagonal + differ;
            size_t skip = 1 + (row[j] < row[j - 1] ? row[j] : row[j - 1]);
            diagonal = row[j];
            row[j] = same < skip ? same : skip;
        }
    }
    return row[n_b];
}

const char *bytes_nearest(const char *text, const char *const *candidates, size_t n)
{
    size_t bytes = strlen(text);
    size_t best = bytes / 4 + 2; /* The distance must be below this limit. */
    const char *ret = NULL;

    if (bytes == 0 || bytes > NEAREST_MAX) return NULL;
    for (size_t i = 0; i < n; i++) {
        size_t n_candidate = strlen(candidates[i]), d;
        if (n_candidate == 0 || n_candidate > NEAREST_MAX) continue;
        d = distance(text, bytes, candidates[i], n_candidate);
        if (d < best && d < n_candidate) {
            best = d;
            ret = candidates[i];
        }
    }
    return ret;
}

void bytes_suggest(const char *text, const char *candidate, char *best, size_t capacity)
{
    const char *both[] = {best, candidate};

    if (bytes_nearest(text, both, 2) == candidate) snprintf(best, capacity, "%s", candidate);
}
