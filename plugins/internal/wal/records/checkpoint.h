/* A checkpoint is a consistent copy of the data, taken while writes continue. Snapshots use it
 * instead of fork().
 *
 * checkpoint_begin() flips one bit per partition, after which every existing entry counts as "not
 * yet written". checkpoint_step() scans a small part of a partition under its lock and serializes
 * such entries into records. A command that is about to change or remove an unwritten entry
 * serializes it first. That record is called a pre-image. New entries are created as already
 * written. The output is therefore exactly the data that existed at checkpoint_begin().
 *
 * A store runs one checkpoint at a time. It costs one bit per entry, plus memory for the pre-images
 * that checkpoint_step() has not collected yet. That memory is counted and bounded: while
 * checkpoint_full() is true, the I/O threads delay writes. A flush leaves its entries to the scan.
 * Only partition_clear(), with which a node discards its copy of a group, cancels the checkpoint.
 *
 * A record has this format in the snapshot file (integers are little-endian, varints are LEB128):
 *
 *   u8 kind | u8 flags (1: expires) | u8 db (logical) | varint key_bytes | varint value_bytes
 *   [u64 expires_ms] | [u8 id_bytes | id | u8 version] | [3 x u64] | key | value
 *
 * Kind 0 is a string, and kind 1 is an LZ4-compressed string. The other kinds carry the id and
 * version of their type. Kind 2 is a packed value. Kind 3 is the first chunk of an object, with its
 * generation, ends_ms and key_expires_ms (object.h). Kind 4 is a further chunk of the object under
 * that key.
 *
 * Higher layers can store their own records between the entries. The store does not interpret them:
 *
 *   u8 0xee | varint bytes (at most 16 MiB) | bytes
 *
 * Thread: one thread begins and ends a checkpoint. Different threads may run the steps of different
 * partitions. */
#ifndef PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_H
#define PLUGINS_INTERNAL_WAL_RECORDS_CHECKPOINT_H

#include "core/store/store.h"

/* This is a growable buffer of n serialized records. */
struct checkpoint_records {
    char *at;
    size_t bytes, capacity;
    uint64_t n;
    uint32_t wait_ms; /* A large record waits this long for its memory. */
    /* If takes_large is true, a step does not copy a large value that is in memory. It adds the
     * value's chunk (checkpoint_record.h) to `large` instead, for the caller to write and free. */
    bool takes_large;
    struct checkpoint_chunk *large;
    /* If takes_objects is true, a step encodes no object. It puts references into `objects`
     * instead, which the caller must empty before the next step. */
    bool takes_objects;
    struct checkpoint_object *objects;
};
void checkpoint_records_free(struct checkpoint_records *records);
/* checkpoint_records_other() appends a record that does not describe an entry. Its content is head
 * followed by body. It returns 0 or LOOM_E_NOMEM. */
int checkpoint_records_other(struct checkpoint_records *records, struct loom_slice head,
                             struct loom_slice body);

/* checkpoint_attach() prepares a store for all of the following functions, unless that has been
 * done. Call it during initialization. store_close() undoes it. It returns 0 or LOOM_E_NOMEM. */
int checkpoint_attach(struct store *store);
/* checkpoint_begin() starts a checkpoint. It returns LOOM_E_BUSY if one is already in progress. The
 * caller must prevent all writes until it returns, because it locks the partitions briefly, one
 * after another. */
int checkpoint_begin(struct store *store);
/* checkpoint_begin_locked() is for a caller that holds the locks of all partitions. No checkpoint
 * may be in progress, and checkpoint_tidy() must have returned true. */
void checkpoint_begin_locked(struct store *store);
/* checkpoint_fail() makes the running checkpoint fail with this code, unless it has failed already.
 * It then saves no more pre-images, and is never full. It returns the first code. [any-thread] */
int checkpoint_fail(struct store *store, int code);
/* checkpoint_step() appends records of one partition, first pre-images and then unwritten entries.
 * It stops when it has gathered about max_bytes or has held the lock for budget_us. It takes the
 * lock itself.
 * Returns: 1 if the partition has more records, and 0 if it is done.
 * Errors: LOOM_E_CANCELLED if the checkpoint was canceled, LOOM_E_NOMEM if the records or a
 * pre-image could not be allocated, or an error of value_read(). The checkpoint has failed after
 * any error. */
int checkpoint_step(struct store *store, uint32_t partition, struct checkpoint_records *records,
                    size_t max_bytes, uint32_t budget_us, uint64_t now_ms);
/* This struct describes a record whose value the storage tier could not read. */
struct checkpoint_unreadable {
    int rc; /* LOOM_E_CORRUPT or LOOM_E_IO. */
    uint32_t partition;
    uint8_t kind, db;
    struct loom_slice head, key; /* head is the serialized record without its value. */
    const struct blob *hold;
};
/* checkpoint_on_unreadable() sets a callback for such records of the running checkpoint. It is
 * called without a lock. If it returns 0, checkpoint_step() leaves the record out and continues. */
void checkpoint_on_unreadable(struct store *store,
                              int (*each)(void *arg, const struct checkpoint_unreadable *record),
                              void *arg);
/* checkpoint_end() ends a finished or abandoned checkpoint. It frees the pre-images and stops
 * recording new pre-images. It does not visit the entries. */
void checkpoint_end(struct store *store);
/* checkpoint_tidy() does a bounded step of resetting the entry marks that an abandoned checkpoint
 * left inconsistent. It holds each lock for at most budget_us. It returns true if no work is left.
 * checkpoint_begin() does any remaining work itself, in O(entries).
 * Thread: the thread that begins checkpoints. */
bool checkpoint_tidy(struct store *store, uint32_t budget_us, uint64_t now_ms);
/* checkpoint_full() returns true if the uncollected pre-images exceed the limit set by
 * checkpoint_set_bound(), or 1/8 of the process's limit, which may have been lowered since. It uses
 * only cheap relaxed loads. */
bool checkpoint_full(const struct store *store);
void checkpoint_set_bound(struct store *store, uint64_t bytes);
struct checkpoint_stats {
    bool in_progress;
    /* Number and size of the uncollected pre-images, and their peak size since the checkpoint
     * began. */
    uint64_t preimages, preimage_bytes, preimage_bytes_max;
    uint64_t lock_max_ns; /* Longest time for which this checkpoint held a partition's lock. */
    /* CPU time within lock_max_ns. For the rest, the thread was waiting for a processor. */
    uint64_t lock_max_cpu_ns;
};
void checkpoint_stats(const struct store *store, struct checkpoint_stats *ret);

#endif
