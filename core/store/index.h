/* index.h - the index of one partition: buckets of one cache line, grown a little at a time.
 *
 *   bucket, 64 bytes:   | 12 one-byte tags | more | 12 references of 4 bytes |
 *
 * A hash's top bits choose the bucket and its low byte is the tag, so a lookup touches one line,
 * then the entry: two dependent cache misses, and a miss usually one.  A full bucket continues in
 * another (more), taken from the arena.
 *
 * Buckets stand in the order of the hash, so a bucket covers an interval of hash values, and so do
 * its two halves after the table has doubled.  Growth moves bucket after bucket from the old array
 * to the new one; whatever lies below the boundary is found in the new array, the rest in the old.
 * A scan's cursor is a hash value: entries never change theirs, so nothing resident is passed over.
 *
 * Arrays are mapped once per size and stay mapped: prefetching without the lock may read a stale
 * one, and finds zeros there at worst.
 *
 * Thread: with the partition's lock held, but for key_index_prefetch().
 */
#ifndef CORE_STORE_INDEX_H
#define CORE_STORE_INDEX_H

#include <loomcache/entry.h>

#define KEY_INDEX_BUCKET_SLOTS 12
#define KEY_INDEX_BITS_MIN 6
#define KEY_INDEX_BITS_MAX 30

struct bucket {
    uint8_t tag[KEY_INDEX_BUCKET_SLOTS]; /* 0: empty */
    loom_ref more;                       /* 0: none */
    loom_ref ref[KEY_INDEX_BUCKET_SLOTS];
} __attribute__((aligned(64)));
LOOM_STATIC_ASSERT(sizeof(struct bucket) == 64, "one cache line");

struct loom_key {
    const void *at;
    uint64_t hash; /* of the bytes and the database, seeded per node */
    uint16_t bytes;
    uint8_t db;
};

/* What it needs of its partition, which is arg. */
struct key_index_env {
    struct loom_space space;
    struct bucket *(*link_new)(void *arg); /* within the space; NULL: no memory */
    void (*link_free)(void *arg, struct bucket *link);
    uint64_t (*hash)(void *arg, const loom_entry *e);
    void (*charge)(void *arg, int64_t bytes);
    void *arg;
};

struct key_index {
    struct key_index_env env;
    struct bucket *at; /* the array; while rehashing, the old one */
    struct bucket *to; /* the new one while rehashing, else NULL */
    uint32_t bits, to_bits;
    uint32_t moved; /* old buckets already in the new array */
    uintptr_t hint; /* at | bits, in one word: what prefetching without the lock reads */
    uint64_t n_items, n_overflow;
    struct bucket *maps[KEY_INDEX_BITS_MAX + 1]; /* every array ever used, by bits */
};

int key_index_open(struct key_index *t, const struct key_index_env *env);
void key_index_close(struct key_index *t); /* frees arrays, not entries */

void key_index_clear(struct key_index *t); /* forget every entry, keep a smallest array */
loom_entry *key_index_find(struct key_index *t, const struct loom_key *key);
int key_index_insert(struct key_index *t, loom_entry *e, uint64_t hash); /* LOOM_E_NOMEM */
void key_index_replace(struct key_index *t, const loom_entry *old, const loom_entry *e,
                       uint64_t hash);
void key_index_remove(struct key_index *t, const loom_entry *e, uint64_t hash);
/* key_index_scan - each() for one bucket; the next cursor, under 2^32.  0 starts and ends.  What is
 * resident from the first call to the last is visited at least once, whatever is inserted, removed
 * or grown in between.  each() may replace its entry, and must change nothing else. */
uint64_t key_index_scan(struct key_index *t, uint64_t cursor,
                        void (*each)(void *arg, loom_entry *e), void *arg);
/* key_index_sample - up to n residents drawn with this random number; the same may come twice. */
size_t key_index_sample(struct key_index *t, uint64_t random, loom_entry **ret, size_t n);
/* key_index_prefetch - stage 0: the bucket; 1: the entry that it seems to name; 2: its value. */
void key_index_prefetch(const struct key_index *t, uint64_t hash, int stage);
void key_index_step(struct key_index *t, uint32_t n_buckets); /* go on rehashing, start shrinking */
bool key_index_verify(struct key_index *t, size_t n_resident);

#endif
