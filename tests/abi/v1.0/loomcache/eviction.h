/* loomcache/eviction.h - decide which entries leave first.
 *
 * One instance per partition; every function runs with that partition's lock held ([owner]).
 *
 * The hit path is data, not code: .touch says what the core writes into the entry on a hit, so
 * a hit costs no call and no cache line beyond the entry's own.  LOOM_TOUCH_CALL asks for a call.
 *
 *   inserted(e) -> [hits] -> evict() gives e -> removed(e, LOOM_EVICTED) or restored(e)
 *                        \-> removed(e, LOOM_DELETED | LOOM_EXPIRED | LOOM_CLEARED)
 *
 * evict() takes one entry out of the policy's order and hands it to the core: it is then claimed,
 * perhaps for long (a replicated victim leaves when its log entry is applied).  A read may leave
 * its mark in touch or stamp, but nothing else than removed(LOOM_EVICTED) or restored() is called
 * for it.  For all other reasons removed() takes the entry out of the order itself.
 *
 * An overwrite keeps the entry's place and is a hit; moved() comes first if the address changed.  A
 * GET that misses and the SET after it are one access: missed(), inserted().
 *
 * A policy need not have all entries of its partition.  As `volatile-NAME` it has those with an
 * expiry.  And policies are swapped on a running node: the core asks the old one for victims and
 * inserts them into the new one, while both serve.  So evict() must work at any time, not only when
 * the partition is full; and inserted() may come for an entry that is long there.
 *
 * The core checks what evict() gives.  An entry that is not the policy's, or is claimed already, is
 * refused, counted and logged; after 100 of them the policy is not called any more, and the core
 * draws victims at random.
 */
#ifndef LOOMCACHE_EVICTION_H
#define LOOMCACHE_EVICTION_H

#include <loomcache/entry.h>

#define LOOM_KIND_EVICTION "loom.eviction/1"

enum loom_touch_kind {
    LOOM_TOUCH_NONE = 0, /* FIFO, random: a hit is of no interest */
    LOOM_TOUCH_COUNT,    /* touch & LOOM_TOUCH_COUNT_MASK rises by one, up to max: SIEVE, S3-FIFO */
    LOOM_TOUCH_STAMP,    /* word.mark.stamp = *env->clock: sampled LRU */
    LOOM_TOUCH_CALL      /* accessed() at once: exact LRU, LFU */
};
enum loom_removal {
    LOOM_EVICTED = 1, /* was claimed through evict() */
    LOOM_EXPIRED,
    LOOM_DELETED,
    LOOM_CLEARED /* FLUSHALL, or the instance is going away: nothing to remember */
};

/* hints: evict() draws among the residents, so a swap takes them as they lie in the index. */
#define LOOM_HINT_UNORDERED 1u
/* hints: the order depends on the expiry: an entry that gets another is removed and inserted. */
#define LOOM_HINT_BY_EXPIRY 2u

/* What a policy knows about its partition.  Valid and kept up to date until fini() returns. */
struct loom_eviction_env {
    uint32_t struct_size;
    uint32_t reserved;
    struct loom_space space;
    const uint32_t *clock;      /* counts the partition's accesses; wraps */
    const uint64_t *n_items;    /* the policy's entries, claimed ones included */
    const uint64_t *used_bytes; /* what the limit counts for the whole partition */
    uint64_t capacity_bytes;    /* the partition's share, from which it may drift; 0: unlimited */
    uint64_t capacity_items;    /* likewise */
    /* Up to n of the policy's entries drawn at random, not claimed, perhaps the same one twice. */
    size_t (*sample)(const struct loom_host *host, loom_entry **ret, size_t n);
    /* The hash of an entry's key; costs as much. */
    uint64_t (*hash)(const struct loom_host *host, const loom_entry *e);
    /* What the memory limit counts for an entry: its size class, and a large value or an object
     * that lies elsewhere.  Weigh sizes by this, never by loom_entry_bytes(). */
    uint64_t (*charged)(const struct loom_host *host, const loom_entry *e);
    /* --- 1.0 --- */
};

/* What room is wanted for: evict() is asked until there is enough.  bytes and items are both 0 in
 * a swap, and only then. */
struct loom_room {
    uint32_t struct_size;
    bool refusable; /* the newcomer itself may be the victim; never on a node with a log */
    /* The answer: keep what there is; return NULL with it.  The newcomer is inserted, serves its
     * own command or transaction, and is then removed, as LOOM_DELETED. */
    bool refuse;
    uint64_t bytes, items;   /* still lacking in this partition */
    uint64_t newcomer_hash;  /* of its key; 0: not for a new key */
    uint64_t newcomer_bytes; /* what it will be charged, as far as that is known */
    /* --- 1.0 --- */
};

struct loom_eviction_ops {
    LOOM_OPS_HEAD;
    struct {
        uint8_t kind; /* enum loom_touch_kind */
        uint8_t max;  /* LOOM_TOUCH_COUNT: 1 to 15 */
    } touch;
    int (*init)(void *self, const struct loom_host *host, const struct loom_eviction_env *env);
    void (*fini)(void *self); /* entries may still exist; they are not touched again */
    void (*inserted)(void *self, loom_entry *e, uint64_t hash); /* word and touch are 0 */
    /* e is readable until this returns. */
    void (*removed)(void *self, loom_entry *e, uint64_t hash, enum loom_removal why);

    /* Optional from here on. */
    /* The next victim.  Without evict(): nothing is ever evicted, writes get -OOM.  NULL although
     * there are entries: the core draws one itself and counts loomcache_evict_fallback_total.  Look
     * at a bounded number of entries, a few thousand: the lock is held. */
    loom_entry *(*evict)(void *self, struct loom_room *room);
    void (*restored)(void *self, loom_entry *e); /* not evicted after all; needed with evict() */
    void (*accessed)(void *self, loom_entry *e, uint64_t hash); /* LOOM_TOUCH_CALL only */
    void (*missed)(void *self, uint64_t hash);                  /* a read found nothing: sketches */
    /* An entry has a new address; word and touch came along, from is unreadable.  Needed if entries
     * or the instance refer to entries. */
    void (*moved)(void *self, loom_ref from, loom_entry *to);
    /* All are gone at once, claimed ones too; NULL: removed() for each. */
    void (*cleared)(void *self);
    void (*resized)(void *self); /* env->capacity_* have changed */
    /* For loomcache-check: is your state sound?  n_resident: without claimed ones.  O(n). */
    bool (*verify)(void *self, size_t n_resident);
    /* --- 1.0 --- */
};
#define LOOM_OFFER_EVICTION(name, about, ops) LOOM_OFFER(LOOM_KIND_EVICTION, name, about, ops)

#endif
