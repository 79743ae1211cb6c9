/* scan.h - HSCAN, SSCAN and ZSCAN: key cursor [MATCH pattern] [COUNT count] [without_values].
 *
 * A packed collection is answered at once.  A tree is walked by a sequence that is sorted by
 * collection_hash(), which is the cursor: so an element that stays is given exactly once.
 */
#ifndef MODULES_COLLECTION_SCAN_H
#define MODULES_COLLECTION_SCAN_H

#include "modules/collection/collection.h"

struct scan_shape {
    const struct loom_type *type;
    unsigned packed_sequence, tree_sequence;
    const char *without_values; /* "novalues", "noscores"; NULL: elements have none */
    /* What follows an element's name in the reply; packed: the collection is. */
    void (*reply_value)(struct loom_call *call, const struct element *element, bool packed);
};

/* scan_run - the whole command. */
void scan_run(struct loom_call *call, const struct scan_shape *shape);

#endif
