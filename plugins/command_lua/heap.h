/* heap.h - the memory of one Lua state: the same addresses, as far as Lua can tell, on every node.
 *
 *   base (a multiple of 4 GiB)                           top                      HEAP_BYTES
 *   | free lists | blocks ............................... | untouched ............ |
 *
 * Lua hashes a table or a function by the low 32 bits of its address, and collects garbage by the
 * bytes that it has taken.  Here both follow from the sequence of allocations alone.  All state
 * lies below top, so a copy of those bytes is the whole Lua state, to be put back at any time.
 *
 * Thread: [owner].  Blocks have size classes and are never joined; all calls are O(1), and a copy.
 */
#ifndef PLUGINS_COMMAND_LUA_HEAP_H
#define PLUGINS_COMMAND_LUA_HEAP_H

#include "plugins/common/collection/argument.h"

#define HEAP_BYTES (256u << 20)

struct heap;

struct heap *heap_open(void); /* NULL: no address space */
void heap_close(struct heap *heap);
void heap_clear(struct heap *heap);
/* heap_resize - as lua_Alloc.  NULL for a size above 0: it is full. */
void *heap_resize(struct heap *heap, void *at, size_t old_bytes, size_t bytes);
/* heap_contents - borrowed until the next change.  heap_restore - a copy of them, of this heap. */
struct loom_span heap_contents(const struct heap *heap);
void heap_restore(struct heap *heap, struct loom_span contents);
/* heap_trim - its contents are not needed any more: the kernel gets most of the pages back. */
void heap_trim(struct heap *heap);

#endif
