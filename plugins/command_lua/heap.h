/* This allocator provides the memory of one Lua state. The addresses that Lua can observe are the
 * same on every node.
 *
 *   base (a multiple of 4 GiB)                           top                      HEAP_BYTES
 *   | free lists | blocks ............................... | untouched ............ |
 *
 * Lua hashes a table or a function by the low 32 bits of its address, and schedules garbage
 * collection by the number of bytes allocated. With this allocator, both depend only on the
 * sequence of allocations. All state lies below `top`, so a copy of those bytes is a complete Lua
 * state that can be restored at any time.
 *
 * Blocks come in size classes, and free blocks are never coalesced.
 *
 * Thread: [owner].
 * Cost: O(1) per call, plus the time to copy the data. */
#ifndef PLUGINS_COMMAND_LUA_HEAP_H
#define PLUGINS_COMMAND_LUA_HEAP_H

#include "plugins/common/collection/argument.h"

#define HEAP_BYTES (256u << 20)

struct heap;

/* heap_open() returns NULL if it cannot reserve the address space. */
struct heap *heap_open(void);
void heap_close(struct heap *heap);
void heap_clear(struct heap *heap);
/* heap_resize() has the semantics of lua_Alloc. If `bytes` is not 0, a NULL result means that the
 * heap is full. */
void *heap_resize(struct heap *heap, void *at, size_t old_bytes, size_t bytes);
/* heap_contents() returns the used part of the heap without copying it, so the span is valid until
 * the next change. heap_restore() restores a copy of such contents, which must come from the same
 * heap. */
struct loom_span heap_contents(const struct heap *heap);
void heap_restore(struct heap *heap, struct loom_span contents);
/* heap_trim() returns most of the heap's pages to the kernel. Call it when the contents are no
 * longer needed. */
void heap_trim(struct heap *heap);

#endif
