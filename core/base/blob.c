/* This file allocates and resizes reference-counted blobs (see blob.h). */
#include "core/base/blob.h"

#include <malloc.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>

#include "core/base/error.h"
#include "core/base/mem.h"

static int64_t trimmed_bytes(const struct blob *blob)
{
    return (int64_t)blob->trimmed_pages * getpagesize();
}

static void destroy(struct blob *blob)
{
    if (blob->trimmed_pages != 0) mem_charge(MEM_BLOB, trimmed_bytes(blob));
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
    return spare < bytes / 7 ? 0 : (uint32_t)(spare - spare % (size_t)getpagesize());
}

void blob_trim(struct blob *blob)
{
    char *end = blob_data(blob) + blob->bytes;
    size_t page = (size_t)getpagesize(), spare = (size_t)((char *)blob + blob_charge(blob) - end);
    size_t gap = -(uintptr_t)end % page;

    blob->trimmed_pages = (uint16_t)(blob_trimmable_bytes(blob->bytes, spare) / page);
    if (blob->trimmed_pages == 0) return;
    madvise(end + gap, (spare - gap) / page * page, MADV_DONTNEED);
    mem_charge(MEM_BLOB, -trimmed_bytes(blob));
}

uint64_t blob_capacity(const struct blob *blob)
{
    size_t usable = malloc_usable_size((void *)(uintptr_t)blob);

    return MIN(usable, blob_charge(blob)) - sizeof *blob - blob->gap_bytes;
}

struct blob *blob_resize(struct blob *blob, uint64_t bytes)
{
    ASSERT(blob->refs == 1 && blob->trimmed_pages == 0 && blob->gap_bytes == 0);
    struct blob *to = mem_realloc(MEM_BLOB, blob, sizeof *blob + bytes);

    if (to != NULL) to->bytes = bytes;
    return to;
}

uint64_t blob_charge(const struct blob *blob)
{
    return mem_charge_at(blob) - (uint64_t)trimmed_bytes(blob);
}
