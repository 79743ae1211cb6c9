/* logged.h - a store whose every change comes out of a log.
 *
 * store_set_logged() makes the difference to a volatile store:
 *   - changes happen between partition_apply() and partition_unlock(), with the entry's own time
 *     stamp for a clock, and depend on state, arguments and stamp alone;
 *   - reads change nothing: an expired entry is not found, but stays until the log removes it;
 *   - applying a change never evicts: the limit is enforced before, when it is proposed
 *     (logged_reserve), and what is in flight is the only overshoot;
 *   - housekeeping finds expired entries (logged_expired) for a proposal instead of removing them;
 *   - store_rebalance() does nothing: victims for an overshoot are named by logged_rebalance().
 *
 * A victim is claimed (it stays and is served) until the log entry that names it is applied:
 * logged_evict(), or the proposal fails: logged_restore().  An overwrite of a claimed entry first
 * gives it back to the policy; the log entry removes it all the same, on every node.
 *
 * Keys are named (struct loom_key) as a log carries them: db is the logical one, which
 * store_key_make() wants; hash is this node's.  The bytes are borrowed from the entry: good for the
 * call.  Naming happens with the partition's lock held: the callback must not call the store.
 * store_swap_dbs() gives the victims of both databases back: their names mean others now.
 */
#ifndef CORE_STORE_LOGGED_H
#define CORE_STORE_LOGGED_H

#include "core/store/store.h"

/* store_set_logged - [init], before any data.  Not undone. */
void store_set_logged(struct store *store);
bool store_logged(const struct store *store);

/* partition_apply - like partition_lock(), for applying log entries: lookups remove what has
 * expired by stamp_ms.  partition_unlock() ends it.  For several: partition_set_apply(). */
void partition_apply(struct partition *p, uint64_t stamp_ms);
void partition_set_apply(const struct partition_set *set, struct store *store, uint64_t stamp_ms);
/* partition_freeze - within such a hold, around a command that only reads.  It runs where its
 * client waits and on no other member, so its lookups must not remove what has expired. */
static inline void partition_freeze(struct partition *p, bool frozen) { p->frozen = frozen; }

/* What a proposal has promised or taken in advance; to be given back with logged_settled() as soon
 * as it has been applied, or has failed.  Starts as zeros; may gather several reservations. */
struct logged_reservation {
    int64_t bytes, items;                 /* growth expected */
    int64_t claimed_bytes, claimed_items; /* of its victims */
};
/* logged_reserve - [any-thread] before a write of about bytes and items (of growth; 0: none) into
 * partition p is proposed: where there is no room it takes the lock, claims victims of p until
 * there is, names each.  A partition under its share borrows instead (see store.h), and no
 * partition pays for what others owe: ask logged_rebalance() for that.  At most LOGGED_VICTIMS_MAX
 * victims per call; what is still lacking then is overshoot.  Adds to the reservation.  O(1)
 * without the lock while there is room.  LOOM_E_NOSPACE: there is no room and the policy evicts
 * nothing, or it is more than the limit as a whole: refuse the write; the reservation is as it
 * was. */
#define LOGGED_VICTIMS_MAX 1024
int logged_reserve(struct partition *p, int64_t bytes, int64_t items,
                   struct logged_reservation *reservation,
                   void (*victim)(void *arg, const struct loom_key *key), void *arg,
                   uint64_t now_ms);
/* logged_reserve_spread - the same for a large write, or one of several keys: its victims are out
 * of partitions [first, first + n), which pay their share of it; the rest is the node's
 * overshoot. */
int logged_reserve_spread(struct store *store, uint32_t first, uint32_t n, int64_t bytes,
                          int64_t items, struct logged_reservation *reservation,
                          void (*victim)(void *arg, const struct loom_key *key), void *arg,
                          uint64_t now_ms);
/* logged_has_room - could so much be reserved without a victim?  A few relaxed loads. */
bool logged_has_room(struct store *store, int64_t bytes, int64_t items);
void logged_settled(struct store *store,
                    struct logged_reservation *reservation); /* and sets it to zero */
/* logged_rebalance - [any-thread] if the node is over its limit, or will be when all in flight has
 * been applied: claims victims of the partition with the largest share.  Returns that partition
 * with victims named (a hundred or so; call again), NULL: nothing is owed or no partition has more
 * to give.  Partitions only out of [first, first + n).  A few relaxed loads when nothing is
 * owed. */
struct partition *logged_rebalance(struct store *store, uint32_t first, uint32_t n,
                                   struct logged_reservation *reservation,
                                   void (*victim)(void *arg, const struct loom_key *key), void *arg,
                                   uint64_t now_ms);
/* logged_evict - [apply] the log says: this key is a victim.  Absent: nothing.  true: removed. */
bool logged_evict(const struct store_key *key);
/* logged_evict_expiring - the same, but one without an expiry stays. */
void logged_evict_expiring(const struct store_key *key);
/* logged_restore - the proposal failed: the victim is none (if it still is claimed).  Locks. */
void logged_restore(const struct store_key *key, uint64_t now_ms);
/* logged_growth - what an entry of this size without expiry is charged, for reservations: its size
 * class, or that and a blob's.  Compression may make it less. */
int64_t logged_growth(const struct store *store, size_t key_bytes, uint64_t value_bytes);

/* logged_expired - up to LOGGED_EXPIRED_MAX keys of a partition that have expired by now_ms, for a
 * proposal; a bounded step that goes on where the last one ended, and the index's own housekeeping.
 * Takes the lock.  The same key may be named again until the log has removed it. */
#define LOGGED_EXPIRED_MAX 256
uint32_t logged_expired(struct store *store, uint32_t partition, uint64_t now_ms,
                        uint32_t budget_us, void (*each)(void *arg, const struct loom_key *key),
                        void *arg);
/* logged_expire - [apply] remove this key if it has expired by the stamp.  true: removed. */
bool logged_expire(const struct store_key *key);

#endif
