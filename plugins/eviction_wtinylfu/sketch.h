/* sketch.h - how often keys were used lately: count-min (Cormode, Muthukrishnan, 2005) with four
 * counters of four bits for each key, all in one cache line.  After ten uses per entry all counts
 * are halved, a few lines with each use.  8 to 16 bytes per entry.  Thread: its owner's.
 */
#ifndef EVICTION_WTINYLFU_SKETCH_H
#define EVICTION_WTINYLFU_SKETCH_H

#include <loomcache/plugin.h>

/* Zeroed, but for host, it holds no memory and every estimate is 0. */
struct sketch {
    const struct loom_host *host;
    uint64_t *words;
    uint64_t n_words; /* a power of two */
    uint64_t n_counted, period;
    uint64_t n_to_halve;
};

/* sketch_fit - for so many entries.  Where that is another size, it begins anew. */
void sketch_fit(struct sketch *sketch, uint64_t capacity);
void sketch_clear(struct sketch *sketch);
void sketch_count(struct sketch *sketch, uint64_t hash); /* only once it has memory */
uint32_t sketch_estimate(const struct sketch *sketch, uint64_t hash);

#endif
