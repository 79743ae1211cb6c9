/* This file allocates, shares and releases the tree nodes that node.h describes. */
#include "plugins/command/common/node.h"

static size_t size_class_of(size_t bytes)
{
    return sizeof(struct node) + leaf_capacity_for((uint32_t)(bytes - sizeof(struct node)));
}

static size_t charge_of(size_t bytes) { return bytes + LOOM_HEAP_PADDING_BYTES(bytes); }

static void *alloc_charged(const struct owner *owner, size_t bytes)
{
    void *at = owner->heap->alloc(owner->heap, bytes);

    if (at != NULL) owner->root->bytes += charge_of(bytes);
    return at;
}

static void free_charged(const struct owner *owner, void *at, size_t bytes)
{
    owner->root->bytes -= charge_of(bytes);
    owner->heap->free(owner->heap, at, bytes);
}

/* `bytes` may be the charge of many allocations that each fill a size class. The host would round
 * it up to a size class too, so it is passed as powers of two, which need no rounding. */
static void disown(const struct owner *owner, size_t bytes)
{
    owner->root->bytes -= bytes;
    for (size_t piece; bytes != 0; bytes -= charge_of(piece)) {
        piece = (size_t)1 << (63 - __builtin_clzll(bytes));
        if (charge_of(piece) > bytes) piece /= 2;
        owner->heap->unaccount(owner->heap, piece);
    }
}

static void retain(atomic_uint *references)
{
    atomic_fetch_add_explicit(references, 1, memory_order_relaxed);
}

/* drop_reference() returns true if the caller holds the last reference. The count then stays 1, and
 * the caller must free the object. Otherwise it drops the reference, and the caller must not access
 * the object again. */
static bool drop_reference(atomic_uint *references)
{
    if (atomic_load_explicit(references, memory_order_acquire) == 1) return true;
    if (atomic_fetch_sub_explicit(references, 1, memory_order_acq_rel) != 1) return false;
    atomic_store_explicit(references, 1, memory_order_relaxed);
    return true;
}

/* ---- external elements ---------------------------------------------------------------------- */

/* An external element is rounded up to the allocator's size class, so that its value can grow in
 * place, and so that its charge is known. */
size_t external_bytes_for(size_t bytes)
{
    return size_class_of(sizeof(struct external_element) + bytes);
}

static size_t external_bytes(const struct external_element *external)
{
    return external_bytes_for((size_t)external->name_bytes + external->value_bytes);
}

struct external_element *external_new(const struct owner *owner, const struct element *element)
{
    struct loom_slice name = element->name, value = element->value;
    struct external_element *external =
        alloc_charged(owner, external_bytes_for(name.len + value.len));

    if (external == NULL) return NULL;
    atomic_init(&external->references, 1);
    external->name_bytes = (uint32_t)name.len;
    external->value_bytes = (uint32_t)value.len;
    if (name.len) memcpy(external->bytes, name.data, name.len);
    if (value.len) memcpy(external->bytes + name.len, value.data, value.len);
    return external;
}

void external_release(const struct owner *owner, struct external_element *external)
{
    size_t bytes = external_bytes(external);

    if (drop_reference(&external->references)) free_charged(owner, external, bytes);
    else disown(owner, charge_of(bytes));
}

/* collect_externals() stores the external elements among n elements of a block in ret, and returns
 * their number. */
static uint32_t collect_externals(const struct block *b, uint32_t index, uint32_t offset,
                                  uint32_t n, struct external_element *ret[BLOCK_ELEMENTS])
{
    uint32_t found = 0;

    if (b->format.name_width < 2) return 0;
    for (uint32_t i = index; i < index + n; offset += block_size(b, i++))
        if (block_lengths(b, i).name & BLOCK_EXTERNAL) ret[found++] = block_external(b, offset);
    return found;
}

uint32_t external_release_range(const struct owner *owner, const struct block *b, uint32_t index,
                                uint32_t offset, uint32_t n)
{
    struct external_element *externals[BLOCK_ELEMENTS];
    uint32_t found = collect_externals(b, index, offset, n, externals);

    for (uint32_t i = 0; i < found; i++) external_release(owner, externals[i]);
    return found;
}

/* ---- nodes ---------------------------------------------------------------------------------- */

static struct node *node_new(const struct owner *owner, uint8_t height, size_t bytes)
{
    struct node *node = alloc_charged(owner, bytes);

    if (node == NULL) return NULL;
    atomic_init(&node->references, 1);
    node->bytes = (uint16_t)bytes;
    node->height = height;
    node->count = 0;
    return node;
}

/* The result follows jemalloc's size classes: multiples of 16 bytes, and four classes per
 * doubling. */
uint32_t leaf_capacity_for(uint32_t bytes)
{
    uint32_t last = bytes + sizeof(struct node) - 1;
    uint32_t step = last < 128 ? 16 : 1u << (29 - __builtin_clz(last));

    return (last | (step - 1)) + 1 - sizeof(struct node);
}

struct node *leaf_new(const struct owner *owner, uint32_t capacity)
{
    return node_new(owner, 0, sizeof(struct node) + leaf_capacity_for(capacity));
}

struct inner *inner_new(const struct owner *owner, uint8_t height, uint32_t branches)
{
    uint32_t capacity = 7;

    while (capacity < branches) capacity = 2 * capacity + 1;
    size_t bytes = size_class_of(sizeof(struct inner) + capacity * sizeof(struct branch));
    struct inner *inner = (struct inner *)node_new(owner, height, bytes);

    if (inner != NULL) inner->leaves_bytes = 0;
    return inner;
}

void node_free(const struct owner *owner, struct node *node)
{
    free_charged(owner, node, node->bytes);
}

/* count_references() adds `more` to the reference count of every child or external element of a
 * node. No count may drop to 0. */
static void count_references(const struct node *node, int more)
{
    struct external_element *externals[BLOCK_ELEMENTS];
    struct block b;

    if (node->height > 0) {
        const struct inner *inner = (const struct inner *)node;

        for (uint32_t i = 0; i < node->count; i++)
            atomic_fetch_add(&inner->branches[i].child->references, (unsigned)more);
        return;
    }
    block_open(&b, leaf_head(node));
    for (uint32_t i = collect_externals(&b, 0, 0, b.count, externals); i-- > 0;)
        atomic_fetch_add(&externals[i]->references, (unsigned)more);
}

struct node *node_unshare(const struct owner *owner, struct node *node)
{
    struct node *copy = node_new(owner, node->height, node->bytes);

    if (copy == NULL) return NULL;
    copy->count = node->count;
    memcpy(copy + 1, node + 1, node->bytes - sizeof *node);
    count_references(copy, 1);
    if (drop_reference(
            &node->references)) { /* All other references were dropped in the meantime. */
        count_references(copy, -1);
        node_free(owner, node);
    } else {
        disown(owner, charge_of(copy->bytes));
    }
    return copy;
}

uint32_t leaf_release(const struct owner *owner, struct node *leaf)
{
    struct external_element *externals[BLOCK_ELEMENTS];
    struct block b;
    size_t bytes = charge_of(leaf->bytes);

    block_open(&b, leaf_head(leaf));
    uint32_t found = collect_externals(&b, 0, 0, b.count, externals);
    for (uint32_t i = 0; i < found; i++) bytes += charge_of(external_bytes(externals[i]));
    if (!drop_reference(&leaf->references)) {
        disown(owner, bytes);
        return 1;
    }
    for (uint32_t i = 0; i < found; i++) external_release(owner, externals[i]);
    node_free(owner, leaf);
    return 1 + found;
}

/* chain_with_free_branch() returns an inner node with a free branch in the collection `to`, which
 * exists only to be released. The first tree of that collection is a chain of inner nodes, in which
 * each node is the first branch of the next. */
static struct inner *chain_with_free_branch(const struct owner *to)
{
    struct inner *newest = (struct inner *)to->root->trees[0].root, *inner;

    if (newest != NULL && newest->node.count < INNER_BRANCHES) return newest;
    if ((inner = inner_new(to, UINT8_MAX, INNER_BRANCHES)) == NULL) return NULL;
    if (newest != NULL) inner->branches[inner->node.count++].child = &newest->node;
    to->root->trees[0].root = &inner->node;
    return inner;
}

static void move_charge(const struct owner *from, const struct owner *to, size_t bytes)
{
    disown(from, bytes);
    to->root->bytes += bytes;
}

uint64_t inner_sum_leaf_bytes(struct inner *inner)
{
    struct external_element *externals[BLOCK_ELEMENTS];
    struct block b;
    uint64_t bytes = 0;

    if (inner->leaves_bytes != 0) return inner->leaves_bytes;
    for (uint32_t i = 0; i < inner->node.count; i++) __builtin_prefetch(inner->branches[i].child);
    for (uint32_t i = 0; i < inner->node.count; i++) {
        const struct node *leaf = inner->branches[i].child;

        block_open(&b, leaf_head(leaf));
        for (uint32_t k = collect_externals(&b, 0, 0, b.count, externals); k-- > 0;)
            bytes += charge_of(external_bytes(externals[k]));
        bytes += charge_of(leaf->bytes);
    }
    if (bytes <= UINT32_MAX) inner->leaves_bytes = (uint32_t)bytes;
    return bytes;
}

bool inner_transfer(const struct owner *from, const struct owner *to, struct inner *inner)
{
    struct inner *chain = chain_with_free_branch(to);

    if (chain == NULL) return false;
    move_charge(from, to, inner_sum_leaf_bytes(inner) + charge_of(inner->node.bytes));
    chain->branches[chain->node.count++].child = &inner->node;
    return true;
}

/* ---- whole collections ---------------------------------------------------------------------- */

/* release_below() releases a subtree until *budget is used up, and returns true if it has finished.
 * It starts at the last branch, so the next call continues with the remaining branches. */
static bool release_below(const struct owner *owner, struct node *node, int64_t *budget)
{
    struct inner *inner = (struct inner *)node;

    if (node->height == 0) {
        *budget -= leaf_release(owner, node);
        return true;
    }
    if (!drop_reference(&node->references)) {
        --*budget;
        return true;
    }
    for (; node->count > 0; node->count--)
        if (*budget <= 0 || !release_below(owner, inner->branches[node->count - 1].child, budget))
            return false;
    node_free(owner, node);
    return true;
}

bool collection_release(void *object, struct loom_heap *heap, uint32_t budget)
{
    struct owner owner = {object, heap};
    int64_t left = budget ? budget : 1;

    for (unsigned i = 0; i < COLLECTION_TREES; i++) {
        struct tree *tree = &owner.root->trees[i];

        if (tree->root != NULL && !release_below(&owner, tree->root, &left)) return false;
        *tree = (struct tree){0};
    }
    /* The remaining charge belongs to shared subtrees. */
    if (owner.root->bytes > 0) disown(&owner, owner.root->bytes);
    return true;
}

void collection_shallow_copy(const void *object, void *copy)
{
    struct collection_root *root = copy;

    *root = *(const struct collection_root *)object;
    for (unsigned i = 0; i < COLLECTION_TREES; i++)
        if (root->trees[i].root != NULL) retain(&root->trees[i].root->references);
}

/* ---- compaction ------------------------------------------------------------------------------ */

/* This is the state of one call of collection_compact() within a tree. */
struct relocation {
    struct loom_heap *heap;
    int64_t *budget;
    uint64_t rank; /* The elements before this rank are done. */
};

static void relocate_externals(struct relocation *r, struct node *leaf, uint64_t first_rank)
{
    struct block b;
    uint32_t offset = 0;

    block_open(&b, leaf_head(leaf));
    for (uint32_t i = 0; b.format.name_width >= 2 && i < b.count; offset += block_size(&b, i++)) {
        if (first_rank + i < r->rank || !(block_lengths(&b, i).name & BLOCK_EXTERNAL)) continue;
        struct external_element *external = block_external(&b, offset);

        if (atomic_load_explicit(&external->references, memory_order_acquire) != 1) continue;
        external = r->heap->relocate(r->heap, external, external_bytes(external), r->budget);
        memcpy(b.body + offset, &external, sizeof external);
        r->rank = first_rank + i + 1;
        if (*r->budget <= 0) return;
    }
    r->rank = first_rank + b.count;
}

/* relocate_below() relocates the subtree that holds the ranks from first_rank to end_rank, and
 * returns the address of its root. It skips a shared subtree. It always advances r->rank. */
static struct node *relocate_below(struct relocation *r, struct node *node, uint64_t first_rank,
                                   uint64_t end_rank)
{
    if (node_is_shared(node)) {
        --*r->budget;
        r->rank = end_rank;
        return node;
    }
    if (r->rank <= first_rank) node = r->heap->relocate(r->heap, node, node->bytes, r->budget);
    if (node->height == 0) {
        relocate_externals(r, node, first_rank);
        return node;
    }
    struct branch *branches = ((struct inner *)node)->branches;

    for (uint32_t i = 0; i < node->count; i++) {
        uint64_t from = first_rank + (branches[i].rank - branches[0].rank);
        uint64_t to =
            i + 1 < node->count ? first_rank + (branches[i + 1].rank - branches[0].rank) : end_rank;

        if (to <= r->rank) continue;
        branches[i].child = relocate_below(r, branches[i].child, from, to);
        if (*r->budget <= 0) break;
    }
    return node;
}

/* The cursor holds the number of a tree in its high half, and a rank in its low half. */
void collection_compact(void *object, struct loom_heap *heap, uint64_t *cursor, int64_t *budget)
{
    struct collection_root *root = object;
    struct relocation r = {heap, budget, (uint32_t)*cursor};

    for (uint64_t i = *cursor >> 32; i < COLLECTION_TREES; i++, r.rank = 0) {
        struct tree *tree = &root->trees[i];

        if (r.rank < tree->count) tree->root = relocate_below(&r, tree->root, 0, tree->count);
        if (r.rank < tree->count) {
            *cursor = i << 32 | r.rank;
            return;
        }
    }
    *cursor = 0;
}
