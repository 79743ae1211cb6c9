/* This example eviction policy samples a few random entries and evicts the largest of them.
 *
 * The policy keeps no order, and relies only on the host's sample() function. A cache hit therefore
 * costs nothing, and the 8-byte policy word of each entry stays unused. */
#include <loomcache/eviction.h>

#define DRAWS_MAX 16

/* This struct is the plugin's instance. Each partition has one. The host allocates it zeroed and
 * stores the option values in it. */
struct policy {
    uint32_t draws; /* The host sets this option. */
    const struct loom_host *host;
    const struct loom_eviction_env *env;
    uint64_t *evicted_bytes; /* A metric that this policy registers. */
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct policy *policy = self;

    policy->host = host;
    policy->env = env;
    policy->evicted_bytes = host->counter(host, "evicted_bytes", "Total size of the evicted entries in bytes.");
    return 0;
}

/* size_of() returns the memory that an entry uses. Unlike loom_entry_bytes(), env->memory_usage()
 * includes a large value or a collection that is stored outside the entry. */
static uint64_t size_of(const struct policy *policy, const loom_entry *e)
{
    return policy->env->memory_usage(policy->host, e);
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    (void)self;
    (void)e;
    (void)hash;
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct policy *policy = self;

    (void)hash;
    if (why == LOOM_REMOVAL_EVICTED) loom_counter_add(policy->evicted_bytes, size_of(policy, e));
}

/* evict() returns the next victim. sample() returns only entries that belong to this policy and are
 * not already claimed for eviction. */
static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct policy *policy = self;
    (void)request;
    loom_entry *drawn[DRAWS_MAX], *victim = NULL;
    size_t n = policy->env->sample(policy->host, drawn, policy->draws);

    for (size_t i = 0; i < n; i++)
        if (victim == NULL || size_of(policy, drawn[i]) > size_of(policy, victim)) victim = drawn[i];
    return victim;
}

/* The host calls restored() if a victim is not evicted after all. A policy that keeps an order
 * would link the entry again here. */
static void restored(void *self, loom_entry *e)
{
    (void)self;
    (void)e;
}

static const struct loom_option options[] = {
    LOOM_OPTION(U32, "draws", struct policy, draws, "1", 1, DRAWS_MAX,
                "The number of random entries to sample for each eviction. The largest is evicted."),
    LOOM_OPTION_END,
};

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct policy),
    .hints = LOOM_HINT_UNORDERED,
    .touch = {.kind = LOOM_TOUCH_NONE},
    .options = options,
    .init = init,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = restored,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_EVICTION("random_c", "Evicts the largest of a few random entries.", &ops))
