/* This plugin implements 2Q (Johnson, Shasha, VLDB 1994). New entries pass through a FIFO queue
 * (A1in) that holds a quarter of the cache and ignores hits. A ghost queue (A1out) remembers the
 * keys that were evicted from it. A key that is inserted again while it is in the ghost queue
 * enters the main LRU list. */
#include "common/ghost.h"
#include "common/queues.h"

/* Between two inserts, the ghost queue may exceed its limit by this many keys. */
#define GHOST_SLACK 1024

enum { A1_IN, A_MAIN };

struct twoq {
    struct queues queues;
    struct ghost a1_out;
    uint32_t capacity; /* Number of entries at the last eviction. */
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    ((struct twoq *)self)->a1_out.host = host;
    return queues_init(self, host, env);
}

static void cleared(void *self)
{
    ghost_clear(&((struct twoq *)self)->a1_out);
    queues_cleared(self);
}

/* inserted() trims the ghost queue only after the lookup, because e's key may be the oldest in
 * it. */
static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct twoq *t = self;

    queues_push(self, ghost_take(&t->a1_out, hash) ? A_MAIN : A1_IN, e);
    ghost_trim(&t->a1_out, t->capacity / 2);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    if (queues_of(e) == A_MAIN) queues_move(self, A_MAIN, e);
}

static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct twoq *t = self;

    queues_removed(self, e, hash, why);
    ghost_shrink(&t->a1_out, *t->queues.env->n_items);
    if (why != LOOM_REMOVAL_EVICTED || queues_of(e) != A1_IN) return;
    ghost_remember(&t->a1_out, hash);
    ghost_trim(&t->a1_out, t->capacity / 2 + GHOST_SLACK);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct twoq *t = self;
    const struct loom_list *lists = t->queues.lists;

    (void)request;
    t->capacity = (uint32_t)*t->queues.env->n_items;
    bool is_new = lists[A1_IN].n > t->capacity / 4 || lists[A_MAIN].n == 0;

    return queues_take(self, queues_oldest(self, is_new ? A1_IN : A_MAIN));
}

static bool verify(void *self, size_t n_resident)
{
    return queues_verify(self, n_resident) && ghost_verify(&((struct twoq *)self)->a1_out);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct twoq),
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
    .verify = verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("twoq",
                                   "FIFO for new entries, LRU for keys that return after eviction",
                                   &ops))
