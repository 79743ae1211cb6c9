/* These functions list the nodes to which the cluster bus connects. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_TARGETS_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_TARGETS_H

#include "plugins/internal/cluster/base/cluster_settings.h"

/* A cluster_target is a node to which the cluster bus should be connected. */
struct cluster_target {
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_HOST_BYTES];
    /* Only for cluster_discovered(): the node's location, or empty strings if it is unknown. */
    char zone[MEMBERS_LABEL_BYTES], machine[MEMBERS_LABEL_BYTES];
    uint16_t port;
    bool linked; /* True if a link to the node exists. */
    /* True if connections that this node opens take precedence, so it should reconnect first when
     * the link is lost. */
    bool dials;
    /* True for a member, which is retried often. False for a node that only discovery has found. */
    bool wanted;
    uint64_t answered_id; /* The node that last answered at this address, or 0. */
};
/* cluster_target_answered() records which node has sent a hello from a target's address. Discovery
 * may list a node, also this one, under any alias. [cluster thread] */
void cluster_target_answered(struct cluster *cluster, const struct cluster_target *target,
                             struct loom_slice hello);
/* cluster_discovered() replaces the set of nodes that the discovery plugin has found. The caller
 * has already validated them. The set may include this node. [cluster thread] */
void cluster_discovered(struct cluster *cluster, const struct cluster_target *all, size_t n);
/* cluster_targets() stores up to capacity nodes to connect to in ret and returns their number. */
size_t cluster_targets(struct cluster *cluster, struct cluster_target *ret, size_t capacity);
/* cluster_next_lost_target() finds the next node that discovery lists, that was once connected, and
 * that no longer is. *cursor starts at 0. It returns false if there is none. [any-thread] */
bool cluster_next_lost_target(struct cluster *cluster, size_t *cursor, struct cluster_target *ret);

#endif
