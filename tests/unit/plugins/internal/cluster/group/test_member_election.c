/* This file tests that the node that starts an election counts it once, regardless of the outcome. */
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

TestSuite(member_election, .init = scratch_open, .fini = scratch_close);

static uint64_t elections_of(const struct kit *kit, uint32_t i) { return kit->nodes[i].cluster->groups->n_elections; }

static uint32_t leader_of_data(const struct kit *kit)
{
    uint32_t i = 0;

    while (i < 3 && !(kit->nodes[i].up && member_leads(cluster_group_at(kit->nodes[i].cluster, 0)))) i++;
    cr_assert_lt(i, 3);
    return i;
}

Test(member_election, won_or_lost_once_each)
{
    struct error error;
    struct kit kit;

    kit_open(&kit, 3, (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    kit_run(&kit, 5000);
    uint32_t leader = leader_of_data(&kit), target = (leader + 1) % 3;
    uint64_t before = elections_of(&kit, target), leader_before = elections_of(&kit, leader);

    cr_assert_eq(cluster_transfer(kit.nodes[leader].cluster, 0, kit.nodes[target].name, &error), 0);
    kit_run(&kit, 1000);
    cr_assert_eq(leader_of_data(&kit), target);
    cr_assert(elections_of(&kit, target) == before + 1 && elections_of(&kit, leader) == leader_before);
    kit_isolate(&kit, target, true);
    kit_run(&kit, 10000);
    cr_assert_eq(elections_of(&kit, target), before + 3, "one that is lost for the data, and one for the registry");
    kit_close(&kit);
}
