/* This allocator provides the memory of one Lua state, from mappings of its own. It maps them as it
 * grows, because `ulimit -v` and strict overcommit also count addresses that are never used.
 *
 * A state can therefore be discarded at any moment, without Lua's help, by clearing its heap.
 * Blocks come in size classes, and free blocks are never coalesced. A free block of several pages
 * is released instead: its pages are returned to the kernel, and only its addresses are reused.
 *
 * Thread: [locked].
 * Cost: amortized O(1) per call, plus the time to copy the data. */
#ifndef PLUGINS_COMMAND_LUA_HEAP_H
#define PLUGINS_COMMAND_LUA_HEAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The largest block, and the most memory that a script may use whatever the host allows. */
#define HEAP_BYTES (256u << 20)

struct heap;

/* heap_open() returns NULL if it cannot map the first 1 MiB. The heap charges its memory with
 * account_memory() (loomcache/script.h), and must be cleared before it is closed. */
struct heap *heap_open(int (*account_memory)(int64_t bytes));
void heap_close(struct heap *heap);
/* heap_clear() frees all blocks, and returns most pages to the kernel. */
void heap_clear(struct heap *heap);
/* heap_used() returns the number of bytes that may be resident. It includes small free blocks. */
size_t heap_used(const struct heap *heap);
/* heap_is_fragmented() returns true if released blocks take up so many addresses that the heap
 * should be cleared before the next script. */
bool heap_is_fragmented(const struct heap *heap);
/* heap_was_refused() returns true if the heap is full for lack of memory or addresses. */
bool heap_was_refused(const struct heap *heap);
/* heap_is_accounting() tells a signal handler that it must not abandon the interrupted call,
 * because heap_clear() would then return a wrong amount to the host. */
bool heap_is_accounting(const struct heap *heap);
/* heap_resize() has the semantics of lua_Alloc. If `bytes` is not 0, a NULL result means that the
 * heap is full. */
void *heap_resize(struct heap *heap, void *at, size_t old_bytes, size_t bytes);

#endif
