/* This file implements the allocator for Lua states that heap.h describes. */
#include "plugins/command/lua/heap.h"

#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>

/* A heap may map more than any limit, because released blocks keep their addresses. */
#define MAPPED_BYTES_MAX (UINT64_C(1) << 31)
#define CHUNK_BYTES (1u << 20)
/* All heaps together map at most one in this many of the addresses that `ulimit -v` allows. */
#define ADDRESS_PARTS 8u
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

/* The header of a mapping that the heap has added. */
struct chunk {
    struct chunk *next;
    size_t bytes;
};

struct __attribute__((may_alias)) free_block {
    struct free_block *next;
    uint32_t bytes; /* A small block does not store its size. */
};

/* The header at the start of the first mapping. */
struct heap {
    struct free_block *free[CLASSES], *released[CLASSES];
    char *top, *end; /* The untouched rest of the current mapping. */
    struct chunk *chunks;
    size_t mapped_bytes; /* The total size of `chunks`. */
    size_t kept_bytes;   /* A heap that has mapped more should be cleared. */
    size_t used_bytes;
    volatile size_t charged_bytes;
    volatile sig_atomic_t is_accounting;
    size_t idle_bytes; /* The total size of the medium blocks in `free`. */
    int (*account_memory)(int64_t bytes);
    bool was_refused;
} __attribute__((aligned(STEP_BYTES)));

static size_t all_mapped_bytes; /* The atomic sum of mapped_bytes over all heaps. */

static void *heap_map(size_t bytes)
{
    void *at = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (at == MAP_FAILED) at = NULL;
    return at;
}

static void heap_reset(struct heap *heap, int (*account_memory)(int64_t bytes))
{
    *heap = (struct heap){.top = (char *)(heap + 1),
                          .end = (char *)heap + CHUNK_BYTES,
                          .account_memory = account_memory};
}

struct heap *heap_open(int (*account_memory)(int64_t bytes))
{
    struct heap *heap = heap_map(CHUNK_BYTES);

    if (heap != NULL) heap_reset(heap, account_memory);
    return heap;
}

void heap_close(struct heap *heap)
{
    if (heap != NULL) munmap(heap, CHUNK_BYTES);
}

void heap_clear(struct heap *heap)
{
    heap->account_memory(-(int64_t)heap->charged_bytes);
    if (heap->chunks != NULL || heap->top > (char *)heap + PAGE_BYTES_MAX)
        madvise((char *)heap + PAGE_BYTES_MAX, CHUNK_BYTES - PAGE_BYTES_MAX, MADV_DONTNEED);
    for (struct chunk *chunk = heap->chunks, *next; chunk != NULL; chunk = next) {
        next = chunk->next;
        munmap(chunk, chunk->bytes);
    }
    __atomic_fetch_sub(&all_mapped_bytes, heap->mapped_bytes, __ATOMIC_RELAXED);
    heap_reset(heap, heap->account_memory);
}

size_t heap_used(const struct heap *heap) { return heap->used_bytes; }

bool heap_is_fragmented(const struct heap *heap) { return heap->mapped_bytes > heap->kept_bytes; }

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

/* heaps_mapped_max() returns the addresses that all heaps may use, which leaves the node enough. */
static size_t heaps_mapped_max(void)
{
    struct rlimit all = {RLIM_INFINITY, 0}, data = all;

    getrlimit(RLIMIT_AS, &all);
    getrlimit(RLIMIT_DATA, &data);
    return MIN(all.rlim_cur, data.rlim_cur) / ADDRESS_PARTS;
}

/* heap_add_chunk() maps a chunk, and returns the space after its header, or NULL. */
static char *heap_add_chunk(struct heap *heap, size_t bytes)
{
    const size_t most = heaps_mapped_max();
    struct chunk *chunk = NULL;

    if (heap->mapped_bytes + bytes > MAPPED_BYTES_MAX) return NULL;
    heap->is_accounting = true;
    if (__atomic_add_fetch(&all_mapped_bytes, bytes, __ATOMIC_RELAXED) <= most)
        chunk = heap_map(bytes);
    if (chunk != NULL) {
        *chunk = (struct chunk){heap->chunks, bytes};
        heap->chunks = chunk;
        heap->mapped_bytes += bytes;
        heap->kept_bytes = MIN(HEAP_BYTES, most / 16);
    } else {
        __atomic_fetch_sub(&all_mapped_bytes, bytes, __ATOMIC_RELAXED);
        heap->was_refused = true;
    }
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    heap->is_accounting = false;
    return chunk != NULL ? (char *)(chunk + 1) : NULL;
}

/* heap_carve() returns a block of untouched addresses, or NULL. */
static void *heap_carve(struct heap *heap, uint32_t block_bytes)
{
    if (block_bytes > (size_t)(heap->end - heap->top)) {
        if (block_bytes > CHUNK_BYTES / 8)
            return heap_add_chunk(heap, sizeof(struct chunk) + block_bytes);
        char *space = heap_add_chunk(heap, CHUNK_BYTES);

        if (space == NULL) return NULL;
        heap->top = space;
        heap->end = space + CHUNK_BYTES - sizeof(struct chunk);
    }
    heap->top += block_bytes;
    return heap->top - block_bytes;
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

    for (struct free_block *block; (block = heap->free[class]) != NULL;) {
        const size_t bytes = heap_releasable(block->bytes);

        heap->free[class] = block->next;
        block->next = heap->released[class];
        heap->released[class] = block;
        madvise((char *)block + page_bytes - (uintptr_t)block % page_bytes, bytes, MADV_DONTNEED);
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
    struct free_block *block = heap->released[class];
    const size_t bytes = block != NULL ? heap_releasable(block_bytes) : block_bytes;

    if (heap->used_bytes + bytes > heap->charged_bytes && !heap_charge(heap, bytes)) return NULL;
    if (block != NULL) heap->released[class] = block->next;
    else if ((block = heap_carve(heap, block_bytes)) == NULL) return NULL;
    heap->used_bytes += bytes;
    return block;
}

static void *heap_take(struct heap *heap, uint32_t class, uint32_t block_bytes)
{
    struct free_block *block = heap->free[class];

    if (block == NULL) return heap_grow(heap, class, block_bytes);
    heap->free[class] = block->next;
    /* Freed blocks are scattered, and reading their link was a fifth of a short script. */
    __builtin_prefetch(block->next, 1);
    if (block_bytes >= MEDIUM_BYTES) heap->idle_bytes -= block_bytes;
    return block;
}

static void heap_give(struct heap *heap, void *at, uint32_t class, uint32_t block_bytes)
{
    struct free_block *block = at;

    block->next = heap->free[class];
    heap->free[class] = block;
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
