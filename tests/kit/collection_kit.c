/* This file implements the test helpers that collection_kit.h declares. */
#include "tests/kit/collection_kit.h"

#include <stdlib.h>

#include "core/base/error.h"
#include "core/base/hash.h"

const struct loom_type fake_type = {COLLECTION_TYPE_FIELDS, .name = "fake"};
thread_local uint64_t fake_fail_in;

static bool fails(void) { return fake_fail_in > 0 && --fake_fail_in == 0; }

/* ---- objects -------------------------------------------------------------------------------- */

static size_t charge_of(size_t bytes) { return bytes + LOOM_HEAP_PADDING_BYTES(bytes); }

static void *heap_alloc(struct loom_heap *heap, size_t bytes)
{
    if (fails()) return NULL;
    size_t *at = malloc(sizeof *at + bytes);
    ASSERT(at != NULL);
    ((struct fake_object *)heap)->charged_bytes += (int64_t)charge_of(bytes);
    *at = bytes;
    return at + 1;
}

static void heap_disown(struct loom_heap *heap, size_t bytes)
{
    struct fake_object *object = (struct fake_object *)heap;

    object->charged_bytes -= (int64_t)charge_of(bytes);
    ASSERT(object->charged_bytes >= 0);
}

static void heap_free(struct loom_heap *heap, void *at, size_t bytes)
{
    size_t *head = (size_t *)at - 1;

    ASSERT(*head == bytes);
    heap_disown(heap, bytes);
    ((struct fake_object *)heap)->n_frees++;
    free(head);
}

/* heap_relocate() always moves the allocation. */
static void *heap_relocate(struct loom_heap *heap, void *at, size_t bytes, int64_t *budget)
{
    size_t *head = (size_t *)at - 1, *to = malloc(sizeof *to + bytes);

    (void)heap;
    ASSERT(*head == bytes && to != NULL);
    memcpy(to, head, sizeof *to + bytes);
    explicit_bzero(at, bytes);
    free(head);
    --*budget;
    return to + 1;
}

struct fake_object *fake_object_new(void)
{
    struct fake_object *object = calloc(1, sizeof *object);

    ASSERT(object != NULL);
    object->heap =
        (struct loom_heap){sizeof object->heap, heap_alloc, heap_free, heap_disown, heap_relocate, NULL, NULL};
    return object;
}

struct fake_object *fake_object_share(const struct fake_object *object)
{
    struct fake_object *copy = fake_object_new();

    fake_type.shallow_copy(&object->root, &copy->root);
    copy->charged_bytes = object->charged_bytes;
    return copy;
}

uint64_t fake_object_free(struct fake_object *object, uint32_t budget)
{
    uint64_t most = 0;

    if (object == NULL) return 0;
    for (bool gone = false; !gone;) {
        object->n_frees = 0;
        gone = fake_type.release(&object->root, &object->heap, budget);
        if (object->n_frees > most) most = object->n_frees;
    }
    ASSERT(object->charged_bytes == 0);
    free(object);
    return most;
}

/* Returns how many elements are below. */
static uint32_t audit_node(const struct node *node, uint64_t *ret_order, int64_t *bytes)
{
    const struct inner *inner = (const struct inner *)node;
    struct block b;
    uint32_t count = 0;

    *bytes += (int64_t)charge_of(node->bytes);
    if (node->height == 0) {
        uint32_t offset = 0;

        block_open(&b, leaf_head(node));
        ASSERT(b.count > 0 && block_bytes(&b) <= leaf_capacity(node));
        for (uint32_t i = 0; i < b.count; offset += block_size(&b, i++)) {
            if (!(block_lengths(&b, i).name & BLOCK_EXTERNAL)) continue;
            const struct external_element *far = block_external(&b, offset);
            *bytes += (int64_t)charge_of(external_bytes_for((size_t)far->name_bytes + far->value_bytes));
        }
        ASSERT(offset == b.body_bytes);
        *ret_order = block_order(&b, 0);
        return b.count;
    }
    ASSERT(node->count > 0 && node->count <= inner_capacity(inner));
    int64_t before = *bytes;

    for (uint32_t i = 0; i < node->count; i++) {
        struct branch branch = inner->branches[i];

        ASSERT(branch.rank - inner->branches[0].rank == count);
        ASSERT(branch.child->height == node->height - 1);
        count += audit_node(branch.child, ret_order, bytes);
        ASSERT(branch.order == *ret_order);
    }
    ASSERT(inner->end - inner->branches[0].rank == count);
    ASSERT(inner->leaves_bytes == 0 || inner->leaves_bytes == *bytes - before);
    *ret_order = inner->branches[0].order;
    return count;
}

void fake_object_audit(const struct fake_object *object)
{
    int64_t bytes = 0;
    uint64_t order;

    for (unsigned i = 0; i < COLLECTION_SEQUENCES; i++) {
        const struct tree *tree = &object->root.trees[i];
        uint64_t count = tree->root ? audit_node(tree->root, &order, &bytes) : 0;

        ASSERT(tree->count == count);
    }
    ASSERT(bytes == object->charged_bytes && bytes == (int64_t)object->root.bytes);
}

struct piece {
    struct loom_writer writer;
    char *at;
    size_t bytes;
};

static void piece_write(struct loom_writer *to, const void *at, size_t bytes)
{
    struct piece *piece = (struct piece *)to;

    piece->at = realloc(piece->at, piece->bytes + bytes);
    ASSERT(piece->at != NULL);
    memcpy(piece->at + piece->bytes, at, bytes);
    piece->bytes += bytes;
}

struct fake_object *fake_object_recode(const struct fake_object *object, uint64_t *ret_hash)
{
    struct fake_object *copy = fake_object_new();
    uint64_t cursor = 0;

    *ret_hash = 0;
    do {
        struct piece piece = {{sizeof piece.writer, piece_write}, NULL, 0};

        fake_type.encode(&object->root, &cursor, &piece.writer);
        if (piece.bytes == 0) break;
        *ret_hash = hash_key(piece.at, piece.bytes, 0, *ret_hash);
        int rc = fake_type.decode(&copy->root, &copy->heap, (struct loom_slice){piece.at, piece.bytes});
        ASSERT(rc == 0);
        free(piece.at);
    } while (cursor != 0);
    return copy;
}

/* ---- the plugin API ------------------------------------------------------------------------------- */

static struct fake_call *fake(struct loom_call *call) { return (struct fake_call *)call; }

static int fake_nomem(struct loom_call *call)
{
    fake(call)->n_errors++;
    return LOOM_E_NOMEM;
}

static int fake_look(struct loom_call *call, uint32_t key, const struct loom_type *type, struct loom_value *ret)
{
    struct fake_call *f = fake(call);

    ASSERT(key == 0 && type == &fake_type);
    *ret = (struct loom_value){{f->packed, f->packed_bytes}, f->object ? &f->object->root : NULL};
    return 0;
}

static bool fake_remove(struct loom_call *call, uint32_t key)
{
    struct fake_call *f = fake(call);

    ASSERT(key == 0);
    free(f->packed);
    fake_object_free(f->object, 7);
    f->packed = NULL;
    f->packed_bytes = 0;
    f->object = NULL;
    f->n_changes++;
    return true;
}

static int fake_write(struct loom_call *call, uint32_t key, const struct loom_type *type, struct loom_slice packed,
                      uint64_t expires_ms)
{
    ASSERT(type->validate(packed) && expires_ms == LOOM_KEEP_TTL);
    if (fails()) return fake_nomem(call);
    fake_remove(call, key);
    fake(call)->packed = malloc(packed.len);
    ASSERT(fake(call)->packed != NULL);
    memcpy(fake(call)->packed, packed.data, packed.len);
    fake(call)->packed_bytes = packed.len;
    return 0;
}

static int fake_change(struct loom_call *call, uint32_t key, struct loom_object *ret)
{
    struct fake_call *f = fake(call);

    ASSERT(key == 0 && f->object != NULL);
    if (fails()) return fake_nomem(call);
    if (f->moves) {
        struct fake_object *copy = fake_object_share(f->object);

        fake_object_free(f->object, 7);
        f->object = copy;
    }
    f->n_changes++;
    *ret = (struct loom_object){&f->object->root, &f->object->heap};
    return 0;
}

static int fake_create(struct loom_call *call, const struct loom_type *type, struct loom_object *ret)
{
    struct fake_object **place = fake(call)->created;

    if (fails()) return fake_nomem(call);
    while (*place != NULL) place++;
    ASSERT(type == &fake_type && place < fake(call)->created + 3);
    *place = fake_object_new();
    *ret = (struct loom_object){&(*place)->root, &(*place)->heap};
    return 0;
}

static int fake_adopt(struct loom_call *call, uint32_t key, struct loom_object object, uint64_t expires_ms)
{
    struct fake_object **place = fake(call)->created;

    while (*place != (struct fake_object *)object.heap) place++;
    ASSERT(expires_ms == LOOM_KEEP_TTL);
    if (fails()) return fake_nomem(call);
    fake_remove(call, key);
    fake(call)->object = *place;
    *place = NULL;
    return 0;
}

static void *fake_scratch(struct loom_call *call, size_t bytes)
{
    void **head = malloc(16 + bytes);

    ASSERT(head != NULL);
    *head = fake(call)->scratch;
    fake(call)->scratch = head;
    return (char *)head + 16;
}

void fake_call_init(struct fake_call *f)
{
    static const struct loom_call_host host = {.struct_size = sizeof host,
                                               .reply_nomem = fake_nomem,
                                               .value_get = fake_look,
                                               .value_set = fake_write,
                                               .object_modify = fake_change,
                                               .object_new = fake_create,
                                               .object_store = fake_adopt,
                                               .key_delete = fake_remove,
                                               .temp_alloc = fake_scratch};

    *f = (struct fake_call){
        .call = {.struct_size = sizeof f->call, .host = &host, .n_keys = 1, .work_left_bytes = INT64_MAX}};
}

void fake_call_return(struct fake_call *f)
{
    for (size_t i = 0; i < sizeof f->created / sizeof *f->created; i++) {
        if (f->created[i] != NULL) /* it may have been given what another has disowned */
            f->created[i]->charged_bytes = (int64_t)f->created[i]->root.bytes;
        fake_object_free(f->created[i], 7);
        f->created[i] = NULL;
    }
    while (f->scratch != NULL) {
        void **next = *f->scratch;

        free(f->scratch);
        f->scratch = next;
    }
}

void fake_call_free(struct fake_call *f)
{
    fake_call_return(f);
    fake_remove(&f->call, 0);
}
