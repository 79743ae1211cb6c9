/* topology.h - which node has what, in the forms that Redis' clients know: CLUSTER SLOTS, SHARDS,
 * NODES, INFO; and what ROLE, HELLO and INFO say of it.
 *
 * A node of this cluster leads some groups and follows in others; a node of Redis' is a master or a
 * replica, and several clients keep the first role that they read of it.  So each node has one role
 * here: one that leads anything is a master, with the slots that it leads, and never a replica;
 * one that leads nothing is a replica of those that lead where it is a member.
 *
 * The map has no holes, since clients give up where it has: while a group has no leader that can be
 * reached, a member stands in for it.  That one keeps commands until there is a leader again.
 *
 * Thread: [any-thread]; a topology is a copy of one moment.
 */
#ifndef PLUGINS_CLUSTER_TOPOLOGY_H
#define PLUGINS_CLUSTER_TOPOLOGY_H

#include "core/base/text.h"
#include "core/protocol/reply.h"
#include "plugins/wal/replica/cluster.h"

#define SUSPECT_PHI 8.0 /* from here on a silent node is suspected */

struct topology {
    struct cluster_view view;
    size_t n_nodes;
    struct cluster_node nodes[CLUSTER_NODES_MAX];
    uint32_t n_groups; /* with data */
    struct cluster_group groups[REPLICA_GROUPS_MAX];
    struct cluster_group registry;      /* the one that knows the members, and has no keys */
    uint64_t asked[REPLICA_GROUPS_MAX]; /* whom clients are to ask: the leader, or its stand-in */
};

extern const struct topology topology_empty; /* of a standalone node: a master without replicas */

/* topology_new - NULL: no memory.  Free with topology_free(). */
struct topology *topology_new(struct cluster *cluster);
void topology_free(struct topology *topology);
/* topology_choose - asked[], from the rest. */
void topology_choose(struct topology *topology);

/* node_is_reachable - it may be given to clients.  NULL is not. */
static inline bool node_is_reachable(const struct cluster_node *node)
{
    return node != NULL && (node->self || node->linked);
}

const struct cluster_node *topology_node(const struct topology *t, uint64_t id); /* NULL: none */
const struct cluster_node *topology_of_id(const struct topology *t, struct slice id_text);
const struct cluster_node *topology_named(const struct topology *t, const char *name);
const struct cluster_node *topology_self(const struct topology *t); /* NULL: none */
const struct cluster_node *topology_leader(const struct topology *t, uint32_t group);
/* topology_leads - how many groups.  topology_serves - the same as clients are told. */
uint32_t topology_leads(const struct topology *t, const struct cluster_node *node);
uint32_t topology_serves(const struct topology *t, const struct cluster_node *node);
/* topology_master - of a replica: who leads most of what it has.  NULL: it is a master, or has
 * nothing. */
const struct cluster_node *topology_master(const struct topology *t,
                                           const struct cluster_node *node);
/* topology_follows - is node a replica, in a group that leader leads? */
bool topology_follows(const struct topology *t, const struct cluster_node *node,
                      const struct cluster_node *leader);
/* topology_offset - a number that grows with every change that the group's members have. */
uint64_t topology_offset(const struct topology *t);

/* ---- as Redis writes it -------------------------------------------------------------------- */

void topology_write_info(const struct topology *t, struct text *out); /* CLUSTER INFO */
void topology_write_node(const struct topology *t, const struct cluster_node *node,
                         struct text *out); /* a line of CLUSTER NODES, without its end */
void topology_write_nodes(const struct topology *t, struct text *out);
void topology_reply_slots(const struct topology *t, struct reply *reply);
void topology_reply_shards(const struct topology *t, struct reply *reply);
void topology_reply_links(const struct topology *t, struct reply *reply);
void topology_reply_role(const struct topology *t, struct reply *reply);
void topology_write_replication(const struct topology *t, struct text *out); /* of INFO */

#endif
