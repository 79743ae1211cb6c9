/* This header defines the nodes of a collection's trees and their ownership.
 *
 * Nodes are reference counted: each tree root pointer and each inner node that points to a node
 * holds one reference. A node may be modified only if it and all of its ancestors have exactly one
 * reference. Other threads may read and release shared nodes concurrently. The memory accounting
 * charges a collection for every node that it can reach, shared or not.
 *
 * This header is private to this directory. Functions that return a node return NULL if memory is
 * exhausted, and then change nothing. */
#ifndef PLUGINS_COMMAND_COMMON_NODE_H
#define PLUGINS_COMMAND_COMMON_NODE_H

#include "plugins/command/common/block.h"

#define COLLECTION_TREES 3
/* Inner nodes with 7, 15, 31 and 63 branches each fill one of the allocator's size classes. */
#define INNER_BRANCHES 63u

struct node {
    atomic_uint references;
    uint16_t bytes; /* Allocated size of the node in bytes. */
    uint8_t height; /* Height 0 is a leaf, and its block follows this header. */
    uint8_t count;  /* Number of branches of an inner node. */
};

/* A branch links an inner node to a child. Its rank is meaningful only relative to the rank of the
 * node's first branch, modulo 2^32. A change in the number of elements therefore updates only the
 * branches on the shorter side, which is O(1) at either end. */
struct __attribute__((packed, aligned(4))) branch {
    uint64_t order; /* Order of the first element in the subtree. */
    struct node *child;
    uint32_t rank;
};

struct inner {
    struct node node;
    uint32_t end; /* Rank that follows the elements of the last branch. */
    /* Cached total bytes of this node's leaves, or 0 if unknown. It is set when a list grows past a
     * full parent of leaves, and is cleared when the subtree changes. It lets trimming skip the
     * leaves. */
    uint32_t leaves_bytes;
    struct branch branches[];
};

struct tree {
    struct node *root; /* NULL if the tree is empty. A node is never empty. */
    uint64_t count;
};

/* The object that the core stores for a collection in tree form. */
struct collection_root {
    struct tree trees[COLLECTION_TREES];
    uint64_t bytes; /* Bytes of memory that are charged to the collection. */
};

/* A collection's trees, with the heap that is needed to modify them. */
struct owner {
    struct collection_root *root;
    struct loom_heap *heap;
};

BLOCK_INLINE char *leaf_head(const struct node *leaf) { return (char *)(leaf + 1); }
BLOCK_INLINE uint32_t leaf_capacity(const struct node *leaf) { return leaf->bytes - sizeof *leaf; }
BLOCK_INLINE uint32_t inner_capacity(const struct inner *inner)
{
    return (inner->node.bytes - sizeof *inner) / sizeof(struct branch);
}
BLOCK_INLINE bool node_is_shared(struct node *node)
{
    return atomic_load_explicit(&node->references, memory_order_acquire) != 1;
}

/* leaf_capacity_for() returns the capacity in bytes of the smallest leaf that holds a block of
 * `bytes` bytes. */
uint32_t leaf_capacity_for(uint32_t bytes);
struct node *leaf_new(const struct owner *owner, uint32_t capacity);
struct inner *inner_new(const struct owner *owner, uint8_t height, uint32_t branches);
/* node_free() frees an unshared node after its content has been moved to another node. */
void node_free(const struct owner *owner, struct node *node);
/* node_unshare() returns a private copy of a shared node, and drops the reference to the
 * original. */
struct node *node_unshare(const struct owner *owner, struct node *node);
/* leaf_release() drops a reference to a leaf. If it was the last reference, it frees the leaf and
 * releases its external elements. It returns the number of allocations released, as a measure of
 * work. */
uint32_t leaf_release(const struct owner *owner, struct node *leaf);

/* inner_sum_leaf_bytes() returns the total bytes of the leaves under a parent of leaves, and caches
 * the result in leaves_bytes. */
uint64_t inner_sum_leaf_bytes(struct inner *inner);
/* inner_transfer() moves an unshared parent of leaves, and its memory charge, to the collection
 * `to`, which exists only to be released. The caller then unlinks the node from its tree. The
 * function returns false and changes nothing if memory is exhausted. */
bool inner_transfer(const struct owner *from, const struct owner *to, struct inner *inner);

/* external_bytes_for() returns the allocation size of an external element with `bytes` bytes of
 * name and value. */
size_t external_bytes_for(size_t bytes);
struct external_element *external_new(const struct owner *owner, const struct element *element);
void external_release(const struct owner *owner, struct external_element *external);
/* external_release_range() releases the external elements among n elements of a block, starting at
 * index. It returns their number. */
uint32_t external_release_range(const struct owner *owner, const struct block *b, uint32_t index,
                                uint32_t offset, uint32_t n);

/* These functions implement the release(), shallow_copy() and compact() callbacks of struct
 * loom_type. */
void collection_compact(void *object, struct loom_heap *heap, uint64_t *cursor, int64_t *budget);
bool collection_release(void *object, struct loom_heap *heap, uint32_t budget);
void collection_shallow_copy(const void *object, void *copy);

#endif
