/* This file tests the log side of splits: applying them, recovering them, and members that miss them. */
#include "plugins/internal/cluster/group/split.h"
#include "tests/kit/scratch.h"
#include "tests/unit/plugins/internal/cluster/cluster_client.h"

TestSuite(split, .init = scratch_open, .fini = scratch_close);

#define N_KEYS 12 /* Each quarter of the slots has some of the keys that set_keys() writes. */
#define CHILD 2   /* The upper half of group 0. */
#define ELECTION_MS 300

static struct group *group_at(const struct kit_node *node, uint32_t id) { return &node->wal_node->groups[id]; }

static struct kit_node *node_that_leads(struct kit *kit, uint32_t id)
{
    for (struct kit_node *node = kit->nodes; node < kit->nodes + kit->n; node++)
        if (node->up && !node->dead && member_leads(group_at(node, id))) return node;
    return NULL;
}

/* set_keys() repeats a write that fails, because a leader may change at any time. */
static void set_keys(struct kit *kit, const char *prefix)
{
    char key[32];

    for (int i = 0; i < N_KEYS; i++) {
        snprintf(key, sizeof key, "%s%d", prefix, i);
        KIT_WHILE(kit, !kit_set(kit, key, "value"));
    }
}

static bool has_keys(struct kit_node *node, const char *prefix)
{
    char key[32];

    for (int i = 0; i < N_KEYS; i++) {
        snprintf(key, sizeof key, "%s%d", prefix, i);
        if (!kit_has(node->kit, node->index, key)) return false;
    }
    return true;
}

static bool propose(struct kit *kit, uint32_t id)
{
    struct kit_node *node = node_that_leads(kit, id);

    return node != NULL && member_split(node->queue, group_at(node, id), &(struct error){0}) == 0;
}

static void split_group(struct kit *kit, uint32_t id, uint32_t child)
{
    KIT_WHILE(kit, !propose(kit, id));
    KIT_WHILE(kit, node_that_leads(kit, child) == NULL);
}

static void take_snapshot(struct kit_node *node)
{
    uint64_t sequence = node->wal_node->sequence;

    wal_node_snapshot_start(node->wal_node, &(struct error){0});
    KIT_WHILE(node->kit, node->wal_node->sequence == sequence);
}

/* trim_logs() makes the other nodes discard the entries that a member lacks. */
static void trim_logs(struct kit *kit, const struct kit_node *lagging, uint64_t index)
{
    for (struct kit_node *node = kit->nodes; node < kit->nodes + kit->n; node++)
        for (int i = 0; node != lagging && entry_cache_has(&group_at(node, 0)->member->cache, index + 1); i++) {
            cr_assert_lt(i, 20, "%s keeps entry %llu", node->name, (unsigned long long)index + 1);
            node->wal_node->settings.trailing_bytes = 1;
            set_keys(kit, "filler");
            take_snapshot(node);
        }
}

static void expect_everywhere(struct kit *kit, const char *prefix)
{
    for (struct kit_node *node = kit->nodes; node < kit->nodes + kit->n; node++) {
        KIT_WHILE(kit, node->up && !node->dead && !has_keys(node, prefix));
        cr_assert(!node->up || !node->dead, "%s: %s", node->name, node->fatal);
    }
}

Test(split, the_child_has_a_leader_long_before_an_election_timeout)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit);

    set_keys(&kit, "old");
    uint64_t start_us = kit.now_us;

    cr_assert(propose(&kit, 0));
    cr_assert_not(member_may_read(group_at(leader, 0)));
    cr_assert_not(propose(&kit, 0), "a second split must wait for the first");
    KIT_WHILE(&kit, node_that_leads(&kit, CHILD) == NULL);
    cr_assert_lt(kit.now_us - start_us, ELECTION_MS * 1000 / 6);
    set_keys(&kit, "new");
    expect_everywhere(&kit, "old");
    expect_everywhere(&kit, "new");
    for (struct kit_node *node = kit.nodes; node < kit.nodes + kit.n; node++) {
        cr_assert_eq(group_at(node, 0)->n_partitions, 8);
        cr_assert_eq(group_at(node, CHILD)->n_partitions, 8);
        cr_assert_gt(group_at(node, CHILD)->applied, group_at(node, 0)->splits[0].index + 1);
    }
    kit_close(&kit);
}

/* cut_power_at() returns false if the node made fewer than k writes between the proposal and its next snapshot. */
static bool cut_power_at(uint64_t k, bool at_leader)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *victim = at_leader ? leader : other(&kit, leader);
    uint64_t sequence = victim->wal_node->sequence;

    set_keys(&kit, "old");
    disk_sim_cut(victim->disk, k);
    cr_assert(propose(&kit, 0));
    KIT_WHILE(&kit, !disk_sim_dark(victim->disk) && victim->wal_node->sequence == sequence);
    bool is_cut = disk_sim_dark(victim->disk);

    kit_crash(&kit, victim->index);
    set_keys(&kit, "new");
    kit_start(&kit, victim->index);
    set_keys(&kit, "newest");
    expect_everywhere(&kit, "old");
    expect_everywhere(&kit, "new");
    expect_everywhere(&kit, "newest");
    for (uint32_t i = 0; i < kit.n; i++)
        KIT_WHILE(&kit, group_at(&kit.nodes[i], 0)->depth != group_at(victim, 0)->depth);
    kit_close(&kit);
    scratch_close();
    scratch_open();
    return is_cut;
}

Test(split, SLOW_a_power_failure_at_each_disk_write_loses_nothing)
{
    for (int at_leader = 0; at_leader <= 1; at_leader++) {
        uint64_t k = 1;

        while (cut_power_at(k, at_leader)) k++;
        cr_assert_gt(k, 10);
    }
}

Test(split, a_start_from_the_older_snapshot_replays_the_split)
{
    struct kit kit;
    struct kit_node *node = other(&kit, open_three(&kit));
    char name[64];
    size_t bytes;

    set_keys(&kit, "old");
    take_snapshot(node);
    uint64_t older = node->wal_node->sequence;

    split_group(&kit, 0, CHILD);
    KIT_WHILE(&kit, node->wal_node->sequence == older);
    set_keys(&kit, "new");
    expect_everywhere(&kit, "new");
    cr_assert_eq(node->wal_node->sequence, older + 1);
    kit_stop(&kit, node->index);
    /* The child's file is loaded last, so the node has already adopted the narrow ranges. */
    snprintf(name, sizeof name, "snapshot-%08llu", (unsigned long long)older + 1);
    const char *path = NULL;

    for (size_t i = 0; disk_sim_find(node->disk, name, i) != NULL; i++)
        if (strstr(disk_sim_find(node->disk, name, i), ".snap") != NULL) path = disk_sim_find(node->disk, name, i);
    cr_assert_not_null(path);
    char *data = disk_sim_data(node->disk, path, &bytes);

    data[bytes / 2] ^= 1;
    kit_start(&kit, node->index);
    cr_assert_eq(group_at(node, 0)->depth, 1);
    cr_assert(has_keys(node, "old"));
    expect_everywhere(&kit, "new");
    kit_close(&kit);
}

Test(split, a_member_that_missed_two_splits_helps_to_elect_after_another_is_lost)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *lagging = other(&kit, leader);

    set_keys(&kit, "old");
    uint64_t last = group_at(lagging, 0)->last_index;

    kit_stop(&kit, lagging->index);
    split_group(&kit, 0, CHILD);
    split_group(&kit, 0, 3);
    split_group(&kit, CHILD, 4);
    set_keys(&kit, "new");
    trim_logs(&kit, lagging, last + 1);
    kit_crash(&kit, leader->index);
    kit_start(&kit, lagging->index);
    set_keys(&kit, "newest");
    expect_everywhere(&kit, "old");
    expect_everywhere(&kit, "new");
    expect_everywhere(&kit, "newest");
    kit_crash(&kit, lagging->index);
    kit_start(&kit, lagging->index);
    cr_assert_eq(group_at(lagging, 4)->n_partitions, 4);
    expect_everywhere(&kit, "newest");
    kit_close(&kit);
}

Test(split, a_member_applies_the_split_in_its_log_before_it_installs_a_snapshot)
{
    struct kit kit;
    struct kit_node *leader = open_three(&kit), *lagging = other(&kit, leader);
    struct group *parent = group_at(lagging, 0);

    set_keys(&kit, "old");
    cr_assert(propose(&kit, 0));
    uint64_t index = group_at(leader, 0)->last_index;

    KIT_WHILE(&kit, parent->last_index < index);
    kit_isolate(&kit, lagging->index, true);
    KIT_WHILE(&kit, node_that_leads(&kit, CHILD) == NULL);
    set_keys(&kit, "new");
    trim_logs(&kit, lagging, index);
    cr_assert_lt(parent->commit, index);
    kit_isolate(&kit, lagging->index, false);
    KIT_WHILE(&kit, parent->depth == 0);
    cr_assert_geq(group_at(lagging, CHILD)->applied, index, "the child has started without its keys");
    expect_everywhere(&kit, "old");
    expect_everywhere(&kit, "new");
    kit_close(&kit);
}
