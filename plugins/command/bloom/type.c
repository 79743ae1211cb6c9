/* This file defines the data type: how a filter is encoded, and how its changes are logged.
 *
 * Chunks and edits consist of a tag and of 32-bit numbers in little-endian byte order:
 *
 *   "LBF1" capacity n_hashes expansion n_layers n_items   The first chunk.
 *   'R' offset, followed by bytes                         A later chunk, or an edit that loads it.
 *   'L' n_layers                                          An edit that adds or removes layers.
 *   '+' position ...                                      An edit that adds an item.
 *   '-' position ...                                      An edit that takes the addition back. */
#include <string.h>

#include "filter.h"

#define HEADER_TAG "LBF1"
enum { TAG_RANGE = 'R', TAG_LAYERS = 'L', TAG_SET = '+', TAG_CLEAR = '-' };

static void bloom_put_numbers(char *to, const uint32_t *numbers, size_t n)
{
    for (size_t i = 0; i < 4 * n; i++) to[i] = (char)(numbers[i / 4] >> i % 4 * 8);
}

static uint32_t bloom_number_at(const char *at)
{
    uint32_t number = 0;

    for (size_t i = 0; i < 4; i++) number |= (uint32_t)(uint8_t)at[i] << i * 8;
    return number;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

void bloom_put_header(const struct bloom *f, char *to)
{
    const uint32_t numbers[] = {bloom_number_at(HEADER_TAG), f->shape.capacity, f->shape.n_hashes,
                                f->shape.expansion,          f->shape.n_layers, f->n_items};

    bloom_put_numbers(to, numbers, BLOOM_HEADER_BYTES / 4);
}

bool bloom_parse_header(struct loom_slice chunk, struct bloom *ret)
{
    if (chunk.len != BLOOM_HEADER_BYTES || memcmp(chunk.data, HEADER_TAG, 4) != 0) return false;
    const struct bloom_shape shape = {
        bloom_number_at(chunk.data + 4), bloom_number_at(chunk.data + 8),
        bloom_number_at(chunk.data + 12), bloom_number_at(chunk.data + 16)};
    const struct bloom_layer last = bloom_last_layer(&shape);

    *ret = (struct bloom){.shape = shape, .n_items = bloom_number_at(chunk.data + 20)};
    return last.number != 0 && shape.expansion <= BLOOM_EXPANSION_MAX &&
           ret->n_items <= last.total_capacity &&
           ret->n_items >= last.total_capacity - last.capacity;
}

void bloom_put_range(const struct bloom *f, uint32_t offset, uint32_t end, char *to)
{
    to[0] = TAG_RANGE;
    bloom_put_numbers(to + 1, &offset, 1);
    for (uint32_t at = offset; at < end; at += paged_run(at, end))
        memcpy(to + BLOOM_RANGE_HEAD_BYTES + (at - offset), paged_at(&f->bits, at),
               paged_run(at, end));
}

uint32_t bloom_range_end(const struct bloom *f, struct loom_slice chunk)
{
    if (chunk.len <= BLOOM_RANGE_HEAD_BYTES || chunk.data[0] != TAG_RANGE) return 0;
    uint64_t end = (uint64_t)bloom_number_at(chunk.data + 1) + chunk.len - BLOOM_RANGE_HEAD_BYTES;

    return end <= f->bits.bytes ? (uint32_t)end : 0;
}

/* The cursor is the offset of the next page plus one. */
static void bloom_encode(const void *object, uint64_t *cursor, struct loom_writer *to)
{
    const struct bloom *f = object;
    char head[BLOOM_HEADER_BYTES];
    uint32_t end = 0;

    if (*cursor == 0) {
        bloom_put_header(f, head);
        to->write(to, head, sizeof head);
    } else {
        uint32_t offset = (uint32_t)*cursor - 1, bytes = paged_run(offset, f->bits.bytes);
        const uint8_t *page = paged_at(&f->bits, offset);
        bool is_zero = page[0] == 0 && memcmp(page, page + 1, bytes - 1) == 0;

        bloom_put_range(f, offset, offset, head);
        to->write(to, head, BLOOM_RANGE_HEAD_BYTES);
        /* decode() starts from zeros, so a large new filter takes little space in the WAL. */
        to->write(to, page, is_zero ? 1 : bytes);
        end = offset + bytes;
    }
    *cursor = end < f->bits.bytes ? end + 1 : 0;
}

/* The first chunk allocates all layers, so the filter is valid even if later chunks are missing. */
static int bloom_decode(void *object, struct loom_heap *heap, struct loom_slice chunk)
{
    struct bloom *f = object, parsed;

    if (f->shape.n_layers != 0) return bloom_load_range(f, heap, chunk);
    if (!bloom_parse_header(chunk, &parsed)) return LOOM_E_CORRUPT;
    int rc = bloom_set_layers(&parsed, heap, parsed.shape.n_layers);

    if (rc == 0) *f = parsed;
    return rc;
}

/* ---- edits ----------------------------------------------------------------------------------- */

/* Each change first does everything that can fail, so that it never has to retract an edit. */

static char *bloom_edit_space(struct loom_heap *heap, enum loom_edit direction, size_t bytes)
{
    return heap->record_edit != NULL ? heap->record_edit(heap, direction, bytes) : NULL;
}

static void bloom_record_edit(struct loom_heap *heap, enum loom_edit direction, char tag,
                              const uint32_t *numbers, size_t n)
{
    char *edit = bloom_edit_space(heap, direction, 1 + 4 * n);

    if (edit == NULL) return;
    edit[0] = tag;
    bloom_put_numbers(edit + 1, numbers, n);
}

int bloom_set_layers(struct bloom *f, struct loom_heap *heap, uint32_t n_layers)
{
    struct bloom_shape shape = f->shape;

    shape.n_layers = n_layers;
    const struct bloom_layer last = bloom_last_layer(&shape);

    if (last.number == 0 || f->n_items > last.total_capacity ||
        f->n_items < last.total_capacity - last.capacity)
        return LOOM_E_CORRUPT;
    if (paged_resize(&f->bits, heap, last.end) != 0) return LOOM_E_NOMEM;
    bloom_record_edit(heap, LOOM_EDIT_REDO, TAG_LAYERS, &n_layers, 1);
    bloom_record_edit(heap, LOOM_EDIT_UNDO, TAG_LAYERS, &f->shape.n_layers, 1);
    f->shape = shape;
    return 0;
}

/* bloom_set_bits() sets bits that are clear and counts one item, or does the opposite. */
static int bloom_set_bits(struct bloom *f, struct loom_heap *heap, const uint32_t *positions,
                          size_t n, bool value)
{
    const struct bloom_layer last = bloom_last_layer(&f->shape);

    if (f->n_items == last.total_capacity - (value ? 0 : last.capacity)) return LOOM_E_CORRUPT;
    for (size_t i = 0; i < n; i++) {
        if (positions[i] / 8 >= f->bits.bytes) return LOOM_E_CORRUPT;
        if (paged_own(&f->bits, heap, positions[i] / 8) != 0) return LOOM_E_NOMEM;
    }
    bloom_record_edit(heap, LOOM_EDIT_REDO, value ? TAG_SET : TAG_CLEAR, positions, n);
    bloom_record_edit(heap, LOOM_EDIT_UNDO, value ? TAG_CLEAR : TAG_SET, positions, n);
    for (size_t i = 0; i < n; i++) {
        uint8_t *byte = paged_at(&f->bits, positions[i] / 8),
                bit = (uint8_t)(1u << positions[i] % 8);

        *byte = (uint8_t)(value ? *byte | bit : *byte & ~bit);
    }
    f->n_items = value ? f->n_items + 1 : f->n_items - 1;
    return 0;
}

int bloom_add(struct bloom *f, struct loom_heap *heap, uint64_t hash)
{
    struct bloom_layer layer = bloom_last_layer(&f->shape);
    uint32_t positions[BLOOM_HASHES_MAX];

    if (f->n_items == layer.total_capacity) {
        int rc = bloom_set_layers(f, heap, layer.number + 1);

        if (rc != 0) return rc;
        layer = bloom_last_layer(&f->shape);
    }
    /* A bit that is already set is left out, because a rollback must not clear it. */
    size_t n = bloom_missing_bits(f, &layer, hash, positions);

    return bloom_set_bits(f, heap, positions, n, true);
}

int bloom_load_range(struct bloom *f, struct loom_heap *heap, struct loom_slice chunk)
{
    uint32_t end = bloom_range_end(f, chunk);
    char *edit;

    if (end == 0) return LOOM_E_CORRUPT;
    uint32_t offset = bloom_number_at(chunk.data + 1);

    for (uint32_t at = offset; at < end; at += paged_run(at, end))
        if (paged_own(&f->bits, heap, at) != 0) return LOOM_E_NOMEM;
    if ((edit = bloom_edit_space(heap, LOOM_EDIT_REDO, chunk.len)) != NULL)
        memcpy(edit, chunk.data, chunk.len);
    if ((edit = bloom_edit_space(heap, LOOM_EDIT_UNDO, chunk.len)) != NULL)
        bloom_put_range(f, offset, end, edit);
    for (uint32_t at = offset; at < end; at += paged_run(at, end))
        memcpy(paged_at(&f->bits, at), chunk.data + BLOOM_RANGE_HEAD_BYTES + (at - offset),
               paged_run(at, end));
    return 0;
}

static int bloom_apply_edit(void *object, struct loom_heap *heap, struct loom_slice edit)
{
    uint32_t numbers[BLOOM_HASHES_MAX];
    size_t n = edit.len / 4;

    if (n == 0) return LOOM_E_CORRUPT;
    if (edit.data[0] == TAG_RANGE) return bloom_load_range(object, heap, edit);
    if (edit.len % 4 != 1 || n > BLOOM_HASHES_MAX) return LOOM_E_CORRUPT;
    for (size_t i = 0; i < n; i++) numbers[i] = bloom_number_at(edit.data + 1 + 4 * i);
    if (edit.data[0] == TAG_LAYERS && n == 1) return bloom_set_layers(object, heap, numbers[0]);
    if (edit.data[0] != TAG_SET && edit.data[0] != TAG_CLEAR) return LOOM_E_CORRUPT;
    return bloom_set_bits(object, heap, numbers, n, edit.data[0] == TAG_SET);
}

/* ---- the type -------------------------------------------------------------------------------- */

static bool bloom_release(void *object, struct loom_heap *heap, uint32_t budget)
{
    return paged_release(&((struct bloom *)object)->bits, heap, budget);
}

static void bloom_shallow_copy(const void *object, void *copy)
{
    const struct bloom *from = object;
    struct bloom *to = copy;

    *to = *from;
    paged_share(&from->bits, &to->bits);
}

static void bloom_compact(void *object, struct loom_heap *heap, uint64_t *cursor, int64_t *budget)
{
    paged_compact(&((struct bloom *)object)->bits, heap, cursor, budget);
}

static uint64_t bloom_fingerprint(const void *object)
{
    const struct bloom *f = object;

    return (uint64_t)f->bits.bytes << 32 | f->n_items;
}

static uint64_t bloom_count(const void *object, struct loom_slice packed)
{
    (void)packed;
    return ((const struct bloom *)object)->n_items;
}

const struct loom_type bloom_type = {
    .struct_size = sizeof bloom_type,
    .version = 1,
    .name = "bloom",
    .object_size = sizeof(struct bloom),
    .encode = bloom_encode,
    .decode = bloom_decode,
    .release = bloom_release,
    .shallow_copy = bloom_shallow_copy,
    .fingerprint = bloom_fingerprint,
    .compact = bloom_compact,
    .apply_edit = bloom_apply_edit,
    .count_elements = bloom_count,
    .never_packed = true,
};
