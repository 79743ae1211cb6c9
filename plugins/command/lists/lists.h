/* A list is stored as sequence 0 of a collection. Its elements use only the value, not the order or
 * the name. */
#ifndef PLUGINS_COMMAND_LISTS_LISTS_H
#define PLUGINS_COMMAND_LISTS_LISTS_H

#include "plugins/command/common/argument.h"
#include "plugins/command/common/collection.h"

extern const struct loom_type list_type;
extern const struct loom_command list_push_pop_defs[], list_index_defs[];

static inline int list_open(struct collection *list, struct loom_call *call, uint32_t key)
{
    return collection_open(list, call, key, &list_type);
}

static inline uint64_t list_length(const struct collection *list)
{
    return collection_count(list, 0);
}

static inline void list_reply_element(struct loom_call *call, const struct cursor *at)
{
    loom_reply_bulk(call, at->element.value.data, at->element.value.len);
}

#endif
