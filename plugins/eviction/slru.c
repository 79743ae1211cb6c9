/* This plugin implements segmented LRU (Karedla, Love, Wherry, IEEE Computer 1994) with four
 * segments of equal size (Huang et al., SOSP 2013). A hit promotes an entry by one segment. If that
 * segment is full, its oldest entry is demoted. Victims come from the lowest segment, so an entry
 * that was used once never displaces an entry that was used twice. */
#include "common/queues.h"

#define TOP (QUEUES_MAX - 1)
/* One hit demotes this many entries per segment at most, so a lower limit is reached gradually. */
#define MOVES_MAX 2

struct slru {
    struct queues queues;
    uint32_t segment_max; /* Size limit of one segment, computed at the last insert. */
};

/* While the cache is filling, a new entry goes to the lowest segment that is not full. Afterward it
 * goes to segment 0. */
static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    struct slru *s = self;
    uint32_t to = 0;

    (void)hash;
    s->segment_max = queues_capacity(self) / QUEUES_MAX;
    while (to <= TOP && s->queues.lists[to].n >= s->segment_max) to++;
    queues_push(self, to <= TOP ? to : 0, e);
}

static void accessed(void *self, loom_entry *e, uint64_t hash)
{
    struct slru *s = self;
    uint32_t to = queues_of(e) < TOP ? queues_of(e) + 1 : TOP;

    (void)hash;
    queues_move(self, to, e);
    for (; to > 0; to--)
        for (int n = 0; n < MOVES_MAX && s->queues.lists[to].n > s->segment_max; n++)
            queues_move(self, to - 1, queues_oldest(self, to));
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    loom_entry *e = NULL;

    (void)request;
    for (uint32_t of = 0; e == NULL && of <= TOP; of++) e = queues_oldest(self, of);
    return queues_take(self, e);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct slru),
    .touch = {.kind = LOOM_TOUCH_CALL},
    .init = queues_init,
    .inserted = inserted,
    .removed = queues_removed,
    .evict = evict,
    .restored = queues_restored,
    .accessed = accessed,
    .moved = queues_moved,
    .cleared = queues_cleared,
    .verify = queues_verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("slru", "LRU in four segments; a hit promotes an entry by one",
                                   &ops))
