/* This header declares the internals that the files in core/store share. No plugin includes it:
 * extension.h has the part that plugins may use. */
#ifndef CORE_STORE_STORE_PRIVATE_H
#define CORE_STORE_STORE_PRIVATE_H

#include <sys/param.h>

#include "core/store/extension.h"
#include "core/store/flush.h"
#include "core/store/logged.h"
#include "core/store/observer.h"
#include "core/store/pool.h"
#include "core/store/restore.h"
#include "core/store/sample.h"
#include "core/store/store.h"

/* This is the node-wide state of compaction (compact.h). The members are relaxed atomics, unless
 * they are marked otherwise. */
struct store_compaction {
    int64_t owed_bytes;        /* Churn for which writers have not compacted yet. */
    int64_t unchecked_bytes;   /* Churn since the heap was last checked. */
    uint32_t n_in_heap_pass;   /* Number of partitions that have not finished the heap pass. */
    uint64_t heap_moved_bytes; /* Bytes that the latest heap pass has moved. */
    uint64_t sparse_bytes, dirty_bytes, blob_bytes; /* The state of the heap at the last check. */
    uint64_t lasting_bytes; /* The least sparse_bytes since the latest heap pass ended. */
    uint64_t checked_ms;
    bool is_checking; /* This flag is a lock for the remaining members, which are not atomic. */
    uint64_t pass_sparse_bytes; /* The waste that started the latest heap pass. */
    bool awaits_result;         /* True from its start until the first check after its end. */
    /* After a heap pass that achieved nothing, the same waste is ignored until retry_ms. */
    uint64_t retry_ms, retry_delay_ms;
    uint64_t unpurged_bytes; /* Without jemalloc, the churn since the last purge. */
};

struct store {
    struct store_extensions ext; /* This member must be first. */
    struct partition *partitions;
    uint32_t n_partitions;
    uint32_t slot_shift; /* slot >> slot_shift is the index of the partition. */
    uint64_t hash_seed;
    uint32_t inline_max;
    uint32_t compress; /* A value of enum store_compress. */
    uint64_t compress_min;
    uint8_t db_map[STORE_DBS];      /* Map from logical to physical databases. */
    uint32_t unsharded, mismatched; /* See store_set_unsharded(). The second is atomic. */
    bool logged;
    uint8_t compact;               /* Relaxed atomic with a value of enum store_compact. */
    bool is_compaction_due;        /* Relaxed atomic. True if writers must compact. */
    uint32_t proxy_grace_ms;       /* Relaxed atomic, set by proxies_set_grace(). */
    bool had_waiters;              /* Relaxed atomic, set by waiters_expect(). */
    int64_t lowered_bytes;         /* See store_lower_limit(). */
    int64_t max_memory, max_items; /* The node's limits, or 0 for unlimited. */
    /* The mask of the databases' own pools, and the pool of each logical database. Both change
     * only while all partitions are locked. */
    uint32_t own_pools;
    struct pool *pool_of[STORE_DBS];
    bool holds_swaps;     /* Set by store_hold_swaps(). */
    uint32_t kept_dbs;    /* Atomic. The mask of store_keep_dbs(), and above it store_keep_db(). */
    struct store_log log; /* A logged store uses this log until others are attached. */
    struct observers observers;
    uint32_t n_sync_flushes, n_completed_flushes; /* Atomics for flush_complete(). */
    int64_t flush_owed_bytes; /* Atomic. The churn since the last flush_make_space(). */
    struct fence fence __attribute__((aligned(64)));
    struct pool pools[STORE_POOLS];
    struct store_compaction compaction __attribute__((aligned(64)));
    struct cross_slot_use cross_slot[STORE_DBS];
};

static inline void observer_entry(const struct partition *p, const loom_entry *e, int change)
{
    const struct observers *o = &p->store->observers;

    if (__builtin_expect(loom_entry_db(e) == LOAD_RELAXED(p->store->db_map[o->entry_db]), 0) &&
        o->entry != NULL)
        o->entry(p, e, change);
}

/* ---- pools -------------------------------------------------------------------------------- */

#define POOLS_ALL ((1u << STORE_POOLS) - 1)

static inline struct pool_part *pool_part_at(const struct pool *pool, uint32_t partition)
{
    return pool->store->partitions[partition].parts[pool->index];
}
/* pools_reset() derives the pools' limits and free amounts again, which is necessary after keys
 * have changed their pool. The caller holds all locks. */
void pools_reset(struct store *store);
/* pool_part_kept() counts the keys that store_keep_dbs() protects, or only those with a TTL. */
int64_t pool_part_kept(const struct pool_part *part, bool only_expiring);
/* pools_free_bytes() returns the memory that no partition has taken from any pool. */
int64_t pools_free_bytes(const struct store *store);

/* ---- limit.c ------------------------------------------------------------------------------ */

/* quota_acquire() lets a part grow by the given amounts. It returns LOOM_E_NOSPACE if even eviction
 * cannot make the space. */
int quota_acquire(struct pool_part *part, int64_t bytes, int64_t items, enum quota_mode mode);
/* quota_acquire_for() is like quota_acquire(), but describes the write to the eviction policy in
 * *request. The policy sets request->reject to refuse the new entry. */
int quota_acquire_for(struct pool_part *part, int64_t bytes, int64_t items, enum quota_mode mode,
                      struct loom_evict_request *request);
/* quota_refuse() counts a write that lacked space, and returns LOOM_E_NOSPACE. */
int quota_refuse(struct pool_part *part);
/* quota_can_fit() returns false if an entry of this size can never be kept within the limit. */
bool quota_can_fit(const struct pool_part *part, int64_t bytes, enum quota_mode mode);
/* quota_account() records that a part has grown, or has shrunk if the amounts are negative.
 * quota_account_common() does the same for memory that serves all pools, such as the index. */
void quota_account(struct pool_part *part, int64_t bytes, int64_t items);
void quota_account_common(struct partition *p, int64_t bytes);
/* quota_account_fixed() is quota_account() for memory that is not part of an entry.
 * quota_account_timers() charges the element timers to their pools. A sign of -1 undoes it. */
void quota_account_fixed(struct pool_part *part, int64_t bytes);
void quota_account_timers(struct partition *p, int sign);
/* Between quota_defer() and quota_settle(), which nest, other threads do not see the quota that
 * this thread takes from a pool that evicts. They therefore neither evict nor demote for changes
 * that may still be rolled back. The caller holds a partition's lock throughout. */
void quota_defer(void);
void quota_settle(struct store *store);
/* quota_release() returns a part's unused quota to the pool if it is more than a small reserve. */
void quota_release(struct pool_part *part);

/* partition_claim() claims the next eviction victim that is not protected by a large write. The
 * caller evicts or unclaims it before unlocking. It returns NULL if there is no victim. */
loom_entry *partition_claim(struct pool_part *part, struct loom_evict_request *request);
/* partition_unclaim() returns a claimed or cold entry to the eviction policy. */
void partition_unclaim(struct partition *p, loom_entry *e);
/* partition_revive() returns e to the eviction policy if it is claimed or cold. Call it before e is
 * changed. */
static inline void partition_revive(struct partition *p, loom_entry *e)
{
    if (e->size_flags & (ENTRY_CLAIMED | ENTRY_UNTRACKED)) partition_unclaim(p, e);
}

/* ---- compact.c ------------------------------------------------------------------------------- */

#define CHURN_BATCH_BYTES (32 << 10)
void compact_note_churn(struct partition *p);
/* compact_count_churn() records that `bytes` were added to the partition or removed from it. */
static inline void compact_count_churn(struct partition *p, int64_t bytes)
{
    p->churn_bytes += bytes < 0 ? -bytes : bytes;
    if (__builtin_expect(p->churn_bytes >= CHURN_BATCH_BYTES, 0)) compact_note_churn(p);
}
/* compact_allocation() implements relocate() of struct loom_heap. */
void *compact_allocation(struct partition *p, void *at, size_t bytes, int64_t *budget);

/* ---- dry_run.c ---------------------------------------------------------------------------- */

/* dry_run_found() returns the result of a lookup during a dry run. e is the entry from the index,
 * or NULL. */
loom_entry *dry_run_found(const struct store_key *key, loom_entry *e);
/* dry_run_put() records that the key would get a value of this size and kind. */
void dry_run_put(const struct store_key *key, const loom_entry *old, uint64_t bytes, uint8_t kind,
                 bool expires);
/* dry_run_grow() records that the key would grow by this many bytes. */
void dry_run_grow(const struct store_key *key, const loom_entry *e, uint64_t bytes);

/* ---- partition.c -------------------------------------------------------------------------- */

#define INDEX_TICK_BUCKETS 64 /* Number of buckets that one maintenance tick rehashes. */

/* partition_expired() continues the scan that removes expired keys, and returns their number. */
uint64_t partition_expired(struct partition *p, uint32_t budget_us);

/* partition_flush() flushes a physical database, or all if db is negative (flush.c). Where that
 * removes keys one by one, it uses the scan callback partition_remove_flushed(). */
void partition_flush(struct partition *p, int db, bool is_sync);
void partition_remove_flushed(void *p, loom_entry *e);
static inline void partition_count_keys(struct partition *p, uint8_t db, int64_t n,
                                        int64_t n_expiring)
{
    METRIC_ADD(p->stats.n_items, (uint64_t)n);
    METRIC_ADD(p->db_items[db], (uint64_t)n);
    if (n_expiring == 0) return;
    METRIC_ADD(p->stats.n_expiring, (uint64_t)n_expiring);
    METRIC_ADD(p->db_expiring[db], (uint64_t)n_expiring);
    METRIC_ADD(p->part_of[db]->n_expiring, (uint64_t)n_expiring);
}
void partition_touch(struct partition *p, loom_entry *e, uint64_t hash);
/* entry_expire() sets the expiry field of the entry itself. Unlike partition_expire(), it updates
 * neither the object, the checksum nor the watchers. *e may move. */
int entry_expire(const struct store_key *key, loom_entry **e, uint64_t expires_ms);

/* ---- the operations that effects_keys.c and effects_objects.c wrap --------------------------- */

struct object;
int partition_put_plain(const struct store_key *key, const struct store_put *put, loom_entry **ret);
int partition_expire_plain(const struct store_key *key, loom_entry *e, uint64_t expires_ms,
                           loom_entry **ret);
int partition_edit_plain(const struct store_key *key, loom_entry *e, uint64_t bytes, char **ret_at);
/* value_trim() frees the spare capacity of an uncompressed string, if a copy fits in memory. */
void value_trim(const struct store_key *key);
int partition_change_plain(const struct store_key *key, loom_entry **e, struct object **ret);

/* ---- logged.c -------------------------------------------------------------------------------- */

/* logged_locked() sets the mode of a partition of a logged store that has just been locked. */
void logged_locked(struct partition *p);

/* ---- value.c ------------------------------------------------------------------------------ */

/* value_pack() converts a value to its stored form: unchanged, compressed, or in a blob. *ret_made
 * is NULL, or a new blob that *ret points into and that the caller drops after installing the
 * value. It returns 0 or LOOM_E_NOMEM. */
int value_pack(const struct store *store, const struct store_put *put, struct stored_value *ret,
               struct blob **ret_made);
uint64_t value_blob_charge(const struct blob *blob);

/* ---- object.c ----------------------------------------------------------------------------- */

/* object_expire() implements partition_expire() for an object that has ends_ms set. */
int object_expire(const struct store_key *key, loom_entry **e, uint64_t expires_ms);

/* ---- marks ----------------------------------------------------------------------------------- */

void entry_set_marks(struct partition *p, loom_entry *e);
/* entry_before_change() must be called before e is changed or removed. It shows the entry to the
 * owner of each mark that it lacks (extension.h). */
static inline void entry_before_change(struct partition *p, loom_entry *e)
{
    if (__builtin_expect((e->size_flags & ENTRY_MARKS) != p->marks, 0)) entry_set_marks(p, e);
}

/* ---- watch.c ------------------------------------------------------------------------------ */

struct watch {
    struct index_node node; /* This member must be first. */
    /* The key's wait queues, and the clients that yield to them (waiter.h). */
    struct waiter *queues, *yielding;
    uint64_t version, first_hash; /* Unlike node.hash, first_hash does not change in a SWAPDB. */
    /* Deadline of the blocked clients' priority, or 0 if no command has yielded yet. */
    uint64_t priority_ends_ms;
    uint32_t n_signaled, n_announced;
    uint32_t n_waiters[2]; /* Number of local waiters, indexed like partition_waiting.n_keys. */
    /* Each bit is a types_kind() for which a write would wake no waiter that is not awake yet. */
    uint32_t woken_kinds;
    uint32_t refs;
    uint16_t key_bytes;
    uint8_t db;
    char key[];
};

/* waiters_wake() signals the first waiter of each matching queue after a write. `holds` is the type
 * of the key's new value, or NULL for a string or a removed key. */
void waiters_wake(struct watch *watch, const struct loom_type *holds);
/* proxies_sweep() removes the proxies that have timed out, and the proxies of clients that did not
 * respond to a signal in time. */
void proxies_sweep(struct partition *p, uint64_t now_ms);

/* It returns NULL if the key is absent. */
loom_entry *watch_entry(struct partition *p, const struct watch *watch);
/* It returns NULL if the key is not watched. */
struct watch *watch_find(const struct store_key *key);

/* watch_notify() notifies the watchers and blocked clients of e that it was written or is being
 * removed. */
static inline void watch_notify(struct partition *p, loom_entry *e, uint64_t hash, bool leaving)
{
    if (p->watches.n > 0) watch_bump(p, e, hash, leaving);
    if (p->watch_table != NULL && p->watch_table->n_keys > 0)
        p->watch_table->forget(p->watch_table, slice_of(loom_entry_key(e), e->key_bytes),
                               store_db_logical(p->store, loom_entry_db(e)));
}
/* watch_changed() calls watch_notify() and also notifies the observer of changes (observer.h). */
static inline void watch_changed(struct partition *p, loom_entry *e, uint64_t hash, bool leaving)
{
    watch_notify(p, e, hash, leaving);
    if (__builtin_expect(LOAD_RELAXED(p->notifies_changes), 0)) observer_notify_entry_change(p, e);
}
/* watch_bump_all() invalidates the watches of the keys of a database before it is flushed. */
void watch_bump_all(struct partition *p, uint8_t db);
/* watch_swap_dbs() invalidates the watches of two physical databases and moves each to the other
 * database. Blocked clients thus keep their logical database and their order. */
void watch_swap_dbs(struct partition *p, uint8_t a, uint8_t b);

#endif
