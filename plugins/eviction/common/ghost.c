/* This file implements the ghost list, a queue of fingerprints of evicted keys with hash chains
 * running through it. ghost.h has a diagram. */
#include "ghost.h"

#include <string.h>

#define BLOCK 512u /* Number of nodes in a block of 4 KiB. */
/* Maximum average length of a chain when there is no memory for more heads. */
#define LONG_CHAIN 8u
/* Maximum number of removed nodes in the queue, as a multiple of the list's limit. */
#define MAX_TAKEN 3u
#define TAKEN 0u /* Fingerprint that marks a node as removed by ghost_take(). */

struct node {
    uint32_t fingerprint;
    uint32_t older;
};
struct ghost_block {
    struct node node[BLOCK];
};

static uint32_t fingerprint_of(uint64_t hash)
{
    uint32_t fingerprint = (uint32_t)(hash >> 32);
    return fingerprint != TAKEN ? fingerprint : 1;
}

static struct ghost_block **block_at(const struct ghost *g, uint32_t position)
{
    return &g->blocks[(position / BLOCK) & (g->n_blocks - 1)];
}

static struct node *node_at(const struct ghost *g, uint32_t position)
{
    return &(*block_at(g, position))->node[position % BLOCK];
}

static uint32_t blocks_used(const struct ghost *g)
{
    return (g->next - (g->first - g->first % BLOCK) + BLOCK - 1) / BLOCK;
}

static bool more_blocks(struct ghost *g)
{
    uint32_t n = g->n_blocks > 0 ? 2 * g->n_blocks : 8;
    struct ghost_block **blocks = g->host->alloc(g->host, n * sizeof *blocks);
    if (blocks == NULL) return false;
    for (uint32_t i = 0; i < g->n_blocks; i++) {
        uint32_t position = g->first + i * BLOCK;
        blocks[(position / BLOCK) & (n - 1)] = *block_at(g, position);
    }
    if (g->blocks != NULL) g->host->free(g->host, g->blocks, g->n_blocks * sizeof *blocks);
    g->blocks = blocks;
    g->n_blocks = n;
    return true;
}

/* more_heads() doubles the number of heads. Both halves start as copies of the old heads. The
 * chains are not split: the nodes that two chains share eventually age out of the queue. */
static bool more_heads(struct ghost *g)
{
    uint32_t n = g->n_heads > 0 ? 2 * g->n_heads : BLOCK;
    uint32_t *heads = g->host->alloc(g->host, n * sizeof *heads);
    if (heads == NULL) return g->n_heads > 0;
    if (g->heads != NULL) {
        memcpy(heads, g->heads, g->n_heads * sizeof *heads);
        memcpy(heads + g->n_heads, g->heads, g->n_heads * sizeof *heads);
        g->host->free(g->host, g->heads, g->n_heads * sizeof *heads);
    }
    g->heads = heads;
    g->n_heads = n;
    return true;
}

/* reserve() makes sure that memory exists for the node at position g->next. */
static bool reserve(struct ghost *g)
{
    if (g->n >= g->n_heads + g->n_heads / 2 && !more_heads(g)) return false;
    if (g->next % BLOCK != 0) return true;
    if (blocks_used(g) == g->n_blocks && !more_blocks(g)) return false;
    struct ghost_block *block = g->host->alloc(g->host, sizeof *block);
    if (block == NULL) return false;
    *block_at(g, g->next) = block;
    return true;
}

static void forget_oldest(struct ghost *g)
{
    if (node_at(g, g->first)->fingerprint != TAKEN) g->n--;
    struct ghost_block **block = block_at(g, g->first);
    if (++g->first % BLOCK == 0) {
        g->host->free(g->host, *block, sizeof **block);
        *block = NULL;
    }
}

/* too_long() returns true if the oldest node should be dropped. Nodes that ghost_take() has removed
 * stay in the queue, up to MAX_TAKEN times the limit. Beyond that, a valid node is dropped early,
 * but no trace has been seen to reach that bound. */
static bool too_long(const struct ghost *g, uint32_t limit)
{
    uint32_t length = g->next - g->first;
    if (length == 0) return false;
    return g->n > limit || node_at(g, g->first)->fingerprint == TAKEN ||
           length - g->n > MAX_TAKEN * (uint64_t)limit + BLOCK || length > LONG_CHAIN * g->n_heads;
}

void ghost_remember(struct ghost *g, uint64_t hash)
{
    if (reserve(g)) {
        uint32_t fingerprint = fingerprint_of(hash);
        uint32_t *head = &g->heads[fingerprint & (g->n_heads - 1)];
        *node_at(g, g->next) = (struct node){.fingerprint = fingerprint, .older = *head};
        *head = g->next++;
        g->n++;
    } else if (g->first != g->next) {
        forget_oldest(g);
    }
}

void ghost_trim(struct ghost *g, uint32_t limit)
{
    while (too_long(g, limit)) forget_oldest(g);
}

bool ghost_take(struct ghost *g, uint64_t hash)
{
    if (g->n == 0) return false;
    uint32_t fingerprint = fingerprint_of(hash);
    uint32_t position = g->heads[fingerprint & (g->n_heads - 1)];
    for (uint32_t length = g->next - g->first; position - g->first < length;) {
        struct node *node = node_at(g, position);
        if (node->fingerprint == fingerprint) {
            node->fingerprint = TAKEN;
            g->n--;
            return true;
        }
        length = position - g->first; /* Only older nodes can belong to the rest of the chain. */
        position = node->older;
    }
    return false;
}

void ghost_clear(struct ghost *g)
{
    const struct loom_host *host = g->host;
    for (uint32_t i = 0; i < g->n_blocks; i++)
        if (g->blocks[i] != NULL) host->free(host, g->blocks[i], sizeof *g->blocks[i]);
    if (g->blocks != NULL) host->free(host, g->blocks, g->n_blocks * sizeof *g->blocks);
    if (g->heads != NULL) host->free(host, g->heads, g->n_heads * sizeof *g->heads);
    *g = (struct ghost){.host = host};
}

bool ghost_verify(const struct ghost *g)
{
    uint32_t n = 0, n_blocks = 0;
    for (uint32_t position = g->first; position != g->next; position++)
        if (node_at(g, position)->fingerprint != TAKEN) n++;
    for (uint32_t i = 0; i < g->n_blocks; i++)
        if (g->blocks[i] != NULL) n_blocks++;
    return n == g->n && n_blocks == blocks_used(g);
}
