/* The store holds the node's data. This header declares the partitions, the operations on keys and
 * the memory limit.
 *
 * A partition is a contiguous range of hash slots with one lock, one index, one instance of the
 * eviction policy and one arena. Any thread can work on any partition while it holds the lock.
 *
 *   key -> slot (CRC16, public) -> partition (slot / width) -> index (hash) -> entry
 *
 * The executor (core/command) locks the partitions of a command's keys in ascending order, and
 * calls store_rebalance() after it has unlocked them. Functions named partition_* need the lock.
 * The current time is passed in when locking. The store does not depend on sockets or commands.
 *
 * Memory limit: a pool (pool.h) holds the memory that is not yet granted to a partition. A
 * partition that needs space takes it from the pool. If the pool is empty, the partition evicts its
 * own entries. If it holds less than 3/4 of its fair share, it borrows instead and the pool
 * becomes negative. store_rebalance() then evicts from the largest partition before the reply is
 * sent. As a result, one large value can use nearly all memory, partitions converge to equal
 * shares, and only writes in flight can exceed the limit. For a large write, all partitions make
 * space afterward (dry_run.h).
 *
 * Ownership: the store copies the keys and values that are passed in, and takes its own reference
 * to blobs. An entry, its key and a view of its value are borrowed and stay valid until the
 * partition is changed or unlocked. */
#ifndef CORE_STORE_STORE_H
#define CORE_STORE_STORE_H

#include <loomcache/eviction.h>
#include <pthread.h>
#include <sys/queue.h>

#include "core/base/bytes.h"
#include "core/base/error.h"
#include "core/base/hash.h"
#include "core/base/index.h"
#include "core/base/metric.h"
#include "core/base/random.h"
#include "core/base/stall.h"
#include "core/plugin/host.h"
#include "core/store/arena.h"
#include "core/store/entry.h"

#define STORE_DBS 16u
#define STORE_POOLS (STORE_DBS + 1)
#define STORE_PARTITIONS_MAX 256u
#define STORE_PARTITIONS_BASE 16u /* The default number of partitions of a small node. */
#define STORE_KEY_MAX 65535u
#define STORE_VALUE_MAX (512ull << 20)
/* An inline value of this size and the longest key still fit in one arena block. */
#define STORE_INLINE_MAX 31744u

enum store_compress { STORE_COMPRESS_NONE, STORE_COMPRESS_LZ4 };
/* These are the modes of compaction (compact.h). STORE_COMPACT_EAGER is for tests. It tolerates no
 * waste and moves every allocation on the heap. */
enum store_compact { STORE_COMPACT_OFF, STORE_COMPACT_ON, STORE_COMPACT_EAGER };

struct store_settings {
    uint32_t n_partitions; /* A power of two from 1 to STORE_PARTITIONS_MAX. */
    uint64_t max_memory;   /* Memory limit in bytes, or 0 for unlimited. */
    uint64_t max_items;    /* Maximum number of keys, or 0 for unlimited. */
    uint32_t inline_max;   /* Larger values are stored as blobs. The maximum is STORE_INLINE_MAX. */
    enum store_compress compress;
    uint64_t compress_min;
    enum store_compact compact;
    bool track_access;      /* True to enable access tracking (access.h). */
    uint64_t hash_seed;     /* If 0, a random seed is read from the kernel. */
    uint64_t address_bytes; /* The addresses to reserve for entries. 0 means up to 32 GiB. */
};

/* These counters are written under the partition's lock with METRIC_ADD() or STORE_RELAXED(). Any
 * thread may read them with LOAD_RELAXED(). */
struct partition_stats {
    uint64_t hits, misses;
    uint64_t inserts, overwrites, deletes;
    uint64_t evictions, evict_fallbacks, expired;
    uint64_t expired_elements; /* Number of expired elements that were removed from objects. */
    uint64_t oom;              /* Number of writes refused because of the limit. */
    uint64_t n_items, n_expiring;
    uint64_t n_flushed;    /* Number of flushed entries that have not been freed (flush.h). */
    uint64_t used_bytes;   /* Size of entries, blobs and index, as counted against the limit. */
    uint64_t raw_bytes;    /* Original size of the compressed values. */
    uint64_t packed_bytes; /* Stored size of the compressed values. */
    uint64_t lock_max_ns;  /* Longest time for which periodic maintenance held the lock. */
};

/* A quota holds the amount that a partition uses and the amount that it was granted from the pool,
 * in bytes or in items. */
struct quota {
    int64_t used, granted;
};

struct dry_run; /* Defined in dry_run.h. */
struct policy;  /* Defined in policy.h. */
struct pool;    /* Defined in pool.h. */
struct watch;
struct watch_table;
struct store_log;
struct metadata;

/* This is the state of one pool (pool.h) in one partition. Any thread may read the counters. */
struct pool_part {
    /* The eviction policy (policy.h). `former` is NULL except during a swap. */
    struct policy *policy, *former;
    struct partition *partition;
    struct pool *pool;
    struct quota bytes, items;
    /* The part of bytes.used that eviction does not free, such as the index. */
    int64_t fixed_bytes;
    uint64_t n_expiring, evictions, oom;
    uint64_t stamp; /* Relaxed atomic: pool->written_bytes after the last write that it counts. */
    int64_t table_bytes; /* The real size of the policy's tables and of the timers. */
    int64_t n_flushed;   /* The flushed entries that are not detached. `items` excludes them. */
    struct policy *next; /* The policy to switch to after the current swap. */
    uint64_t swap_cursor;
    uint64_t n_unmoved; /* The number of entries that the swap has yet to move. */
    bool is_next_held;  /* See store_hold_swaps(). */
    bool swapping;      /* Relaxed atomic. True during a policy swap. */
    /* Relaxed atomic that shows which keys the policy can evict. */
    enum pool_evicts { EVICTS_NOTHING, EVICTS_EXPIRING, EVICTS_ALL } evicts;
};

/* This is a partition's state in the storage tier. The counters are relaxed atomics. */
struct partition_tier {
    struct loom_list cold;
    int64_t n_cold, cold_bytes;
    int64_t writing_bytes; /* Memory that this partition's queued backend writes will free. */
    /* Demotion pauses until this time, because a command is about to read a large fetched value. */
    uint64_t paused_until_ms;
    uint64_t cursor; /* Position of the tier's index scan. */
};

/* This is a partition's state of compaction (compact.h). */
struct partition_compaction {
    /* The position of the heap pass: the next key, and the cursor in its object. */
    uint64_t next_db, next_hash, object_cursor;
    /* The remaining members are relaxed atomics. */
    bool is_in_heap_pass, has_oversized_index;
    int64_t grace_bytes;    /* The churn until which an arena with flushed entries is left alone. */
    uint64_t lasting_bytes; /* The waste that the last complete pass over the arena has left. */
    uint64_t n_moved, moved_bytes, cpu_ns, step_max_ns;
};

/* This is the state of a partition's blocked clients (waiter.h). The counters are relaxed
 * atomics. */
LIST_HEAD(proxy_list, proxy);
struct partition_waiting {
    uint32_t n_prioritized; /* Number of signaled waiters plus announced writes. */
    /* Number of keys that clients of this node wait for. Element 1 counts only the keys with a
     * client that also waits for the key's removal. */
    uint32_t n_keys[2];
    uint32_t n_proxies;
    struct proxy_list proxies;
    struct index by_client; /* Hash table of the waiters and proxies, by key and client. */
};

/* These are the timers of a partition's objects with expiring elements (element_expiry.h). */
struct element_timers {
    struct index by_key;         /* Hash table of struct element_timer. */
    struct element_timer **heap; /* The same timers, with the earliest first. */
    size_t capacity;
    uint64_t rescan_cursor; /* Position of the index scan that replaces lost timers. */
    bool has_lost;          /* True if a timer could not be allocated. */
};

/* This is a partition's state of sampling (sample.h). */
#define STORE_SAMPLERS_MAX 4u
struct sampler;
struct sampler_slot {
    const struct sampler *sampler; /* NULL if the slot is free. */
    uint64_t hash_below;
    uint32_t one_in;
    uint32_t gap; /* Operations between the end of the countdown and the next random sample. */
};
struct partition_sampling {
    struct sampler_slot slots[STORE_SAMPLERS_MAX];
    struct random random;
    /* Relaxed atomics that count the reads which other nodes have served and reported. */
    uint64_t n_reported_hits, n_reported_misses;
};

/* This is a partition's bucket for the access counter (counter.h). A deletion is a write. */
#define COUNTER_BUCKETS 1024u
enum access_kind { ACCESS_HIT, ACCESS_MISS, ACCESS_WRITE, ACCESS_KINDS };
enum bucket_countdown { COUNTDOWN_OWNER, COUNTDOWN_OTHERS, BUCKET_COUNTDOWNS };
struct access_counter;
struct access_bucket {
    uint16_t owner; /* The counter_tag() of the key that has a countdown of its own. */
    uint8_t countdowns[BUCKET_COUNTDOWNS];
};

struct partition {
    /* A hit writes the members up to stats.hits. They fill one cache line on x86-64, so that only
     * this line moves between the cores. */
    pthread_mutex_t lock;
    uint32_t clock;            /* Access counter, which policies use as a logical timestamp. */
    uint32_t sample_countdown; /* The number of operations until the next random sample. */
    uint64_t now_ms;
    struct partition_stats stats;
    /* True if the lock holder must not change anything, which applies to reads in a logged
     * store. */
    bool frozen;
    /* True if the lock was taken by partition_apply(), which ignores all limits. */
    bool applies;
    /* The mask of the pools in which the lock holder may neither evict nor be refused. */
    uint32_t ignores_limit;
    /* The following members are needed for a cache hit and are mostly read. */
    struct loom_space space __attribute__((aligned(64)));
    uint8_t touch_kind, touch_max;
    uint16_t index;
    uint32_t marks; /* The ENTRY_MARKS bits of an entry that has both marks (extension.h). */
    struct store *store;
    bool tracks_access;    /* True if accesses are tracked (access.h). */
    struct store_log *log; /* NULL unless the store is logged (logged.h). */
    /* The mask of the pools in which every write currently behaves as with store_put.borrow,
     * because a script has started writing. */
    uint32_t borrows;
    bool notifies_reads;   /* True if read notifications are enabled (observer.h). */
    bool notifies_changes; /* Atomic. True if change notifications are enabled (observer.h). */
    uint32_t events;       /* Atomic mask of the enabled event classes (observer.h). */
    /* If not NULL, writes are only measured while the lock is held (dry_run.h). */
    struct dry_run *dry_run;
    uint64_t sample_below; /* The highest threshold of the samples by hash (sample.h). */
    uint64_t sample_gate;  /* UINT64_MAX while there is a random sample, otherwise sample_below. */
    struct pool_part shared __attribute__((aligned(64)));
    struct pool_part *part_of[STORE_DBS]; /* The part of each physical database. */
    int64_t entry_bytes; /* The part of stats.used_bytes that is charged to entries. */
    /* The size of the index, minus the amount that own pools pay for it. */
    int64_t common_bytes;
    int64_t index_bytes; /* The real size of the index. */
    int64_t churn_bytes; /* Bytes added or removed since the last compact_note_churn(). */
    /* The entry being overwritten. It is set to NULL if that entry is evicted. */
    loom_entry *pinned;
    uint64_t db_items[STORE_DBS]; /* Number of keys per physical database. */
    uint64_t db_expiring[STORE_DBS];
    int64_t db_bytes[STORE_DBS];
    uint64_t expire_cursor;
    uint64_t expired_ms; /* The latest time at which an expired key or element was removed. */
    /* Relaxed atomic. True if the last active expiry step left expired keys or elements. */
    bool expire_behind;
    struct index watches;            /* Hash table of struct watch. */
    struct watch_table *watch_table; /* NULL unless a plugin has set it (extension.h). */
    struct partition_waiting waiting;
    /* The replicated metadata (metadata.h) in the first partition of a store or Raft group,
     * otherwise NULL. */
    struct metadata *metadata;
    struct random random;
    struct arena arena;
    /* Prefetching reads the index without the lock. */
    struct key_index keys __attribute__((aligned(64)));
    struct flushed *flushed[KEY_INDEX_TABLES]; /* The state of each flushed table. */
    uint64_t unscanned[2]; /* For each mark slot, the tables that were flushed before its scan. */
    struct partition_tier tier;
    struct element_timers timers;
    struct partition_compaction compaction;
    struct partition_sampling sampling;
    /* Relaxed atomic. A new entry that the policy declined to admit, which store_rebalance()
     * evicts. */
    loom_entry *refused;
    /* The parts by the index of their pool. A part is NULL until its pool is first used. */
    struct pool_part *parts[STORE_POOLS];
    uint64_t swap_step_max_ns; /* Relaxed atomic. The CPU time of the longest step of a swap. */
    const struct access_counter *counter; /* NULL if there is none. */
    struct access_bucket counted[ACCESS_KINDS][COUNTER_BUCKETS];
} __attribute__((aligned(64)));

struct store; /* Defined in store_private.h. */

/* This is a command's key together with its hash, partition and slot, which are computed once. */
struct store_key {
    struct index_key key;
    struct partition *partition;
    uint16_t slot;
};

/* ---- the whole store ---------------------------------------------------------------- */

struct store_policy {
    const struct plugin *plugin;
    const struct option_setting *settings; /* The settings from the plugin's INI section. */
    size_t n_settings;
    /* True if the policy tracks and evicts only keys with a TTL, like Redis' volatile-*
     * policies. */
    bool only_expiring;
};
/* store_open() creates the partitions, each with its own instance of the eviction policy. On
 * failure it returns NULL and sets *error. Call it during initialization. */
struct store *store_open(const struct store_settings *settings, const struct store_policy *policy,
                         struct error *error);
void store_close(struct store *store);

uint32_t store_n_partitions(const struct store *store);
struct partition *store_partition(const struct store *store, uint32_t i);
struct partition *store_partition_of_slot(const struct store *store, uint16_t slot);

/* All keys of an unsharded database have one slot, so a cluster keeps them in one Raft group. The
 * masks have a bit for each database. store_set_unsharded() is called before any key is stored.
 * A database is mismatched while another node has a different setting for it. [any-thread] */
#define STORE_UNSHARDED_SLOT(db) ((uint16_t)((db) * (HASH_SLOTS / STORE_DBS)))
void store_set_unsharded(struct store *store, uint32_t dbs);
void store_set_mismatched(struct store *store, uint32_t dbs);
uint32_t store_unsharded(const struct store *store);
uint32_t store_mismatched(const struct store *store);
/* store_slot() returns the slot of a key in a database. */
uint16_t store_slot(const struct store *store, struct loom_slice name, uint8_t db);

/* This struct counts the atomic commands of one database that have used more than one slot. The
 * members are relaxed atomics. n_divisible counts those transactions among them that could run as
 * one transaction for each Raft group. last_command is a static string or NULL. */
struct cross_slot_use {
    uint64_t n, n_divisible, last_ms;
    const char *last_command;
};
struct cross_slot_use *store_cross_slot(struct store *store, uint8_t db);

/* store_key_make() computes the slot, partition and hash of a key name. db is the logical database,
 * which SWAPDB maps to a physical database. *ret borrows the name. */
void store_key_make(const struct store *store, struct loom_slice name, uint8_t db,
                    struct store_key *ret);
/* store_db() maps a logical database to a physical database. store_db_logical() is the inverse. */
uint8_t store_db(const struct store *store, uint8_t logical);
uint8_t store_db_logical(const struct store *store, uint8_t physical);
/* store_swap_dbs() swaps two logical databases. The caller holds all locks. A store_key created
 * earlier then refers to the other database, so code that locks after creating a key must compare
 * key.db with store_db() again. It costs O(keys) if the databases are in different pools. */
void store_swap_dbs(struct store *store, uint8_t a, uint8_t b);

/* store_rebalance() enforces the limits after a write, once the caller has released its locks. The
 * storage tier frees memory first. If the pool is still negative, the largest partitions evict. It
 * avoids partitions that a slow command holds, and costs a few loads if there is nothing to do. */
void store_rebalance(struct store *store, uint64_t now_ms);

void store_set_limits(struct store *store, uint64_t max_memory, uint64_t max_items);
/* store_lower_limit() takes `bytes` off the limit of the shared pool, but at most a tenth, until it
 * is called with another amount. It locks no partition. store_max_memory() does not change. */
void store_lower_limit(struct store *store, uint64_t bytes);
uint64_t store_lowered_bytes(const struct store *store);
void store_set_compress(struct store *store, enum store_compress compress, uint64_t min_bytes);

uint64_t store_max_memory(const struct store *store);
uint64_t store_max_items(const struct store *store);

/* store_stats() sums the counters of all partitions. Each counter is read atomically, but the
 * result is not a consistent snapshot. */
void store_stats(const struct store *store, struct partition_stats *ret);
uint64_t store_used_bytes(const struct store *store);
uint64_t store_db_items(const struct store *store, uint8_t logical, uint64_t *ret_expiring);

/* store_tick() runs periodic maintenance on one partition: rehashing, and active expiry for at most
 * budget_us. A budget of 0 disables expiry. It takes the lock itself and returns the number of
 * expired entries that it removed. In a logged store, only a writer removes any. It skips a
 * partition that a slow command holds. */
uint64_t store_tick(struct store *store, uint32_t partition, uint64_t now_ms, uint32_t budget_us);
/* store_expire() does only the active expiry of store_tick(). */
void store_expire(struct store *store, uint32_t partition, uint64_t now_ms, uint32_t budget_us);

/* ---- locks -------------------------------------------------------------------------- */

/* This is true if the thread has waited since it last read the clock. The next command reads the
 * clock again once it holds its locks. store_lock() is a stall_lock() that sets the variable. */
extern thread_local bool store_has_waited;
void store_lock(pthread_mutex_t *lock);
void partition_lock(struct partition *p, uint64_t now_ms);
/* partition_lock_or_skip() returns false instead of waiting for a slow command (stall.h). */
bool partition_lock_or_skip(struct partition *p, uint64_t now_ms);
void partition_unlock(struct partition *p);
static inline void partition_note_expiry(struct partition *p)
{
    if (p->expired_ms < p->now_ms) p->expired_ms = p->now_ms;
}
/* partition_quiet() controls whether reads and writes count as accesses for the eviction policy. A
 * caller that sets quiet must clear it again before it unlocks the partition. */
void partition_quiet(struct partition *p, bool quiet);

/* A set of partitions is always locked in ascending order, so that threads cannot deadlock. */
struct partition_set {
    uint64_t bits[STORE_PARTITIONS_MAX / 64];
};
static inline void partition_set_add(struct partition_set *set, uint32_t i)
{
    set->bits[i / 64] |= 1ull << (i % 64);
}
static inline bool partition_set_has(const struct partition_set *set, uint32_t i)
{
    return (set->bits[i / 64] >> (i % 64) & 1) != 0;
}
void partition_set_all(struct partition_set *set, const struct store *store);
void partition_set_lock(const struct partition_set *set, struct store *store, uint64_t now_ms);
void partition_set_unlock(const struct partition_set *set, struct store *store);

/* ---- keys, with the partition's lock held --------------------------------------------- */

enum store_lookup_mode {
    STORE_READ,  /* Counts as a hit or miss, and as an access for the policy. */
    STORE_WRITE, /* Counts as an access for the policy, but not as a hit or miss. */
    STORE_PEEK,  /* Counts as neither. TTL, TYPE, OBJECT and EXISTS use it. */
    /* Like STORE_WRITE, but for a key without a TTL it only resets the idle time. Such an EXPIRE
     * usually completes a new key, as after HSET, which must not look used to the policy. */
    STORE_SET_TTL
};
/* partition_find() returns the key's entry, or NULL if it is absent or expired. It removes an
 * expired entry, but in a logged store only for a writer. */
loom_entry *partition_find(const struct store_key *key, enum store_lookup_mode look);

/* A view gives read access to a value. The bytes are borrowed from the entry, or decompressed or
 * loaded into a private buffer. */
struct value_view {
    const char *at;
    uint64_t bytes;
    /* The value's blob, if it has one. It is borrowed, so take a reference to use it after
     * unlocking. */
    struct blob *blob;
    void *unpacked; /* Buffer for a compressed or offloaded value. value_release() frees it. */
};
/* value_read() opens a view of the value of e. For an object, the view has the blob and no bytes.
 * Errors: LOOM_E_NOMEM if the buffer cannot be allocated. LOOM_E_IO if the value is offloaded
 * and the backend cannot read it, which is never returned while a Raft log entry is
 * applied. */
int value_read(struct partition *p, loom_entry *e, struct value_view *ret);
void value_release(struct value_view *view);
/* value_bytes() returns the length of the value as a client sees it, without decompressing or
 * fetching it. */
uint64_t value_bytes(loom_entry *e);

/* These are the arguments of partition_put(). */
struct store_put {
    struct loom_slice value;
    /* The blob that contains the value, or NULL. A large value is referenced instead of copied. */
    struct blob *blob;
    uint64_t expires_ms; /* Unix time in milliseconds, or 0 for no expiry. */
    bool keep_expiry;    /* True to keep the expiry time of the overwritten entry. */
    /* The entry that partition_find() with STORE_WRITE or STORE_PEEK just returned for this key
     * under the same lock, or NULL if the key is absent. */
    loom_entry *old;
    /* True if the write may exceed the limit instead of evicting keys or failing. The caller
     * calls store_rebalance() afterwards. */
    bool borrow;
    /* ENTRY_TYPE_STRING, a result of types_kind(), or ENTRY_TYPE_OBJECT if `blob` is an object. */
    uint8_t kind;
    /* The remaining members only help to record the write (effects.h). is_update is true if the
     * value is probably similar to the old value. */
    bool is_update;
    bool is_changing;             /* True if the command may go on changing the object in `blob`. */
    const struct store_key *from; /* A key that holds the same blob, or NULL. */
};
/* partition_put() inserts or overwrites a key and evicts as needed. An overwrite keeps the entry's
 * position in the eviction order and counts as one access. If ret is not NULL, *ret is the
 * resulting entry.
 * Errors: LOOM_E_NOSPACE if the limit would be exceeded (reply -OOM), or LOOM_E_NOMEM. The key is
 * unchanged on failure. */
int partition_put(const struct store_key *key, const struct store_put *put, loom_entry **ret);

/* partition_reserve() evicts in advance for a command that will add about `bytes` to a key with
 * store_put.borrow set. In a dry run it only counts the bytes. It returns 0 or LOOM_E_NOSPACE. */
int partition_reserve(const struct store_key *key, uint64_t bytes);

/* partition_edit() resizes a value to `bytes` and makes it writable, in place if possible. Existing
 * bytes are kept and new bytes are zero. If e is NULL, it creates the key. The entry may move.
 * *ret_at is valid until the lock is released or the next call. The errors are the same as for
 * partition_put(). */
int partition_edit(const struct store_key *key, loom_entry *e, uint64_t bytes, char **ret_at);
/* partition_edit_range() is partition_edit() for a caller that writes only n bytes at `from`. */
int partition_edit_range(const struct store_key *key, loom_entry *e, uint64_t bytes, uint64_t from,
                         uint64_t n, char **ret_at);

/* partition_put_delta() replaces the value of e with the result of a delta (effect_record.h).
 * Besides the errors of partition_put(), it returns LOOM_E_CORRUPT if the delta does not fit the
 * value. */
int partition_put_delta(const struct store_key *key, loom_entry *e, struct loom_slice delta,
                        uint64_t expires_ms);

/* partition_expire() sets the expiry time, or removes it if expires_ms is 0. The entry may move. If
 * ret is not NULL, *ret is the resulting entry. */
int partition_expire(const struct store_key *key, loom_entry *e, uint64_t expires_ms,
                     loom_entry **ret);

/* partition_remove() deletes an entry that the caller has just looked up under the same lock. */
void partition_remove(const struct store_key *key, loom_entry *e);

/* partition_clear() deletes all keys of one physical database, or of all databases if db is
 * negative, and frees them. It is for data that are being replaced, and cancels a checkpoint. */
void partition_clear(struct partition *p, int db);

/* store_flush() implements FLUSHDB and FLUSHALL for partitions [first, first + n), which the caller
 * has locked. db is a logical database, or negative for all. flush.h describes the cost and
 * is_sync. */
void store_flush(struct store *store, uint32_t first, uint32_t n, int db, bool is_sync);

/* partition_scan() calls each() for a bounded number of unexpired entries and returns the next
 * cursor (see key_table_scan()). db is a physical database, or negative for all. each() must not
 * change the partition. */
uint64_t partition_scan(struct partition *p, int db, uint64_t cursor,
                        void (*each)(void *arg, loom_entry *e), void *arg);

/* entry_deadline_ms() returns the time from which the key counts as missing, or 0 if there is none.
 * That is the key's expiry time, unless its object ends earlier (object.h). object_deadline_ms()
 * implements it for an entry of type ENTRY_TYPE_OBJECT. */
uint64_t object_deadline_ms(const loom_entry *e) __attribute__((pure));
static inline uint64_t entry_deadline_ms(const loom_entry *e)
{
    if (__builtin_expect(entry_type(e) == ENTRY_TYPE_OBJECT, 0)) return object_deadline_ms(e);
    return loom_entry_expires_ms(e);
}
static inline bool entry_expired(const loom_entry *e, uint64_t now_ms)
{
    uint64_t at = entry_deadline_ms(e);
    return at != 0 && at <= now_ms;
}

/* ---- WATCH ---------------------------------------------------------------------------- */

/* partition_watch() returns a reference to the watch of a key. The watch has a version that
 * increases with every write to the key. It is reference-counted, because many clients can watch
 * one key. partition_unwatch() drops the reference. */
/* It returns NULL if memory is exhausted. */
struct watch *partition_watch(const struct store_key *key);
uint64_t watch_version(const struct watch *watch);
uint64_t watch_hash(const struct watch *watch);
/* *ret_db is the physical database. */
struct loom_slice watch_key(const struct watch *watch, uint8_t *ret_db);
void partition_unwatch(struct partition *p, struct watch *watch);

#endif
