/* Recovery evicts keys while it loads if they exceed their limit and the process runs out of
 * memory. The WAL does not have these evictions, so its later records may refer to a missing key.
 * Such a key stays missing until a record stores a whole value. Every key is therefore either
 * absent or exactly as the WAL describes it. recovery/recover.c deals with the consequences.
 *
 * Thread: the threads of one recovery, which share one struct. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_LOAD_EVICTION_H
#define PLUGINS_INTERNAL_WAL_RECORDS_LOAD_EVICTION_H

#include "core/store/pool.h"

/* The members after the first two are relaxed atomics. */
struct load_eviction {
    struct store *store;
    bool is_only_copy; /* False if the keys will be replaced by those of another member. */
    bool has_begun;    /* True from just before the first eviction. */
    /* True if some object has an expiry time only because all of its elements have one. */
    bool has_ending_objects;
    uint64_t n_keys, bytes; /* The evicted amounts. */
};

/* This is the recovery that the thread takes part in, or NULL if the thread must not evict. */
extern _Thread_local struct load_eviction *load_eviction_current;

/* load_has_evicted() returns true if a missing key may have been evicted by the load. */
static inline bool load_has_evicted(void)
{
    return load_eviction_current != NULL && LOAD_RELAXED(load_eviction_current->has_begun);
}

/* load_must_evict() returns true if load_evict() is due before `bytes` more are loaded. The caller
 * of load_evict() holds no lock of a partition. */
bool load_must_evict(uint64_t bytes);
void load_evict(uint64_t now_ms);
/* load_exceeds_limit() returns true if a pool is well above its limit. */
bool load_exceeds_limit(const struct store *store);

/* load_may_lose() returns true if a key of this logical database may stay missing, because its
 * policy may evict a key with or without an expiry time. */
bool load_may_lose(uint8_t db, bool expires);
/* load_note_object() is called with the expiry time of each object's elements and of its key. */
void load_note_object(uint64_t ends_ms, uint64_t key_expires_ms);

#endif
