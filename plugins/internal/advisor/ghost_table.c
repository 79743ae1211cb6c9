/* This file allocates and finds sampled keys and their ghost entries (see ghost_table.h). */
#include "plugins/internal/advisor/ghost_table.h"

#include <sys/param.h>

#include "core/base/mem.h"
#include "plugins/internal/common/mem_limit_part.h"

/* The table comes out of the work memory, which is scarce in a small container.
 * It gets one key for this much of the process limit, and so has its full size from 224 MiB. */
#define LIMIT_BYTES_PER_KEY 7168u
#define ENTRIES_PER_KEY (GHOST_ENTRIES_MAX / GHOST_KEYS_MAX)

LOOM_STATIC_ASSERT(sizeof(struct ghost_entry) % 8 == 0, "a loom_ref counts units of 8 bytes");

int ghost_table_open(struct ghost_table *table)
{
    uint64_t n_keys = MIN(GHOST_KEYS_MAX, mem_limit_part(LIMIT_BYTES_PER_KEY));

    *table = (struct ghost_table){
        .keys_capacity = (uint32_t)n_keys,
        .entries = mem_alloc(MEM_BACKGROUND, n_keys * ENTRIES_PER_KEY * sizeof *table->entries),
        .keys = mem_alloc(MEM_BACKGROUND, n_keys * sizeof *table->keys),
        .deadlines_ms = mem_alloc(MEM_BACKGROUND, n_keys * sizeof *table->deadlines_ms),
        .buckets = mem_zalloc(MEM_BACKGROUND, GHOST_KEYS_MAX * sizeof *table->buckets),
        .entries_end = 1,
        .keys_end = 1};
    return table->entries && table->keys && table->deadlines_ms && table->buckets ? 0
                                                                                  : LOOM_E_NOMEM;
}

void ghost_table_close(struct ghost_table *table)
{
    mem_free(MEM_BACKGROUND, table->entries);
    mem_free(MEM_BACKGROUND, table->keys);
    mem_free(MEM_BACKGROUND, table->deadlines_ms);
    mem_free(MEM_BACKGROUND, table->buckets);
    *table = (struct ghost_table){0};
}

uint64_t ghost_table_used_bytes(const struct ghost_table *table)
{
    return table->entries_end * sizeof *table->entries +
           table->keys_end * (sizeof *table->keys + sizeof *table->deadlines_ms) +
           GHOST_KEYS_MAX * sizeof *table->buckets;
}

static uint16_t *bucket_of(const struct ghost_table *table, uint64_t hash)
{
    return &table->buckets[ghost_mix(hash) % GHOST_KEYS_MAX];
}

struct ghost_key *ghost_key_find(const struct ghost_table *table, uint64_t hash)
{
    for (uint32_t i = *bucket_of(table, hash); i != 0; i = table->keys[i].next)
        if (table->keys[i].hash == hash) return &table->keys[i];
    return NULL;
}

struct ghost_key *ghost_key_add(struct ghost_table *table, uint64_t hash)
{
    uint16_t *bucket = bucket_of(table, hash);
    uint32_t i = table->free_key;

    if (i == 0 && table->keys_end >= table->keys_capacity) {
        table->is_crowded = true;
        return NULL;
    }
    if (i != 0) table->free_key = table->keys[i].next;
    else i = table->keys_end++;
    table->keys[i] = (struct ghost_key){.hash = hash, .next = *bucket};
    table->deadlines_ms[i] = 0;
    *bucket = (uint16_t)i;
    return &table->keys[i];
}

void ghost_key_release(struct ghost_table *table, struct ghost_key *key)
{
    if (--key->n_refs > 0) return;
    uint16_t i = (uint16_t)(key - table->keys), *link = bucket_of(table, key->hash);

    while (*link != i) link = &table->keys[*link].next;
    *link = key->next;
    key->next = (uint16_t)table->free_key;
    table->free_key = i;
    table->deadlines_ms[i] = 0;
}

/* A free entry keeps the index of the next one in charged_bytes. */
struct ghost_entry *ghost_entry_add(struct ghost_table *table, struct ghost_key *key,
                                    uint32_t miniature)
{
    uint32_t i = table->free_entry;

    if (i == 0 && table->entries_end >= table->keys_capacity * ENTRIES_PER_KEY) {
        table->is_crowded = true;
        return NULL;
    }
    if (i != 0) table->free_entry = table->entries[i].charged_bytes;
    else i = table->entries_end++;
    table->entries[i] = (struct ghost_entry){.hash = ghost_mix(key->hash),
                                             .key = (uint32_t)(key - table->keys) & 0x7fff};
    key->entries[miniature] = i;
    key->n_refs++;
    return &table->entries[i];
}

void ghost_entry_remove(struct ghost_table *table, struct ghost_entry *entry, uint32_t miniature)
{
    struct ghost_key *key = &table->keys[entry->key];

    entry->charged_bytes = table->free_entry;
    table->free_entry = key->entries[miniature];
    key->entries[miniature] = 0;
    ghost_key_release(table, key);
}
