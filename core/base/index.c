/* This file implements the intrusive hash table (see index.h). */
#include "core/base/index.h"

#include "core/base/error.h"
#include "core/base/mem.h"

#define CHAINS_MIN 16u

static void index_link(struct index *index, struct index_node *node)
{
    struct index_node **chain = &index->chains[node->hash & (index->n_chains - 1)];

    node->next = *chain;
    *chain = node;
}

/* index_resize() rehashes the table. If memory is exhausted, the table keeps its size and merely
 * has longer chains. */
static void index_resize(struct index *index, size_t n_chains)
{
    struct index to = {mem_zalloc(MEM_CONN, n_chains * sizeof *to.chains), index->n, n_chains};

    if (to.chains == NULL) return;
    for (size_t i = 0; i < index->n_chains; i++)
        for (struct index_node *node = index->chains[i], *next; node != NULL; node = next) {
            next = node->next;
            index_link(&to, node);
        }
    mem_free(MEM_CONN, index->chains);
    *index = to;
}

void index_relink(struct index *index)
{
    for (size_t i = 0; i < index->n_chains; i++) {
        struct index_node *node = index->chains[i], *next;

        for (index->chains[i] = NULL; node != NULL; node = next) {
            next = node->next;
            index_link(index, node);
        }
    }
}

int index_add(struct index *index, struct index_node *node)
{
    if (index->n >= index->n_chains)
        index_resize(index, index->n_chains != 0 ? index->n_chains * 2 : CHAINS_MIN);
    if (index->n_chains == 0) return LOOM_E_NOMEM;
    index_link(index, node);
    index->n++;
    return 0;
}

void index_remove(struct index *index, const struct index_node *node)
{
    struct index_node **at = &index->chains[node->hash & (index->n_chains - 1)];

    while (*at != node) at = &(*at)->next;
    *at = node->next;
    if (--index->n == 0) {
        mem_free(MEM_CONN, index->chains);
        *index = (struct index){0};
    } else if (index->n_chains > CHAINS_MIN && index->n < index->n_chains / 8) {
        index_resize(index, index->n_chains / 4);
    }
}
