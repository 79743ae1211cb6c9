/* lirs - low inter-reference recency set (Jiang, Zhang, SIGMETRICS 2002).
 *
 * 99 % of the cache are LIR entries, in LRU order; the rest, HIR, are the next victims.  A key that
 * is used while its last use is younger than that of the oldest LIR entry takes that one's place.
 * The paper keeps a stack for this question.  Here a table keeps when each key was last used, by
 * its fingerprint, and overwrites the oldest: the same answer, with a bound on what is
 * remembered. */
#include "../common/queues.h"

#define WAYS 4u
#define PLACES_PER_ENTRY 2u /* the reference bounds its stack likewise */
#define MOVES_MAX 2         /* for one access: a smaller limit is reached by and by */

enum { HIR, LIR };

struct use {
    uint32_t fingerprint, time; /* time 0: an empty place */
};

struct lirs {
    struct queues queues;
    const struct loom_host *host;
    struct use *uses; /* n_sets of WAYS; NULL until the capacity is known */
    uint32_t n_sets, time, lir_max;
    uint32_t horizon; /* last use of the oldest LIR entry, as far as that is known */
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    ((struct lirs *)self)->host = host;
    return queues_init(self, host, env);
}

static void forget(struct lirs *l)
{
    if (l->uses != NULL)
        l->host->free(l->host, l->uses, (size_t)l->n_sets * WAYS * sizeof *l->uses);
    l->uses = NULL;
    l->n_sets = 0;
}

static void cleared(void *self)
{
    forget(self);
    queues_cleared(self);
}

/* fit_table - begun anew where the capacity has doubled or halved: nothing large is rehashed. */
static void fit_table(struct lirs *l, uint64_t capacity)
{
    uint32_t n_sets = (uint32_t)(capacity * PLACES_PER_ENTRY / WAYS + 1);

    if (n_sets < 2 * l->n_sets && n_sets > l->n_sets / 2) return;
    forget(l);
    l->uses = l->host->alloc(l->host, (size_t)n_sets * WAYS * sizeof *l->uses);
    if (l->uses != NULL) l->n_sets = n_sets;
}

/* find_use - the key's place, or else the one to overwrite.  NULL: there is no table. */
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

static bool is_its(const struct use *use, uint64_t hash)
{
    return use != NULL && use->time != 0 && use->fingerprint == (uint32_t)hash;
}

/* note_use - true: the one before was within the horizon, "in the stack". */
static bool note_use(struct lirs *l, uint64_t hash, bool asks)
{
    struct use *use = find_use(l, hash);
    const loom_entry *bottom = queues_oldest(&l->queues, LIR);
    bool is_recent = asks && is_its(use, hash);

    if (is_recent && bottom != NULL) {
        uint64_t bottom_hash = l->queues.env->hash(l->host, bottom);
        const struct use *its = find_use(l, bottom_hash);

        if (is_its(its, bottom_hash)) l->horizon = its->time;
        is_recent = l->time - use->time < l->time - l->horizon;
    }
    if (++l->time == 0) l->time++;
    if (use != NULL) *use = (struct use){(uint32_t)hash, l->time};
    return is_recent;
}

static void place(struct lirs *l, loom_entry *e, bool is_lir)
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

    /* A limit in bytes says little of how many there will be: then from the first eviction on. */
    if (l->uses == NULL && env->capacity_bytes == 0 && env->capacity_items != 0 &&
        *env->n_items == 1)
        fit_table(l, capacity);
    l->lir_max = capacity - (capacity >= 200 ? capacity / 100 : 1);
    place(l, e, note_use(l, hash, true) || l->queues.lists[LIR].n < l->lir_max);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    bool is_lir = queues_of(e) == LIR;

    is_lir |= note_use(self, hash, !is_lir);
    place(self, queues_take(self, e), is_lir);
}

static loom_entry *evict(void *self, struct loom_room *room)
{
    struct lirs *l = self;

    if (room->bytes != 0 || room->items != 0) fit_table(l, *l->queues.env->n_items);
    return queues_take(self, queues_oldest(self, l->queues.lists[HIR].n > 0 ? HIR : LIR));
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct lirs),
    .touch = {.kind = LOOM_TOUCH_CALL},
    .init = init,
    .fini = cleared,
    .inserted = inserted,
    .removed = queues_removed,
    .evict = evict,
    .restored = queues_restored,
    .accessed = accessed,
    .moved = queues_moved,
    .cleared = cleared,
    .verify = queues_verify,
};

LOOM_PLUGIN("LoomCache", "1.0.0", "Apache-2.0",
            LOOM_OFFER_EVICTION("lirs", "keeps what comes back soonest; bears loops and scans",
                                &ops))
