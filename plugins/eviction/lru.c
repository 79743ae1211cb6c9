/* This plugin implements exact LRU eviction: the least recently used entry is evicted first.
 *
 * The entries form one list, linked through their policy words, with the most recently used first.
 * A hit moves the entry to the front. That needs a callback and writes to the cache lines of up to
 * four other entries. lru_sampled is nearly as accurate without these costs. */
#include <loomcache/eviction.h>

struct lru {
    struct loom_space space;
    struct loom_list list;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct lru *l = self;
    (void)host;
    l->space = env->space;
    return 0;
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct lru *l = self;
    (void)hash;
    loom_list_push(&l->space, &l->list, e);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    struct lru *l = self;
    (void)hash;
    if (l->list.newest == loom_entry_ref(&l->space, e)) return;
    loom_list_remove(&l->space, &l->list, e);
    loom_list_push(&l->space, &l->list, e);
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct lru *l = self;
    (void)hash;
    if (why != LOOM_REMOVAL_EVICTED) loom_list_remove(&l->space, &l->list, e);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct lru *l = self;
    (void)request;
    if (l->list.n == 0) return NULL;
    loom_entry *e = loom_entry_at(&l->space, l->list.oldest);
    loom_list_remove(&l->space, &l->list, e);
    return e;
}

/* restored() puts a victim that was not evicted back at the front, so that the next evict() returns
 * a different entry. */
static void restored(void *self, loom_entry *e)
{
    struct lru *l = self;
    loom_list_push(&l->space, &l->list, e);
}

static void moved(void *self, loom_ref from, loom_entry *to)
{
    struct lru *l = self;
    loom_list_moved(&l->space, &l->list, from, to);
}

static void cleared(void *self)
{
    struct lru *l = self;
    l->list = (struct loom_list){0};
}

static bool verify(void *self, size_t n_resident)
{
    struct lru *l = self;
    return l->list.n == n_resident && loom_list_verify(&l->space, &l->list);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct lru),
    .touch = {.kind = LOOM_TOUCH_CALL},
    .init = init,
    .inserted = inserted,
    .removed = removed,
    .evict = evict,
    .restored = restored,
    .accessed = accessed,
    .moved = moved,
    .cleared = cleared,
    .verify = verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("lru", "evicts the least recently used entry first (exact LRU)",
                                   &ops))
