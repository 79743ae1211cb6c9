/* This file allocates and resizes reference-counted blobs (see blob.h). */
#include "core/base/blob.h"

#include <malloc.h>

#include "core/base/error.h"
#include "core/base/mem.h"

static void destroy(struct blob *blob) { mem_free(MEM_BLOB, blob); }

struct blob *blob_new(uint64_t bytes)
{
    struct blob *blob = mem_alloc(MEM_BLOB, sizeof *blob + bytes);

    if (blob != NULL) *blob = (struct blob){.refs = 1, .bytes = bytes, .destroy = destroy};
    return blob;
}

uint64_t blob_capacity(const struct blob *blob)
{
    return malloc_usable_size((void *)(uintptr_t)blob) - sizeof *blob;
}

struct blob *blob_resize(struct blob *blob, uint64_t bytes)
{
    ASSERT(blob->refs == 1);
    struct blob *to = mem_realloc(MEM_BLOB, blob, sizeof *blob + bytes);

    if (to != NULL) to->bytes = bytes;
    return to;
}

uint64_t blob_charge(const struct blob *blob)
{
    return malloc_usable_size((void *)(uintptr_t)blob);
}
