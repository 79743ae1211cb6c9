/* This header declares a linearizability checker (Herlihy and Wing, 1990). A history is linearizable if each operation
 * can be assigned one instant between its invocation and its reply that explains all results.
 *
 * The search is that of Wing and Gong (1993) with the memoization of Lowe (2017): it visits each pair of a set of
 * linearized operations and a resulting value once. Linearizability is local, so each key is searched separately.
 * Read-only operations are linearized as soon as their result matches, which excludes no solution.
 *
 * An operation without a reply may take effect at any time after its invocation, or never. Times are any increasing
 * numbers. An operation precedes another if its reply is earlier than the other's invocation; equal times overlap. A
 * client's pipelined operations can be given an order. On each key, none of them then takes effect before an earlier
 * operation that has a reply.
 *
 * The checker uses malloc() instead of core/base/mem.h, so that injected allocation failures affect only the code under
 * test. It runs on the caller's thread. */
#ifndef TESTS_KIT_LIN_H
#define TESTS_KIT_LIN_H

#include <stdint.h>

#include "core/base/bytes.h"

enum lin_kind { LIN_READ, LIN_WRITE, LIN_DELETE, LIN_INCR, LIN_SETNX, LIN_CAS };
enum lin_outcome {
    LIN_DONE,    /* The client received a reply. */
    LIN_FAILED,  /* The operation certainly had no effect. */
    LIN_UNKNOWN, /* No reply arrived. The operation may take effect at any time, or never. */
};
enum lin_answer { LIN_NO, LIN_YES, LIN_NOT_TOLD };

/* This struct describes one operation. lin_add() copies the slices. A slice with .at == NULL is absent, which differs
 * from the empty value. */
struct lin_op {
    uint32_t client;
    enum lin_kind kind;
    enum lin_outcome outcome;
    struct loom_slice key;
    struct loom_slice value;  /* WRITE, SETNX, CAS: the new value. INCR: the increment, or 1 if absent. */
    struct loom_slice old;    /* CAS: the expected value, or absent. */
    struct loom_slice result; /* READ: the value, or absent. INCR: the resulting number. */
    enum lin_answer answer;   /* DELETE: whether the key existed. SETNX, CAS: whether it was set. */
    uint64_t invoke, ret;     /* Times of invocation and reply, with ret >= invoke. ret is ignored for LIN_UNKNOWN. */
    /* Position in the client's pipeline, or 0 for none. An operation with a higher position must not have an earlier
     * invocation time. */
    uint64_t order;
};

enum lin_result { LIN_OK, LIN_VIOLATION, LIN_UNDECIDED };
#define LIN_TEXT_BYTES 16384

struct lin_limits { /* The limits apply per key, and 0 selects the default. */
    uint64_t steps; /* Number of operations to try. The default is 20 million. */
    uint64_t bytes; /* Memory for visited states. The default is 512 MiB. */
};
struct lin_report {
    uint64_t n_ops, n_keys, n_steps; /* Numbers of operations, keys and search steps examined. */
    uint64_t n_undecided;            /* Number of keys for which a limit was reached. */
    /* For LIN_VIOLATION, a minimal set of conflicting operations on one key, one per line, with time running from left
     * to right. For LIN_UNDECIDED, the key. */
    char text[LIN_TEXT_BYTES];
};

struct lin; /* A history of operations. */
struct lin *lin_open(void);
void lin_close(struct lin *lin);
/* lin_add() adds an operation, in any order. It returns false if the operation is invalid, for example if its reply
 * precedes its invocation or a number is malformed. */
bool lin_add(struct lin *lin, const struct lin_op *op);
/* lin_check() checks the history. It reports a violation even if other keys are undecided. */
enum lin_result lin_check(struct lin *lin, const struct lin_limits *limits, struct lin_report *ret);

#endif
