/* This header is for the internal plugins that extend the store itself. It defines the three points
 * where they attach: the storage tier, the marks and the table of watched keys. It then declares
 * the low-level operations that such plugins need. Commands use store.h instead.
 *
 * Thread: a function or callback that takes a partition, or a part of a pool, runs with that
 * partition's lock held. Callbacks run on any thread.
 * Cost: an unused extension point costs one branch. */
#ifndef CORE_STORE_EXTENSION_H
#define CORE_STORE_EXTENSION_H

#include "core/store/policy.h"
#include "core/store/pool.h"

struct command;
struct object;

/* ---- the storage tier ------------------------------------------------------------------------ */

enum tier_value {
    TIER_READY,         /* The value is in memory, or the key does not exist. */
    TIER_PENDING,       /* A fetch is in progress, or another fetch cannot be started yet. */
    TIER_FETCH_STARTED, /* This call has started a fetch. */
    TIER_FAILED /* The last fetch failed. A store that is not logged drops the key instead. */
};

/* A storage tier keeps values outside memory. It gives their entries a locator, and moves entries
 * of the shared pool from the eviction policy to the partition's cold list. The store tests for
 * both states inline (entry.h). It and other plugins reach the tier only through this table. */
struct tier_ops {
    /* remove_cold() takes e off the cold list. promote() also returns it to the policy. */
    void (*remove_cold)(struct partition *p, loom_entry *e);
    void (*promote)(struct partition *p, loom_entry *e);
    /* cold_victim() returns the oldest cold entry that may be evicted, or NULL. The entry is
     * promoted first, so that the caller can treat it like a fallback victim. */
    loom_entry *(*cold_victim)(struct partition *p);
    /* next_victim() replaces policy_victim() for a part that has cold entries. */
    loom_entry *(*next_victim)(struct pool_part *part, struct loom_evict_request *request,
                               uint64_t *ret_hash, bool *ret_is_fallback);
    /* demote_stored() demotes a victim instead of evicting it, if the backend already has its
     * value. It returns true if it did so. */
    bool (*demote_stored)(struct partition *p, loom_entry *e, uint64_t hash, bool is_fallback);
    /* release() releases the location in the backend of an entry that has a locator. */
    void (*release)(struct partition *p, loom_entry *e);

    /* read() reads the stored form of the offloaded value of e into `to`, which must be large
     * enough. It returns the errors of value_read(). */
    int (*read)(struct partition *p, loom_entry *e, char *to);
    /* hold() returns a blob that has the length of the offloaded value but not its bytes. While
     * that blob exists, read_hold() can read the bytes without the partition's lock, even if e is
     * changed or removed. hold() returns NULL if memory is exhausted. */
    struct blob *(*hold)(struct partition *p, loom_entry *e);
    bool (*is_hold)(const struct blob *blob);
    int (*read_hold)(const struct blob *hold, char *to);
    /* locate() returns the location, the checksum and the length of the value of a hold(). */
    struct locator (*locate)(const struct blob *hold);
    /* repair() replaces the offloaded value of e with an intact copy, unless memory is too full. */
    void (*repair)(struct partition *p, loom_entry *e, struct blob *value);
    /* keep() is hold() for an undo record, and is_hold() is true for its result too. Instead of
     * reading the value, restore() makes it that of the key again. *e is the key's entry or NULL,
     * before and after the call. The only error is LOOM_E_NOMEM. */
    struct blob *(*keep)(struct partition *p, loom_entry *e);
    int (*restore)(const struct store_key *key, struct blob *kept, loom_entry **e);
    /* lose() gives a key a value that cannot be read, and has the type, the uncompressed size and
     * the expiry time of v. The only error is LOOM_E_NOMEM. */
    int (*lose)(const struct store_key *key, const struct stored_value *v);
    /* read_later() queues a background read of the value of e. done() is called once, without any
     * lock, and borrows the bytes. Its rc is a result of read_hold() or LOOM_E_CANCELLED. If the
     * function returns LOOM_E_NOMEM or LOOM_E_CORRUPT, done() is not called. */
    int (*read_later)(struct partition *p, loom_entry *e,
                      void (*done)(void *arg, int rc, struct loom_slice value), void *arg);

    /* The caller of the remaining functions holds no partition lock.
     *
     * fetch() starts loading a key's value into memory. *budget_bytes limits the total size of one
     * command's values. It begins as fetch_budget_bytes(), and is reduced by the size of this
     * value. Once it is used up, the function returns TIER_READY without fetching. */
    enum tier_value (*fetch)(const struct store_key *key, int64_t *budget_bytes, uint64_t now_ms);
    int64_t (*fetch_budget_bytes)(const struct store *store);
    /* fetch_ahead() starts fetching the values of a command that will run soon. The arguments must
     * match the command's arity. It returns the highest result of fetch(). */
    enum tier_value (*fetch_ahead)(struct store *store, const struct command *command,
                                   uint32_t argc, const struct loom_slice *argv, uint8_t db,
                                   uint64_t now_ms);
    /* is_congested() returns true if a write backlog or a hung backend delays all fetches. */
    bool (*is_congested)(const struct store *store);
    /* rebalance() frees memory after a write. In a logged store it may briefly wait for I/O. */
    void (*rebalance)(struct store *store, uint64_t now_ms);
    /* surplus_items() estimates how many cold keys must be evicted because the backend is nearly
     * full or cold entries use too much memory. It costs O(partitions). */
    int64_t (*surplus_items)(const struct store *store);
    uint64_t (*stored_bytes)(const struct store *store);
    int64_t (*spare_bytes)(const struct store *store); /* The capacity that no entry uses. */
    /* store_close() calls halt(), which ends all background reads. It then closes the marks, whose
     * owners drop their holds, and calls close(), which detaches and frees the tier. */
    void (*halt)(struct store *store);
    void (*close)(struct store *store);
};

/* ---- marks ----------------------------------------------------------------------------------- */

/* A mark lets a plugin visit every entry as it was at one instant, while writes continue. Each
 * entry has one bit per slot, and its partition records which value of the bit means "marked". The
 * owner of a slot unmarks all entries in O(1). It then scans the index in steps, and marks the
 * entries that it visits. New entries are created marked. */
enum mark_slot { MARK_CHECKPOINT, MARK_DIGEST, MARK_SLOTS };

struct mark_ops {
    /* before_change() runs before an unmarked entry is changed or removed. It may take a reference
     * to the value, but must not change the partition. The store marks the entry. */
    void (*before_change)(struct partition *p, loom_entry *e);
    /* before_clear() runs before partition_clear() removes entries. A flush does not call it. */
    void (*before_clear)(struct partition *p);
    /* is_busy() returns true if flushed entries should wait for the scan while memory allows. */
    bool (*is_busy)(const struct partition *p);
    /* close() frees the slot's state during store_close(). */
    void (*close)(struct store *store);
};

static inline bool entry_is_marked(const struct partition *p, const loom_entry *e,
                                   enum mark_slot slot)
{
    return ((e->size_flags ^ p->marks) & ENTRY_MARK(slot)) == 0;
}
static inline void entry_mark(const struct partition *p, loom_entry *e, enum mark_slot slot)
{
    e->size_flags ^= (e->size_flags ^ p->marks) & ENTRY_MARK(slot);
}

/* ---- watched keys ---------------------------------------------------------------------------- */

/* A watch table implements WATCH for clients that may be connected to another node. A plugin owns
 * it, and sets partition.watch_table in a range of partitions. Database numbers are logical. */
struct watch_table {
    uint32_t n_keys; /* forget() is not called while this is 0. */
    uint64_t clock;  /* The version of the keys that have just been added. */
    /* add() watches a key, which may or may not exist now. It returns 0 or LOOM_E_NOMEM. */
    int (*add)(struct watch_table *table, struct loom_slice name, uint8_t db, bool exists);
    /* forget() runs when a key is written or removed. */
    void (*forget)(struct watch_table *table, struct loom_slice name, uint8_t db);
    /* forget_db() removes the watched keys of a database, or of all databases if db is negative. It
     * removes keys that did not exist only if absent_too is set. */
    void (*forget_db)(struct watch_table *table, int db, bool absent_too);
};

/* ---- attaching ------------------------------------------------------------------------------- */

/* A plugin sets its pointers during initialization. They are NULL until then. */
struct store_extensions {
    const struct tier_ops *tier;
    void *tier_state;
    /* Relaxed atomic. True while the tier can free memory, so that the limit needs no evictions. */
    bool tier_handles_limit;
    bool tier_has_damage;   /* Atomic. The tier sets it, and the plugin that repairs clears it. */
    bool has_set_restore;   /* Relaxed atomic. True if this node has set a phase itself. */
    uint64_t restore_stamp; /* See restore.h. */
    int64_t cluster_items;  /* Relaxed atomic. The number of keys in all Raft groups, or 0. */
    const struct mark_ops *marks[MARK_SLOTS];
    void *mark_states[MARK_SLOTS];
    int64_t flushed_bytes; /* Relaxed atomic. The store's flushed entries and tables (flush.h). */
};
static inline struct store_extensions *store_extensions(const struct store *store)
{
    return (struct store_extensions *)(uintptr_t)store;
}
static inline const struct tier_ops *store_tier(const struct store *store)
{
    return store_extensions(store)->tier;
}
static inline bool store_has_tier(const struct store *store) { return store_tier(store) != NULL; }
static inline bool blob_is_tier_hold(const struct store *store, const struct blob *blob)
{
    return blob != NULL && store_has_tier(store) && store_tier(store)->is_hold(blob);
}

/* ---- low-level operations -------------------------------------------------------------------- */

/* store_key_make_physical() is like store_key_make(), but takes a physical database number, as
 * entries store it. */
void store_key_make_physical(const struct store *store, struct loom_slice name, uint8_t physical,
                             struct store_key *ret);
/* store_set_db_map() replaces the map from logical to physical databases before any client is
 * served. It locks all partitions, and costs O(keys) if a database changes its pool. */
void store_set_db_map(struct store *store, const uint8_t physical[STORE_DBS]);
/* store_inline_max() returns the largest size of a value that is stored next to its key. */
uint32_t store_inline_max(const struct store *store, uint8_t kind);

enum quota_mode {
    QUOTA_EVICT, /* Evict from this partition, or borrow if it is well below its fair share. */
    QUOTA_BORROW /* Never evict or refuse, because the current entry must stay (EXPIRE, RENAME). */
};
/* quota_release_all() returns all unused quota of a part to its pool. */
void quota_release_all(struct pool_part *part);
/* quota_range() returns the number of partitions in which the calling thread may evict for the
 * pool's limit, and stores the first in *ret_first. */
uint32_t quota_range(const struct pool *pool, uint32_t *ret_first);
/* entry_is_kept() returns true if store_keep_dbs() or a restore protects e. */
bool entry_is_kept(const struct store *store, const loom_entry *e);
/* protected_keys_active() returns true while the keys of the last large write are protected from
 * eviction. protected_keys_has() tests whether a hash belongs to one of them. */
static inline bool protected_keys_active(const struct pool *pool, uint64_t now_ms)
{
    return now_ms < LOAD_RELAXED(pool->protected_keys.until_ms);
}
bool protected_keys_has(const struct pool *pool, uint64_t hash);

/* partition_install() makes v the value of key. It inserts an entry if old is NULL. Otherwise it
 * replaces old and keeps its eviction state. If v->at is NULL, the caller fills in the value
 * part. */
int partition_install(const struct store_key *key, loom_entry *old, const struct stored_value *v,
                      enum quota_mode mode, loom_entry **ret);
/* partition_recharge() adds `bytes`, which may be negative, to the size of a database, even
 * if that exceeds the limit. */
void partition_recharge(struct partition *p, uint8_t db, int64_t bytes);
/* partition_evict() removes an eviction victim. The policy sees the removal as a deletion, unless
 * its evict() returned the entry and the entry is still claimed. */
void partition_evict(struct partition *p, loom_entry *e, uint64_t hash);
/* partition_remove_expired() removes an expired entry. p is a struct partition, so that the
 * function can be a scan callback. */
void partition_remove_expired(void *p, loom_entry *e);
/* locator_rebuild() replaces e in the index with a new entry that has this locator and expiry time.
 * e must be neither claimed nor cold. If memory is exhausted, it returns NULL and nothing has
 * changed. */
loom_entry *locator_rebuild(struct partition *p, loom_entry *e, const struct locator *locator,
                            uint64_t expires_ms);
/* watch_bump() notifies the local watchers and blocked clients of e that it was written, or is
 * being removed. */
void watch_bump(struct partition *p, loom_entry *e, uint64_t hash, bool leaving);

/* value_unpack() converts *view from the stored form for `type` to the bytes that clients see. On
 * failure it has released the view. */
int value_unpack(uint8_t type, struct value_view *view);
/* value_account() updates the compression statistics when e is added (sign +1) or removed (sign
 * -1). */
void value_account_compressed(struct partition *p, loom_entry *e, int sign);
static inline void value_account(struct partition *p, loom_entry *e, int sign)
{
    if (entry_type(e) == ENTRY_TYPE_STRING_LZ4) value_account_compressed(p, e, sign);
}
/* object_own() makes the object of *e unshared. It is the part of partition_change() that snapshot
 * loading also needs. */
int object_own(const struct store_key *key, loom_entry **e, struct object **ret);

#endif
