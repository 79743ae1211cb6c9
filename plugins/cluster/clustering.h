/* clustering.h - what the files of this module share.
 *
 * Addresses.  Discovery says where clients reach a node (node-1=host:7654); its peers' port is
 * taken to be 10000 more (CLUSTER_PORT_OFFSET).  A node whose [cluster] port is another one says so
 * when it is met, and the members remember it: such a node has to dial the others first.  The name
 * that a node gives of itself is cluster.host; else the host that discovery has for its node.id;
 * else "localhost", if it listens nowhere else; else the machine's name.
 *
 * Thread: [control].
 */
#ifndef PLUGINS_CLUSTER_CLUSTERING_H
#define PLUGINS_CLUSTER_CLUSTERING_H

#include "core/server/cmd_rows.h"
#include "core/server/host_services.h"
#include "core/server/module.h"
#include "core/server/server.h"
#include "plugins/cluster/copies.h"
#include "plugins/cluster/mesh.h"
#include "plugins/cluster/peers.h"
#include "plugins/cluster/topology.h"

struct discovery {
    struct host_services services;
    struct loom_discovery_sink sink; /* lent to the plugin until fini() */
    bool is_new;                     /* it has not answered yet */
};

struct clustering {                  /* the module's state */
    struct mesh *mesh;               /* NULL: a standalone node */
    struct discovery discoveries[2]; /* in a swap the old one and the new */
    struct discovery *in_charge;     /* whose answers count; NULL: none has started */
    struct peers peers;
    uint64_t warnings_hash; /* of what was said about the last set of peers */
    struct copies copies;
    bool has_sentinel_clients; /* atomic: SENTINEL has been asked */
    uint64_t master_id;        /* as announced last; [the first I/O thread] */
    char master_address[CLUSTER_NAME_BYTES + 8];
};

extern const struct module cluster_module;
extern const struct broadcast_ops clustering_broadcast;
extern const struct fact_source cluster_facts[];
extern const struct command command_rows_cluster[], command_rows_sentinel[], command_rows_wait[];

static inline struct clustering *clustering_of(const struct server *server)
{
    return module_state(server, &cluster_module);
}

/* discovery_open - start the plugin, if one is configured; what it finds goes to the mesh. */
int discovery_open(struct server *server, struct error *error);
/* discovery_swap - another one starts beside it, and takes over with its first answer. */
void discovery_swap(struct server *server);
void discovery_close(struct server *server);

/* sentinel_tick - publishes +switch-master here when the first group has another leader. */
void sentinel_tick(struct server *server, uint64_t every_ms);

/* ---- what CLUSTER, LOOM.CLUSTER and SENTINEL share ------------------------------------------- */

extern const struct command cmd_rows_loom_cluster[];

/* clustered - false: a standalone node, and the reply says so. */
bool clustered(struct call *call);
/* topology_asked - NULL: a standalone node, or no memory; the reply says so. */
struct topology *topology_asked(struct call *call);
/* reply_topology - in this form, or one of those errors. */
void reply_topology(struct call *call, void (*form)(const struct topology *t, struct reply *reply));

#endif
