/* This file implements the allocator for Lua states that heap.h describes. */
#include "plugins/command/lua/heap.h"

#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* The range is larger than any limit, because released blocks keep their addresses. */
#define RANGE_BYTES (UINT32_C(1) << 31)
/* A large block is released when it is freed. Free blocks of medium size are released when the heap
 * has to grow although they add up to IDLE_BYTES_MAX. */
#define MEDIUM_BYTES (8u << 10)
#define LARGE_BYTES (1u << 20)
#define IDLE_BYTES_MAX (4u << 20)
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
    uint32_t top, free[CLASSES], released[CLASSES];
    size_t used_bytes;
    volatile size_t charged_bytes;
    volatile sig_atomic_t is_accounting;
    size_t idle_bytes; /* The total size of the medium blocks in `free`. */
    int (*account_memory)(int64_t bytes);
    bool was_refused;
} __attribute__((aligned(STEP_BYTES)));

struct __attribute__((may_alias)) free_block {
    uint32_t next, bytes; /* A small block does not store its size. */
};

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

bool heap_is_fragmented(const struct heap *heap) { return heap->top > HEAP_BYTES; }

bool heap_was_refused(const struct heap *heap) { return heap->was_refused; }

bool heap_is_accounting(const struct heap *heap) { return heap->is_accounting; }

static bool heap_account(struct heap *heap, int64_t bytes)
{
    heap->is_accounting = true;
    const bool good = heap->account_memory(bytes) == 0;

    if (good) heap->charged_bytes += (size_t)bytes;
    heap->is_accounting = false;
    return good;
}

/* heap_charge() asks the host for a block and some more. A large heap takes larger steps, which the
 * host refuses first. */
static bool heap_charge(struct heap *heap, size_t block_bytes)
{
    size_t bytes = heap->used_bytes < LARGE_BYTES ? CHARGE_STEP_BYTES : 4 * CHARGE_STEP_BYTES;

    if (bytes < block_bytes) bytes = block_bytes;
    if (heap->used_bytes + block_bytes > HEAP_BYTES) return false;
    heap->was_refused = !heap_account(heap, (int64_t)bytes);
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

static struct free_block *heap_block_at(struct heap *heap, uint32_t offset)
{
    return (struct free_block *)(void *)((char *)heap + offset);
}

/* heap_releasable() returns the size of the whole pages that a free block has after its header,
 * wherever the block begins. */
static size_t heap_releasable(uint32_t block_bytes)
{
    const size_t page_bytes = (size_t)getpagesize(), n_pages = block_bytes / page_bytes;

    return n_pages > 1 ? (n_pages - 1) * page_bytes : 0;
}

/* heap_release() returns the pages of a class's free blocks to the kernel. */
static __attribute__((noinline)) void heap_release(struct heap *heap, uint32_t class)
{
    const size_t page_bytes = (size_t)getpagesize();

    for (uint32_t offset; (offset = heap->free[class]) != 0;) {
        struct free_block *block = heap_block_at(heap, offset);
        const size_t bytes = heap_releasable(block->bytes);

        heap->free[class] = block->next;
        block->next = heap->released[class];
        heap->released[class] = offset;
        madvise((char *)block + page_bytes - offset % page_bytes, bytes, MADV_DONTNEED);
        heap->idle_bytes -= block->bytes;
        heap->used_bytes -= bytes;
        heap_account(heap, -(int64_t)bytes);
    }
}

/* heap_grow() returns a block that is not resident yet. A string that grows leaves free blocks in
 * one class after the other, so the heap releases those before it takes more memory. */
static __attribute__((noinline)) void *heap_grow(struct heap *heap, uint32_t class,
                                                 uint32_t block_bytes)
{
    if (heap->idle_bytes > IDLE_BYTES_MAX)
        for (uint32_t i = heap_class(MEDIUM_BYTES, &(uint32_t){0}); i < CLASSES; i++)
            heap_release(heap, i);
    uint32_t offset = heap->released[class];
    const size_t bytes = offset != 0 ? heap_releasable(block_bytes) : block_bytes;

    if (heap->used_bytes + bytes > heap->charged_bytes && !heap_charge(heap, bytes)) return NULL;
    if (offset != 0) {
        heap->released[class] = heap_block_at(heap, offset)->next;
    } else {
        if (block_bytes > RANGE_BYTES - heap->top) return NULL;
        offset = heap->top;
        heap->top += block_bytes;
    }
    heap->used_bytes += bytes;
    return heap_block_at(heap, offset);
}

static void *heap_take(struct heap *heap, uint32_t class, uint32_t block_bytes)
{
    if (heap->free[class] == 0) return heap_grow(heap, class, block_bytes);
    struct free_block *block = heap_block_at(heap, heap->free[class]);

    heap->free[class] = block->next;
    /* Freed blocks are scattered, and reading their link was a fifth of a short script. */
    __builtin_prefetch(heap_block_at(heap, block->next), 1);
    if (block_bytes >= MEDIUM_BYTES) heap->idle_bytes -= block_bytes;
    return block;
}

static void heap_give(struct heap *heap, void *at, uint32_t class, uint32_t block_bytes)
{
    struct free_block *block = at;

    block->next = heap->free[class];
    heap->free[class] = (uint32_t)((char *)at - (char *)heap);
    if (block_bytes < MEDIUM_BYTES) return;
    block->bytes = block_bytes;
    heap->idle_bytes += block_bytes;
    if (block_bytes >= LARGE_BYTES) heap_release(heap, class);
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
