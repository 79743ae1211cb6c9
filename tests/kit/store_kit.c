/* This file implements the test helpers that store_kit.h declares. */
#include "tests/kit/store_kit.h"
#include "core/store/policy.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/plugin/registry.h"

const char *const store_kit_policies[] = {"s3fifo", "sieve",  "lru",  "lru_sampled", "lfu",
                                          "fifo",   "random", "none", NULL};

static struct store *open_with(const char *policy, bool only_expiring, const struct store_settings *settings,
                               struct error *error)
{
    static struct registry *registry;
    struct store_policy choice = {.only_expiring = only_expiring};
    struct error own, *why = error ? error : &own;
    char path[4096];

    snprintf(path, sizeof path, "%s/plugins", getenv("LOOM_BUILD_DIR"));
    if (registry == NULL && registry_create(path, &registry, why) != 0) goto failed;
    if (registry_find(registry, PLUGIN_EVICTION, policy, &choice.plugin, why) != 0) goto failed;
    struct store *store = store_open(settings, &choice, why);

    if (store != NULL) return store;
failed:
    fprintf(stderr, "store_kit: %s\n", why->text);
    return NULL;
}

struct store *store_kit_open(const char *policy, const struct store_settings *settings, struct error *error)
{
    return open_with(policy, false, settings, error);
}

struct store *store_kit_open_expiring(const char *policy, const struct store_settings *settings, struct error *error)
{
    return open_with(policy, true, settings, error);
}

bool store_kit_verify(struct store *store)
{
    bool good = true;

    for (uint32_t i = 0; i < store_n_partitions(store); i++) {
        struct partition *p = store_partition(store, i);
        size_t n = p->stats.n_items;

        partition_lock(p, p->now_ms);
        if (!key_index_verify(&p->keys, n)) {
            fprintf(stderr, "partition %u: the index does not hold its %zu items\n", i, n);
            good = false;
        }
        if (p->policy->ops.verify != NULL && !p->policy->ops.verify(p->policy->self, n - p->tier.cold.n)) {
            fprintf(stderr, "partition %u: the policy does not order its %zu items\n", i, n);
            good = false;
        }
        if (!arena_verify(&p->arena)) {
            fprintf(stderr, "partition %u: the arena's sums are wrong\n", i);
            good = false;
        }
        if (p->items.used != (int64_t)n) {
            fprintf(stderr, "partition %u: quota of %ld items, %zu are there\n", i, p->items.used, n);
            good = false;
        }
        partition_unlock(p);
    }
    return good;
}
