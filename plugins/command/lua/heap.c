/* This file implements the allocator for Lua states that heap.h describes. */
#include "plugins/command/lua/heap.h"

#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

/* The range is larger than any limit, because large free blocks keep their addresses. */
#define RANGE_BYTES (UINT32_C(1) << 31)
#define LARGE_BYTES (1u << 20)
#define PAGE_BYTES_MAX (64u << 10)
#define CHARGE_STEP_BYTES (64u << 10)
/* Size classes are this far apart up to SMALL_BYTES. Above that, there are four per doubling. */
#define STEP_BYTES 16u
#define SMALL_SHIFT 9u
#define SMALL_BYTES (1u << SMALL_SHIFT)
#define CLASSES (SMALL_BYTES / STEP_BYTES + 4 * (32 - SMALL_SHIFT))

/* The header at the start of the heap. */
struct heap {
    /* These are byte offsets from the header, and 0 marks an empty free list. */
    uint32_t top, free[CLASSES];
    size_t used_bytes, charged_bytes;
    int (*account_memory)(int64_t bytes);
    bool was_refused;
} __attribute__((aligned(STEP_BYTES)));

struct heap *heap_open(int (*account_memory)(int64_t bytes))
{
    struct heap *heap = mmap(NULL, RANGE_BYTES, PROT_READ | PROT_WRITE,
                             MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    if (heap == MAP_FAILED) return NULL;
    *heap = (struct heap){.top = sizeof *heap, .account_memory = account_memory};
    return heap;
}

void heap_close(struct heap *heap)
{
    if (heap != NULL) munmap(heap, RANGE_BYTES);
}

void heap_clear(struct heap *heap)
{
    heap->account_memory(-(int64_t)heap->charged_bytes);
    if (heap->top > PAGE_BYTES_MAX)
        madvise((char *)heap + PAGE_BYTES_MAX, heap->top - PAGE_BYTES_MAX, MADV_DONTNEED);
    *heap = (struct heap){.top = sizeof *heap, .account_memory = heap->account_memory};
}

size_t heap_used(const struct heap *heap) { return heap->used_bytes; }

bool heap_was_refused(const struct heap *heap) { return heap->was_refused; }

/* heap_charge() asks the host for a block and some more. A large heap takes larger steps, which the
 * host refuses first. */
static bool heap_charge(struct heap *heap, size_t block_bytes)
{
    size_t bytes = heap->used_bytes < LARGE_BYTES ? CHARGE_STEP_BYTES : 4 * CHARGE_STEP_BYTES;

    if (bytes < block_bytes) bytes = block_bytes;
    if (heap->used_bytes + block_bytes > HEAP_BYTES) return false;
    heap->was_refused = heap->account_memory((int64_t)bytes) != 0;
    if (!heap->was_refused) heap->charged_bytes += bytes;
    return !heap->was_refused;
}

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
    const uint32_t offset = heap->free[class];

    if (offset == 0 || block_bytes >= LARGE_BYTES) {
        if (heap->used_bytes + block_bytes > heap->charged_bytes && !heap_charge(heap, block_bytes))
            return NULL;
        if (offset == 0 && block_bytes > RANGE_BYTES - heap->top) return NULL;
        heap->used_bytes += block_bytes;
    }
    if (offset != 0) {
        memcpy(&heap->free[class], base + offset, sizeof offset);
        /* Freed blocks are scattered, and reading their link was a fifth of a short script. */
        __builtin_prefetch(base + heap->free[class], 1);
        return base + offset;
    }
    heap->top += block_bytes;
    return base + heap->top - block_bytes;
}

static void heap_give(struct heap *heap, char *at, uint32_t class, uint32_t block_bytes)
{
    if (block_bytes >= LARGE_BYTES) {
        const size_t before = -(uintptr_t)at % PAGE_BYTES_MAX;

        madvise(at + before, (block_bytes - before) / PAGE_BYTES_MAX * PAGE_BYTES_MAX,
                MADV_DONTNEED);
        heap->used_bytes -= block_bytes;
        heap->charged_bytes -= block_bytes;
        heap->account_memory(-(int64_t)block_bytes);
    }
    memcpy(at, &heap->free[class], sizeof heap->free[0]);
    heap->free[class] = (uint32_t)(at - (char *)heap);
}

void *heap_resize(struct heap *heap, void *at, size_t old_bytes, size_t bytes)
{
    uint32_t block_bytes, old_block_bytes = 0;
    const uint32_t old_class = at != NULL ? heap_class(old_bytes, &old_block_bytes) : CLASSES;
    void *to = NULL;

    if (bytes > HEAP_BYTES) return NULL;
    if (bytes > 0) {
        uint32_t class = heap_class(bytes, &block_bytes);

        if (class == old_class) return at;
        to = heap_take(heap, class, block_bytes);
        if (to == NULL) return NULL;
        if (at != NULL) memcpy(to, at, bytes < old_bytes ? bytes : old_bytes);
    }
    if (at != NULL) heap_give(heap, at, old_class, old_block_bytes);
    return to;
}
