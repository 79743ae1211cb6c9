/* cache.h - the entries of one group's log as its members need them: the newest ones in memory, the
 * older ones where they lie on disk.
 *
 *   index:   first ............ kept_from ............ last
 *            |  place on disk  |  payload in memory   |
 *
 * The engine may ask for any entry from adapter_first_index() on, so each of them has a place here:
 * 40 bytes.  Payloads are kept up to a bound; what is older is read from the log again.
 *
 * Thread: [owner], the group's lock.
 */
#ifndef PLUGINS_WAL_REPLICA_GROUP_CACHE_H
#define PLUGINS_WAL_REPLICA_GROUP_CACHE_H

#include "plugins/wal/journal/log.h"

struct cached {
    uint64_t term;
    uint64_t position; /* of its frame in the log */
    char *payload;     /* NULL: none, or on disk only */
    uint32_t bytes;
    uint32_t back; /* its bundle begins so many bytes before it */
    uint8_t type;
};

struct cache {
    struct cached *ring; /* power of two */
    uint64_t room;
    uint64_t first, last; /* empty: last == first - 1 */
    uint64_t kept_from;   /* payloads from here on are in memory */
    uint64_t bytes, bytes_max;
    struct log_reading reading; /* what was read back last */
};

void cache_init(struct cache *cache, uint64_t bytes_max);
void cache_free(struct cache *cache);
/* cache_reset - nothing is known; the next entry has index last + 1. */
void cache_reset(struct cache *cache, uint64_t last);
/* cache_append - the entry of index last + 1; the payload is copied (at == NULL:
 * it lies on disk only).  Its frame lies at position, and
 * the bundle of that at bundle: only there may a recovery begin.  LOOM_E_NOMEM. */
int cache_append(struct cache *cache, uint64_t term, uint8_t type, struct slice payload,
                 uint64_t position, uint64_t bundle);
/* cache_truncate - from this index on: voided. */
void cache_truncate(struct cache *cache, uint64_t from);
/* cache_release - before this index: not needed any more. */
void cache_release(struct cache *cache, uint64_t before);
/* cache_trim - forget payloads of the oldest entries while there are too many, but none from index
 * keep on. */
void cache_trim(struct cache *cache, uint64_t keep);
static inline bool cache_has(const struct cache *cache, uint64_t index)
{
    return index >= cache->first && index <= cache->last;
}
static inline struct cached *cache_at(const struct cache *cache, uint64_t index)
{
    return &cache->ring[index & (cache->room - 1)];
}
/* cache_payload - from memory or from the log; good until the next call of this cache.  LOOM_E_*
 * with a sentence. */
int cache_payload(struct cache *cache, struct log *log, uint16_t group, uint64_t index,
                  struct slice *ret, struct error *error);

#endif
