/* The access counter is a plugin that counts the hits, misses and writes of every key. It receives
 * only some accesses, but can work out exactly how many it has not received.
 *
 * A partition divides its keys into COUNTER_BUCKETS buckets by their hash, separately for each kind
 * of access. A bucket has one countdown for the key that owns it, and one for all other keys. An
 * access decrements its countdown, and calls the counter if the result is zero. The owner is thus
 * counted exactly, with few calls. Reads that other nodes report and changes that are applied from
 * a log are not counted, so each access of a cluster is counted on one node.
 *
 * Cost: An access that does not end a countdown costs about seven instructions. */
#ifndef CORE_STORE_COUNTER_H
#define CORE_STORE_COUNTER_H

#include "core/store/store.h"

struct access_counter {
    /* counted() runs with the partition locked, and must leave both countdowns of the bucket above
     * zero. The counter may read and change partition.counted whenever it holds that lock. */
    void (*counted)(void *arg, struct partition *p, const struct index_key *key,
                    enum access_kind kind);
    void *arg;
};
#define ACCESS_BUCKET_FRESH ((struct access_bucket){0, {1, 1}}) /* The next access is passed on. */

static inline size_t counter_bucket(uint64_t hash)
{
    return hash / (UINT64_MAX / COUNTER_BUCKETS + 1);
}
static inline uint16_t counter_tag(uint64_t hash) { return (uint16_t)hash; }

/* store_set_counter() sets the counter, which must remain valid until it is removed with NULL. Any
 * thread may call the function with no partition locked. It locks each partition in turn. */
void store_set_counter(struct store *store, const struct access_counter *counter);

/* ---- internal to core/store ------------------------------------------------------------------ */

/* counter_call() passes an access to the counter. Without a counter, the countdowns wrap around. */
void counter_call(const struct store_key *key, enum access_kind kind) __attribute__((cold));

static inline void counter_count(const struct store_key *key, enum access_kind kind)
{
    struct access_bucket *b = &key->partition->counted[kind][counter_bucket(key->key.hash)];

    if (kind == ACCESS_WRITE && key->partition->applies) return;
    if (b->owner == counter_tag(key->key.hash)) {
        if (--b->countdowns[COUNTDOWN_OWNER] == 0) counter_call(key, kind);
    } else if (--b->countdowns[COUNTDOWN_OTHERS] == 0) {
        counter_call(key, kind);
    }
}

#endif
