/* The digest lets replicas compare their stores without transferring the data.
 *
 * It depends only on keys, values and expiry times. It does not depend on the number of
 * partitions, the hash seed, the eviction policy or compression. An expired entry counts as absent,
 * even if it has not been removed yet.
 *
 * The digest covers everything that a partition held at digest_begin(). For each range of hash
 * slots, it is the sum of the hashes of the complete entries. Like a checkpoint (checkpoint.h), it
 * is computed in steps while writes continue: each entry has a mark, and an unmarked entry is added
 * before it changes.
 *
 * Nodes compare these numbers, so any change to their computation needs a new CHECK_REPORT_VERSION.
 * Every function takes the partition's lock itself, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_CHECK_DIGEST_H
#define PLUGINS_INTERNAL_CLUSTER_CHECK_DIGEST_H

#include "core/store/store.h"

/* With this many ranges, each range lies within one partition. */
#define DIGEST_RANGES STORE_PARTITIONS_MAX
#define DIGEST_RANGE_SLOTS (HASH_SLOTS / DIGEST_RANGES)

struct digest_range {
    uint64_t sum; /* Sum of the hashes of the entries. */
    /* Sum of each entry's hash multiplied by the hash of its key (see digest_search()). */
    uint64_t weighted;
};

/* digest_attach() prepares a store for digests, unless that has been done. Call it during
 * initialization. store_close() undoes it. It returns 0 or LOOM_E_NOMEM. */
int digest_attach(struct store *store);
/* digest_begin() starts a digest in O(1). Entries that have expired by stamp_ms are left out. The
 * previous digest must have been stepped to its end. */
void digest_begin(struct partition *p, uint64_t stamp_ms);
/* digest_step() continues the digest until *budget is used up or it must wait for reads from the
 * storage backend. It returns true when the digest is complete. The budget counts bytes hashed,
 * plus about 1000 per entry. */
bool digest_step(struct partition *p, int64_t *budget);
/* digest_work() estimates the budget that a whole digest needs. It does not take the lock. */
uint64_t digest_work(const struct partition *p);
/* digest_step_held() is like digest_step(), but hashes only the large values that are queued for
 * hashing. The queue references them, so they use memory even after deletion and should be hashed
 * first. */
bool digest_step_held(struct partition *p, int64_t *budget);
/* digest_end() copies the partition's ranges to their positions in ret. It returns false if the
 * digest is invalid because the partition was cleared in the meantime or memory was exhausted. */
bool digest_end(struct partition *p, struct digest_range ret[DIGEST_RANGES]);
/* digest_has_io_errors() returns true if the storage backend has failed a read of the digest. */
bool digest_has_io_errors(struct partition *p);

/* This is the state of a search for the key that makes two digests differ. If two digests of a
 * range differ in one entry, the difference of their weighted sums equals the difference of their
 * sums multiplied by the hash of that key. A store that has the key can therefore find it. */
struct digest_search {
    struct digest_range difference;
    uint64_t cursor; /* Scan position, initially 0. */
    bool found;
    uint8_t key_bytes;
    char key[64]; /* The first key_bytes bytes of the key that was found. */
};
/* digest_search() does one bounded step of the search. It returns true when the key was found or
 * the whole partition has been scanned. */
bool digest_search(struct partition *p, struct digest_search *search);

#endif
