/* A block stores up to 255 elements in one contiguous byte string. It is either a leaf of a tree or
 * one sequence of a packed collection (see collection.h).
 *
 *   | count | widths | body size | shift | base | slots ... | body ... |
 *   | 1     | 1      | 2         | 1     | 8    |           |          |
 *
 *   slot     (order - base) >> shift, name length, value length.  Each field is as wide as its
 *            largest value in the block requires, possibly 0 bytes.  If all orders are 0, shift
 *            and base are omitted.
 *   body     Names and values, in the order of their slots.
 *
 * All slots have the same size, so an order is found by binary search and either neighbor in O(1).
 * A field is read with a wider load that ends at the field's last byte. The header before the slots
 * keeps that load inside the block.
 *
 * This header is private to this directory. Functions that write need enough free space after the
 * block, and cannot fail. */
#ifndef PLUGINS_COMMAND_COMMON_BLOCK_H
#define PLUGINS_COMMAND_COMMON_BLOCK_H

#include <endian.h>
#include <stdatomic.h>
#include <string.h>

#include <loomcache/type.h>

#define BLOCK_ELEMENTS 255u
#define BLOCK_HEAD_BYTES 4u
#define BLOCK_BASE_BYTES 9u
/* This flag in a name length means that the body holds a pointer to a struct external_element. */
#define BLOCK_EXTERNAL 0x8000u
#define BLOCK_INLINE static inline __attribute__((always_inline))

/* An element of a collection. A member that is 0 or empty takes little or no space in a block. */
struct element {
    uint64_t order;          /* Primary sort key. */
    struct loom_slice name;  /* Secondary sort key, compared like memcmp(). A prefix sorts first. */
    struct loom_slice value; /* Payload, which does not affect the sort order. */
};

/* The name and value of a large element, allocated outside its leaf. It is never modified while it
 * is shared. */
struct external_element {
    atomic_uint references;
    uint32_t name_bytes, value_bytes;
    char bytes[];
};

struct block_format {
    uint64_t base;
    uint8_t shift, order_width, name_width, value_width;
};

/* The decoded header of a block. */
struct block {
    char *head, *slots, *body;
    struct block_format format;
    uint32_t count, body_bytes, stride, name_mask;
    /* Bit offsets of the two lengths within the last four bytes of a slot. */
    uint8_t name_shift, value_shift;
};

/* An element in the form that a block stores. If `external` is true, the name holds a pointer to a
 * struct external_element. */
struct item {
    struct element element;
    bool external;
};

/* A summary of the elements that a block format must be able to encode. Initialize it with
 * BLOCK_NEEDS_NOTHING. */
struct block_needs {
    uint64_t least, most, first, differences;
    uint32_t count, body_bytes, name_bits, value_bits;
};
#define BLOCK_NEEDS_NOTHING {.least = UINT64_MAX}

BLOCK_INLINE uint32_t block_head_bytes(const struct block_format *f)
{
    return BLOCK_HEAD_BYTES + (f->order_width ? BLOCK_BASE_BYTES : 0);
}

BLOCK_INLINE uint32_t block_stride(const struct block_format *f)
{
    return (uint32_t)f->order_width + f->name_width + f->value_width;
}

BLOCK_INLINE uint64_t block_load64(const char *at)
{
    uint64_t bits;

    memcpy(&bits, at, sizeof bits);
    return le64toh(bits);
}

BLOCK_INLINE uint32_t block_load32(const char *at)
{
    uint32_t bits;

    memcpy(&bits, at, sizeof bits);
    return le32toh(bits);
}

BLOCK_INLINE void block_open(struct block *b, const char *head)
{
    uint32_t bits = block_load32(head);
    struct block_format f = {
        .order_width = bits >> 12 & 15, .name_width = bits >> 10 & 3, .value_width = bits >> 8 & 3};

    if (f.order_width) {
        f.shift = (uint8_t)head[BLOCK_HEAD_BYTES];
        f.base = block_load64(head + BLOCK_HEAD_BYTES + 1);
    }
    b->format = f;
    b->count = bits & 255;
    b->body_bytes = bits >> 16;
    b->stride = block_stride(&f);
    b->value_shift = (uint8_t)(32 - 8 * f.value_width);
    b->name_shift = (uint8_t)(b->value_shift - 8 * f.name_width);
    b->name_mask = (1u << 8 * f.name_width) - 1;
    b->head = (char *)head;
    b->slots = b->head + block_head_bytes(&f);
    b->body = b->slots + b->count * b->stride;
}

BLOCK_INLINE uint32_t block_bytes(const struct block *b)
{
    return (uint32_t)(b->body - b->head) + b->body_bytes;
}

BLOCK_INLINE uint64_t block_order(const struct block *b, uint32_t index)
{
    unsigned width = b->format.order_width;

    if (width == 0) return 0;
    uint64_t field = block_load64(b->slots + index * b->stride + width - 8) >> (64 - 8 * width);
    return b->format.base + (field << b->format.shift);
}

struct block_lengths {
    uint32_t name, value; /* Lengths in bytes. name includes the BLOCK_EXTERNAL flag. */
};

BLOCK_INLINE struct block_lengths block_lengths(const struct block *b, uint32_t index)
{
    uint64_t bits = block_load32(b->slots + (index + 1) * b->stride - 4);

    return (struct block_lengths){(uint32_t)(bits >> b->name_shift) & b->name_mask,
                                  (uint32_t)(bits >> b->value_shift)};
}

/* block_size() returns the number of body bytes that an element occupies. */
BLOCK_INLINE uint32_t block_size(const struct block *b, uint32_t index)
{
    struct block_lengths lengths = block_lengths(b, index);

    return (lengths.name & ~BLOCK_EXTERNAL) + lengths.value;
}

BLOCK_INLINE uint32_t block_sizes(const struct block *b, uint32_t from, uint32_t to)
{
    uint32_t sum = 0;

    if (b->body_bytes == 0) return 0;
    if ((b->format.name_width | b->format.value_width) != 1) {
        for (uint32_t i = from; i < to; i++) sum += block_size(b, i);
        return sum;
    }
    /* Lengths of one byte are the usual case, and need no decoding. */
    const uint8_t *lengths = (const uint8_t *)b->slots;
    size_t stride = b->stride, at = from * stride + b->format.order_width, end = to * stride;

    if (b->format.name_width == b->format.value_width)
        for (; at < end; at += stride) sum += (uint32_t)lengths[at] + lengths[at + 1];
    else
        for (; at < end; at += stride) sum += lengths[at];
    return sum;
}

/* block_offset() returns the offset of an element in the body. It adds up sizes from the nearer end
 * of the block. */
BLOCK_INLINE uint32_t block_offset(const struct block *b, uint32_t index)
{
    if (2 * index <= b->count) return block_sizes(b, 0, index);
    return b->body_bytes - block_sizes(b, index, b->count);
}

BLOCK_INLINE struct external_element *block_external(const struct block *b, uint32_t offset)
{
    struct external_element *external;

    memcpy(&external, b->body + offset, sizeof external);
    return external;
}

/* block_decode() is block_read() for an element whose lengths have been read. */
BLOCK_INLINE uint32_t block_decode(const struct block *b, uint32_t index, uint32_t offset,
                                   struct block_lengths lengths, struct element *ret)
{
    uint32_t size = lengths.name + lengths.value;
    const char *at = b->body + offset;

    ret->order = block_order(b, index);
    if (__builtin_expect(lengths.name & BLOCK_EXTERNAL, 0)) {
        const struct external_element *external = block_external(b, offset);

        at = external->bytes;
        lengths = (struct block_lengths){external->name_bytes, external->value_bytes};
        size = sizeof(struct external_element *);
    }
    ret->name = (struct loom_slice){at, lengths.name};
    ret->value = (struct loom_slice){at + lengths.name, lengths.value};
    return size;
}

/* block_read() decodes the element at index, which starts at `offset` in the body. It returns the
 * element's block_size(). */
BLOCK_INLINE uint32_t block_read(const struct block *b, uint32_t index, uint32_t offset,
                                 struct element *ret)
{
    return block_decode(b, index, offset, block_lengths(b, index), ret);
}

BLOCK_INLINE size_t item_size(const struct item *item)
{
    return item->element.name.len + item->element.value.len;
}

/* block_admits() returns true if the block's current format can encode the item. */
BLOCK_INLINE bool block_admits(const struct block *b, const struct item *item)
{
    const struct block_format *f = &b->format;
    const struct element *e = &item->element;
    uint64_t distance = e->order - f->base, field = distance >> f->shift;

    if ((item->external ? BLOCK_EXTERNAL : e->name.len) > b->name_mask) return false;
    if (e->value.len >> 8 * f->value_width) return false;
    if (e->order < f->base || field << f->shift != distance) return false;
    return f->order_width == 8 || field >> 8 * f->order_width == 0;
}

/* block_need_item() and block_need_range() add an item, or the elements from index `from` to `to` -
 * 1 of a block, to the summary in *needs. */
void block_need_item(struct block_needs *needs, const struct item *item);
void block_need_range(struct block_needs *needs, const struct block *b, uint32_t from, uint32_t to);
/* block_plan() chooses the narrowest format for the elements that *needs summarizes. It returns the
 * size of such a block in bytes. */
uint32_t block_plan(const struct block_needs *needs, struct block_format *ret);

/* block_create() writes an empty block at head and opens it. */
void block_create(struct block *b, char *head, const struct block_format *format);
/* block_extend() appends the elements from index `from` to `to` - 1 of source. The format of b must
 * be able to encode them. */
void block_extend(struct block *b, const struct block *source, uint32_t from, uint32_t to);
/* The next four functions change the size of the block. They move the `trailing` bytes that follow
 * the block along with its end. */
void block_insert(struct block *b, uint32_t index, uint32_t offset, const struct item *item,
                  uint32_t trailing);
void block_remove(struct block *b, uint32_t index, uint32_t offset, uint32_t n, uint32_t trailing);
void block_resize_value(struct block *b, uint32_t index, uint32_t offset, uint32_t bytes,
                        uint32_t trailing);
void block_set_value(struct block *b, uint32_t index, uint32_t offset, struct loom_slice value,
                     uint32_t trailing);

/* block_find() returns the index of the first element of a sorted block that is not less than
 * (order, name). It stores that element's body offset in *ret_offset. */
uint32_t block_find(const struct block *b, uint64_t order, struct loom_slice name,
                    uint32_t *ret_offset);
/* block_check() validates the block at the start of untrusted input, and returns its size in bytes.
 * It returns 0 if the block is malformed or has an external element. */
uint32_t block_check(struct loom_slice bytes);

#endif
