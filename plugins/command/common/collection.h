/* A collection is the common representation of hashes, lists, sets, sorted sets and streams.
 *
 * It consists of up to COLLECTION_SEQUENCES sequences of elements. An element can be found by its
 * rank (its index in the sequence) in O(log n). If the data type keeps a sequence sorted by (order,
 * name), an element can also be found by that pair. A collection has one of two forms:
 *
 *   packed   A small collection stores all sequences as one byte string after the key.
 *   tree     Each sequence is a counted, copy-on-write B+-tree with packed leaves.
 *
 * A packed collection is converted to a tree automatically when it would exceed
 * COLLECTION_PACKED_BYTES or COLLECTION_PACKED_ELEMENTS. Its elements keep their ranks. A tree is
 * never converted back. A data type that lays out the two forms differently calls collection_fits()
 * first, and rebuilds the collection itself. The shape of a tree differs between replicas, so the
 * result of a command must not depend on it.
 *
 * A struct collection lives on the stack of one command function. Functions that return int return
 * 0, or a negative LOOM_E_* code after sending an error reply. A modification invalidates all spans
 * into the collection, and all cursors except the cursor that was used for it. In the tree form,
 * only the first modification affects the other sequences, and cursor_prepare_removal() makes their
 * cursors valid again. Data to be inserted must not point into the same collection.
 *
 * In a command, the functions that position a cursor charge their work (loom_charge()). When the
 * command is interrupted, they do not return: the host leaves the command with longjmp(), and rolls
 * it back. A command must therefore own no resources, and need not poll by itself. */
#ifndef PLUGINS_COMMAND_COMMON_COLLECTION_H
#define PLUGINS_COMMAND_COMMON_COLLECTION_H

#include <loomcache/command.h>

#include "plugins/command/common/tree.h"

#define COLLECTION_SEQUENCES COLLECTION_TREES
#define COLLECTION_PACKED_BYTES 4096
#define COLLECTION_PACKED_ELEMENTS 128 /* This limit applies to each sequence. */

/* A handle for a collection. It must not be moved or copied, but a cursor may be copied. struct
 * element {order, name, value} is defined in block.h, and struct cursor {valid, rank, element} in
 * tree.h. */
struct collection {
    struct loom_call *call;

    /* The remaining members are private. */
    const struct loom_type *type;
    uint32_t key;
    bool changed;  /* True if the collection was modified since it was opened or committed. */
    bool created;  /* True if the trees are new and not yet stored under a key. */
    bool prepared; /* True if a removal was prepared, so the trees must not become shared. */
    /* The trees. owner.root is NULL for a packed collection. owner.heap is NULL until the trees
     * have been made writable. */
    struct owner owner;
    /* The packed form: one block per sequence, up to the last non-empty sequence. */
    struct loom_slice packed;
    char buffer[COLLECTION_PACKED_BYTES];
};

/* These initializers fill in a struct loom_type for values that are collections, except for name,
 * version, encoding, dump and restore. The callbacks validate the collection format only, not the
 * data type's own rules for its elements. */
#define COLLECTION_TYPE_FIELDS                                                                     \
    .struct_size = sizeof(struct loom_type), .validate = collection_validate,                      \
    .object_size = sizeof(struct collection_root), .encode = collection_encode,                    \
    .decode = collection_decode, .release = collection_release,                                    \
    .shallow_copy = collection_shallow_copy, .fingerprint = collection_fingerprint,                \
    .compact = collection_compact, .apply_edit = collection_apply_edit
bool collection_validate(struct loom_slice packed);
void collection_encode(const void *object, uint64_t *cursor, struct loom_writer *to);
int collection_decode(void *object, struct loom_heap *heap, struct loom_slice chunk);
uint64_t collection_fingerprint(const void *object);
int collection_apply_edit(void *object, struct loom_heap *heap, struct loom_slice edit);

/* Key specifications for the common case of a command with one key, in argument 1. */
#define READS {LOOM_KEY(LOOM_KEY_READ, 1)}
#define UPDATES {LOOM_KEY(LOOM_KEY_UPDATE, 1)}

/* collection_open() opens the collection under the command's key number `key`. A missing key gives
 * an empty collection. A key of another type causes a -WRONGTYPE error. */
int collection_open(struct collection *c, struct loom_call *call, uint32_t key,
                    const struct loom_type *type);
/* collection_new() initializes an empty collection that belongs to no key, for building a result or
 * for temporary use. */
void collection_new(struct collection *c, struct loom_call *call, const struct loom_type *type);
/* collection_view() makes c a read-only view of a value that loom_value_get() returned. This lets
 * one handle be reused for many keys. */
void collection_view(struct collection *c, struct loom_call *call, const struct loom_value *held);
/* collection_of_object() makes c a handle for an object outside a command, for the functions of
 * struct loom_type. If heap is NULL, the handle is read-only. Otherwise it can also remove one
 * element at a time, and sends no error reply. */
void collection_of_object(struct collection *c, const void *object, struct loom_heap *heap);
/* collection_of_value() makes c a read-only handle for the arguments of count_elements() in struct
 * loom_type. */
void collection_of_value(struct collection *c, const void *object, struct loom_slice packed);
/* collection_count_first() is count_elements() for a type whose elements are sequence 0. */
uint64_t collection_count_first(const void *object, struct loom_slice packed);
/* collection_commit() stores an opened collection under its key. Call it after the last
 * modification. It deletes the key if all sequences are empty, and does nothing if nothing was
 * modified. */
int collection_commit(struct collection *c);
/* collection_commit_as() works like collection_commit(). If the collection was modified, it also
 * publishes the given keyspace event. */
int collection_commit_as(struct collection *c, enum loom_event event_class, const char *name);
/* collection_store() replaces the value of a key with a new collection, or deletes the key if the
 * collection is empty. expires_ms has the same meaning as for loom_value_set(). Afterwards c
 * behaves as if it had been opened with that key. */
int collection_store(struct collection *c, uint32_t key, uint64_t expires_ms);

uint64_t collection_count(const struct collection *c, unsigned sequence);
bool collection_is_packed(const struct collection *c);
/* collection_fits() returns true if the collection is packed and would stay packed after adding
 * this element. */
bool collection_fits(const struct collection *c, unsigned sequence, const struct element *element);
/* collection_unpack() converts a packed collection to the tree form. */
int collection_unpack(struct collection *c);
/* collection_unpack_hashed() works like collection_unpack(). In the given sequence it also sets
 * each element's order to the collection_hash() of its name, and sorts the elements. */
int collection_unpack_hashed(struct collection *c, unsigned sequence);

/* cursor_charge() charges `bytes` for a move of the cursor, and also the element that the command
 * is about to use. It returns cursor->valid. */
static inline bool cursor_charge(const struct cursor *cursor, uint64_t bytes)
{
    struct loom_call *call = cursor->collection->call;

    if (cursor->valid) bytes += cursor->element.name.len + cursor->element.value.len;
    if (call != NULL) loom_charge(call, bytes);
    return cursor->valid;
}

/* collection_seek() positions *ret at a rank, or after the last element if rank is too large. It
 * returns ret->valid. */
bool collection_seek(struct collection *c, unsigned sequence, uint64_t rank, struct cursor *ret);
/* collection_find() positions *ret at the first element of a sorted sequence that is not less than
 * (order, name). It returns true for an exact match. */
bool collection_find(struct collection *c, unsigned sequence, uint64_t order,
                     struct loom_slice name, struct cursor *ret);
/* collection_search() positions *ret at the first element with this name. If there is none, it
 * positions *ret after the last element and returns false. The sequence need not be sorted. It
 * takes O(n) time. */
bool collection_search(struct collection *c, unsigned sequence, struct loom_slice name,
                       struct cursor *ret);
/* cursor_next() and cursor_previous() move by one element in O(1) average time, and return
 * cursor->valid. From the position after the last element, cursor_previous() moves to the last
 * element. */
bool cursor_next(struct cursor *cursor);
bool cursor_previous(struct cursor *cursor);
/* cursor_may_follow() returns false if no element precedes the cursor, or if it can tell without
 * moving that the preceding element does not have this order. */
static inline bool cursor_may_follow(const struct cursor *cursor, uint64_t order)
{
    if (cursor->index == 0) return cursor->rank != 0 && cursor->rank != UINT64_MAX;
    return block_order(&cursor->block, cursor->index - 1) == order;
}

/* cursor_insert() inserts an element before the cursor's position, and leaves the cursor at the new
 * element. */
int cursor_insert(struct cursor *cursor, const struct element *element);
/* cursor_value_fits() returns true if the collection is packed and would stay packed if the
 * cursor's element had this value. */
bool cursor_value_fits(const struct cursor *cursor, struct loom_slice value);
/* cursor_set_value() replaces the value of the cursor's element. */
int cursor_set_value(struct cursor *cursor, struct loom_slice value);
/* cursor_extend_value() tries to append `tail` to the value of the cursor's element in place, and
 * to overwrite the beginning of the old value with `head`. It returns 1 if it did. It returns 0 if
 * the value would have to move, and the caller must then use cursor_set_value(). */
int cursor_extend_value(struct cursor *cursor, struct loom_slice head, struct loom_slice tail);
/* cursor_remove() removes n elements, starting at the cursor, and leaves the cursor at the
 * following element. It can fail, because modifying a shared tree needs memory. It then removes
 * nothing. */
int cursor_remove(struct cursor *cursor, uint64_t n);
/* cursor_prepare_removal() guarantees that removing the cursor's element cannot fail later in this
 * command. It counts as a modification. The commit of a packed collection can still fail, which
 * leaves the key unchanged. */
int cursor_prepare_removal(struct cursor *cursor);
/* cursor_prepare_range() does the same for the removal of n elements from the cursor on, in one
 * call of cursor_remove(). If the elements are many and nothing has been prepared before, a
 * rollback needs no copy of any element that the command removes. */
int cursor_prepare_range(struct cursor *cursor, uint64_t n);
/* collection_prepare_sequence() does the same for every element of a sequence. It visits each leaf,
 * and copies the leaves that are shared. */
int collection_prepare_sequence(struct collection *c, unsigned sequence);
/* collection_append() adds an element at the end of a sequence. */
int collection_append(struct collection *c, unsigned sequence, const struct element *element);

/* collection_random_ranks() interprets the count argument of HRANDFIELD or SRANDMEMBER for a
 * collection of n elements. It returns the number of elements to reply with, or a negative LOOM_E_*
 * code. For a positive count, *ret_ranks receives their ranks. For a negative count it is NULL, and
 * the caller picks the elements one by one, with repetition. The size of the collection does not
 * limit a negative count, so more than COLLECTION_RANDOM_MAX elements are refused. */
#define COLLECTION_RANDOM_MAX (1 << 24)
int64_t collection_random_ranks(struct loom_call *call, int64_t count, uint64_t n,
                                const uint64_t **ret_ranks);
/* collection_sample() picks k distinct ranks below n with loom_random(), where 0 < k <= n. It
 * returns them in ascending order in the call's scratch memory, or NULL after sending an error
 * reply. */
const uint64_t *collection_sample(struct loom_call *call, uint64_t k, uint64_t n);

/* collection_hash() returns a 32-bit hash of name, which serves as the order of elements that have
 * no natural order. It must be the same on every node and in every release. Collisions cost extra
 * comparisons, but do not unbalance the tree. */
uint64_t collection_hash(struct loom_slice name);

#endif
