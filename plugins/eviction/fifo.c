/* This plugin implements FIFO eviction: the oldest entry is evicted first, and hits change nothing.
 *
 * The entries form one list, linked through their policy words (the eight bytes that each entry
 * reserves for the eviction policy). This is the smallest policy that keeps an order, so it is a
 * good starting point for your own. */
#include <loomcache/eviction.h>

struct fifo {
    struct loom_space space;
    struct loom_list list;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct fifo *f = self;
    (void)host;
    f->space = env->space;
    return 0;
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct fifo *f = self;
    (void)hash;
    loom_list_push(&f->space, &f->list, e);
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct fifo *f = self;
    (void)hash;
    if (why != LOOM_REMOVAL_EVICTED) loom_list_remove(&f->space, &f->list, e);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct fifo *f = self;
    (void)request;
    if (f->list.n == 0) return NULL;
    loom_entry *e = loom_entry_at(&f->space, f->list.oldest);
    loom_list_remove(&f->space, &f->list, e);
    return e;
}

/* restored() puts a victim that was not evicted back at the newest end, so that the next evict()
 * returns a different entry. */
static void restored(void *self, loom_entry *e)
{
    struct fifo *f = self;
    loom_list_push(&f->space, &f->list, e);
}

static void moved(void *self, loom_ref from, loom_entry *to)
{
    struct fifo *f = self;
    loom_list_moved(&f->space, &f->list, from, to);
}

static void cleared(void *self)
{
    struct fifo *f = self;
    f->list = (struct loom_list){0};
}

static bool verify(void *self, size_t n_resident)
{
    struct fifo *f = self;
    return f->list.n == n_resident && loom_list_verify(&f->space, &f->list);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct fifo),
    .touch = {.kind = LOOM_TOUCH_NONE},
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
            LOOM_PROVIDES_EVICTION("fifo", "evicts the oldest entry first", &ops))
