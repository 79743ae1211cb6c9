/* digest.h - numbers by which two stores are compared without sending either's data.
 *
 * Both depend on keys, values and expiry times alone: not on the number of partitions, the hash
 * seed, the policy or compression.  An entry that has expired counts as absent, removed or not.
 *
 * The checksum is of changes: each adds a hash of its key, its expiry, and the length and the first
 * DIGEST_PREFIX_BYTES of its value.  An edit in place (APPEND, SETBIT) adds the value it found, the
 * change of an object its generation and fingerprint (object.h).
 *
 * The digest is of everything that a partition held at digest_begin(): the sum of a hash of each
 * whole entry, by range of slots.  It is made a step at a time while the data go on changing, as a
 * checkpoint is (checkpoint.h): an entry carries a mark, and one that is about to change is added
 * first.
 *
 * Nodes compare these numbers: to compute them in another way is a new CHECK_REPORT_VERSION.
 * Every function takes the partition's lock by itself, unless it says otherwise.
 */
#ifndef CORE_STORE_DIGEST_H
#define CORE_STORE_DIGEST_H

#include "core/store/store.h"

#define DIGEST_PREFIX_BYTES 128u
#define DIGEST_RANGES STORE_PARTITIONS_MAX /* so that each lies in one partition */
#define DIGEST_RANGE_SLOTS (HASH_SLOTS / DIGEST_RANGES)

/* digest_track_changes - from now on every change of these partitions is added to one checksum,
 * which lives as long as the store.  The caller lets one thread at a time change them.  [init] */
uint64_t *digest_track_changes(struct store *store, uint32_t first, uint32_t n);

/* digest_add_catalog - that of this partition, which is locked, may have changed.  The digest has
 * it in the partition's first range. */
void digest_add_catalog(struct partition *p);

struct digest_range {
    uint64_t sum;      /* of the entries' hashes */
    uint64_t weighted; /* of each times a hash of its key: see digest_search() */
};

/* digest_begin - O(1).  The one before must have been stepped to its end. */
void digest_begin(struct partition *p, uint64_t stamp_ms);
/* digest_step - go on until *budget is used up, or it waits for the tier; true: done.  Work is
 * counted in bytes hashed, and about a thousand for each entry; digest_work - an estimate of all of
 * it, without the lock. */
bool digest_step(struct partition *p, int64_t *budget);
uint64_t digest_work(const struct partition *p);
/* digest_step_held - the same for those large values alone that wait to be hashed: they are held,
 * and take memory even when they have been deleted, so they are to go first. */
bool digest_step_held(struct partition *p, int64_t *budget);
/* digest_end - the partition's ranges, into their places in ret.  false: there is no digest, since
 * the partition was cleared meanwhile, or memory was short. */
bool digest_end(struct partition *p, struct digest_range ret[DIGEST_RANGES]);

/* Where two digests of a range differ in one entry, the difference of their weighted sums is that
 * of their sums times the hash of its key.  So the key can be found, in a store that has it. */
struct digest_search {
    struct digest_range difference;
    uint64_t cursor; /* 0 at first */
    bool found;
    uint8_t key_bytes;
    char key[64]; /* its beginning */
};
/* digest_search - a bounded step; true: found, or the partition has no such key. */
bool digest_search(struct partition *p, struct digest_search *search);

#endif
