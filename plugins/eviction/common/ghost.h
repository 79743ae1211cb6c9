/* A ghost list remembers the fingerprints of recently evicted keys, and drops the oldest
 * fingerprint first.
 *
 * A fingerprint is 32 bits of the key's hash, so a lookup gives a false positive with a probability
 * of (number of fingerprints) / 2^32. The list is a queue of blocks that are allocated and freed
 * one at a time. Its memory therefore follows the number of fingerprints, and no large table is
 * ever rehashed while the partition is locked.
 *
 *   heads[fingerprint & mask] = queue position of the newest node of a hash chain
 *
 *   | oldest ... | ... | ... | ... newest |    node = fingerprint, position of the next older
 *     ^first                          ^next           node of its chain
 *
 * Positions only increase, and a chain runs from new to old. Dropping the oldest node is therefore
 * just first++: a lookup that follows a link to a position before first has reached the end of its
 * chain.
 *
 * Cost: 8 bytes per node, plus 3 to 6 bytes for its share of the heads.
 * Thread: only the thread that owns the list may use it. */
#ifndef PLUGINS_EVICTION_COMMON_GHOST_H
#define PLUGINS_EVICTION_COMMON_GHOST_H

#include <loomcache/plugin.h>

struct ghost_block;

/* A ghost list. If all members except host are zero, the list is empty and holds no memory. Set
 * host in init(), and call ghost_clear() in fini(). */
struct ghost {
    const struct loom_host *host;
    uint32_t *heads; /* Heads of the hash chains. n_heads is a power of two. */
    uint32_t n_heads;
    struct ghost_block **blocks; /* Ring of blocks. n_blocks is a power of two. */
    uint32_t n_blocks;
    /* The queue occupies positions first to next - 1. Positions wrap at 2^32. */
    uint32_t first, next;
    uint32_t n; /* Number of nodes in the queue that ghost_take() has not removed. */
};

/* ghost_remember() adds the fingerprint of hash as the newest node. If memory is exhausted, it
 * drops the oldest node instead.
 * Cost: O(1), with an occasional allocation of a block. */
void ghost_remember(struct ghost *ghost, uint64_t hash);
/* ghost_trim() drops the oldest fingerprints until at most limit remain. */
void ghost_trim(struct ghost *ghost, uint32_t limit);
/* ghost_take() removes the fingerprint of hash. It returns true if the list contained it. */
bool ghost_take(struct ghost *ghost, uint64_t hash);
/* ghost_clear() empties the list and frees all of its memory. */
void ghost_clear(struct ghost *ghost);
/* ghost_shrink() empties a large list that is out of proportion to the policy's n_items entries, as
 * it is after a mass deletion or under a lowered limit. Call it when an entry is removed. */
static inline void ghost_shrink(struct ghost *ghost, uint64_t n_items)
{
    if (ghost->n_heads > 1024 && ghost->n_heads / 16 > n_items) ghost_clear(ghost);
}
/* ghost_verify() returns true if the counters match the queue. It takes O(n) time. */
bool ghost_verify(const struct ghost *ghost);

#endif
