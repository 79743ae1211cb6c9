/* This header builds histories for the tests of the linearizability checker, either by hand from numbers or by
 * simulating a correct key. */
#ifndef TESTS_UNIT_KIT_LIN_HISTORY_H
#define TESTS_UNIT_KIT_LIN_HISTORY_H

#include <stdint.h>

#include "core/base/random.h"
#include "tests/kit/lin.h"

#define NONE (-1) /* absent */

struct step { /* an operation on one key; values are numbers from 0 on, or NONE */
    enum lin_kind kind;
    int client, value, old, result; /* result: of READ, INCR, or a lin_answer */
    int invoke, ret;                /* ret: 0: never answered */
};
void history_add(struct lin *lin, const char *key, const struct step *step);

struct history_plan {
    uint32_t n, clients, keys, unknown_pct;
    bool registers; /* reads and writes of values that come once; else all kinds, few values */
};
/* history_make - n operations; into ret[n] with their keys' numbers in ret_keys[n]. */
void history_make(const struct history_plan *plan, struct random *random, struct step *ret, uint32_t *ret_keys);
void history_add_all(struct lin *lin, const struct step *steps, const uint32_t *keys, uint32_t n);

#endif
