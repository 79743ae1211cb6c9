/* This plugin evicts the entry with the earliest expiry time first, without sampling. Entries
 * without a TTL are evicted last, oldest first. When the policy is selected as volatile-ttl, it
 * never receives entries without a TTL. */
#include "common/heap.h"

static void restored(void *self, loom_entry *e)
{
    uint64_t expires_ms = loom_entry_expires_ms(e);

    heap_add(self, e, (double)(expires_ms != 0 ? expires_ms : UINT64_MAX));
}

static void inserted(void *self, loom_entry *e, uint64_t hash)
{
    (void)hash;
    restored(self, e);
}

static loom_entry *evict(void *self, struct loom_evict_request *request)
{
    double expires_ms;

    (void)request;
    return heap_pop(self, &expires_ms);
}

static const struct loom_eviction_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct heap),
    .hints = LOOM_HINT_BY_EXPIRY,
    .init = heap_init,
    .fini = heap_cleared,
    .inserted = inserted,
    .removed = heap_removed,
    .evict = evict,
    .restored = restored,
    .moved = heap_moved,
    .cleared = heap_cleared,
    .verify = heap_verify,
};

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_EVICTION("ttl", "evicts the entry with the earliest expiry time first",
                                   &ops))
