/* These functions make the members of a cluster follow the scale that discovery reports (struct
 * cluster_scale). A node is "scaled away" if the scale covers its name but not its number.
 *
 *   it stops and is not scaled away   it transfers leadership and keeps its replicas
 *   it stops and is scaled away       it first leaves the cluster, as with cluster_leave()
 *   it is down and scaled away        the leader of the membership group makes it leave
 *   it returns after its removal      it sets its data aside and joins as a new node
 *
 * The scale only starts removals. The planner (plan.h) carries them out, and never gives up a voter
 * before its successor has the data. A wrong or outdated scale can therefore move replicas
 * needlessly, but cannot lose data.
 *
 * Thread: The cluster thread. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_SCALE_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_SCALE_H

#include "plugins/internal/cluster/node/cluster_private.h"

/* scale_excludes() returns true if the node with this name is scaled away. scale_includes() returns
 * true if it is meant to run. Both are false for a name that the scale does not cover. */
bool scale_excludes(const struct cluster_scale *scale, const char *name);
bool scale_includes(const struct cluster_scale *scale, const char *name);
/* scale_of() returns a copy of the last scale. It takes c->lock. */
struct cluster_scale scale_of(struct cluster *c);
/* scale_has_first_node() returns false while the node with the lowest number is not connected.
 * Pods that a scale-up has added must not bootstrap a second cluster without that node. */
bool scale_has_first_node(struct cluster *c);

#endif
