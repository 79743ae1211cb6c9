/* This file tests when a node withdraws from the load balancers, and when its probation ends. The simulators test
 * broken links. */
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

    for (size_t i = 0; faults[i] != '\0'; i++) {
        const struct node_faults own = {
            .n_databases = faults[i] == 'd', .lacks_users = faults[i] == 'u', .is_unready = faults[i] == 'x'};

        fitness_set_faults(kit.nodes[i].cluster, own, false);
    }
    kit_run(&kit, ms);
    for (size_t i = 0; faults[i] != '\0'; i++)
        marks[i] = kit.nodes[i].cluster->membership->fitness.own.is_withdrawn ? 'W' : '.';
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

Test(fitness, a_retry_ends_a_probation_only_if_its_cause_has_ended)
{
    const struct node_faults fault = {.n_leader_sources = 1};

    open_three(&kit);
    struct cluster *c = kit.nodes[0].cluster;

    fitness_set_faults(c, fault, false);
    kit_run(&kit, FITNESS_YIELD_MS + 1000);
    fitness_set_faults(c, fault, true);
    for (int i = 0; i < 20; i++, kit_run(&kit, 100)) cr_assert(fitness_is_impaired(c));
    fitness_set_faults(c, (struct node_faults){0}, false);
    kit_run(&kit, 1000);
    cr_assert(c->membership->fitness.own.is_on_probation);
    fitness_set_faults(c, (struct node_faults){0}, true);
    kit_run(&kit, 1000);
    cr_assert_not(c->membership->fitness.own.is_on_probation);
    kit_close(&kit);
}
