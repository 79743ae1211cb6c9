/* This is a scalable Bloom filter (Almeida, Baquero, Preguica and Hutchison, 2007).
 *
 * It is a sequence of plain Bloom filters, called layers, that lie back to back in one bit array.
 * An item is added to the last layer. When that is full, a layer with `expansion` times its
 * capacity and one more hash function is appended. The error rate thus halves from layer to layer,
 * and the sum stays below twice that of the first layer.
 *
 * The sizes of the layers and the hash function are part of the stored format. They use only
 * integer arithmetic, so they are the same on every machine. */
#ifndef PLUGINS_COMMAND_BLOOM_FILTER_H
#define PLUGINS_COMMAND_BLOOM_FILTER_H

#include "pages.h"

/* A filter of this size fits into an argument of RESTORE, and its bits have 32-bit positions. */
#define BLOOM_BYTES_MAX (500u << 20)
#define BLOOM_HASHES_MAX 512u /* This also limits the number of layers. */
#define BLOOM_EXPANSION_MAX 32768
#define BLOOM_HEADER_BYTES 24u
#define BLOOM_RANGE_HEAD_BYTES 5u

struct bloom_shape {
    uint32_t capacity, n_hashes; /* These describe the first layer. */
    uint32_t expansion;          /* 0 if the filter does not scale. */
    uint32_t n_layers;
};

struct bloom { /* This is the root of the object. */
    struct bloom_shape shape;
    uint32_t n_items;
    struct paged bits;
};

struct bloom_layer {
    uint32_t number; /* The first layer is 1. */
    uint32_t capacity, n_hashes;
    uint32_t offset, end;    /* The layer's range of bytes. */
    uint32_t total_capacity; /* The capacity of this layer and all earlier ones. */
};

extern const struct loom_type bloom_type;

/* ---- filter.c -------------------------------------------------------------------------------- */

/* bloom_next_layer() advances *layer, which is zeroed at first. It ignores shape->n_layers. If the
 * filter cannot have another layer, it returns false and leaves *layer unchanged. */
bool bloom_next_layer(const struct bloom_shape *shape, struct bloom_layer *layer);
/* bloom_last_layer() returns a layer with the number 0 if the shape exceeds the limits. */
struct bloom_layer bloom_last_layer(const struct bloom_shape *shape);
/* bloom_memory() returns the memory of a filter after it has grown to hold n_items, if it can. */
uint64_t bloom_memory(const struct bloom_shape *shape, uint64_t n_items);

uint64_t bloom_hash(struct loom_slice item);
bool bloom_contains(const struct bloom *f, uint64_t hash);
/* bloom_is_full() returns true if the last layer is full, and no layer can follow it. */
bool bloom_is_full(const struct bloom *f);
/* bloom_missing_bits() stores the positions of an item's clear bits in a layer, and returns their
 * number. */
size_t bloom_missing_bits(const struct bloom *f, const struct bloom_layer *layer, uint64_t hash,
                          uint32_t *ret);

/* ---- type.c ---------------------------------------------------------------------------------- */

/* The next three functions are the only ones that modify a filter. Each describes its change to the
 * host, and returns 0, LOOM_E_CORRUPT or LOOM_E_NOMEM. After an error, the items are unchanged. */
int bloom_set_layers(struct bloom *f, struct loom_heap *heap, uint32_t n_layers);
int bloom_load_range(struct bloom *f, struct loom_heap *heap, struct loom_slice chunk);
/* bloom_add() adds an item. The filter must neither be full nor contain the item. */
int bloom_add(struct bloom *f, struct loom_heap *heap, uint64_t hash);

/* bloom_put_header() writes BLOOM_HEADER_BYTES. bloom_parse_header() validates them, and sets the
 * shape and the number of items. The caller must then allocate the bits with bloom_set_layers(). */
void bloom_put_header(const struct bloom *f, char *to);
bool bloom_parse_header(struct loom_slice chunk, struct bloom *ret);
/* bloom_put_range() writes a chunk of BLOOM_RANGE_HEAD_BYTES + end - offset bytes. */
void bloom_put_range(const struct bloom *f, uint32_t offset, uint32_t end, char *to);
/* bloom_range_end() returns the `end` of such a chunk, or 0 if it does not fit the filter. */
uint32_t bloom_range_end(const struct bloom *f, struct loom_slice chunk);

#endif
