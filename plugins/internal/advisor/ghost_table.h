/* A ghost table holds the memory that the miniatures of one simulation share: the sampled keys, and
 * a ghost entry for each key in each miniature that contains it. A ghost entry has the layout of a
 * real entry, with the start of the key and no value.
 *
 * One lookup finds a key in all miniatures. The table has a fixed size of 10 MiB, or less if the
 * process has a small memory limit when it is opened. Only the part that has been used is resident.
 *
 * Thread: one at a time. */
#ifndef PLUGINS_INTERNAL_ADVISOR_GHOST_TABLE_H
#define PLUGINS_INTERNAL_ADVISOR_GHOST_TABLE_H

#include <loomcache/entry.h>

#include "plugins/internal/advisor/event.h"

#define MINIATURES_MAX 24u
#define GHOST_KEYS_MAX 32768u
#define GHOST_ENTRIES_MAX 98304u

struct ghost_entry {
    loom_entry head;
    char fields[8 + ADVISOR_KEY_BYTES]; /* The expiry time if there is one, and then the key. */
    uint64_t hash;                      /* The hash that the policy sees. */
    uint32_t charged_bytes;
    uint32_t key : 15;      /* The index in ghost_table.keys. */
    uint32_t position : 17; /* The index in miniature.tracked. */
};

struct ghost_key {
    uint64_t hash;
    uint32_t ttl_ms;       /* The TTL of the last write, or 0 if that is unknown. */
    uint32_t written_mask; /* The miniatures that lacked the key before its last write. */
    uint16_t next;         /* The next key of the bucket or of the free list. */
    uint8_t n_refs;        /* The number of ghost entries, plus 1 during an event. */
    uint8_t db;
    bool awaits_fill;                 /* True between a real miss and the next write. */
    uint32_t entries[MINIATURES_MAX]; /* The index in ghost_table.entries, or 0 for none. */
};

/* Element 0 of the arrays is unused, so that the index 0 means none. */
struct ghost_table {
    struct ghost_entry *entries;
    struct ghost_key *keys;
    /* For each key, a time that is no later than the expiry of any of its entries, or 0. */
    uint64_t *deadlines_ms;
    uint16_t *buckets;
    uint32_t keys_capacity;         /* The capacity for entries is in proportion to this. */
    uint32_t entries_end, keys_end; /* The first index that has never been used. */
    uint32_t free_entry, free_key;
    bool is_crowded; /* True after an allocation has failed. The owner clears it. */
};

/* ghost_table_open() returns 0 or LOOM_E_NOMEM. Call ghost_table_close() in both cases. */
int ghost_table_open(struct ghost_table *table);
void ghost_table_close(struct ghost_table *table);
uint64_t ghost_table_used_bytes(const struct ghost_table *table);

/* ghost_key_find() returns NULL if no miniature contains the key. */
struct ghost_key *ghost_key_find(const struct ghost_table *table, uint64_t hash);
/* ghost_key_add() returns a key without references, or NULL if the table is full. */
struct ghost_key *ghost_key_add(struct ghost_table *table, uint64_t hash);
/* ghost_key_release() drops a reference, and removes the key if that was the last one. */
void ghost_key_release(struct ghost_table *table, struct ghost_key *key);

/* ghost_entry_add() returns a zeroed entry of the key for one miniature, or NULL if the table is
 * full. ghost_entry_remove() frees it. */
struct ghost_entry *ghost_entry_add(struct ghost_table *table, struct ghost_key *key,
                                    uint32_t miniature);
void ghost_entry_remove(struct ghost_table *table, struct ghost_entry *entry, uint32_t miniature);

static inline struct ghost_entry *ghost_entry_of(const struct ghost_table *table,
                                                 const struct ghost_key *key, uint32_t miniature)
{
    return key->entries[miniature] != 0 ? &table->entries[key->entries[miniature]] : NULL;
}

/* ghost_mix() turns the hash of a sampled key, whose high bits are zero, into a uniform hash. */
static inline uint64_t ghost_mix(uint64_t hash)
{
    hash *= 0x9e3779b97f4a7c15u;
    return hash ^ hash >> 32;
}

#endif
