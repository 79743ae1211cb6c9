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

#include "plugins/internal/cluster/base/cluster_settings.h"

/* This is a struct loom_scale (discovery.h). With a count of 0 it says nothing about any node. */
struct cluster_scale {
    char prefix[CLUSTER_NAME_BYTES];
    uint32_t first, count;
    uint64_t asked_ms; /* The scale was in effect at this time or later. */
};
/* Any thread may call the functions with the prefix cluster_. */
void cluster_scaled(struct cluster *cluster, const struct cluster_scale *scale);
/* cluster_is_scaled_away() returns true if this node is not meant to run according to the scale. */
bool cluster_is_scaled_away(struct cluster *cluster);
/* cluster_misses_member() returns true if a member is unreachable or stopping. The caller should
 * then report the scale frequently. */
bool cluster_misses_member(struct cluster *cluster);
/* cluster_awaits_voters() returns true if a group with fewer than three voters is getting more. The
 * group would lose its majority if one of its voters stopped now. */
bool cluster_awaits_voters(struct cluster *cluster);
/* cluster_forbid_restart() keeps a stopping process from calling settings.restart(). */
void cluster_forbid_restart(struct cluster *cluster);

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
