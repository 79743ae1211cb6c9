/* This is the common implementation of HSCAN, SSCAN and ZSCAN, which take the arguments key cursor
 * [MATCH pattern] [COUNT count] [NOVALUES | NOSCORES].
 *
 * A packed collection is returned in one reply. A tree is scanned along a sequence that is sorted
 * by collection_hash(), and that hash is the scan cursor. An element that exists during the whole
 * scan is therefore returned exactly once. */
#ifndef PLUGINS_COMMAND_COMMON_SCAN_H
#define PLUGINS_COMMAND_COMMON_SCAN_H

#include "plugins/command/common/collection.h"

struct scan_shape {
    const struct loom_type *type;
    unsigned packed_sequence, tree_sequence;
    /* The option that omits values ("novalues" or "noscores"), or NULL if elements have no
     * values. */
    const char *without_values;
    /* This callback replies with the value that follows an element's name. `packed` is true if the
     * collection is packed. */
    void (*reply_value)(struct loom_call *call, const struct element *element, bool packed);
    /* If not 0, this sequence holds further members that are integers. Each is stored only as an
     * order, which scan_order_of() computes. */
    unsigned number_sequence;
    /* This optional callback returns the name of an element of tree_sequence, for types that may
     * store the name elsewhere. */
    struct loom_slice (*tree_name)(struct collection *c, const struct element *element);
    /* This optional callback returns true if the scan must skip the element. */
    bool (*should_skip)(struct collection *c, const struct element *element);
};

/* scan_order_of() maps a signed integer to an unsigned order that sorts the same way.
 * scan_number_of() is its inverse. */
static inline uint64_t scan_order_of(int64_t number)
{
    return (uint64_t)number ^ UINT64_C(1) << 63;
}
static inline int64_t scan_number_of(uint64_t order)
{
    return (int64_t)(order ^ UINT64_C(1) << 63);
}

/* scan_run() executes the whole scan command, including its reply. */
void scan_run(struct loom_call *call, const struct scan_shape *shape);

#endif
