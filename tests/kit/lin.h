/* lin.h - is what clients saw possible, had every operation happened at one moment between its call
 * and its answer?  A checker of linearizability (Herlihy and Wing, 1990).
 *
 * The search is that of Wing and Gong (1993) with the memory of Lowe (2017): each pair of the set
 * of operations that have happened and the value after them is looked at once.  Keys are
 * independent (linearizability is local), so each is searched alone.  Operations that only look
 * happen as soon as they fit, which loses nothing.
 *
 * An operation without an answer may have happened at any time after its call, or never.  Times are
 * any numbers that grow; of two operations the one comes first whose answer is before the call of
 * the other; equal times overlap.  What one client sends without waiting for answers can be given
 * an order: on each key none of its operations has happened before an earlier one that was
 * answered.
 *
 * It takes its memory from malloc, not from core/base/mem.h, so that counted faults stay with what
 * is tested.  Thread: the caller's.
 */
#ifndef TESTS_KIT_LIN_H
#define TESTS_KIT_LIN_H

#include <stdbool.h>
#include <stdint.h>

#include "core/base/bytes.h"

enum lin_kind { LIN_READ, LIN_WRITE, LIN_DELETE, LIN_INCR, LIN_SETNX, LIN_CAS };
enum lin_outcome {
    LIN_DONE,    /* answered */
    LIN_FAILED,  /* did certainly not happen */
    LIN_UNKNOWN, /* no answer: may have happened or not, or may happen later */
};
enum lin_answer { LIN_NO, LIN_YES, LIN_NOT_TOLD };

struct lin_op { /* slices are copied.  .at == NULL: absent, which is not the empty value */
    uint32_t client;
    enum lin_kind kind;
    enum lin_outcome outcome;
    struct slice key;
    struct slice value;     /* WRITE, SETNX, CAS: the new one.  INCR: by how much; absent: 1 */
    struct slice old;       /* CAS: the expected one, or absent */
    struct slice result;    /* READ: the value, or absent.  INCR: the number */
    enum lin_answer answer; /* DELETE: was it there?  SETNX, CAS: done? */
    uint64_t invoke, ret;   /* ret: not looked at when UNKNOWN; not before invoke */
    uint64_t order;         /* 0: none.  Of a client's operations that have one, the call of a later one is
                     * not before that of an earlier one */
};

enum lin_verdict { LIN_OK, LIN_VIOLATION, LIN_UNDECIDED };
#define LIN_TEXT_BYTES 16384

struct lin_limits { /* 0: the default; of each key */
    uint64_t steps; /* 20 million operations tried */
    uint64_t bytes; /* 512 MiB of what was seen */
};
struct lin_report {
    uint64_t n_ops, n_keys, n_steps; /* what was looked at */
    uint64_t n_undecided;            /* keys for which a limit was reached */
    char text[LIN_TEXT_BYTES];       /* VIOLATION: as few operations of one key as contradict each other,
                                * a line each, time from left to right.  UNDECIDED: the key */
};

struct lin; /* a history */
struct lin *lin_open(void);
void lin_close(struct lin *lin);
/* lin_add - in any order.  false: it cannot be (an answer before its call, a number that is none).
 */
bool lin_add(struct lin *lin, const struct lin_op *op);
/* lin_check - a violation is one, whatever else is undecided. */
enum lin_verdict lin_check(struct lin *lin, const struct lin_limits *limits, struct lin_report *ret);

#endif
