/* This file implements the cache of a group's Raft log entries. */
#include "plugins/internal/cluster/group/entry_cache.h"

#include <string.h>

#include "core/base/mem.h"

#define CAPACITY_MIN 64u

void entry_cache_init(struct entry_cache *cache, uint64_t bytes_max)
{
    *cache = (struct entry_cache){.first = 1,
                                  .last = 0,
                                  .kept_from = 1,
                                  .bytes_max = bytes_max,
                                  .affordable_bytes = UINT64_MAX};
}

static void forget_payload(struct entry_cache *cache, struct cached_entry *at)
{
    if (at->payload == NULL) return;
    cache->bytes -= at->bytes;
    mem_free(MEM_LOG, at->payload);
    at->payload = NULL;
}

static void forget_range(struct entry_cache *cache, uint64_t from, uint64_t to)
{
    for (uint64_t i = from; i <= to && cache->capacity > 0; i++)
        forget_payload(cache, entry_cache_at(cache, i));
}

void entry_cache_free(struct entry_cache *cache)
{
    forget_range(cache, cache->first, cache->last);
    mem_free(MEM_LOG, cache->ring);
    wal_cursor_free(&cache->reading);
    entry_cache_init(cache, cache->bytes_max);
}

void entry_cache_reset(struct entry_cache *cache, uint64_t last)
{
    forget_range(cache, cache->first, cache->last);
    cache->first = cache->kept_from = last + 1;
    cache->last = last;
}

/* cache_grow() doubles the ring if it is full. An entry's slot is its index modulo the capacity. */
static int cache_grow(struct entry_cache *cache)
{
    uint64_t n = cache->last + 1 - cache->first,
             capacity = cache->capacity ? cache->capacity * 2 : CAPACITY_MIN;
    struct cached_entry *ring;

    if (n < cache->capacity) return 0;
    ring = mem_alloc(MEM_LOG, capacity * sizeof *ring);
    if (ring == NULL) return LOOM_E_NOMEM;
    for (uint64_t i = cache->first; i <= cache->last; i++)
        ring[i & (capacity - 1)] = *entry_cache_at(cache, i);
    mem_free(MEM_LOG, cache->ring);
    cache->ring = ring;
    cache->capacity = capacity;
    return 0;
}

int entry_cache_append(struct entry_cache *cache, uint64_t term, uint8_t type,
                       struct loom_slice payload, uint64_t position, uint64_t batch_position)
{
    char *copy = NULL;

    if (cache_grow(cache) != 0) return LOOM_E_NOMEM;
    if (payload.len > 0 && payload.data != NULL && !entry_cache_is_overfull(cache)) {
        copy = mem_alloc(MEM_LOG, payload.len);
        if (copy == NULL) return LOOM_E_NOMEM;
        memcpy(copy, payload.data, payload.len);
    }
    cache->last++;
    cache->appended_bytes += payload.len;
    *entry_cache_at(cache, cache->last) =
        (struct cached_entry){.term = term,
                              .position = position,
                              .payload = copy,
                              .bytes = (uint32_t)payload.len,
                              .batch_offset = (uint32_t)(position - batch_position),
                              .type = type};
    if (copy != NULL) cache->bytes += payload.len;
    return 0;
}

void entry_cache_truncate(struct entry_cache *cache, uint64_t from)
{
    if (from > cache->last) return;
    ASSERT(from >= cache->first);
    forget_range(cache, from, cache->last);
    cache->last = from - 1;
    if (cache->kept_from > from) cache->kept_from = from;
}

void entry_cache_release(struct entry_cache *cache, uint64_t before)
{
    if (before <= cache->first) return;
    if (before > cache->last + 1) before = cache->last + 1;
    forget_range(cache, cache->first, before - 1);
    cache->first = before;
    if (cache->kept_from < before) cache->kept_from = before;
}

void entry_cache_trim(struct entry_cache *cache, uint64_t keep)
{
    if (cache->reading.capacity + cache->reading.unpacked_capacity > cache->affordable_bytes)
        wal_cursor_free(&cache->reading);
    while ((cache->bytes > cache->bytes_max || cache->bytes > cache->affordable_bytes) &&
           cache->kept_from < keep && cache->kept_from <= cache->last)
        forget_payload(cache, entry_cache_at(cache, cache->kept_from++));
}

int entry_cache_payload(struct entry_cache *cache, struct wal *log, uint16_t group, uint64_t index,
                        struct loom_slice *ret, struct error *error)
{
    const struct cached_entry *at = entry_cache_at(cache, index);
    const struct wal_frame *frame = &cache->reading.frame;
    int rc;

    ASSERT(entry_cache_has(cache, index));
    if (at->payload != NULL || at->bytes == 0) {
        *ret = slice_of(at->payload, at->bytes);
        return 0;
    }
    rc = wal_read(log, at->position, &cache->reading, error);
    if (rc != 0)
        return error_wrap(error, "cannot read entry from the WAL: group %u, entry %llu", group,
                          (unsigned long long)index);
    bool is_other_frame = frame->kind != WAL_ENTRY || frame->group != group ||
                          frame->index != index || frame->term != at->term ||
                          frame->payload.len != at->bytes;

    if (is_other_frame)
        return error_set(
            error, LOOM_E_CORRUPT,
            "WAL is corrupt: group %u, entry %llu: a different frame is stored at its position",
            group, (unsigned long long)index);
    *ret = frame->payload;
    return 0;
}

int entry_cache_try_payload(struct entry_cache *cache, struct wal *log, uint16_t group,
                            uint64_t index, uint32_t wait_max_ms, struct loom_slice *ret,
                            struct error *error)
{
    cache->reading.wait_max_ms = wait_max_ms;
    int rc = entry_cache_payload(cache, log, group, index, ret, error);

    cache->reading.wait_max_ms = 0;
    return rc;
}
