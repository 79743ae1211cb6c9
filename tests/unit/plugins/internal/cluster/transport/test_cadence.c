/* These tests show that an idle cluster does little, and still spreads each change within a heartbeat. */
#include "plugins/internal/cluster/check/check_private.h"
#include "plugins/internal/cluster/group/member.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

#define N 11u /* The idle interval is then five heartbeats. */
#define HEARTBEAT_MS 100u

static struct kit kit;
static struct kit_node *outsider; /* This node is a member of no group, so it has no active peer. */

static bool is_member(const struct kit_node *node, uint32_t group)
{
    return cluster_group_at(node->cluster, group)->member->voters.belongs;
}

static void open_idle(void)
{
    scratch_open();
    kit_open(&kit, N, (struct kit_setup){.n_groups = 1, .expect = N, .replicas = 3, .max_memory = 1u << 30});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 60000);
    kit_run(&kit, 3000);
    for (outsider = kit.nodes; is_member(outsider, 0) || is_member(outsider, 1);) outsider++;
}

static void close_kit(void)
{
    kit_close(&kit);
    scratch_close();
}

TestSuite(cadence, .init = open_idle, .fini = close_kit, .timeout = 120);

static struct peer *outsider_as_seen_by(uint32_t i)
{
    return peer_of_id(kit.nodes[i].cluster, outsider->wal_node->self);
}

/* run_to_repetition() returns just after the outsider has repeated its messages, so that the next are far away. */
static void run_to_repetition(void)
{
    const struct cluster *c = outsider->cluster;

    kit_run(&kit, cadence_next_ms(c, c->now_ms, cadence_idle_ms(c)) - c->now_ms + 5);
}

Test(cadence, an_idle_node_polls_its_groups_once_per_heartbeat)
{
    uint32_t n_polls[N] = {0};

    for (uint32_t ms = 0; ms < 10 * HEARTBEAT_MS; ms += 2) {
        kit_run(&kit, 2); /* This is one step of the kit. */
        for (uint32_t i = 0; i < N; i++)
            n_polls[i] += kit.nodes[i].cluster->node->timers_ran_ms == kit.nodes[i].cluster->now_ms;
    }
    for (uint32_t i = 0; i < N; i++) cr_expect(n_polls[i] >= 9 && n_polls[i] <= 15, "%u polls", n_polls[i]);
}

Test(cadence, gossip_that_changes_without_notice_is_sent_at_the_next_beat)
{
    run_to_repetition();
    outsider->cluster->membership->reconciler->drained = 1;
    kit_run(&kit, 3 * HEARTBEAT_MS / 2);
    for (uint32_t i = 0; i < N; i++)
        if (&kit.nodes[i] != outsider) cr_expect(outsider_as_seen_by(i)->stopping);
}

Test(cadence, a_new_limit_is_reported_at_the_next_beat)
{
    run_to_repetition();
    store_set_limits(outsider->store, 1u << 29, 0);
    kit_run(&kit, HEARTBEAT_MS);
    for (uint32_t i = 0; i < N; i++)
        if (&kit.nodes[i] != outsider) cr_expect_eq(outsider_as_seen_by(i)->memory_limit, 1 << 29);
}

Test(cadence, a_new_membership_table_reaches_the_nodes_outside_its_group)
{
    uint64_t epoch = membership_table_epoch(outsider->cluster), newest = epoch;

    run_to_repetition();
    cr_assert_eq(cluster_leave(outsider->cluster, outsider->name, &(struct error){0}), 0);
    for (uint32_t i = 0; newest == epoch; i++) {
        cr_assert_lt(i, 60000);
        kit_run(&kit, 1);
        newest = membership_table_epoch(kit.nodes[i % N].cluster);
    }
    kit_run(&kit, 2 * HEARTBEAT_MS);
    for (uint32_t i = 0; i < N; i++) cr_expect_geq(membership_table_epoch(kit.nodes[i].cluster), newest);
}

Test(cadence, followers_compare_a_new_entry_with_each_other)
{
    uint32_t n_voters = 0;

    cr_assert(kit_set(&kit, "key", "value"));
    kit_run(&kit, 3 * HEARTBEAT_MS);
    for (uint32_t i = 0; i < N; i++) {
        const struct group *group = cluster_group_at(kit.nodes[i].cluster, 0);
        const struct voters *voters = &group->member->voters;

        n_voters += voters->self;
        for (uint32_t k = 0; voters->self && k < voters->n_others; k++)
            cr_expect_eq(check_voter_of(&kit.nodes[i].cluster->checks->groups[0], voters->others[k])->applied,
                         group->applied);
    }
    cr_assert_eq(n_voters, 3);
}
