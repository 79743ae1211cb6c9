/* metrics_cluster.h - what a node of a cluster says of it: leaders, peers, forwarded commands.
 * Private to metrics.c.  Thread: [control]. */
#ifndef MODULES_CLUSTER_METRICS_CLUSTER_H
#define MODULES_CLUSTER_METRICS_CLUSTER_H

#include "core/server/server.h"
#include "modules/observe/metrics_table.h"

struct metrics;
struct metrics_cluster;

/* metrics_cluster_open - NULL in *ret when nothing is kept on disk: such a node has no cluster.
 * LOOM_E_NOMEM. */
int metrics_cluster_open(const struct server *server, struct metrics_cluster **ret);
void metrics_cluster_free(struct metrics_cluster *cluster);
/* metrics_cluster_series - how many there are at most. */
size_t metrics_cluster_series(const struct metrics_cluster *cluster);
/* metrics_cluster_put - the series as they are now; NULL, or a node of its own: none. */
void metrics_cluster_put(struct metrics_cluster *cluster, struct metrics *metrics);

#endif
