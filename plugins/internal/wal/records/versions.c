/* This file implements the version table for WATCH (see versions.h). */
#include "plugins/internal/wal/records/versions.h"

#include "core/base/hash.h"
#include "core/base/mem.h"
#include "core/base/metric.h"
#include "core/base/random.h"
#include "core/store/effects.h"
#include "plugins/internal/common/mem_limit_part.h"

#define CAPACITY_MIN 16u
#define DB_MASK UINT64_C(15)
#define EXISTS UINT64_C(1)
/* All tables share the first part of the process's limit. Any generation may use the second. */
#define ALL_TABLES_PARTS 8u
#define GENERATION_PARTS 2048u

struct versions_slot {
    uint64_t key;   /* Hash of the key name, with the database in the DB_MASK bits. */
    uint64_t since; /* clock << 1 | EXISTS, or 0 if the slot is free. */
};

static uint64_t all_bytes; /* The atomic size of the tables of all groups. */

static uint64_t key_of_name(struct loom_slice name, uint8_t db)
{
    return (hash_key(name.data, name.len, 0, 0) & ~DB_MASK) | db;
}

/* ---- one generation -------------------------------------------------------------------------- */

static uint32_t generation_home(const struct versions_generation *g, uint64_t key)
{
    return (uint32_t)(key * g->multiplier >> (64 - __builtin_ctz(g->capacity)));
}

/* generation_probe() returns the slot of the key, or the free slot where it would be inserted. */
static struct versions_slot *generation_probe(const struct versions_generation *g, uint64_t key)
{
    uint32_t i = generation_home(g, key);

    while (g->slots[i].since != 0 && g->slots[i].key != key) i = (i + 1) & (g->capacity - 1);
    return &g->slots[i];
}

static uint64_t generation_since(const struct versions_generation *g, uint64_t key)
{
    return g->n > 0 ? generation_probe(g, key)->since : 0;
}

static uint64_t generation_bytes(const struct versions_generation *g)
{
    return g->capacity * sizeof *g->slots;
}

static void generation_free(struct versions_generation *g)
{
    __atomic_fetch_sub(&all_bytes, generation_bytes(g), __ATOMIC_RELAXED);
    mem_free(MEM_LOG, g->slots);
}

static bool generation_must_grow(const struct versions_generation *g)
{
    return 2 * (g->n + 1) > g->capacity;
}

static bool generation_is_full(const struct versions_generation *g)
{
    return g->n >= VERSIONS_GENERATION_KEYS ||
           (generation_must_grow(g) && 2 * generation_bytes(g) > mem_limit_part(GENERATION_PARTS) &&
            LOAD_RELAXED(all_bytes) + generation_bytes(g) > mem_limit_part(ALL_TABLES_PARTS));
}

static int generation_add(struct versions *v, struct versions_generation *g,
                          struct versions_slot slot)
{
    if (generation_must_grow(g)) {
        struct versions_generation to = {.n = g->n,
                                         .capacity = g->capacity ? 2 * g->capacity : CAPACITY_MIN};

        to.slots = mem_zalloc(MEM_LOG, to.capacity * sizeof *to.slots);
        if (to.slots == NULL) return LOOM_E_NOMEM;
        random_entropy(&to.multiplier, sizeof to.multiplier);
        to.multiplier |= 1;
        for (uint32_t i = 0; i < g->capacity; i++)
            if (g->slots[i].since != 0) *generation_probe(&to, g->slots[i].key) = g->slots[i];
        __atomic_fetch_add(&all_bytes, generation_bytes(&to), __ATOMIC_RELAXED);
        generation_free(g);
        *g = to;
    }
    *generation_probe(g, slot.key) = slot;
    g->n++;
    v->table.n_keys++;
    return 0;
}

static void restore_young(const struct effects_watch *saved)
{
    struct versions *v = saved->owner;

    generation_add(v, &v->young, (struct versions_slot){saved->key, saved->version});
}

static void restore_old(const struct effects_watch *saved)
{
    struct versions *v = saved->owner;

    generation_add(v, &v->old, (struct versions_slot){saved->key, saved->version});
}

/* generation_remove() removes a key and moves later slots back to close the gap in their probe
 * sequence (Knuth, section 6.4, algorithm R). */
static void generation_remove(struct versions *v, struct versions_generation *g, uint64_t key)
{
    if (generation_since(g, key) == 0) return;
    uint32_t mask = g->capacity - 1, gap = (uint32_t)(generation_probe(g, key) - g->slots);

    effects_keep_watch((struct effects_watch){g == &v->young ? restore_young : restore_old, v, key,
                                              g->slots[gap].since});
    for (uint32_t i = (gap + 1) & mask; g->slots[i].since != 0; i = (i + 1) & mask) {
        if (((i - generation_home(g, g->slots[i].key)) & mask) < ((i - gap) & mask)) continue;
        g->slots[gap] = g->slots[i];
        gap = i;
    }
    g->slots[gap].since = 0;
    g->n--;
    v->table.n_keys--;
}

static void generation_remove_db(struct versions *v, struct versions_generation *g, int db,
                                 bool absent_too)
{
    for (uint32_t i = 0; i < g->capacity && g->n > 0; i++) {
        const struct versions_slot *slot = &g->slots[i];

        while (slot->since != 0 && (absent_too || (slot->since & EXISTS)) &&
               (db < 0 || (int)(slot->key & DB_MASK) == db))
            /* Another key may move into this slot, hence the loop. */
            generation_remove(v, g, slot->key);
    }
}

/* ---- the table ------------------------------------------------------------------------------- */

void versions_clear(struct versions *v)
{
    generation_free(&v->young);
    generation_free(&v->old);
    versions_init(v);
}

static int versions_note(struct watch_table *table, struct loom_slice name, uint8_t db, bool exists)
{
    struct versions *v = versions_of(table);
    struct versions_slot slot = {.key = key_of_name(name, db)};

    if (generation_since(&v->young, slot.key) != 0) return 0;
    slot.since = generation_since(&v->old, slot.key);
    if (slot.since == 0) slot.since = ++v->table.clock << 1 | (exists ? EXISTS : 0);
    generation_remove(v, &v->old, slot.key);
    if (generation_is_full(&v->young)) {
        generation_free(&v->old);
        v->table.n_keys -= v->old.n;
        v->old = v->young;
        v->young = (struct versions_generation){0};
    }
    return generation_add(v, &v->young, slot);
}

bool versions_unchanged(const struct versions *v, struct loom_slice name, uint8_t db,
                        uint64_t version)
{
    uint64_t key = key_of_name(name, db), since = generation_since(&v->young, key);

    if (since == 0) since = generation_since(&v->old, key);
    return since != 0 && since >> 1 <= version;
}

static void versions_forget(struct watch_table *table, struct loom_slice name, uint8_t db)
{
    struct versions *v = versions_of(table);
    uint64_t key = key_of_name(name, db);

    generation_remove(v, &v->young, key);
    generation_remove(v, &v->old, key);
}

static void versions_forget_db(struct watch_table *table, int db, bool absent_too)
{
    struct versions *v = versions_of(table);

    generation_remove_db(v, &v->young, db, absent_too);
    generation_remove_db(v, &v->old, db, absent_too);
}

void versions_init(struct versions *v)
{
    *v = (struct versions){.table = {.add = versions_note,
                                     .forget = versions_forget,
                                     .forget_db = versions_forget_db}};
}

void versions_restart(struct versions *v, uint64_t term)
{
    versions_clear(v);
    v->table.clock = term << VERSIONS_TERM_SHIFT;
}
