/* This header defines the counted B+-tree that holds one sequence of a collection, and the cursor
 * that iterates over it.
 *
 * Everything except the first three members of a cursor is private to this directory. Functions
 * that modify a tree take a cursor that is at an element or after the last element. They return 0
 * or LOOM_E_NOMEM, and do not send a reply. After a failure the tree is valid, the cursor has the
 * same rank, and no element has changed. */
#ifndef PLUGINS_COMMAND_COMMON_TREE_H
#define PLUGINS_COMMAND_COMMON_TREE_H

#include "plugins/command/common/node.h"

/* Maximum depth. Each additional level takes at least 16 times as many insertions. */
#define TREE_DEPTH 10
#define TREE_ELEMENTS UINT32_MAX

/* A cursor is at an element, after the last element (rank equals the count), or before the first
 * element (rank is UINT64_MAX). */
struct cursor {
    bool valid; /* True if the cursor is at an element. */
    uint64_t rank;
    struct element element; /* The current element. Its spans point into the collection. */

    /* The remaining members are private. */
    struct collection *collection;
    unsigned sequence;
    /* Index, body offset and size of the element in its block. index equals the block's count only
     * after the last element of the sequence. */
    uint32_t index, offset, size;
    struct block block;
    struct tree *tree; /* NULL if the block is a sequence of a packed collection. */
    struct node *leaf; /* NULL if the tree is empty. */
    unsigned depth;
    uint8_t branch_indexes
        [TREE_DEPTH]; /* Index of the branch taken at each level, from the root down. */
    struct inner *path[TREE_DEPTH];
};

/* cursor_load() decodes the element at the cursor's index and offset. It returns cursor->valid. */
BLOCK_INLINE bool cursor_load(struct cursor *cursor)
{
    cursor->valid = cursor->index < cursor->block.count;
    if (!cursor->valid) return false;
    cursor->size = block_read(&cursor->block, cursor->index, cursor->offset, &cursor->element);
    return true;
}

bool tree_seek(struct tree *tree, uint64_t rank, struct cursor *ret);
void tree_find(struct tree *tree, uint64_t order, struct loom_slice name, struct cursor *ret);
/* tree_next() is cursor_next() without a charge, so it is never interrupted. */
bool tree_next(struct cursor *cursor);

int tree_insert(const struct owner *owner, struct cursor *cursor, const struct element *element);
int tree_set_value(const struct owner *owner, struct cursor *cursor, struct loom_slice value);
/* tree_extend_value() implements cursor_extend_value(). It returns the value, or NULL if the value
 * cannot be extended in place. */
char *tree_extend_value(const struct owner *owner, struct cursor *cursor, size_t more);
/* tree_own_range() unshares all nodes that the removal of n elements would modify. It and
 * tree_remove() require a cursor at an element, and n > 0. */
int tree_own_range(const struct owner *owner, struct cursor *cursor, uint64_t n);
int tree_remove(const struct owner *owner, struct cursor *cursor, uint64_t n);
/* tree_remove_many() works like tree_remove(), but moves most of the removed leaves to `waste`
 * instead of freeing them (see inner_transfer() in node.h). */
int tree_remove_many(const struct owner *owner, struct cursor *cursor, uint64_t n,
                     const struct owner *waste);

#endif
