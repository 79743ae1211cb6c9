/* These functions add the parsers that only bundled commands need to loomcache/args.h.
 *
 * A parameter `arg` is an index into call->argv. The argument_* functions that return int return 0,
 * or LOOM_E_INVALID after sending Redis' error reply. */
#ifndef PLUGINS_COMMAND_COMMON_ARGUMENT_H
#define PLUGINS_COMMAND_COMMON_ARGUMENT_H

#include <loomcache/args.h>

#define INT_TEXT_BYTES 24

int slice_compare(struct loom_slice a, struct loom_slice b);
/* slice_which() returns the index of text in a NULL-terminated array of keywords, ignoring case. It
 * returns -1 if no keyword matches. */
int slice_which(struct loom_slice text, const char *const *lower_case_words);
/* slice_to_unsigned() parses a decimal number like strtoull(), but rejects a minus sign and
 * blanks. */
bool slice_to_unsigned(struct loom_slice text, uint64_t *ret);
/* slice_to_int() parses an integer. It accepts only the canonical form that slice_from_int()
 * writes. */
bool slice_to_int(struct loom_slice text, int64_t *ret);
struct loom_slice slice_from_int(char at[INT_TEXT_BYTES], int64_t value);
/* slice_from_long_double() formats a finite number as HINCRBYFLOAT does. */
struct loom_slice slice_from_long_double(char at[LOOM_FLOAT_TEXT_BYTES], long double value);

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
