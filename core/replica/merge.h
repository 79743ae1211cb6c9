/* merge.h - the replies to the parts of a command (split.h) become the reply to the whole. */
#ifndef CORE_REPLICA_MERGE_H
#define CORE_REPLICA_MERGE_H

#include "core/wire/reply.h"

enum merge_kind {
    MERGE_OK,      /* +OK each */
    MERGE_NUMBERS, /* the sum */
    MERGE_VALUES,  /* arrays of strings or nulls, mixed as `order` says */
    MERGE_LISTS,   /* arrays, one behind the other */
    MERGE_ANY,     /* pairs of a value and its weight: one that is not null, else null */
    MERGE_SAME     /* there is one part, and its reply is the whole's */
};

struct merge {
    enum merge_kind kind;
    struct reply *parts; /* emptied */
    uint32_t n_parts;
    const uint16_t *order; /* VALUES: for each value the part that it comes from */
    uint32_t n_order;
    uint64_t draw; /* ANY: a random number */
};

/* merge_replies - append one reply: the first part's that is an error, else what the kind says.
 * Parts come from other nodes, too: one that is no such reply makes an error.  A part that failed
 * (memory, limit) fails the whole.  Cost: values are copied once, blobs change hands. */
void merge_replies(const struct merge *merge, struct reply *to);

/* A page of SCAN, gathered from one group after the other. */
struct merge_page { /* zeroed is empty */
    struct reply keys;
    uint64_t n, cursor;
};
/* merge_page_add - the keys of a reply of SCAN, and its cursor.  false: it is none; an error is
 * left as it was. */
bool merge_page_add(struct merge_page *page, struct reply *part);
void merge_page_reply(struct merge_page *page, struct reply *to);

#endif
