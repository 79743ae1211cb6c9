/* These functions parse keywords and numbers in command arguments by the same rules as Redis.
 *
 * A parameter `arg` is an index into call->argv. The argument_* functions that return int return 0,
 * or LOOM_E_INVALID after sending Redis' error reply. */
#ifndef PLUGINS_COMMAND_COMMON_ARGUMENT_H
#define PLUGINS_COMMAND_COMMON_ARGUMENT_H

#include <loomcache/command.h>

#define SPAN_DIGITS_BYTES 24

static inline struct loom_slice span_of(const void *at, size_t bytes)
{
    return (struct loom_slice){at, bytes};
}
bool span_equal(struct loom_slice a, struct loom_slice b);
int span_compare(struct loom_slice a, struct loom_slice b);
/* span_is() compares text with a keyword, ignoring case. */
bool span_is(struct loom_slice text, const char *lower_case_word);
/* span_which() returns the index of text in a NULL-terminated array of keywords, ignoring case. It
 * returns -1 if no keyword matches. */
int span_which(struct loom_slice text, const char *const *lower_case_words);
/* span_to_unsigned() parses a decimal number like strtoull(), but rejects a minus sign and
 * blanks. */
bool span_to_unsigned(struct loom_slice text, uint64_t *ret);
/* span_to_int() parses an integer. It accepts only the canonical form that span_from_int()
 * writes. */
bool span_to_int(struct loom_slice text, int64_t *ret);
struct loom_slice span_from_int(char at[SPAN_DIGITS_BYTES], int64_t value);
/* span_to_double() accepts "inf" but rejects "nan". */
bool span_to_double(struct loom_slice text, double *ret);
/* span_to_long_double() and span_from_long_double() parse and format numbers as HINCRBYFLOAT does.
 * The value to be formatted must be finite. */
#define SPAN_LONG_DOUBLE_BYTES 5120
bool span_to_long_double(struct loom_slice text, long double *ret);
struct loom_slice span_from_long_double(char at[SPAN_LONG_DOUBLE_BYTES], long double value);

int argument_syntax_error(struct loom_call *call);
/* argument_count_error() replies with "wrong number of arguments for ...". */
int argument_count_error(struct loom_call *call);
int argument_int(struct loom_call *call, uint32_t arg, int64_t *ret);
/* argument_range() parses an integer from least to most, inclusive. `error` is the reply text after
 * "ERR " for an argument that is out of range or not a number. NULL selects Redis' default
 * texts. */
int argument_range(struct loom_call *call, uint32_t arg, int64_t least, int64_t most,
                   const char *error, int64_t *ret);
int argument_double(struct loom_call *call, uint32_t arg, double *ret);
/* argument_timeout() parses the timeout of a blocking command. The argument is in seconds with an
 * optional fraction if `seconds` is true, and otherwise in whole milliseconds. */
int argument_timeout(struct loom_call *call, uint32_t arg, bool seconds, uint64_t *ret_ms);
/* argument_mpop() parses "numkeys key [key ...] end [COUNT count]", starting at argument arg. `end`
 * must be the keyword `first` or `last`, and *ret_is_last is set to true for `last`. */
int argument_mpop(struct loom_call *call, uint32_t arg, const char *first, const char *last,
                  bool *ret_is_last, int64_t *ret_count);
/* argument_random_count() parses "count [word]" after the key of HRANDFIELD or ZRANDMEMBER. `word`
 * is the keyword that requests values or scores. */
int argument_random_count(struct loom_call *call, const char *word, int64_t *ret_count);
/* argument_ranks() clamps the inclusive range from start to end to a sequence of n elements.
 * Negative indexes count from the end. It returns the number of elements in the range, and stores
 * the first rank in *ret_first. */
uint64_t argument_ranks(int64_t start, int64_t end, uint64_t n, uint64_t *ret_first);
/* argument_positions() converts the inclusive range from *start to *end to absolute positions in a
 * string of n bytes or bits. It returns false if the range is empty. As in Redis, a range that lies
 * entirely before the string selects position 0. GETRANGE and BITCOUNT first exclude a reversed
 * range with argument_reversed(), but BITPOS does not. */
bool argument_positions(int64_t *start, int64_t *end, int64_t n);
static inline bool argument_reversed(int64_t start, int64_t end)
{
    return start < 0 && end < 0 && start > end;
}

#endif
