/* This file implements the element blocks that block.h describes. */
#include "plugins/command/common/block.h"

#include "plugins/command/common/argument.h"

/* ---- formats -------------------------------------------------------------------------------- */

static void need(struct block_needs *needs, uint64_t order, struct block_lengths lengths)
{
    if (needs->count++ == 0) needs->first = order;
    if (order < needs->least) needs->least = order;
    if (order > needs->most) needs->most = order;
    needs->differences |= order - needs->first;
    needs->name_bits |= lengths.name;
    needs->value_bits |= lengths.value;
    needs->body_bytes += (lengths.name & ~BLOCK_EXTERNAL) + lengths.value;
}

static struct block_lengths item_lengths(const struct item *item)
{
    return (struct block_lengths){(uint32_t)item->element.name.len |
                                      (item->external ? BLOCK_EXTERNAL : 0),
                                  (uint32_t)item->element.value.len};
}

void block_need_item(struct block_needs *needs, const struct item *item)
{
    need(needs, item->element.order, item_lengths(item));
}

void block_need_range(struct block_needs *needs, const struct block *b, uint32_t from, uint32_t to)
{
    struct block_needs sum = *needs;

    for (uint32_t i = from; i < to; i++) need(&sum, block_order(b, i), block_lengths(b, i));
    *needs = sum;
}

/* plan_orders() chooses the width, shift and base of the order field. Spare bits of the width are
 * divided among finer, lower and higher orders, so that a block changes its format only a few times
 * while it fills up. */
static void plan_orders(const struct block_needs *needs, struct block_format *f)
{
    unsigned zeros = needs->differences ? (unsigned)__builtin_ctzll(needs->differences) : 0;
    uint64_t range = needs->most - needs->least;
    unsigned bits = 64 - (unsigned)__builtin_clzll(range >> zeros | 1);

    f->order_width = (uint8_t)((bits + 7) / 8);
    if (f->order_width == 8) return;
    unsigned finer = (8u * f->order_width - bits) / 2;
    f->shift = (uint8_t)(zeros > finer ? zeros - finer : 0);
    uint64_t below = ((UINT64_C(1) << 8 * f->order_width) - 1 - (range >> f->shift)) / 2;
    if (below > needs->least >> f->shift) below = needs->least >> f->shift;
    f->base = needs->least - (below << f->shift);
}

uint32_t block_plan(const struct block_needs *needs, struct block_format *ret)
{
    *ret =
        (struct block_format){.name_width = (needs->name_bits > 0) + (needs->name_bits > 255),
                              .value_width = (needs->value_bits > 0) + (needs->value_bits > 255)};
    if (needs->most != 0) plan_orders(needs, ret);
    return block_head_bytes(ret) + needs->count * block_stride(ret) + needs->body_bytes;
}

/* ---- changes -------------------------------------------------------------------------------- */

BLOCK_INLINE char *store(char *at, uint64_t value, unsigned width)
{
    for (unsigned i = 0; i < width; i++, value >>= 8) *at++ = (char)value;
    return at;
}

BLOCK_INLINE void block_store_slot(const struct block *b, uint32_t index, uint64_t order,
                                   struct block_lengths lengths)
{
    const struct block_format f = b->format;
    char *at = store(b->slots + index * b->stride, (order - f.base) >> f.shift, f.order_width);

    store(at, lengths.name | (uint64_t)lengths.value << 8 * f.name_width,
          f.name_width + f.value_width);
}

BLOCK_INLINE void resize(struct block *b, uint32_t count, uint32_t body_bytes)
{
    char *head = b->head;

    b->count = count;
    b->body_bytes = body_bytes;
    b->body = b->slots + count * b->stride;
    head[0] = (char)count;
    store(head + 2, body_bytes, 2);
}

void block_create(struct block *b, char *head, const struct block_format *format)
{
    unsigned widths = format->order_width << 4 | format->name_width << 2 | format->value_width;

    store(head, widths << 8, BLOCK_HEAD_BYTES);
    if (format->order_width)
        store(store(head + BLOCK_HEAD_BYTES, format->shift, 1), format->base, 8);
    block_open(b, head);
}

void block_extend(struct block *b, const struct block *source, uint32_t from, uint32_t to)
{
    uint32_t begin = block_offset(source, from), bytes = block_offset(source, to) - begin;
    char *body = b->body + (to - from) * b->stride;

    memmove(body, b->body, b->body_bytes);
    memcpy(body + b->body_bytes, source->body + begin, bytes);
    /* The compiler must assume that a byte store changes *b and *source, but not these copies. */
    const struct block into = *b, out_of = *source;

    for (uint32_t i = from; i < to; i++)
        block_store_slot(&into, into.count + i - from, block_order(&out_of, i),
                         block_lengths(&out_of, i));
    resize(b, b->count + to - from, b->body_bytes + bytes);
}

void block_insert(struct block *b, uint32_t index, uint32_t offset, const struct item *item,
                  uint32_t trailing)
{
    const struct element *e = &item->element;
    uint32_t size = (uint32_t)item_size(item), tail_bytes = b->body_bytes - offset + trailing;
    char *slot = b->slots + index * b->stride, *at = b->body + offset;

    if (tail_bytes) memmove(at + b->stride + size, at, tail_bytes);
    if (at > slot) memmove(slot + b->stride, slot, (size_t)(at - slot));
    at += b->stride;
    if (e->name.len) memcpy(at, e->name.data, e->name.len);
    if (e->value.len) memcpy(at + e->name.len, e->value.data, e->value.len);
    block_store_slot(b, index, e->order, item_lengths(item));
    resize(b, b->count + 1, b->body_bytes + size);
}

void block_remove(struct block *b, uint32_t index, uint32_t offset, uint32_t n, uint32_t trailing)
{
    uint32_t size = block_sizes(b, index, index + n), gap = n * b->stride;
    uint32_t tail_bytes = b->body_bytes - offset - size + trailing;
    char *slot = b->slots + index * b->stride, *at = b->body + offset;

    memmove(slot, slot + gap, (size_t)(at - slot) - gap);
    if (tail_bytes) memmove(at - gap, at + size, tail_bytes);
    resize(b, b->count - n, b->body_bytes - size);
}

void block_resize_value(struct block *b, uint32_t index, uint32_t offset, uint32_t bytes,
                        uint32_t trailing)
{
    struct block_lengths old = block_lengths(b, index);
    uint32_t begin = offset + old.name, tail_bytes = b->body_bytes - begin - old.value + trailing;
    unsigned width = b->format.value_width;

    if (tail_bytes) memmove(b->body + begin + bytes, b->body + begin + old.value, tail_bytes);
    store(b->slots + (index + 1) * b->stride - width, bytes, width);
    resize(b, b->count, b->body_bytes - old.value + bytes);
}

void block_set_value(struct block *b, uint32_t index, uint32_t offset, struct loom_slice value,
                     uint32_t trailing)
{
    struct block_lengths old = block_lengths(b, index);

    if (value.len != old.value) block_resize_value(b, index, offset, (uint32_t)value.len, trailing);
    if (value.len) memcpy(b->body + offset + old.name, value.data, value.len);
}

/* ---- reading -------------------------------------------------------------------------------- */

/* bisect_orders() returns the first index with an order that is not less than `order`. It encodes
 * that order once, instead of decoding each slot. A load has the order field in its high bytes, so
 * the bytes below cannot change a comparison. The search has no data-dependent branch. */
BLOCK_INLINE uint32_t bisect_orders(const struct block *b, uint64_t order)
{
    const struct block_format *f = &b->format;
    size_t low = 0, n = b->count, stride = b->stride;

    if (n == 0 || order <= f->base) return 0;
    if (f->order_width == 0) return b->count;
    unsigned spare_bits = 64 - 8u * f->order_width;
    uint64_t field = ((order - f->base - 1) >> f->shift) + 1, wanted = field << spare_bits;
    const char *fields = b->slots + f->order_width - 8;

    if (wanted >> spare_bits != field) return b->count;
    while (n > 1) {
        size_t half = n / 2;

        low = block_load64(fields + (low + half) * stride) < wanted ? low + half : low;
        n -= half;
    }
    return (uint32_t)low + (block_load64(fields + low * stride) < wanted);
}

uint32_t block_find(const struct block *b, uint64_t order, struct loom_slice name,
                    uint32_t *ret_offset)
{
    uint32_t low = bisect_orders(b, order), high = low, offset = block_offset(b, low);

    if (name.len > 0 && low < b->count && block_order(b, low) == order) {
        high = low + 1;
        if (high < b->count && block_order(b, high) == order)
            high = order == UINT64_MAX ? b->count : bisect_orders(b, order + 1);
    }
    while (low < high) {
        uint32_t middle = (low + high) / 2, at = offset + block_sizes(b, low, middle);
        struct element element;
        uint32_t size = block_read(b, middle, at, &element);

        if (slice_compare(element.name, name) < 0) {
            low = middle + 1;
            offset = at + size;
        } else {
            high = middle;
        }
    }
    *ret_offset = offset;
    return low;
}

uint32_t block_check(struct loom_slice bytes)
{
    struct block b;
    uint32_t sum = 0;

    if (bytes.len < BLOCK_HEAD_BYTES) return 0;
    unsigned count = (uint8_t)bytes.data[0], widths = (uint8_t)bytes.data[1];
    struct block_format f = {0, 0, widths >> 4, widths >> 2 & 3, widths & 3};
    if (f.order_width > 8 || f.name_width > 2 || f.value_width > 2) return 0;
    if (bytes.len < block_head_bytes(&f) + count * block_stride(&f)) return 0;
    block_open(&b, bytes.data);
    if (b.format.shift > 63 || block_bytes(&b) > bytes.len) return 0;
    for (uint32_t i = 0; i < b.count; i++) {
        if (block_lengths(&b, i).name & BLOCK_EXTERNAL) return 0;
        sum += block_size(&b, i);
    }
    return sum == b.body_bytes ? block_bytes(&b) : 0;
}
