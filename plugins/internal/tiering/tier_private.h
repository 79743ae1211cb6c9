/* This header declares the internals of the storage tier that its files share. The functions that
 * tier.c lists in its struct tier_ops are documented in core/store/extension.h.
 *
 * A location in the backend must not be dropped while it is being read. Readers that do not hold a
 * partition's lock are counted per generation. The writer drops the locations released in a
 * generation once all readers of that generation have finished. This is a grace period as in
 * read-copy-update (McKenney and Slingwine, 1998).
 *
 * tier.lock is a leaf lock. Functions that take a partition need its lock to be held. */
#ifndef PLUGINS_INTERNAL_TIERING_TIER_PRIVATE_H
#define PLUGINS_INTERNAL_TIERING_TIER_PRIVATE_H

#include <loomcache/storage.h>

#include "core/base/index.h"
#include "core/store/extension.h"
#include "core/store/flush.h"
#include "core/store/logged.h"
#include "plugins/internal/tiering/tier.h"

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
    struct pool *pool;            /* The store's shared pool. */
    struct partition *partitions; /* The store's array of partitions. */
    uint32_t n_partitions;
    struct tier_settings settings;
    const struct loom_storage_ops *ops;
    struct plugin_instance *instance; /* NULL while the backend is not started. */
    struct loom_storage_env env;

    /* The following members are relaxed atomics. */
    int64_t writing_bytes;  /* Memory that the queued writes will free. */
    int64_t fetching_bytes; /* Memory that the pending fetches will use. */
    int64_t stored_bytes;   /* Space used in the backend, including queued writes. */
    /* Usable backend space. It drops below max_stored_bytes after LOOM_E_NOSPACE. */
    int64_t capacity_bytes;
    /* Writes pause until this time after a failure. This and the following times come from
     * clock_boot_ms(). */
    uint64_t paused_until_ms;
    uint64_t held_until_ms; /* Until then, the backend counts as full only because of readers. */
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
    struct index kept; /* The locations that undo records need (tier_kept.c). */
    uint32_t generation, n_holds[2];

    /* Only the writer thread uses the following members. */
    struct drops retired; /* Locations released in the previous generation. */
    uint64_t shrunk_ms;
    uint64_t failed_ms; /* The time and the size of the last value that could not be written. */
    uint32_t failed_bytes;
    bool may_save;

    uint32_t n_threads;
    pthread_t threads[1 + TIER_READERS_MAX];
};

static inline struct tier *tier_of(const struct store *store)
{
    return store_extensions(store)->tier_state;
}

/* tier_has_limit() returns true if the store has a memory limit. */
static inline bool tier_has_limit(const struct store *store)
{
    return LOAD_RELAXED(tier_of(store)->pool->max_bytes) != 0;
}

static inline void tier_report_damage(struct tier *tier)
{
    STORE_RELAXED(store_extensions(tier->store)->tier_has_damage, true);
}

#define TIER_COUNT(tier, field, n) __atomic_fetch_add(&(tier)->field, n, __ATOMIC_RELAXED)

/* ---- tier.c ---------------------------------------------------------------------------------- */

/* These functions start and stop the instance of the storage backend. */
int tier_backend_open(struct tier *tier, bool is_warm, struct error *error);
void tier_backend_close(struct tier *tier);
/* tier_charge() returns the backend space that a value of this size uses. */
int64_t tier_charge(const struct tier *tier, uint32_t key_bytes, uint32_t value_bytes);
/* tier_hangs() returns true if more than timeout_ms has passed since *since_ms, which is
 * tier.writer_since_ms or tier.readers_since_ms. */
bool tier_hangs(const struct tier *tier, const uint64_t *since_ms);
/* tier_wait() waits on a condition variable for at most ms milliseconds. The caller holds
 * tier.lock. */
void tier_wait(struct tier *tier, pthread_cond_t *condition, uint32_t ms);

/* ---- tier_cold.c ----------------------------------------------------------------------------- */

/* cold_add() appends an entry that no policy tracks to the cold list. */
void cold_add(struct partition *p, loom_entry *e);
void cold_remove(struct partition *p, loom_entry *e);
void cold_promote(struct partition *p, loom_entry *e);
loom_entry *cold_victim(struct partition *p);
loom_entry *tier_next_victim(struct pool_part *part, struct loom_evict_request *request,
                             uint64_t *ret_hash, bool *ret_is_fallback);
bool cold_demote_stored(struct partition *p, loom_entry *e, uint64_t hash, bool is_fallback);
void cold_repair(struct partition *p, loom_entry *e, struct blob *value);
/* tier_balance() does a bounded step of demoting entries. Unless the store is logged, it also
 * evicts surplus cold entries. The caller holds no lock. It returns true if more work remains. */
bool tier_balance(struct tier *tier, uint64_t now_ms);
void tier_rebalance(struct store *store, uint64_t now_ms);
int64_t tier_surplus_items(const struct store *store);
/* tier_headroom_bytes() returns the amount of memory that the tier tries to keep free. */
int64_t tier_headroom_bytes(const struct store *store);
/* tier_shortfall_bytes() returns the memory that demotion must free to restore the headroom. It is
 * negative if there is memory to spare, or no limit. */
int64_t tier_shortfall_bytes(const struct store *store);

/* ---- tier_locator.c -------------------------------------------------------------------------- */

/* locator_attach() sets the in-memory copy of the value and takes over the caller's reference to
 * blob. A NULL blob drops the in-memory copy. */
void locator_attach(struct partition *p, loom_entry *e, struct blob *blob);
/* locator_load() reads an offloaded value into memory synchronously. It returns the errors of
 * value_read(). */
int locator_load(struct partition *p, loom_entry *e);
/* locator_stored_bytes() returns the backend space that the value of e uses. */
int64_t locator_stored_bytes(const struct partition *p, const loom_entry *e);
void locator_release(struct partition *p, loom_entry *e);
/* locator_insert() adds a key that is absent, with a value that the backend has. v->at is the
 * locator. It returns the entry, or NULL if memory is exhausted. */
loom_entry *locator_insert(const struct store_key *key, const struct stored_value *v);
int locator_lose(const struct store_key *key, const struct stored_value *v);
/* locator_is_lost() returns true for the result of locator_lose(), which has its value neither in
 * memory nor in the backend. */
static inline bool locator_is_lost(const struct locator *locator)
{
    return locator->place == 0 && locator->blob == NULL;
}
/* label_of() writes the label and the key of an entry that has a locator to ret, which must be
 * large enough for both. It returns their total length. */
uint32_t label_of(loom_entry *e, char *ret);
/* label_key() extracts the key from the label in io. It returns false if the label is malformed or
 * has another version. */
bool label_key(const struct store *store, const struct loom_storage_io *io, struct store_key *ret);
/* locator_find() returns the key's entry, or NULL if the key is absent or the entry has no
 * locator. */
loom_entry *locator_find(const struct store_key *key);

/* ---- tier_kept.c ----------------------------------------------------------------------------- */

struct blob *kept_new(struct partition *p, loom_entry *e);
int kept_restore(const struct store_key *key, struct blob *blob, loom_entry **e);
void kept_destroy(struct blob *blob);
/* kept_adopt() returns true if an undo record takes over a location that its entry releases. */
bool kept_adopt(struct tier *tier, uint64_t location);
/* kept_move() returns true if an undo record has taken over the location `from`, which becomes
 * `to`. The caller holds the lock of the value's partition. */
bool kept_move(struct tier *tier, uint64_t from, uint64_t to);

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

int tier_read_locked(struct partition *p, loom_entry *e, char *to);
struct blob *tier_hold(struct partition *p, loom_entry *e);
bool tier_is_hold(const struct blob *blob);
int tier_read_hold(const struct blob *hold, char *to);
struct locator tier_locate_hold(const struct blob *hold);
int tier_read_later(struct partition *p, loom_entry *e,
                    void (*done)(void *arg, int rc, struct loom_slice value), void *arg);
void tier_reads_cancel(struct tier *tier);
void *tier_reader_main(void *tier);

/* ---- tier_warm.c ----------------------------------------------------------------------------- */

/* tier_recover() performs the warm start on the writer thread. After an error, the backend is no
 * longer running. */
int tier_recover(struct tier *tier, struct error *error);

#endif
