/* heap.h - a policy's entries by a priority, lowest first; of equal ones the oldest.
 *
 * A binary heap in blocks that come and go one by one, so that nothing large is copied while the
 * partition waits: 16 bytes per entry.  word.mark.own is the entry's place in it, from 1; 0: there
 * was no memory for one, and the entry is found by drawing.  O(log n).  Thread: [owner].
 *
 * An instance that begins with struct heap may put the heap_* functions that take `self` into its
 * table as they are.
 */
#ifndef PLUGINS_COMMON_HEAP_H
#define PLUGINS_COMMON_HEAP_H

#include <loomcache/eviction.h>

struct heap {
    const struct loom_host *host;
    const struct loom_eviction_env *env;
    struct heap_node **blocks;
    uint32_t n_blocks, room_blocks;
    uint32_t n, sequence;
};

void heap_add(struct heap *heap, loom_entry *e, double priority);
void heap_update(struct heap *heap, loom_entry *e, double priority); /* allocates nothing */
/* heap_pop - NULL: there is no entry.  *ret_priority stays as it is for one that had no place. */
loom_entry *heap_pop(struct heap *heap, double *ret_priority);

int heap_init(void *self, const struct loom_host *host, const struct loom_eviction_env *env);
void heap_removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why);
void heap_moved(void *self, loom_ref from, loom_entry *to);
void heap_cleared(void *self); /* also its fini() */
bool heap_verify(void *self, size_t n_resident);

#endif
