/* checkpoint.h - a consistent copy of the data while it goes on changing: for snapshots, without
 * fork.
 *
 * checkpoint_begin() turns a bit: every resident entry is now "not yet written".  checkpoint_step()
 * walks a partition a little under its lock and packs such entries into records.  A command that is
 * about to change or remove an entry that is not yet written packs it first (the pre-image); new
 * entries are born written.  So what comes out is exactly what was there at checkpoint_begin().
 *
 * One checkpoint at a time per store.  Costs: one bit per entry; memory for pre-images that are not
 * fetched yet, counted and bounded: checkpoint_full() asks the I/O threads to hold back.  A clear
 * of a whole partition (FLUSHALL) cancels the checkpoint: there is nothing to keep any more.
 *
 * A record, as the snapshot file keeps it (integers little-endian, varints as in LEB128):
 *
 *   u8 kind | u8 flags (1: expires) | u8 db (logical) | varint key_bytes | varint value_bytes
 *   [u64 expires_ms] | [u8 name_bytes | name | u8 version] | [3 x u64] | key | value
 *
 * Kinds: 0 a string; 1 a string as LZ4; with their type's name and version: 2 packed bytes; 3 the
 * first piece of an object, with its generation, ends_ms and key_expires_ms (object.h); 4 a further
 * piece of the object under that key.
 *
 * What rooms above want to keep with the data lies between them, and means nothing here:
 *
 *   u8 0xee | varint bytes (at most 16 MiB) | bytes
 *
 * Thread: one begins and ends a checkpoint; steps of different partitions may be different
 * threads'.
 */
#ifndef CORE_STORE_CHECKPOINT_H
#define CORE_STORE_CHECKPOINT_H

#include "core/store/store.h"

/* What grows while records are gathered. */
struct checkpoint_records {
    char *at;
    size_t bytes, room;
    uint64_t n;
};
void checkpoint_records_free(struct checkpoint_records *records);
/* checkpoint_records_other - append a record that is not of an entry: head, then body.
 * LOOM_E_NOMEM. */
int checkpoint_records_other(struct checkpoint_records *records, struct slice head,
                             struct slice body);

/* checkpoint_begin - LOOM_E_BUSY when one is under way.  The caller keeps every write out until it
 * returns (it locks each partition in turn; moments). */
int checkpoint_begin(struct store *store);
/* checkpoint_step - append to records: pre-images first, then residents, until about max_bytes have
 * been gathered or the lock was held for budget_us.  Takes the lock.
 * 1: there is more; 0: this partition is done; LOOM_E_CANCELLED: the checkpoint was; LOOM_E_NOMEM:
 * of records, or of a pre-image: the checkpoint is lost, as after an error of value_read(). */
int checkpoint_step(struct store *store, uint32_t partition, struct checkpoint_records *records,
                    size_t max_bytes, uint32_t budget_us, uint64_t now_ms);
/* checkpoint_end - finished or given up: forget pre-images, stop packing.  Entries need no visit
 * now. */
void checkpoint_end(struct store *store);
/* checkpoint_tidy - [the thread that begins checkpoints] after a checkpoint that was given up half
 * way, its traces have to be wiped off before the next one: a bounded step, each hold of a lock at
 * most budget_us.  true: nothing is left.  What is left, checkpoint_begin() does itself, in
 * O(entries). */
bool checkpoint_tidy(struct store *store, uint32_t budget_us, uint64_t now_ms);
/* checkpoint_full - pre-images wait beyond the bound (relaxed, cheap). */
bool checkpoint_full(const struct store *store);
void checkpoint_set_bound(struct store *store, uint64_t bytes);
struct checkpoint_stats {
    uint64_t preimages, preimage_bytes, preimage_bytes_max; /* waiting now; at worst since begin */
    uint64_t lock_max_ns;     /* longest hold of a partition's lock in this checkpoint */
    uint64_t lock_max_cpu_ns; /* of it the thread ran; the rest it waited for a processor */
};
void checkpoint_stats(const struct store *store, struct checkpoint_stats *ret);

#endif
