/* A logged store is a store in which every write comes from a Raft log.
 *
 * After store_set_logged(), a store differs from an in-memory store as follows:
 * - Writes happen between partition_apply() and partition_unlock(). They use the log entry's
 *   timestamp as the clock and depend only on the state, the arguments and that timestamp.
 * - Reads change nothing. An expired entry is not found, but it stays until a log entry removes it.
 * - Applying a write never evicts. The memory limit is enforced when the write is proposed
 *   (logged_reserve()), so only writes in flight can exceed the limit.
 * - Active expiry does not remove entries. logged_expired() reports them for a proposal.
 * - store_rebalance() evicts nothing. logged_rebalance() selects victims when the limit is
 *   exceeded.
 *
 * An eviction victim is first claimed, which means that it is marked but still served. The claim
 * ends with logged_evict() when the log entry that lists the victim is applied, or with
 * logged_restore() if the proposal fails. Overwriting a claimed entry returns it to the eviction
 * policy, but the log entry still removes it on every node.
 *
 * Callbacks receive a key (struct loom_key) in the form that the Raft log needs: db is the logical
 * database, as store_key_make() expects. The hash is local to this node. The key bytes are borrowed
 * from the entry and valid only during the callback. Callbacks run with the partition's lock held
 * and must not call the store. store_swap_dbs() cancels the claims in both databases, because their
 * logical numbers then refer to other keys. */
#ifndef CORE_STORE_LOGGED_H
#define CORE_STORE_LOGGED_H

#include "core/store/store.h"

/* store_set_logged() makes the store a logged store permanently. Call it during initialization,
 * while the store is empty. */
void store_set_logged(struct store *store);
bool store_logged(const struct store *store);

/* partition_apply() locks a partition like partition_lock(), for applying Raft log entries. Lookups
 * then remove entries that have expired by stamp_ms. partition_unlock() releases the lock.
 * partition_set_apply() does the same for several partitions. */
void partition_apply(struct partition *p, uint64_t timestamp_ms);
void partition_set_apply(const struct partition_set *set, struct store *store,
                         uint64_t timestamp_ms);
/* partition_freeze() is called before and after a read-only command under partition_apply(). Such a
 * command runs only on the node where its client waits, so its lookups must not remove expired
 * entries. */
static inline void partition_freeze(struct partition *p, bool frozen) { p->frozen = frozen; }

/* A reservation records the space that a proposal has reserved and the victims that it has claimed.
 * It starts zeroed and may accumulate several calls. Release it with logged_settled() as soon as
 * the proposal has been applied or has failed. */
struct logged_reservation {
    int64_t bytes, items;                 /* Expected growth of the store. */
    int64_t claimed_bytes, claimed_items; /* Size and number of the claimed victims. */
};
/* logged_reserve() reserves space before a write to partition p is proposed, and adds it to
 * *reservation. bytes and items are the estimated growth and may be 0. If space is short, the
 * function takes the lock, claims victims in p until the write fits, and calls victim() for each.
 *
 * A partition that is well below its fair share borrows instead of evicting (see store.h). No
 * partition evicts here for the excess of other partitions; logged_rebalance() handles that. One
 * call claims at most LOGGED_VICTIMS_MAX victims, and any remaining shortfall exceeds the limit.
 *
 * Errors: LOOM_E_NOSPACE if space is short and the policy cannot evict, or if the write exceeds the
 * whole limit. The reservation is then unchanged, and the caller must refuse the write.
 * Cost: O(1) without locking while there is free space.
 * Thread: any. */
#define LOGGED_VICTIMS_MAX 1024
int logged_reserve(struct partition *p, int64_t bytes, int64_t items,
                   struct logged_reservation *reservation,
                   void (*victim)(void *arg, const struct loom_key *key), void *arg,
                   uint64_t now_ms);
/* logged_reserve_spread() is like logged_reserve(), for a large write or a write to several keys.
 * It claims victims in partitions [first, first + n), which free their proportional share of the
 * space. The rest counts as the node's excess over the limit. */
int logged_reserve_spread(struct store *store, uint32_t first, uint32_t n, int64_t bytes,
                          int64_t items, struct logged_reservation *reservation,
                          void (*victim)(void *arg, const struct loom_key *key), void *arg,
                          uint64_t now_ms);
/* logged_has_space() returns true if this much can be reserved without evicting. It costs a few
 * relaxed loads. */
bool logged_has_space(struct store *store, int64_t bytes, int64_t items);
/* logged_settled() releases a reservation and resets it to zero. */
void logged_settled(struct store *store, struct logged_reservation *reservation);
/* logged_rebalance() claims victims if the node exceeds its limit, or will when all writes in
 * flight have been applied. It chooses the partition in [first, first + n) with the largest share
 * and calls victim() for up to about a hundred of its entries.
 * Returns: that partition, in which case the caller should call again. It returns NULL if there is
 * no excess or no partition has more victims.
 * Cost: a few relaxed loads when there is no excess.
 * Thread: any. */
struct partition *logged_rebalance(struct store *store, uint32_t first, uint32_t n,
                                   struct logged_reservation *reservation,
                                   void (*victim)(void *arg, const struct loom_key *key), void *arg,
                                   uint64_t now_ms);
/* logged_claim() serves a caller that enforces a limit of its own on partitions [first, first + n).
 * It claims victims in the largest of them that has any, until they amount to `bytes` and `items`
 * or about a hundred are claimed. It adds them to *reservation and calls victim() for each.
 * logged_refuse() counts a write that such a caller refuses, and returns LOOM_E_NOSPACE.
 * Thread: any. Both functions take a partition's lock. */
void logged_claim(struct store *store, uint32_t first, uint32_t n, int64_t bytes, int64_t items,
                  struct logged_reservation *reservation,
                  void (*victim)(void *arg, const struct loom_key *key), void *arg,
                  uint64_t now_ms);
int logged_refuse(struct partition *p);
/* logged_evict() evicts a key that the Raft log entry being applied lists as a victim. It returns
 * true if the key existed. */
bool logged_evict(const struct store_key *key);
/* logged_evict_expiring() is like logged_evict(), but keeps a key that has no expiry time. */
void logged_evict_expiring(const struct store_key *key);
/* logged_restore() cancels the claim on a victim after its proposal failed, if the entry is still
 * claimed. It takes the partition's lock. */
void logged_restore(const struct store_key *key, uint64_t now_ms);
/* logged_growth() returns the memory charged for an entry of this size without an expiry time, for
 * use in reservations. That is its size class plus the size of its blob, if any. Compression may
 * reduce the actual charge. */
int64_t logged_growth(const struct store *store, size_t key_bytes, uint64_t value_bytes);

/* logged_expired() calls each() for up to LOGGED_EXPIRED_MAX keys of a partition that have expired
 * by now_ms, so that their removal can be proposed. It returns their number. Each call is a bounded
 * step that resumes the previous scan and also advances rehashing. It takes the lock. A key may be
 * reported again until a log entry removes it. */
#define LOGGED_EXPIRED_MAX 256
uint32_t logged_expired(struct store *store, uint32_t partition, uint64_t now_ms,
                        uint32_t budget_us, void (*each)(void *arg, const struct loom_key *key),
                        void *arg);
/* logged_expire() removes a key if it has expired by the timestamp of the log entry being applied.
 * It returns true if it removed the key. */
bool logged_expire(const struct store_key *key);

#endif
