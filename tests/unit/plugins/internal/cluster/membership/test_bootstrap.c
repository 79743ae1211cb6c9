/* This file tests how a cluster is bootstrapped and which nodes may join it. */
#include <errno.h>
#include <stdio.h>

#include "plugins/internal/wal/snapshot/snapshotter.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_kit.h"
#include "tests/unit/plugins/internal/wal/wal_node_kit.h"

TestSuite(bootstrap, .init = scratch_open, .fini = scratch_close);

static const struct kit_setup three = {.n_groups = 4, .expect = 3, .replicas = 3};

static enum bootstrap_state state_of(struct kit *kit, uint32_t i) { return bootstrap_state(kit->nodes[i].cluster); }

static void check_active(struct kit *kit, uint32_t n)
{
    for (uint32_t i = 0; i < kit->n; i++) {
        const struct members *m;

        if (!kit->nodes[i].up) continue;
        m = kit->nodes[i].cluster->members;
        cr_assert_eq(m->n, n, "%s knows %u members", kit->nodes[i].name, m->n);
        for (uint32_t k = 0; k < m->n; k++) cr_assert_eq(m->all[k].state, MEMBER_ACTIVE);
    }
}

Test(bootstrap, three_empty_nodes_found_a_cluster)
{
    struct kit kit;

    kit_open(&kit, 3, three);
    kit_start_all(&kit);
    kit_until(&kit, kit_all_formed, 2000);
    kit_until(&kit, kit_settled, 10000);
    kit_same_cluster(&kit);
    check_active(&kit, 3);
    cr_assert(kit_set(&kit, "key", "value"));
    kit_run(&kit, 500);
    for (uint32_t i = 0; i < 3; i++) cr_assert(kit_has(&kit, i, "key"));
    kit_close(&kit);
}

/* Its log begins with itself as the only voter, and it applies beyond that without a leader. */
Test(bootstrap, a_snapshot_after_a_restart_has_the_members_of_its_index)
{
    struct kit kit;

    kit_open(&kit, 3, (struct kit_setup){.n_groups = 1, .expect = 3, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    for (int i = 0; i < 1100; i++) cr_assert(kit_set(&kit, "key", "value")); /* up to a WAL_COMMIT */
    for (uint32_t i = 0; i < 3; i++) kit_stop(&kit, i);
    for (uint32_t i = 0; i < 3; i++) {
        kit_start(&kit, i);
        kit_run(&kit, 100);
        cr_assert(snapshotter_request(kit.nodes[i].wal_node) && wal_node_snapshot_step(kit.nodes[i].wal_node));
        kit_stop(&kit, i);
        kit_start(&kit, i);
        cr_assert_eq(cluster_group_at(kit.nodes[i].cluster, 0)->member->voters.n_others, 2);
        kit_stop(&kit, i);
    }
    kit_close(&kit);
}

Test(bootstrap, waits_for_as_many_as_are_expected)
{
    struct kit kit;

    kit_open(&kit, 3, three);
    kit_start(&kit, 0);
    kit_start(&kit, 1);
    kit_run(&kit, 5000);
    cr_assert_eq(state_of(&kit, 0), BOOTSTRAP_NONE);
    cr_assert_eq(state_of(&kit, 1), BOOTSTRAP_NONE);
    kit_start(&kit, 2);
    kit_until(&kit, kit_settled, 10000);
    kit_close(&kit);
}

/* discover - all of them are told of so many nodes, under their own names or under that of a service. */
static void discover(struct kit *kit, uint32_t n, bool service)
{
    struct cluster_target all[2 * KIT_NODES] = {0};

    for (uint32_t i = 0; i < n; i++) {
        snprintf(all[i].name, sizeof all[i].name, service ? "service" : "node-%c", (char)('a' + i));
        snprintf(all[i].host, sizeof all[i].host, "10.0.0.%u", i);
        all[i].port = 17654;
    }
    for (uint32_t i = 0; i < kit->n; i++)
        if (kit->nodes[i].up) cluster_discovered(kit->nodes[i].cluster, all, n);
}

/* Of a cluster of seven, three that were wiped see only each other. */
Test(bootstrap, a_minority_founds_nothing)
{
    for (int service = 0; service < 2; service++) {
        struct kit kit;

        kit_open(&kit, 4, three);
        kit.nodes[3].kept_back = true;
        kit_start_all(&kit);
        discover(&kit, 7, service);
        kit_run(&kit, 5000);
        for (uint32_t i = 0; i < 3; i++) cr_assert_eq(state_of(&kit, i), BOOTSTRAP_NONE);
        kit_start(&kit, 3);
        discover(&kit, 7, service);
        kit_until(&kit, kit_settled, 10000);
        kit_same_cluster(&kit);
        kit_close(&kit);
    }
}

/* Of a cluster of five, the three that discovery names were wiped; the others call a moment later, and
 * cannot reach the one that would propose. */
Test(bootstrap, those_who_have_just_started_listen_first)
{
    struct kit kit;

    kit_open(&kit, 5, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 30000);
    for (uint32_t i = 0; i < 3; i++) {
        kit_stop(&kit, i);
        kit_wipe(&kit, i);
        kit_cut(&kit, i, 3, true);
        kit_cut(&kit, i, 4, true);
    }
    kit_start_all(&kit);
    discover(&kit, 3, false);
    kit_run(&kit, 600);
    for (uint32_t i = 1; i < 3; i++) {
        kit_cut(&kit, i, 3, false);
        kit_cut(&kit, i, 4, false);
    }
    kit_run(&kit, 5000);
    for (uint32_t i = 0; i < 3; i++)
        cr_assert(state_of(&kit, i) != BOOTSTRAP_FORMED ||
                  memcmp(kit.nodes[i].cluster->id, kit.nodes[4].cluster->id, 16) == 0);
    kit_close(&kit);
}

/* The file `cluster` cannot be written.  Where a restart may find the new one all the same, the node must
 * not go on as if it had not happened. */
Test(bootstrap, a_write_that_may_have_happened_ends_the_node)
{
    struct kit kit;

    kit_open(&kit, 3, three);
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    disk_sim_fail(kit.nodes[0].disk, SIM_RENAME, 1, 1, -EIO);
    cr_assert_not(cluster_file_update(kit.nodes[0].cluster, CLUSTER_FILE_STARTED, NULL));
    cr_assert_not(kit.nodes[0].dead);
    cr_assert(cluster_file_update(kit.nodes[0].cluster, CLUSTER_FILE_STARTED, NULL));
    disk_sim_fail(kit.nodes[0].disk, SIM_SYNC_DIR, 1, 1, -EIO);
    cr_assert_not(cluster_file_update(kit.nodes[0].cluster, CLUSTER_FILE_STARTED, NULL));
    cr_assert(kit.nodes[0].dead);
    cr_assert(strstr(kit.nodes[0].fatal, "cannot write cluster file") != NULL, "%s", kit.nodes[0].fatal);
    kit_close(&kit);
}

Test(bootstrap, one_is_a_cluster_where_one_is_expected)
{
    struct kit kit;

    kit_open(&kit, 1, (struct kit_setup){.n_groups = 2, .expect = 1, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    check_active(&kit, 1);
    cr_assert(kit_set(&kit, "key", "value"));
    kit_stop(&kit, 0);
    kit_start(&kit, 0);
    kit_until(&kit, kit_settled, 10000);
    cr_assert(kit_has(&kit, 0, "key"));
    kit_close(&kit);
}

/* The power of one node goes at each change of its disk, and comes back. */
Test(bootstrap, SLOW_goes_on_after_a_crash_at_any_moment)
{
    for (uint64_t k = 1; k < 70; k++) {
        uint32_t victim = k % 3 == 0 ? 1 + k % 2 : 0; /* the bootstrap node has most to write */
        struct kit kit;

        kit_open(&kit, 3, three);
        kit_start_all(&kit);
        disk_sim_cut(kit.nodes[victim].disk, k);
        for (int i = 0; i < 1000 && !disk_sim_dark(kit.nodes[victim].disk); i++) kit_run(&kit, 2);
        kit_crash(&kit, victim);
        kit_run(&kit, 300);
        kit_start(&kit, victim);
        kit_until(&kit, kit_settled, 20000);
        kit_same_cluster(&kit);
        check_active(&kit, 3);
        kit_close(&kit);
    }
}

static void run_until_in(struct kit *kit, uint32_t i, enum cluster_file_state state)
{
    for (int n = 0; n < 2000 && kit->nodes[i].cluster->membership->identity_file->state != state; n++) kit_run(kit, 2);
    cr_assert_eq(kit->nodes[i].cluster->membership->identity_file->state, state, "node %u", i);
}

Test(bootstrap, opens_when_all_have_joined)
{
    struct kit kit;

    kit_open(&kit, 3, three);
    kit_start_all(&kit);
    run_until_in(&kit, 2, CLUSTER_FILE_ACCEPTED);
    kit_run(&kit, 2); /* its vote is on its way, and it never asks to join */
    kit_crash(&kit, 2);
    kit_run(&kit, 5000);
    for (uint32_t i = 0; i < 2; i++)
        cr_assert_eq(kit.nodes[i].cluster->membership->identity_file->state, CLUSTER_FILE_JOINED);
    kit_start(&kit, 2);
    run_until_in(&kit, 0, CLUSTER_FILE_STARTED);
    kit_crash(&kit, 0);
    kit_until(&kit, kit_all_led, 5000);
    cr_assert(kit_set(&kit, "key", "value"));
    cr_assert_geq(kit.nodes[1].cluster->transport->protocol, PROTOCOL_NEWEST, "also without its founder");
    kit_close(&kit);
}

/* A write that is answered is on more than the bootstrap node's disk, from the first one on. */
Test(bootstrap, opens_without_one_that_has_joined_but_not_without_two)
{
    struct kit kit;

    kit_open(&kit, 3, three);
    kit_start_all(&kit);
    run_until_in(&kit, 2, CLUSTER_FILE_JOINED);
    run_until_in(&kit, 1, CLUSTER_FILE_JOINED);
    kit_crash(&kit, 1);
    kit_crash(&kit, 2);
    kit_run(&kit, 5000);
    cr_assert_eq(kit.nodes[0].cluster->membership->identity_file->state, CLUSTER_FILE_JOINED);
    kit_start(&kit, 1);
    run_until_in(&kit, 0, CLUSTER_FILE_STARTED);
    for (uint32_t i = 0; i < wal_node_n_ids(kit.nodes[0].cluster->wal_node); i++)
        cr_assert_eq(member_majority(cluster_group_at(kit.nodes[0].cluster, i)->member), 2);
    cr_assert_geq(kit.nodes[0].cluster->transport->protocol, PROTOCOL_NEWEST);
    kit_start(&kit, 2);
    kit_until(&kit, kit_settled, 30000);
    check_active(&kit, 3);
    kit_close(&kit);
}

Test(bootstrap, who_joins_hears_of_it_without_waiting_for_a_heartbeat)
{
    struct kit kit;

    kit_open(&kit, 3, three);
    kit_start_all(&kit);
    run_until_in(&kit, 2, CLUSTER_FILE_ACCEPTED);
    uint64_t voted_us = kit.now_us;

    run_until_in(&kit, 2, CLUSTER_FILE_JOINED);
    cr_assert_lt(kit.now_us - voted_us, 60000);
    kit_close(&kit);
}

/* a sees c and d, b sees c and e: c belongs into both rosters, and one of them never forms. */
Test(bootstrap, of_two_foundings_that_share_a_node_one_forms)
{
    struct kit kit;

    kit_open(&kit, 5, three);
    kit_cut(&kit, 0, 1, true);
    kit_cut(&kit, 0, 4, true);
    kit_cut(&kit, 1, 3, true);
    kit_cut(&kit, 3, 4, true);
    kit_start_all(&kit);
    kit_run(&kit, 3000);
    for (uint32_t a = 0; a < 5; a++)
        for (uint32_t b = 0; b < 5; b++)
            if (a != b) kit_cut(&kit, a, b, false);
    kit_until(&kit, kit_settled, 60000);
    kit_same_cluster(&kit);
    check_active(&kit, 5);
    kit_close(&kit);
}

/* split_votes - a sees c and d, b sees e and f, and each believes that those are most.  The first of each pair votes;
 * the second is gone before it can. */
static void split_votes(struct kit *kit)
{
    kit_open(kit, 6, three);
    for (uint32_t a = 0; a < 6; a++)
        for (uint32_t b = 0; b < a; b++) kit_cut(kit, a, b, b != a / 2 - 1 || a < 2);
    kit_start_all(kit);
    for (int n = 0; n < 1000 && state_of(kit, 0) == BOOTSTRAP_NONE; n++) kit_run(kit, 2);
    kit_stop(kit, 3);
    kit_stop(kit, 5);
    kit_run(kit, 1000);
    for (uint32_t i = 0; i < 2; i++) {
        cr_assert_eq(kit->nodes[i].cluster->membership->identity_file->state, CLUSTER_FILE_ACCEPTED);
        cr_assert_arr_eq(kit->nodes[2 + 2 * i].cluster->id, kit->nodes[i].cluster->id, 16);
    }
}

Test(bootstrap, a_vote_is_kept_until_its_bootstrap_node_releases_it)
{
    struct kit kit;

    split_votes(&kit);
    uint32_t wins = memcmp(kit.nodes[0].cluster->id, kit.nodes[1].cluster->id, 16) > 0, loses = 1 - wins;
    uint32_t voter = 2 + 2 * loses;

    kit_cut(&kit, voter, loses, true);
    kit_cut(&kit, voter, wins, false);
    kit_crash(&kit, voter);
    kit_start(&kit, voter);
    kit_run(&kit, 5000);
    cr_assert_arr_eq(kit.nodes[voter].cluster->id, kit.nodes[loses].cluster->id, 16);
    cr_assert_eq(kit.nodes[wins].cluster->membership->identity_file->state, CLUSTER_FILE_ACCEPTED);
    kit_cut(&kit, wins, loses, false);
    kit_cut(&kit, voter, loses, false);
    run_until_in(&kit, voter, CLUSTER_FILE_NOTHING);
    for (uint32_t i = 0; i < 6; i++) kit_isolate(&kit, i, false);
    kit_until(&kit, kit_settled, 10000);
    check_active(&kit, 4);
    kit_close(&kit);
}

Test(bootstrap, who_has_voted_for_a_bootstrap_node_that_is_lost_joins_a_cluster_that_has_opened)
{
    struct kit kit;

    split_votes(&kit);
    kit_stop(&kit, 1);
    kit_start(&kit, 3);
    kit_cut(&kit, 2, 3, false);
    run_until_in(&kit, 0, CLUSTER_FILE_STARTED);
    kit_isolate(&kit, 4, false);
    kit_until(&kit, kit_settled, 30000);
    check_active(&kit, 4);
    kit_close(&kit);
}

/* Six nodes that know of each other, and two bootstrap nodes that do not see each other: three votes are not enough. */
Test(bootstrap, half_of_the_votes_found_nothing)
{
    struct kit kit;

    split_votes(&kit);
    kit_start_all(&kit);
    discover(&kit, 6, false);
    kit_run(&kit, 5000);
    for (uint32_t i = 0; i < 6; i++)
        cr_assert_eq(kit.nodes[i].cluster->membership->identity_file->state, CLUSTER_FILE_ACCEPTED);
    for (uint32_t i = 0; i < 6; i++) kit_isolate(&kit, i, false);
    kit_until(&kit, kit_settled, 30000);
    check_active(&kit, 6);
    kit_close(&kit);
}

Test(bootstrap, later_nodes_join_and_groups_move_to_them)
{
    struct kit kit;
    uint32_t n_members = 0;

    kit_open(&kit, 5, (struct kit_setup){.n_groups = 8, .expect = 3, .replicas = 3});
    kit.nodes[3].kept_back = kit.nodes[4].kept_back = true;
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    for (int i = 0; i < 20; i++) {
        char key[16];

        snprintf(key, sizeof key, "key-%d", i);
        cr_assert(kit_set(&kit, key, "value"));
    }
    kit_start(&kit, 3);
    kit_start(&kit, 4);
    kit_until(&kit, kit_settled, 60000);
    kit_same_cluster(&kit);
    check_active(&kit, 5);
    kit_run(&kit, 10000); /* what has moved away is dropped */
    for (uint32_t i = 0; i < 5; i++)
        for (uint32_t g = 0; g < 8; g++) {
            struct group *group = cluster_group_at(kit.nodes[i].cluster, g);

            n_members += group->member->voters.belongs;
            if (!group->member->voters.belongs) cr_assert_eq(group->applied, 0, "node %u, group %u", i, g);
        }
    cr_assert_eq(n_members, 24);
    for (int i = 0; i < 20; i++) {
        char key[16];
        uint32_t n = 0;

        snprintf(key, sizeof key, "key-%d", i);
        for (uint32_t k = 0; k < 5; k++) n += kit_has(&kit, k, key);
        cr_assert_eq(n, 3, "%s is on %u nodes", key, n);
    }
    kit_close(&kit);
}

Test(bootstrap, a_node_with_a_new_disk_takes_its_old_place)
{
    struct kit kit;
    uint64_t old;

    kit_open(&kit, 3, three);
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    cr_assert(kit_set(&kit, "key", "value"));
    old = kit.nodes[1].wal_node->self;
    kit_stop(&kit, 1);
    kit_wipe(&kit, 1);
    kit_start(&kit, 1);
    kit_until(&kit, kit_settled, 60000);
    check_active(&kit, 3);
    cr_assert_neq(kit.nodes[1].wal_node->self, old);
    cr_assert_eq(members_state(kit.nodes[0].cluster->members, old), MEMBER_REMOVED);
    kit_run(&kit, 500);
    cr_assert(kit_has(&kit, 1, "key"));
    kit_close(&kit);
}

Test(bootstrap, two_clusters_never_become_one)
{
    struct kit kit;

    kit_open(&kit, 4, three);
    kit.nodes[3].setup.expect = 1;
    kit_isolate(&kit, 3, true);
    kit_start_all(&kit);
    kit_run(&kit, 5000);
    kit_isolate(&kit, 3, false);
    kit_run(&kit, 2000);
    cr_assert(strstr(kit.refused, "Clusters cannot be merged") != NULL, "%s", kit.refused);
    cr_assert_eq(kit.nodes[3].cluster->members->n, 1);
    cr_assert_eq(kit.nodes[0].cluster->members->n, 3);
    kit_close(&kit);
}

Test(bootstrap, an_empty_node_adopts_the_number_of_groups)
{
    struct kit kit;

    kit_open(&kit, 4, three);
    kit.nodes[3].setup.n_groups = 8;
    kit_start_all(&kit);
    kit_run(&kit, 5000);
    cr_assert(kit.nodes[3].dead);
    cr_assert(strstr(kit.nodes[3].fatal, "Start the node again") != NULL, "%s", kit.nodes[3].fatal);
    kit_stop(&kit, 3);
    kit_start(&kit, 3);
    kit_until(&kit, kit_settled, 60000);
    check_active(&kit, 4);
    kit_close(&kit);
}

Test(bootstrap, a_node_with_data_of_its_own_becomes_a_cluster_of_one_and_others_join)
{
    struct disk_sim *disk = disk_sim_new();
    struct node single;
    struct kit kit;
    struct error error = {0};

    cr_assert_eq(node_start(&single, disk, &error), 0, "%s", error.text);
    node_say(&single, "SET key value");
    node_stop(&single);
    kit_open(&kit, 3, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3});
    snprintf(kit.nodes[0].name, sizeof kit.nodes[0].name, "unit"); /* as the kit for one says */
    snprintf(kit.nodes[0].dir, sizeof kit.nodes[0].dir, "%s", scratch_dir());
    disk_sim_free(kit.nodes[0].disk);
    kit.nodes[0].disk = disk;
    kit_start(&kit, 0);
    kit_until(&kit, kit_settled, 10000);
    cr_assert(kit_has(&kit, 0, "key"));
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 60000);
    check_active(&kit, 3);
    kit_run(&kit, 500);
    for (uint32_t i = 0; i < 3; i++) cr_assert(kit_has(&kit, i, "key"), "node %u", i);
    kit_close(&kit);
}

Test(bootstrap, a_damaged_file_is_named)
{
    struct kit kit;
    struct error error = {0};
    char path[600], *at;
    size_t bytes;

    kit_open(&kit, 1, (struct kit_setup){.n_groups = 2, .expect = 1, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    snprintf(path, sizeof path, "%s/cluster", kit.nodes[0].dir);
    at = disk_sim_data(kit.nodes[0].disk, path, &bytes);
    for (size_t i = 0; i + 1 < bytes; i++) { /* the last one ends the line */
        at[i] ^= 1;
        cluster_file_close(kit.nodes[0].cluster);
        cr_assert_eq(cluster_file_open(kit.nodes[0].cluster, &error), LOOM_E_CORRUPT, "byte %zu", i);
        cr_assert_not_null(strstr(error.text, path), "%s", error.text);
        at[i] ^= 1;
    }
    kit_close(&kit);
}

/* A follower of group 0 gets back the disk it had before 30 writes; returns which one. */
static uint32_t put_back_an_old_disk(struct kit *kit)
{
    struct disk_sim *old;
    uint32_t victim = 0;

    kit_start_all(kit);
    kit_until(kit, kit_settled, 10000);
    cr_assert(kit_set(kit, "key", "value"));
    kit_run(kit, 1000);
    while (leader_of(kit->nodes[0].cluster, 0) == kit->nodes[victim].wal_node->self) victim++;
    old = disk_sim_clone(kit->nodes[victim].disk);
    for (int i = 0; i < 30; i++) { /* of all groups */
        char key[16];

        snprintf(key, sizeof key, "key-%d", i);
        cr_assert(kit_set(kit, key, "value"));
    }
    kit_run(kit, 1000);
    kit_stop(kit, victim);
    kit_start(kit, victim); /* nothing is lost */
    kit_run(kit, 5000);
    cr_assert_not(kit->nodes[victim].dead, "%s", kit->nodes[victim].fatal);
    kit_stop(kit, victim);
    disk_sim_free(kit->nodes[victim].disk);
    kit->nodes[victim].disk = old;
    kit_start(kit, victim);
    kit_run(kit, 1000);
    return victim;
}

Test(bootstrap, a_disk_that_has_lost_something_is_found_out)
{
    struct kit kit;
    uint32_t victim;

    kit_open(&kit, 3, three);
    victim = put_back_an_old_disk(&kit);
    cr_assert(kit.nodes[victim].dead);
    cr_assert(strstr(kit.nodes[victim].fatal, "Move the directory away") != NULL, "%s", kit.nodes[victim].fatal);
    kit_stop(&kit, victim);
    kit_wipe(&kit, victim);
    kit_start(&kit, victim);
    kit_until(&kit, kit_settled, 60000);
    kit_close(&kit);
}

Test(bootstrap, where_sync_is_lazy_what_was_lost_is_sent_again)
{
    struct kit kit;
    uint32_t victim;

    kit_open(&kit, 3, (struct kit_setup){.n_groups = 4, .expect = 3, .replicas = 3, .lazy = true});
    victim = put_back_an_old_disk(&kit);
    cr_assert_not(kit.nodes[victim].dead, "%s", kit.nodes[victim].fatal);
    kit_run(&kit, 10000);
    kit_until(&kit, kit_settled, 10000);
    for (int i = 0; i < 30; i++) {
        char key[16];

        snprintf(key, sizeof key, "key-%d", i);
        cr_assert(kit_has(&kit, victim, key), "%s", key);
    }
    kit_close(&kit);
}
