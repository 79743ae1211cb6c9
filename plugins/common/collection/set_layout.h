/* set_layout.h - as much of a set as it takes to read one: sets are inputs of ZUNION and its kin.
 * plugins/command_sets defines these, and its sets.h describes the two sequences. */
#ifndef PLUGINS_COMMON_COLLECTION_SET_LAYOUT_H
#define PLUGINS_COMMON_COLLECTION_SET_LAYOUT_H

#include "plugins/common/collection/collection.h"

enum { SET_NAMES, SET_NUMBERS };

extern const struct loom_type set_type;

static inline uint64_t set_size(const struct collection *set)
{
    return collection_count(set, SET_NAMES) + collection_count(set, SET_NUMBERS);
}

/* set_find - true: the cursor is at the member. */
bool set_find(struct collection *set, struct loom_span member, struct cursor *ret);

#endif
