/* These functions find the longest common subsequence of two byte strings, and its position in
 * both. They do not access keys or send replies.
 *
 * The algorithm is bit-parallel dynamic programming: Crochemore, Iliopoulos, Pinzon, Reid, "A fast
 * and practical bit-vector algorithm for the longest common subsequence problem" (2001), in the
 * form of Hyyrö, "Bit-parallel LCS-length computation revisited" (2004). It computes 64 cells of
 * the classic table with a few operations. Backtracking needs one bit per cell, which is 1/32 of a
 * table of lengths.
 *
 * Cost: |a| * |b| / 64 steps, and at most about |a| * |b| / 4 bytes of memory (plus rounding of
 * each row to 64 bits), which the caller provides. LCS_CELLS_MAX bounds both. */
#ifndef PLUGINS_COMMAND_STRINGS_LCS_H
#define PLUGINS_COMMAND_STRINGS_LCS_H

#include <loomcache/type.h>

/* This allows two strings of 32 KiB, which need 128 MiB for about 20 ms. */
#define LCS_CELLS_MAX (1ull << 30)

struct lcs {
    struct loom_slice a, b; /* The input strings, which are not copied. */
    uint64_t length;
    size_t n_words; /* Number of 64-bit words per row of the trace. */
    /* Bit matrix for backtracking. Row i is the state after i + 1 bytes of a. Its bit j is clear if
     * byte j of b made the subsequence longer. */
    uint64_t *trace;
};

/* A run of `bytes` equal bytes that starts at a_first in a and at b_first in b. */
struct lcs_match {
    uint64_t a_first, b_first, bytes;
};

/* lcs_open() computes lcs->length. If want_trace is true, it also keeps the trace that lcs_next()
 * needs. It calls take() at most once, to allocate aligned memory that the caller owns.
 * Errors: LOOM_E_LIMIT if the table has more than LCS_CELLS_MAX cells, and LOOM_E_NOMEM if take()
 * returns NULL. */
int lcs_open(struct lcs *lcs, struct loom_slice a, struct loom_slice b, bool want_trace,
             void *(*take)(void *arg, size_t bytes), void *arg);

/* lcs_next() stores the next matching run in *ret, going from the last run to the first, and
 * returns false at the end. Start with walk = {a.len, b.len}. If several subsequences have the
 * maximum length, it finds the same subsequence as Redis. */
struct lcs_walk {
    uint64_t a, b; /* Number of bytes of each string that remain to be visited. */
};
bool lcs_next(const struct lcs *lcs, struct lcs_walk *walk, struct lcs_match *ret);

#endif
