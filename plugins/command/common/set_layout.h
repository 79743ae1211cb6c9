/* This header provides read access to a set. Two plugins need it: command_sets owns the type, and
 * command_sorted_sets reads sets as inputs of ZUNION, ZINTER and ZDIFF. The two sequences are
 * described in plugins/command/sets/sets.h. */
#ifndef PLUGINS_COMMAND_COMMON_SET_LAYOUT_H
#define PLUGINS_COMMAND_COMMON_SET_LAYOUT_H

#include "plugins/command/common/argument.h"
#include "plugins/command/common/scan.h"

#define SET_TYPE_NAME "set"
#define SET_LAYOUT_VERSION 1

enum { SET_NAMES, SET_NUMBERS };

/* set_layout_type() returns the loaded set type, or NULL if no set type with this layout is
 * loaded. */
static inline const struct loom_type *set_layout_type(struct loom_call *call)
{
    const struct loom_type *type = loom_find_type(call, SET_TYPE_NAME "@LoomCache");

    if (type == NULL || type->version != SET_LAYOUT_VERSION) return NULL;
    return type->object_size == sizeof(struct collection_root) ? type : NULL;
}

static inline uint64_t set_size(const struct collection *set)
{
    return collection_count(set, SET_NAMES) + collection_count(set, SET_NUMBERS);
}

/* set_locate() returns true if the member exists. The cursor is left at the member, or at the
 * position where *ret_element would be inserted. */
static inline bool set_locate(struct collection *set, struct loom_slice member,
                              struct element *ret_element, struct cursor *ret)
{
    bool packed = collection_is_packed(set);
    int64_t number;

    if (member.len > 0 && member.data[0] <= '9' &&
        (!packed || collection_count(set, SET_NAMES) == 0) && slice_to_int(member, &number)) {
        *ret_element = (struct element){.order = scan_order_of(number)};
        return collection_find(set, SET_NUMBERS, ret_element->order, ret_element->name, ret);
    }
    *ret_element = (struct element){.order = packed ? 0 : collection_hash(member), .name = member};
    return packed ? collection_search(set, SET_NAMES, member, ret)
                  : collection_find(set, SET_NAMES, ret_element->order, member, ret);
}

/* set_find() returns true if the member exists, and leaves the cursor at it. */
static inline bool set_find(struct collection *set, struct loom_slice member, struct cursor *ret)
{
    struct element element;

    return set_locate(set, member, &element, ret);
}

#endif
