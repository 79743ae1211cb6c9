/* The arena allocates the entries of one partition from one address range, in fine-grained size
 * classes.
 *
 * It is not a general allocator. It is used only under its partition's lock, and the caller passes
 * the size of a block when it frees the block. General allocators space their size classes 20 to 25
 * % apart above a few hundred bytes. Here the classes are 8 bytes apart up to 256 bytes, 16 bytes
 * apart up to 1 KiB, and 1/16 apart above that. An item with a 24-byte key and a 512-byte value
 * therefore wastes 8 bytes instead of 88.
 *
 *   range:  | (unused) | slot | slot | ...     128 KiB each; reserved once, committed as it grows
 *   slot:   | one span of a class over 1 KiB |   or carved into
 *           | span | span | ... 8 units of 16 KiB, each of a class up to 1 KiB |
 *   span:   | block | block | ... | tail |
 *
 * A block's reference is its offset from the base in units of 8 bytes, so 32 bits address 32 GiB.
 * Several arenas share a range, so that one partition can hold all keys although addresses are
 * scarce. An empty slot is returned to the range and its memory to the operating system, except for
 * a few cached slots. The arena records which pages it has used, and arena_compact() returns the
 * pages that a few remaining blocks keep resident. */
#ifndef CORE_STORE_ARENA_H
#define CORE_STORE_ARENA_H

#include <stddef.h>
#include <stdint.h>

#include "core/base/error.h"

/* The largest block holds a 64 KiB key and a 16 KiB value. Larger values are stored as blobs. */
#define ARENA_BLOCK_MAX 98304u
#define ARENA_CLASSES 185u
#define ARENA_RANGE_MAX (UINT64_C(32) << 30)

struct arena_unit; /* The arena keeps one descriptor per 16 KiB unit in a separate table. */

struct arena {
    char *base;
    struct arena_range *range;
    uint64_t *owned;         /* One bit per slot of the range is set if the arena has the slot. */
    uint32_t n_slots;        /* Number of these slots. */
    uint32_t end_slot;       /* No bit is set from this one on. */
    uint32_t n_slots_cached; /* Number of free slots that still have their pages. */
    /* Size of all allocated blocks, rounded up to their size classes. Other threads read it with
     * LOAD_RELAXED(). */
    uint64_t used_bytes;
    /* Size of all spans, including fragmentation. Other threads read it with LOAD_RELAXED(). */
    uint64_t span_bytes;
    /* Size of the pages that have been written and not returned to the operating system since.
     * Other threads read it with LOAD_RELAXED(). */
    uint64_t resident_bytes;
    struct arena_unit *units;
    uint32_t cached_slots; /* First unit of the list of free slots that have their pages, or 0. */
    uint32_t open_slots;   /* Head of the list of carved slots that have a free unit. */
    uint32_t compact_unit; /* The unit that arena_compact() examines next. */
    uint32_t n_fruitless;  /* Number of slots that it has examined since it last did any work. */
    /* For each size class, the head of the list of spans that have a free block. */
    uint32_t partial[ARENA_CLASSES];
};

/* arena_open() uses the range of `sharing`. If that is NULL, it reserves range_bytes of addresses,
 * at most ARENA_RANGE_MAX, without committing memory. Call arena_close() even after LOOM_E_NOMEM.
 * Thread: call both while no arena of the range is in use. */
int arena_open(struct arena *arena, const struct arena *sharing, uint64_t range_bytes,
               struct error *error);
void arena_close(struct arena *arena);

/* arena_alloc() returns an 8-byte aligned block that is not zeroed, in O(1). bytes must not exceed
 * ARENA_BLOCK_MAX. It returns NULL if the system is out of memory or the address range is full. */
void *arena_alloc(struct arena *arena, size_t bytes);
/* arena_free() frees a block. bytes must be in the same size class as at allocation. */
void arena_free(struct arena *arena, void *at, size_t bytes);
/* arena_word() returns four bytes of side storage for an allocated block, in O(1). The side storage
 * of a span is allocated on first use. The initial content of the word is undefined. It returns
 * NULL if memory is exhausted. */
uint32_t *arena_word(struct arena *arena, const void *block);
/* arena_readable() returns true if the bytes lie in one slot of the arena, and can therefore be
 * read safely. They need not be an allocated block. */
bool arena_readable(const struct arena *arena, const void *at, size_t bytes);
/* arena_charge() rounds bytes up to its size class. Any thread may call it. */
size_t arena_charge(size_t bytes);

/* These are the callbacks of arena_compact(). They must not allocate or free blocks. */
struct arena_mover {
    /* moved() is called after a block was copied, with its side word. It must redirect all
     * references. `from` is readable until it returns. */
    void (*moved)(void *arg, void *from, void *to, size_t bytes);
    void *arg;
};
/* arena_compact() compacts the next sparse spans and returns unused pages to the operating system.
 * It resumes where the last call stopped, and ends after the span that uses up `budget`, which is
 * counted in the units of mem_move_cost(). It returns false if it has examined the whole arena
 * since it last found anything to do. */
bool arena_compact(struct arena *arena, const struct arena_mover *mover, int64_t budget);

/* arena_verify() checks all spans against the arena's counters, in O(spans). It is for tests. */
bool arena_verify(const struct arena *arena);

#endif
