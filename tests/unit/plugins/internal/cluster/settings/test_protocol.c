/* This file tests the parts of the settings' protocol that the simulators do not reach. */
#include "core/base/random.h"
#include "tests/kit/scratch.h"
#include "tests/kit/settings_sim.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

TestSuite(settings_protocol, .init = scratch_open, .fini = scratch_close);

static struct kit kit;

static void open_settled(bool lazy)
{
    kit_open(&kit, 3, (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3, .lazy = lazy});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 30000);
}

static void propose(uint64_t id, uint64_t previous_id, uint8_t replicas)
{
    char at[25];

    le_put(le_put(le_put(le_put(at, 2, 8), id, 8), previous_id, 8), replicas, 1);
    const struct members_command command = {.kind = MEMBERS_CONFIGURE, .record = slice_of(at, sizeof at)};

    cr_assert_eq(membership_table_propose(kit.nodes[0].cluster, &command, NULL), 0);
}

static void expect_record(uint64_t id, uint32_t replicas)
{
    kit_run(&kit, 100);
    for (uint32_t i = 0; i < 3; i++) {
        const struct cluster *c = kit.nodes[i].cluster;

        cr_assert_eq(settings_record_id(&c->members->record), id);
        cr_assert_eq(c->groups->record.secured_id, id);
        cr_assert_eq(c->members->replicas, replicas);
    }
}

Test(settings_protocol, only_a_record_derived_from_the_present_one_replaces_it)
{
    open_settled(false);
    propose(7, 0, 3);
    propose(8, 0, 1);
    expect_record(7, 3);
    propose(9, 7, 2);
    propose(7, 0, 3);
    expect_record(9, 2);
    kit_close(&kit);
}

Test(settings_protocol, a_record_is_synced_under_any_policy)
{
    open_settled(true);
    for (uint32_t i = 0; i < 3; i++) kit.nodes[i].has_no_sync = true;
    propose(7, 0, 3);
    expect_record(0, 3);
    for (uint32_t i = 0; i < 3; i++) kit.nodes[i].has_no_sync = false;
    expect_record(7, 3);
    kit_close(&kit);
}

static void report_wrong_settings(const char *text) { cr_assert_fail("%s", text); }

Test(settings_protocol, random_messages_do_no_harm)
{
    static struct settings_sim sim;
    struct settings_sim_node node = {0};
    char at[96];

    open_settled(false);
    settings_sim_init(&sim, 1, report_wrong_settings);
    settings_sim_start(&sim, &node, "node", kit.nodes[0].cluster, NULL, NULL);
    for (int i = 0; i < 100000; i++) {
        for (size_t k = 0; k < sizeof at; k++) at[k] = (char)random_below(&sim.random, 4);
        if (i % 2 == 0) le_put(at + 2, kit.nodes[i % 3].wal_node->self, 8);
        int rc = settings_receive(node.protocol, slice_of(at, random_below(&sim.random, sizeof at)));

        cr_assert(rc == 0 || rc == LOOM_E_INVALID);
        settings_answer_questions(node.protocol);
    }
    settings_sim_stop(&node);
    kit_close(&kit);
}
