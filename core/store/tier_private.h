/* This header declares the internals of the storage tier that are shared within core/store.
 *
 * A location in the backend must not be dropped while it is being read. Readers that do not hold a
 * partition's lock are counted per generation. The writer drops the locations released in a
 * generation once all readers of that generation have finished. This is a grace period as in
 * read-copy-update (McKenney and Slingwine, 1998).
 *
 * tier.lock is a leaf lock. Functions that take a partition need its lock to be held. */
#ifndef CORE_STORE_TIER_PRIVATE_H
#define CORE_STORE_TIER_PRIVATE_H

#include <loomcache/storage.h>

#include "core/store/store_private.h"
#include "core/store/tier.h"

#define TIER_BATCH 256u /* Maximum number of values per call to the backend. */

/* The backend stores this label, followed by the key, with each value. The format is not portable
 * between machines. */
struct __attribute__((packed, may_alias)) label {
    /* LABEL_VERSION, or LABEL_SEAL for the seal of a clean shutdown (see tier_warm.c). A type
     * number that does not fit into `kind` takes the place of LABEL_VERSION. */
    uint8_t version;
    uint8_t kind; /* Physical database and value type, as in loom_entry.kind. */
    uint32_t crc, raw_bytes;
    uint64_t expires_ms;
};
enum { LABEL_VERSION = 1, LABEL_SEAL = 0x81 };

struct drop {
    uint64_t location;
    uint32_t label_bytes, value_bytes;
};
struct drops {
    struct drop *all;
    size_t n, capacity;
};

struct read_queue {
    struct tier_read *first, **last;
    uint32_t n;
};

struct tier {
    struct store *store;
    struct tier_settings settings;
    const struct loom_storage_ops *ops;
    struct plugin_instance *instance; /* NULL while the backend is not started. */
    struct loom_storage_env env;
    uint64_t now_ms;

    /* The following members are relaxed atomics. */
    int64_t writing_bytes;  /* Memory that the queued writes will free. */
    int64_t fetching_bytes; /* Memory that the pending fetches will use. */
    int64_t stored_bytes;   /* Space used in the backend, including queued writes. */
    /* Usable backend space. It drops below max_stored_bytes after LOOM_E_NOSPACE. */
    int64_t capacity_bytes;
    /* Writes pause until this time after a failure. This and the following times come from
     * clock_boot_ms(). */
    uint64_t paused_until_ms;
    /* Time when the writer entered the backend, or 0 if it is not in a call. */
    uint64_t writer_since_ms;
    /* Time since which reads are pending and none has completed, or 0 if none is pending. */
    uint64_t readers_since_ms;
    uint64_t read_failed_ms;
    struct tier_status counts;
    bool stopping, is_recovering;

    pthread_mutex_t lock;
    pthread_cond_t to_write, to_read, written;
    struct tier_write *writes, **writes_last;
    /* Reads for clients, and lower-priority reads for digests. */
    struct read_queue fetches, background_reads;
    uint32_t n_reading;
    struct drops released;
    uint32_t generation, n_holds[2];

    /* Only the writer thread uses the following members. */
    struct drops retired; /* Locations released in the previous generation. */
    uint64_t shrunk_ms;
    bool may_save;

    uint32_t n_threads;
    pthread_t threads[1 + TIER_READERS_MAX];
};

#define TIER_COUNT(tier, field, n) __atomic_fetch_add(&(tier)->field, n, __ATOMIC_RELAXED)

/* ---- tier.c ---------------------------------------------------------------------------------- */

int tier_backend_open(struct tier *tier, bool is_warm, struct error *error);
void tier_backend_close(struct tier *tier);
void tier_close(struct store *store);
/* tier_charge() returns the backend space that a value of this size uses. */
int64_t tier_charge(const struct tier *tier, uint32_t key_bytes, uint32_t value_bytes);
/* tier_hangs() returns true if more than timeout_ms has passed since *since_ms, which is
 * tier.writer_since_ms or tier.readers_since_ms. */
bool tier_hangs(const struct tier *tier, const uint64_t *since_ms);
/* tier_wait() waits on a condition variable for at most ms milliseconds. The caller holds
 * tier.lock. */
void tier_wait(struct tier *tier, pthread_cond_t *condition, uint32_t ms);

/* ---- tier_cold.c ----------------------------------------------------------------------------- */

/* cold_add() appends an entry that no policy tracks to the cold list. cold_remove() removes an
 * entry from the list, and cold_promote() also returns it to the policy. */
void cold_add(struct partition *p, loom_entry *e);
void cold_remove(struct partition *p, loom_entry *e);
void cold_promote(struct partition *p, loom_entry *e);
/* cold_victim() returns the oldest cold entry that may be evicted, or NULL. The entry is returned
 * to the policy first, so that the caller can treat it like a fallback victim. */
loom_entry *cold_victim(struct partition *p);
/* cold_demote_stored() demotes a victim instead of evicting it, if the backend already has its
 * value. It returns true if it did so. */
bool cold_demote_stored(struct partition *p, loom_entry *e, uint64_t hash, bool is_fallback);
/* tier_is_pressed() returns true if a partition without hot entries must evict cold entries. Until
 * then, other partitions evict instead, because a hot entry frees about a hundred times as much
 * memory. */
bool tier_is_pressed(const struct store *store);
/* tier_has_surplus() returns true if cold keys must be evicted. It costs O(partitions) relaxed
 * loads. */
bool tier_has_surplus(const struct store *store);
/* tier_coldest() returns the partition in [first, first + n) with the most cold entries, skipping
 * the partitions in `empty`. It returns NULL if none has cold entries. */
struct partition *tier_coldest(struct store *store, uint32_t first, uint32_t n,
                               const struct partition_set *empty);
/* tier_balance() does a bounded step of demoting entries. Unless the store is logged, it also
 * evicts surplus cold entries. The caller holds no lock. It returns true if more work remains. */
bool tier_balance(struct tier *tier, uint64_t now_ms);
/* tier_rebalance() calls tier_balance() after a write. In a logged store it may also wait briefly
 * for the writer thread. */
void tier_rebalance(struct store *store, uint64_t now_ms);
int64_t tier_headroom_bytes(const struct store *store);

/* ---- tier_locator.c -------------------------------------------------------------------------- */

/* locator_rebuild() replaces e in the index with a new entry that has this locator and expiry time.
 * e must be neither claimed nor cold. If memory is exhausted, it returns NULL and nothing has
 * changed. */
loom_entry *locator_rebuild(struct partition *p, loom_entry *e, const struct locator *locator,
                            uint64_t expires_ms);
/* locator_attach() sets the in-memory copy of the value and takes over the caller's reference to
 * blob. A NULL blob drops the in-memory copy. */
void locator_attach(struct partition *p, loom_entry *e, struct loom_blob *blob);
/* locator_load() reads an offloaded value into memory synchronously. It returns the errors of
 * value_read(). */
int locator_load(struct partition *p, loom_entry *e);
/* locator_stored_bytes() returns the backend space that the value of e uses. */
int64_t locator_stored_bytes(const struct partition *p, const loom_entry *e);
/* locator_release() releases the entry's location in the backend, if it has one. */
void locator_release(struct partition *p, loom_entry *e);
/* label_of() writes the label and the key of an entry that has a locator to ret, which must be
 * large enough for both. It returns their total length. */
uint32_t label_of(loom_entry *e, char *ret);
/* label_key() extracts the key from the label in io. It returns false if the label is malformed or
 * has another version. */
bool label_key(const struct store *store, const struct loom_storage_io *io, struct store_key *ret);
/* locator_find() returns the key's entry, or NULL if the key is absent or the entry has no
 * locator. */
loom_entry *locator_find(const struct store_key *key);

/* ---- tier_write.c ---------------------------------------------------------------------------- */

/* tier_offload() queues the value of e for writing to the backend. e must not be cold, claimed, an
 * object or already stored. It returns the entry, which may have moved. If the backend is full or
 * memory is exhausted, the entry is unchanged. */
loom_entry *tier_offload(struct partition *p, loom_entry *e);
/* tier_release() queues a location to be dropped from the backend once its readers have
 * finished. */
void tier_release(struct tier *tier, struct drop drop);
/* tier_write_step() sends one batch of drops and one batch of writes to the backend. It returns
 * false if there was nothing to do. Only the writer thread calls it. */
bool tier_write_step(struct tier *tier);
void tier_writes_cancel(struct tier *tier);
int tier_moved(const struct loom_host *host, const struct loom_storage_io *from, uint64_t to);
void *tier_writer_main(void *tier);

/* ---- tier_read.c ----------------------------------------------------------------------------- */

/* tier_read_locked() reads the stored form of the offloaded value of e into `to`, which must be
 * large enough. It returns the errors of value_read(). */
int tier_read_locked(struct partition *p, loom_entry *e, char *to);
/* tier_hold() returns a blob that has the length of the offloaded value but not its bytes. While
 * that blob exists, tier_read_hold() can read the bytes without the partition's lock, even if e is
 * changed or removed. It returns NULL if memory is exhausted. */
struct loom_blob *tier_hold(struct partition *p, loom_entry *e);
bool tier_is_hold(const struct loom_blob *blob);
int tier_read_hold(const struct loom_blob *hold, char *to);
/* tier_read_later() queues a background read of the value of e. done() is called once, without any
 * lock, and borrows the bytes. Its rc is a result of tier_read_hold() or LOOM_E_CANCELLED. If the
 * function returns LOOM_E_NOMEM, done() is not called. */
int tier_read_later(struct partition *p, loom_entry *e,
                    void (*done)(void *arg, int rc, struct slice value), void *arg);
void tier_reads_cancel(struct tier *tier);
void *tier_reader_main(void *tier);

/* ---- tier_warm.c ----------------------------------------------------------------------------- */

/* tier_recover() performs the warm start on the writer thread. After an error, the backend is no
 * longer running. */
int tier_recover(struct tier *tier, struct error *error);

#endif
