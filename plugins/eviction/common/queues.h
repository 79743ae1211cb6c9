/* These helpers serve eviction policies that keep each entry in one of up to four ordered lists.
 * Two bits in the high half of the entry's touch byte hold the number of its list.
 *
 * A policy that has a struct queues as the first member of its instance may use the queues_*
 * functions that take `self` directly as its callbacks.
 *
 * Cost: O(1), except for queues_verify().
 * Thread: [locked]. */
#ifndef PLUGINS_EVICTION_COMMON_QUEUES_H
#define PLUGINS_EVICTION_COMMON_QUEUES_H

#include <loomcache/eviction.h>

#define QUEUES_MAX 4u
#define QUEUES_MASK 0x30u

struct queues {
    const struct loom_eviction_env *env;
    struct loom_list lists[QUEUES_MAX];
};

static inline uint32_t queues_of(const loom_entry *e) { return (e->touch & QUEUES_MASK) >> 4; }

static inline void queues_push(struct queues *q, uint32_t to, loom_entry *e)
{
    e->touch = (uint8_t)((e->touch & ~QUEUES_MASK) | to << 4);
    loom_list_push(&q->env->space, &q->lists[to], e);
}

/* queues_take() removes e from its list and returns e, which may be NULL. The entry keeps its list
 * number. */
static inline loom_entry *queues_take(struct queues *q, loom_entry *e)
{
    if (e != NULL) loom_list_remove(&q->env->space, &q->lists[queues_of(e)], e);
    return e;
}

static inline void queues_move(struct queues *q, uint32_t to, loom_entry *e)
{
    queues_push(q, to, queues_take(q, e));
}

/* queues_oldest() returns the oldest entry of list number `of`, or NULL if that list is empty. */
static inline loom_entry *queues_oldest(const struct queues *q, uint32_t of)
{
    return q->lists[of].n > 0 ? loom_entry_at(&q->env->space, q->lists[of].oldest) : NULL;
}

/* queues_capacity() estimates how many entries the policy will have when its partition is full.
 * With a limit in bytes, it assumes that the average entry size stays the same. */
static inline uint32_t queues_capacity(const struct queues *q)
{
    const struct loom_eviction_env *env = q->env;
    double n = (double)*env->n_items, most = UINT32_MAX / 4;

    if (env->capacity_items != 0 && (double)env->capacity_items < most)
        most = (double)env->capacity_items;
    if (env->capacity_bytes != 0 &&
        n * (double)env->capacity_bytes < most * (double)*env->used_bytes)
        most = n * (double)env->capacity_bytes / (double)*env->used_bytes;
    return (uint32_t)(most > n ? most : n > 1 ? n : 1);
}

static inline int queues_init(void *self, const struct loom_host *host,
                              const struct loom_eviction_env *env)
{
    (void)host;
    ((struct queues *)self)->env = env;
    return 0;
}

static inline void queues_removed(void *self, loom_entry *e, uint64_t hash,
                                  enum loom_removal reason)
{
    (void)hash;
    if (reason != LOOM_REMOVAL_EVICTED) queues_take(self, e);
}

/* queues_restored() puts an eviction candidate that was not evicted back at the newest end of its
 * list, so that the next eviction selects a different entry. */
static inline void queues_restored(void *self, loom_entry *e)
{
    queues_push(self, queues_of(e), e);
}

static inline void queues_moved(void *self, loom_ref from, loom_entry *to)
{
    struct queues *q = self;

    loom_list_moved(&q->env->space, &q->lists[queues_of(to)], from, to);
}

static inline void queues_cleared(void *self)
{
    struct queues *q = self;

    *q = (struct queues){.env = q->env};
}

static inline bool queues_verify(void *self, size_t n_resident)
{
    const struct queues *q = self;
    const struct loom_space *space = &q->env->space;

    for (uint32_t i = 0; i < QUEUES_MAX; n_resident -= q->lists[i++].n) {
        if (!loom_list_verify(space, &q->lists[i])) return false;
        for (loom_ref at = q->lists[i].oldest; at != 0;
             at = loom_entry_at(space, at)->policy.link.newer)
            if (queues_of(loom_entry_at(space, at)) != i) return false;
    }
    return n_resident == 0;
}

#endif
