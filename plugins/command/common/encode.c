/* This file handles collections in snapshots. It validates the packed form, and encodes and decodes
 * the tree form as a series of chunks.
 *
 *   chunk     | sequence, 1 byte | element ... |
 *   element   | order minus the previous order | name length | value length | name | value |
 *
 * Numbers are encoded as LEB128. Order differences are modulo 2^64, and start from 0 in each
 * chunk. */
#include "plugins/command/common/argument.h"
#include "plugins/command/common/collection.h"
#include "plugins/command/common/edit.h"
#include "plugins/common/pack.h"

#define NUMBERS_BYTES (3 * VARINT_BYTES)

bool collection_validate(struct loom_slice packed)
{
    unsigned count = 0;

    if (packed.len > COLLECTION_PACKED_BYTES) return false;
    for (unsigned i = 0; i < COLLECTION_SEQUENCES && packed.len > 0; i++) {
        uint32_t bytes = block_check(packed);

        if (bytes == 0) return false;
        count = (uint8_t)packed.data[0];
        if (count > COLLECTION_PACKED_ELEMENTS) return false;
        packed = loom_slice_of(packed.data + bytes, packed.len - bytes);
    }
    return packed.len == 0 && count > 0;
}

uint64_t collection_fingerprint(const void *object)
{
    const struct collection_root *root = object;
    uint64_t sum = 0;

    for (unsigned i = COLLECTION_SEQUENCES; i-- > 0;)
        sum = sum * UINT64_C(0x9e3779b97f4a7c15) + root->trees[i].count;
    return sum;
}

/* encode_elements() writes elements until the chunk is full. It buffers small elements to reduce
 * the number of calls to the writer. */
static void encode_elements(struct cursor *from, struct loom_writer *to)
{
    char buffer[4096], *at = buffer;
    uint64_t order = 0;

    for (size_t bytes = 0; from->valid && bytes < LOOM_CHUNK_BYTES; tree_next(from)) {
        const struct element *e = &from->element;
        /* The value directly follows the name in memory. */
        size_t size = e->name.len + e->value.len;
        const char *begin = at;

        at = varint_put(varint_put(varint_put(at, e->order - order), e->name.len), e->value.len);
        order = e->order;
        bytes += (size_t)(at - begin) + size;
        if (size + NUMBERS_BYTES <= (size_t)(buffer + sizeof buffer - at)) {
            at = (char *)memcpy(at, e->name.data, size) + size;
            continue;
        }
        to->write(to, buffer, (size_t)(at - buffer));
        to->write(to, e->name.data, size);
        at = buffer;
    }
    if (at > buffer) to->write(to, buffer, (size_t)(at - buffer));
}

/* advance_to_element() advances *position to the next existing element, unless it is at one. If
 * there is none, it sets *position to 0 and returns false. A position has the sequence number in
 * its high 32 bits and the rank in its low 32 bits. */
static bool advance_to_element(const struct collection_root *root, uint64_t *position)
{
    for (; *position >> 32 < COLLECTION_SEQUENCES; *position = ((*position >> 32) + 1) << 32)
        if ((uint32_t)*position < root->trees[*position >> 32].count) return true;
    *position = 0;
    return false;
}

void collection_encode(const void *object, uint64_t *cursor, struct loom_writer *to)
{
    struct collection_root *root = (struct collection_root *)object;
    struct cursor from;

    if (!advance_to_element(root, cursor)) return;
    uint8_t sequence = (uint8_t)(*cursor >> 32);
    to->write(to, &sequence, 1);
    tree_seek(&root->trees[sequence], (uint32_t)*cursor, &from);
    encode_elements(&from, to);
    *cursor = (uint64_t)sequence << 32 | from.rank;
    advance_to_element(root, cursor);
}

int collection_decode(void *object, struct loom_heap *heap, struct loom_slice chunk)
{
    struct owner owner = {object, heap};
    struct cursor end;
    uint64_t order = 0, step, name, value;

    if (chunk.len < 2 || (uint8_t)chunk.data[0] >= COLLECTION_SEQUENCES) return LOOM_E_CORRUPT;
    struct tree *tree = &owner.root->trees[(uint8_t)chunk.data[0]];
    struct unpack rest = unpack_of(slice_of(chunk.data + 1, chunk.len - 1));
    tree_seek(tree, tree->count, &end);
    end.sequence = (uint8_t)chunk.data[0];
    while (rest.at < rest.end) {
        if (!varint_take(&rest.at, rest.end, &step) || !varint_take(&rest.at, rest.end, &name) ||
            !varint_take(&rest.at, rest.end, &value) || (name | value) > UINT32_MAX ||
            name + value > unpack_left(&rest) || tree->count == TREE_ELEMENTS)
            return LOOM_E_CORRUPT;
        order += step;
        struct element element = {order, {rest.at, name}, {rest.at + name, value}};
        if (tree_insert(&owner, &end, &element) != 0) return LOOM_E_NOMEM;
        /* LOOM.RESTORE appends chunks to a stored collection. */
        if (heap->record_edit != NULL) edit_describe_insert(heap, &end);
        end.rank++;
        end.index++;
        end.offset += end.size;
        rest.at += name + value;
    }
    return 0;
}
