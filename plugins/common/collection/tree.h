/* tree.h - one sequence as a counted B+-tree, and the cursor that walks it.
 *
 * Private to this folder, but for the first three fields of a cursor.  Functions that change a tree
 * take a cursor at an element or behind the last, and return 0 or LOOM_E_NOMEM, without a reply.
 * After a failure the tree is sound, the cursor at its rank, and no element has changed.
 */
#ifndef PLUGINS_COMMON_COLLECTION_TREE_H
#define PLUGINS_COMMON_COLLECTION_TREE_H

#include "plugins/common/collection/node.h"

#define TREE_DEPTH 10 /* a level more takes at least 16 times as many insertions */
#define TREE_ELEMENTS UINT32_MAX

/* At an element, or at none: behind the last (rank = count), or before the first (UINT64_MAX). */
struct cursor {
    bool valid; /* it is at an element */
    uint64_t rank;
    struct element element; /* borrowed */

    /* the rest is private */
    struct collection *collection;
    unsigned sequence;
    uint32_t index, offset,
        size; /* in the block; index is its count only behind the last element */
    struct block block;
    struct tree *tree; /* NULL: the block is a packed sequence */
    struct node *leaf; /* NULL: the tree is empty */
    unsigned depth;
    uint8_t turns[TREE_DEPTH]; /* which branch, from the root down */
    struct inner *path[TREE_DEPTH];
};

/* cursor_load - what is at its index and offset. */
BLOCK_INLINE bool cursor_load(struct cursor *cursor)
{
    cursor->valid = cursor->index < cursor->block.count;
    if (!cursor->valid) return false;
    cursor->size = block_read(&cursor->block, cursor->index, cursor->offset, &cursor->element);
    return true;
}

bool tree_seek(struct tree *tree, uint64_t rank, struct cursor *ret);
void tree_find(struct tree *tree, uint64_t order, struct loom_span name, struct cursor *ret);

int tree_insert(const struct owner *owner, struct cursor *cursor, const struct element *element);
int tree_set_value(const struct owner *owner, struct cursor *cursor, struct loom_span value);
/* tree_extend_value - as cursor_extend_value(), which cannot fail. */
char *tree_extend_value(const struct owner *owner, struct cursor *cursor, size_t more);
/* These two want a cursor at an element, and n > 0.  tree_own_range - make private what the removal
 * of so many elements writes to. */
int tree_own_range(const struct owner *owner, struct cursor *cursor, uint64_t n);
int tree_remove(const struct owner *owner, struct cursor *cursor, uint64_t n);
/* tree_remove_many - the same; most of their leaves are not freed, but handed over (node.h). */
int tree_remove_many(const struct owner *owner, struct cursor *cursor, uint64_t n,
                     const struct owner *waste);

#endif
