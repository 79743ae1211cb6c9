/* This plugin implements ARC, the adaptive replacement cache (Megiddo, Modha, FAST 2003).
 *
 * T1 holds the entries that were used once, and T2 the entries that were used again. The ghost
 * lists B1 and B2 hold fingerprints of the keys that were evicted from T1 and T2.
 *
 * A key that returns from B1 shows that T1 was too short, and a key from B2 shows the opposite. The
 * target length of T1 adapts accordingly. The paper adapts before it evicts. This plugin does the
 * same if the core passes the hash of the new key to evict(). With persistence, victims are chosen
 * earlier, so the plugin adapts when the key is inserted. */
#include "common/ghost.h"
#include "common/queues.h"

/* One eviction trims this many ghost entries at most, so a lower limit is reached gradually. */
#define TRIMS_MAX 4u

enum { T1, T2, NOWHERE };

struct arc {
    struct queues queues;
    struct ghost ghosts[2]; /* The ghost lists B1 and B2. */
    double target;
    uint64_t newcomer; /* Hash of the new key that adapt() has already handled, or 0. */
    uint32_t came_from;
};

static int init(void *self, const struct loom_host *host, const struct loom_eviction_env *env)
{
    struct arc *a = self;

    a->ghosts[T1].host = a->ghosts[T2].host = host;
    return queues_init(self, host, env);
}

static void cleared(void *self)
{
    struct arc *a = self;

    ghost_clear(&a->ghosts[T1]);
    ghost_clear(&a->ghosts[T2]);
    a->target = 0;
    queues_cleared(self);
}

/* adapt() looks up a new key in the ghost lists and adjusts the target. It acts only once per key,
 * even if several entries are evicted for it. */
static void adapt(struct arc *a, uint64_t hash)
{
    double b1 = a->ghosts[T1].n, b2 = a->ghosts[T2].n, n = (double)*a->queues.env->n_items;

    if (a->newcomer == hash) return;
    a->newcomer = hash;
    a->came_from = ghost_take(&a->ghosts[T1], hash)   ? T1
                   : ghost_take(&a->ghosts[T2], hash) ? T2
                                                      : NOWHERE;
    if (a->came_from == T1) a->target += b2 > b1 ? b2 / b1 : 1;
    if (a->came_from == T2) a->target -= b1 > b2 ? b1 / b2 : 1;
    a->target = a->target < 0 ? 0 : a->target > n ? n : a->target;
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct arc *a = self;

    adapt(a, hash);
    a->newcomer = 0;
    queues_push(self, a->came_from == NOWHERE ? T1 : T2, e);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    queues_move(self, T2, e);
}

static void trim(struct ghost *ghost, int64_t limit)
{
    int64_t least = (int64_t)ghost->n - TRIMS_MAX;

    if (limit < least) limit = least;
    ghost_trim(ghost, limit > 0 ? (uint32_t)limit : 0);
}

/* removed() trims the ghost lists. T1 and B1 together may hold as many keys as the cache, and all
 * four lists twice as many. */
static void removed(void *self, loom_entry *e, uint64_t hash, enum loom_removal why)
{
    struct arc *a = self;
    int64_t n = (int64_t)*a->queues.env->n_items + 1;
    bool is_to_t1 = a->newcomer == 0 || a->came_from == NOWHERE;

    queues_removed(self, e, hash, why);
    ghost_shrink(&a->ghosts[T1], (uint64_t)n);
    ghost_shrink(&a->ghosts[T2], (uint64_t)n);
    if (why != LOOM_REMOVAL_EVICTED) return;
    ghost_remember(&a->ghosts[queues_of(e)], hash);
    trim(&a->ghosts[T1], n - a->queues.lists[T1].n - is_to_t1);
    trim(&a->ghosts[T2], n - a->ghosts[T1].n);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    struct arc *a = self;

    if (request->new_hash != 0) adapt(a, request->new_hash);
    double t1 = a->queues.lists[T1].n;
    bool from_b2 = request->new_hash != 0 && a->came_from == T2;
    bool is_long = t1 > 0 && (t1 > a->target || (t1 == a->target && from_b2));

    return queues_take(self, queues_oldest(self, is_long || a->queues.lists[T2].n == 0 ? T1 : T2));
}

static bool verify(void *self, size_t n_resident)
{
    struct arc *a = self;

    return queues_verify(self, n_resident) && ghost_verify(&a->ghosts[T1]) &&
           ghost_verify(&a->ghosts[T2]);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct arc),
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
            LOOM_PROVIDES_EVICTION("arc",
                                   "adaptive replacement: balances recency against frequency",
                                   &ops))
