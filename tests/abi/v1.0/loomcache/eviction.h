/* This header is the API for eviction policies, which choose the entries to evict when the node
 * reaches its memory or item limit.
 *
 * Thread: each partition has its own instance. Every function is a [locked] function (see
 * plugin.h): it runs on any thread, but never concurrently for one partition, because the
 * partition's lock is held.
 *
 * A cache hit normally does not call the policy. The field `touch` of the function table specifies
 * how the host marks the entry on a hit, so a hit accesses no cache line outside the entry. A
 * policy that needs a call for each hit selects LOOM_TOUCH_CALL.
 *
 * The life cycle of an entry is:
 *
 *   inserted(e) -> [hits] -> evict() returns e -> removed(e, LOOM_REMOVAL_EVICTED) or restored(e)
 *                        \-> removed(e, LOOM_REMOVAL_DELETED, _EXPIRED or _CLEARED)
 *
 * evict() unlinks one entry from the policy's data structures and returns it. The entry is then
 * "claimed". The host may claim several entries before it removes or restores them. A read may
 * still update `touch` or the timestamp of a claimed entry, but the only callbacks for it are
 * removed(LOOM_REMOVAL_EVICTED), restored() and size_changed(). For every other reason of removal,
 * removed() must unlink the entry itself.
 *
 * Overwriting a key counts as a hit, and the entry keeps its position in the policy. If the entry's
 * address changes, moved() is called first. A GET that misses and the following SET are one access,
 * which the policy sees as missed() and then inserted(). EXPIRE on a key without a TTL is not a
 * hit, because it usually completes a new key, as after HSET.
 *
 * In a cluster, the leader's policy also receives the hits and misses of reads that followers
 * serve. Those of READONLY connections arrive with a delay, and are sampled under high load.
 *
 * A policy does not necessarily manage all entries of its partition. When it is configured as
 * `volatile-NAME`, it manages only entries with an expiry. An operator can also swap the policy on
 * a running node. The host then takes victims from the old policy and inserts them into the new
 * one, while both are in use. evict() must therefore work at any time, not only when the partition
 * is full, and inserted() may be called for an old entry.
 *
 * The host validates the result of evict(). It rejects and counts an entry that the policy does not
 * manage or that is already claimed, and logs the first one. After 100 such faults, the host stops
 * calling the instance and evicts random entries. */
#ifndef LOOMCACHE_EVICTION_H
#define LOOMCACHE_EVICTION_H

#include <loomcache/entry.h>

/* LOOM_KIND_EVICTION is the kind id of eviction policies. */
#define LOOM_KIND_EVICTION "loom.eviction/1"

/* This enum specifies the action of the host on a cache hit. */
enum loom_touch_kind {
    LOOM_TOUCH_NONE = 0, /* The policy ignores hits. Examples are FIFO and random eviction. */

    /* The host increments touch & LOOM_TOUCH_COUNT_MASK, up to touch.max. Examples are SIEVE and
     * S3-FIFO. */
    LOOM_TOUCH_COUNT,
    /* The host sets policy.mark.last_access to *env->clock, as for sampled LRU. */
    LOOM_TOUCH_TIMESTAMP,
    LOOM_TOUCH_CALL /* The host calls accessed() immediately, as for exact LRU and LFU. */
};

/* This enum is the reason that is passed to removed(). */
enum loom_removal {
    LOOM_REMOVAL_EVICTED = 1, /* The entry was claimed through evict(), and is already unlinked. */
    LOOM_REMOVAL_EXPIRED,
    LOOM_REMOVAL_DELETED,

    /* The entry is removed by FLUSHALL, or because the instance is being replaced. The policy
     * should not record it in any history. */
    LOOM_REMOVAL_CLEARED
};

/* This bit in `hints` declares that the policy keeps no order, because evict() samples the entries.
 * A policy swap then transfers the entries in the order of the key index, without calling
 * evict(). */
#define LOOM_HINT_UNORDERED 1u

/* This bit in `hints` declares that the eviction order depends on the expiry. When the expiry of an
 * entry changes, the host removes the entry from the policy and inserts it again. */
#define LOOM_HINT_BY_EXPIRY 2u

/* env->written_bytes counts the writes that take more than this part of a partition's share. */
#define LOOM_EVICTION_COUNTED_PART 64

/* This struct gives a policy information about its partition. The functions take the `host` that
 * was passed to init(), and may be called from any callback of the policy.
 * Ownership: the host owns the struct, and keeps it valid and up to date until fini() returns. */
struct loom_eviction_env {
    uint32_t struct_size;
    uint32_t reserved;

    /* The address range of the partition's entries, for loom_entry_at() and the list functions. */
    struct loom_space space;
    /* A logical clock that counts the partition's accesses. It wraps around. */
    const uint32_t *clock;
    const uint64_t *n_items; /* The number of the policy's entries, including claimed entries. */
    /* The bytes of the whole partition that count against the memory limit. */
    const uint64_t *used_bytes;

    /* The partition's equal share of the memory limit in bytes, or 0 if there is no limit. The
     * limit applies to the whole node, so a partition may use more or less than its share. */
    uint64_t capacity_bytes;
    /* The partition's share of the item limit, or 0 if there is no limit. */
    uint64_t capacity_items;

    /* sample() stores up to n randomly chosen entries of the policy in ret[], and returns their
     * number. None of them is claimed, but an entry may appear twice. The result may be less than
     * n, or 0. The cost is O(n), but up to a few thousand entries are scanned if the policy manages
     * only a small part of the partition. */
    size_t (*sample)(const struct loom_host *host, loom_entry **ret, size_t n);

    /* hash() returns the hash of the entry's key, which is the value that the callbacks receive as
     * `hash`. It computes the hash on each call, in time proportional to the key's length. */
    uint64_t (*hash)(const struct loom_host *host, const loom_entry *e);

    /* memory_usage() returns the bytes that the entry counts against the memory limit: its
     * allocation size class, plus a large value or an object that is stored elsewhere. A size-aware
     * policy must use this function instead of loom_entry_bytes(). */
    uint64_t (*memory_usage)(const struct loom_host *host, const loom_entry *e);

    /* prefetch() returns the same as hash(), and also prefetches the part of the key index that an
     * eviction of e would read. A policy that knows its next victim thus avoids a CPU stall. */
    uint64_t (*prefetch)(const struct loom_host *host, const loom_entry *e);

    /* The bytes of the larger writes so far (see LOOM_EVICTION_COUNTED_PART), as an average over
     * all partitions. One partition sees too few of them to tell the age of an entry among them.
     * Other threads change the counter, so read it with a relaxed atomic load. */
    const uint64_t *written_bytes;
    /* --- 1.0 --- */
};

/* This struct is the argument of evict(), and describes why space is needed. The host calls evict()
 * repeatedly until enough space is free. `bytes` and `items` are both 0 during a policy swap, and
 * only then. */
struct loom_evict_request {
    uint32_t struct_size;

    /* If true, the policy may reject the new key instead of choosing a victim. It is always false
     * on a node with a write-ahead log. */
    bool may_reject;

    /* To reject the new key, evict() sets this field and returns NULL. The host then inserts the
     * new entry, keeps it until the end of its command or transaction, and removes it with the
     * reason LOOM_REMOVAL_DELETED. */
    bool reject;

    /* If may_decline is true, a policy that has only new keys and keys in use may set `declined`
     * and return NULL. The host then takes the space from another partition. If all of them
     * decline, it asks again with was_declined, and a third time without may_decline. */
    bool may_decline, declined;
    /* True if the space is for a large value, which is usually in another partition. */
    bool for_large_write;
    bool was_declined; /* If true, offer a key whose last use was long ago. */

    /* The bytes and the entries that must still be freed in this partition. */
    uint64_t bytes, items;
    uint64_t new_hash; /* The hash of the new key, or 0 if the space is not for a new key. */

    /* The bytes that the new entry will count against the memory limit, as far as they are
     * known. */
    uint64_t new_bytes;
    /* --- 1.0 --- */
};

/* This is the function table of an eviction policy. In all callbacks, `self` is the instance (see
 * LOOM_OPS_HEAD), and `hash` is the hash of the key. A pointer to an entry stays valid until the
 * host calls removed() or moved() for that entry, or cleared(). */
struct loom_eviction_ops {
    LOOM_OPS_HEAD;
    struct {
        uint8_t kind; /* A value of enum loom_touch_kind. */
        uint8_t max;  /* For LOOM_TOUCH_COUNT: the maximum hit count, from 1 to 15. */
    } touch;

    /* init() sets up the instance for one partition. `host` and `env` are valid until fini()
     * returns.
     * Returns: 0, or a negative LOOM_E_* code (see host->set_error()). fini() is not called after a
     * failure, so init() must undo its own work. */
    int (*init)(void *self, const struct loom_host *host, const struct loom_eviction_env *env);

    /* fini() is optional. It frees the memory of the instance. Entries may still exist, but the
     * host does not call removed() for them, and fini() must not access them. */
    void (*fini)(void *self);

    /* inserted() adds the entry e to the policy. e->policy and e->touch are 0. The function cannot
     * fail. */
    void (*inserted)(void *self, loom_entry *e, uint64_t hash);

    /* removed() notifies the policy that e is removed for the reason `why`. Unless the reason is
     * LOOM_REMOVAL_EVICTED, the policy must unlink e. The entry is readable until the function
     * returns. */
    void (*removed)(void *self, loom_entry *e, uint64_t hash, enum loom_removal why);

    /* The remaining callbacks are optional. */
    /* evict() chooses the next victim, unlinks it and returns it. `request` describes the space
     * that is needed. If the policy has no evict(), nothing is evicted, and writes at the limit
     * fail with -OOM.
     * Returns: one of the policy's entries that is not claimed, or NULL. If the result is NULL and
     * neither `reject` nor `declined` is set, the host evicts a random entry and increments
     * loomcache_evict_fallback_total.
     * Cost: examine at most a few thousand entries, because the partition's lock is held. */
    loom_entry *(*evict)(void *self, struct loom_evict_request *request);

    /* restored() returns a claimed entry that was not evicted after all. The policy must link it
     * again. This callback is required if evict() is set. */
    void (*restored)(void *self, loom_entry *e);

    /* accessed() reports a hit on an entry that is not claimed. It is called only with
     * LOOM_TOUCH_CALL, and is required then. It must not allocate memory. */
    void (*accessed)(void *self, loom_entry *e, uint64_t hash);

    /* missed() reports that a read did not find the key with this hash. A policy can use it to
     * update a frequency sketch. */
    void (*missed)(void *self, uint64_t hash);

    /* moved() reports that an entry has moved from the reference `from` to the address `to`. The
     * host has copied `policy` and `touch`, and the old address must not be read. This callback is
     * required if the instance or the policy words refer to entries. See loom_list_moved(). */
    void (*moved)(void *self, loom_ref from, loom_entry *to);

    /* cleared() reports that all entries have been removed, including claimed entries. If it is
     * NULL, the host calls removed() for each entry instead. */
    void (*cleared)(void *self);

    /* capacity_changed() reports that env->capacity_bytes or env->capacity_items has changed. */
    void (*capacity_changed)(void *self);

    /* verify() returns true if the policy's data structures are consistent. It is called by
     * loomcache-check and may take O(n) time. n_resident is the number of the policy's entries that
     * are not claimed. */
    bool (*verify)(void *self, size_t n_resident);

    /* size_changed() reports that env->memory_usage(e) has changed. `before` is its previous
     * result. The entry may be claimed, and its value must not be read. If the entry has also
     * moved, moved() is called first. A sum of memory_usage() that a policy updates in inserted(),
     * size_changed() and removed() is always exact. */
    void (*size_changed)(void *self, loom_entry *e, uint64_t before);

    /* missed_late() reports a miss that preceded inserted(e), but that a follower reported only
     * afterwards. The entry is not claimed. If this callback is NULL, the host calls missed()
     * instead. Only a policy that relies on the order of missed() and inserted() needs it. */
    void (*missed_late)(void *self, loom_entry *e, uint64_t hash);
    /* --- 1.0 --- */
};

/* LOOM_PROVIDES_EVICTION() is an argument of LOOM_PLUGIN(). `ops` points to a static struct
 * loom_eviction_ops. */
#define LOOM_PROVIDES_EVICTION(name, description, ops)                                             \
    LOOM_PROVIDES(LOOM_KIND_EVICTION, name, description, ops)

#endif
