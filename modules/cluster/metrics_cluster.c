/* metrics_cluster.c - see metrics_cluster.h. */
#include "modules/cluster/metrics_cluster.h"

#include <stdio.h>

#include "core/base/mem.h"
#include "core/replica/check/check.h"
#include "modules/cluster/topology.h"
#include "modules/durable/metrics_durable.h"
#include "modules/observe/metrics.h"

#define SERIES 14 /* beside those of groups and peers */
#define OF_EACH_PEER 4
#define GROUP_BYTES 16
#define PEER_BYTES (2 * CLUSTER_NAME_BYTES + 16)

struct metrics_cluster {
    const struct server *server;
    char groups[REPLICA_GROUPS_MAX][GROUP_BYTES];
    char peers[CLUSTER_NODES_MAX][PEER_BYTES]; /* as they were when the sample was taken */
};

int metrics_cluster_open(const struct server *server, struct metrics_cluster **ret)
{
    struct metrics_cluster *c;

    *ret = NULL;
    if (!server->config->server.persistence_enabled) return 0;
    c = mem_zalloc(MEM_METRIC, sizeof *c);
    if (c == NULL) return LOOM_E_NOMEM;
    c->server = server;
    for (uint32_t i = 0; i < REPLICA_GROUPS_MAX; i++)
        snprintf(c->groups[i], sizeof c->groups[i], "group=\"%u\"", i);
    *ret = c;
    return 0;
}

void metrics_cluster_free(struct metrics_cluster *c) { mem_free(MEM_METRIC, c); }

size_t metrics_cluster_series(const struct metrics_cluster *c)
{
    return c == NULL ? 0 : SERIES + REPLICA_GROUPS_MAX + OF_EACH_PEER * (size_t)CLUSTER_NODES_MAX;
}

static void put(struct metrics *m, enum metrics_id id, uint64_t value)
{
    metrics_push(m, id, "", (double)value);
}

static double lag(const struct cluster_node *node) { return (double)node->lag; }
static double breaker(const struct cluster_node *node) { return node->breaker; }
static double phi(const struct cluster_node *node) { return node->phi; }
static double forwarded(const struct cluster_node *node) { return (double)node->forwarded; }

/* Series of one name stand together. */
static void put_peers(struct metrics_cluster *c, const struct topology *t, struct metrics *m)
{
    static const struct {
        enum metrics_id id;
        double (*value)(const struct cluster_node *node);
    } each[OF_EACH_PEER] = {{METRICS_RAFT_LAG, lag},
                            {METRICS_BREAKER, breaker},
                            {METRICS_PEER_PHI, phi},
                            {METRICS_FORWARDS, forwarded}};
    char name[2 * CLUSTER_NAME_BYTES];

    for (size_t i = 0; i < t->n_nodes; i++) {
        metrics_escape(name, sizeof name, t->nodes[i].name);
        snprintf(c->peers[i], sizeof c->peers[i], "peer=\"%s\"", name);
    }
    for (size_t k = 0; k < OF_EACH_PEER; k++)
        for (size_t i = 0; i < t->n_nodes; i++)
            if (!t->nodes[i].self)
                metrics_push(m, each[k].id, c->peers[i], each[k].value(&t->nodes[i]));
}

static void put_checks(struct cluster *cluster, struct metrics *m)
{
    struct check_view view;

    check_view(cluster, &view);
    metrics_push(m, METRICS_CHECK_GROUPS, "state=\"quarantined\"", view.n_quarantined);
    metrics_push(m, METRICS_CHECK_GROUPS, "state=\"disputed\"", view.n_disputed);
    put(m, METRICS_CHECK_DIVERGENCES, view.n_divergences);
    put(m, METRICS_CHECK_REINSTALLS, view.n_reinstalls);
    put(m, METRICS_CHECK_ENTRIES, view.n_compared);
    put(m, METRICS_CHECK_SCRUBS, view.n_scrubs);
}

void metrics_cluster_put(struct metrics_cluster *c, struct metrics *m)
{
    struct topology *t;

    if (c == NULL || c->server->cluster == NULL) return;
    t = topology_new(c->server->cluster);
    if (t == NULL) return;
    for (uint32_t i = 0; i < t->n_groups; i++)
        metrics_push(m, METRICS_RAFT_LEADER, c->groups[i], t->groups[i].leads);
    put_peers(c, t, m);
    put(m, METRICS_ELECTIONS, t->view.elections);
    put(m, METRICS_CLUSTER_QUORUM, t->view.formed && t->view.quorum);
    put(m, METRICS_CLUSTER_NODES, t->n_nodes);
    put(m, METRICS_SNAPSHOT_TRANSFERS, t->view.transfers);
    metrics_push(m, METRICS_RAFT_READS, "way=\"index\"", (double)t->view.reads_index);
    metrics_push(m, METRICS_RAFT_READS, "way=\"lease\"", (double)t->view.reads_lease);
    put(m, METRICS_UNCERTAIN, t->view.uncertain);
    put_checks(c->server->cluster, m);
    topology_free(t);
}
