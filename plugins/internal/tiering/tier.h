/* The storage tier moves the values that the eviction policy selects to a storage backend. Their
 * keys stay in memory.
 *
 *   hot (tracked by the policy) --demoted--> cold (oldest first) --evicted--> removed
 *                  ^------------------ a hit ------/
 *
 * The value of a demoted entry is queued for the writer thread and leaves memory once it is
 * written. The entry keeps a locator (entry.h). Small values and objects become cold but stay in
 * memory. A value that is fetched back keeps its location in the backend, so it can be demoted
 * again without a write. None of this changes the content of the store. Each replica manages its
 * own tier, and the Raft log does not record it.
 *
 * While the tier handles the memory limit (tier_handles_limit()), that limit evicts no keys. Writes
 * borrow memory, and store_rebalance() demotes entries until a sixteenth of the memory is free.
 * Keys are evicted, coldest first, when the backend is nearly full or cold entries fill two thirds
 * of the memory. If the backend fails or hangs, the limit is enforced as if there were no tier.
 *
 * The tier serves only the shared pool (pool.h). Entries of other pools are never cold.
 *
 * For a value that is not in memory, value_read() waits for the backend with the partition's lock
 * held. A caller that can wait without the lock should call tier_fetch() first.
 *
 * Thread: any, without a partition's lock, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_TIERING_TIER_H
#define PLUGINS_INTERNAL_TIERING_TIER_H

#include "core/store/extension.h"

#define TIER_READERS_MAX 64u

struct tier_settings {
    const struct plugin *backend;
    const struct option_setting *options; /* The settings from the backend's INI section. */
    size_t n_options;
    uint64_t max_stored_bytes;
    uint32_t n_readers;
    uint32_t timeout_ms;    /* The backend counts as hung if a call takes longer than this. */
    const uint64_t *now_ms; /* The clock that the backend sees. */
    /* True to load the values that tier_save() left (a warm start). It must be false for a logged
     * store. */
    bool is_warm;
    /* These callbacks may run on any thread. woken() is called when a fetch has ended or memory has
     * become free. loaded() is called once after a warm start. */
    void (*woken)(void *arg);
    void (*loaded)(void *arg, const struct error *failure);
    bool (*is_loading)(void *arg); /* It returns true until the node serves, and may be NULL. */
    void *arg;
};

/* tier_open() starts the backend while the store is still empty. tier_start() starts the tier's
 * threads. With is_warm, no command may run until loaded() is called. store_close() undoes both.
 * Call them during initialization. */
int tier_open(struct store *store, const struct tier_settings *settings, struct error *error);
int tier_start(struct store *store, struct error *error);
/* tier_halt() stops the tier's threads, after which no callback is called. Values can still be
 * read. */
void tier_halt(struct store *store);
/* tier_save() prepares a warm start. Call it after tier_halt(), when no more commands run. For at
 * most within_ms, it writes the values that are only in memory, except objects. It then writes a
 * seal that marks the backend's content as complete. */
int tier_save(struct store *store, uint32_t within_ms, uint64_t *ret_n_keys, struct error *error);
/* tier_handles_limit() returns true if the tier can currently free memory, so that the memory limit
 * needs no evictions. It is one relaxed load and may be called with a lock held. */
static inline bool tier_handles_limit(const struct store *store)
{
    return LOAD_RELAXED(store_extensions(store)->tier_handles_limit);
}
/* tier_is_behind() returns true if memory exceeds the limit until the writer thread catches up. The
 * caller should not add data in the meantime. */
bool tier_is_behind(const struct store *store);

/* tier_fetch() and tier_fetch_budget_bytes() implement members of struct tier_ops. */
enum tier_value tier_fetch(const struct store_key *key, int64_t *budget_bytes, uint64_t now_ms);
/* tier_queue_fetch() is like tier_fetch(), but the read may wait for tier_wake_reader(). One
 * wake-up and one call to the backend can then serve many values. */
enum tier_value tier_queue_fetch(const struct store_key *key, int64_t *budget_bytes,
                                 uint64_t now_ms);
void tier_wake_reader(struct store *store);
int64_t tier_fetch_budget_bytes(const struct store *store);

struct tier_status {
    uint64_t n_values, stored_bytes, capacity_bytes; /* Content and capacity of the backend. */
    uint64_t n_cold, cold_bytes; /* Number of cold entries and their size in memory. */
    uint64_t n_writes, written_bytes, n_write_errors;
    uint64_t n_reads, read_bytes, n_read_errors;
    uint64_t n_locked_reads; /* Number of reads made with a partition's lock held. */
    int64_t write_failure;   /* LOOM_E_* code of the last write batch, or 0. */
    int64_t read_failure;    /* LOOM_E_* code of a read that failed in the last minute, or 0. */
    bool hangs;
};
void tier_status(const struct store *store, struct tier_status *ret);

#endif
