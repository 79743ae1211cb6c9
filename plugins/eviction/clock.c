/* This plugin implements CLOCK, or second chance (Corbato, 1968). It is FIFO, except that an entry
 * that was used since it was last examined returns to the back of the queue. A hit sets one bit in
 * the entry. */
#include "common/queues.h"

#define SCAN_MAX 4096 /* Most entries examined per victim. This bounds the time under the lock. */

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    queues_push(self, 0, e);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    loom_entry *e;

    (void)request;
    for (int scan_left = SCAN_MAX; (e = queues_take(self, queues_oldest(self, 0))) != NULL;) {
        if ((e->touch & LOOM_TOUCH_COUNT_MASK) == 0 || --scan_left == 0) break;
        e->touch = 0;
        queues_push(self, 0, e);
    }
    return e;
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct queues),
    .touch = {.kind = LOOM_TOUCH_COUNT, .max = 1},
    .init = queues_init,
    .inserted = inserted,
    .removed = queues_removed,
    .evict = evict,
    .restored = queues_restored,
    .moved = queues_moved,
    .cleared = queues_cleared,
    .verify = queues_verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("clock", "FIFO with a second chance for recently used entries",
                                   &ops))
