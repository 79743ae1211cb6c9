/* The key index of a partition has one hash table for each database that is in use, and the tables
 * of flushed databases until they are freed (flush.h). Each bucket of a table fills one cache line,
 * and the table is resized incrementally.
 *
 *   bucket, 64 bytes:   | 12 one-byte tags | more | 12 references of 4 bytes |
 *
 * The top bits of a hash select the bucket, and its low byte is the tag. A successful lookup costs
 * two dependent cache misses, for the bucket and the entry. A failed lookup usually costs one. A
 * full bucket links to an overflow bucket (`more`), which is allocated from the arena.
 *
 * Buckets are in hash order, so each covers an interval of hash values, and so do its two halves
 * after the table has doubled. Rehashing moves one bucket after another from the old array to the
 * new array. Hashes below the boundary are looked up in the new array, and the rest in the old
 * array. A scan cursor is a hash value. The hash of an entry never changes, so a scan cannot skip
 * an existing entry.
 *
 * An array is mapped once per size and stays mapped. Prefetching without the lock may therefore
 * read a stale array, where it finds zeros at worst.
 *
 * Thread: the caller holds the partition's lock, except for the functions of prefetch.h. */
#ifndef CORE_STORE_INDEX_H
#define CORE_STORE_INDEX_H

#include <loomcache/entry.h>

#define KEY_INDEX_BUCKET_SLOTS 12
#define KEY_INDEX_DBS 16
#define KEY_INDEX_TABLES 64
#define KEY_INDEX_BITS_SMALL 4 /* An array of this size is part of its struct key_table. */
#define KEY_INDEX_BITS_MIN 6   /* The smallest mapped array fills one page. */
#define KEY_INDEX_BITS_MAX 30

struct bucket {
    uint8_t tag[KEY_INDEX_BUCKET_SLOTS]; /* Tag 0 marks an empty slot. */
    loom_ref more;                       /* Overflow bucket, or 0 if there is none. */
    loom_ref ref[KEY_INDEX_BUCKET_SLOTS];
} __attribute__((aligned(64)));
LOOM_STATIC_ASSERT(sizeof(struct bucket) == 64, "a bucket must fill one cache line");

struct index_key {
    const void *at;
    uint64_t hash; /* Hash of the key bytes and the database, with a per-node seed. */
    uint16_t bytes;
    uint8_t db;
};

/* These are the callbacks from the index to its partition, which is passed as arg. */
struct key_index_env {
    struct loom_space space;
    /* This callback allocates an overflow bucket within `space`. It returns NULL if memory is
     * exhausted. */
    struct bucket *(*link_new)(void *arg);
    void (*link_free)(void *arg, struct bucket *link);
    uint64_t (*hash)(void *arg, const loom_entry *e);
    void (*charge)(void *arg, int64_t bytes);
    void *arg;
};

struct key_table {
    struct key_index_env env;
    struct bucket *at; /* The bucket array. While rehashing, this is the old array. */
    struct bucket *to; /* The new array while rehashing, otherwise NULL. */
    uint32_t bits, to_bits;
    uint32_t moved; /* Number of old buckets already moved to the new array. */
    uintptr_t hint; /* `at | bits` in one word, which prefetching reads without the lock. */
    uint64_t n_items, n_overflow;
    int64_t charged_bytes; /* The memory beyond the first array. env.charge may be NULL. */
    uint32_t first_bits;
    uint8_t number; /* The position in key_index.tables. */
    /* Every array mapped so far, indexed by its bits. */
    struct bucket *maps[KEY_INDEX_BITS_MAX + 1];
    char small[sizeof(struct bucket) * ((1 << KEY_INDEX_BITS_SMALL) + 1)]; /* It is unaligned. */
};

/* key_table_open() prepares a table that is zeroed or has been cleared. */
int key_table_open(struct key_table *t, const struct key_index_env *env, uint32_t first_bits);
/* key_table_close() frees the bucket arrays but not the entries. */
void key_table_close(struct key_table *t);

/* key_table_clear() empties the table and shrinks it to its first size. It does not free the
 * entries. */
void key_table_clear(struct key_table *t);
/* key_table_find() ignores key->db, because a table holds the keys of one database. */
loom_entry *key_table_find(struct key_table *t, const struct index_key *key);
/* key_table_insert() adds an entry. Its key must be absent. It returns 0 or LOOM_E_NOMEM. */
int key_table_insert(struct key_table *t, loom_entry *e, uint64_t hash);
void key_table_replace(struct key_table *t, const loom_entry *old, const loom_entry *e,
                       uint64_t hash);
void key_table_remove(struct key_table *t, const loom_entry *e, uint64_t hash);
/* key_table_scan() calls each() for the entries of one bucket and returns the next cursor, which is
 * below 2^32. A scan starts and ends with cursor 0. Every entry that exists from the first call to
 * the last is visited at least once, despite insertions, removals and rehashing in between. each()
 * may replace or remove its own entry but must change nothing else. */
uint64_t key_table_scan(struct key_table *t, uint64_t cursor,
                        void (*each)(void *arg, loom_entry *e), void *arg);
/* key_table_sample() stores up to n entries in ret, chosen with the seed `random`, and returns
 * their number. An entry may appear twice. */
size_t key_table_sample(struct key_table *t, uint64_t random, loom_entry **ret, size_t n);
/* key_table_step() rehashes up to n_buckets buckets. It starts shrinking the table if the load is
 * low. */
void key_table_step(struct key_table *t, uint32_t n_buckets);
/* key_table_undo_growth() follows the removal of an entry in a rollback. If that entry has made the
 * table grow, it shrinks the table at once, which costs about as much as the insertions did. */
void key_table_undo_growth(struct key_table *t);
/* key_table_link_moved() updates the chain of an overflow bucket that was copied to `to`. */
void key_table_link_moved(struct key_table *t, const void *from, void *to);

/* ---- all tables of a partition --------------------------------------------------------------- */

/* A table is reused but never freed, because prefetching may still read it. */
struct key_index {
    /* The table of each physical database. An unused database has a common empty table. */
    struct key_table *of[KEY_INDEX_DBS];
    uint64_t live, flushed; /* Masks of table numbers. `flushed` is a relaxed atomic. */
    struct key_index_env env;
    struct key_table *tables[KEY_INDEX_TABLES];
};
#define TABLES_EACH(i, mask)                                                                       \
    for (uint64_t i##_left = (mask), i;                                                            \
         i##_left != 0 && (i = (uint64_t)__builtin_ctzll(i##_left), 1); i##_left &= i##_left - 1)

void key_index_open(struct key_index *x, const struct key_index_env *env);
void key_index_close(struct key_index *x);
/* key_index_assign() replaces the table of a database. t may be NULL. */
void key_index_assign(struct key_index *x, uint8_t db, struct key_table *t);
/* key_index_holder() returns the live or flushed table that has e under this key, or NULL. */
struct key_table *key_index_holder(struct key_index *x, const struct index_key *key,
                                   const loom_entry *e);
/* key_index_scan_tables() scans a mask of tables, which may change between the calls. The cursor
 * has the table's number above the 32 bits of key_table_scan(). */
uint64_t key_index_scan_tables(struct key_index *x, uint64_t tables, uint64_t cursor,
                               void (*each)(void *arg, loom_entry *e), void *arg);

/* The remaining functions apply those of a table to the live tables. */
static inline loom_entry *key_index_find(struct key_index *x, const struct index_key *key)
{
    return key_table_find(x->of[key->db], key);
}
static inline uint64_t key_index_scan(struct key_index *x, uint64_t cursor,
                                      void (*each)(void *arg, loom_entry *e), void *arg)
{
    return key_index_scan_tables(x, x->live, cursor, each, arg);
}
int key_index_insert(struct key_index *x, loom_entry *e, const struct index_key *key);
size_t key_index_sample(struct key_index *x, uint64_t random, loom_entry **ret, size_t n);
/* key_index_step() returns true if a table is still oversized. */
bool key_index_step(struct key_index *x, uint32_t n_buckets);

#endif
