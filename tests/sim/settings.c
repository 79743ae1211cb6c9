/* This file changes the cluster-wide settings during a run (tests/kit/settings_sim.h), and checks that a node which
 * lacks an acknowledged change neither serves clients, nor leads a data group, nor stores entries. */
#include <stdio.h>

#include "plugins/internal/cluster/group/member.h"
#include "tests/sim/sim_private.h"

static void report_settings(const char *text) { sim_wrong(sim_current, "%s", text); }
static void wake_settings(void *node) { node_turn_soon(node, 20); }

void settings_init(struct sim *sim) { settings_sim_init(&sim->settings, sim->setup.seed, report_settings); }

static uint64_t count_entries(const struct sim_node *node)
{
    uint64_t n = 0;

    DATA_GROUPS_EACH (i, node->wal_node) n += node->wal_node->groups[i].last_index;
    return n;
}

void settings_lose_file(struct sim_node *node)
{
    struct sim *sim = node->sim;
    struct disk *disk = disk_sim_disk(node->disk);
    char path[400];

    snprintf(path, sizeof path, "%s/members", node->dir);
    if (sim->setup.changes_settings && !sim->calm && random_below(&sim->settings.random, 8) == 0)
        disk->ops->unlink(disk, path);
}

void settings_start_node(struct sim_node *node)
{
    if (node->sim->setup.changes_settings)
        settings_sim_start(&node->sim->settings, &node->settings, node->name, node->cluster, wake_settings, node);
    node->n_entries = UINT64_MAX;
}

/* A node that was removed while it was down has not been asked. */
static bool is_removed(const struct sim_node *node)
{
    for (uint32_t i = 0; i < node->sim->n_removed_at_ok; i++)
        if (node->sim->removed_at_ok[i] == node->id) return true;
    return false;
}

static void check_use(struct sim_node *node)
{
    const char *use = count_entries(node) > node->n_entries ? "stores entries"
                      : cluster_is_formed(node->cluster) && !node->cluster->membership->is_unconfirmed
                          ? "serves clients"
                          : NULL;

    DATA_GROUPS_EACH (i, node->wal_node)
        if (node->wal_node->groups[i].member != NULL && member_leads(&node->wal_node->groups[i])) use = "leads a group";
    if (use != NULL && !is_removed(node))
        sim_wrong(node->sim, "%s %s under version %llu of the settings, after an OK for version %llu", node->name, use,
                  (unsigned long long)node->settings.version, (unsigned long long)node->sim->settings.ok_version);
}

void settings_turn(struct sim_node *node)
{
    struct sim *sim = node->sim;

    if (!sim->setup.changes_settings) return;
    sim->settings.is_active = !sim->calm;
    if (settings_sim_is_behind(&node->settings)) check_use(node);
    node->n_entries = count_entries(node);
    if (!settings_sim_step(&node->settings, 0)) return;
    sim->n_removed_at_ok = node->cluster->members->n_removed;
    memcpy(sim->removed_at_ok, node->cluster->members->removed, sizeof sim->removed_at_ok);
    /* A record that is only in memory would now be lost. */
    for (struct sim_node *other = sim->nodes; other < sim->nodes + sim->setup.n_nodes; other++)
        if (other->up && (other->cluster->groups->record.secured_id != sim->settings.ok_id || sim_below(sim, 100) == 0))
            sim_at(sim, 1, (struct sim_event){.kind = EVENT_KILL, .node = other->index, .life = other->life});
}

const struct sim_node *settings_unsettled(const struct sim *sim)
{
    const struct sim_node *first = NULL;

    for (const struct sim_node *node = sim->nodes; node < sim->nodes + sim->setup.n_nodes; node++) {
        if (!node->up || members_find(node->cluster->members, node->id) == NULL) continue;
        if (first == NULL) first = node;
        if (!settings_sim_is_settled(&node->settings, &first->settings)) return node;
    }
    return NULL;
}
