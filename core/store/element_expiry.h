/* This header declares the background removal of elements that expire inside an object, such as the
 * fields of a hash (loomcache/type.h).
 *
 * A partition has one timer for each key whose object has an expiring element or an end time
 * (object.h). The timers form a min-heap, so the cost of finding expired elements does not depend
 * on the number of keys. A timer holds a copy of its key's name, because entries move and objects
 * can be shared by several keys. Timers count against the memory limit.
 *
 * Timers are not part of the data. They are rebuilt when a snapshot is loaded, and may differ
 * between replicas. A timer may fire too early, and is then set again. If a timer cannot be
 * allocated, periodic maintenance scans the partition for the keys that lack one.
 *
 * store_tick() removes the elements. In a logged store, it does so only for a writer.
 *
 * Thread: the caller holds the partition's lock, unless a function takes it.
 * Cost: O(log n) to set or cancel one of n timers. */
#ifndef CORE_STORE_ELEMENT_EXPIRY_H
#define CORE_STORE_ELEMENT_EXPIRY_H

#include "core/store/store.h"

/* One step removes at most this many elements. */
#define ELEMENT_EXPIRY_STEP 128u
/* A key is examined again after this time if its elements were reported but not removed. */
#define ELEMENT_EXPIRY_RETRY_MS 1000u

/* element_expiry_step() removes the earliest expired elements from e, which is the unexpired entry
 * of the key. This counts as a write to the key, but not as an access. The function does nothing if
 * e has no expired elements. It returns 0 or LOOM_E_NOMEM. e may move. */
int element_expiry_step(const struct store_key *key, loom_entry *e);

/* ---- internal to core/store ------------------------------------------------------------------ */

/* element_timer_set() makes the timer of e fire at due_ms, or frees it if due_ms is 0. It returns
 * the number of bytes that the caller must charge, which is negative if a timer was freed. */
int64_t element_timer_set(struct partition *p, const loom_entry *e, uint64_t hash, uint64_t due_ms);
/* element_timers_charge() adds up the charges of the timers by physical database, in O(n).
 * element_expiry_clear() frees all timers, and the caller releases that charge. */
void element_timers_charge(const struct partition *p, int64_t bytes[STORE_DBS]);
void element_expiry_clear(struct partition *p);
/* element_expiry_compact() relocates the timer of e, if it has one (compact.h). */
void element_expiry_compact(struct partition *p, const loom_entry *e, uint64_t hash,
                            int64_t *budget);
/* element_expiry_tick() replaces lost timers. In an in-memory store, it also removes expired
 * elements for about budget_us, and returns true if more remain. */
bool element_expiry_tick(struct partition *p, uint32_t budget_us);

#endif
