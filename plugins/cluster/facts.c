/* This file provides the INFO fields and metrics of the cluster: roles, leaders, peers and
 * forwarded commands. */
#include <stdio.h>

#include "plugins/cluster/clustering.h"
#include "plugins/cluster/topology.h"
#include "plugins/wal/replica/check/check.h"

static void replication_facts(struct facts *f)
{
    if (f->info == NULL) return;
    struct topology *own = f->server->cluster != NULL ? topology_new(f->server->cluster) : NULL;
    const struct topology *t = own != NULL ? own : &topology_empty;

    topology_write_replication(t, f->info);
    facts_line(f, "master_replid:%s", f->server->run_id);
    facts_line(f, "master_replid2:%040d", 0);
    FACT(f, "master_repl_offset", topology_offset(t));
    FACT(f, "second_repl_offset", -1);
    facts_zeros(f, "repl_backlog_active repl_backlog_size");
    facts_zeros(f, "repl_backlog_first_byte_offset repl_backlog_histlen");
    topology_free(own);
}

#define RAFT_READS                                                                                 \
    COUNTER("loomcache_raft_reads_total",                                                          \
            "Linearizable reads: confirmed by a majority (index), or by a lease.")

static void view_facts(struct facts *f)
{
    struct cluster *cluster = f->server->cluster;
    struct cluster_view v = {0};

    FACT(f, "cluster_enabled", cluster != NULL);
    if (!facts_if(f, cluster != NULL)) return;
    /* A node that is not serving yet has not tried to join, so a missing quorum is not a
     * problem. */
    if (f->problem != NULL && !METRIC_READ(f->server->serving)) return;
    if (cluster != NULL) cluster_view(cluster, &v);
    FACT(f, "loom_cluster_formed", v.formed);
    FACT(f, "loom_cluster_quorum", v.quorum,
         GAUGE("loomcache_cluster_quorum",
               "1 while every Raft group has a leader that can be reached."));
    if (cluster != NULL && !v.quorum)
        facts_problem(f, cluster_is_removed(cluster) ? PROBLEM_REMOVED : PROBLEM_WAITING, "%s",
                      v.why);
    FACT(f, "loom_cluster_nodes", v.n_nodes);
    FACT(f, "loom_cluster_groups", v.n_groups);
    FACT(f, "loom_cluster_elections", v.elections,
         COUNTER("loomcache_raft_elections_total", "Elections begun by this node."));
    FACT(f, "loom_cluster_forwards", v.forwards);
    FACT(f, "loom_cluster_snapshot_transfers", v.transfers,
         COUNTER("loomcache_snapshot_transfers_total", "Snapshots sent to other nodes."));
    FACT(f, "loom_cluster_reads_index", v.reads_index, RAFT_READS, LABELS("way", "index"));
    FACT(f, "loom_cluster_reads_lease", v.reads_lease, RAFT_READS, LABELS("way", "lease"));
    FACT(f, "loom_cluster_uncertain", v.uncertain,
         COUNTER("loomcache_uncertain_total",
                 "Commands of which nobody could say whether they were carried out."));
    FACT(f, "loom_cluster_replies_repeated", v.replies_repeated,
         COUNTER("loomcache_replies_repeated_total",
                 "Commands that came again after a failover, and got the reply that was kept."));
}

static void peer_facts(struct facts *f)
{
    if (f->metric == NULL) return;
    struct topology *own = f->server->cluster != NULL ? topology_new(f->server->cluster) : NULL;
    const struct topology *t = own != NULL ? own : &topology_empty;
    char number[12];

    FACT(f, NULL, clustering_of(f->server)->peers.n,
         GAUGE("loomcache_peers", "Peers that discovery has found."));
    FACT(f, NULL, t->n_nodes, .no_sample = own == NULL,
         GAUGE("loomcache_cluster_nodes", "Nodes of the cluster that are known here."));
    FACTS_EACH (f, i, t->n_groups) {
        snprintf(number, sizeof number, "%u", i);
        FACT(f, NULL, t->groups[i].leads, LABELS("group", number),
             GAUGE("loomcache_raft_leader", "1 while this node leads the Raft group."));
    }
    FACTS_EACH (f, i, t->n_nodes) {
        const struct cluster_node *node = &t->nodes[i];

        if (node->self) continue;
        FACT(
            f, NULL, node->lag, LABELS("peer", node->name),
            GAUGE(
                "loomcache_raft_replication_lag",
                "Log entries that a peer is behind in the groups led here, in the worst of them."));
        FACT(f, NULL, node->breaker, LABELS("peer", node->name),
             GAUGE("loomcache_circuit_breaker_state", "Whether commands are forwarded to a peer: "
                                                      "0 closed (they are), 1 open, 2 half open."));
        FACT(f, NULL, node->phi, LABELS("peer", node->name),
             GAUGE("loomcache_peer_phi",
                   "How sure this node is that a peer is gone; from 8 on it is suspected."));
        FACT(f, NULL, node->forwarded, LABELS("peer", node->name),
             COUNTER("loomcache_forwards_total", "Commands forwarded to a peer."));
    }
    topology_free(own);
}

#define DIVERGENT_GROUPS                                                                           \
    GAUGE("loomcache_check_divergent_groups",                                                      \
          "Groups that differ here from a majority (quarantined), "                                \
          "or that have none (disputed).")

static void check_facts(struct facts *f)
{
    struct check_view v = {0};

    if (f->metric == NULL || !facts_if(f, f->server->cluster != NULL)) return;
    if (!f->describing) check_view(f->server->cluster, &v);
    FACT(f, NULL, v.n_quarantined, DIVERGENT_GROUPS, LABELS("state", "quarantined"));
    FACT(f, NULL, v.n_disputed, DIVERGENT_GROUPS, LABELS("state", "disputed"));
    FACT(f, NULL, v.n_divergences,
         COUNTER("loomcache_check_divergences_total",
                 "Times that this node found its copy of a group to differ."));
    FACT(f, NULL, v.n_reinstalls,
         COUNTER("loomcache_check_reinstalls_total",
                 "Copies that differed and were replaced by another member's."));
    FACT(f, NULL, v.n_compared,
         COUNTER("loomcache_check_entries_total",
                 "Checksums of log entries that were found equal to another member's."));
    FACT(f, NULL, v.n_scrubs,
         COUNTER("loomcache_check_scrubs_total",
                 "Scrubs of a group in which a majority had the same data as this node."));
}

const struct fact_source cluster_facts[] = {
    {FACTS_REPLICATION, .state = replication_facts},
    {FACTS_CLUSTER, .state = view_facts, .health = true},
    {FACTS_CLUSTER, .state = peer_facts},
    {FACTS_CLUSTER, .state = check_facts},
    {0},
};
