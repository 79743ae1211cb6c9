/* This file implements the copy-on-write byte array of pages.h. */
#include "pages.h"

#include <string.h>

static uint32_t paged_count(const struct paged *a)
{
    return (a->bytes + PAGES_DATA_BYTES - 1) / PAGES_DATA_BYTES;
}

static size_t paged_table_bytes(const struct paged *a)
{
    return sizeof(struct paged_table) + paged_count(a) * sizeof(struct paged_block *);
}

static uint32_t paged_data_bytes(const struct paged *a, uint32_t page)
{
    return page < paged_count(a) ? paged_run(page * PAGES_DATA_BYTES, a->bytes) : 0;
}

static size_t paged_block_bytes(const struct paged *a, uint32_t page)
{
    return sizeof(struct paged_block) + paged_data_bytes(a, page);
}

uint64_t paged_memory(uint32_t bytes)
{
    return bytes + 2 * paged_table_bytes(&(struct paged){.bytes = bytes});
}

static bool refs_is_one(const uint64_t *refs)
{
    return __atomic_load_n(refs, __ATOMIC_ACQUIRE) == 1;
}

/* refs_drop() returns true if it has dropped the last reference. */
static bool refs_drop(uint64_t *refs) { return __atomic_sub_fetch(refs, 1, __ATOMIC_ACQ_REL) == 0; }

static void paged_drop_block(const struct paged *a, struct loom_heap *heap, uint32_t page)
{
    struct paged_block *block = a->table->pages[page];

    if (refs_drop(&block->refs)) heap->free(heap, block, paged_block_bytes(a, page));
    else heap->unaccount(heap, paged_block_bytes(a, page));
}

/* paged_copy_block() returns a copy of a page, truncated or padded with zeros to `bytes` bytes. */
static struct paged_block *paged_copy_block(const struct paged *a, struct loom_heap *heap,
                                            uint32_t page, uint32_t bytes)
{
    struct paged_block *copy = heap->alloc(heap, sizeof *copy + bytes);
    uint32_t kept = paged_data_bytes(a, page) < bytes ? paged_data_bytes(a, page) : bytes;

    if (copy == NULL) return NULL;
    copy->refs = 1;
    if (kept > 0) memcpy(copy->data, a->table->pages[page]->data, kept);
    memset(copy->data + kept, 0, bytes - kept);
    return copy;
}

/* paged_drop_table() drops a table whose first n_kept pages are now in the object's new table. The
 * object stays charged for those pages. */
static void paged_drop_table(const struct paged *a, struct loom_heap *heap, uint32_t n_kept)
{
    if (refs_drop(&a->table->refs)) {
        for (uint32_t i = 0; i < n_kept; i++) refs_drop(&a->table->pages[i]->refs);
        for (uint32_t i = n_kept; i < paged_count(a); i++) paged_drop_block(a, heap, i);
        heap->free(heap, a->table, paged_table_bytes(a));
    } else {
        for (uint32_t i = n_kept; i < paged_count(a); i++)
            heap->unaccount(heap, paged_block_bytes(a, i));
        heap->unaccount(heap, paged_table_bytes(a));
    }
}

int paged_resize(struct paged *a, struct loom_heap *heap, uint32_t bytes)
{
    struct paged next = {.bytes = bytes};
    uint32_t n = paged_count(&next), n_kept = 0;

    if ((next.table = heap->alloc(heap, paged_table_bytes(&next))) == NULL) return LOOM_E_NOMEM;
    next.table->refs = 1;
    while (n_kept < n && paged_data_bytes(a, n_kept) == paged_data_bytes(&next, n_kept)) n_kept++;
    for (uint32_t i = n_kept; i < n; i++) {
        next.table->pages[i] = paged_copy_block(a, heap, i, paged_data_bytes(&next, i));
        if (next.table->pages[i] != NULL) continue;
        while (i > n_kept) paged_drop_block(&next, heap, --i);
        heap->free(heap, next.table, paged_table_bytes(&next));
        return LOOM_E_NOMEM;
    }
    for (uint32_t i = 0; i < n_kept; i++) {
        next.table->pages[i] = a->table->pages[i];
        __atomic_fetch_add(&next.table->pages[i]->refs, 1, __ATOMIC_RELAXED);
    }
    if (a->table != NULL) paged_drop_table(a, heap, n_kept);
    *a = next;
    return 0;
}

int paged_own(struct paged *a, struct loom_heap *heap, uint32_t offset)
{
    uint32_t page = offset / PAGES_DATA_BYTES;

    /* Resizing always creates a private table. */
    if (!refs_is_one(&a->table->refs) && paged_resize(a, heap, a->bytes) != 0) return LOOM_E_NOMEM;
    if (refs_is_one(&a->table->pages[page]->refs)) return 0;
    struct paged_block *copy = paged_copy_block(a, heap, page, paged_data_bytes(a, page));

    if (copy == NULL) return LOOM_E_NOMEM;
    paged_drop_block(a, heap, page);
    a->table->pages[page] = copy;
    return 0;
}

void paged_share(const struct paged *a, struct paged *copy)
{
    *copy = *a;
    if (a->table != NULL) __atomic_fetch_add(&a->table->refs, 1, __ATOMIC_RELAXED);
}

bool paged_release(struct paged *a, struct loom_heap *heap, uint32_t budget)
{
    if (a->table == NULL || (a->n_released == 0 && !refs_drop(&a->table->refs))) return true;
    while (a->n_released < paged_count(a)) {
        paged_drop_block(a, heap, a->n_released++);
        if (budget-- == 0) return false;
    }
    heap->free(heap, a->table, paged_table_bytes(a));
    return true;
}

void paged_compact(struct paged *a, struct loom_heap *heap, uint64_t *cursor, int64_t *budget)
{
    uint64_t i = *cursor;

    *cursor = 0;
    if (a->table == NULL || !refs_is_one(&a->table->refs)) return;
    if (i == 0) a->table = heap->relocate(heap, a->table, paged_table_bytes(a), budget);
    for (; i < paged_count(a) && *cursor == 0; i++) {
        struct paged_block **block = &a->table->pages[i];

        if (refs_is_one(&(*block)->refs))
            *block = heap->relocate(heap, *block, paged_block_bytes(a, (uint32_t)i), budget);
        if (*budget <= 0) *cursor = i + 1;
    }
}
