/* This plugin never evicts. A write that would exceed the limit is refused with -OOM.
 *
 * A policy selects this behavior simply by leaving evict() NULL. */
#include <loomcache/eviction.h>

struct none {
    char unused;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    (void)self, (void)host, (void)env;
    return 0;
}

static void inserted(void *self, loom_entry *e, uint64_t hash) { (void)self, (void)e, (void)hash; }

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    (void)self, (void)e, (void)hash, (void)why;
}

static void cleared(void *self) { (void)self; }

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct none),
    .touch = {.kind = LOOM_TOUCH_NONE},
    .init = init,
    .inserted = inserted,
    .removed = removed,
    .cleared = cleared,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("none", "never evicts: writes beyond the limit are refused",
                                   &ops))
