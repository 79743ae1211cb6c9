/* lin_private.h - what the files of the checker share.  Values are numbers of one table. */
#ifndef TESTS_KIT_LIN_PRIVATE_H
#define TESTS_KIT_LIN_PRIVATE_H

#include "tests/kit/lin.h"

#define LIN_ABSENT 0u /* the value of a key that is not there */
#define LIN_NEVER UINT64_MAX
#define LIN_ILLEGAL UINT32_MAX

/* One operation.  UNKNOWN: ret is LIN_NEVER. */
struct lin_item {
    uint32_t client, key;
    enum lin_kind kind;
    enum lin_answer answer;
    bool unknown;
    uint32_t value, old, result; /* of the table */
    int64_t by;
    uint64_t invoke, ret, order;
};

struct lin_value {
    char *at; /* NULL: absent */
    size_t bytes;
    uint64_t hash;
    /* Of a search: what has not happened and must find this value, or leaves it behind. */
    uint32_t needs, makers;
};
struct lin_values { /* byte strings, each once */
    struct lin_value *all;
    uint32_t n, room;
    uint32_t *table; /* open addressing; 0: free, else number + 1 */
    uint32_t n_places;
};
uint32_t lin_value_of(struct lin_values *values, struct slice text);

/* lin_after - the value after this operation, or LIN_ILLEGAL: its answer does not fit. */
uint32_t lin_after(struct lin_values *values, const struct lin_item *item, uint32_t before);
/* lin_only_looks - wherever its answer fits, it changes nothing. */
bool lin_only_looks(const struct lin_item *item);

/* lin_search - items of one key, in any order; they are sorted.  *steps, *bytes: what may be spent;
 * steps is lowered by what was. */
enum lin_verdict lin_search(struct lin_values *values, struct lin_item *items, uint32_t n, uint64_t *steps,
                            uint64_t bytes);

/* lin_explain - items are a violation: say which few of them are. */
void lin_explain(struct lin_values *values, const struct lin_item *items, uint32_t n, const struct lin_limits *limits,
                 char *ret, size_t room);

void *lin_alloc(void *at, size_t bytes); /* realloc that does not fail */

#endif
