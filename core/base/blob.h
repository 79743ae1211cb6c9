/* blob.h - large values on the heap, counted by reference. */
#ifndef CORE_BASE_BLOB_H
#define CORE_BASE_BLOB_H

#include <stddef.h>
#include <stdint.h>

/* A large value: bytes that many threads may read and none may write once stored. */
struct loom_blob {
    uint32_t refs; /* loom_blob_hold(), loom_blob_drop() */
    uint32_t reserved;
    uint64_t bytes;
    void (*destroy)(struct loom_blob *blob);
    /* the bytes follow, 8-byte aligned */
};
static inline char *loom_blob_at(struct loom_blob *blob) { return (char *)(blob + 1); }
static inline struct loom_blob *loom_blob_hold(struct loom_blob *blob)
{
    __atomic_fetch_add(&blob->refs, 1, __ATOMIC_RELAXED);
    return blob;
}
static inline void loom_blob_drop(struct loom_blob *blob)
{
    if (blob != NULL && __atomic_fetch_sub(&blob->refs, 1, __ATOMIC_ACQ_REL) == 1)
        blob->destroy(blob);
}

/* blob_new - bytes long, contents unset, one hold, purpose MEM_BLOB.  NULL: no memory. */
struct loom_blob *blob_new(uint64_t bytes);
/* blob_room - how long it can become without moving. */
uint64_t blob_room(const struct loom_blob *blob);
/* blob_resize - longer or shorter; only with the one hold there is.  NULL: no memory, blob is as it
 * was; else the blob, which may have moved. */
struct loom_blob *blob_resize(struct loom_blob *blob, uint64_t bytes);
/* blob_charge - what the heap set aside for it. */
uint64_t blob_charge(const struct loom_blob *blob);

#endif
