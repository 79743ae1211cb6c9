/* The sketch estimates how often keys were used recently. It is a count-min sketch (Cormode,
 * Muthukrishnan, 2005) with four 4-bit counters per key, all in one cache line. After ten uses per
 * entry all counters are halved, a few cache lines with each use.
 *
 * The sketch needs 8 bytes per entry. It allocates them one block at a time, because its memory
 * counts toward the limit and one write should not have to evict for all of it.
 *
 * Thread: only the thread that owns the sketch. */
#ifndef EVICTION_WTINYLFU_SKETCH_H
#define EVICTION_WTINYLFU_SKETCH_H

#include <loomcache/plugin.h>

#define SKETCH_COUNT_MAX 15u

/* Initialize a sketch with zeros and set host. A key has no count until its block has been
 * allocated. */
struct sketch {
    const struct loom_host *host;
    uint64_t **blocks;
    /* Total number of cache lines, and number of blocks allocated so far. */
    uint32_t n_lines, n_blocks;
    uint64_t n_counted, period;
    uint32_t n_to_halve; /* Number of lines that still have to be halved. */
};

/* sketch_fit() grows the sketch by one block toward the size for n_entries. If that size differs
 * greatly from the current size, it first discards all counts. */
void sketch_fit(struct sketch *sketch, uint64_t n_entries);
void sketch_clear(struct sketch *sketch);
void sketch_count(struct sketch *sketch, uint64_t hash, uint32_t n_uses);
uint32_t sketch_estimate(const struct sketch *sketch, uint64_t hash);
void sketch_prefetch(const struct sketch *sketch, uint64_t hash);

#endif
