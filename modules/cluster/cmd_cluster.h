/* cmd_cluster.h - what CLUSTER and LOOM.CLUSTER share. */
#ifndef MODULES_CLUSTER_CMD_CLUSTER_H
#define MODULES_CLUSTER_CMD_CLUSTER_H

#include "core/server/cmd_rows.h"
#include "core/server/server.h"
#include "modules/cluster/topology.h"

extern const struct command cmd_rows_loom_cluster[];

/* clustered - false: a standalone node, and the reply says so. */
bool clustered(struct call *call);
/* topology_asked - NULL: a standalone node, or no memory; the reply says so. */
struct topology *topology_asked(struct call *call);
/* reply_topology - in this form, or one of those errors. */
void reply_topology(struct call *call, void (*form)(const struct topology *t, struct reply *reply));

#endif
