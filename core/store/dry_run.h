/* A dry run measures how much a command would add to the store. It is used to admit large
 * writes.
 *
 * While a dry run is attached to a locked partition, lookups do not count as accesses and nothing
 * changes. partition_put() and partition_remove() only record their effect, and partition_edit()
 * fails with LOOM_E_CANCELLED. The command's own code thus determines the space that it needs, and
 * its conditions are not duplicated elsewhere.
 *
 * A write is large if its own partition cannot free enough memory alone. All partitions then evict
 * after the write, so that a write that fails costs no key. Its keys are protected from eviction
 * for a few seconds, or until the next large write to its pool. A large write is therefore either
 * kept or refused, however the eviction policy treats new entries. */
#ifndef CORE_STORE_DRY_RUN_H
#define CORE_STORE_DRY_RUN_H

#include "core/store/store.h"

/* This many keys are tracked individually and protected. Further keys only add to the totals. */
#define DRY_RUN_KEYS 64u

struct dry_run {
    uint32_t pools; /* The mask of the pools that have valid sizes. */
    struct dry_run_size {
        int64_t bytes; /* Growth that the command would cause. */
        /* Total size that all keys touched by the command would have afterwards. */
        int64_t whole_bytes;
    } sizes[STORE_POOLS];
    uint32_t n_changes;
    uint32_t n_keys;
    struct dry_run_key {
        uint64_t hash;
        int64_t charge; /* Size of the key so far in the dry run, or 0 if it is absent. */
        uint32_t pool;
    } keys[DRY_RUN_KEYS];
};

static inline void dry_run_init(struct dry_run *dry)
{
    dry->pools = dry->n_changes = dry->n_keys = 0;
}
/* dry_run_attach_all() attaches dry to the partitions in set. The caller holds their locks and must
 * call it again with NULL before it releases them. */
void dry_run_attach_all(struct store *store, const struct partition_set *set, struct dry_run *dry);

/* dry_run_admit() admits a write and, in each pool in which the write is large, protects its keys
 * from eviction. The caller holds no lock, and calls store_rebalance() after the write. It returns
 * LOOM_E_NOSPACE if the write could not be kept. */
int dry_run_admit(struct store *store, const struct dry_run *dry, uint64_t now_ms);
/* This is the mask of the pools in which this thread's admitted write has yet to make space. */
extern thread_local uint32_t dry_run_owed_pools;
/* dry_run_protect() protects one key like the keys of a large write. The caller holds its lock. */
void dry_run_protect(const struct store_key *key);
/* dry_run_value_max() returns about the size of the largest value that the key's pool could keep,
 * or UINT64_MAX if no limit applies. The caller holds the key's lock. */
uint64_t dry_run_value_max(const struct store_key *key);
/* dry_run_reserve() admits a value of `bytes` bytes in place of e, which may be NULL, while the
 * key's lock is held. A large value is protected from the evictions that follow the write. Space
 * for a small one is freed at once if may_evict is true.
 * Errors: LOOM_E_NOSPACE, without evicting. A dry run records the size and gets
 * LOOM_E_CANCELLED. */
int dry_run_reserve(const struct store_key *key, const loom_entry *e, uint64_t bytes,
                    bool may_evict);

#endif
