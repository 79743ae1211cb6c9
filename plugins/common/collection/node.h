/* node.h - the nodes of a collection's trees, and who owns them.
 *
 * A node counts the roots and inner nodes that point to it.  It may be changed only if it and all
 * above it have one reference; other threads read and release shared nodes meanwhile.  A forest is
 * charged for all that it reaches, shared or not.
 *
 * Private to this folder.  Functions that return a node return NULL when there is no memory, and
 * have then changed nothing.
 */
#ifndef PLUGINS_COMMON_COLLECTION_NODE_H
#define PLUGINS_COMMON_COLLECTION_NODE_H

#include "plugins/common/collection/block.h"

#define FOREST_TREES 3
#define INNER_BRANCHES 63u /* 7, 15, 31 and 63 of them fill one of the allocator's sizes */

struct node {
    atomic_uint references;
    uint16_t bytes; /* allocated */
    uint8_t height; /* 0: a leaf, whose block follows */
    uint8_t count;  /* of an inner node's branches */
};

/* Ranks count modulo 2^32 from that of the first branch, whatever it is: so a change of the number
 * of elements is written to the branches on its shorter side, and is O(1) at either end. */
struct __attribute__((packed, aligned(4))) branch {
    uint64_t order; /* of the first element below */
    struct node *child;
    uint32_t rank;
};

struct inner {
    struct node node;
    uint32_t end; /* the rank behind the last branch */
    /* What its leaves are charged, or 0: unknown.  Known of the full parents that a list leaves
     * behind as it grows, until something below changes: so trimming need not look at leaves. */
    uint32_t leaves_bytes;
    struct branch branches[];
};

struct tree {
    struct node *root; /* NULL: empty.  No node is empty */
    uint64_t count;
};

/* The object that the core keeps for a collection. */
struct forest {
    struct tree trees[FOREST_TREES];
    uint64_t bytes; /* that it is charged */
};

/* A forest that may be changed. */
struct owner {
    struct forest *forest;
    struct loom_heap *heap;
};

BLOCK_INLINE char *leaf_head(const struct node *leaf) { return (char *)(leaf + 1); }
BLOCK_INLINE uint32_t leaf_room(const struct node *leaf) { return leaf->bytes - sizeof *leaf; }
BLOCK_INLINE uint32_t inner_room(const struct inner *inner)
{
    return (inner->node.bytes - sizeof *inner) / sizeof(struct branch);
}
BLOCK_INLINE bool node_is_shared(struct node *node)
{
    return atomic_load_explicit(&node->references, memory_order_acquire) != 1;
}

/* leaf_room_for - the room of the smallest leaf that holds a block of so many bytes. */
uint32_t leaf_room_for(uint32_t bytes);
struct node *leaf_new(const struct owner *owner, uint32_t room);
struct inner *inner_new(const struct owner *owner, uint8_t height, uint32_t branches);
/* node_free - one that is not shared, and whose content has moved to another. */
void node_free(const struct owner *owner, struct node *node);
/* node_unshare - a private copy, for which the reference to the shared node is given up. */
struct node *node_unshare(const struct owner *owner, struct node *node);
/* leaf_release - give up a leaf, shared or not, with its elements.  Returns how many frees. */
uint32_t leaf_release(const struct owner *owner, struct node *leaf);

/* inner_weigh_leaves - of a parent of leaves: sets its leaves_bytes, and returns them. */
uint64_t inner_weigh_leaves(struct inner *inner);
/* inner_hand_over - a private parent of leaves, about to leave its tree, goes with its charge to
 * a forest that is only to be released.  false: no memory; it stays. */
bool inner_hand_over(const struct owner *from, const struct owner *to, struct inner *inner);

/* far_bytes_for - what is allocated for so many bytes of name and value. */
size_t far_bytes_for(size_t bytes);
struct far *far_new(const struct owner *owner, const struct element *element);
void far_release(const struct owner *owner, struct far *far);
/* far_release_range - those among n elements of a block. */
uint32_t far_release_range(const struct owner *owner, const struct block *b, uint32_t index,
                           uint32_t offset, uint32_t n);

/* As in struct loom_type. */
bool collection_release(void *object, struct loom_heap *heap, uint32_t budget);
void collection_share(const void *object, void *copy);

#endif
