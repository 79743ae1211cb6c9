/* This file tests when a node withdraws from the load balancers. The simulators test broken links. */
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

TestSuite(fitness, .init = scratch_open, .fini = scratch_close, .timeout = 120);

static struct kit kit;

/* withdrawn_after() gives each node a fault, and returns a 'W' for each node that has withdrawn after some time.
 *
 *   . none   d a database is unreachable   u the users are unconfirmed   x the node is unready */
static const char *withdrawn_after(const char *faults, uint64_t ms)
{
    static char marks[KIT_NODES + 1];

    for (size_t i = 0; faults[i] != '\0'; i++)
        fitness_set_faults(kit.nodes[i].cluster, (struct node_faults){.n_databases = faults[i] == 'd',
                                                                      .lacks_users = faults[i] == 'u',
                                                                      .is_unready = faults[i] == 'x'});
    kit_run(&kit, ms);
    for (size_t i = 0; faults[i] != '\0'; i++) marks[i] = kit.nodes[i].cluster->fitness.own.is_withdrawn ? 'W' : '.';
    return marks;
}

Test(fitness, a_lasting_fault_withdraws_a_node_and_a_short_recovery_does_not_return_it)
{
    open_three(&kit);
    cr_assert_str_eq(withdrawn_after("ud.", 9000), "...");
    cr_assert_str_eq(withdrawn_after("ud.", 2000), "WW.");
    cr_assert_str_eq(withdrawn_after("...", 15000), "WW.");
    cr_assert_str_eq(withdrawn_after("...", 6000), "...");
    kit_close(&kit);
}

Test(fitness, a_common_fault_withdraws_no_node)
{
    open_three(&kit);
    cr_assert_str_eq(withdrawn_after("uuu", 12000), "...");
    cr_assert_str_eq(withdrawn_after("ddd", 12000), "...");
    kit_close(&kit);
}

Test(fitness, nodes_return_at_once_when_the_best_one_fails)
{
    open_three(&kit);
    cr_assert_str_eq(withdrawn_after("dd.", 11000), "WW.");
    cr_assert_neq(strncmp(withdrawn_after("ddx", 1000), "WW", 2), 0);
    kit_close(&kit);
}

Test(fitness, a_slow_start_does_not_delay_readiness)
{
    open_three(&kit);
    withdrawn_after("x..", 15000);
    cr_assert_str_eq(withdrawn_after("...", 500), "...");
    kit_close(&kit);
}

Test(fitness, a_third_of_the_nodes_stays)
{
    kit_open(&kit, 5, (struct kit_setup){.n_groups = 1, .expect = 5, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 30000);
    cr_assert_str_eq(withdrawn_after("dddd.", 12000), ".....");
    cr_assert_str_eq(withdrawn_after("ddd..", 12000), "WWW..");
    kit_close(&kit);
}
