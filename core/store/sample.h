/* Sampling shows a small part of the operations on keys to plugins that estimate something about
 * all of them. A sampler can request two kinds of sample, or both:
 *
 *   by hash   every operation on the keys whose hash is below a threshold
 *   random    on average one in N of all hits, misses, writes and deletions
 *
 * The callback runs on the thread that performs the operation, with the key's partition locked. It
 * may therefore keep state per partition without a lock of its own. It must not block, and must
 * not change the store. A dry run is not sampled. A write that is rolled back later is sampled.
 *
 * Cost: An operation that is not sampled costs one comparison. While there is a random sample, it
 * also costs a decrement. */
#ifndef CORE_STORE_SAMPLE_H
#define CORE_STORE_SAMPLE_H

#include "core/store/counter.h"

enum sample_kind {
    SAMPLE_HIT,
    SAMPLE_MISS,
    SAMPLE_WRITE,   /* The value was written. For an object, the sample precedes the change. */
    SAMPLE_SET_TTL, /* Only the expiry time was set or removed. */
    SAMPLE_DELETE,
    /* The remaining kinds occur only in samples by hash. */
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
    struct loom_slice key;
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
};

struct sampler {
    /* `is_random` is true for a random sample, and false for a sample by hash. An operation that is
     * in both samples causes two calls. */
    void (*sampled)(void *arg, const struct sample *sample, bool is_random);
    void *arg;
};

/* store_set_sampler() adds a sampler or changes its rates. hash_below is the threshold of the
 * sample by hash, and one_in is the N of the random sample, at most SAMPLE_ONE_IN_MAX. A zero turns
 * that sample off. If both are zero, the sampler is removed, and no callback runs after the
 * function has returned. Until then, *sampler must remain valid. A store has at most
 * STORE_SAMPLERS_MAX samplers. Any thread may call the function with no partition locked. It locks
 * each partition in turn. */
#define SAMPLE_ONE_IN_MAX (1u << 30)
void store_set_sampler(struct store *store, const struct sampler *sampler, uint64_t hash_below,
                       uint32_t one_in);

/* ---- internal to core/store ------------------------------------------------------------------ */

/* sample_is_due() counts an operation, and returns true if the caller must call sample_deliver().
 * It is for the kinds that random samples include. */
static inline bool sample_is_due(struct partition *p, uint64_t hash)
{
    if (__builtin_expect(hash >= p->sample_gate, 1)) return false;
    return __builtin_expect(--p->sample_countdown == 0, 0) ||
           __builtin_expect(hash < p->sample_below, 0);
}
/* sample_dispatch() passes a sample to the samplers that have selected it. sample_deliver() first
 * builds the sample. */
void sample_dispatch(struct partition *p, const struct sample *sample);
void sample_deliver(struct partition *p, const struct index_key *key, const loom_entry *e,
                    enum sample_kind kind, bool is_reported);
/* sample_write() counts and samples a write to the key, which has the entry e. */
static inline void sample_write(const struct store_key *key, const loom_entry *e,
                                enum sample_kind kind)
{
    counter_count(key, ACCESS_WRITE);
    if (sample_is_due(key->partition, key->key.hash))
        sample_deliver(key->partition, &key->key, e, kind, false);
}
/* sample_removal() samples the removal of e, which is still allocated. */
void sample_removal(struct partition *p, const loom_entry *e, uint64_t hash, enum sample_kind kind);
/* sample_clear() samples the removal of a physical database, or of all if db is negative. */
void sample_clear(struct partition *p, int db);

#endif
