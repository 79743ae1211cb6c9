/* Sampling shows a small part of the operations on keys to plugins that estimate something about
 * all of them. There are two kinds of receiver:
 *
 *   a sampler           receives every operation on the keys whose hash is below a threshold
 *   the access counter  receives some of the hits, misses and writes of every key, and can work
 *                       out exactly how many it has not received
 *
 * A callback runs on the thread that performs the operation, with the key's partition locked. It
 * may therefore keep state per partition without a lock of its own. It must not block, and must
 * not change the store. A dry run is not sampled. A write that is rolled back later is sampled.
 *
 * Cost: An operation that is not sampled costs one decrement and three comparisons. */
#ifndef CORE_STORE_SAMPLE_H
#define CORE_STORE_SAMPLE_H

#include "core/store/store.h"

enum sample_kind {
    SAMPLE_HIT,
    SAMPLE_MISS,
    /* The value or the expiry time was written. For an object, the sample precedes the change. */
    SAMPLE_WRITE,
    SAMPLE_DELETE,
    SAMPLE_RESIZE, /* The size of an object has changed, after its SAMPLE_WRITE. */
    SAMPLE_EXPIRE,
    SAMPLE_EVICT,
    /* A database of the partition was emptied, or all of them if db is SAMPLE_ALL_DBS. The sample
     * has no key. */
    SAMPLE_CLEAR
};
#define SAMPLE_ALL_DBS 0xffu

/* Everything in a sample is borrowed until the callback returns. */
struct sample {
    const struct partition *partition;
    struct slice key;
    uint64_t hash; /* It depends on the node's secret seed and the physical database. */
    /* NULL for a miss, unless the miss was reported after the key had been written. */
    const loom_entry *entry;
    uint64_t charged_bytes; /* The result of entry_charge(), or 0 if there is no entry. */
    uint64_t expires_ms;    /* Unix time in milliseconds, or 0 for no expiry. */
    enum sample_kind kind;
    uint8_t db; /* Logical database number. */
    /* True for a read that another node serves, and has reported to this node as the leader. That
     * node samples the same read with is_reported set to false. */
    bool is_reported;
    /* True for a change that does not come from a command on this node, because a log record is
     * applied or undone. */
    bool is_applied;
};

struct sampler {
    void (*sampled)(void *arg, const struct sample *sample);
    void *arg;
};

/* store_set_sampler() adds a sampler or changes its threshold. If hash_below is zero, the sampler
 * is removed, and no callback runs after the function has returned. Until then, *sampler must
 * remain valid. A store has at most STORE_SAMPLERS_MAX samplers. Any thread may call the function
 * with no partition locked. It locks each partition in turn. */
void store_set_sampler(struct store *store, const struct sampler *sampler, uint64_t hash_below);

/* A partition divides its keys into SAMPLE_BUCKETS buckets by their hash, separately for hits,
 * misses and writes, which include deletions. A bucket has one countdown for the key that owns it,
 * and one for all other keys. An access decrements its countdown, and calls counted() if the result
 * is zero. The owner is thus counted exactly, with few calls. The counter may read and change
 * partition.sampling.buckets while it holds the partition's lock. Reported reads and applied
 * changes are not counted, so each access of a cluster is counted on one node. */
struct access_counter {
    /* counted() must leave both countdowns of the bucket above zero. */
    void (*counted)(void *arg, struct partition *p, const struct loom_key *key,
                    enum sample_kind kind);
    void *arg;
};
#define ACCESS_BUCKET_FRESH ((struct access_bucket){0, {1, 1}}) /* The next access is passed on. */
static inline uint32_t sample_bucket(uint64_t hash)
{
    return (uint32_t)(hash / (UINT64_MAX / SAMPLE_BUCKETS + 1));
}
static inline uint16_t sample_tag(uint64_t hash) { return (uint16_t)hash; }
/* store_set_counter() sets the access counter, or removes it if counter is NULL. The rules of
 * store_set_sampler() apply. */
void store_set_counter(struct store *store, const struct access_counter *counter);

/* ---- internal to core/store ------------------------------------------------------------------ */

/* sample_is_due() counts a hit, a miss or a write, and returns true if the caller must call
 * sample_access(). Without a counter, the countdowns wrap around. */
static inline bool sample_is_due(struct partition *p, uint64_t hash, enum sample_kind kind)
{
    struct access_bucket *b = &p->sampling.buckets[kind][sample_bucket(hash)];

    if (kind != SAMPLE_WRITE || !p->applies) {
        if (b->owner == sample_tag(hash)) {
            if (__builtin_expect(--b->countdowns[COUNTDOWN_OWNER] == 0, 0)) return true;
        } else if (__builtin_expect(--b->countdowns[COUNTDOWN_OTHERS] == 0, 0)) {
            return true;
        }
    }
    return __builtin_expect(hash < p->sample_below, 0);
}
/* sample_access() passes an access to the counter and the samplers, as far as they are due. */
void sample_access(struct partition *p, const struct loom_key *key, const loom_entry *e,
                   enum sample_kind kind);
/* sample_deliver() passes an operation to the samplers that have selected it. */
void sample_deliver(struct partition *p, const struct loom_key *key, const loom_entry *e,
                    enum sample_kind kind, bool is_reported);
/* sample_write() samples a write to the key, which has the entry e. */
static inline void sample_write(const struct store_key *key, const loom_entry *e)
{
    if (sample_is_due(key->partition, key->key.hash, SAMPLE_WRITE))
        sample_access(key->partition, &key->key, e, SAMPLE_WRITE);
}
/* sample_removal() samples the removal of e, which is still allocated. */
void sample_removal(struct partition *p, const loom_entry *e, uint64_t hash, enum sample_kind kind);
/* sample_clear() samples the removal of a physical database, or of all if db is negative. */
void sample_clear(struct partition *p, int db);

#endif
