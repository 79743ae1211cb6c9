/* This file allocates and resizes reference-counted blobs (see blob.h). */
#include "core/base/blob.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include "core/base/error.h"
#include "core/base/mem.h"

static void destroy(struct blob *blob)
{
    if (blob->trimmed_bytes != 0) mem_charge(MEM_BLOB, blob->trimmed_bytes);
    mem_free(MEM_BLOB, blob);
}

struct blob *blob_new(uint64_t bytes)
{
    struct blob *blob = mem_alloc(MEM_BLOB, sizeof *blob + bytes);

    if (blob != NULL) *blob = (struct blob){.refs = 1, .bytes = bytes, .destroy = destroy};
    return blob;
}

uint32_t blob_trimmable_bytes(uint64_t bytes, size_t spare)
{
    size_t page = (size_t)getpagesize();

    return spare < page || spare + page < bytes / 7 ? 0 : (uint32_t)spare;
}

void blob_trim(struct blob *blob)
{
    char *end = blob_data(blob) + blob->bytes;
    size_t page = (size_t)getpagesize(), spare = blob_capacity(blob) - blob->bytes;
    size_t gap = -(uintptr_t)end % page;

    if ((blob->trimmed_bytes = blob_trimmable_bytes(blob->bytes, spare)) == 0) return;
    /* If the allocator adds a page, the rest of the last page belongs to this blob too. */
    if (mem_charge_at(blob) > malloc_usable_size(blob)) spare += page - 1;
    madvise(end + gap, (spare - gap) / page * page, MADV_DONTNEED);
    mem_charge(MEM_BLOB, -(int64_t)blob->trimmed_bytes);
}

uint64_t blob_capacity(const struct blob *blob)
{
    return malloc_usable_size((void *)(uintptr_t)blob) - blob->trimmed_bytes - sizeof *blob;
}

struct blob *blob_resize(struct blob *blob, uint64_t bytes)
{
    ASSERT(blob->refs == 1 && blob->trimmed_bytes == 0);
    struct blob *to = mem_realloc(MEM_BLOB, blob, sizeof *blob + bytes);

    if (to != NULL) to->bytes = bytes;
    return to;
}

uint64_t blob_charge(const struct blob *blob) { return mem_charge_at(blob) - blob->trimmed_bytes; }
