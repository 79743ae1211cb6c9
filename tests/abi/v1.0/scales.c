/* This eviction policy evicts random entries. It publishes the total size of its entries and the number of misses. */
#include <loomcache/eviction.h>

struct scales {
    const struct loom_host *host;
    const struct loom_eviction_env *env;
    uint64_t *bytes, *n_misses;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct scales *s = self;

    s->host = host;
    s->env = env;
    s->bytes = host->gauge(host, "bytes", "Total size of the policy's entries.");
    s->n_misses = host->counter(host, "misses", "Number of reported misses.");
    return 0;
}

static void size_changed(void *self, loom_entry *e, uint64_t before)
{
    struct scales *s = self;

    loom_counter_add(s->bytes, s->env->memory_usage(s->host, e) - before);
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    size_changed(self, e, 0);
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct scales *s = self;

    (void)hash, (void)why;
    loom_counter_add(s->bytes, 0 - s->env->memory_usage(s->host, e));
}

static void missed(void *self, uint64_t hash)
{
    (void)hash;
    loom_counter_add(((struct scales *)self)->n_misses, 1);
}

static void missed_late(void *self, loom_entry *e, uint64_t hash)
{
    (void)e;
    missed(self, hash);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct scales *s = self;
    loom_entry *e;

    (void)request;
    return s->env->sample(s->host, &e, 1) == 1 ? e : NULL;
}

static void restored(void *self, loom_entry *e) { (void)self, (void)e; }

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct scales),
    .hints = LOOM_HINT_UNORDERED,
    .init = init,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = restored,
    .missed = missed,
    .size_changed = size_changed,
    .missed_late = missed_late,
};

LOOM_PLUGIN("LoomCache", "1.0", "Apache-2.0", LOOM_PROVIDES_EVICTION("scales", "Sums the sizes of its entries.", &ops))
