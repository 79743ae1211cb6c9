/* tier.h - the second tier: values that the policy gives up go to a storage backend, and their keys
 * stay.
 *
 *   hot, the policy's --demoted--> cold, oldest first --evicted--> gone
 *          ^------------- a hit ---------/
 *
 * A demoted entry's value is queued for the writer thread, and leaves memory when it is written;
 * the entry keeps a locator (entry.h).  Small values and objects grow cold in memory.  A value that
 * is fetched back keeps its place, so that it leaves again without a write.  None of this changes
 * what a store holds: each replica does it for itself, and no log knows of it.
 *
 * While the tier covers the memory limit (tier_covers) nothing is evicted for it: writes borrow,
 * and store_rebalance() demotes until a sixteenth of the memory is free.  Keys are evicted, coldest
 * first, when the backend is nearly full or cold entries fill two thirds of the memory.  When the
 * backend fails or hangs, the limit is enforced as if there were none.
 *
 * value_read() of a value that is not in memory waits for the backend with the lock held.  So who
 * can wait without it calls tier_fetch() first.
 *
 * Thread: [any-thread], without a partition's lock, but for what is marked.
 */
#ifndef CORE_STORE_TIER_H
#define CORE_STORE_TIER_H

#include "core/store/store.h"

#define TIER_READERS_MAX 64u

struct tier_settings {
    const struct plugin *backend;
    const struct option_setting *options; /* of its INI section */
    size_t n_options;
    uint64_t max_stored_bytes;
    uint32_t n_readers;
    uint32_t timeout_ms; /* a backend that has not answered for so long hangs */
    bool is_warm;        /* take what tier_save() has left; not for a logged store */
    /* On any thread.  woken: a fetch has ended, or there is room.  loaded: once, if is_warm. */
    void (*woken)(void *arg);
    void (*loaded)(void *arg, const struct error *failure);
    /* A warm start has found values other than strings, and the last run had other types.  0, or
     * no hook: all values are dropped.  An error ends the start and leaves them in the backend. */
    int (*types_changed)(void *arg, struct error *error);
    /* What a log says cannot be applied without a value that is lost: end the process at once, for
     * any reply would be of a state that no replay comes to. */
    void (*fatal)(void *arg, const struct error *why);
    void *arg;
};

/* tier_open - start the backend; before any data.  tier_start - its threads; with is_warm no
 * command may run until loaded().  store_close() ends both.  [init] */
int tier_open(struct store *store, const struct tier_settings *settings, struct error *error);
int tier_start(struct store *store, struct error *error);
/* tier_halt - end the threads: no hook is called any more.  Values can still be read. */
void tier_halt(struct store *store);
/* tier_save - after that, when no command runs any more: put what is only in memory, objects
 * excepted, for so long at most, and seal it all for a warm start. */
int tier_save(struct store *store, uint32_t within_ms, uint64_t *ret_n_keys, struct error *error);
bool store_has_tier(const struct store *store);
/* tier_covers - it can make room in memory.  One relaxed load; also with a lock held. */
bool tier_covers(const struct store *store);
/* tier_is_behind - memory is over its limit until the writer has caught up: add nothing now. */
bool tier_is_behind(const struct store *store);

enum tier_value {
    TIER_READY,  /* in memory, or there is none */
    TIER_COMING, /* a fetch is under way, or there is no room for another yet */
    TIER_ASKED,  /* one has begun now */
    TIER_FAILED  /* the last one has; a store without a log has dropped the key instead */
};
/* tier_fetch - bring a key's value into memory.  *budget_bytes: of one command's values; it is
 * counted down, and once it is used up all further ones are TIER_READY. */
enum tier_value tier_fetch(const struct store_key *key, int64_t *budget_bytes, uint64_t now_ms);
int64_t tier_fetch_budget_bytes(const struct store *store);

struct tier_status {
    uint64_t n_values, stored_bytes, capacity_bytes; /* of the backend */
    uint64_t n_cold, cold_bytes;                     /* in memory */
    uint64_t n_writes, written_bytes, n_write_errors;
    uint64_t n_reads, read_bytes, n_read_errors;
    uint64_t n_locked_reads; /* of those: with a partition's lock held */
    int64_t write_failure;   /* LOOM_E_* of the last batch */
    int64_t read_failure;    /* of a read in the last minute */
    bool hangs;
};
void tier_status(const struct store *store, struct tier_status *ret);

#endif
