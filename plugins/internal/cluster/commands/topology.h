/* A topology describes which node serves which slots. It is reported in the formats that Redis
 * clients expect from CLUSTER SLOTS, SHARDS, NODES and INFO, and from ROLE, HELLO and INFO.
 *
 * A LoomCache node can lead some Raft groups and follow in others. A Redis node is either a master
 * or a replica, and several clients keep the first role that they see. Each node is therefore
 * reported with one role. A node that leads any group is a master of the slots that it leads, and
 * never a replica. A node that leads no group is a replica of the leaders of its groups.
 *
 * The slot map has no gaps, because clients fail on an incomplete map. While a group has no
 * reachable leader, another member is reported in its place. That member queues the commands until
 * there is a leader again.
 *
 * Thread: [any-thread]. A topology is a copy of the state at one moment. */
#ifndef PLUGINS_INTERNAL_CLUSTER_COMMANDS_TOPOLOGY_H
#define PLUGINS_INTERNAL_CLUSTER_COMMANDS_TOPOLOGY_H

#include "core/base/text.h"
#include "core/protocol/reply.h"
#include "plugins/internal/cluster/node/cluster.h"

#define SUSPECT_PHI 8.0 /* A node is suspected when its failure detector reaches this value. */

struct topology {
    struct cluster_view view;
    size_t n_nodes;
    struct cluster_node nodes[CLUSTER_NODES_MAX];
    uint32_t n_groups; /* Number of data groups. */
    /* The data groups in the order of their slots. A position here is not the id of the group. */
    struct cluster_group groups[WAL_NODE_GROUPS_MAX];
    /* The membership group, which holds the membership table and no keys. */
    struct cluster_group membership_group;
    /* For each group, the id of the node reported to clients: the leader or its substitute. */
    uint64_t serving[WAL_NODE_GROUPS_MAX];
};

/* The topology of a standalone node: a master without replicas. */
extern const struct topology topology_empty;

/* topology_new() copies the current topology, or returns NULL if memory is exhausted. Free the
 * result with topology_free(). */
struct topology *topology_new(struct cluster *cluster);
void topology_free(struct topology *topology);
/* topology_choose() computes the `serving` array from the other members of the struct. */
void topology_choose(struct topology *topology);

/* node_is_reachable() returns true for this node and for connected peers, which may be reported to
 * clients. It returns false for NULL. */
static inline bool node_is_reachable(const struct cluster_node *node)
{
    return node != NULL && (node->self || node->linked);
}

/* The following lookups return NULL if there is no such node. */
const struct cluster_node *topology_node(const struct topology *t, uint64_t id);
const struct cluster_node *topology_of_id(const struct topology *t, struct loom_slice id_text);
const struct cluster_node *topology_named(const struct topology *t, const char *name);
const struct cluster_node *topology_self(const struct topology *t);
const struct cluster_node *topology_leader(const struct topology *t, uint32_t group);
/* topology_leads() returns the number of groups that the node leads. topology_serves() returns the
 * number that are reported to clients as served by it, which includes groups where it is a
 * substitute. */
uint32_t topology_leads(const struct topology *t, const struct cluster_node *node);
uint32_t topology_serves(const struct topology *t, const struct cluster_node *node);
/* topology_master() returns the master of a replica: the node that serves most of the replica's
 * groups. It returns NULL if the node is a master or is in no group. */
const struct cluster_node *topology_master(const struct topology *t,
                                           const struct cluster_node *node);
/* topology_own_master() is topology_master() for this node. */
const struct cluster_node *topology_own_master(const struct topology *t);
/* topology_replicates() returns true if the node is a voter or a read replica of the group. */
bool topology_replicates(const struct cluster_group *group, const struct cluster_node *node);
/* topology_follows() returns true if `node` is a replica and replicates a group that `leader`
 * serves. */
bool topology_follows(const struct topology *t, const struct cluster_node *node,
                      const struct cluster_node *leader);
/* topology_offset() returns a replication offset that grows with every committed write. It is the
 * sum of the commit indexes of all groups. */
uint64_t topology_offset(const struct topology *t);

/* ---- Redis reply formats --------------------------------------------------------------------- */

void topology_write_info(const struct topology *t, struct text *out); /* Writes CLUSTER INFO. */
/* Writes one line of CLUSTER NODES, without the newline. */
void topology_write_node(const struct topology *t, const struct cluster_node *node,
                         struct text *out);
void topology_write_nodes(const struct topology *t, struct text *out);
void topology_reply_slots(const struct topology *t, struct reply *reply);
void topology_reply_shards(const struct topology *t, struct reply *reply);
void topology_reply_links(const struct topology *t, struct reply *reply);
void topology_reply_role(const struct topology *t, struct reply *reply);
/* Writes the replication section of INFO. Without shows_raft_role, a replica is described as a
 * master that has no replicas. */
void topology_write_replication(const struct topology *t, bool shows_raft_role, struct text *out);

#endif
