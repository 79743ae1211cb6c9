/* store_private.h - what the files of this room share; no other room includes it. */
#ifndef CORE_STORE_STORE_PRIVATE_H
#define CORE_STORE_STORE_PRIVATE_H

#include "core/store/catalog.h"
#include "core/store/digest.h"
#include "core/store/dry_run.h"
#include "core/store/observer.h"
#include "core/store/policy.h"
#include "core/store/store.h"
#include "core/store/versions.h"

/* The one checkpoint there may be (checkpoint.h).  Several threads write and read it: all but
 * logical relaxed. */
struct store_checkpoint {
    uint32_t under_way;
    int failed;                 /* LOOM_E_*: cancelled or lost */
    uint8_t logical[STORE_DBS]; /* physical -> logical, as it was at the beginning */
    uint64_t bound, waiting_bytes, waiting_bytes_max;
    uint64_t lock_max_ns, lock_max_cpu_ns;
};
#define CHECKPOINT_BOUND_DEFAULT (64ull << 20)

struct store {
    struct partition *partitions;
    uint32_t n_partitions;
    uint32_t slot_shift; /* slot >> slot_shift is the partition */
    uint64_t hash_seed;
    uint32_t inline_max;
    uint32_t compress; /* enum store_compress */
    uint64_t compress_min;
    uint8_t db_map[STORE_DBS]; /* logical -> physical */
    uint8_t refuse_writes;
    bool logged;
    bool is_covered;               /* relaxed: tier_covers() */
    struct tier *tier;             /* NULL: memory is all */
    uint32_t proxy_grace_ms;       /* relaxed; waiter.h */
    bool had_waiters;              /* relaxed; waiter.h */
    int64_t max_memory, max_items; /* 0: unlimited */
    /* The keys of the newest large write (dry_run.h).  Relaxed: of two at once a mixture stays. */
    struct {
        uint64_t until_ms;
        uint32_t n;
        uint64_t hashes[DRY_RUN_KEYS];
    } spared;
    struct store_checkpoint checkpoint;
    struct observers observers;
    struct fence fence __attribute__((aligned(64)));
    /* What is promised to no partition.  Below zero: partitions owe, see store_rebalance(). */
    int64_t pool_bytes __attribute__((aligned(64)));
    int64_t pool_items;
    struct flight flight_bytes, flight_items;
    struct digest_range digests[DIGEST_RANGES]; /* each under its partition's lock */
    struct catalog catalog;                     /* until Raft groups bring their own */
};

/* store_key_make_physical - as store_key_make(), in a database as entries have it. */
void store_key_make_physical(const struct store *store, struct slice name, uint8_t physical,
                             struct store_key *ret);

static inline bool partition_set_has(const struct partition_set *set, uint32_t i)
{
    return (set->bits[i / 64] >> (i % 64) & 1) != 0;
}

/* ---- limit.c ------------------------------------------------------------------------------ */

enum room_mode {
    ROOM_EVICT, /* evict here, borrow where this partition is under its share */
    ROOM_BORROW /* never evict or refuse here: the entry at hand must stay (EXPIRE, RENAME) */
};
/* room_make - let this partition grow by so much.  LOOM_E_NOSPACE: not even by eviction. */
int room_make(struct partition *p, int64_t bytes, int64_t items, enum room_mode mode);
/* room_make_for - the same for a write that the policy is told of; room->refuse is its answer. */
int room_make_for(struct partition *p, int64_t bytes, int64_t items, enum room_mode mode,
                  struct loom_room *room);
/* room_victim - policy_victim(), or a cold entry, which counts as drawn. */
loom_entry *room_victim(struct partition *p, struct loom_room *room, uint64_t *ret_hash,
                        bool *ret_drawn);
/* room_fits - could an entry of so many bytes be kept at all? */
bool room_fits(const struct partition *p, int64_t bytes, enum room_mode mode);
/* room_use - the growth has happened (or, negative, the shrinking). */
void room_use(struct partition *p, int64_t bytes, int64_t items);
/* room_return - hand slack back to the pool, but for a little; room_return_all: every byte. */
void room_return(struct partition *p);
void room_return_all(struct partition *p);
/* room_under_share - is so much under half a fair share? */
bool room_under_share(const struct store *store, int64_t used, int64_t max);
/* room_refuse - count a write that finds no room; LOOM_E_NOSPACE.  Takes the lock. */
int room_refuse(struct partition *p);
/* room_clear - evict, node-wide, until the pool has so much.  Volatile stores; no lock held. */
void room_clear(struct store *store, int64_t bytes, uint64_t now_ms);
/* room_payer - which of [first, first + n), less those in `empty`, evicts next for the node's
 * overshoot, and how many victims at most before the question is asked again.  NULL: none has
 * anything. */
struct partition *room_payer(struct store *store, uint32_t first, uint32_t n, bool by_bytes,
                             const struct partition_set *empty, uint64_t now_ms,
                             uint32_t *ret_n_victims);

/* ---- dry_run.c ---------------------------------------------------------------------------- */

/* dry_run_found - the index has e, or NULL, for this key: what the command is to see. */
loom_entry *dry_run_found(const struct store_key *key, loom_entry *e);
/* dry_run_put - the key would get a value that takes so many bytes. */
void dry_run_put(const struct store_key *key, const loom_entry *old, uint64_t bytes, bool expires);
/* dry_run_grow - the key would take so many bytes more. */
void dry_run_grow(const struct store_key *key, const loom_entry *e, uint64_t bytes);
static inline bool spared_any(const struct store *store, uint64_t now_ms)
{
    return now_ms < METRIC_READ(store->spared.until_ms);
}
bool spared_has(const struct store *store, uint64_t hash);

/* ---- partition.c -------------------------------------------------------------------------- */

#define INDEX_TICK_BUCKETS 64 /* that housekeeping moves while the index grows or shrinks */

/* partition_expired - each() for at most n_most entries that have expired, which it may remove; a
 * bounded step that goes on where the last one ended.  Returns how many. */
uint64_t partition_expired(struct partition *p, uint32_t budget_us, uint64_t n_most,
                           void (*each)(void *arg, loom_entry *e), void *arg);
/* partition_remove_expired - p is a struct partition. */
void partition_remove_expired(void *p, loom_entry *e);

/* partition_free_entries - all at once; no policy or observer is told, nothing is counted. */
void partition_free_entries(struct partition *p);
/* partition_recharge - its residents weigh so much more, or less; over the limit if need be. */
void partition_recharge(struct partition *p, int64_t bytes);
void partition_touch(struct partition *p, loom_entry *e, uint64_t hash);
/* partition_evict - a victim leaves.  To the policy it is a deletion unless evict() gave it and it
 * is still claimed. */
void partition_evict(struct partition *p, loom_entry *e, uint64_t hash);
/* entry_expire - partition_expire() of the entry itself, whatever its value is. */
int entry_expire(const struct store_key *key, loom_entry *e, uint64_t expires_ms, loom_entry **ret);
/* partition_held - remember how long housekeeping has held the lock. */
void partition_held(struct partition *p, uint64_t start_ns);
/* partition_install - make v the value of key: insert (old NULL) or replace; keeps the policy's
 * state of old.  v->at may be NULL: the caller fills the value part in. */
int partition_install(const struct store_key *key, loom_entry *old, const struct loom_value *v,
                      enum room_mode mode, loom_entry **ret);

/* ---- logged.c ----------------------------------------------------------------------------- */

/* logged_read - this hold of a logged partition's lock is a reader's. */
void logged_read(struct partition *p);
/* partition_claim - the next victim that is not spared; it stays and is served.  NULL: none. */
loom_entry *partition_claim(struct partition *p, struct loom_room *room);
/* partition_unclaim - one that is claimed, or cold, stays after all; the policy has it back. */
void partition_unclaim(struct partition *p, loom_entry *e);
/* partition_revive - before e is changed. */
static inline void partition_revive(struct partition *p, loom_entry *e)
{
    if (e->size_flags & (LOOM_ENTRY_CLAIMED | ENTRY_DRAWN)) partition_unclaim(p, e);
}
/* partition_claim_over - it leaves the count of what is claimed. */
void partition_claim_over(struct partition *p, const loom_entry *e);
/* logged_swapped - names of these physical databases mean others now: no entry will find the
 * victims that were named by them.  Every lock held. */
void logged_swapped(struct store *store, uint8_t a, uint8_t b);

/* ---- value.c ------------------------------------------------------------------------------ */

/* value_pack - how this value is to be kept: as it is, compressed, or as a blob.  *ret_made is
 * NULL, or where *ret lies: to be dropped after the value has been installed.  LOOM_E_NOMEM. */
int value_pack(const struct store *store, const struct store_put *put, struct loom_value *ret,
               struct loom_blob **ret_made);
/* value_unpack - *view is of bytes as they are kept for this type: make it what clients see.  On
 * failure it has been released. */
int value_unpack(uint8_t type, struct value_view *view);
/* value_account - keep raw and packed totals right when e comes (+1) or goes (-1). */
void value_account_compressed(struct partition *p, loom_entry *e, int sign);
static inline void value_account(struct partition *p, loom_entry *e, int sign)
{
    if (loom_entry_type(e) == LOOM_TYPE_STRING_LZ4) value_account_compressed(p, e, sign);
}
uint64_t value_blob_charge(const struct loom_blob *blob);

/* ---- object.c ----------------------------------------------------------------------------- */

/* The halves of partition_change() and partition_settle() that loading a snapshot needs too. */
struct object;
int object_own(const struct store_key *key, loom_entry **e, struct object **ret);
void object_recharge(struct partition *p, struct object *object);
/* object_expire - partition_expire() of an object that has an end. */
int object_expire(const struct store_key *key, loom_entry **e, uint64_t expires_ms);

/* ---- digest.c ----------------------------------------------------------------------------- */

#define ENTRY_DIGESTED 0x40000000u /* the mark; see partition.digest_mark */

/* digest_add_entry - one that does not carry the mark yet.  Returns the work done. */
int64_t digest_add_entry(struct partition *p, loom_entry *e);
void digest_close(struct partition *p);
/* Where p->checksum is not NULL.  digest_add_edit - before e gets this length. */
enum { DIGEST_PUT, DIGEST_REMOVED, DIGEST_EXPIRY_SET, DIGEST_EDITED };
void digest_add_change(struct partition *p, const loom_entry *e, struct slice value, uint64_t how);
void digest_add_edit(struct partition *p, loom_entry *e, uint64_t bytes);

/* ---- checkpoint_keep.c ----------------------------------------------------------------------- */

void checkpoint_preimage(struct partition *p, loom_entry *e);
/* checkpoint_keep - before e is changed or removed: what it was belongs to the checkpoint under
 * way, and to the digest. */
static inline void checkpoint_keep(struct partition *p, loom_entry *e)
{
    if (__builtin_expect(p->checkpointing, 0)) checkpoint_preimage(p, e);
    if (__builtin_expect((e->size_flags & ENTRY_DIGESTED) != p->digest_mark, 0))
        digest_add_entry(p, e);
}
/* checkpoint_fail - the checkpoint is cancelled or lost; the first reason stays. */
int checkpoint_fail(struct store *store, int code);

/* ---- watch.c ------------------------------------------------------------------------------ */

struct watch {
    struct index_node node;          /* first */
    struct waiter *lines, *yielding; /* waiter.h */
    uint64_t version;
    uint64_t turn_ends_ms; /* 0: no command has yielded to this turn */
    uint32_t n_called, n_announced;
    uint32_t n_waiters[2]; /* as partition_waiting.n_keys */
    uint32_t refs;
    uint16_t key_bytes;
    uint8_t db;
    char key[];
};

/* waiters_wake - the key holds a value of this type now; NULL: a string, or nothing. */
struct loom_type;
void waiters_wake(const struct watch *watch, const struct loom_type *holds);
void waiters_wake_all(const struct watch *watch);
/* line_join, line_leave - of a waiter that has its watch. */
void line_join(struct waiter *waiter);
void line_leave(struct waiter *waiter);
struct waiter *line_find(const struct watch *watch, uint64_t ticket);
/* turn_step - a call or an announcement has just been counted off the watch. */
void turn_step(struct partition *p, struct watch *watch);
void proxy_free(struct waiter *waiter);
/* proxies_sweep - those go that are too old, or overdue. */
void proxies_sweep(struct partition *p, uint64_t now_ms);

loom_entry *watch_entry(struct partition *p, const struct watch *watch); /* NULL: absent */
struct watch *watch_find(const struct store_key *key);                   /* NULL: it has none */

void watch_bump(struct partition *p, loom_entry *e, uint64_t hash, bool leaving);
/* watch_tell - e has been written, or is leaving: its watchers must know. */
static inline void watch_tell(struct partition *p, loom_entry *e, uint64_t hash, bool leaving)
{
    if (p->watches.n > 0) watch_bump(p, e, hash, leaving);
    if (p->versions != NULL && versions_any(p->versions))
        versions_forget(p->versions, slice_of(loom_entry_key(e), e->key_bytes),
                        store_db_logical(p->store, loom_entry_db(e)));
}
/* watch_changed - and so must the observer of changes. */
static inline void watch_changed(struct partition *p, loom_entry *e, uint64_t hash, bool leaving)
{
    watch_tell(p, e, hash, leaving);
    if (__builtin_expect(METRIC_READ(p->tells_changes), 0))
        observer_tell_change(p, &(struct slice){loom_entry_key(e), e->key_bytes});
}
/* watch_bump_all - those of a database; db < 0: those that are present, before all go at once. */
void watch_bump_all(struct partition *p, int db);

#endif
