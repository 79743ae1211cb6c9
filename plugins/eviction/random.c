/* This plugin evicts an entry that is chosen uniformly at random.
 *
 * It keeps no state, because the host samples the victim. Hits cost nothing, and the eight bytes
 * that each entry reserves for the policy stay unused. */
#include <loomcache/eviction.h>

struct uniform {
    const struct loom_host *host;
    const struct loom_eviction_env *env;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct uniform *u = self;
    u->host = host;
    u->env = env;
    return 0;
}

static void inserted(void *self, loom_entry *e, uint64_t hash) { (void)self, (void)e, (void)hash; }

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    (void)self, (void)e, (void)hash, (void)why;
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct uniform *u = self;
    (void)request;
    loom_entry *e = NULL;
    return u->env->sample(u->host, &e, 1) == 1 ? e : NULL;
}

static void restored(void *self, loom_entry *e) { (void)self, (void)e; }

static void cleared(void *self) { (void)self; }

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct uniform),
    .hints = LOOM_HINT_UNORDERED,
    .touch = {.kind = LOOM_TOUCH_NONE},
    .init = init,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = restored,
    .cleared = cleared,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("random", "evicts an entry chosen uniformly at random", &ops))
