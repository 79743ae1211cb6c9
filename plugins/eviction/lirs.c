/* This plugin implements LIRS, the low inter-reference recency set (Jiang, Zhang, SIGMETRICS 2002).
 *
 * 99 % of the entries are LIR (low inter-reference recency) entries, in LRU order. The others are
 * HIR (high) entries, which are evicted first. An accessed key replaces the oldest LIR entry if the
 * key's previous access is more recent than that entry's last access.
 *
 * The paper decides this with a stack. This plugin uses a set-associative table of last access
 * times, indexed by key fingerprint, and overwrites the oldest slot of a set. That gives the same
 * answer with bounded memory. */
#include "common/queues.h"

#define WAYS 4u
/* The reference implementation bounds its stack by the same factor. */
#define SLOTS_PER_ENTRY 2u
/* One access demotes this many entries at most, so a lower limit is reached gradually. */
#define MOVES_MAX 2

enum { HIR, LIR };

struct use {
    uint32_t fingerprint, time; /* A time of 0 marks an empty slot. */
};

struct lirs {
    struct queues queues;
    const struct loom_host *host;
    struct use *uses; /* Table of n_sets * WAYS slots, or NULL until the capacity is known. */
    uint32_t n_sets, time, lir_max;
    uint32_t horizon; /* Last known access time of the oldest LIR entry. */
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    ((struct lirs *)self)->host = host;
    return queues_init(self, host, env);
}

static void free_table(struct lirs *l)
{
    if (l->uses != NULL)
        l->host->free(l->host, l->uses, (size_t)l->n_sets * WAYS * sizeof *l->uses);
    l->uses = NULL;
    l->n_sets = 0;
}

static void cleared(void *self)
{
    free_table(self);
    queues_cleared(self);
}

/* fit_table() replaces the table with an empty one if the capacity has doubled or halved.
 * Discarding the old table avoids a long rehash. */
static void fit_table(struct lirs *l, uint64_t capacity)
{
    uint32_t n_sets = (uint32_t)(capacity * SLOTS_PER_ENTRY / WAYS + 1);

    if (n_sets < 2 * l->n_sets && n_sets > l->n_sets / 2) return;
    free_table(l);
    l->uses = l->host->alloc(l->host, (size_t)n_sets * WAYS * sizeof *l->uses);
    if (l->uses != NULL) l->n_sets = n_sets;
}

/* find_use() returns the key's slot, or else the slot to overwrite. It returns NULL if no table
 * exists. */
static struct use *find_use(const struct lirs *l, uint64_t hash)
{
    if (l->uses == NULL) return NULL;
    struct use *set = &l->uses[((hash >> 32) * l->n_sets >> 32) * WAYS], *oldest = set;

    for (struct use *use = set; use < set + WAYS; use++) {
        if (use->time == 0 || use->fingerprint == (uint32_t)hash) return use;
        if (l->time - use->time > l->time - oldest->time) oldest = use;
    }
    return oldest;
}

static bool slot_matches(const struct use *use, uint64_t hash)
{
    return use != NULL && use->time != 0 && use->fingerprint == (uint32_t)hash;
}

/* note_use() records an access to the key. If check_recency is true, it returns whether the key's
 * previous access is more recent than the last access of the oldest LIR entry ("in the stack" in
 * the paper). */
static bool note_use(struct lirs *l, uint64_t hash, bool check_recency)
{
    struct use *use = find_use(l, hash);
    const loom_entry *bottom = queues_oldest(&l->queues, LIR);
    bool is_recent = check_recency && slot_matches(use, hash);

    if (is_recent && bottom != NULL) {
        uint64_t bottom_hash = l->queues.env->hash(l->host, bottom);
        const struct use *bottom_use = find_use(l, bottom_hash);

        if (slot_matches(bottom_use, bottom_hash)) l->horizon = bottom_use->time;
        is_recent = l->time - use->time < l->time - l->horizon;
    }
    if (++l->time == 0) l->time++;
    if (use != NULL) *use = (struct use){(uint32_t)hash, l->time};
    return is_recent;
}

static void enqueue(struct lirs *l, loom_entry *e, bool is_lir)
{
    queues_push(&l->queues, is_lir ? LIR : HIR, e);
    for (int n = 0; n < MOVES_MAX && l->queues.lists[LIR].n > l->lir_max; n++)
        queues_move(&l->queues, HIR, queues_oldest(&l->queues, LIR));
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct lirs *l = self;
    const struct loom_eviction_env *env = l->queues.env;
    uint32_t capacity = queues_capacity(self);

    /* With a limit in bytes the number of entries is not known in advance. The table is then
     * created at the first eviction. */
    if (l->uses == NULL && env->capacity_bytes == 0 && env->capacity_items != 0 &&
        *env->n_items == 1)
        fit_table(l, capacity);
    l->lir_max = capacity - (capacity >= 200 ? capacity / 100 : 1);
    enqueue(l, e, note_use(l, hash, true) || l->queues.lists[LIR].n < l->lir_max);
}

/* After a mass deletion, a large table is freed. The next eviction creates a new one. A table that
 * was sized by the item limit stays. */
static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct lirs *l = self;
    const struct loom_eviction_env *env = l->queues.env;

    queues_removed(self, e, hash, why);
    if (l->n_sets > 2048 && l->n_sets / 4 > *env->n_items && env->capacity_bytes != 0)
        free_table(l);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    bool is_lir = queues_of(e) == LIR;

    is_lir |= note_use(self, hash, !is_lir);
    enqueue(self, queues_take(self, e), is_lir);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct lirs *l = self;

    if (request->bytes != 0 || request->items != 0) fit_table(l, *l->queues.env->n_items);
    return queues_take(self, queues_oldest(self, l->queues.lists[HIR].n > 0 ? HIR : LIR));
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct lirs),
    .touch = {.kind = LOOM_TOUCH_CALL},
    .init = init,
    .fini = cleared,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = queues_restored,
    .accessed = accessed,
    .moved = queues_moved,
    .cleared = cleared,
    .verify = queues_verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("lirs",
                                   "keeps the entries that are reused soonest; resists scans",
                                   &ops))
