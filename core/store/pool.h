/* A pool is a memory limit together with an eviction policy. Each database belongs to one pool. A
 * database with a limit of its own has its own pool. All other databases are in the shared pool,
 * which gets the rest of the node's limit. The item limit and the storage tier apply only to the
 * shared pool. A write evicts only from its own pool, and only its own pool can refuse it.
 *
 * Each partition has one struct pool_part (store.h) for each pool. The index is common to all
 * pools. A database's own pool pays POOL_KEY_BYTES of it for each key, and the shared pool pays any
 * remainder, so the pools together never count less than the store uses.
 *
 * A pool belongs to a logical database. SWAPDB therefore moves the keys to the other pool.
 *
 * Thread: any, without a partition's lock, unless stated otherwise. */
#ifndef CORE_STORE_POOL_H
#define CORE_STORE_POOL_H

#include "core/store/dry_run.h"

#define POOL_SHARED 0u /* The index of the shared pool. The own pool of database n has n + 1. */
#define POOL_KEY_BYTES 12
/* POOLS_EACH iterates over the indexes in a mask of pools. */
#define POOLS_EACH(i, mask)                                                                        \
    for (uint32_t i##_left = (mask), i;                                                            \
         i##_left != 0 && (i = (uint32_t)__builtin_ctz(i##_left), 1); i##_left &= i##_left - 1)

/* The members after `bit` are relaxed atomics. */
struct pool {
    struct store *store;
    uint32_t index, bit;              /* bit is 1 << index, for masks of pools. */
    int64_t max_bytes, max_items;     /* The limits, or 0 for unlimited. */
    int64_t grace_bytes, grace_items; /* The pool may exceed them by this much (restore.h). */
    int64_t large_bytes;              /* The size above which a write is large (dry_run.h). */
    uint64_t written_bytes;           /* See struct loom_eviction_env. */
    /* The most recently chosen policy, as in struct store_policy. */
    const struct plugin *plugin;
    bool only_expiring;
    bool follows_node; /* True if store_swap_policy() also applies to this own pool. */
    /* These keys of the most recent large write are protected from eviction (dry_run.h). Two
     * concurrent large writes may leave a mixture of their keys. */
    struct {
        uint64_t until_ms;
        uint32_t n;
        uint64_t hashes[DRY_RUN_KEYS];
    } protected_keys;
    /* The bytes and items that are not granted to any partition. A negative value means that
     * partitions have borrowed (see store_rebalance()). */
    int64_t free_bytes __attribute__((aligned(64)));
    int64_t free_items;
};

/* store_pools() returns the mask of the pools that are in use. It includes the shared pool. */
uint32_t store_pools(const struct store *store);
struct pool *store_pool_at(const struct store *store, uint32_t index);
/* store_pool() returns the pool of a logical database. */
struct pool *store_pool(const struct store *store, uint8_t db);
/* pool_of_key() needs the lock of the key's partition. */
static inline struct pool *pool_of_key(const struct store_key *key)
{
    return key->partition->part_of[key->key.db]->pool;
}

/* pool_set_policy() prepares a database's own pool for store_set_pools(), or swaps the policy of a
 * pool as store_swap_policy() does. Only one thread at a time may call these three functions. */
int pool_set_policy(struct pool *pool, const struct store_policy *choice, struct error *error);
/* store_set_pools() sets the node's limit and the limit of each logical database at once. A
 * database with the limit 0 is in the shared pool. The function locks all partitions. It costs
 * O(keys) if a database that has keys changes its pool, and these keys lose their eviction
 * order. */
void store_set_pools(struct store *store, uint64_t max_memory, const uint64_t max_bytes[STORE_DBS]);
/* store_keep_dbs() forbids eviction from a mask of logical databases, whatever their policy is. A
 * pool that has such keys evicts its other keys in the order of the index, and then refuses
 * writes. */
void store_keep_dbs(struct store *store, uint32_t dbs);
/* store_keep_db() does the same for one database, independently of that mask. */
void store_keep_db(struct store *store, uint8_t db, bool keeps);
/* store_evicts_from() returns true if such a key of a logical database may be evicted. */
bool store_evicts_from(const struct store *store, uint8_t db, bool has_expiry);
/* pool_policy() returns the name of the pool's policy, such as "sieve" or "volatile-lru". */
#define POOL_POLICY_BYTES 64
const char *pool_policy(const struct pool *pool, char ret[POOL_POLICY_BYTES]);

struct pool_usage {
    int64_t bytes, items;
    uint64_t evictions, oom;
};
/* pool_usage() sums the counters of partitions [first, first + n), for a pool that is or has been
 * in use. */
struct pool_usage pool_usage(const struct pool *pool, uint32_t first, uint32_t n);

/* pool_evicts() returns true if the policy evicts and there are keys that it may evict. */
bool pool_evicts(const struct pool *pool);
/* pool_is_full() returns true if a limit is reached and nothing can be evicted. It costs
 * O(partitions) if the pool cannot evict. */
bool pool_is_full(const struct pool *pool);
/* pool_has_space() returns true if the pool can probably grow by this much without evicting. */
bool pool_has_space(const struct pool *pool, int64_t bytes);
/* pool_uses_tier() returns true if the storage tier currently keeps this pool within its limit. */
bool pool_uses_tier(const struct pool *pool);
/* pool_refuse_write() is quota_refuse() for a caller that has locked no partition. */
int pool_refuse_write(const struct pool *pool);

/* pool_evict_from() evicts from partitions [first, first + n), largest first, until it has freed
 * `bytes` and `items` or has evicted n_most keys. It returns false if it ran out of victims. The
 * caller must be a writer or replay a log if the store is logged. */
bool pool_evict_from(struct pool *pool, uint32_t first, uint32_t n, int64_t bytes, int64_t items,
                     uint64_t n_most, uint64_t now_ms);

#endif
