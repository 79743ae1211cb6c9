/* scan.h - HSCAN, SSCAN and ZSCAN: key cursor [MATCH pattern] [COUNT count] [without_values].
 *
 * A packed collection is answered at once.  A tree is walked by a sequence that is sorted by
 * collection_hash(), which is the cursor: so an element that stays is given exactly once.
 */
#ifndef PLUGINS_COMMON_COLLECTION_SCAN_H
#define PLUGINS_COMMON_COLLECTION_SCAN_H

#include "plugins/common/collection/collection.h"

struct scan_shape {
    const struct loom_type *type;
    unsigned packed_sequence, tree_sequence;
    const char *without_values; /* "novalues", "noscores"; NULL: elements have none */
    /* What follows an element's name in the reply; packed: the collection is. */
    void (*reply_value)(struct loom_call *call, const struct element *element, bool packed);
    /* Not 0: this sequence has more names, which are numbers, each kept as scan_order_of() it. */
    unsigned number_sequence;
    /* Optional.  The name of an element of tree_sequence, where that may lie elsewhere. */
    struct loom_span (*tree_name)(struct collection *c, const struct element *element);
    /* Not NULL: whether an element is to be passed over. */
    bool (*hides)(struct collection *c, const struct element *element);
};

static inline uint64_t scan_order_of(int64_t number)
{
    return (uint64_t)number ^ UINT64_C(1) << 63;
}
static inline int64_t scan_number_of(uint64_t order)
{
    return (int64_t)(order ^ UINT64_C(1) << 63);
}

/* scan_run - the whole command. */
void scan_run(struct loom_call *call, const struct scan_shape *shape);

#endif
