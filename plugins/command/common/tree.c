/* This file finds a position in a tree by rank or by (order, name), and moves cursors. See
 * tree.h. */
#include "plugins/command/common/tree.h"

#include "plugins/command/common/argument.h"
#include "plugins/command/common/collection.h"

/* From this size on, the two lowest levels of a tree are rarely in the CPU cache. */
#define COLD_ELEMENTS 4096
#define BLOCK_WORK_BYTES 32768u /* This is charged for visiting all elements of a block. */

BLOCK_INLINE void enter_leaf(struct cursor *cursor, struct node *leaf)
{
    static const char empty[BLOCK_HEAD_BYTES];

    cursor->leaf = leaf;
    block_open(&cursor->block, leaf ? leaf_head(leaf) : empty);
}

/* branch_by_rank() returns the last branch that starts at or before the given rank. */
static uint32_t branch_by_rank(const struct inner *inner, uint32_t rank)
{
    const struct branch *branches = inner->branches;
    uint32_t first = branches[0].rank, low = 0, n = inner->node.count;

    if (rank == 0) return 0;
    if (branches[n - 1].rank - first <= rank) return n - 1;
    while (n > 1) {
        uint32_t half = n / 2;

        low = branches[low + half].rank - first <= rank ? low + half : low;
        n -= half;
    }
    return low;
}

bool tree_seek(struct tree *tree, uint64_t rank, struct cursor *ret)
{
    struct node *node = tree->root;
    unsigned depth = 0;

    ret->tree = tree;
    ret->rank = rank < tree->count ? rank : tree->count;
    uint32_t rest = (uint32_t)ret->rank;
    for (; node != NULL && node->height > 0; depth++) {
        struct inner *inner = (struct inner *)node;
        uint32_t branch_index = branch_by_rank(inner, rest);

        ret->path[depth] = inner;
        ret->branch_indexes[depth] = (uint8_t)branch_index;
        rest -= inner->branches[branch_index].rank - inner->branches[0].rank;
        node = inner->branches[branch_index].child;
    }
    ret->depth = depth;
    enter_leaf(ret, node);
    ret->index = rest;
    ret->offset = block_offset(&ret->block, rest);
    return cursor_load(ret);
}

static bool begins_before(const struct branch *branch, uint64_t order, struct loom_slice name)
{
    const struct node *node = branch->child;
    struct element first;
    struct block block;

    if (branch->order != order) return branch->order < order;
    while (node->height > 0) node = ((const struct inner *)node)->branches[0].child;
    block_open(&block, leaf_head(node));
    block_read(&block, 0, 0, &first);
    return slice_compare(first.name, name) < 0;
}

/* branch_by_order() returns the last branch that starts with an element less than (order, name), or
 * the first branch if there is none. Inner nodes store no names, so it reads the first leaf of a
 * branch when the orders are equal. */
static uint32_t branch_by_order(const struct inner *inner, uint64_t order, struct loom_slice name)
{
    const struct branch *branches = inner->branches, *at = branches;
    uint32_t high = inner->node.count;

    for (uint32_t n = high; n > 1;) {
        uint32_t half = n / 2;

        at = at[half].order < order ? at + half : at;
        n -= half;
    }
    uint32_t low = (uint32_t)(at - branches);
    if (low + 1 == high || at[1].order != order || name.len == 0) return low;
    /* Usually only one branch starts with this order. */
    if (low + 2 < high && at[2].order != order) high = low + 2;
    while (high - low > 1) {
        uint32_t middle = (low + high) / 2;

        if (begins_before(&branches[middle], order, name)) low = middle;
        else high = middle;
    }
    return low;
}

/* prefetch_node() prefetches 14 cache lines, which cover most of a leaf or inner node. A binary
 * search would otherwise miss the cache on one line after another. */
BLOCK_INLINE void prefetch_node(const struct node *node)
{
#pragma GCC unroll 14
    for (uintptr_t line = 0; line < 14; line++)
        __builtin_prefetch((const void *)((uintptr_t)node + 64 * line));
}

void tree_find(struct tree *tree, uint64_t order, struct loom_slice name, struct cursor *ret)
{
    struct node *node = tree->root;
    unsigned depth = node ? node->height : 0;
    uint32_t rank = 0;

    for (unsigned level = 0; level < depth; level++) {
        struct inner *inner = (struct inner *)node;
        uint32_t branch_index = branch_by_order(inner, order, name);

        ret->path[level] = inner;
        ret->branch_indexes[level] = (uint8_t)branch_index;
        rank += inner->branches[branch_index].rank - inner->branches[0].rank;
        node = inner->branches[branch_index].child;
        if (tree->count >= COLD_ELEMENTS && depth - level <= 2) prefetch_node(node);
    }
    ret->tree = tree;
    ret->depth = depth;
    enter_leaf(ret, node);
    ret->index = block_find(&ret->block, order, name, &ret->offset);
    ret->rank = rank + ret->index;
    if (!cursor_load(ret) && ret->rank < tree->count) tree_seek(tree, ret->rank, ret);
}

bool tree_next(struct cursor *cursor)
{
    if (!cursor->valid) {
        if (cursor->rank != UINT64_MAX) return false;
        cursor->rank = 0;
        return cursor_load(cursor);
    }
    cursor->rank++;
    cursor->index++;
    cursor->offset += cursor->size;
    if (cursor_load(cursor)) return true;
    return cursor->tree != NULL && tree_seek(cursor->tree, cursor->rank, cursor);
}

/* enter_with_charge() loads the element at the cursor's rank, which may be in another block. */
__attribute__((noinline)) static bool enter_with_charge(struct cursor *cursor)
{
    if (!cursor_load(cursor) && cursor->tree != NULL) tree_seek(cursor->tree, cursor->rank, cursor);
    return cursor_charge(cursor, BLOCK_WORK_BYTES);
}

/* load_in_block() charges only for an external element, because the block is charged as a whole. */
BLOCK_INLINE bool load_in_block(struct cursor *cursor)
{
    const struct block_lengths lengths = block_lengths(&cursor->block, cursor->index);

    if (lengths.name & BLOCK_EXTERNAL) return enter_with_charge(cursor);
    cursor->size =
        block_decode(&cursor->block, cursor->index, cursor->offset, lengths, &cursor->element);
    return cursor->valid = true;
}

bool cursor_next(struct cursor *cursor)
{
    if (!cursor->valid) return tree_next(cursor);
    cursor->rank++;
    cursor->offset += cursor->size;
    if (++cursor->index >= cursor->block.count) return enter_with_charge(cursor);
    return load_in_block(cursor);
}

bool cursor_previous(struct cursor *cursor)
{
    if (cursor->rank == 0 || cursor->rank == UINT64_MAX) {
        cursor->rank = UINT64_MAX;
        return cursor->valid = false;
    }
    cursor->rank--;
    if (cursor->index-- == 0) return enter_with_charge(cursor);
    cursor->offset -= block_size(&cursor->block, cursor->index);
    return load_in_block(cursor);
}
