/* This file provides the INFO fields and metrics of the cluster: roles, leaders, peers and
 * forwarded commands. */
#include <stdio.h>

#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/commands/topology.h"
#include "plugins/internal/cluster/group/group_layer.h"
#include "plugins/internal/cluster/settings/settings.h"
#include "plugins/internal/wal/state/node.h"

static void replication_statistics(struct statistics_reader *f)
{
    if (f->info == NULL) return;
    struct topology *own = f->server->cluster != NULL ? topology_new(f->server->cluster) : NULL;
    const struct topology *t = own != NULL ? own : &topology_empty;

    topology_write_replication(t, client_view_report_replica(f->call, t), f->info);
    statistics_line(f, "master_replid:%s", f->server->run_id);
    statistics_line(f, "master_replid2:%040d", 0);
    STATISTIC(f, "master_repl_offset", topology_offset(t));
    STATISTIC(f, "second_repl_offset", -1);
    statistics_zeros(f, "repl_backlog_active repl_backlog_size");
    statistics_zeros(f, "repl_backlog_first_byte_offset repl_backlog_histlen");
    topology_free(own);
}

#define RAFT_READS                                                                                 \
    COUNTER(                                                                                       \
        "loomcache_raft_reads_total",                                                              \
        "Linearizable reads, confirmed by a majority (index) or by the leader's lease (lease).")

/* A node that can serve some keys stays ready. Otherwise the loss of one group would take every
 * node out of a load balancer. */
static enum health_problem quorum_problem(const struct cluster *cluster,
                                          const struct cluster_view *v)
{
    if (cluster_is_removed(cluster)) return PROBLEM_REMOVED;
    return v->ready ? PROBLEM_WARNING : PROBLEM_WAITING;
}

static void view_statistics(struct statistics_reader *f)
{
    struct cluster *cluster = f->server->cluster;
    struct cluster_view v = {0};

    STATISTIC(f, "cluster_enabled", cluster != NULL);
    if (!statistics_if(f, cluster != NULL)) return;
    /* A node that is not serving yet has not tried to join, so a missing quorum is not a
     * problem. */
    if (f->problem != NULL && !LOAD_RELAXED(f->server->serving)) return;
    if (cluster != NULL) cluster_view(cluster, &v);
    STATISTIC(f, "loom_cluster_formed", v.formed);
    STATISTIC(f, "loom_cluster_quorum", v.quorum,
              GAUGE("loomcache_cluster_quorum",
                    "1 if every Raft group has a reachable leader, otherwise 0."));
    STATISTIC(f, "loom_cluster_leaderless_groups", v.n_leaderless,
              GAUGE("loomcache_cluster_leaderless_groups",
                    "Number of Raft groups for which this node cannot reach a leader."));
    /* A rolling restart must not take the next copy before this one is back. */
    if (v.awaits_keys) statistics_problem(f, PROBLEM_WAITING, WAL_NODE_LACKS_KEYS);
    if (cluster != NULL && !v.quorum)
        statistics_problem(f, quorum_problem(cluster, &v), "%s", v.why);
    STATISTIC(
        f, "loom_cluster_generations", v.generations,
        COUNTER("loomcache_cluster_generations_total",
                "In cache mode, times that this node has begun to serve a group without keys."));
    STATISTIC(f, "loom_cluster_nodes", v.n_nodes);
    STATISTIC(f, "loom_cluster_groups", v.n_groups);
    STATISTIC(f, "loom_cluster_elections", v.elections,
              COUNTER("loomcache_raft_elections_total", "Raft elections started by this node."));
    STATISTIC(f, NULL, v.commits, .no_sample = v.is_cache,
              COUNTER("loomcache_raft_commits_total", "Log entries committed as a leader."));
    STATISTIC(f, "loom_cluster_forwards", v.forwards);
    STATISTIC(f, "loom_cluster_snapshot_transfers", v.transfers,
              COUNTER("loomcache_snapshot_transfers_total",
                      "Snapshot transfers that this node has completed, as sender or receiver."));
    STATISTIC(f, "loom_cluster_reads_index", v.reads_index, RAFT_READS, LABELS("way", "index"));
    STATISTIC(f, "loom_cluster_reads_lease", v.reads_lease, RAFT_READS, LABELS("way", "lease"));
    STATISTIC(f, "loom_cluster_uncertain", v.uncertain,
              COUNTER("loomcache_uncertain_total",
                      "Commands that failed with UNCERTAIN because it is "
                      "unknown whether they were executed."));
    STATISTIC(
        f, "loom_cluster_replies_repeated", v.replies_repeated,
        COUNTER(
            "loomcache_replies_repeated_total",
            "Commands that were resent after a failover and were answered with the saved reply."));
}

static void cross_slot_statistics(struct statistics_reader *f)
{
    struct cross_slot_use all = {.last_command = ""};

    if (!statistics_if(f, f->server->cluster != NULL)) return;
    for (uint8_t db = 0; f->server->cluster != NULL && db < STORE_DBS; db++) {
        const struct cross_slot_use *use = store_cross_slot(f->server->store, db);
        const char *command = LOAD_RELAXED(use->last_command);

        all.n += LOAD_RELAXED(use->n);
        if (command == NULL || LOAD_RELAXED(use->last_ms) < all.last_ms) continue;
        all.last_ms = LOAD_RELAXED(use->last_ms);
        all.last_command = command;
    }
    STATISTIC(f, "loom_cluster_cross_slot_commands", all.n,
              COUNTER("loomcache_cluster_cross_slot_commands_total",
                      "Atomic commands, transactions and scripts that used several slots. "
                      "They can fail after a split."));
    STATISTIC(f, "loom_cluster_cross_slot_last_time", all.last_ms / 1000);
    statistics_line(f, "loom_cluster_cross_slot_last_command:%s", all.last_command);
}

static uint64_t count_group_items(const struct store *store, const struct cluster_group *group)
{
    uint32_t slots_each = HASH_SLOTS / store_n_partitions(store);
    uint64_t n = 0;

    for (uint32_t i = group->slot_first / slots_each; i <= group->slot_last / slots_each; i++)
        n += LOAD_RELAXED(store_partition(store, i)->stats.n_items);
    return n;
}

static void peer_statistics(struct statistics_reader *f)
{
    if (f->metric == NULL) return;
    struct topology *own = f->server->cluster != NULL ? topology_new(f->server->cluster) : NULL;
    const struct topology *t = own != NULL ? own : &topology_empty;
    char number[12];

    STATISTIC(f, NULL, clustering_of(f->server)->peers.n,
              GAUGE("loomcache_peers", "Number of peers found by the discovery plugin."));
    STATISTIC(f, NULL, t->n_nodes, .no_sample = own == NULL,
              GAUGE("loomcache_cluster_nodes", "Number of cluster nodes known to this node."));
    STATISTICS_EACH (f, i, t->n_groups) {
        const struct cluster_group *group = &t->groups[i];

        snprintf(number, sizeof number, "%u", group->group);
        STATISTIC(f, NULL, group->leads, LABELS("group", number),
                  GAUGE("loomcache_raft_leader",
                        "1 if this node is the leader of the Raft group, otherwise 0."));
        STATISTIC(f, NULL, group->member ? count_group_items(f->server->store, group) : 0,
                  .no_sample = !group->member, LABELS("group", number),
                  GAUGE("loomcache_cluster_group_items", "Keys in this node's copy of a group."));
    }
    STATISTICS_EACH (f, i, t->n_nodes) {
        const struct cluster_node *node = &t->nodes[i];

        if (node->self) continue;
        STATISTIC(f, NULL, node->lag, LABELS("peer", node->name),
                  GAUGE("loomcache_raft_replication_lag",
                        "Largest number of log entries that the peer "
                        "lacks in any group led by this node."));
        STATISTIC(
            f, NULL, node->is_breaker_open, LABELS("peer", node->name),
            GAUGE("loomcache_circuit_breaker_state",
                  "State of the circuit breaker for forwarding commands to the peer: 0 closed "
                  "(forwarding), 1 open (the peer is disconnected or suspected)."));
        STATISTIC(f, NULL, node->phi, LABELS("peer", node->name),
                  GAUGE("loomcache_peer_phi",
                        "Suspicion level (phi) of the failure detector for the "
                        "peer. At 8 or more, the peer is suspected to be down."));
        STATISTIC(f, NULL, node->forwarded, LABELS("peer", node->name),
                  COUNTER("loomcache_forwards_total", "Commands forwarded to a peer."));
    }
    topology_free(own);
}

#define DIVERGENT_GROUPS                                                                           \
    GAUGE("loomcache_check_divergent_groups",                                                      \
          "Groups in which this node's data differs from the majority (quarantined), or in which " \
          "no majority agrees (disputed).")

static void divergence_statistics(struct statistics_reader *f)
{
    struct check_view v = {0};

    if (f->metric == NULL || !statistics_if(f, f->server->cluster != NULL)) return;
    if (!f->describing) check_view(f->server->cluster, &v);
    STATISTIC(f, NULL, v.n_quarantined, DIVERGENT_GROUPS, LABELS("state", "quarantined"));
    STATISTIC(f, NULL, v.n_disputed, DIVERGENT_GROUPS, LABELS("state", "disputed"));
    STATISTIC(
        f, NULL, v.n_divergences,
        COUNTER("loomcache_check_divergences_total",
                "Times that this node's copy of a group was found to differ from other members."));
    STATISTIC(f, NULL, v.n_reinstalls,
              COUNTER("loomcache_check_reinstalls_total",
                      "Diverged copies of a group that were replaced with another member's copy."));
    STATISTIC(f, NULL, v.n_compared,
              COUNTER("loomcache_check_entries_total",
                      "Log entry checksums that matched the checksum of another member."));
    STATISTIC(f, NULL, v.n_scrubs,
              COUNTER("loomcache_check_scrubs_total",
                      "Scrubs (full comparisons) of a group in which a "
                      "majority had the same data as this node."));
}

const struct statistics_source cluster_statistics[] = {
    {STATISTICS_REPLICATION, .report = replication_statistics},
    {STATISTICS_SENTINEL, .report = sentinel_statistics},
    {STATISTICS_CLUSTER, .report = view_statistics, .health = true},
    {STATISTICS_CLUSTER, .report = faults_statistics, .health = true},
    {STATISTICS_CLUSTER, .report = cross_slot_statistics},
    {STATISTICS_CLUSTER, .report = peer_statistics},
    {STATISTICS_CLUSTER, .report = divergence_statistics},
    {0},
};
