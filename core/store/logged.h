/* A logged store is a store in which every change must reach a log. Its partitions can be locked in
 * three ways:
 *
 * - A writer records its effects (effects.h), and otherwise works as in an in-memory store: it
 *   removes expired keys and evicts. Each log has one writer at a time.
 * - A reader changes nothing. An expired key is not found, but it stays until a writer removes it.
 * - partition_apply() is for repeating or undoing recorded changes. It never evicts or refuses.
 *
 * A writer's changes are in the store before they are committed. They are grouped in batches with
 * rising numbers, and a batch is resolved once it is committed or rolled back. A key that an
 * unresolved batch has changed has a hazard, and a read of that key must wait. */
#ifndef CORE_STORE_LOGGED_H
#define CORE_STORE_LOGGED_H

#include "core/store/effects.h"
#include "core/store/store.h"

/* This struct is the state that the partitions of one log share. All members are atomic. A zeroed
 * struct works without a hazard table, and then every key has a hazard after any change. */
struct store_log {
    /* The time of the latest command, in Unix milliseconds. It never decreases, so no write can
     * revive a key that an earlier read has found expired. */
    uint64_t clock_ms;
    bool
        is_writable; /* True if this node executes the writes. Only then do reads move the clock. */
    uint64_t n_role_changes; /* It grows before is_writable changes. */
    uint64_t marked;         /* The newest batch that has changed anything. */
    uint64_t wide;           /* The newest batch that may have changed any key. */
    uint64_t resolved;       /* This batch and all earlier batches are resolved. */
    uint64_t n_rollbacks;    /* It grows before any change is taken back. */
    uint64_t *hazards;       /* A hash table of batch number * 65536 + tag of the key's hash. */
    uint32_t n_hazards;
};

/* store_set_logged() makes the store a logged store permanently. Call it during initialization,
 * while the store is empty. */
void store_set_logged(struct store *store);
bool store_logged(const struct store *store);

/* store_log_attach() assigns partitions [first, first + n) to a log during initialization, and
 * allocates the log's hazard table. It returns 0 or LOOM_E_NOMEM. store_log_detach() reverses
 * it. */
int store_log_attach(struct store_log *log, struct store *store, uint32_t first, uint32_t n);
void store_log_detach(struct store_log *log, struct store *store);

/* store_log_advance() moves the clock forward to now_ms, and returns the clock. A command must call
 * it after it has locked its partitions. Any thread may call it. */
uint64_t store_log_advance(struct store_log *log, uint64_t now_ms);

/* store_log_is_quiet() returns true if all changes are resolved. */
static inline bool store_log_is_quiet(const struct store_log *log)
{
    return __atomic_load_n(&log->marked, __ATOMIC_ACQUIRE) <=
           __atomic_load_n(&log->resolved, __ATOMIC_ACQUIRE);
}

/* hazard_of() returns the newest unresolved batch that may have changed the key, or 0 if there is
 * none. The caller holds the partition's lock, or is the writer. False positives are rare. */
uint64_t hazard_of(const struct store_key *key);

/* hazard_mark() notes that the batch has changed the key with this hash. hazard_mark_all() notes a
 * change to any key, and hazard_mark_other() a change to something other than a key. They do
 * nothing if the batch has no log. */
void hazard_mark(const struct effects *fx, uint64_t hash);
void hazard_mark_all(const struct effects *fx);
void hazard_mark_other(const struct effects *fx);

/* partition_apply() locks a partition for applying or undoing records. partition_unlock() releases
 * the lock. */
void partition_apply(struct partition *p, uint64_t now_ms);

/* partition_expires_within() returns true if the key, or one of its elements, expires after
 * after_ms and no later than until_ms. It may also return true for an element that expired
 * earlier. */
bool partition_expires_within(const struct store_key *key, uint64_t after_ms, uint64_t until_ms);

#endif
