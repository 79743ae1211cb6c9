/* This file implements the layers and the hash functions of a Bloom filter (see filter.h). */
#include "filter.h"

#define GOLDEN_RATIO 0x9e3779b97f4a7c15ull

bool bloom_next_layer(const struct bloom_shape *shape, struct bloom_layer *layer)
{
    uint64_t capacity =
        layer->number == 0 ? shape->capacity : (uint64_t)layer->capacity * shape->expansion;
    uint32_t n_hashes = shape->n_hashes + layer->number;

    if (capacity == 0 || capacity > UINT32_MAX || n_hashes == 0 || n_hashes > BLOOM_HASHES_MAX)
        return false;
    /* With 1 / ln 2 bits for each item and hash function, half of the bits of a full layer are set.
     * The error rate is then 2 ^ -n_hashes. The constant term makes up for rounding in tiny
     * layers. */
    uint64_t bytes = capacity * n_hashes * 14427 / 80000 + 8;

    if (bytes > BLOOM_BYTES_MAX - layer->end) return false;
    layer->number++;
    layer->capacity = (uint32_t)capacity;
    layer->n_hashes = n_hashes;
    layer->offset = layer->end;
    layer->end += (uint32_t)bytes;
    layer->total_capacity += (uint32_t)capacity;
    return true;
}

struct bloom_layer bloom_last_layer(const struct bloom_shape *shape)
{
    struct bloom_layer layer = {0};

    while (layer.number < shape->n_layers)
        if (!bloom_next_layer(shape, &layer)) return (struct bloom_layer){0};
    return layer;
}

uint64_t bloom_memory(const struct bloom_shape *shape, uint64_t n_items)
{
    struct bloom_layer layer = bloom_last_layer(shape);

    while (layer.total_capacity < n_items && bloom_next_layer(shape, &layer)) continue;
    return sizeof(struct bloom) + paged_memory(layer.end);
}

/* bloom_mix() is the output function of SplitMix64 (Steele, Lea and Flood, 2014). */
static uint64_t bloom_mix(uint64_t x)
{
    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9ull;
    x = (x ^ x >> 27) * 0x94d049bb133111ebull;
    return x ^ x >> 31;
}

uint64_t bloom_hash(struct loom_slice item)
{
    uint64_t hash = bloom_mix(item.len + GOLDEN_RATIO);

    for (size_t i = 0; i < item.len; i++) {
        hash ^= (uint64_t)(uint8_t)item.data[i] << i % 8 * 8;
        if (i % 8 == 7) hash = bloom_mix(hash);
    }
    return bloom_mix(hash);
}

/* Each position is mixed separately. Double hashing would miss low error rates in small layers. */
static uint32_t bloom_position(const struct bloom_layer *layer, uint64_t hash, uint32_t i)
{
    uint64_t mixed = bloom_mix(hash + (layer->number * BLOOM_HASHES_MAX + i) * GOLDEN_RATIO);

    return layer->offset * 8 + (uint32_t)(mixed % ((layer->end - layer->offset) * 8ull));
}

static bool bloom_bit(const struct bloom *f, uint32_t position)
{
    return *paged_at(&f->bits, position / 8) >> position % 8 & 1;
}

bool bloom_contains(const struct bloom *f, uint64_t hash)
{
    struct bloom_layer layer = {0};

    while (layer.number < f->shape.n_layers && bloom_next_layer(&f->shape, &layer)) {
        uint32_t i = 0;

        while (i < layer.n_hashes && bloom_bit(f, bloom_position(&layer, hash, i))) i++;
        if (i == layer.n_hashes) return true;
    }
    return false;
}

bool bloom_is_full(const struct bloom *f)
{
    struct bloom_layer layer = bloom_last_layer(&f->shape);

    return f->n_items >= layer.total_capacity && !bloom_next_layer(&f->shape, &layer);
}

size_t bloom_missing_bits(const struct bloom *f, const struct bloom_layer *layer, uint64_t hash,
                          uint32_t *ret)
{
    size_t n = 0;

    for (uint32_t i = 0; i < layer->n_hashes; i++) {
        ret[n] = bloom_position(layer, hash, i);
        n += !bloom_bit(f, ret[n]);
    }
    return n;
}
