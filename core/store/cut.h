/* cut.h - a consistent picture of the data while it goes on changing: for snapshots, without fork.
 *
 * cut_begin() turns a bit: every resident entry is now "not yet written".  cut_step() walks a
 * partition a little under its lock and packs such entries into records.  Whoever is about to
 * change or remove an entry that is not yet written packs it first (the pre-image); new entries are
 * born written.  So what comes out is exactly what was there at cut_begin().
 *
 * One cut at a time per store.  Costs: one bit per entry; memory for pre-images that nobody has
 * fetched yet, counted and bounded: cut_full() asks whoever accepts writes to hold back.
 * A clear of a whole partition (FLUSHALL) cancels the cut: there is nothing to keep any more.
 *
 * A record, as the snapshot file keeps it (integers little-endian, varints as in LEB128):
 *
 *   u8 kind (the entry's type, as LOOM_TYPE_*) | u8 flags (1: expires) | u8 db (logical)
 *   varint key_bytes | varint value_bytes | [u64 expires_ms] | key | value (as kept: LZ4 stays LZ4)
 *
 * What rooms above want to keep with the data lies between them, and means nothing here:
 *
 *   u8 0xee | varint bytes (at most 16 MiB) | bytes
 *
 * Thread: one begins and ends a cut; steps of different partitions may be different threads'.
 */
#ifndef CORE_STORE_CUT_H
#define CORE_STORE_CUT_H

#include "core/store/store.h"

/* What grows while records are gathered. */
struct cut_records {
    char *at;
    size_t bytes, room;
    uint64_t n;
};
void cut_records_free(struct cut_records *records);
/* cut_records_other - append a record that is not of an entry: head, then body.  LOOM_E_NOMEM. */
int cut_records_other(struct cut_records *records, struct slice head, struct slice body);

/* cut_begin - LOOM_E_BUSY when one is under way.  The caller keeps every write out until it returns
 * (it locks each partition in turn; moments). */
int cut_begin(struct store *store);
/* cut_step - append to records: pre-images first, then residents, until about max_bytes have been
 * gathered or the lock was held for budget_us.  Takes the lock.
 * 1: there is more; 0: this partition is done; LOOM_E_CANCELLED: the cut was; LOOM_E_NOMEM: of
 * records, or of a pre-image: the cut is lost. */
int cut_step(struct store *store, uint32_t partition, struct cut_records *records, size_t max_bytes,
             uint32_t budget_us, uint64_t now_ms);
/* cut_end - finished or given up: forget pre-images, stop packing.  Entries need no visit now. */
void cut_end(struct store *store);
/* cut_tidy - [whoever begins cuts] after a cut that was given up half way, its traces have to be
 * wiped off before the next one: a bounded step, each hold of a lock at most budget_us.  true:
 * nothing is left.  What is left, cut_begin() does itself, in O(entries). */
bool cut_tidy(struct store *store, uint32_t budget_us, uint64_t now_ms);
/* cut_full - pre-images wait beyond the bound (relaxed, cheap). */
bool cut_full(const struct store *store);
void cut_set_bound(struct store *store, uint64_t bytes);
struct cut_stats {
    uint64_t preimages, preimage_bytes, preimage_bytes_max; /* waiting now; at worst since begin */
    uint64_t lock_max_ns;     /* longest hold of cut_step() and cut_begin() since cut_begin() */
    uint64_t lock_max_cpu_ns; /* of it the thread ran; the rest it waited for a processor */
};
void cut_stats(const struct store *store, struct cut_stats *ret);

/* cut_load - put records of a snapshot into an empty store, in bulk: no command, no victim; the
 * limit is left to whoever settles afterwards.  Takes locks.  Different threads may load records of
 * different partitions.  LOOM_E_CORRUPT (which record, what is wrong), LOOM_E_NOMEM.
 * other: is given the bytes of those that are not of entries, in their order; NULL: there may be
 * none.  What it returns, if not 0, ends it. */
int cut_load(struct store *store, struct slice records, uint64_t n,
             int (*other)(void *arg, struct slice bytes, struct error *error), void *arg,
             struct error *error);

#endif
