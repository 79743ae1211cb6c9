/* A paged array is a byte array that can be copied in O(1) time, for shallow_copy() of a data type.
 *
 * Copies share a table of pages and the pages themselves. Both have reference counts, and are
 * copied before they are modified. The counts are atomic, because the host may release a copy on
 * another thread. Each copy is charged for all pages that it refers to.
 *
 * Errors: a function that returns int returns 0 or LOOM_E_NOMEM, which leaves the bytes
 * unchanged. */
#ifndef PLUGINS_COMMAND_BLOOM_PAGES_H
#define PLUGINS_COMMAND_BLOOM_PAGES_H

#include <loomcache/type.h>

/* With its reference count, a page fills an allocation of 16 KiB. The last page may be shorter. */
#define PAGES_DATA_BYTES (16384u - 8)

struct paged_block {
    uint64_t refs;
    uint8_t data[];
};

struct paged_table {
    uint64_t refs;
    struct paged_block *pages[];
};

struct paged { /* A zeroed struct is an empty array. */
    struct paged_table *table;
    uint32_t bytes;
    uint32_t n_released; /* The progress of paged_release(). */
};

/* paged_at() returns the address of a byte. Call paged_own() before writing to it. */
static inline uint8_t *paged_at(const struct paged *a, uint32_t offset)
{
    return &a->table->pages[offset / PAGES_DATA_BYTES]->data[offset % PAGES_DATA_BYTES];
}

/* paged_run() returns how many of the bytes from `offset` to `end` lie in one page. */
static inline uint32_t paged_run(uint32_t offset, uint32_t end)
{
    uint32_t rest = PAGES_DATA_BYTES - offset % PAGES_DATA_BYTES;

    return end - offset < rest ? end - offset : rest;
}

/* paged_memory() returns about the memory that an array of `bytes` bytes needs. */
uint64_t paged_memory(uint32_t bytes);
/* paged_resize() sets the length. Added bytes are zero. */
int paged_resize(struct paged *a, struct loom_heap *heap, uint32_t bytes);
/* paged_own() makes the page that contains `offset` private to this copy. */
int paged_own(struct paged *a, struct loom_heap *heap, uint32_t offset);

/* These functions have the contracts of shallow_copy(), release() and compact() in struct
 * loom_type. */
void paged_share(const struct paged *a, struct paged *copy);
bool paged_release(struct paged *a, struct loom_heap *heap, uint32_t budget);
void paged_compact(struct paged *a, struct loom_heap *heap, uint64_t *cursor, int64_t *budget);

#endif
