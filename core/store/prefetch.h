/* These functions prefetch the memory that the lookups of several keys will touch.
 * They are defined in index.c.
 *
 * Thread: any. They need no lock. */
#ifndef CORE_STORE_PREFETCH_H
#define CORE_STORE_PREFETCH_H

#include "core/store/counter.h"

struct prefetch {
    const struct partition *partition;
    uint64_t hash;
    const struct access_bucket *counter;
    const void *at; /* The table, later the bucket, and then the entry or NULL. */
};

static inline const struct key_table *prefetch_table(const struct store_key *key)
{
    return __atomic_load_n(&key->partition->keys.of[key->key.db], __ATOMIC_ACQUIRE);
}

static inline void prefetch_init(struct prefetch *ret, const struct store_key *key,
                                 enum access_kind kind)
{
    ret->partition = key->partition;
    ret->at = prefetch_table(key);
    ret->hash = key->key.hash;
    ret->counter = &key->partition->counted[kind][counter_bucket(key->key.hash)];
}

/* prefetch_lookups() prefetches the locks, access counters, index buckets and entries of n keys. */
void prefetch_lookups(struct prefetch *all, size_t n);
/* prefetch_bucket() prefetches only the index bucket, for a key that is probably new. */
void prefetch_bucket(const struct store_key *key);

#endif
