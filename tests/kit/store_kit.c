/* This file implements the test helpers that store_kit.h declares. */
#include "tests/kit/store_kit.h"
#include "core/store/policy.h"
#include "core/store/pool.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/plugin/registry.h"
#include "plugins/internal/cluster/check/digest.h"
#include "plugins/internal/wal/records/checkpoint.h"
#include "tests/kit/index_kit.h"

const char *const store_kit_policies[] = {"s3fifo", "sieve",  "lru",  "lru_sampled", "lfu",
                                          "fifo",   "random", "none", NULL};

static int find_policy(const char *name, const struct plugin **ret, struct error *error)
{
    static struct registry *registry;
    char path[4096];

    snprintf(path, sizeof path, "%s/plugins", getenv("LOOM_BUILD_DIR"));
    int rc = registry == NULL ? registry_create(path, &registry, error) : 0;

    return rc == 0 ? registry_find(registry, PLUGIN_EVICTION, name, ret, error) : rc;
}

struct store_policy store_kit_policy(const char *name)
{
    struct store_policy choice = {.only_expiring = strncmp(name, "volatile-", 9) == 0};
    struct error error;

    if (find_policy(name + (choice.only_expiring ? 9 : 0), &choice.plugin, &error) == 0) return choice;
    fprintf(stderr, "store_kit: %s\n", error.text);
    abort();
}

static struct store *open_with(const char *policy, bool only_expiring, const struct store_settings *settings,
                               struct error *error)
{
    struct store_policy choice = {.only_expiring = only_expiring};
    struct error own, *why = error ? error : &own;
    struct store_settings sized = *settings;

    /* A simulation must not depend on the machine, and qemu-user pays for every page that is reserved. */
    if (sized.address_bytes == 0) sized.address_bytes = 1u << 30;
    if (find_policy(policy, &choice.plugin, why) != 0) goto failed;
    struct store *store = store_open(&sized, &choice, why);

    if (store == NULL) goto failed;
    if (checkpoint_attach(store) == 0 && digest_attach(store) == 0) return store;
    error_set(why, LOOM_E_NOMEM, "cannot attach checkpoints and digests: out of memory");
    store_close(store);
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
        int64_t n_counted = 0;

        partition_lock(p, p->now_ms);
        for (uint32_t db = 0; db < STORE_DBS; db++) {
            if (key_table_verify(p->keys.of[db], p->db_items[db])) continue;
            fprintf(stderr, "partition %u: the index does not hold its %zu items\n", i, n);
            good = false;
        }
        POOLS_EACH (k, store_pools(store)) {
            const struct pool_part *part = p->parts[k];
            size_t n_hot = part_hot_items(part);

            n_counted += part->items.used;
            if (part->policy->only_expiring || part->former != NULL) n_hot = part->policy->n_items;
            if (part->policy->ops.verify == NULL || part->policy->ops.verify(part->policy->self, n_hot)) continue;
            fprintf(stderr, "partition %u: the policy of pool %u does not order its %zu items\n", i, k, n_hot);
            good = false;
        }
        if (!arena_verify(&p->arena)) {
            fprintf(stderr, "partition %u: the arena's sums are wrong\n", i);
            good = false;
        }
        if (n_counted != (int64_t)n) {
            fprintf(stderr, "partition %u: quota of %ld items, %zu are there\n", i, n_counted, n);
            good = false;
        }
        partition_unlock(p);
    }
    return good;
}
