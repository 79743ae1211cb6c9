/* sketch.h - how often keys were used lately: count-min (Cormode, Muthukrishnan, 2005) with four
 * counters of four bits for each key, all in one cache line.  After ten uses per entry all counts
 * are halved, a few lines with each use.  8 bytes per entry, taken block by block: what it takes
 * must be evicted, and that not by one write.  Thread: its owner's.
 */
#ifndef EVICTION_WTINYLFU_SKETCH_H
#define EVICTION_WTINYLFU_SKETCH_H

#include <loomcache/plugin.h>

/* Zeroed, but for host, it holds no memory.  Keys whose block is not there yet have no count. */
struct sketch {
    const struct loom_host *host;
    uint64_t **blocks;
    uint32_t n_lines, n_blocks; /* of the latter, those that are there */
    uint64_t n_counted, period;
    uint32_t n_to_halve; /* lines */
};

/* sketch_fit - a step towards so many entries.  Where that is another size, it begins anew. */
void sketch_fit(struct sketch *sketch, uint64_t n_entries);
void sketch_clear(struct sketch *sketch);
void sketch_count(struct sketch *sketch, uint64_t hash, uint32_t n_uses);
uint32_t sketch_estimate(const struct sketch *sketch, uint64_t hash);

#endif
