/* A blob is a large, reference-counted value on the heap. */
#ifndef CORE_BASE_BLOB_H
#define CORE_BASE_BLOB_H

#include <stddef.h>
#include <stdint.h>

/* Once a blob is stored, many threads may read its bytes and none may write them. */
struct blob {
    uint32_t refs;          /* Reference count, changed by blob_hold() and blob_drop(). */
    uint16_t trimmed_pages; /* See blob_trim(). */
    uint16_t gap_bytes;     /* The unused bytes between this header and the content. */
    uint64_t bytes;
    void (*destroy)(struct blob *blob);
};
static inline char *blob_data(struct blob *blob) { return (char *)(blob + 1) + blob->gap_bytes; }
static inline struct blob *blob_hold(struct blob *blob)
{
    __atomic_fetch_add(&blob->refs, 1, __ATOMIC_RELAXED);
    return blob;
}
static inline void blob_drop(struct blob *blob)
{
    if (blob != NULL && __atomic_fetch_sub(&blob->refs, 1, __ATOMIC_ACQ_REL) == 1)
        blob->destroy(blob);
}

/* blob_new() allocates a blob with `bytes` uninitialized bytes and one reference, counted as
 * MEM_BLOB. It returns NULL if memory is exhausted. */
struct blob *blob_new(uint64_t bytes);
/* blob_trim() gives up the pages by which the allocator has rounded up a new blob, if they are a
 * seventh of it or more. They are no longer resident or counted, and the blob cannot be resized. */
void blob_trim(struct blob *blob);
/* blob_trimmable_bytes() returns how much blob_trim() gives up of `spare` bytes after `bytes`. */
uint32_t blob_trimmable_bytes(uint64_t bytes, size_t spare);
/* blob_capacity() returns the length to which the blob can grow without being reallocated. */
uint64_t blob_capacity(const struct blob *blob);
/* blob_resize() changes the length of a blob that has exactly one reference. It returns the blob,
 * which may have moved. If memory is exhausted, it returns NULL and the blob is unchanged. */
struct blob *blob_resize(struct blob *blob, uint64_t bytes);
/* blob_charge() returns the number of bytes that the allocator reserved for the blob. */
uint64_t blob_charge(const struct blob *blob);

#endif
