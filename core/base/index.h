/* index.h - a chained hash table of nodes that are part of their owners.  It knows hashes only: the
 * caller walks a chain and compares.  Zeroed is empty, and an empty one holds no memory.
 * Thread: [owner].  O(1), but for the moments in which it is resized. */
#ifndef CORE_BASE_INDEX_H
#define CORE_BASE_INDEX_H

#include <stddef.h>
#include <stdint.h>

struct index_node {
    struct index_node *next;
    uint64_t hash;
};

struct index {
    struct index_node **chains;
    size_t n, n_chains; /* the latter is 0 or a power of two */
};

/* index_chain - the first of the nodes that may have this hash; NULL: none. */
static inline struct index_node *index_chain(const struct index *index, uint64_t hash)
{
    return index->n_chains != 0 ? index->chains[hash & (index->n_chains - 1)] : NULL;
}
int index_add(struct index *index, struct index_node *node); /* LOOM_E_NOMEM */
void index_remove(struct index *index, const struct index_node *node);

#endif
