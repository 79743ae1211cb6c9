/* How a cluster comes to be, and who gets into it. */
#include <errno.h>
#include <stdio.h>

#include "tests/kit/scratch.h"
#include "tests/unit/replica/cluster_kit.h"
#include "tests/unit/replica/replica_kit.h"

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
    cr_assert_not(folder_change(kit.nodes[0].cluster, FOLDER_STARTED));
    cr_assert_not(kit.nodes[0].dead);
    cr_assert(folder_change(kit.nodes[0].cluster, FOLDER_STARTED));
    disk_sim_fail(kit.nodes[0].disk, SIM_SYNC_DIR, 1, 1, -EIO);
    cr_assert_not(folder_change(kit.nodes[0].cluster, FOLDER_STARTED));
    cr_assert(kit.nodes[0].dead);
    cr_assert(strstr(kit.nodes[0].fatal, "/cluster: cannot be written") != NULL, "%s", kit.nodes[0].fatal);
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
Test(bootstrap, goes_on_after_a_crash_at_any_moment)
{
    for (uint64_t k = 1; k < 60; k += 3) {
        uint32_t victim = (uint32_t)(k / 3 % 3);
        struct kit kit;

        kit_open(&kit, 3, three);
        kit_start_all(&kit);
        disk_sim_cut(kit.nodes[victim].disk, k);
        for (int i = 0; i < 100 && !disk_sim_dark(kit.nodes[victim].disk); i++) kit_run(&kit, 20);
        kit_crash(&kit, victim);
        kit_run(&kit, 300);
        kit_start(&kit, victim);
        kit_until(&kit, kit_settled, 20000);
        kit_same_cluster(&kit);
        check_active(&kit, 3);
        kit_close(&kit);
    }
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

/* Votes, one by one, on a node that is alone. */
static struct roster roster_of(struct kit *kit, uint8_t id, const uint32_t *nodes, uint32_t n)
{
    struct roster f = {.id = {id}, .n_groups = 4, .replicas = 3, .n = n};

    for (uint32_t i = 0; i < n; i++) {
        const struct kit_node *node = &kit->nodes[nodes[i]];

        f.all[i].id = node->replica->self;
        memcpy(f.all[i].uuid, node->replica->uuid, 16);
        f.all[i].peer_port = 17654;
        snprintf(f.all[i].name, sizeof f.all[i].name, "%s", node->name);
        snprintf(f.all[i].host, sizeof f.all[i].host, "%s", node->name);
    }
    return f;
}

static void vote(struct kit *kit, uint32_t to, uint32_t from, uint8_t how, const struct roster *f)
{
    static char at[ROSTER_BYTES_MAX];
    struct cluster *c = kit->nodes[to].cluster;
    struct pack p = pack_into(at, sizeof at);
    struct error error = {0};

    pack_u8(&p, BOOTSTRAP_SAYS_VOTE);
    pack_u8(&p, how);
    roster_pack(&p, f);
    cr_assert_eq(cluster_frame(c, peer_of_id(c, kit->nodes[from].replica->self)->index, LINK_BOOTSTRAP,
                               LINK_STREAM_CONTROL, packed(&p), kit->now_us / 1000, &error),
                 0, "%s", error.text);
}

Test(bootstrap, what_was_refused_is_never_accepted)
{
    enum { ACCEPTED = 1, REFUSED };
    const uint32_t abc[] = {0, 1, 2}, bcd[] = {1, 2, 3};
    struct roster first, second;
    struct kit kit;

    kit_open(&kit, 4, (struct kit_setup){.n_groups = 4, .expect = 4, .replicas = 3});
    kit_start_all(&kit);
    for (uint32_t a = 0; a < 4; a++) kit_cut(&kit, a, (a + 1) % 4, a == 0); /* nobody sees all */
    kit_cut(&kit, 0, 2, true);
    kit_cut(&kit, 0, 3, true);
    kit_run(&kit, 1000);
    for (uint32_t i = 0; i < 4; i++) cr_assert_eq(state_of(&kit, i), BOOTSTRAP_NONE);
    first = roster_of(&kit, 1, abc, 3);
    second = roster_of(&kit, 2, bcd, 3);
    vote(&kit, 1, 2, ACCEPTED, &first);
    cr_assert_eq(state_of(&kit, 1), BOOTSTRAP_ACCEPTED);
    vote(&kit, 1, 3, ACCEPTED, &second); /* refused: it holds another */
    cr_assert_eq(state_of(&kit, 1), BOOTSTRAP_ACCEPTED);
    vote(&kit, 1, 2, REFUSED, &first); /* that one is dead */
    cr_assert_eq(state_of(&kit, 1), BOOTSTRAP_NONE);
    vote(&kit, 1, 3, ACCEPTED, &second);
    cr_assert_eq(state_of(&kit, 1), BOOTSTRAP_NONE);
    kit_crash(&kit, 1);
    kit_start(&kit, 1);
    kit_run(&kit, 500);
    vote(&kit, 1, 3, ACCEPTED, &second);
    vote(&kit, 1, 2, ACCEPTED, &first);
    cr_assert_eq(state_of(&kit, 1), BOOTSTRAP_NONE, "nor after a restart");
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
    old = kit.nodes[1].replica->self;
    kit_stop(&kit, 1);
    kit_wipe(&kit, 1);
    kit_start(&kit, 1);
    kit_until(&kit, kit_settled, 60000);
    check_active(&kit, 3);
    cr_assert_neq(kit.nodes[1].replica->self, old);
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
    cr_assert(strstr(kit.refused, "two clusters never become one") != NULL, "%s", kit.refused);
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
    cr_assert(strstr(kit.nodes[3].fatal, "start the node again") != NULL, "%s", kit.nodes[3].fatal);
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
    snprintf(kit.nodes[0].dir, sizeof kit.nodes[0].dir, "%s", scratch_folder());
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
    struct folder folder;
    struct error error = {0};
    char path[600], *at;
    size_t bytes;

    kit_open(&kit, 1, (struct kit_setup){.n_groups = 2, .expect = 1, .replicas = 3});
    kit_start_all(&kit);
    kit_until(&kit, kit_settled, 10000);
    kit_stop(&kit, 0);
    cr_assert_eq(folder_read(disk_sim_disk(kit.nodes[0].disk), kit.nodes[0].dir, &folder, &error), 0);
    cr_assert_eq(folder.state, FOLDER_STARTED);
    cr_assert_eq(folder.roster.n, 1);
    cr_assert_str_eq(folder.roster.all[0].name, "node-a");
    snprintf(path, sizeof path, "%s/cluster", kit.nodes[0].dir);
    at = disk_sim_data(kit.nodes[0].disk, path, &bytes);
    for (size_t i = 0; i + 1 < bytes; i++) { /* the last one ends the line */
        at[i] ^= 1;
        cr_assert_eq(folder_read(disk_sim_disk(kit.nodes[0].disk), kit.nodes[0].dir, &folder, &error), LOOM_E_CORRUPT,
                     "byte %zu", i);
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
    while (leader_of(kit->nodes[0].cluster, 0) == kit->nodes[victim].replica->self) victim++;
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
    cr_assert(strstr(kit.nodes[victim].fatal, "move the folder away") != NULL, "%s", kit.nodes[victim].fatal);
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
