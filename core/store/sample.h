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
 * Cost: An operation that is not sampled costs one decrement and two comparisons. */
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

/* A partition divides its keys into SAMPLE_BUCKETS buckets by their hash. Each bucket has one
 * countdown for hits, one for misses and one for writes, which include deletions. An access
 * decrements its countdown in partition.sampling, or calls counted() if the countdown is zero. A
 * key that dominates its bucket can thus be counted almost exactly with few calls. The counter may
 * read and lower a countdown while it holds the partition's lock. Reported reads and applied
 * changes are not counted, so each access of a cluster is counted on one node. */
#define SAMPLE_SKIP_MAX 254u
struct access_counter {
    /* counted() returns the new countdown, which is at most SAMPLE_SKIP_MAX. */
    uint8_t (*counted)(void *arg, const struct partition *p, const struct loom_key *key,
                       enum sample_kind kind);
    void *arg;
};
static inline uint32_t sample_bucket(uint64_t hash) { return hash % SAMPLE_BUCKETS; }
/* store_set_counter() sets the access counter, or removes it if counter is NULL. The rules of
 * store_set_sampler() apply. */
void store_set_counter(struct store *store, const struct access_counter *counter);

/* ---- internal to core/store ------------------------------------------------------------------ */

/* sample_is_due() counts a hit, a miss or a write, and returns true if the caller must call
 * sample_access(). A countdown that was zero wraps around, which sample_access() detects. */
static inline bool sample_is_due(struct partition *p, uint64_t hash, enum sample_kind kind)
{
    uint8_t *countdown = &p->sampling.countdowns[kind][sample_bucket(hash)];

    if ((kind != SAMPLE_WRITE || !p->applies) && __builtin_expect(--*countdown == UINT8_MAX, 0))
        return true;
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
