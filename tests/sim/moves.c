/* This file replaces nodes in the simulation. A node either loses its disk and rejoins, or is drained, removed, stopped
 * and restarted empty. Losses stay within the cluster's fault tolerance. A disk is lost only if every group has a
 * leader and three voters, none of which is a previously lost disk. A majority therefore always has every acknowledged
 * write. Every replacement must complete once the faults stop. */
#include "plugins/internal/cluster/membership/reconciler.h"
#include "tests/sim/sim_private.h"

#define LOOK_US 250000

static void look_later(struct sim *sim) { sim_at(sim, LOOK_US, (struct sim_event){.kind = EVENT_MOVE}); }

void moves_init(struct sim *sim)
{
    if (sim->setup.faults.move > 0) look_later(sim);
}

/* ---- what may go ------------------------------------------------------------------------------------- */

static bool is_current(const struct sim *sim, uint64_t id)
{
    for (uint32_t i = 0; i < sim->setup.n_nodes; i++)
        if (sim->nodes[i].id == id) return true;
    return false;
}

static bool is_whole(const struct sim *sim, const struct raft_config *config)
{
    uint32_t n_voters = 0;

    for (uint32_t i = 0; i < config->n; i++) {
        if (!is_current(sim, config->members[i].id)) return false;
        n_voters += config->members[i].role == RAFT_VOTER;
    }
    return n_voters >= 3;
}

/* leader_of_group - the newest, whoever else may think that it leads; NULL: none. */
static struct group *leader_of_group(struct sim *sim, uint32_t index)
{
    struct group *found = NULL;

    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
        struct sim_node *node = &sim->nodes[i];
        struct group *group = node->up && !node->broken ? &node->wal_node->groups[index] : NULL;

        if (group == NULL || group->member == NULL || !member_leads(group)) continue;
        if (found == NULL || raft_term(group->raft) > raft_term(found->raft)) found = group;
    }
    return found;
}

static bool may_lose_one(struct sim *sim)
{
    for (uint32_t i = 0; i <= sim_max_groups(sim); i++) {
        if (!splits_has_group(sim, i)) continue;
        struct group *leader = leader_of_group(sim, i);
        struct raft_config now, committed;
        struct loom_slice payload;

        if (leader == NULL) return false;
        raft_config_latest(leader->raft, &now);
        if (raft_config_committed(leader->raft, leader->commit, &payload) == 0 ||
            raft_config_decode(payload, &committed, NULL) != 0 || !is_whole(sim, &now) || !is_whole(sim, &committed))
            return false;
    }
    return true;
}

/* ---- going, and coming back ------------------------------------------------------------------------- */

static void wipe(struct sim *sim, struct sim_node *node)
{
    if (node->up) {
        node_host_stop(node, true);
        sim_at(sim, 10000 + sim_below(sim, 4000000),
               (struct sim_event){.kind = EVENT_START, .node = node->index, .life = node->life});
    }
    disk_sim_free(node->disk);
    node->disk = disk_sim_new();
    node->id = 0;
    node->leaving = false;
    sim->result->moves++;
}

/* is_removed - some other node's registry says so. */
static bool is_removed(struct sim *sim, const struct sim_node *node)
{
    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
        const struct sim_node *other = &sim->nodes[i];

        if (other != node && other->up && !other->broken &&
            members_state(other->cluster->members, node->id) == MEMBER_REMOVED)
            return true;
    }
    return false;
}

/* report_scale() tells every running node that the last n_away nodes are scaled away. */
static void report_scale(struct sim *sim, uint32_t n_away)
{
    sim->n_scaled_away = n_away;
    for (struct sim_node *node = sim->nodes; node < sim->nodes + sim->setup.n_nodes; node++)
        if (node->up && !node->broken)
            cluster_scaled(node->cluster,
                           &(struct cluster_scale){"node", 1, sim->setup.n_nodes - n_away, node->cluster->now_ms});
}

/* scale_down() lets two nodes leave at once. The other nodes remove one that crashes meanwhile. Both come back empty
 * once both are removed. */
static void scale_down(struct sim *sim)
{
    struct sim_node *end = sim->nodes + sim->setup.n_nodes, *first = end - 2;
    bool is_complete = is_removed(sim, first) && is_removed(sim, first + 1);

    report_scale(sim, is_complete ? 0 : 2);
    for (struct sim_node *node = first; node < end; node++) {
        node->leaving = true;
        if (is_complete) wipe(sim, node);
        else if (node->up && !node->broken && !node->paused)
            membership_table_leave(node->cluster, node->cluster->now_ms);
    }
}

static void begin(struct sim *sim)
{
    uint32_t n = sim->setup.n_nodes;
    struct sim_node *node = &sim->nodes[sim_below(sim, n)], *asked = &sim->nodes[sim_below(sim, n)];

    if (!may_lose_one(sim)) return;
    if (n - sim->setup.n_readers == 3 || sim_below(sim, 2) == 0) wipe(sim, node);
    else if (n - sim->setup.n_readers >= 5 && asked->index % 2 == 0) scale_down(sim);
    else if (asked->up && !asked->broken && !asked->paused)
        node->leaving = cluster_leave(asked->cluster, node->name, &(struct error){0}) == 0;
}

void moves_event(struct sim *sim)
{
    uint32_t n_leaving = 0;

    look_later(sim);
    if (sim->paused != NULL) return;
    if (sim->n_scaled_away > 0) {
        scale_down(sim);
        return;
    }
    for (uint32_t i = 0; i < sim->setup.n_nodes; i++) {
        struct sim_node *node = &sim->nodes[i];

        if (node->leaving && is_removed(sim, node)) wipe(sim, node);
        n_leaving += node->leaving;
    }
    if (!sim->calm && n_leaving == 0 && sim_below(sim, 60000000) < (uint64_t)sim->setup.faults.move * LOOK_US)
        begin(sim);
}

/* ---- the end ----------------------------------------------------------------------------------------- */

void moves_check(struct sim *sim)
{
    bool must_be_placed = sim->result->moves + sim->setup.n_zones + sim->setup.n_readers > 0;

    for (uint32_t i = 0; must_be_placed && i < sim->setup.n_nodes; i++) {
        struct cluster_progress p;

        if (!sim->nodes[i].up) continue;
        cluster_progress(sim->nodes[i].cluster, &p);
        if (p.n_moving + p.n_unknown + p.n_joining + p.n_leaving > 0)
            sim_wrong(sim,
                      "%s in calm weather: %u groups are still getting members, %u are not known, %u "
                      "nodes join, %u leave",
                      sim->nodes[i].name, p.n_moving, p.n_unknown, p.n_joining, p.n_leaving);
    }
}
