/* clustering.h - the server's side of a cluster: what the configuration says becomes a mesh and a
 * cluster, and what discovery says reaches them.
 *
 *   clustering_open()   the peers' port is taken, before there are threads
 *   clustering_join()   the cluster, after the replica and discovery, before the recovery
 *   clustering_start()  the data are there: take part
 *   clustering_stop()   the mesh's thread ends; clustering_close() after the loops and the log
 *
 * Addresses.  Discovery says where clients reach a node (node-1=host:7654); its peers' port is
 * taken to be 10000 more (CLUSTER_PORT_OFFSET).  A node whose [cluster] port is another one says so
 * when it is met, and the members remember it: such a node has to dial the others first.  The name
 * that a node gives of itself is cluster.host; else the host that discovery has for its node.id;
 * else "localhost", if it listens nowhere else; else the machine's name.
 *
 * Every function does nothing on a node that is alone.  Thread: [control].
 */
#ifndef MODULES_CLUSTER_CLUSTERING_H
#define MODULES_CLUSTER_CLUSTERING_H

#include "core/server/control.h"
#include "modules/cluster/mesh.h"

int clustering_open(struct server *server, struct error *error);
int clustering_join(struct server *server, struct error *error);
int clustering_start(struct server *server, struct error *error);
/* clustering_discovered - control's peers are others now. */
void clustering_discovered(struct server *server, struct control *control);
void clustering_stop(struct server *server);
void clustering_close(struct server *server);

#endif
