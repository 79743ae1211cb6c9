/* These functions describe the changes of a tree as edits for the host's log and for rollback
 * (record_edit() in loomcache/type.h). An edit addresses an element by its sequence and rank, so it
 * does not depend on the shape of the tree. Numbers are encoded as LEB128.
 *
 *   edit      | operation * 4 + sequence, 1 byte | rank | operands |
 *   insert    | order | name length | value length | name | value | ... for each element
 *   remove    | number of elements |
 *   splice    | unchanged bytes | removed bytes | added bytes | the added bytes | ... for each part
 *
 * This header is private to this directory. Every function requires that heap->describe is not
 * NULL, and describes both directions. The cursor is at the first element concerned. */
#ifndef PLUGINS_COMMAND_COMMON_EDIT_H
#define PLUGINS_COMMAND_COMMON_EDIT_H

#include "plugins/command/common/tree.h"

/* edit_describe_insert() is called after the insertion. */
void edit_describe_insert(struct loom_heap *heap, const struct cursor *cursor);
/* edit_describe_remove() is called before a removal that cannot fail. The n elements must exist. */
void edit_describe_remove(struct loom_heap *heap, const struct cursor *cursor, uint64_t n);
/* edit_describe_value() describes the replacement of the value `old` with `next`. */
void edit_describe_value(struct loom_heap *heap, const struct cursor *cursor, struct loom_slice old,
                         struct loom_slice next);
/* edit_describe_extension() describes that `head` overwrites the beginning of the value `old`, and
 * that `tail` is appended to it. */
void edit_describe_extension(struct loom_heap *heap, const struct cursor *cursor,
                             struct loom_slice old, struct loom_slice head, struct loom_slice tail);

#endif
