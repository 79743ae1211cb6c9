/* The entry cache gives access to the Raft log of one group. It holds the payloads of the newest
 * entries in memory, and the WAL positions of older entries.
 *
 *   index:   first ............ kept_from ............ last
 *            |  WAL position   |  payload in memory   |
 *
 * The engine may need any entry from raft_first_index() on, so each of these entries has a slot of
 * 40 bytes. Payloads stay in memory up to a size limit. Older payloads are read back from the WAL.
 *
 * Thread: The caller holds the group's lock. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_ENTRY_CACHE_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_ENTRY_CACHE_H

#include "plugins/internal/wal/files/wal.h"

struct cached_entry {
    uint64_t term;
    uint64_t position; /* WAL position of the entry's frame. */
    char *payload;     /* NULL if the payload is empty or only on disk. */
    uint32_t bytes;
    /* Distance in bytes from the start of the frame's atomic batch to the frame. */
    uint32_t batch_offset;
    uint8_t type;
};

struct entry_cache {
    struct cached_entry *ring; /* Ring buffer. Its capacity is a power of two. */
    uint64_t capacity;
    uint64_t first, last; /* Range of cached indexes. The cache is empty if last == first - 1. */
    uint64_t kept_from;   /* No payload before this index is in memory. */
    uint64_t bytes, bytes_max;
    uint64_t
        affordable_bytes; /* A second limit, which the owner derives from the available memory. */
    uint64_t appended_bytes;   /* Total size of all payloads that were ever appended. */
    struct wal_cursor reading; /* Buffer with the frame that was last read back from the WAL. */
};

void entry_cache_init(struct entry_cache *cache, uint64_t bytes_max);
void entry_cache_free(struct entry_cache *cache);
/* entry_cache_reset() empties the cache. The next entry gets index last + 1. */
void entry_cache_reset(struct entry_cache *cache, uint64_t last);
/* entry_cache_append() adds the entry with index last + 1 and copies its payload. If payload.data
 * is NULL or the cache is overfull, the payload is only on disk. position is the WAL position of
 * the entry's frame. batch_position is the start of the atomic batch that contains the frame, and
 * recovery can begin only there. The function returns LOOM_E_NOMEM if memory is exhausted. */
int entry_cache_append(struct entry_cache *cache, uint64_t term, uint8_t type,
                       struct loom_slice payload, uint64_t position, uint64_t batch_position);
/* entry_cache_truncate() removes the entries from index `from` on. */
void entry_cache_truncate(struct entry_cache *cache, uint64_t from);
/* entry_cache_release() removes the entries before index `before`. */
void entry_cache_release(struct entry_cache *cache, uint64_t before);
/* entry_cache_trim() frees the oldest payloads while the cache exceeds a limit. It never frees
 * the payloads from index `keep` on. */
void entry_cache_trim(struct entry_cache *cache, uint64_t keep);
/* entry_cache_is_overfull() returns true if even payloads that are still needed must not be
 * kept. */
static inline bool entry_cache_is_overfull(const struct entry_cache *cache)
{
    return cache->bytes / 2 > cache->affordable_bytes;
}
static inline bool entry_cache_has(const struct entry_cache *cache, uint64_t index)
{
    return index >= cache->first && index <= cache->last;
}
static inline struct cached_entry *entry_cache_at(const struct entry_cache *cache, uint64_t index)
{
    return &cache->ring[index & (cache->capacity - 1)];
}
/* entry_cache_payload() returns an entry's payload from memory or from the WAL. The payload is
 * valid until the next call on this cache. On failure the function returns a LOOM_E_* code and sets
 * error. */
int entry_cache_payload(struct entry_cache *cache, struct wal *log, uint16_t group, uint64_t index,
                        struct loom_slice *ret, struct error *error);
/* entry_cache_try_payload() also fails with LOOM_E_BUSY if a write keeps the WAL busy this long. */
int entry_cache_try_payload(struct entry_cache *cache, struct wal *log, uint16_t group,
                            uint64_t index, uint32_t wait_max_ms, struct loom_slice *ret,
                            struct error *error);

#endif
