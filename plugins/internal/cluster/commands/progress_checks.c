/* This file has the health checks for transfers, moves and splits that make no progress. The leader
 * of a group judges it, because only the leader knows how far its work has advanced. */
#include <inttypes.h>

#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/placement/plan.h"
#include "plugins/internal/cluster/snapshot/install.h"

#define STALL_MS (TREND_SECONDS * 1000ull)
/* A receiver reports no progress while it verifies and loads a snapshot. It is at least so fast. */
#define LOAD_BYTES_PER_MS 5000u
#define FAILURES_MANY 3u

static const char *name_of_node(const struct topology *t, uint64_t id)
{
    const struct cluster_node *node = topology_node(t, id);

    return node != NULL ? node->name : "another node";
}

/* ---- snapshot transfers ---------------------------------------------------------------------- */

/* The transfers to one node. They run one at a time, so the others wait without a fault. */
struct transfers {
    const struct cluster_install *first; /* The most advanced transfer, or NULL if there is none. */
    const struct cluster_install *failing; /* A transfer that keeps starting over, or NULL. */
    uint64_t progress, all_bytes;
};

static struct transfers transfers_to(uint64_t id, const struct cluster_install *all, size_t n)
{
    struct transfers sum = {0};

    for (const struct cluster_install *at = all; at < all + n; at++) {
        if (!at->sending || at->peer != id) continue;
        if (sum.first == NULL || at->done_bytes > sum.first->done_bytes) sum.first = at;
        if (at->n_failures >= FAILURES_MANY) sum.failing = at;
        sum.progress += at->done_bytes + at->group;
        if (at->done_bytes == at->all_bytes) sum.all_bytes += at->all_bytes;
    }
    return sum;
}

void diagnose_transfers(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct cluster_install all[WAL_NODE_IDS_MAX];
    struct wal_node_status status;

    if (t == NULL || t->view.is_cache) return;
    size_t n = cluster_installs(d->server->cluster, all, WAL_NODE_IDS_MAX);

    wal_node_status(d->server->wal_node, &status);
    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        const struct transfers sum = transfers_to(node->id, all, n);

        if (sum.first == NULL || !node_is_reachable(node)) continue;
        /* A transfer that has no file yet advances with the snapshot that it waits for. */
        bool awaits_snapshot = sum.first->all_bytes == 0 && status.snapshot_running;
        uint64_t progress = sum.progress + (awaits_snapshot ? status.snapshot_percent : 0);
        uint64_t ms = d->trend(d, progress, "%s", node->name).unchanged_ms;

        if (ms >= STALL_MS + sum.all_bytes / LOAD_BYTES_PER_MS)
            d->report(d, FINDING_BAD, node->name,
                      "transfer stalled: the copy of group %u from %s to %s has stood at %" PRIu64
                      " %% (%s) for %" PRIu64
                      " s. Check the disks and the logs of both nodes, and cluster.transfer_rate",
                      sum.first->group, d->server->config->node.id, node->name,
                      sum.first->done_bytes * 100 / (sum.first->all_bytes ?: 1), sum.first->phase,
                      ms / 1000);
        else if (sum.failing != NULL)
            d->report(
                d, FINDING_BAD, node->name,
                "transfer failing: the copy of group %u from %s to %s has broken off %u times. "
                "Check the disks and the logs of both nodes, and the network",
                sum.failing->group, d->server->config->node.id, node->name,
                sum.failing->n_failures);
    }
}

/* ---- moves and splits ------------------------------------------------------------------------ */

/* may_stall() returns false for a step that is intended, or whose cause another check names. */
static bool may_stall(enum plan_step step)
{
    return step != PLAN_DONE && step != PLAN_WAIT_OPERATOR && step != PLAN_WAIT_PREFERRED &&
           step != PLAN_WAIT_OTHER_GROUPS && step != PLAN_WAIT_MEMORY &&
           step != PLAN_WAIT_READER_MEMORY && step != PLAN_WAIT_FITNESS;
}

static bool is_copying(enum plan_step step)
{
    return step == PLAN_ADD || step == PLAN_CATCH_UP || step == PLAN_WAIT_CATCH_UP;
}

static void diagnose_split(struct diagnosis *d, const struct topology *t)
{
    if (t->view.groups_wished <= t->view.n_groups) return;
    for (uint32_t k = 0; k < t->n_groups; k++)
        if (is_copying(t->groups[k].plan_step)) return;
    if (d->trend(d, t->view.n_groups, "split").unchanged_ms >= STALL_MS)
        d->report(d, FINDING_WARN, "",
                  "split stalled: the cluster stays at %u of %u groups. A split needs all members "
                  "with the same data and settings. See loomctl cluster status",
                  t->view.n_groups, t->view.groups_wished);
}

void diagnose_moves(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    struct cluster_install all[WAL_NODE_IDS_MAX];
    bool is_reported[CLUSTER_NODES_MAX + 1] = {0};

    if (t == NULL || t->view.is_cache) return;
    size_t n = cluster_installs(d->server->cluster, all, WAL_NODE_IDS_MAX);

    diagnose_split(d, t);
    for (uint32_t k = 0; k <= t->n_groups; k++) {
        const struct cluster_group *g = k < t->n_groups ? &t->groups[k] : &t->membership_group;
        const struct cluster_node *node = topology_node(t, g->plan_node);
        bool *was_reported = &is_reported[node != NULL ? node - t->nodes : CLUSTER_NODES_MAX];

        if (!g->leads || !may_stall(g->plan_step)) continue;
        if (node_is_reachable(node) && transfers_to(node->id, all, n).first != NULL) continue;
        /* A step that fails is repeated, so only other members or a shorter lag are progress. */
        struct trend lag = d->trend(d, node != NULL ? ~node->lag : 0, "lag %u", g->group);
        uint64_t members = g->plan_node + g->n_voters + g->slot_last;
        uint64_t ms = d->trend(d, members, "members %u", g->group).unchanged_ms;

        if (ms < STALL_MS || (is_copying(g->plan_step) && lag.growth > 0) || *was_reported)
            continue;
        *was_reported = true;
        d->report(d, FINDING_WARN, node != NULL ? node->name : "",
                  "move stalled: for %" PRIu64 " s, group %u %s%s%s. Check that node, or remove it "
                  "if it is lost. See loomctl cluster status",
                  ms / 1000, g->group, g->plan, g->plan_node != 0 ? ": " : "",
                  g->plan_node != 0 ? name_of_node(t, g->plan_node) : "");
    }
}

/* ---- placement ------------------------------------------------------------------------------- */

/* groups_at_step() counts the data groups at a step that concerns a node, or any node if NULL. */
static uint32_t groups_at_step(const struct topology *t, enum plan_step step,
                               const struct cluster_node *node)
{
    uint32_t n = 0;

    for (const struct cluster_group *g = t->groups; g < t->groups + t->n_groups; g++)
        n += g->plan_step == step && (node == NULL || g->plan_node == node->id);
    return n;
}

void diagnose_small_nodes(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);

    for (size_t i = 0; t != NULL && i < t->n_nodes; i++) {
        uint32_t n = groups_at_step(t, PLAN_WAIT_MEMORY, &t->nodes[i]);

        if (n > 0)
            d->report(d, FINDING_WARN, t->nodes[i].name,
                      "node too small: %u groups do not move to %s, because the restored keys "
                      "exceed its limits. Raise them, or accept evictions with LOOM.RESTORING OFF",
                      n, t->nodes[i].name);
    }
}

/* Leaders are balanced automatically, so only an operator's choice needs an operator. */
void diagnose_balance(struct diagnosis *d)
{
    const struct topology *t = diagnosed_topology(d);
    uint32_t least = UINT32_MAX, most = 0, n_nodes = 0;

    if (t == NULL) return;
    for (const struct cluster_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        uint32_t n = topology_leads(t, node);

        if (node->leaving || node->joining || node->labels.is_reader || !node_is_reachable(node))
            continue;
        if (n == 0 && node->disk_fault == DISK_FAULT_NONE &&
            groups_at_step(t, PLAN_WAIT_PREFERRED, node) > 0 &&
            d->trend(d, 0, "%s", node->name).unchanged_ms >= STALL_MS)
            d->report(d, FINDING_NOTE, node->name,
                      "node leads no group: %s is drained or lags. To end a drain, run loomctl "
                      "cluster drain %s off",
                      node->name, node->name);
        n_nodes++;
        if (n < least) least = n;
        if (n > most) most = n;
    }
    if (n_nodes > 1 && most - least > 2 + t->n_groups / n_nodes / 2 &&
        groups_at_step(t, PLAN_WAIT_OPERATOR, NULL) > 0)
        d->report(d, FINDING_WARN, "",
                  "leaders unbalanced: nodes lead between %u and %u groups each. Run loomctl "
                  "cluster rebalance",
                  least, most);
}
