/* This plugin implements approximate LRU eviction by random sampling.
 *
 * A hit only stores the partition's access count in the entry, so it touches no list and no other
 * entry. An eviction samples a few entries and merges them into a small pool of the least recently
 * used candidates seen so far. Redis has done the same since 3.0 (2015). The clock counts accesses
 * and not seconds, so no two entries tie.
 *
 * The pool holds references to entries. The POOLED bit marks the entries in the pool, so that
 * removed() and moved() search the pool only when necessary. */
#include <loomcache/eviction.h>

#include <string.h>

#define POOL 16u
#define POOLED 0x10u /* This bit is in the high half of the entry's touch byte. */

struct candidate {
    uint32_t stamp; /* The entry's last access time when it was sampled. */
    loom_ref ref;
};

struct lru_sampled {
    uint32_t samples;
    uint32_t n;
    struct candidate pool[POOL]; /* Sorted by age, with the least recently used last. */
    const struct loom_host *host;
    const struct loom_eviction_env *env;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct lru_sampled *l = self;
    l->host = host;
    l->env = env;
    return 0;
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct lru_sampled *l = self;
    (void)hash;
    e->policy.mark.last_access = *l->env->clock;
}

/* find() returns the index of ref in the pool, or l->n if it is absent. */
static uint32_t find(const struct lru_sampled *l, loom_ref ref)
{
    uint32_t i = 0;
    while (i < l->n && l->pool[i].ref != ref) i++;
    return i;
}

static void drop(struct lru_sampled *l, uint32_t i)
{
    loom_entry_at(&l->env->space, l->pool[i].ref)->touch &= (uint8_t)~POOLED;
    l->n--;
    memmove(&l->pool[i], &l->pool[i + 1], (l->n - i) * sizeof l->pool[0]);
}

/* consider() inserts e into the pool in order of age. A full pool drops its most recently used
 * candidate, unless e is more recent still. */
static void consider(struct lru_sampled *l, loom_entry *e)
{
    uint32_t now = *l->env->clock, age = now - e->policy.mark.last_access, i = 0;
    if (e->touch & POOLED) return;
    if (l->n == POOL) {
        if (now - l->pool[0].stamp >= age) return;
        drop(l, 0);
    }
    while (i < l->n && now - l->pool[i].stamp < age) i++;
    memmove(&l->pool[i + 1], &l->pool[i], (l->n - i) * sizeof l->pool[0]);
    l->pool[i] = (struct candidate){e->policy.mark.last_access, loom_entry_ref(&l->env->space, e)};
    l->n++;
    e->touch |= POOLED;
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct lru_sampled *l = self;
    (void)hash, (void)why;
    if (e->touch & POOLED) drop(l, find(l, loom_entry_ref(&l->env->space, e)));
}

/* If the best candidate was accessed after it was sampled, evict() reinserts it with its new age.
 * This happens at most once per candidate. */
static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct lru_sampled *l = self;
    (void)request;
    loom_entry *drawn[64];
    size_t n = l->env->sample(l->host, drawn, l->samples);
    for (size_t i = 0; i < n; i++) consider(l, drawn[i]);
    while (l->n > 0) {
        struct candidate oldest = l->pool[l->n - 1];
        loom_entry *e = loom_entry_at(&l->env->space, oldest.ref);
        drop(l, l->n - 1);
        if (e->policy.mark.last_access == oldest.stamp) return e;
        consider(l, e);
    }
    return NULL;
}

static void restored(void *self, loom_entry *e)
{
    struct lru_sampled *l = self;
    e->policy.mark.last_access = *l->env->clock;
}

static void moved(void *self, loom_ref from, loom_entry *to)
{
    struct lru_sampled *l = self;
    if (to->touch & POOLED) l->pool[find(l, from)].ref = loom_entry_ref(&l->env->space, to);
}

static void cleared(void *self)
{
    struct lru_sampled *l = self;
    l->n = 0;
}

static bool verify(void *self, size_t n_resident)
{
    struct lru_sampled *l = self;
    for (uint32_t i = 0; i < l->n; i++) {
        if (find(l, l->pool[i].ref) != i) return false;
        if (!(loom_entry_at(&l->env->space, l->pool[i].ref)->touch & POOLED)) return false;
    }
    return l->n <= n_resident;
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, U32, "samples", struct lru_sampled, samples, "5", 1, 64,
                      "Number of entries sampled for each eviction. A larger sample is closer to "
                      "exact LRU but costs more CPU."),
    LOOM_OPTION_END,
};

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct lru_sampled),
    .hints = LOOM_HINT_UNORDERED,
    .touch = {.kind = LOOM_TOUCH_TIMESTAMP},
    .options = options,
    .init = init,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = restored,
    .moved = moved,
    .cleared = cleared,
    .verify = verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("lru_sampled",
                                   "evicts the least recently used entry of a sample", &ops))
