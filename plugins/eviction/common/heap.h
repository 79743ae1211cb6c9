/* This heap orders the entries of an eviction policy by priority. The lowest priority comes first,
 * and among equal priorities the oldest entry.
 *
 * It is a binary heap in blocks that are allocated and freed one at a time, so that no large array
 * is copied while the partition is locked. An entry's policy.mark.data holds its index in the heap,
 * counted from 1. Index 0 means that there was no memory for a heap node; such an entry can only be
 * found by random sampling.
 *
 * A policy that has a struct heap as the first member of its instance may use the heap_* functions
 * that take `self` directly as its callbacks.
 *
 * Cost: O(log n) per operation, and 16 bytes per entry.
 * Thread: [locked]. */
#ifndef PLUGINS_EVICTION_COMMON_HEAP_H
#define PLUGINS_EVICTION_COMMON_HEAP_H

#include <loomcache/eviction.h>

struct heap {
    const struct loom_host *host;
    const struct loom_eviction_env *env;
    struct heap_node **blocks;
    uint32_t n_blocks, blocks_capacity;
    uint32_t n, sequence;
};

void heap_add(struct heap *heap, loom_entry *e, double priority);
/* heap_update() changes the priority of an entry. It does not allocate. */
void heap_update(struct heap *heap, loom_entry *e, double priority);
/* heap_pop() removes and returns the entry with the lowest priority, and stores that priority in
 * *ret_priority. If the heap is empty, it returns a randomly sampled entry and leaves *ret_priority
 * unchanged. It returns NULL if there is no entry at all. */
loom_entry *heap_pop(struct heap *heap, double *ret_priority);

int heap_init(void *self, const struct loom_host *host, const struct loom_eviction_env *env);
void heap_removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal reason);
void heap_moved(void *self, loom_ref from, loom_entry *to);
/* heap_cleared() frees the heap, so it also serves as the fini() callback. */
void heap_cleared(void *self);
bool heap_verify(void *self, size_t n_resident);

#endif
