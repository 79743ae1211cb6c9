/* This file modifies a tree. See tree.h.
 *
 * A modification first unshares the nodes on the cursor's path, and then creates free space in
 * steps. Each step allocates before it changes anything, and leaves a valid tree with the same
 * elements. */
#include "plugins/command/common/tree.h"

/* A larger element is stored outside its leaf, as a struct external_element. */
#define INLINE_MAX_BYTES 1024u
#define LEAF_MAX_BYTES 8184u
/* From this many elements on, a new leaf at either end is allocated at its final size. */
#define LARGE_TREE 1024u

/* leaf_may_hold() returns true if a leaf may have this many elements and bytes. Leaves of sorted
 * sequences are small, because they are searched and modified at random positions. Leaves of lists
 * are larger, which reduces the overhead of headers and branches, because lists are accessed at the
 * ends. Their limit is below 2 KiB because jemalloc puts only two 2 KiB allocations in a slab, and
 * spends 128 bytes on each slab. */
static bool leaf_may_hold(const struct block_format *format, uint32_t count, uint32_t bytes)
{
    bool sorted = format->order_width > 0 || format->name_width == 1;

    if (count > BLOCK_ELEMENTS || bytes > LEAF_MAX_BYTES) return false;
    return bytes + sizeof(struct node) <= (sorted ? 1024u : 1792u) || count <= (sorted ? 16u : 64u);
}

/* ---- the path ------------------------------------------------------------------------------- */

static void link_node(struct cursor *cursor, unsigned level, struct node *node)
{
    if (level == 0) cursor->tree->root = node;
    else cursor->path[level - 1]->branches[cursor->branch_indexes[level - 1]].child = node;
}

static void link_leaf(struct cursor *cursor, struct node *leaf)
{
    link_node(cursor, cursor->depth, leaf);
    cursor->leaf = leaf;
    block_open(&cursor->block, leaf_head(leaf));
}

BLOCK_INLINE int own_path(const struct owner *owner, struct cursor *cursor)
{
    for (unsigned level = 0; level < cursor->depth; level++) {
        struct node *node = &cursor->path[level]->node;

        if (!node_is_shared(node)) continue;
        if ((node = node_unshare(owner, node)) == NULL) return LOOM_E_NOMEM;
        link_node(cursor, level, node);
        cursor->path[level] = (struct inner *)node;
    }
    return 0;
}

BLOCK_INLINE int own_leaf(const struct owner *owner, struct cursor *cursor)
{
    if (own_path(owner, cursor) != 0) return LOOM_E_NOMEM;
    if (cursor->depth > 0) cursor->path[cursor->depth - 1]->leaves_bytes = 0;
    if (cursor->leaf == NULL || !node_is_shared(cursor->leaf)) return 0;
    struct node *leaf = node_unshare(owner, cursor->leaf);
    if (leaf == NULL) return LOOM_E_NOMEM;
    link_leaf(cursor, leaf);
    cursor_load(cursor);
    return 0;
}

BLOCK_INLINE void count_more(struct cursor *cursor, int32_t more)
{
    for (unsigned level = 0; level < cursor->depth; level++) {
        struct inner *inner = cursor->path[level];
        uint32_t branch_index = cursor->branch_indexes[level], count = inner->node.count;

        inner->leaves_bytes = 0;
        if (2 * branch_index < count) {
            for (uint32_t i = 0; i <= branch_index; i++) inner->branches[i].rank -= (uint32_t)more;
        } else {
            for (uint32_t i = branch_index + 1; i < count; i++)
                inner->branches[i].rank += (uint32_t)more;
            inner->end += (uint32_t)more;
        }
    }
    cursor->tree->count += (uint64_t)(int64_t)more;
}

/* set_first_order() updates the ancestors after the first element under the node at this level has
 * changed. */
static void set_first_order(struct cursor *cursor, unsigned level, uint64_t order)
{
    while (level-- > 0) {
        cursor->path[level]->branches[cursor->branch_indexes[level]].order = order;
        if (cursor->branch_indexes[level] != 0) return;
    }
}

/* ---- inner nodes ---------------------------------------------------------------------------- */

static void add_branch(struct inner *inner, uint32_t at, struct branch branch)
{
    memmove(&inner->branches[at + 1], &inner->branches[at],
            (inner->node.count++ - at) * sizeof branch);
    inner->branches[at] = branch;
}

static void drop_branch(struct inner *inner, uint32_t at)
{
    memmove(&inner->branches[at], &inner->branches[at + 1],
            (--inner->node.count - at) * sizeof(struct branch));
}

/* take_branches() appends the branches of source, starting at index `from`. */
static void take_branches(struct inner *inner, const struct inner *source, uint32_t from)
{
    if (inner->node.count == 0) inner->end = 0;
    uint32_t distance = inner->end - source->branches[from].rank;
    for (uint32_t i = from; i < source->node.count; i++) {
        inner->branches[inner->node.count] = source->branches[i];
        inner->branches[inner->node.count++].rank += distance;
    }
    inner->end = source->end + distance;
}

static int add_root(const struct owner *owner, struct cursor *cursor)
{
    struct tree *tree = cursor->tree;
    uint64_t order =
        cursor->depth ? cursor->path[0]->branches[0].order : block_order(&cursor->block, 0);
    struct inner *root =
        cursor->depth < TREE_DEPTH ? inner_new(owner, tree->root->height + 1, 1) : NULL;

    if (root == NULL) return LOOM_E_NOMEM;
    add_branch(root, 0, (struct branch){order, tree->root, 0});
    root->end = (uint32_t)tree->count;
    tree->root = &root->node;
    return 0;
}

static int grow_inner(const struct owner *owner, struct cursor *cursor, unsigned level)
{
    struct inner *old = cursor->path[level];
    struct inner *inner = inner_new(owner, old->node.height, old->node.count + 1u);

    if (inner == NULL) return LOOM_E_NOMEM;
    take_branches(inner, old, 0);
    link_node(cursor, level, &inner->node);
    node_free(owner, &old->node);
    return 0;
}

/* split_inner() splits a full inner node in half. When the tree grows at either end, it moves off a
 * single branch instead, so that the other node stays almost full. */
static int split_inner(const struct owner *owner, struct cursor *cursor, unsigned level)
{
    struct inner *left = cursor->path[level], *parent = cursor->path[level - 1];
    uint32_t branch_index = cursor->branch_indexes[level - 1], keep = INNER_BRANCHES / 2;

    if (cursor->rank == 0) keep = 1;
    if (cursor->rank == cursor->tree->count) keep = INNER_BRANCHES - 1;
    struct inner *right = inner_new(owner, left->node.height, INNER_BRANCHES - keep);
    if (right == NULL) return LOOM_E_NOMEM;
    take_branches(right, left, keep);
    left->end = left->branches[keep].rank;
    left->node.count = (uint8_t)keep;
    uint32_t rank = parent->branches[branch_index].rank + left->end - left->branches[0].rank;
    add_branch(parent, branch_index + 1,
               (struct branch){right->branches[0].order, &right->node, rank});
    if (left->node.height == 1 && keep != INNER_BRANCHES / 2)
        inner_sum_leaf_bytes(keep == 1 ? right : left);
    return 0;
}

/* reserve_parent_branch() grows or splits inner nodes until the cursor's leaf has a parent with
 * space for one more branch. */
static int reserve_parent_branch(const struct owner *owner, struct cursor *cursor)
{
    for (;;) {
        unsigned full = cursor->depth; /* The inner nodes from this level down are full. */
        int rc;

        while (full > 0 && cursor->path[full - 1]->node.count == INNER_BRANCHES) full--;
        if (full == 0) rc = add_root(owner, cursor);
        else if (cursor->path[full - 1]->node.count == inner_capacity(cursor->path[full - 1]))
            rc = grow_inner(owner, cursor, full - 1);
        else if (full < cursor->depth) rc = split_inner(owner, cursor, full);
        else return 0;
        if (rc != 0) return rc;
        tree_seek(cursor->tree, cursor->rank, cursor);
    }
}

/* join_inners() merges the inner nodes at branches `at` and `at` + 1 if both are unshared and
 * small. It returns true if it did. */
static bool join_inners(const struct owner *owner, struct inner *parent, uint32_t at)
{
    struct node *left = parent->branches[at].child, *right = parent->branches[at + 1].child;
    uint32_t count = (uint32_t)left->count + right->count;

    if (count > INNER_BRANCHES * 3 / 4 || node_is_shared(left) || node_is_shared(right))
        return false;
    struct inner *joined = inner_new(owner, left->height, count);
    if (joined == NULL) return false;
    take_branches(joined, (struct inner *)left, 0);
    take_branches(joined, (struct inner *)right, 0);
    node_free(owner, left);
    node_free(owner, right);
    parent->branches[at].child = &joined->node;
    drop_branch(parent, at + 1);
    return true;
}

/* tidy_inners() merges small inner nodes and shortens the tree after the node at this level has
 * lost a branch. It invalidates the cursor's path. */
static void tidy_inners(const struct owner *owner, struct cursor *cursor, unsigned level)
{
    struct tree *tree = cursor->tree;

    while (level-- > 0) {
        struct inner *parent = cursor->path[level];
        uint32_t branch_index = cursor->branch_indexes[level];

        if (parent->branches[branch_index].child->count >= INNER_BRANCHES / 4) break;
        if (branch_index > 0 && join_inners(owner, parent, branch_index - 1)) continue;
        if (branch_index + 1 >= parent->node.count || !join_inners(owner, parent, branch_index))
            break;
    }
    while (tree->root->height > 0 && tree->root->count == 1 && !node_is_shared(tree->root)) {
        struct inner *root = (struct inner *)tree->root;

        tree->root = root->branches[0].child;
        node_free(owner, &root->node);
    }
}

/* ---- leaves --------------------------------------------------------------------------------- */

/* leaf_of_range() copies a range of a block's elements into a new leaf with the narrowest possible
 * format. */
static struct node *leaf_of_range(const struct owner *owner, const struct block *source,
                                  uint32_t from, uint32_t to)
{
    struct block_needs needs = BLOCK_NEEDS_NOTHING;
    struct block_format format;
    struct block block;

    block_need_range(&needs, source, from, to);
    struct node *leaf = leaf_new(owner, block_plan(&needs, &format));
    if (leaf == NULL) return NULL;
    block_create(&block, leaf_head(leaf), &format);
    block_extend(&block, source, from, to);
    return leaf;
}

/* move_leaf() reallocates the cursor's leaf with a different capacity in bytes. It also converts
 * the block to `format` unless that is NULL. */
static int move_leaf(const struct owner *owner, struct cursor *cursor, uint32_t capacity,
                     const struct block_format *format)
{
    struct node *leaf = leaf_new(owner, capacity);
    struct block block;

    if (leaf == NULL) return LOOM_E_NOMEM;
    if (format == NULL) {
        memcpy(leaf_head(leaf), cursor->block.head, block_bytes(&cursor->block));
    } else {
        block_create(&block, leaf_head(leaf), format);
        block_extend(&block, &cursor->block, 0, cursor->block.count);
    }
    if (cursor->leaf != NULL) node_free(owner, cursor->leaf);
    link_leaf(cursor, leaf);
    return 0;
}

static int split_leaf(const struct owner *owner, struct cursor *cursor)
{
    const struct block *block = &cursor->block;
    struct inner *parent = cursor->path[cursor->depth - 1];
    uint32_t branch_index = cursor->branch_indexes[cursor->depth - 1], keep = block->count / 2;
    struct node *left = leaf_of_range(owner, block, 0, keep);
    struct node *right = left ? leaf_of_range(owner, block, keep, block->count) : NULL;

    if (right == NULL) {
        if (left != NULL) node_free(owner, left);
        return LOOM_E_NOMEM;
    }
    parent->branches[branch_index].child = left;
    add_branch(parent, branch_index + 1,
               (struct branch){block_order(block, keep), right,
                               parent->branches[branch_index].rank + keep});
    node_free(owner, cursor->leaf);
    tree_seek(cursor->tree, cursor->rank, cursor);
    return 0;
}

/* add_end_leaf() adds an empty leaf for the item at the end of the tree where the cursor is, and
 * moves the cursor into that leaf. */
static int add_end_leaf(const struct owner *owner, struct cursor *cursor, const struct item *item)
{
    struct inner *parent = cursor->path[cursor->depth - 1];
    struct block_needs needs = BLOCK_NEEDS_NOTHING;
    struct block_format format;
    uint32_t used = block_bytes(&cursor->block);

    block_need_item(&needs, item);
    uint32_t capacity = block_plan(&needs, &format);
    if (cursor->tree->count >= LARGE_TREE && used > capacity) capacity = used;
    struct node *leaf = leaf_new(owner, capacity);
    if (leaf == NULL) return LOOM_E_NOMEM;
    if (leaf_capacity_for(used) < leaf_capacity(cursor->leaf))
        (void)move_leaf(owner, cursor, used, NULL);

    uint32_t at = cursor->rank == 0 ? 0 : parent->node.count;
    uint32_t rank = at == 0 ? parent->branches[0].rank : parent->end;
    add_branch(parent, at, (struct branch){item->element.order, leaf, rank});
    cursor->branch_indexes[cursor->depth - 1] = (uint8_t)at;
    cursor->leaf = leaf;
    cursor->index = cursor->offset = 0;
    block_create(&cursor->block, leaf_head(leaf), &format);
    return 0;
}

BLOCK_INLINE bool leaf_takes(const struct cursor *cursor, const struct item *item)
{
    const struct block *block = &cursor->block;

    return cursor->leaf != NULL && block->count < BLOCK_ELEMENTS && block_admits(block, item) &&
           block_bytes(block) + block->stride + item_size(item) <= leaf_capacity(cursor->leaf);
}

/* make_leaf_space() performs one step towards making leaf_takes() true: it reallocates, splits or
 * adds a leaf. */
static int make_leaf_space(const struct owner *owner, struct cursor *cursor,
                           const struct item *item)
{
    const struct block *block = &cursor->block;
    struct block_format format = block->format;
    uint32_t bytes = block_bytes(block) + block->stride + (uint32_t)item_size(item);
    bool admitted = block_admits(block, item);

    if (!admitted) {
        struct block_needs needs = BLOCK_NEEDS_NOTHING;

        block_need_range(&needs, block, 0, block->count);
        block_need_item(&needs, item);
        bytes = block_plan(&needs, &format);
    }
    bool at_end = cursor->rank == 0 || cursor->rank == cursor->tree->count;
    if (leaf_may_hold(&format, block->count + 1, bytes)) {
        if (at_end && cursor->leaf && bytes < leaf_capacity(cursor->leaf))
            bytes = leaf_capacity(cursor->leaf);
        return move_leaf(owner, cursor, bytes, admitted ? NULL : &format);
    }
    if (reserve_parent_branch(owner, cursor) != 0) return LOOM_E_NOMEM;
    return at_end ? add_end_leaf(owner, cursor, item) : split_leaf(owner, cursor);
}

/* join_leaves() merges the leaves at branches `at` and `at` + 1 if both are unshared and small. It
 * returns true if it did. */
static bool join_leaves(const struct owner *owner, struct inner *parent, uint32_t at)
{
    struct node *left = parent->branches[at].child, *right = parent->branches[at + 1].child;
    struct block_needs needs = BLOCK_NEEDS_NOTHING;
    struct block_format format;
    struct block a, b, joined;

    if (node_is_shared(left) || node_is_shared(right)) return false;
    block_open(&a, leaf_head(left));
    block_open(&b, leaf_head(right));
    /* Leave a quarter of the merged leaf's limit unused. */
    uint32_t count = (a.count + b.count) * 4 / 3;
    if (!leaf_may_hold(&a.format, count, (block_bytes(&a) + block_bytes(&b)) * 4 / 3)) return false;
    block_need_range(&needs, &a, 0, a.count);
    block_need_range(&needs, &b, 0, b.count);
    uint32_t bytes = block_plan(&needs, &format);
    struct node *leaf = leaf_may_hold(&format, count, bytes) ? leaf_new(owner, bytes) : NULL;
    if (leaf == NULL) return false;
    block_create(&joined, leaf_head(leaf), &format);
    block_extend(&joined, &a, 0, a.count);
    block_extend(&joined, &b, 0, b.count);
    node_free(owner, left);
    node_free(owner, right);
    parent->branches[at].child = leaf;
    drop_branch(parent, at + 1);
    return true;
}

/* leaf_is_sparse() returns true if the cursor's leaf should be shrunk or merged. The first and last
 * of several leaves keep their capacity, because a queue is about to fill or empty them. */
BLOCK_INLINE bool leaf_is_sparse(const struct cursor *cursor)
{
    uint32_t used = block_bytes(&cursor->block) + 16, capacity = leaf_capacity(cursor->leaf);
    uint64_t first = cursor->rank - cursor->index;

    if (3 * used >= 2 * capacity) return false;
    if (cursor->depth == 0) return 3 * used < capacity;
    return first != 0 && first + cursor->block.count != cursor->tree->count;
}

/* tidy_leaf() merges or shrinks a sparse leaf, unless the allocation for that fails. It invalidates
 * the cursor's path. */
static void tidy_leaf(const struct owner *owner, struct cursor *cursor)
{
    if (cursor->depth > 0) {
        struct inner *parent = cursor->path[cursor->depth - 1];
        uint32_t branch_index = cursor->branch_indexes[cursor->depth - 1];

        if ((branch_index > 0 && join_leaves(owner, parent, branch_index - 1)) ||
            (branch_index + 1 < parent->node.count && join_leaves(owner, parent, branch_index))) {
            tidy_inners(owner, cursor, cursor->depth - 1);
            return;
        }
    }
    (void)move_leaf(owner, cursor, block_bytes(&cursor->block), NULL);
}

/* unlink_node() removes the branch to the node at the end of the cursor's path. That node held
 * n_elements elements and has already been released or transferred. The function invalidates the
 * cursor's path. */
static void unlink_node(const struct owner *owner, struct cursor *cursor, uint32_t n_elements)
{
    unsigned level = cursor->depth;

    count_more(cursor, -(int32_t)n_elements);
    while (level > 0 && cursor->path[level - 1]->node.count == 1)
        node_free(owner, &cursor->path[--level]->node);
    if (level == 0) {
        cursor->tree->root = NULL;
        return;
    }
    level--;
    drop_branch(cursor->path[level], cursor->branch_indexes[level]);
    if (cursor->branch_indexes[level] == 0)
        set_first_order(cursor, level, cursor->path[level]->branches[0].order);
    tidy_inners(owner, cursor, level);
}

/* ---- elements ------------------------------------------------------------------------------- */

int tree_insert(const struct owner *owner, struct cursor *cursor, const struct element *element)
{
    struct item item = {*element, false};
    struct external_element *external = NULL;

    if (own_leaf(owner, cursor) != 0) return LOOM_E_NOMEM;
    if (item_size(&item) > INLINE_MAX_BYTES) {
        if ((external = external_new(owner, element)) == NULL) return LOOM_E_NOMEM;
        item =
            (struct item){{element->order, {(const char *)&external, sizeof external}, {0}}, true};
    }
    while (!leaf_takes(cursor, &item)) {
        if (make_leaf_space(owner, cursor, &item) == 0) continue;
        if (external != NULL) external_release(owner, external);
        cursor_load(cursor);
        return LOOM_E_NOMEM;
    }
    block_insert(&cursor->block, cursor->index, cursor->offset, &item, 0);
    count_more(cursor, 1);
    if (cursor->index == 0) set_first_order(cursor, cursor->depth, item.element.order);
    cursor_load(cursor);
    return 0;
}

/* Leaves that are removed entirely may stay shared, so the loop steps from one parent of leaves to
 * the next. */
int tree_own_range(const struct owner *owner, struct cursor *cursor, uint64_t n)
{
    uint64_t first = cursor->rank, rest = cursor->tree->count - first;
    uint64_t last = first + (n < rest ? n : rest) - 1;
    int rc = own_leaf(owner, cursor);

    if (last < first - cursor->index + cursor->block.count) return rc;
    while (rc == 0 && cursor->rank <= last) {
        const struct inner *parent = cursor->path[cursor->depth - 1];
        uint32_t ahead =
            parent->end - parent->branches[cursor->branch_indexes[cursor->depth - 1]].rank;

        tree_seek(cursor->tree, cursor->rank - cursor->index + ahead, cursor);
        if (cursor->rank <= last) rc = own_path(owner, cursor);
    }
    tree_seek(cursor->tree, last, cursor);
    if (rc == 0) rc = own_leaf(owner, cursor);
    tree_seek(cursor->tree, first, cursor);
    return rc;
}

BLOCK_INLINE void remove_owned(const struct owner *owner, struct cursor *cursor, uint64_t n)
{
    struct block *block = &cursor->block;

    while (n > 0 && cursor->valid) {
        uint32_t here = block->count - cursor->index;

        if (here > n) here = (uint32_t)n;
        n -= here;
        if (here == block->count) {
            leaf_release(owner, cursor->leaf); /* The leaf may be shared. */
            unlink_node(owner, cursor, here);
        } else {
            if (block->format.name_width == 2)
                external_release_range(owner, block, cursor->index, cursor->offset, here);
            block_remove(block, cursor->index, cursor->offset, here, 0);
            count_more(cursor, -(int32_t)here);
            if (cursor->index == 0) set_first_order(cursor, cursor->depth, block_order(block, 0));
            if (leaf_is_sparse(cursor)) tidy_leaf(owner, cursor);
            else if (cursor_load(cursor) || cursor->rank == cursor->tree->count) continue;
        }
        tree_seek(cursor->tree, cursor->rank, cursor);
    }
}

int tree_remove(const struct owner *owner, struct cursor *cursor, uint64_t n)
{
    if ((n == 1 ? own_leaf(owner, cursor) : tree_own_range(owner, cursor, n)) != 0)
        return LOOM_E_NOMEM;
    remove_owned(owner, cursor, n);
    return 0;
}

/* Parents of leaves that lie entirely inside the range are moved to `waste`. The leaves before the
 * first and after the last such parent are freed here. */
int tree_remove_many(const struct owner *owner, struct cursor *cursor, uint64_t n,
                     const struct owner *waste)
{
    if (tree_own_range(owner, cursor, n) != 0) return LOOM_E_NOMEM;
    while (n > 0 && cursor->valid) {
        struct inner *parent = cursor->depth > 0 ? cursor->path[cursor->depth - 1] : NULL;
        uint32_t branch_index = parent != NULL ? cursor->branch_indexes[cursor->depth - 1] : 0;
        uint64_t rest =
            parent ? parent->end - parent->branches[branch_index].rank - cursor->index : n;
        uint64_t here = rest < n ? rest : n;

        n -= here;
        if (parent != NULL && here == rest && branch_index == 0 && cursor->index == 0 &&
            inner_transfer(owner, waste, parent)) {
            cursor->depth--;
            unlink_node(owner, cursor, (uint32_t)here);
            tree_seek(cursor->tree, cursor->rank, cursor);
        } else {
            remove_owned(owner, cursor, here);
        }
    }
    return 0;
}

/* replace_element() inserts the new element before the old element, and then removes the old
 * element. That removal cannot fail, because the path is already unshared. */
static int replace_element(const struct owner *owner, struct cursor *cursor,
                           struct loom_slice value)
{
    struct element element = {cursor->element.order, cursor->element.name, value};
    uint64_t rank = cursor->rank;
    char name[INLINE_MAX_BYTES];

    if (element.name.len <= sizeof name) /* A longer name is external and does not move. */
        element.name.data = memcpy(name, element.name.data, element.name.len);
    if (tree_insert(owner, cursor, &element) != 0) return LOOM_E_NOMEM;
    tree_seek(cursor->tree, rank + 1, cursor);
    int rc = tree_remove(owner, cursor, 1);
    tree_seek(cursor->tree, rank, cursor);
    return rc;
}

int tree_set_value(const struct owner *owner, struct cursor *cursor, struct loom_slice value)
{
    struct block *block = &cursor->block;

    if (own_leaf(owner, cursor) != 0) return LOOM_E_NOMEM;
    struct block_lengths old = block_lengths(block, cursor->index);
    if (old.name + value.len > INLINE_MAX_BYTES || value.len >> 8 * block->format.value_width)
        return replace_element(owner, cursor, value);
    uint32_t bytes = block_bytes(block) - old.value + (uint32_t)value.len;
    if (bytes > leaf_capacity(cursor->leaf)) {
        if (!leaf_may_hold(&block->format, block->count, bytes))
            return replace_element(owner, cursor, value);
        if (move_leaf(owner, cursor, bytes, NULL) != 0) return LOOM_E_NOMEM;
    }
    block_set_value(block, cursor->index, cursor->offset, value, 0);
    cursor_load(cursor);
    return 0;
}

char *tree_extend_value(const struct owner *owner, struct cursor *cursor, size_t more)
{
    struct block *block = &cursor->block;

    if (own_leaf(owner, cursor) != 0) return NULL;
    struct block_lengths old = block_lengths(block, cursor->index);
    if (old.name & BLOCK_EXTERNAL) {
        struct external_element *external = block_external(block, cursor->offset);
        size_t bytes = (size_t)external->name_bytes + external->value_bytes;

        if (atomic_load_explicit(&external->references, memory_order_acquire) != 1 ||
            external_bytes_for(bytes + more) != external_bytes_for(bytes))
            return NULL;
        external->value_bytes += (uint32_t)more;
    } else {
        if (old.name + old.value + more > INLINE_MAX_BYTES ||
            (old.value + more) >> 8 * block->format.value_width ||
            block_bytes(block) + more > leaf_capacity(cursor->leaf))
            return NULL;
        block_resize_value(block, cursor->index, cursor->offset, old.value + (uint32_t)more, 0);
    }
    cursor_load(cursor);
    return (char *)cursor->element.value.data;
}
