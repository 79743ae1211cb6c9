/* This file opens, reads, modifies and stores a collection in its packed or tree form. See
 * collection.h. */
#include "plugins/command/common/collection.h"

#include "plugins/command/common/argument.h"
#include "plugins/command/common/edit.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#define NO_KEY UINT32_MAX
#define NO_SEQUENCE COLLECTION_SEQUENCES
/* A removed range with more elements than this is freed later, in steps. */
#define MANY_ELEMENTS 8192
/* The inverse of a larger removal is a shared copy of the trees instead of a list of edits. */
#define MANY_BYTES (1u << 20)
#define LOOKUP_WORK_BYTES 1024u

uint64_t collection_hash(struct loom_slice name) { return XXH3_64bits(name.data, name.len) >> 32; }

/* ---- keys ----------------------------------------------------------------------------------- */

void collection_new(struct collection *c, struct loom_call *call, const struct loom_type *type)
{
    c->call = call;
    c->type = type;
    c->key = NO_KEY;
    c->changed = c->created = c->prepared = false;
    c->owner = (struct owner){0};
    c->packed = loom_slice_of(c->buffer, 0);
}

int collection_open(struct collection *c, struct loom_call *call, uint32_t key,
                    const struct loom_type *type)
{
    struct loom_value held;
    int rc = loom_value_get(call, key, type, &held);

    collection_new(c, call, type);
    if (rc != 0) return rc;
    c->key = key;
    c->owner.root = (struct collection_root *)held.object;
    if (held.packed.data != NULL) c->packed = held.packed;
    return 0;
}

void collection_view(struct collection *c, struct loom_call *call, const struct loom_value *held)
{
    collection_new(c, call, NULL);
    c->owner.root = (struct collection_root *)held->object;
    if (held->packed.data != NULL) c->packed = held->packed;
}

void collection_of_object(struct collection *c, const void *object, struct loom_heap *heap)
{
    collection_new(c, NULL, NULL);
    c->owner = (struct owner){(struct collection_root *)object, heap};
}

void collection_of_value(struct collection *c, const void *object, struct loom_slice packed)
{
    collection_of_object(c, object, NULL);
    if (object == NULL) c->packed = packed;
}

uint64_t collection_count_first(const void *object, struct loom_slice packed)
{
    struct collection c;

    collection_of_value(&c, object, packed);
    return collection_count(&c, 0);
}

static bool is_empty(const struct collection *c)
{
    if (c->owner.root == NULL) return c->packed.len == 0;
    for (unsigned i = 0; i < COLLECTION_SEQUENCES; i++)
        if (c->owner.root->trees[i].count > 0) return false;
    return true;
}

int collection_store(struct collection *c, uint32_t key, uint64_t expires_ms)
{
    int rc = 0;

    if (is_empty(c)) {
        loom_key_delete(c->call, key);
        collection_new(c, c->call, c->type);
    } else if (c->owner.root == NULL) {
        rc = loom_value_set(c->call, key, c->type, c->packed, expires_ms);
    } else if (c->created) {
        struct loom_object object = {c->owner.root, c->owner.heap};

        rc = loom_object_store(c->call, key, object, expires_ms);
    }
    if (rc != 0) return rc;
    c->key = key;
    c->changed = c->created = false;
    return 0;
}

int collection_commit(struct collection *c)
{
    return c->changed && c->key != NO_KEY ? collection_store(c, c->key, LOOM_KEEP_TTL) : 0;
}

int collection_commit_as(struct collection *c, enum loom_event event_class, const char *name)
{
    if (!c->changed || c->key == NO_KEY) return 0;
    int rc = collection_store(c, c->key, LOOM_KEEP_TTL);

    loom_key_notify(c->call, c->key, event_class, name);
    return rc;
}

/* ---- reading -------------------------------------------------------------------------------- */

/* open_sequence() opens the block of a sequence in a packed collection, and returns its byte
 * offset. A sequence that is not stored is opened as an empty block. Its offset is then computed as
 * if the empty blocks before it were stored. */
BLOCK_INLINE uint32_t open_sequence(const struct collection *c, unsigned sequence,
                                    struct block *ret)
{
    static const char empty[BLOCK_HEAD_BYTES];
    uint32_t at = 0;

    for (;; sequence--) {
        block_open(ret, at < c->packed.len ? c->packed.data + at : empty);
        if (sequence == 0) return at;
        at += block_bytes(ret);
    }
}

bool collection_is_packed(const struct collection *c) { return c->owner.root == NULL; }

uint64_t collection_count(const struct collection *c, unsigned sequence)
{
    struct block block;

    if (c->owner.root != NULL) return c->owner.root->trees[sequence].count;
    open_sequence(c, sequence, &block);
    return block.count;
}

/* begin() initializes a cursor and returns the tree of the sequence. For a packed collection it
 * opens the block in the cursor and returns NULL. */
BLOCK_INLINE struct tree *begin(struct collection *c, unsigned sequence, struct cursor *ret)
{
    ret->collection = c;
    ret->sequence = sequence;
    if (c->owner.root != NULL) return &c->owner.root->trees[sequence];
    ret->tree = NULL;
    open_sequence(c, sequence, &ret->block);
    return NULL;
}

/* charge_packed() need not look at the element, which is short. */
BLOCK_INLINE void charge_packed(const struct collection *c)
{
    if (c->call != NULL) loom_charge(c->call, LOOKUP_WORK_BYTES);
}

bool collection_seek(struct collection *c, unsigned sequence, uint64_t rank, struct cursor *ret)
{
    struct tree *tree = begin(c, sequence, ret);

    if (tree != NULL) {
        tree_seek(tree, rank, ret);
        return cursor_charge(ret, LOOKUP_WORK_BYTES);
    }
    charge_packed(c);
    ret->rank = ret->index = rank < ret->block.count ? (uint32_t)rank : ret->block.count;
    ret->offset = block_offset(&ret->block, ret->index);
    return cursor_load(ret);
}

bool collection_find(struct collection *c, unsigned sequence, uint64_t order,
                     struct loom_slice name, struct cursor *ret)
{
    struct tree *tree = begin(c, sequence, ret);

    if (tree != NULL) {
        tree_find(tree, order, name, ret);
        cursor_charge(ret, LOOKUP_WORK_BYTES + name.len);
    } else {
        charge_packed(c);
        ret->rank = ret->index = block_find(&ret->block, order, name, &ret->offset);
        cursor_load(ret);
    }
    return ret->valid && ret->element.order == order && loom_slice_equal(ret->element.name, name);
}

bool collection_search(struct collection *c, unsigned sequence, struct loom_slice name,
                       struct cursor *ret)
{
    struct tree *tree = begin(c, sequence, ret);
    const struct block *block = &ret->block;
    uint32_t index = 0, offset = 0;

    if (tree != NULL) {
        collection_seek(c, sequence, 0, ret);
        while (ret->valid && !loom_slice_equal(ret->element.name, name)) cursor_next(ret);
        return ret->valid;
    }
    charge_packed(c);
    for (; index < block->count; index++) {
        struct block_lengths lengths = block_lengths(block, index);
        const char *at = block->body + offset;

        /* Compare the last byte first, because names of equal length usually differ there
         * ("field:1", "field:2"). */
        if (lengths.name == name.len &&
            (name.len == 0 ||
             (at[name.len - 1] == name.data[name.len - 1] && memcmp(at, name.data, name.len) == 0)))
            break;
        offset += lengths.name + lengths.value;
    }
    ret->rank = ret->index = index;
    ret->offset = offset;
    return cursor_load(ret);
}

/* ---- from packed to tree -------------------------------------------------------------------- */

int collection_unpack_hashed(struct collection *c, unsigned sequence)
{
    struct loom_object object;
    struct cursor from, to;

    if (c->owner.root != NULL) return 0;
    int rc = loom_object_new(c->call, c->type, &object);
    if (rc != 0) return rc;
    struct owner owner = {object.data, object.heap};
    for (unsigned i = 0; i < COLLECTION_SEQUENCES; i++) {
        struct tree *tree = &owner.root->trees[i];

        for (collection_seek(c, i, 0, &from); from.valid; cursor_next(&from)) {
            struct element element = from.element;

            if (i == sequence) {
                element.order = collection_hash(element.name);
                tree_find(tree, element.order, element.name, &to);
            } else {
                tree_seek(tree, tree->count, &to);
            }
            if (tree_insert(&owner, &to, &element) != 0) return loom_reply_nomem(c->call);
        }
    }
    c->owner = owner;
    c->changed = c->created = true;
    return 0;
}

int collection_unpack(struct collection *c) { return collection_unpack_hashed(c, NO_SEQUENCE); }

/* ---- changes of the packed form ------------------------------------------------------------- */

/* The format change, if any, that a block of a packed collection needs before it is modified. */
struct plan {
    bool reformat;
    struct block_format format;
};

/* plan_packed() returns true if the collection can stay packed with the item. The item replaces an
 * element that occupies replaced_bytes of the block's body, or is added if replaced_bytes is -1. */
BLOCK_INLINE bool plan_packed(const struct collection *c, unsigned sequence,
                              const struct block *block, const struct item *item,
                              int64_t replaced_bytes, struct plan *ret)
{
    size_t total = c->packed.len, size = item_size(item), stride = block->stride;

    if (size > COLLECTION_PACKED_BYTES) return false;
    if (replaced_bytes < 0 && block->count >= COLLECTION_PACKED_ELEMENTS) return false;
    if (block->count == 0) { /* An empty block may not be stored yet. */
        struct block same;
        size_t end = open_sequence(c, sequence, &same) + block_bytes(block);

        if (end > total) total = end;
    }
    ret->reformat = !block_admits(block, item);
    if (ret->reformat) {
        struct block_needs needs = BLOCK_NEEDS_NOTHING;

        block_need_range(&needs, block, 0, block->count);
        block_need_item(&needs, item);
        total += block_plan(&needs, &ret->format) - size - block_bytes(block);
        stride = block_stride(&ret->format);
        total -= stride;
        /* The block is reformatted before the old value is replaced, so it must also fit with that
         * value. */
        if (total > COLLECTION_PACKED_BYTES) return false;
    }
    return total + size + (replaced_bytes < 0 ? stride : -(size_t)replaced_bytes) <=
           COLLECTION_PACKED_BYTES;
}

/* edit_packed() copies the packed bytes into c->buffer, and makes sure that the block of the
 * cursor's sequence exists and has the planned format. It returns the number of bytes after that
 * block. */
static uint32_t edit_packed(struct cursor *cursor, const struct plan *plan)
{
    struct collection *c = cursor->collection;
    struct block *block = &cursor->block;

    if (c->packed.data != c->buffer)
        c->packed.data = memcpy(c->buffer, c->packed.data, c->packed.len);
    c->changed = true;
    uint32_t at = open_sequence(c, cursor->sequence, block), end = at + block_bytes(block);
    if (end > c->packed.len) {
        memset(c->buffer + c->packed.len, 0, end - c->packed.len);
        c->packed.len = end;
        block_open(block, c->buffer + at);
    }
    uint32_t trailing = (uint32_t)c->packed.len - end;
    if (plan->reformat) {
        char bytes[COLLECTION_PACKED_BYTES];
        struct block wider;

        block_create(&wider, bytes, &plan->format);
        if (block->count > 0) block_extend(&wider, block, 0, block->count);
        memmove(c->buffer + at + block_bytes(&wider), c->buffer + end, trailing);
        block_open(block, memcpy(c->buffer + at, bytes, block_bytes(&wider)));
    }
    return trailing;
}

static int end_edit(struct cursor *cursor, uint32_t trailing)
{
    struct collection *c = cursor->collection;

    c->packed.len =
        (size_t)(cursor->block.head - c->buffer) + block_bytes(&cursor->block) + trailing;
    cursor_load(cursor);
    return 0;
}

static int remove_packed(struct cursor *cursor, uint64_t n)
{
    struct collection *c = cursor->collection;
    uint32_t trailing = edit_packed(cursor, &(struct plan){0});
    uint32_t most = cursor->block.count - cursor->index, end = 0;
    struct block block;

    block_remove(&cursor->block, cursor->index, cursor->offset, n < most ? (uint32_t)n : most,
                 trailing);
    end_edit(cursor, trailing);
    if (cursor->block.count > 0 || trailing > 0) return 0;
    for (unsigned i = 0; i < cursor->sequence; i++) {
        uint32_t at = open_sequence(c, i, &block);

        if (block.count > 0) end = at + block_bytes(&block);
    }
    c->packed.len = end;
    open_sequence(c, cursor->sequence, &cursor->block);
    return 0;
}

bool collection_fits(const struct collection *c, unsigned sequence, const struct element *element)
{
    struct block block;
    struct plan plan;

    if (c->owner.root != NULL) return false;
    open_sequence(c, sequence, &block);
    return plan_packed(c, sequence, &block, &(struct item){*element, false}, -1, &plan);
}

static bool plan_value(const struct cursor *cursor, struct loom_slice value, struct plan *ret)
{
    struct item item = {{cursor->element.order, cursor->element.name, value}, false};

    return cursor->tree == NULL && plan_packed(cursor->collection, cursor->sequence, &cursor->block,
                                               &item, cursor->size, ret);
}

bool cursor_value_fits(const struct cursor *cursor, struct loom_slice value)
{
    struct plan plan;

    return plan_value(cursor, value, &plan);
}

/* ---- changes -------------------------------------------------------------------------------- */

/* edit_tree() makes the collection a writable tree, converting it if it is packed, and positions
 * the cursor in that tree. */
BLOCK_INLINE int edit_tree(struct cursor *cursor)
{
    struct collection *c = cursor->collection;
    struct loom_object object;
    int rc;

    if (c->owner.heap == NULL) {
        if (c->owner.root == NULL) {
            if ((rc = collection_unpack(c)) != 0) return rc;
        } else {
            if ((rc = loom_object_modify(c->call, c->key, &object)) != 0) return rc;
            c->owner = (struct owner){object.data, object.heap};
        }
    }
    c->changed = true;
    if (cursor->tree != &c->owner.root->trees[cursor->sequence])
        collection_seek(c, cursor->sequence, cursor->rank, cursor);
    return 0;
}

BLOCK_INLINE bool is_described(const struct collection *c)
{
    return __builtin_expect(c->owner.heap->record_edit != NULL, 0);
}

int cursor_insert(struct cursor *cursor, const struct element *element)
{
    struct collection *c = cursor->collection;
    struct item item = {*element, false};
    struct plan plan;

    if (cursor->rank == UINT64_MAX) cursor_next(cursor);
    if (cursor->tree == NULL &&
        plan_packed(c, cursor->sequence, &cursor->block, &item, -1, &plan)) {
        uint32_t trailing = edit_packed(cursor, &plan);

        block_insert(&cursor->block, cursor->index, cursor->offset, &item, trailing);
        return end_edit(cursor, trailing);
    }
    if (cursor->tree != NULL && cursor->tree->count == TREE_ELEMENTS)
        return loom_reply_error(c->call,
                                "ERR too many elements: a value holds at most 4294967295 elements");
    int rc = edit_tree(cursor);
    if (rc != 0) return rc;
    if (tree_insert(&c->owner, cursor, &item.element) != 0) return loom_reply_nomem(c->call);
    if (is_described(c)) edit_describe_insert(c->owner.heap, cursor);
    return 0;
}

/* keep_if_many() asks the host to keep a shared copy of the trees if the n elements at the cursor
 * are many or large. It estimates their size from the first element and from the average. */
static void keep_if_many(const struct cursor *cursor, uint64_t n)
{
    const struct collection *c = cursor->collection;
    uint64_t first_bytes = cursor->element.name.len + cursor->element.value.len;

    if (c->prepared) return;
    if (n > MANY_ELEMENTS || first_bytes > MANY_BYTES ||
        (n > 1 && c->owner.root->bytes / cursor->tree->count * n > MANY_BYTES))
        c->owner.heap->save_for_undo(c->owner.heap);
}

/* The change is described first, because it destroys the old value. After a failure, the opposite
 * change cancels that description. */
static int set_described_value(struct cursor *cursor, struct loom_slice value)
{
    struct collection *c = cursor->collection;

    keep_if_many(cursor, 1);
    edit_describe_value(c->owner.heap, cursor, cursor->element.value, value);
    if (tree_set_value(&c->owner, cursor, value) == 0) return 0;
    edit_describe_value(c->owner.heap, cursor, value, cursor->element.value);
    return loom_reply_nomem(c->call);
}

int cursor_set_value(struct cursor *cursor, struct loom_slice value)
{
    struct collection *c = cursor->collection;
    struct plan plan;

    if (!cursor->valid) return 0;
    if (plan_value(cursor, value, &plan)) {
        uint32_t trailing = edit_packed(cursor, &plan);

        block_set_value(&cursor->block, cursor->index, cursor->offset, value, trailing);
        return end_edit(cursor, trailing);
    }
    int rc = edit_tree(cursor);
    if (rc != 0) return rc;
    if (is_described(c)) return set_described_value(cursor, value);
    return tree_set_value(&c->owner, cursor, value) == 0 ? 0 : loom_reply_nomem(c->call);
}

int cursor_extend_value(struct cursor *cursor, struct loom_slice head, struct loom_slice tail)
{
    struct collection *c = cursor->collection;

    if (!cursor->valid || cursor->tree == NULL || head.len > cursor->element.value.len) return 0;
    size_t old_bytes = cursor->element.value.len;
    int rc = edit_tree(cursor);
    char *at = rc == 0 ? tree_extend_value(&c->owner, cursor, tail.len) : NULL;

    if (at == NULL) return rc;
    if (is_described(c))
        edit_describe_extension(c->owner.heap, cursor, loom_slice_of(at, old_bytes), head, tail);
    memcpy(at, head.data, head.len);
    memcpy(at + old_bytes, tail.data, tail.len);
    return 1;
}

/* describe_removal() makes sure that the removal of n elements cannot fail, and describes it. */
static int describe_removal(struct cursor *cursor, uint64_t n)
{
    struct collection *c = cursor->collection;

    if (n > cursor->tree->count - cursor->rank) n = cursor->tree->count - cursor->rank;
    keep_if_many(cursor, n);
    if (tree_own_range(&c->owner, cursor, n) != 0) return LOOM_E_NOMEM;
    edit_describe_remove(c->owner.heap, cursor, n);
    return 0;
}

/* remove_many() moves n elements into a temporary object that belongs to no key. The core frees
 * that object incrementally. */
static int remove_many(struct cursor *cursor, uint64_t n)
{
    struct collection *c = cursor->collection;
    struct loom_object waste;
    int rc = loom_object_new(c->call, c->type, &waste);

    if (rc != 0) return rc;
    if (is_described(c) && describe_removal(cursor, n) != 0) return loom_reply_nomem(c->call);
    rc = tree_remove_many(&c->owner, cursor, n, &(struct owner){waste.data, waste.heap});
    return rc == 0 ? 0 : loom_reply_nomem(c->call);
}

static int removal_failed(const struct collection *c)
{
    return c->call != NULL ? loom_reply_nomem(c->call) : LOOM_E_NOMEM;
}

int cursor_remove(struct cursor *cursor, uint64_t n)
{
    struct collection *c = cursor->collection;

    if (n == 0 || !cursor->valid) return 0;
    if (cursor->tree == NULL) return remove_packed(cursor, n);
    int rc = edit_tree(cursor);
    if (rc != 0) return rc;
    /* remove_many() allocates, and a prepared removal must not fail. */
    if (n > MANY_ELEMENTS && cursor->tree->count - cursor->rank > MANY_ELEMENTS && !c->prepared)
        return remove_many(cursor, n);
    if (is_described(c) && describe_removal(cursor, n) != 0) return removal_failed(c);
    return tree_remove(&c->owner, cursor, n) == 0 ? 0 : removal_failed(c);
}

int cursor_prepare_removal(struct cursor *cursor)
{
    struct collection *c = cursor->collection;

    if (!cursor->valid || cursor->tree == NULL) return 0;
    int rc = edit_tree(cursor);
    if (rc != 0) return rc;
    c->prepared = true;
    return tree_own_range(&c->owner, cursor, 1) == 0 ? 0 : removal_failed(c);
}

int cursor_prepare_range(struct cursor *cursor, uint64_t n)
{
    struct collection *c = cursor->collection;

    if (!cursor->valid || cursor->tree == NULL) return 0;
    int rc = edit_tree(cursor);
    if (rc != 0) return rc;
    if (is_described(c)) keep_if_many(cursor, n);
    c->prepared = true;
    return tree_own_range(&c->owner, cursor, n) == 0 ? 0 : removal_failed(c);
}

int collection_prepare_sequence(struct collection *c, unsigned sequence)
{
    struct cursor at;
    int rc = 0;

    for (uint64_t rank = 0; rc == 0 && collection_seek(c, sequence, rank, &at);
         rank += at.block.count)
        rc = cursor_prepare_removal(&at);
    return rc;
}

int collection_append(struct collection *c, unsigned sequence, const struct element *element)
{
    struct cursor cursor;

    collection_seek(c, sequence, UINT64_MAX, &cursor);
    return cursor_insert(&cursor, element);
}
