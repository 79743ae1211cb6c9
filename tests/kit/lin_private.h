/* This header holds the internals of the linearizability checker. Values are represented by their indexes in a struct
 * lin_values. */
#ifndef TESTS_KIT_LIN_PRIVATE_H
#define TESTS_KIT_LIN_PRIVATE_H

#include "tests/kit/lin.h"

#define LIN_ABSENT 0u /* Value of a key that does not exist. */
#define LIN_NEVER UINT64_MAX
#define LIN_ILLEGAL UINT32_MAX

/* This struct is one operation. If its outcome is unknown, ret is LIN_NEVER. */
struct lin_item {
    uint32_t client, key;
    enum lin_kind kind;
    enum lin_answer answer;
    bool unknown;
    uint32_t value, old, result; /* Indexes in the value table. */
    int64_t by;
    uint64_t invoke, ret, order;
};

struct lin_value {
    char *at; /* NULL for the absent value. */
    size_t bytes;
    uint64_t hash;
    /* Numbers of operations, not yet linearized in the current search, that require this value and that produce it. */
    uint32_t needs, makers;
};
struct lin_values { /* A table of distinct byte strings. */
    struct lin_value *all;
    uint32_t n, capacity;
    uint32_t *table; /* Open-addressing hash table. A slot is 0 if free, or else the index plus 1. */
    uint32_t n_places;
};
uint32_t lin_value_of(struct lin_values *values, struct loom_slice text);

/* lin_after() returns the value after the operation, or LIN_ILLEGAL if its result is impossible for the value
 * before. */
uint32_t lin_after(struct lin_values *values, const struct lin_item *item, uint32_t before);
/* lin_only_looks() returns true if the operation changes nothing whenever its result is possible. */
bool lin_only_looks(const struct lin_item *item);

/* lin_search() sorts the operations of one key and searches for a linearization. *steps and bytes limit the search. The
 * steps used are subtracted from *steps. */
enum lin_result lin_search(struct lin_values *values, struct lin_item *items, uint32_t n, uint64_t *steps,
                           uint64_t bytes);

/* lin_explain() writes a description of a few conflicting operations to ret. The items must be a violation. */
void lin_explain(struct lin_values *values, const struct lin_item *items, uint32_t n, const struct lin_limits *limits,
                 char *ret, size_t capacity);

void *lin_alloc(void *at, size_t bytes); /* lin_alloc() is a realloc() that never returns on failure. */

#endif
