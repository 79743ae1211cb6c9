/* This file checks a large cluster after its clients have stopped. It must send few packets and suspect no node. It
 * must still replace a paused leader as quickly as a busy cluster, and notice the pause soon. */
#include <inttypes.h>

#include "plugins/internal/cluster/group/member.h"
#include "tests/sim/sim_private.h"

#define QUIET_AFTER_MS 3000u
#define RETURN_MS 5000u /* In this time a node gets its groups back, and the cluster becomes quiet. */
#define COUNT_MS 4000u
#define STEP_MS 5u
#define N_PAUSES 4u
/* All nodes know a new leader after this time. The network delays a packet by up to 30 ms. */
#define SPREAD_MAX_MS 60u
/* These are the limits for suspecting a node that exchanges Raft messages with the observer, and any other node. */
#define SUSPECT_ACTIVE_MAX_MS 900u
#define SUSPECT_MAX_MS 2500u

#define NODES_EACH(node, sim)                                                                                          \
    for (struct sim_node *node = (sim)->nodes; node < (sim)->nodes + (sim)->setup.n_nodes; node++)

static bool reaches(const struct sim_node *node, const struct sim_node *other)
{
    return peer_reachable(peer_of_id(node->cluster, other->id));
}

/* A leader and a follower exchange two packets per heartbeat. Any other peer gets about one per second, or a few more
 * in a small cluster. */
static void count_packets(struct sim *sim)
{
    uint32_t n = sim->setup.n_nodes;
    uint64_t before = sim->result->packets;
    uint64_t n_followers = (sim->setup.n_groups + 1) * (sim->setup.replicas - 1);
    uint64_t limit = 2 * n_followers * 10 / n + (n > 20 ? 5 * (n - 1) / 4 : 30);

    for (uint32_t ms = 0; ms < COUNT_MS; ms += 100) {
        sim_run_for(sim, 100000);
        NODES_EACH(node, sim)
        NODES_EACH(other, sim)
        if (node != other && !reaches(node, other))
            sim_wrong(sim, "the idle node %s suspects %s", node->name, other->name);
    }
    sim->result->idle_packets = (sim->result->packets - before) * 1000 / COUNT_MS / n;
    if (sim->result->idle_packets > limit)
        sim_wrong(sim, "an idle node sends %" PRIu64 " packets per second, instead of at most %" PRIu64,
                  sim->result->idle_packets, limit);
}

static struct sim_node *leader_besides(struct sim *sim, uint32_t group, const struct sim_node *paused)
{
    NODES_EACH(node, sim)
    if (node != paused && member_leads(&node->wal_node->groups[group])) return node;
    return NULL;
}

static void pause_leader(struct sim *sim, uint32_t group)
{
    struct sim_node *paused = leader_besides(sim, group, NULL);
    struct sim_result *r = sim->result;
    uint64_t start_us = sim->now_us, leaderless_ms = 0, unknown_ms = 0;

    if (paused == NULL) {
        sim_wrong(sim, "the idle group %u has no leader", group);
        return;
    }
    paused->paused = true;
    for (uint32_t ms = STEP_MS; ms <= SUSPECT_MAX_MS + STEP_MS; ms += STEP_MS) {
        const struct sim_node *leader = leader_besides(sim, group, paused);

        if (leader == NULL) leaderless_ms = ms;
        NODES_EACH(node, sim)
        {
            if (node == paused) continue;
            if (leader == NULL || leader_of(node->cluster, group) != leader->id) unknown_ms = ms;
            if (!reaches(node, paused)) continue;
            if (ms > r->suspected_ms) r->suspected_ms = ms;
            if (ms > SUSPECT_ACTIVE_MAX_MS && node->wal_node->groups[group].member->voters.belongs)
                sim_wrong(sim, "the follower %s does not suspect its paused leader", node->name);
        }
        sim_run_for(sim, start_us + ms * 1000 - sim->now_us);
    }
    if (unknown_ms > SUSPECT_MAX_MS || unknown_ms > leaderless_ms + SPREAD_MAX_MS)
        sim_wrong(sim, "a node does not find the successor of a paused leader");
    if (r->suspected_ms > SUSPECT_MAX_MS) sim_wrong(sim, "a node does not suspect a paused node");
    r->failover_ms += unknown_ms / N_PAUSES;
    paused->paused = false;
    node_turn_soon(paused, 1);
    if (paused->sync_due) node_sync(paused);
}

void idle_check(struct sim *sim)
{
    sim_run_for(sim, QUIET_AFTER_MS * 1000);
    count_packets(sim);
    for (uint32_t group = 0; group < N_PAUSES && sim->result->wrong[0] == 0; group++) {
        pause_leader(sim, group);
        sim_run_for(sim, RETURN_MS * 1000);
    }
}
