/* This is an intrusive hash table with chaining. It stores only hashes, so the caller walks a chain
 * and compares the keys. A zeroed table is empty, and an empty table holds no memory.
 *
 * Thread: one thread at a time.
 * Cost: O(1), except when the table is resized. */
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
    size_t n, n_chains; /* n_chains is 0 or a power of two. */
};

/* index_chain() returns the first node of the chain for this hash, or NULL if the chain is
 * empty. */
static inline struct index_node *index_chain(const struct index *index, uint64_t hash)
{
    return index->n_chains != 0 ? index->chains[hash & (index->n_chains - 1)] : NULL;
}
/* index_add() inserts a node that has its hash set. It returns 0 or LOOM_E_NOMEM. */
int index_add(struct index *index, struct index_node *node);
/* index_relink() puts every node into the right chain after the hashes of nodes have changed. */
void index_relink(struct index *index);
void index_remove(struct index *index, const struct index_node *node);

#endif
