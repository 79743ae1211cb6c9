/* This file tests a member with a full disk. It must not lead any group or flood the leaders with messages. */
#include <stdio.h>
#include <string.h>

#include "core/base/random.h"
#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

TestSuite(full_member, .init = scratch_open, .fini = scratch_close, .timeout = 60);

#define VALUE_BYTES 50000
#define VALUES 40

static uint32_t n_led_by_c(struct kit *kit)
{
    uint32_t n = 0;

    for (uint32_t g = 0; g < wal_node_n_ids(kit->nodes[2].cluster->wal_node); g++)
        n += cluster_group_at(kit->nodes[2].cluster, g)->member->leads;
    return n;
}

static bool c_leads_nothing(struct kit *kit) { return n_led_by_c(kit) == 0; }

static bool c_has_all(struct kit *kit)
{
    char key[16];

    for (int i = 0; i < VALUES; i++) {
        snprintf(key, sizeof key, "key%d", i);
        if (!kit_has(kit, 2, key)) return false;
    }
    return n_led_by_c(kit) > 0;
}

static void write_values(struct kit *kit)
{
    static char value[VALUE_BYTES + 1];
    struct random random; /* nothing that compresses away */
    char key[16];

    random_seed(&random, 1);
    for (uint32_t i = 0; i < VALUE_BYTES; i++) value[i] = (char)(' ' + random_below(&random, 90));
    for (int i = 0; i < VALUES; i++) {
        int tries = 100; /* its group may be on its way to another leader */

        snprintf(key, sizeof key, "key%d", i);
        while (!kit_set(kit, key, value) && tries-- > 0) kit_run(kit, 50);
        cr_assert_gt(tries, 0);
    }
}

static bool c_recovers(struct kit *kit)
{
    snapshotter_start_if_due(kit->nodes[2].wal_node); /* as housekeeping does, ten times a second */
    return c_has_all(kit);
}

/* What is kept back is there for a snapshot, and that makes space again: nobody has to help. */
Test(full_member, it_keeps_the_reserve_and_makes_space_by_itself)
{
    const uint64_t reserve = 16u << 20, capacity = 4u << 20;
    struct kit kit;
    uint64_t end, least = UINT64_MAX;
    struct disk_sim *disk;
    int n_full = 0;

    kit_open(&kit, 3,
             (struct kit_setup){
                 .n_groups = 4, .expect = 3, .replicas = 3, .reserve_bytes = reserve, .trailing_bytes = 64u << 10});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 30000);
    disk = kit.nodes[2].disk;
    end = disk_sim_used(disk) + reserve + capacity;
    disk_sim_capacity(disk, end);
    for (int round = 0; round < 8; round++) { /* 16 MB */
        write_values(&kit);
        if (end - disk_sim_used(disk) < least) least = end - disk_sim_used(disk);
        n_full += !wal_accepts(kit.nodes[2].wal_node->log);
    }
    cr_assert_gt(n_full, 0);
    cr_expect_geq(least, reserve - (1u << 20), "%lu bytes are left", least);
    kit_until(&kit, c_recovers, 60000);
    kit_close(&kit);
}

Test(full_member, it_leads_nothing_and_is_not_told_the_same_with_every_heartbeat)
{
    struct kit kit;
    uint64_t before;

    kit_open(&kit, 3, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 30000);
    cr_assert_gt(n_led_by_c(&kit), 0);
    disk_sim_capacity(kit.nodes[2].disk, disk_sim_used(kit.nodes[2].disk));
    before = kit.nodes[2].heard_bytes;
    write_values(&kit);
    kit_until(&kit, c_leads_nothing, 20000);
    kit_run(&kit, 10000);
    /* Once, and after pauses of 1, 2, 4 and 4 seconds: not a hundred times. */
    cr_expect_lt(kit.nodes[2].heard_bytes - before, 6ull * VALUES * VALUE_BYTES);
    cr_assert_eq(n_led_by_c(&kit), 0);
    disk_sim_capacity(kit.nodes[2].disk, UINT64_MAX);
    kit_until(&kit, c_has_all, 20000);
    kit_close(&kit);
}
