/* This plugin implements LFU eviction with aging. It evicts the least frequently used entry of a
 * small random sample.
 *
 * Every hit adds one to the entry's count, and all counts decay as the partition is accessed. This
 * combines recency and frequency as LRFU does (Lee et al., IEEE ToC 2001). So formerly popular
 * entries are eventually evicted, and an entry that was used once long ago is evicted before an
 * entry that was used once recently. Each entry stores:
 *
 *   policy.mark.last_access   the partition's access count at the entry's last access
 *   policy.mark.data     the entry's count at that time, in 20.12 fixed point
 *
 * The decay is computed only when a count is read. The clock counts accesses and not seconds, so
 * counts do not decay during idle periods, and they decay faster during a burst. No pool of
 * candidates is kept between evictions, because measurements showed no benefit. */
#include <loomcache/eviction.h>

#define ONE 0x1000u /* One access in fixed-point units. */
#define MOST (UINT32_MAX - ONE)

struct lfu {
    uint32_t samples;
    double half_life;
    uint32_t half_life_bits; /* A count halves every 2^half_life_bits accesses. */
    const struct loom_host *host;
    const struct loom_eviction_env *env;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct lfu *l = self;
    l->host = host;
    l->env = env;
    l->half_life_bits = 31; /* Counts hardly decay before the first eviction. */
    return 0;
}

/* decayed_count() returns the entry's count after age accesses to the partition. It interpolates
 * linearly between halvings. */
static uint32_t decayed_count(const struct lfu *l, const loom_entry *e, uint32_t age)
{
    uint32_t halvings = age >> l->half_life_bits;
    if (halvings > 31) return 0;
    uint64_t count = e->policy.mark.data >> halvings;
    uint64_t rest = age & ((1u << l->half_life_bits) - 1);
    return (uint32_t)(count - ((count * rest) >> (l->half_life_bits + 1)));
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct lfu *l = self;
    (void)hash;
    e->policy.mark.last_access = *l->env->clock;
    e->policy.mark.data = ONE;
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    struct lfu *l = self;
    (void)hash;
    uint32_t now = *l->env->clock, count = decayed_count(l, e, now - e->policy.mark.last_access);
    e->policy.mark.data = (count < MOST ? count : MOST) + ONE;
    e->policy.mark.last_access = now;
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    (void)self, (void)e, (void)hash, (void)why;
}

/* bits_of_half_life() returns log2 of the half-life in accesses. That is half_life times the number
 * of entries, rounded up to a power of two. */
static uint32_t bits_of_half_life(const struct lfu *l)
{
    double accesses = l->half_life * (double)*l->env->n_items;
    uint32_t bits = 1;
    while (bits < 31 && (double)(1u << bits) < accesses) bits++;
    return bits;
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct lfu *l = self;
    (void)request;
    loom_entry *drawn[64], *least = NULL;
    uint32_t least_count = 0, least_age = 0;
    l->half_life_bits = bits_of_half_life(l);
    size_t n = l->env->sample(l->host, drawn, l->samples);
    for (size_t i = 0; i < n; i++) {
        uint32_t age = *l->env->clock - drawn[i]->policy.mark.last_access;
        uint32_t value = decayed_count(l, drawn[i], age);
        if (least != NULL && (value > least_count || (value == least_count && age <= least_age)))
            continue;
        least = drawn[i];
        least_count = value;
        least_age = age;
    }
    return least;
}

static void restored(void *self, loom_entry *e) { (void)self, (void)e; }

static void cleared(void *self) { (void)self; }

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, U32, "samples", struct lfu, samples, "5", 1, 64,
                      "Number of entries sampled for each eviction. A larger sample is more "
                      "accurate but costs more CPU."),
    LOOM_OPTION_FLAGS(LOOM_OPTION_LIVE, FLOAT, "half_life", struct lfu, half_life, "2", 0.1, 1000,
                      "An entry's access count halves after this many accesses per cached entry."),
    LOOM_OPTION_END,
};

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct lfu),
    .hints = LOOM_HINT_UNORDERED,
    .touch = {.kind = LOOM_TOUCH_CALL},
    .options = options,
    .init = init,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = restored,
    .accessed = accessed,
    .cleared = cleared,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("lfu", "evicts the least frequently used entry of a sample",
                                   &ops))
