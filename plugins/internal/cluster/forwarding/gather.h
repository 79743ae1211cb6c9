/* These functions combine the replies to the parts of a split command (scatter.h) into one
 * reply. */
#ifndef PLUGINS_INTERNAL_CLUSTER_FORWARDING_GATHER_H
#define PLUGINS_INTERNAL_CLUSTER_FORWARDING_GATHER_H

#include "core/protocol/reply.h"
#include "plugins/internal/common/command_properties.h"

struct gather {
    enum gather_kind kind;
    bool is_write;
    struct reply *parts; /* Replies of the parts. Gathering consumes them. */
    uint32_t n_parts;
    /* For GATHER_VALUES, the index of the part that supplies each value. */
    const uint16_t *order;
    uint32_t n_order;
    uint64_t draw; /* For GATHER_ANY, a random number. */
};

/* gather_replies() appends the combined reply to `to`. If any part is an error, the first such
 * error is the result. For a write, it also states whether other parts may have had an effect.
 * Parts may come from other nodes, so a malformed part also produces an error. If a part's buffer
 * failed (out of memory or over the size limit), the whole reply fails. Cost: Values are copied
 * once. Blobs are moved, not copied. */
void gather_replies(const struct gather *gather, struct reply *to);

/* gather_take_array() consumes the array header at the front of a reply and returns the array's
 * length. It returns -1 if the reply does not begin with an array. */
int64_t gather_take_array(struct reply *from);
/* gather_move_value() moves the value at the front of `from`, with all of its elements, to the end
 * of `to`. It returns false if that value is malformed, and may have moved a part of it. */
bool gather_move_value(struct reply *to, struct reply *from);

/* A gather_page is one page of SCAN results, collected from consecutive groups. */
struct gather_page { /* A zeroed page is empty. */
    struct reply keys;
    uint64_t n, cursor;
};
/* gather_page_add() adds the keys of a SCAN reply to the page and takes over its cursor. It returns
 * false if part is not a SCAN reply. An error reply is left unchanged. */
bool gather_page_add(struct gather_page *page, struct reply *part);
void gather_page_reply(struct gather_page *page, struct reply *to);

#endif
