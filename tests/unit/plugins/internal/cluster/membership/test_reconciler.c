/* This file tests adding and removing members, and returning leadership to the preferred leaders. */
#include <stdio.h>
#include <stdlib.h>

#include "core/base/log.h"
#include "core/base/random.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"

TestSuite(reconciler, .init = scratch_open, .fini = scratch_close);

static void open_settled(struct kit *kit, uint32_t n, uint64_t replace_after_ms)
{
    kit_open(kit, n,
             (struct kit_setup){.n_groups = 4, .expect = n, .replicas = 3, .replace_after_ms = replace_after_ms});
    kit_start_all(kit);
    kit_until(kit, kit_settled, 30000);
}

static uint32_t n_led(struct kit *kit, uint32_t i)
{
    uint32_t n = 0;

    for (uint32_t g = 0; g < wal_node_n_ids(kit->nodes[i].cluster->wal_node); g++)
        n += cluster_group_at(kit->nodes[i].cluster, g)->member->leads;
    return n;
}

static bool d_is_removed(struct kit *kit)
{
    const struct members *m = kit->nodes[0].cluster->members;

    return m->n == 3 && members_named(m, "node-d") == NULL;
}

Test(reconciler, a_node_that_is_to_go_is_emptied_then_removed)
{
    struct kit kit;
    struct error error = {0};
    uint64_t id;

    open_settled(&kit, 4, 0);
    id = kit.nodes[3].wal_node->self;
    cr_assert(kit_set(&kit, "key", "value"));
    cr_assert_eq(cluster_leave(kit.nodes[3].cluster, "node-d", &error), 0, "%s", error.text);
    kit_until(&kit, d_is_removed, 60000);
    kit_run(&kit, 15000);
    cr_assert_eq(members_state(kit.nodes[1].cluster->members, id), MEMBER_REMOVED);
    for (uint32_t g = 0; g <= 4; g++)
        for (uint32_t i = 0; i < 3; i++) cr_assert(cluster_group_at(kit.nodes[i].cluster, g)->member->voters.belongs);
    cr_assert(strstr(kit.refused, "removed") != NULL, "%s", kit.refused);
    kit_stop(&kit, 3);
    kit_until(&kit, kit_settled, 10000);
    for (uint32_t i = 0; i < 3; i++) cr_assert(kit_has(&kit, i, "key"));

    kit_wipe(&kit, 3); /* and comes back as somebody else */
    kit_start(&kit, 3);
    kit_until(&kit, kit_settled, 60000);
    cr_assert_eq(kit.nodes[0].cluster->members->n, 4);
    kit_close(&kit);
}

Test(reconciler, the_last_one_cannot_go)
{
    struct kit kit;
    struct error error = {0};

    open_settled(&kit, 1, 0);
    cr_assert_eq(cluster_leave(kit.nodes[0].cluster, "node-a", &error), LOOM_E_STATE);
    cr_assert_eq(cluster_leave(kit.nodes[0].cluster, "node-x", &error), LOOM_E_INVALID);
    cr_assert_str_eq(error.text, "unknown node: no cluster member is named 'node-x'");
    kit_close(&kit);
}

Test(reconciler, a_node_that_stays_away_is_replaced)
{
    struct kit kit;

    open_settled(&kit, 4, 5000);
    kit_stop(&kit, 3);
    kit_run(&kit, 3000);
    cr_assert_eq(kit.nodes[0].cluster->members->n, 4, "not yet");
    kit_until(&kit, d_is_removed, 60000);
    kit_until(&kit, kit_settled, 10000);
    kit_stop(&kit, 2); /* nobody is left who could take what it has */
    kit_run(&kit, 20000);
    cr_assert_eq(kit.nodes[0].cluster->members->n, 3);
    kit_close(&kit);
}

Test(reconciler, preferred_leaders_return_after_a_restart)
{
    struct kit kit;

    open_settled(&kit, 3, 0);
    for (uint32_t i = 0; i < 3; i++) cr_assert_gt(n_led(&kit, i), 0, "node %u", i);
    kit_stop(&kit, 0);
    kit_until(&kit, kit_all_led, 10000);
    kit_start(&kit, 0);
    kit_until(&kit, kit_settled, 20000);
    cr_assert_gt(n_led(&kit, 0), 0);
    kit_close(&kit);
}

Test(reconciler, a_node_that_stops_hands_everything_over_first)
{
    struct kit kit;
    uint32_t left = 1;

    open_settled(&kit, 3, 0);
    for (int i = 0; i < 100 && left > 0; i++) {
        left = cluster_transfer_all(kit.nodes[1].cluster, kit.now_us / 1000);
        kit_run(&kit, 20);
    }
    cr_assert_eq(left, 0);
    cr_assert_eq(n_led(&kit, 1), 0);
    kit_run(&kit, 5000);
    cr_assert_eq(n_led(&kit, 1), 0, "nobody gives it anything");
    cr_assert(kit_all_led(&kit));
    kit_close(&kit);
}

Test(reconciler, the_only_one_has_nobody_to_hand_over_to)
{
    struct kit kit;

    open_settled(&kit, 1, 0);
    cr_assert_eq(cluster_transfer_all(kit.nodes[0].cluster, kit.now_us / 1000), 0);
    kit_close(&kit);
}

Test(reconciler, a_group_is_led_by_whom_an_operator_wants)
{
    struct kit kit;
    struct error error = {0};

    open_settled(&kit, 3, 0);
    for (uint32_t i = 0; i < 6; i++) { /* asked at the node itself, then at another one */
        struct cluster *asked = kit.nodes[(i + i / 3) % 3].cluster;

        cr_assert_eq(cluster_transfer(asked, 2, kit.nodes[i % 3].name, &error), 0, "%s", error.text);
        kit_run(&kit, 6000);
        cr_assert_eq(leader_of(kit.nodes[2].cluster, 2), kit.nodes[i % 3].wal_node->self);
    }
    cr_assert_eq(cluster_rebalance(kit.nodes[1].cluster, &error), 0);
    kit_until(&kit, kit_settled, 5000);
    cr_assert_eq(cluster_transfer(kit.nodes[0].cluster, 99, "node-a", &error), LOOM_E_INVALID);
    kit_close(&kit);
}

Test(reconciler, a_drained_node_leads_nothing)
{
    struct kit kit;
    struct error error = {0};

    open_settled(&kit, 3, 0);
    cr_assert_eq(cluster_drain(kit.nodes[0].cluster, "node-b", true, &error), 0, "%s", error.text);
    kit_run(&kit, 5000);
    cr_assert_eq(n_led(&kit, 1), 0);
    cr_assert_eq(cluster_drain(kit.nodes[0].cluster, "node-b", false, &error), 0);
    kit_until(&kit, kit_settled, 10000);
    cr_assert_gt(n_led(&kit, 1), 0);
    kit_close(&kit);
}

/* A follower applies its log only after it has learned the commit index. */
static bool is_table_applied(struct kit *kit)
{
    for (uint32_t i = 0; i < 4; i++) {
        const struct cluster *c = kit->nodes[i].cluster;

        if (cluster_group_at(c, 4)->member->voters.belongs && c->groups->applied_members->epoch < c->members->epoch)
            return false;
    }
    return true;
}

Test(reconciler, the_registry_outlives_everybody)
{
    struct kit kit;
    uint64_t epoch;

    open_settled(&kit, 4, 0);
    epoch = membership_table_epoch(kit.nodes[0].cluster);
    for (uint32_t i = 0; i < 4; i++) kit_crash(&kit, i);
    for (uint32_t i = 0; i < 4; i++) kit_start(&kit, i);
    cr_assert_geq(membership_table_epoch(kit.nodes[0].cluster), epoch, "the file says it before anybody is there");
    kit_until(&kit, kit_settled, 20000);
    kit_until(&kit, is_table_applied, 20000);
    for (uint32_t i = 0; i < 4; i++) {
        const struct cluster *c = kit.nodes[i].cluster;

        cr_assert_eq(c->members->epoch, epoch);
        if (cluster_group_at(c, 4)->member->voters.belongs) cr_assert_eq(c->groups->applied_members->epoch, epoch);
    }
    kit_close(&kit);
}

Test(reconciler, a_view_of_the_nodes)
{
    struct cluster_node nodes[8];
    uint32_t n_member = 0;
    struct kit kit;

    open_settled(&kit, 4, 0);
    cr_assert_eq(cluster_nodes(kit.nodes[2].cluster, nodes, 8), 4);
    cr_assert(nodes[0].self);
    for (int i = 0; i < 4; i++) {
        cr_assert(nodes[i].linked && !nodes[i].joining && !nodes[i].leaving, "%s", nodes[i].name);
        cr_assert_eq(nodes[i].client_port, 7654);
        cr_assert_eq(nodes[i].peer_port, 17654);
        cr_assert_eq(strlen(nodes[i].id_text), 40);
        n_member += nodes[i].n_member;
    }
    cr_assert_eq(n_member, 15);
    kit_stop(&kit, 0);
    cr_assert_eq(cluster_nodes(kit.nodes[2].cluster, nodes, 8), 4);
    for (int i = 0; i < 4; i++)
        cr_assert_eq(nodes[i].linked, strcmp(nodes[i].name, "node-a") != 0, "%s", nodes[i].name);
    kit_close(&kit);
}

/* ---- lives ------------------------------------------------------------------------------------- */

static uint32_t n_removed(struct kit *kit, uint64_t id)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < kit->n; i++)
        n += kit->nodes[i].up && members_state(kit->nodes[i].cluster->members, id) == MEMBER_REMOVED;
    return n;
}

/* One node crashes, restarts, loses its disk, is told to go, is cut off; the others go on. */
static void live(struct kit *kit, struct random *random, uint32_t turn)
{
    uint32_t i = (uint32_t)random_below(random, kit->n);
    struct kit_node *node = &kit->nodes[i];
    struct error error = {0};
    char key[16];
    uint64_t id = node->wal_node->self;

    snprintf(key, sizeof key, "turn-%u", turn);
    switch (random_below(random, 5)) {
    case 0:
        kit_crash(kit, i);
        kit_run(kit, random_below(random, 3000));
        break;
    case 1:
        kit_stop(kit, i);
        kit_wipe(kit, i);
        break;
    case 2:
        cr_assert_eq(cluster_leave(node->cluster, node->name, &error), 0, "%s", error.text);
        for (int k = 0; k < 3000 && n_removed(kit, id) == 0; k++) kit_run(kit, 20);
        cr_assert_gt(n_removed(kit, id), 0, "%s does not get away", node->name);
        kit_stop(kit, i);
        kit_wipe(kit, i);
        break;
    case 3:
        kit_isolate(kit, i, true);
        kit_run(kit, random_below(random, 5000));
        kit_isolate(kit, i, false);
        break;
    default:
        kit_crash(kit, i);
        kit_start(kit, i);
        break;
    }
    kit_run(kit, random_below(random, 1000));
    if (!node->up) kit_start(kit, i);
    kit_until(kit, kit_settled, 90000);
    cr_assert(kit_set(kit, key, "value"));
}

Test(reconciler, data_outlive_what_happens_to_nodes, .timeout = 200)
{
    const char *from = getenv("LOOM_SEED");
    uint64_t seed = from != NULL ? strtoull(from, NULL, 10) : 1;
    struct random random;
    struct kit kit;

    random_seed(&random, seed);
    kit_open(&kit, 5, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 60000);
    for (uint32_t turn = 0; turn < 12; turn++) live(&kit, &random, turn);
    for (uint32_t turn = 0; turn < 12; turn++) {
        uint32_t n = 0;
        char key[16];

        snprintf(key, sizeof key, "turn-%u", turn);
        kit_run(&kit, 200);
        for (uint32_t i = 0; i < 5; i++) n += kit_has(&kit, i, key);
        cr_assert_geq(n, 3, "seed %llu: %s is on %u nodes", (unsigned long long)seed, key, n);
    }
    kit_close(&kit);
}

/* The added members never run. Their groups stay where they are. */
Test(reconciler, a_node_learns_that_the_cluster_is_full)
{
    static struct kit kit;
    const char *path = scratch_path("log");

    kit_open(&kit, 4, (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3});
    for (uint32_t i = 0; i < 3; i++) kit_start(&kit, i);
    kit_until(&kit, kit_settled, 30000);
    for (uint32_t i = 3; i < MEMBERS_MAX; i++) {
        struct members_command add = {.kind = MEMBERS_ADD, .id = 1000 + i, .peer = "nowhere:1"};

        snprintf(add.name, sizeof add.name, "absent-%u", i);
        cr_assert_eq(membership_table_propose(kit.nodes[0].cluster, &add, NULL), 0);
    }
    kit_run(&kit, 2000);
    cr_assert_eq(kit.nodes[0].cluster->members->n, MEMBERS_MAX);
    cr_assert_eq(log_setup(&(struct log_setup){.level = LOOM_LOG_ERROR, .file = path}, NULL), 0);
    kit_start(&kit, 3);
    kit_run(&kit, 3000);
    const char *log = scratch_read(path, &(size_t){0});

    cr_assert_not_null(strstr(log, "already has the maximum of 128 members"), "%s", log);
    kit_close(&kit);
}
