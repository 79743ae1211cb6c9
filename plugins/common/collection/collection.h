/* collection.h - the one representation of hashes, lists, sets, sorted sets and streams.
 *
 * A collection is up to COLLECTION_SEQUENCES sequences of elements.  An element is found by its
 * rank, and in a sequence that its type keeps sorted by (order, name) also by those: O(log n).
 *
 *   packed   small: all sequences as one run of bytes behind the key
 *   tree     else: each sequence a counted B+-tree with packed leaves, copied on write
 *
 * A packed collection becomes a tree by itself, with its elements in the same places, when it would
 * pass COLLECTION_PACKED_BYTES or COLLECTION_PACKED_ELEMENTS; never the other way.  A type that
 * lays out the two forms differently asks collection_fits() first, and rebuilds.  The shape of a
 * tree differs between replicas, so nothing that a command does may depend on it.
 *
 * A struct collection lives on the stack of one run function.  Functions that return int return 0,
 * or a negative LOOM_E_* after an error reply.  A change ends all cursors but the one it was given,
 * and all spans; what is inserted must not lie in the same collection.
 */
#ifndef PLUGINS_COMMON_COLLECTION_COLLECTION_H
#define PLUGINS_COMMON_COLLECTION_COLLECTION_H

#include <loomcache/command.h>

#include "plugins/common/collection/tree.h"

#define COLLECTION_SEQUENCES FOREST_TREES
#define COLLECTION_PACKED_BYTES 4096
#define COLLECTION_PACKED_ELEMENTS 128 /* of one sequence */

/* struct element {order, name, value}: block.h.  struct cursor {valid, rank, element}: tree.h.
 * A copy of a cursor is a cursor; a struct collection must stay where it is. */
struct collection {
    struct loom_call *call;

    /* the rest is private */
    const struct loom_type *type;
    uint32_t key;
    bool changed;            /* since it was opened or committed */
    bool created;            /* the forest is under no key yet */
    struct owner owner;      /* forest NULL: it is packed; heap NULL: it is not to be changed yet */
    struct loom_span packed; /* a block for each sequence, up to the last that has elements */
    char buffer[COLLECTION_PACKED_BYTES];
};

/* The fields of a struct loom_type whose values are collections, but for name, version, encoding,
 * dump and restore.  They vouch for the form, not for what a type expects of its elements. */
#define COLLECTION_TYPE_FIELDS                                                                     \
    .struct_size = sizeof(struct loom_type), .check = collection_check,                            \
    .object_size = sizeof(struct forest), .encode = collection_encode,                             \
    .decode = collection_decode, .release = collection_release, .share = collection_share,         \
    .fingerprint = collection_fingerprint
bool collection_check(struct loom_span packed);
void collection_encode(const void *object, uint64_t *cursor, struct loom_writer *to);
int collection_decode(void *object, struct loom_heap *heap, struct loom_span piece);
uint64_t collection_fingerprint(const void *object);

/* The keys of most rows: argument 1. */
#define READS {LOOM_KEY(LOOM_KEY_READ, 1)}
#define UPDATES {LOOM_KEY(LOOM_KEY_UPDATE, 1)}

/* collection_open - of a key; an absent one is empty.  -WRONGTYPE. */
int collection_open(struct collection *c, struct loom_call *call, uint32_t key,
                    const struct loom_type *type);
/* collection_new - an empty one under no key: a result that is being built, or a temporary. */
void collection_new(struct collection *c, struct loom_call *call, const struct loom_type *type);
/* collection_view - of what loom_look() gave, to be read only: one handle serves many keys. */
void collection_view(struct collection *c, struct loom_call *call, const struct loom_held *held);
/* collection_commit - after the last change of an opened one.  A key whose sequences are all empty
 * is removed.  Without a change it does nothing. */
int collection_commit(struct collection *c);
/* collection_commit_as - the same, and a change is told as this keyspace event. */
int collection_commit_as(struct collection *c, enum loom_event event_class, const char *name);
/* collection_store - a new one in the place of whatever the key holds; an empty one removes it.
 * expires_ms as for loom_write().  From now on it is like one that was opened by that key. */
int collection_store(struct collection *c, uint32_t key, uint64_t expires_ms);

uint64_t collection_count(const struct collection *c, unsigned sequence);
bool collection_is_packed(const struct collection *c);
/* collection_fits - is it packed, and would it stay so with this element more? */
bool collection_fits(const struct collection *c, unsigned sequence, const struct element *element);
/* collection_unpack - make it a tree now. */
int collection_unpack(struct collection *c);
/* collection_unpack_hashed - the same, but the elements of this sequence get collection_hash() of
 * their names as their order, and are sorted. */
int collection_unpack_hashed(struct collection *c, unsigned sequence);

/* collection_seek - to a rank; beyond the last: behind it.  Returns ret->valid. */
bool collection_seek(struct collection *c, unsigned sequence, uint64_t rank, struct cursor *ret);
/* collection_find - in a sorted sequence: to the first element that is not less.  true: equal. */
bool collection_find(struct collection *c, unsigned sequence, uint64_t order, struct loom_span name,
                     struct cursor *ret);
/* collection_search - in any sequence, O(n): to the first of this name; else behind the last. */
bool collection_search(struct collection *c, unsigned sequence, struct loom_span name,
                       struct cursor *ret);
/* cursor_next, cursor_previous - O(1) on average.  Return cursor->valid.  From behind the last
 * element, cursor_previous() comes to it. */
bool cursor_next(struct cursor *cursor);
bool cursor_previous(struct cursor *cursor);

/* cursor_insert - before the cursor's place; the cursor is then at the new element. */
int cursor_insert(struct cursor *cursor, const struct element *element);
/* cursor_value_fits - is the collection packed, and would it stay so with this value? */
bool cursor_value_fits(const struct cursor *cursor, struct loom_span value);
/* cursor_set_value - of its element. */
int cursor_set_value(struct cursor *cursor, struct loom_span value);
/* cursor_extend_value - by so many bytes that are not set, if there is room for them where it lies:
 * *ret is then the whole value, to be written at once; else NULL, and cursor_set_value() is due. */
int cursor_extend_value(struct cursor *cursor, size_t more, char **ret);
/* cursor_remove - n elements from the cursor on; it is then at what followed them.  All or
 * none: it needs memory in a shared tree. */
int cursor_remove(struct cursor *cursor, uint64_t n);
/* cursor_prepare_removal - of its element: from now on that cannot fail in this command.  Counts as
 * a change.  (The commit of a packed collection can, and leaves the key as it was.) */
int cursor_prepare_removal(struct cursor *cursor);
/* collection_append - behind the last element. */
int collection_append(struct collection *c, unsigned sequence, const struct element *element);

/* collection_draws - how many elements a count asks of n (HRANDFIELD, SRANDMEMBER), or LOOM_E_*.
 * *ret_ranks says which; NULL for a negative count, whose elements are drawn one by one and may
 * repeat.  No data bound such a count, so more than COLLECTION_DRAWS are refused. */
#define COLLECTION_DRAWS (1 << 24)
int64_t collection_draws(struct loom_call *call, int64_t count, uint64_t n,
                         const uint64_t **ret_ranks);
/* collection_sample - k different ranks below n, 0 < k <= n, by loom_random(): ascending, in the
 * call's scratch.  NULL: the error has been written. */
const uint64_t *collection_sample(struct loom_call *call, uint64_t k, uint64_t n);
int collection_compare_ranks(const void *a, const void *b); /* for qsort() */

/* collection_hash - an order for names that need none.  32 bits, the same everywhere and for ever;
 * names that collide cost comparisons, not the tree's balance. */
uint64_t collection_hash(struct loom_span name);

#endif
