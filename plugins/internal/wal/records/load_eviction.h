/* Recovery evicts keys while it loads if they exceed their limit and the process runs out of
 * memory. The WAL does not have these evictions, so its later records may refer to a missing key.
 * Such a key stays missing until a record stores a whole value. Every key is therefore either
 * absent or exactly as the WAL describes it. recovery/recover.c deals with the consequences.
 *
 * Thread: the threads of one recovery, which share one struct. A member's workers go on using it
 * while their groups keep the remaining keys (state/node.h). */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_LOAD_EVICTION_H
#define PLUGINS_INTERNAL_WAL_RECORDS_LOAD_EVICTION_H

#include "core/store/pool.h"
#include "plugins/internal/wal/records/missing_keys.h"

/* The members after the first two are relaxed atomics. */
struct load_eviction {
    struct store *store;
    struct missing_keys missing; /* Its directory is NULL on a standalone node, which needs none. */
    bool has_begun;              /* True from just before the first eviction. */
    uint32_t kinds;              /* The databases of the missing keys, and whether they expire. */
    bool is_unusable;            /* True if only another member's keys can replace this node's. */
    /* True if some object has an expiry time only because all of its elements have one. */
    bool has_ending_objects;
    uint64_t n_keys, bytes; /* The evicted amounts. */
};

/* This is the recovery that the thread takes part in, or NULL if the thread must not evict. */
extern thread_local struct load_eviction *load_eviction_current;

/* load_has_evicted() returns true if a missing key may have been evicted by the load. */
static inline bool load_has_evicted(void)
{
    return load_eviction_current != NULL && LOAD_RELAXED(load_eviction_current->has_begun);
}

/* load_must_evict() returns true if load_evict() is due before `bytes` more are loaded. The caller
 * of load_evict() holds no lock of a partition. */
bool load_must_evict(uint64_t bytes);
void load_evict(uint64_t now_ms);
/* load_exceeds_limit() returns true if a pool is well above its limit, and load_could_evict() if
 * such a pool has a policy that evicts. load_is_tight() returns true if `bytes` more would leave
 * little memory for the next records. */
bool load_exceeds_limit(const struct store *store);
bool load_could_evict(const struct store *store);
bool load_is_tight(uint64_t bytes);

/* load_lose_key() is called for a key of a logical database that stays missing although a record
 * gives it a value. load_swap_dbs() is called before two databases are swapped. Both fail with
 * LOOM_E_NOMEM if a standalone node would then lack a key that its policy may not evict. */
int load_lose_key(uint8_t db, struct loom_slice name, bool expires);
int load_swap_dbs(uint8_t a, uint8_t b);
/* load_is_usable() returns true if the list has all missing keys, and they may all be evicted. */
bool load_is_usable(const struct load_eviction *eviction);
/* load_note_object() is called with the expiry time of each object's elements and of its key. */
void load_note_object(uint64_t ends_ms, uint64_t key_expires_ms);

#endif
