/* tier_private.h - what the tier's files share, and what the rest of this room calls.
 *
 * A place must not be dropped while it is read.  Readers outside a partition's lock are counted by
 * generation, and the writer drops what was released in one when its readers have gone: a grace
 * period, as in read-copy-update (McKenney and Slingwine, 1998).
 *
 * tier.lock is a leaf.  Functions that take a partition want its lock held.
 */
#ifndef CORE_STORE_TIER_PRIVATE_H
#define CORE_STORE_TIER_PRIVATE_H

#include <loomcache/storage.h>

#include "core/store/store_private.h"
#include "core/store/tier.h"

#define TIER_BATCH 256u /* values in one call of the backend */

/* What a backend keeps with a value; the key follows.  For this machine only. */
struct __attribute__((packed, may_alias)) label {
    uint8_t version; /* LABEL_VERSION; LABEL_SEAL: no value's, see tier_warm.c */
    uint8_t kind;    /* as in the entry: physical database and type */
    uint32_t crc, raw_bytes;
    uint64_t expires_ms;
};
enum { LABEL_VERSION = 1, LABEL_SEAL = 0x81 };

struct drop {
    uint64_t place;
    uint32_t label_bytes, value_bytes;
};
struct drops {
    struct drop *all;
    size_t n, room;
};

struct read_queue {
    struct tier_read *first, **last;
    uint32_t n;
};

struct tier {
    struct store *store;
    struct tier_settings settings;
    const struct loom_storage_ops *ops;
    struct plugin_instance *instance; /* NULL: it has not started */
    struct loom_storage_env env;
    uint64_t now_ms;

    /* Relaxed. */
    int64_t writing_bytes;     /* of memory, that queued writes will free */
    int64_t fetching_bytes;    /* of memory, that fetches will take */
    int64_t stored_bytes;      /* of the backend, queued writes included */
    int64_t capacity_bytes;    /* less than max_stored after LOOM_E_NOSPACE */
    uint64_t paused_until_ms;  /* writes, after a failure; this and the next by clock_boot_ms() */
    uint64_t writer_since_ms;  /* in the backend; 0: it is not */
    uint64_t readers_since_ms; /* some are, and none has come back; 0: none is */
    uint64_t read_failed_ms;
    struct tier_status counts;
    bool stopping, is_recovering;

    pthread_mutex_t lock;
    pthread_cond_t to_write, to_read, written;
    struct tier_write *writes, **writes_last;
    struct read_queue fetches, chores; /* for clients; for digests, which come second */
    uint32_t n_reading;
    struct drops released;
    uint32_t generation, n_holds[2];

    /* The writer's. */
    struct drops retired; /* released in the generation before */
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
/* tier_charge - what a value takes of the backend. */
int64_t tier_charge(const struct tier *tier, uint32_t key_bytes, uint32_t value_bytes);
/* tier_hangs - since this moment, one of tier.*_since_ms. */
bool tier_hangs(const struct tier *tier, const uint64_t *since_ms);
/* tier_wait - with tier.lock held, for so long at most. */
void tier_wait(struct tier *tier, pthread_cond_t *condition, uint32_t ms);

/* ---- tier_cold.c ----------------------------------------------------------------------------- */

/* cold_add - a resident that no policy has; cold_remove - nor has one afterwards. */
void cold_add(struct partition *p, loom_entry *e);
void cold_remove(struct partition *p, loom_entry *e);
void cold_promote(struct partition *p, loom_entry *e);
/* cold_victim - the oldest that the policy may evict, promoted: as if it had been drawn. */
loom_entry *cold_victim(struct partition *p);
/* cold_spare - a victim whose value the backend has already is demoted instead.  false: not so. */
bool cold_spare(struct partition *p, loom_entry *e, uint64_t hash, bool drawn);
/* tier_is_pressed - a partition without hot entries must give cold ones.  Until then the others
 * pay: what they evict frees a hundred times as much. */
bool tier_is_pressed(const struct store *store);
/* tier_has_surplus - cold keys must be evicted.  O(partitions), relaxed. */
bool tier_has_surplus(const struct store *store);
/* tier_coldest - of [first, first + n), less those in `empty`; NULL: none has cold entries. */
struct partition *tier_coldest(struct store *store, uint32_t first, uint32_t n,
                               const struct partition_set *empty);
/* tier_balance - demote, and without a log evict the surplus; a bounded step.  No lock held.
 * true: there is more to do. */
bool tier_balance(struct tier *tier, uint64_t now_ms);
/* tier_rebalance - the same after a write; where that came out of a log, it may wait. */
void tier_rebalance(struct store *store, uint64_t now_ms);
int64_t tier_headroom_bytes(const struct store *store);

/* ---- tier_locator.c -------------------------------------------------------------------------- */

/* locator_rebuild - a new entry, with this locator and expiry, takes e's place in the index.  e is
 * neither claimed nor cold.  NULL: no memory, nothing has changed. */
loom_entry *locator_rebuild(struct partition *p, loom_entry *e, const struct locator *locator,
                            uint64_t expires_ms);
/* locator_attach - the value is in memory now, or with NULL no more; takes over the hold. */
void locator_attach(struct partition *p, loom_entry *e, struct loom_blob *blob);
/* locator_load - read an offloaded value into memory now.  Errors as value_read(). */
int locator_load(struct partition *p, loom_entry *e);
/* locator_stored_bytes - what the backend is charged for e. */
int64_t locator_stored_bytes(const struct partition *p, const loom_entry *e);
/* locator_release - give up its place, if it has one. */
void locator_release(struct partition *p, loom_entry *e);
/* label_of - of an entry that has a locator; into room for the label and the key. */
uint32_t label_of(loom_entry *e, char *ret);
/* label_key - the key that one of this version names.  false: it is none. */
bool label_key(const struct store *store, const struct loom_io *io, struct store_key *ret);
/* locator_find - NULL: the key is absent, or its entry has no locator. */
loom_entry *locator_find(const struct store_key *key);

/* ---- tier_write.c ---------------------------------------------------------------------------- */

/* tier_offload - queue the value of an entry that is neither cold nor claimed, nor an object, and
 * has no place.  Returns the entry, which may have moved; without room it is as it was. */
loom_entry *tier_offload(struct partition *p, loom_entry *e);
void tier_release(struct tier *tier, struct drop drop);
/* tier_write_step - [writer] one batch of drops and one of puts.  false: there was nothing. */
bool tier_write_step(struct tier *tier);
void tier_writes_cancel(struct tier *tier);
int tier_moved(const struct loom_host *host, const struct loom_io *from, uint64_t to);
void *tier_writer_main(void *tier);

/* ---- tier_read.c ----------------------------------------------------------------------------- */

/* tier_read_locked - e's value, as it is stored, into so many bytes.  Errors as value_read(). */
int tier_read_locked(struct partition *p, loom_entry *e, char *to);
/* tier_hold - a blob of the value's length, but without its bytes: they can be read without the
 * lock while it lives, whatever becomes of e.  NULL: no memory. */
struct loom_blob *tier_hold(struct partition *p, loom_entry *e);
bool tier_is_hold(const struct loom_blob *blob);
int tier_read_hold(const struct loom_blob *hold, char *to);
/* tier_read_later - done() is called once, without a lock, and borrows the bytes; rc is as of
 * tier_read_hold(), or LOOM_E_CANCELLED.  LOOM_E_NOMEM: it is not. */
int tier_read_later(struct partition *p, loom_entry *e,
                    void (*done)(void *arg, int rc, struct slice value), void *arg);
void tier_reads_cancel(struct tier *tier);
void *tier_reader_main(void *tier);

/* ---- tier_warm.c ----------------------------------------------------------------------------- */

/* tier_recover - [writer] An error: the backend does not run any more. */
int tier_recover(struct tier *tier, struct error *error);

#endif
