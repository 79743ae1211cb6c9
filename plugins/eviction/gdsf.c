/* This plugin implements GDSF, greedy dual size frequency (Cherkasova, HP Labs 1998). It evicts the
 * entry with the fewest uses per byte, so one large entry is evicted before many small entries.
 * Each victim's priority becomes the base of all later priorities, which makes old popularity fade.
 * policy.mark.last_access counts an entry's uses. */
#include "common/heap.h"

#define SCALE 1e6

struct gdsf {
    struct heap heap;
    double base_priority;
};

static double priority_of(const struct gdsf *g, const loom_entry *e)
{
    return g->base_priority +
           e->policy.mark.last_access * SCALE / (double)g->heap.env->memory_usage(g->heap.host, e);
}

static void restored(void *self, loom_entry *e) { heap_add(self, e, priority_of(self, e)); }

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    e->policy.mark.last_access = 1;
    restored(self, e);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    if (e->policy.mark.last_access < UINT32_MAX) e->policy.mark.last_access++;
    heap_update(self, e, priority_of(self, e));
}

/* heap_update() ignores a claimed entry. restored() computes its priority from its new size. */
static void size_changed(void *self, loom_entry *e, uint64_t before)
{
    (void)before;
    heap_update(self, e, priority_of(self, e));
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    (void)request;
    return heap_pop(self, &((struct gdsf *)self)->base_priority);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct gdsf),
    .touch = {.kind = LOOM_TOUCH_CALL},
    .init = heap_init,
    .fini = heap_cleared,
    .inserted = inserted,
    .removed = heap_removed,
    .evict = evict,
    .restored = restored,
    .accessed = accessed,
    .moved = heap_moved,
    .cleared = heap_cleared,
    .verify = heap_verify,
    .size_changed = size_changed,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("gdsf", "evicts the entry with the fewest uses per byte first",
                                   &ops))
