/* Scratch memory is a bump allocator. Its allocations are all freed together.
 *
 * It is a list of chunks, each twice as large as the previous chunk up to a limit. Allocations come
 * from the newest chunk and never move. A zeroed struct is empty and holds no memory. Only one
 * thread at a time may use it. */
#ifndef CORE_PROTOCOL_SCRATCH_H
#define CORE_PROTOCOL_SCRATCH_H

#include <stddef.h>

struct scratch_chunk;
struct scratch {
    char *at, *end;               /* The free part of the newest chunk. */
    struct scratch_chunk *chunks; /* List of chunks, newest first. */
    size_t held_bytes;            /* Total size of all chunks. */
};

/* scratch_more() is the slow path of scratch_take(). It allocates from a new chunk. */
void *scratch_more(struct scratch *scratch, size_t bytes);

/* scratch_take() returns 8-byte aligned, uninitialized memory, or NULL if memory is exhausted.
 * bytes must not be 0. */
static inline void *scratch_take(struct scratch *scratch, size_t bytes)
{
    void *at = scratch->at;

    if (__builtin_expect((size_t)(scratch->end - scratch->at) < bytes, 0))
        return scratch_more(scratch, bytes);
    /* The size of a chunk is a multiple of 8, so rounding up stays inside the chunk. */
    scratch->at += (bytes + 7) & ~(size_t)7;
    return at;
}

/* scratch_untake() undoes the most recent allocation. */
static inline void scratch_untake(struct scratch *scratch, void *at) { scratch->at = at; }

/* scratch_reset() frees all allocations. It keeps one chunk of at most keep_bytes for reuse. */
void scratch_reset(struct scratch *scratch, size_t keep_bytes);

#endif
