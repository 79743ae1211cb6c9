/* This header declares functions for slices, and conversions between numbers and text. */
#ifndef CORE_BASE_BYTES_H
#define CORE_BASE_BYTES_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <loomcache/plugin.h>

static inline struct loom_slice slice_of(const void *at, size_t bytes)
{
    return (struct loom_slice){(const char *)at, bytes};
}
static inline struct loom_slice slice_of_text(const char *text)
{
    return slice_of(text, strlen(text));
}

/* slice_is() returns true if s equals the C string text, ignoring ASCII case. */
bool slice_is(struct loom_slice s, const char *text);
bool slice_equal(struct loom_slice a, struct loom_slice b);
bool slice_equal_text(struct loom_slice s, const char *text);
bool slice_begins(struct loom_slice s, const char *text);
/* slice_take() removes the prefix `text` from *rest and returns true. If *rest does not begin with
 * that prefix, it returns false. */
bool slice_take(struct loom_slice *rest, const char *text);
/* slice_cut() removes and returns the part of *rest before `mark`, and removes the mark too. If
 * there is no mark, that part is all of *rest. */
struct loom_slice slice_cut(struct loom_slice *rest, char mark);
/* slice_compare_nocase() compares two slices like strcasecmp(). */
int slice_compare_nocase(struct loom_slice a, struct loom_slice b);

/* bytes_to_i64() parses s as a decimal integer with Redis' rules. It allows a leading '-', but no
 * '+', leading zeros, whitespace or trailing bytes. It returns false if s is not such an integer or
 * is out of range. */
bool bytes_to_i64(struct loom_slice s, int64_t *ret);
bool bytes_to_u64(struct loom_slice s, uint64_t *ret);

/* bytes_from_u64() and bytes_from_i64() write value in decimal to `at`, which must have space for
 * 20 bytes. They add no NUL and return the length. */
size_t bytes_from_u64(char *at, uint64_t value);
size_t bytes_from_i64(char *at, int64_t value);

/* bytes_to_hex() writes two lowercase hexadecimal digits per input byte to `at`. It adds no NUL. */
void bytes_to_hex(char *at, const uint8_t *from, size_t bytes);

/* bytes_utf8_length() returns the length of the well-formed UTF-8 sequence (Unicode 15, table 3-7)
 * at the start of s, or 0 if there is none. s must not be empty. */
size_t bytes_utf8_length(struct loom_slice s);

/* bytes_equal_secret() compares two slices in a time that depends only on their lengths. */
bool bytes_equal_secret(struct loom_slice a, struct loom_slice b);

/* bytes_nearest() returns the candidate with the smallest edit distance to text, or NULL if none is
 * close. */
const char *bytes_nearest(const char *text, const char *const *candidates, size_t n);
/* bytes_suggest() is like bytes_nearest(), for one candidate at a time. It copies candidate to the
 * buffer `best` if it is closer to text than the current content. `best` must initially be "". */
void bytes_suggest(const char *text, const char *candidate, char *best, size_t capacity);
/* DID_YOU_MEAN() expands to the three arguments for a "%s%s%s" that appends the suggestion, if any,
 * to a message. */
#define DID_YOU_MEAN(best) *(best) ? "; did you mean " : "", best, *(best) ? "?" : ""

#endif
