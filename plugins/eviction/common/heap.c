/* This file implements the priority heap for eviction policies that heap.h describes. */
#include "heap.h"

#include <string.h>

#define BLOCK_NODES 256u
#define BLOCK_BYTES (BLOCK_NODES * sizeof(struct heap_node))

struct heap_node {
    double priority;
    uint32_t sequence; /* Insertion order. It wraps around, so only differences are meaningful. */
    loom_ref ref;
};

static struct heap_node *heap_node(const struct heap *heap, uint32_t index)
{
    return &heap->blocks[index / BLOCK_NODES][index % BLOCK_NODES];
}

static bool is_before(const struct heap_node *a, const struct heap_node *b)
{
    return a->priority != b->priority ? a->priority < b->priority
                                      : (int32_t)(a->sequence - b->sequence) < 0;
}

static void put_node(struct heap *heap, uint32_t index, struct heap_node node)
{
    *heap_node(heap, index) = node;
    loom_entry_at(&heap->env->space, node.ref)->policy.mark.data = index;
}

/* sift() moves node up or down from the vacant position `index` until the heap order holds. */
static void sift(struct heap *heap, uint32_t index, struct heap_node node)
{
    for (; index > 1 && is_before(&node, heap_node(heap, index / 2)); index /= 2)
        put_node(heap, index, *heap_node(heap, index / 2));
    while (index <= heap->n / 2) {
        uint32_t child = 2 * index;

        if (child < heap->n && is_before(heap_node(heap, child + 1), heap_node(heap, child)))
            child++;
        if (!is_before(heap_node(heap, child), &node)) break;
        put_node(heap, index, *heap_node(heap, child));
        index = child;
    }
    put_node(heap, index, node);
}

static bool add_block(struct heap *heap)
{
    const struct loom_host *host = heap->host;

    if (heap->n_blocks == heap->blocks_capacity) {
        uint32_t capacity = heap->blocks_capacity > 0 ? 2 * heap->blocks_capacity : 8;
        struct heap_node **blocks = host->alloc(host, capacity * sizeof *blocks);

        if (blocks == NULL) return false;
        if (heap->blocks != NULL) {
            memcpy(blocks, heap->blocks, heap->n_blocks * sizeof *blocks);
            host->free(host, heap->blocks, heap->blocks_capacity * sizeof *blocks);
        }
        heap->blocks = blocks;
        heap->blocks_capacity = capacity;
    }
    heap->blocks[heap->n_blocks] = host->alloc(host, BLOCK_BYTES);
    return heap->blocks[heap->n_blocks] != NULL && ++heap->n_blocks > 0;
}

void heap_add(struct heap *heap, loom_entry *e, double priority)
{
    e->policy.mark.data = 0;
    if ((heap->n + 1) / BLOCK_NODES == heap->n_blocks && !add_block(heap)) return;
    heap->n++;
    sift(heap, heap->n,
         (struct heap_node){priority, heap->sequence++, loom_entry_ref(&heap->env->space, e)});
}

void heap_update(struct heap *heap, loom_entry *e, double priority)
{
    if (e->policy.mark.data == 0) return;
    sift(heap, e->policy.mark.data,
         (struct heap_node){priority, heap->sequence++, loom_entry_ref(&heap->env->space, e)});
}

static void take_out(struct heap *heap, loom_entry *e)
{
    uint32_t index = e->policy.mark.data;

    if (index == 0) return;
    e->policy.mark.data = 0;
    if (index != heap->n--) sift(heap, index, *heap_node(heap, heap->n + 1));
    if (heap->n / BLOCK_NODES + 2 < heap->n_blocks)
        heap->host->free(heap->host, heap->blocks[--heap->n_blocks], BLOCK_BYTES);
}

loom_entry *heap_pop(struct heap *heap, double *ret_priority)
{
    loom_entry *e;

    if (heap->n == 0) return heap->env->sample(heap->host, &e, 1) == 1 ? e : NULL;
    *ret_priority = heap_node(heap, 1)->priority;
    e = loom_entry_at(&heap->env->space, heap_node(heap, 1)->ref);
    take_out(heap, e);
    return e;
}

int heap_init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    *(struct heap *)self = (struct heap){.host = host, .env = env};
    return 0;
}

void heap_removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal reason)
{
    (void)hash, (void)reason;
    take_out(self, e);
}

void heap_moved(void *self, loom_ref from, loom_entry *to)
{
    struct heap *heap = self;

    (void)from;
    if (to->policy.mark.data != 0)
        heap_node(heap, to->policy.mark.data)->ref = loom_entry_ref(&heap->env->space, to);
}

void heap_cleared(void *self)
{
    struct heap *heap = self;
    const struct loom_host *host = heap->host;

    while (heap->n_blocks > 0) host->free(host, heap->blocks[--heap->n_blocks], BLOCK_BYTES);
    if (heap->blocks != NULL)
        host->free(host, heap->blocks, heap->blocks_capacity * sizeof *heap->blocks);
    heap_init(self, host, heap->env);
}

bool heap_verify(void *self, size_t n_resident)
{
    const struct heap *heap = self;

    for (uint32_t index = 1; index <= heap->n; index++)
        if (loom_entry_at(&heap->env->space, heap_node(heap, index)->ref)->policy.mark.data !=
                index ||
            (index > 1 && is_before(heap_node(heap, index), heap_node(heap, index / 2))))
            return false;
    return heap->n <= n_resident;
}
