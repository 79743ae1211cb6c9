/* gather.h - the replies to the parts of a command (scatter.h) become the reply to the whole. */
#ifndef PLUGINS_WAL_REPLICA_STREAM_GATHER_H
#define PLUGINS_WAL_REPLICA_STREAM_GATHER_H

#include "core/protocol/reply.h"

enum gather_kind {
    GATHER_OK,      /* +OK each */
    GATHER_NUMBERS, /* the sum */
    GATHER_VALUES,  /* arrays of strings or nulls, mixed as `order` says */
    GATHER_LISTS,   /* arrays, one behind the other */
    GATHER_ANY,     /* pairs of a value and its weight: one that is not null, else null */
    GATHER_EVERY,   /* arrays of 0 and 1: 1 where all have it */
    GATHER_SAME     /* all say the same: the first part's reply is the whole's */
};

struct gather {
    enum gather_kind kind;
    struct reply *parts; /* emptied */
    uint32_t n_parts;
    const uint16_t *order; /* VALUES: for each value the part that it comes from */
    uint32_t n_order;
    uint64_t draw; /* ANY: a random number */
};

/* gather_replies - append one reply: the first part's that is an error, else what the kind says.
 * Parts come from other nodes, too: one that is no such reply makes an error.  A part that failed
 * (memory, limit) fails the whole.  Cost: values are copied once, blobs change hands. */
void gather_replies(const struct gather *gather, struct reply *to);

/* A page of SCAN, gathered from one group after the other. */
struct gather_page { /* zeroed is empty */
    struct reply keys;
    uint64_t n, cursor;
};
/* gather_page_add - the keys of a reply of SCAN, and its cursor.  false: it is none; an error is
 * left as it was. */
bool gather_page_add(struct gather_page *page, struct reply *part);
void gather_page_reply(struct gather_page *page, struct reply *to);

#endif
