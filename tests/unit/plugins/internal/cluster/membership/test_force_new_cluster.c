/* This file tests forcing a new cluster from one node: from a backup, after the loss of all other nodes, or from a
 * standalone node. */
#include <stdio.h>

#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"
#include "tests/unit/plugins/internal/wal/wal_node_kit.h"

TestSuite(force_new_cluster, .init = scratch_open, .fini = scratch_close);

#define N_KEYS 40

static const struct kit_setup three = {.n_groups = 4, .expect = 3, .replicas = 3};

static const char *key_of(int i)
{
    static char key[16];

    snprintf(key, sizeof key, "key-%d", i);
    return key;
}

static void set_keys(struct kit *kit, int from, int to)
{
    for (int i = from; i < to; i++) cr_assert(kit_set(kit, key_of(i), "value"));
}

static void check_keys(struct kit *kit, uint32_t node, int n)
{
    for (int i = 0; i < n; i++) cr_assert(kit_has(kit, node, key_of(i)), "%s on %s", key_of(i), kit->nodes[node].name);
}

static void lose_disk(struct kit *kit, uint32_t i)
{
    kit_crash(kit, i);
    kit_wipe(kit, i);
}

/* survivor - three nodes, of which b and c are lost permanently; a is told to go on, and ends. */
static void survivor(struct kit *kit)
{
    struct error error = {0};

    kit_open(kit, 3, three);
    kit_start_all(kit);
    kit_until(kit, kit_settled, 10000);
    set_keys(kit, 0, N_KEYS);
    kit_run(kit, 500);
    cr_assert_eq(cluster_recover_unsafe(kit->nodes[0].cluster, false, &error), LOOM_E_STATE);
    cr_assert(strstr(error.text, "every group has a leader") != NULL, "%s", error.text);
    lose_disk(kit, 1);
    lose_disk(kit, 2);
    kit_run(kit, 1000);
    cr_assert_eq(cluster_recover_unsafe(kit->nodes[0].cluster, false, &error), LOOM_E_BUSY, "%s", error.text);
    kit_run(kit, 5000);
    kit->nodes[0].cluster->membership->force.state = FORCE_CHECKING; /* another operator is being answered */
    cr_assert_eq(cluster_recover_unsafe(kit->nodes[0].cluster, false, &error), LOOM_E_BUSY);
    kit->nodes[0].cluster->membership->force.state = FORCE_IDLE;
    cr_assert_eq(cluster_recover_unsafe(kit->nodes[0].cluster, false, &error), 0, "%s", error.text);
    cr_assert_eq(cluster_recover_unsafe(kit->nodes[0].cluster, false, &error), LOOM_E_BUSY);
    kit_run(kit, 2000);
    cr_assert(kit->nodes[0].dead);
    cr_assert(strstr(kit->nodes[0].fatal, "Restart this node") != NULL, "%s", kit->nodes[0].fatal);
    kit_stop(kit, 0);
}

Test(force_new_cluster, a_survivor_goes_on_and_new_nodes_join)
{
    const struct members *m;
    struct kit kit;

    survivor(&kit);
    kit_start(&kit, 0);
    kit_until(&kit, kit_settled, 10000);
    check_keys(&kit, 0, N_KEYS);
    m = kit.nodes[0].cluster->members;
    cr_assert_eq(m->n, 1);
    cr_assert(strstr(m->audits[1].text, "2 former members were removed") != NULL, "%s", m->audits[1].text);
    set_keys(&kit, N_KEYS, N_KEYS + 5);
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 60000);
    kit_same_cluster(&kit);
    cr_assert_eq(kit.nodes[2].cluster->members->n, 3);
    kit_run(&kit, 1000);
    for (uint32_t i = 0; i < 3; i++) check_keys(&kit, i, N_KEYS + 5);
    kit_stop(&kit, 0); /* no special one any more */
    kit_until(&kit, kit_all_led, 10000);
    set_keys(&kit, N_KEYS + 5, N_KEYS + 8);
    kit_close(&kit);
}

Test(force_new_cluster, SLOW_goes_on_after_a_crash_at_any_moment)
{
    for (uint64_t k = 1; k < 24; k++) {
        struct kit kit;

        survivor(&kit);
        disk_sim_cut(kit.nodes[0].disk, k);
        kit_try_start(&kit, 0);
        if (kit.nodes[0].up) kit_run(&kit, 100);
        if (kit.nodes[0].up) kit_crash(&kit, 0);
        else disk_sim_reboot(kit.nodes[0].disk, k);
        kit_start_all(&kit);
        kit_until(&kit, kit_settled, 60000);
        check_keys(&kit, 0, N_KEYS);
        cr_assert_eq(kit.nodes[0].cluster->members->n, 3);
        kit_close(&kit);
    }
}

/* The others were not lost after all: nobody takes one cluster for the other. */
Test(force_new_cluster, two_halves_never_become_one)
{
    struct error error = {0};
    struct kit kit;

    kit_open(&kit, 3, three);
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    kit_isolate(&kit, 0, true);
    kit_run(&kit, 6000);
    cr_assert_eq(cluster_recover_unsafe(kit.nodes[0].cluster, false, &error), 0, "%s", error.text);
    kit_run(&kit, 1000);
    kit_stop(&kit, 0);
    kit_start(&kit, 0);
    kit_isolate(&kit, 0, false);
    kit_run(&kit, 5000);
    cr_assert(strstr(kit.refused, "Clusters cannot be merged") != NULL, "%s", kit.refused);
    cr_assert_eq(kit.nodes[0].cluster->members->n, 1);
    cr_assert_eq(kit.nodes[1].cluster->members->n, 3);
    kit_close(&kit);
}

static void loads(struct kit *kit, uint32_t i, bool on)
{
    cluster_group_at(kit->nodes[i].cluster, 0)->member->data = on ? DATA_UNSAVED : DATA_LIVE;
    kit_run(kit, 1500); /* it says so once a second */
}

/* Five copies, three lost: of the two that are left the one that lags must not be asked. */
Test(force_new_cluster, the_survivor_that_has_most)
{
    struct error error = {0};
    struct kit kit;

    kit_open(&kit, 5, (struct kit_setup){.n_groups = 2, .expect = 5, .replicas = 5});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 20000);
    kit_isolate(&kit, 0, true);
    kit_run(&kit, 2000);
    set_keys(&kit, 0, N_KEYS);
    for (uint32_t i = 2; i < 5; i++) lose_disk(&kit, i);
    kit_isolate(&kit, 0, false);
    kit_run(&kit, 6000);
    loads(&kit, 1, true); /* a restart would forget it, so nobody may count on it */
    cr_assert_eq(cluster_recover_unsafe(kit.nodes[1].cluster, false, &error), LOOM_E_BUSY);
    cr_assert(strstr(error.text, "is installing a snapshot of group 0") != NULL, "%s", error.text);
    cr_assert_eq(cluster_recover_unsafe(kit.nodes[0].cluster, true, &error), 0, "%s", error.text);
    kit.nodes[0].cluster->membership->force.state = FORCE_IDLE;
    cr_assert_eq(cluster_recover_unsafe(kit.nodes[0].cluster, false, &error), LOOM_E_BUSY);
    cr_assert(strstr(error.text, "'node-b' has not reported") != NULL, "%s", error.text);
    loads(&kit, 1, false);
    cr_assert_eq(cluster_recover_unsafe(kit.nodes[0].cluster, false, &error), LOOM_E_STATE);
    cr_assert(strstr(error.text, "'node-b' has newer data") != NULL, "%s", error.text);
    cr_assert_eq(cluster_recover_unsafe(kit.nodes[1].cluster, false, &error), 0, "%s", error.text);
    kit_run(&kit, 1000);
    kit_stop(&kit, 1);
    kit_start(&kit, 1);
    kit_until(&kit, kit_all_formed, 5000);
    check_keys(&kit, 1, N_KEYS);
    kit_close(&kit);
}

/* ---- in some groups only ---------------------------------------------------------------------------- */

static bool wants(struct kit *kit, uint32_t group, uint32_t node)
{
    const uint64_t *ids;
    uint32_t n = reconciler_placement(kit->nodes[0].cluster, group, &ids);

    for (uint32_t i = 0; i < n; i++)
        if (ids[i] == kit->nodes[node].wal_node->self) return true;
    return false;
}

/* choose_pair - two nodes that the registry can do without, and some other group cannot. */
static void choose_pair(struct kit *kit, uint32_t ret[2])
{
    uint32_t metadata = wal_node_n_groups(kit->nodes[0].wal_node);

    for (ret[0] = 0; ret[0] < 5; ret[0]++)
        for (ret[1] = ret[0] + 1; ret[1] < 5; ret[1]++)
            for (uint32_t g = 0; g < metadata; g++)
                if (!(wants(kit, metadata, ret[0]) && wants(kit, metadata, ret[1])) && wants(kit, g, ret[0]) &&
                    wants(kit, g, ret[1]))
                    return;
    cr_assert_fail("there are no such two");
}

/* force - ask those that are there until every group has a leader. */
static void force(struct kit *kit)
{
    uint32_t n_forced = 0;

    for (int round = 0; round < 20 && !kit_all_led(kit); round++)
        for (uint32_t i = 0; i < 5; i++) {
            struct error error;

            kit_run(kit, 500); /* "Try again in a few seconds" */
            if (!kit->nodes[i].up || cluster_recover_unsafe(kit->nodes[i].cluster, false, &error) != 0) continue;
            n_forced++;
            kit_run(kit, 1000);
            cr_assert(kit->nodes[i].dead);
            kit_stop(kit, i);
            kit_start(kit, i);
            kit_run(kit, 3000);
        }
    cr_assert_gt(n_forced, 0);
}

/* check_only() asks every survivor which groups it would recover. The lost members must stay in the table. */
static void check_only(struct kit *kit)
{
    uint32_t n_groups = 0;

    kit_run(kit, 5000);
    for (uint32_t i = 0; i < 5; i++) {
        struct lost_groups lost;

        if (kit->nodes[i].up && cluster_check_recover(kit->nodes[i].cluster, false, &lost, &(struct error){0}) == 0)
            n_groups += lost.n;
    }
    cr_assert_gt(n_groups, 0);
    kit_run(kit, 1000);
    for (uint32_t i = 0; i < 5; i++)
        cr_assert(!kit->nodes[i].up || (!kit->nodes[i].dead && kit->nodes[i].cluster->members->n == 5));
}

static void open_five(struct kit *kit, uint32_t ret_lost[2])
{
    kit_open(kit, 5, (struct kit_setup){.n_groups = 8, .expect = 5, .replicas = 3});
    kit_start_all(kit);
    kit_until(kit, kit_settled, 20000);
    set_keys(kit, 0, N_KEYS);
    kit_run(kit, 500);
    choose_pair(kit, ret_lost);
}

/* check_moved - each key is on three nodes. */
static void check_moved(struct kit *kit)
{
    for (int k = 0; k < N_KEYS; k++) {
        uint32_t n = 0;

        for (uint32_t i = 0; i < kit->n; i++) n += kit->nodes[i].up && kit_has(kit, i, key_of(k));
        cr_assert_geq(n, 3, "%s is on %u nodes", key_of(k), n);
    }
}

static uint32_t n_led(const struct kit_node *node)
{
    uint32_t n = 0;

    for (uint32_t i = 0; i < wal_node_n_ids(node->cluster->wal_node); i++)
        n += member_leads(cluster_group_at(node->cluster, i));
    return n;
}

/* Two are removed while they are down, and come back with their disks: they know each other, and are two
 * of the three that some groups once had. */
Test(force_new_cluster, two_that_were_removed_while_down_serve_nobody)
{
    struct cluster_target targets[8];
    struct cluster_view view;
    struct error error;
    struct kit kit;
    uint32_t lost[2], other = 0;

    open_five(&kit, lost);
    while (other == lost[0] || other == lost[1]) other++;
    for (int i = 0; i < 2; i++) kit_crash(&kit, lost[i]);
    kit_run(&kit, 3000);
    for (int i = 0; i < 2; i++)
        cr_assert_eq(cluster_leave(kit.nodes[other].cluster, kit.nodes[lost[i]].name, &error), 0, "%s", error.text);
    check_only(&kit);
    force(&kit);
    kit_until(&kit, kit_settled, 60000);
    for (int i = 0; i < 2; i++) kit_start(&kit, lost[i]);
    for (int ms = 0; ms < 15000; ms += 20) {
        kit_run(&kit, 20);
        for (int i = 0; i < 2; i++)
            cr_assert_eq(n_led(&kit.nodes[lost[i]]), 0, "%s leads after %d ms", kit.nodes[lost[i]].name, ms);
    }
    for (int i = 0; i < 2; i++) {
        cluster_view(kit.nodes[lost[i]].cluster, &view);
        cr_assert_not(view.quorum);
        cr_assert_str_eq(view.why, CLUSTER_REMOVED);
        cr_assert_eq(cluster_targets(kit.nodes[lost[i]].cluster, targets, 8), 0);
        for (uint32_t k = 0; k < kit.n; k++)
            cr_assert(!kit.links[k][lost[i]].open && !kit.links[lost[i]][k].open, "nobody talks to it");
        kit_stop(&kit, lost[i]);
        kit_start(&kit, lost[i]); /* it has not forgotten */
        cr_assert(cluster_is_removed(kit.nodes[lost[i]].cluster));
        kit_stop(&kit, lost[i]);
    }
    kit_until(&kit, kit_settled, 10000);
    check_moved(&kit);
    kit_close(&kit);
}

/* Some groups have no leader for long.  The registry's dies just now: the cluster is not lost for that. */
Test(force_new_cluster, an_election_of_the_registry_is_waited_for)
{
    struct error error;
    struct kit kit;
    uint32_t lost[2], leader = 0, other = 0;

    open_five(&kit, lost);
    for (int i = 0; i < 2; i++) kit_crash(&kit, lost[i]);
    kit_run(&kit, 10000);
    while (!kit.nodes[leader].up || !member_leads(cluster_group_at(kit.nodes[leader].cluster, 8))) leader++;
    while (!kit.nodes[other].up || other == leader) other++;
    kit_crash(&kit, leader);
    kit_run(&kit, 10);
    cr_assert_eq(cluster_recover_unsafe(kit.nodes[other].cluster, true, &error), LOOM_E_BUSY, "%s", error.text);
    cr_assert(strstr(error.text, "the membership group has no leader") != NULL, "%s", error.text);
    cr_assert(strstr(error.text, kit.nodes[leader].name) != NULL, "%s", error.text);
    kit_close(&kit);
}

/* Five nodes, three copies; two disks are lost.  The cluster stays; each group that has one copy left goes
 * on with it. */
Test(force_new_cluster, groups_that_lost_their_majority_go_on_where_a_copy_is)
{
    struct kit kit;
    uint32_t lost[2];
    uint8_t id[16];

    open_five(&kit, lost);
    memcpy(id, kit.nodes[0].cluster->id, 16);
    for (int i = 0; i < 2; i++) lose_disk(&kit, lost[i]);
    kit_run(&kit, 3000);
    for (uint32_t i = 0; i < 5; i++) { /* nobody has given them up */
        struct error error;

        if (kit.nodes[i].up) cr_assert_neq(cluster_recover_unsafe(kit.nodes[i].cluster, false, &error), 0);
    }
    kit_start_all(&kit);
    kit_run(&kit, 5000);
    cr_assert_not(kit_all_led(&kit));
    force(&kit);
    kit_until(&kit, kit_settled, 60000);
    cr_assert_arr_eq(kit.nodes[0].cluster->id, id, 16);
    kit_run(&kit, 1000);
    check_moved(&kit);
    kit_close(&kit);
}

/* ---- restored -------------------------------------------------------------------------------------- */

/* restore - as loomctl backup and restore do: the newest snapshot's files, and nothing else. */
static void restore(struct kit *kit, uint32_t from, uint32_t to)
{
    struct disk_sim *old = kit->nodes[from].disk, *new = disk_sim_new();
    const char *path;

    for (size_t i = 0; (path = disk_sim_find(old, "/snapshot-", i)) != NULL; i++) {
        char name[600];
        size_t bytes;
        char *at = disk_sim_data(old, path, &bytes);

        snprintf(name, sizeof name, "%s%s", kit->nodes[to].dir, strrchr(path, '/'));
        disk_sim_put(new, name, at, bytes);
    }
    disk_sim_free(kit->nodes[to].disk);
    kit->nodes[to].disk = new;
}

static void take_snapshot(struct kit_node *node)
{
    struct error error;

    cr_assert_eq(wal_node_snapshot_start(node->wal_node, &error), 0, "%s", error.text);
    kit_run(node->kit, 1000);
    cr_assert_eq(wal_node_snapshot_wait(node->wal_node, 0, &error), 0, "%s", error.text);
}

Test(force_new_cluster, a_backup_of_a_member_founds_a_cluster)
{
    struct kit kit;

    kit_open(&kit, 6, three);
    for (uint32_t i = 3; i < 6; i++) kit.nodes[i].kept_back = true;
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    set_keys(&kit, 0, N_KEYS);
    kit_run(&kit, 500);
    take_snapshot(&kit.nodes[1]);
    for (uint32_t i = 0; i < 3; i++) kit_stop(&kit, i);
    restore(&kit, 1, 3);
    kit_start(&kit, 3);
    kit_until(&kit, kit_settled, 10000);
    kit_crash(&kit, 3); /* there is no other snapshot yet */
    kit_start(&kit, 3);
    kit_start(&kit, 4);
    kit_start(&kit, 5);
    kit_until(&kit, kit_settled, 60000);
    kit_same_cluster(&kit);
    cr_assert_eq(kit.nodes[5].cluster->members->n, 3);
    kit_run(&kit, 1000);
    for (uint32_t i = 3; i < 6; i++) check_keys(&kit, i, N_KEYS);
    kit_crash(&kit, 3); /* and it is a member like any other */
    kit_start(&kit, 3);
    kit_until(&kit, kit_settled, 60000);
    cr_assert_eq(kit.nodes[3].cluster->members->n, 3);
    kit_start(&kit, 0);
    kit_run(&kit, 1000);
    cr_assert(strstr(kit.refused, "Clusters cannot be merged") != NULL, "%s", kit.refused);
    kit_close(&kit);
}

/* A cluster of one group has two with the registry, as a node of its own may have. */
Test(force_new_cluster, a_backup_of_one_group_founds_a_cluster)
{
    struct kit kit;

    kit_open(&kit, 4, (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3});
    kit.nodes[3].kept_back = true;
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    set_keys(&kit, 0, N_KEYS);
    kit_run(&kit, 500);
    take_snapshot(&kit.nodes[1]);
    for (uint32_t i = 0; i < 3; i++) kit_stop(&kit, i);
    restore(&kit, 1, 3);
    kit.nodes[3].setup.n_groups = 4; /* the backup knows better */
    kit_start(&kit, 3);
    kit_until(&kit, kit_settled, 10000);
    cr_assert_eq(wal_node_n_groups(kit.nodes[3].wal_node), 1);
    check_keys(&kit, 3, N_KEYS);
    kit_close(&kit);
}

/* ---- grown ----------------------------------------------------------------------------------------- */

/* Commands over several groups stand in the log of one of them: what came after them in the others must
 * stay, on this node and on those that join, also when it is all read again. */
Test(force_new_cluster, a_node_of_its_own_grows_with_its_order_kept)
{
    struct disk_sim *disk = disk_sim_new();
    struct error error = {0};
    struct node single;
    struct kit kit;

    cr_assert_eq(node_start(&single, disk, &error), 0, "%s", error.text);
    for (int i = 0; i < 20; i++) {
        char line[200];

        node_say(&single, "MSET a old b old c old d old e old f old g old h old");
        snprintf(line, sizeof line, "DEL %c", 'a' + i % 8);
        node_say(&single, line);
    }
    node_say(&single, "MSET a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1");
    for (char key = 'a'; key <= 'h'; key++) {
        char line[20];

        snprintf(line, sizeof line, "DEL %c", key);
        node_say(&single, line);
    }
    node_say(&single, "SET kept 1");
    node_stop(&single);
    kit_open(&kit, 3, three);
    snprintf(kit.nodes[0].name, sizeof kit.nodes[0].name, "unit"); /* as the kit for one says */
    snprintf(kit.nodes[0].dir, sizeof kit.nodes[0].dir, "%s", scratch_dir());
    disk_sim_free(kit.nodes[0].disk);
    kit.nodes[0].disk = disk;
    kit_start(&kit, 0);
    kit_until(&kit, kit_settled, 10000);
    kit_crash(&kit, 0);
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 60000);
    kit_run(&kit, 500);
    for (uint32_t i = 0; i < 3; i++) {
        cr_assert(kit_has(&kit, i, "kept"));
        for (char key = 'a'; key <= 'h'; key++) {
            const char name[2] = {key, '\0'};

            cr_assert_not(kit_has(&kit, i, name), "%s is back on node %u", name, i);
        }
    }
    kit_close(&kit);
}
