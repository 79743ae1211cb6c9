/* This file tests the barrier that waits until a node has applied every write that any node acknowledged earlier. */
#include <stdio.h>

#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

TestSuite(barrier, .init = scratch_open, .fini = scratch_close);

static uint64_t numbers[KIT_NODES];

static bool all_reached(struct kit *kit)
{
    for (uint32_t i = 0; i < kit->n; i++)
        if (!cluster_barrier_reached(kit->nodes[i].cluster, numbers[i])) return false;
    return true;
}

static void begin(struct kit *kit)
{
    for (uint32_t i = 0; i < kit->n; i++) numbers[i] = cluster_barrier(kit->nodes[i].cluster);
}

static void open_three(struct kit *kit)
{
    kit_open(kit, 3, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3});
    kit_start_all(kit);
    kit_until(kit, kit_settled, 10000);
}

Test(barrier, a_follower_has_what_was_answered)
{
    struct kit kit;
    char key[16];

    open_three(&kit);
    for (int i = 0; i < 30; i++) {
        snprintf(key, sizeof key, "key-%d", i);
        cr_assert(kit_set(&kit, key, "value"));
        if (i % 10 != 9) continue;
        begin(&kit); /* followers have not been told yet that the last one is committed */
        kit_until(&kit, all_reached, 2000);
        for (uint32_t k = 0; k < 3; k++) cr_assert(kit_has(&kit, k, key), "%s on node %u", key, k);
    }
    kit_close(&kit);
}

/* One that is cut off, the leader of some groups among them, must not take what it knows for all. */
Test(barrier, a_partitioned_node_waits)
{
    struct kit kit;

    open_three(&kit);
    kit_isolate(&kit, 0, true);
    begin(&kit);
    kit_run(&kit, 5000);
    cr_assert_not(cluster_barrier_reached(kit.nodes[0].cluster, numbers[0]));
    cr_assert(cluster_barrier_reached(kit.nodes[1].cluster, numbers[1]));
    cr_assert(kit_set(&kit, "key", "value"));
    kit_isolate(&kit, 0, false);
    kit_until(&kit, all_reached, 10000);
    begin(&kit); /* the first may have been reached before the key was written */
    kit_until(&kit, all_reached, 10000);
    cr_assert(kit_has(&kit, 0, "key"));
    kit_close(&kit);
}
