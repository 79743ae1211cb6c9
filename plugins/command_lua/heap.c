/* This file implements the deterministic allocator for Lua states that heap.h describes. */
#include "plugins/command_lua/heap.h"

#include <string.h>
#include <sys/mman.h>

#define ALIGNMENT_BYTES (UINT64_C(1) << 32)
#define KEPT_BYTES (2u << 20)
/* Size classes are this far apart up to SMALL_BYTES. Above that, there are four per doubling. */
#define STEP_BYTES 16u
#define SMALL_SHIFT 9u
#define SMALL_BYTES (1u << SMALL_SHIFT)
#define CLASSES (SMALL_BYTES / STEP_BYTES + 4 * (32 - SMALL_SHIFT))

/* The header at the start of the heap. Its members are byte offsets from the header, and 0 marks an
 * empty free list. */
struct heap {
    uint32_t top, free[CLASSES];
} __attribute__((aligned(STEP_BYTES)));

struct heap *heap_open(void)
{
    const size_t wide = ALIGNMENT_BYTES + HEAP_BYTES;
    char *at = mmap(NULL, wide, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (at == MAP_FAILED) return NULL;
    size_t before = (size_t)(-(uintptr_t)at & (ALIGNMENT_BYTES - 1));
    struct heap *heap = (struct heap *)(void *)(at + before);

    if (before > 0) munmap(at, before);
    munmap(at + before + HEAP_BYTES, wide - before - HEAP_BYTES);
    if (mprotect(heap, HEAP_BYTES, PROT_READ | PROT_WRITE) != 0) {
        heap_close(heap);
        return NULL;
    }
    heap_clear(heap);
    return heap;
}

void heap_close(struct heap *heap)
{
    if (heap != NULL) munmap(heap, HEAP_BYTES);
}

void heap_clear(struct heap *heap) { *heap = (struct heap){.top = sizeof *heap}; }

/* heap_class() returns the size class for 1 to HEAP_BYTES bytes, and stores the block size of that
 * class in *ret_bytes. */
static uint32_t heap_class(size_t bytes, uint32_t *ret_bytes)
{
    uint32_t last = (uint32_t)bytes - 1;

    if (last < SMALL_BYTES) {
        *ret_bytes = (last | (STEP_BYTES - 1)) + 1;
        return last / STEP_BYTES;
    }
    uint32_t top_bit = 31 - (uint32_t)__builtin_clz(last), shift = top_bit - 2;

    *ret_bytes = ((last >> shift) + 1) << shift;
    return SMALL_BYTES / STEP_BYTES + 4 * (top_bit - SMALL_SHIFT) + (last >> shift & 3);
}

static void *heap_take(struct heap *heap, uint32_t class, uint32_t block_bytes)
{
    char *base = (char *)heap;
    uint32_t offset = heap->free[class];

    if (offset != 0) {
        memcpy(&heap->free[class], base + offset, sizeof offset);
        return base + offset;
    }
    if (block_bytes > HEAP_BYTES - heap->top) return NULL;
    heap->top += block_bytes;
    return base + heap->top - block_bytes;
}

void *heap_resize(struct heap *heap, void *at, size_t old_bytes, size_t bytes)
{
    uint32_t block_bytes, old_class = at != NULL ? heap_class(old_bytes, &block_bytes) : CLASSES;
    void *to = NULL;

    if (bytes > HEAP_BYTES) return NULL;
    if (bytes > 0) {
        uint32_t class = heap_class(bytes, &block_bytes);

        if (class == old_class) return at;
        to = heap_take(heap, class, block_bytes);
        if (to == NULL) return NULL;
        if (at != NULL) memcpy(to, at, bytes < old_bytes ? bytes : old_bytes);
    }
    if (at != NULL) {
        memcpy(at, &heap->free[old_class], sizeof heap->free[0]);
        heap->free[old_class] = (uint32_t)((char *)at - (char *)heap);
    }
    return to;
}

struct loom_span heap_contents(const struct heap *heap) { return span_of(heap, heap->top); }

void heap_restore(struct heap *heap, struct loom_span contents)
{
    memcpy(heap, contents.at, contents.bytes);
}

void heap_trim(struct heap *heap)
{
    if (heap->top > KEPT_BYTES)
        madvise((char *)heap + KEPT_BYTES, heap->top - KEPT_BYTES, MADV_DONTNEED);
}
