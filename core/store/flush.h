/* A flush takes the table of a database out of use in O(1). Its keys no longer exist for clients,
 * and no longer count in their pool. Their entries stay in memory and in store_used_bytes() until
 * they are freed in steps. README.md describes what delays that, and how the memory stays
 * bounded. */
#ifndef CORE_STORE_FLUSH_H
#define CORE_STORE_FLUSH_H

#include "core/store/effects.h"

/* flush_release() ends the undo of the flushes that fx has recorded after an undo position, so that
 * their entries can be freed. It needs no lock. */
void flush_release(struct effects *fx, size_t from);
/* flush_detach() takes e from its policy or from the cold list if it is flushed, and then returns
 * true. Such an entry must be neither evicted nor demoted. The partition is locked. */
bool flush_detach(struct partition *p, loom_entry *e, enum loom_removal why);
/* flush_drain() frees all flushed entries of a locked partition that no undo record needs. */
void flush_drain(struct partition *p);

/* The caller of the remaining functions holds no lock. flush_reclaim() frees entries of one of the
 * partitions first + k * stride for about 0.3 ms, and returns false if there was nothing to do. */
bool flush_reclaim(struct store *store, uint32_t first, uint32_t stride);
/* flush_force() is a small step in any partition, which does not wait for a checkpoint. */
bool flush_force(struct store *store);
/* flush_make_space() frees twice as much as has been written, and more until the rest and `bytes`
 * fit in the unused memory. */
void flush_make_space(struct store *store, int64_t bytes);
/* flush_complete() frees the entries of synchronous flushes. Call it before sending replies. */
void flush_complete(struct store *store);

#endif
