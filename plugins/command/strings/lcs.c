/* This file implements the longest common subsequence algorithm of lcs.h.
 *
 *   L(i, j)  length of the LCS of the first i bytes of a and the first j bytes of b
 *   row i    bit j - 1 clear  <=>  L(i, j) = L(i, j - 1) + 1
 *
 * Each row is computed from the previous row by an addition, in which the carries replace the inner
 * loop of the classic algorithm. The length of the LCS is the number of clear bits in the last
 * row. */
#include "plugins/command/strings/lcs.h"

#include <string.h>

#define SYMBOLS 256

/* number_symbols() numbers the distinct byte values of s, starting at 1, and returns their
 * count. */
static size_t number_symbols(struct loom_slice s, uint16_t numbers[SYMBOLS])
{
    uint16_t n = 0;

    for (size_t i = 0; i < s.len; i++)
        if (numbers[(unsigned char)s.data[i]] == 0) numbers[(unsigned char)s.data[i]] = ++n;
    return n;
}

/* row_step() computes the next row of the table. `to` and `from` may be the same row. */
static void row_step(uint64_t *to, const uint64_t *from, const uint64_t *match, size_t n_words)
{
    uint64_t carry = 0;

    for (size_t w = 0; w < n_words; w++) {
        uint64_t v = from[w], u = v & match[w], sum;
        bool over = __builtin_add_overflow(v, u, &sum);
        over |= __builtin_add_overflow(sum, carry, &sum);
        carry = over;
        to[w] = sum | (v & ~u);
    }
}

static uint64_t clear_bits(const uint64_t *row, size_t bits)
{
    uint64_t n = 0;

    for (size_t j = 0; j < bits; j += 64) {
        uint64_t valid = bits - j >= 64 ? ~0ull : (1ull << (bits - j)) - 1;
        n += (uint64_t)__builtin_popcountll(~row[j / 64] & valid);
    }
    return n;
}

int lcs_open(struct lcs *lcs, struct loom_slice a, struct loom_slice b, bool want_trace,
             void *(*take)(void *arg, size_t bytes), void *arg)
{
    uint16_t numbers[SYMBOLS] = {0};
    size_t n_words = (b.len + 63) / 64, n_rows = want_trace ? a.len : 1;

    *lcs = (struct lcs){.a = a, .b = b, .n_words = n_words};
    if (a.len == 0 || b.len == 0) return 0;
    if (a.len > LCS_CELLS_MAX / b.len) return LOOM_E_LIMIT;

    /* For each distinct byte of a, build a bit mask of its positions in b. Mask 0 collects the
     * bytes of b that do not occur in a. */
    size_t n_masks = 1 + number_symbols(a, numbers);
    uint64_t *masks = take(arg, (n_masks + n_rows) * n_words * sizeof *masks);
    if (masks == NULL) return LOOM_E_NOMEM;
    memset(masks, 0, n_masks * n_words * sizeof *masks);
    for (size_t j = 0; j < b.len; j++)
        masks[numbers[(unsigned char)b.data[j]] * n_words + j / 64] |= 1ull << (j % 64);
    uint64_t *last = lcs->trace = masks + n_masks * n_words;
    memset(last, 0xff, n_words * sizeof *last);
    for (size_t i = 0; i < a.len; i++) {
        uint64_t *to = want_trace ? lcs->trace + i * n_words : last;
        row_step(to, last, masks + numbers[(unsigned char)a.data[i]] * n_words, n_words);
        last = to;
    }
    lcs->length = clear_bits(last, b.len);
    return 0;
}

/* from_above() returns true if L(i - 1, j) is larger than L(i, j - 1), at a pair of unequal bytes.
 * That is the case when byte j of b increased the length in row i, because without a match the
 * increase can only come from the row above. */
static bool from_above(const struct lcs *lcs, uint64_t i, uint64_t j)
{
    const uint64_t *row = lcs->trace + (i - 1) * lcs->n_words;

    return (row[(j - 1) / 64] >> ((j - 1) % 64) & 1) == 0;
}

bool lcs_next(const struct lcs *lcs, struct lcs_walk *walk, struct lcs_match *ret)
{
    const char *a = lcs->a.data, *b = lcs->b.data;
    uint64_t i = walk->a, j = walk->b, bytes = 0;

    while (i > 0 && j > 0 && a[i - 1] != b[j - 1]) {
        if (from_above(lcs, i, j)) i--;
        else j--;
    }
    for (; i > 0 && j > 0 && a[i - 1] == b[j - 1]; bytes++) {
        i--;
        j--;
    }
    *walk = (struct lcs_walk){i, j};
    if (bytes != 0) *ret = (struct lcs_match){i, j, bytes};
    return bytes != 0;
}
