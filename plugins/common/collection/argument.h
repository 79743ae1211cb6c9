/* argument.h - words and numbers in a command's arguments, read as Redis reads them.
 *
 * Functions that return int return 0, or LOOM_E_INVALID after an error reply in Redis' words.
 */
#ifndef PLUGINS_COMMON_COLLECTION_ARGUMENT_H
#define PLUGINS_COMMON_COLLECTION_ARGUMENT_H

#include <loomcache/command.h>

#define SPAN_DIGITS_BYTES 24

static inline struct loom_span span_of(const void *at, size_t bytes)
{
    return (struct loom_span){at, bytes};
}
bool span_equal(struct loom_span a, struct loom_span b);
int span_compare(struct loom_span a, struct loom_span b);
bool span_is(struct loom_span text, const char *lower_case_word); /* in any case */
/* span_which - its place among words, which end with NULL; -1: it is none of them. */
int span_which(struct loom_span text, const char *const *lower_case_words);
/* span_to_unsigned - as strtoull() reads it, but without a minus or blanks. */
bool span_to_unsigned(struct loom_span text, uint64_t *ret);
/* span_to_int - only the digits that span_from_int() would write. */
bool span_to_int(struct loom_span text, int64_t *ret);
struct loom_span span_from_int(char at[SPAN_DIGITS_BYTES], int64_t value);
bool span_to_double(struct loom_span text, double *ret); /* "inf" is one, "nan" is not */
/* span_to_long_double, span_from_long_double - as HINCRBYFLOAT reads and writes; a finite value. */
#define SPAN_LONG_DOUBLE_BYTES 5120
bool span_to_long_double(struct loom_span text, long double *ret);
struct loom_span span_from_long_double(char at[SPAN_LONG_DOUBLE_BYTES], long double value);

int argument_syntax_error(struct loom_call *call);
int argument_count_error(struct loom_call *call); /* wrong number of arguments for ... */
int argument_int(struct loom_call *call, uint32_t arg, int64_t *ret);
/* argument_range - error: what to say after "ERR ", also for no number; NULL: Redis' usual. */
int argument_range(struct loom_call *call, uint32_t arg, int64_t least, int64_t most,
                   const char *error, int64_t *ret);
int argument_double(struct loom_call *call, uint32_t arg, double *ret);
/* argument_timeout - of a blocking command: seconds with a fraction, or whole milliseconds. */
int argument_timeout(struct loom_call *call, uint32_t arg, bool seconds, uint64_t *ret_ms);
/* argument_mpop - numkeys key [key ...] end [COUNT count], from arg on.  The end is one of these
 * two words: *ret_is_last says which. */
int argument_mpop(struct loom_call *call, uint32_t arg, const char *first, const char *last,
                  bool *ret_is_last, int64_t *ret_count);
/* argument_draws - count [word], behind the key of HRANDFIELD or ZRANDMEMBER. */
int argument_draws(struct loom_call *call, const char *word, int64_t *ret_count);
/* argument_ranks - start and end, both included, negative ones from the end, in n elements.
 * Returns how many lie between them. */
uint64_t argument_ranks(int64_t start, int64_t end, uint64_t n, uint64_t *ret_first);
/* argument_positions - the same in a string of n bytes or bits, made positions; false: nothing lies
 * between them.  Both before the first: that one, as in Redis; GETRANGE and BITCOUNT ask first
 * whether they are the wrong way round, BITPOS does not. */
bool argument_positions(int64_t *start, int64_t *end, int64_t n);
static inline bool argument_reversed(int64_t start, int64_t end)
{
    return start < 0 && end < 0 && start > end;
}

#endif
