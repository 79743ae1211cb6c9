/* These functions start the operations that operators, backups and the shutdown request.
 * Thread: any, except for cluster_transfer_all(). */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_ADMIN_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_ADMIN_H

#include "plugins/internal/cluster/base/cluster_settings.h"
#include "plugins/internal/wal/wal_node.h"

/* ---- backups --------------------------------------------------------------------------------- */

/* cluster_barrier() starts a read barrier and returns its number. cluster_barrier_reached() returns
 * true once this node has applied, in each group of which it is a member, every write that any node
 * acknowledged before that barrier started. */
uint64_t cluster_barrier(struct cluster *cluster);
bool cluster_barrier_reached(const struct cluster *cluster, uint64_t number);
/* cluster_barrier_index() returns the index of the group's entry for the last barrier that was
 * reached. It returns 0 if this node was not a member then, or if its copy is quarantined. */
uint64_t cluster_barrier_index(struct cluster *cluster, uint32_t group);

/* ---- operators ------------------------------------------------------------------------------- */

/* These functions fail with LOOM_E_STATE or LOOM_E_INVALID and an error
 * message. Each only starts an operation, and cluster_progress() reports how far it has
 * advanced. */

/* cluster_leave() starts the removal of the named node. Its groups move to other nodes first. */
int cluster_leave(struct cluster *cluster, const char *name, struct error *error);
/* cluster_check_leave() makes the checks of cluster_leave(), and changes nothing. */
int cluster_check_leave(struct cluster *cluster, const char *name, struct error *error);
/* cluster_is_leaving() returns true if the removal of the named node is committed, or complete. */
bool cluster_is_leaving(struct cluster *cluster, const char *name);
/* cluster_transfer() makes the named node the leader of a group, at least temporarily. */
int cluster_transfer(struct cluster *cluster, uint32_t group, const char *name,
                     struct error *error);
/* cluster_drain() with on set makes the named node give up leadership of all groups. This lasts
 * until the call is reversed or the node restarts. */
int cluster_drain(struct cluster *cluster, const char *name, bool on, struct error *error);
/* cluster_check_replicas() validates a new number of voters for each group. */
int cluster_check_replicas(struct cluster *cluster, uint32_t replicas, struct error *error);
/* cluster_note_pending_edit() states whether this node's files have a cluster-wide setting that has
 * not taken effect yet. */
void cluster_note_pending_edit(struct cluster *cluster, bool is_pending);
/* cluster_rebalance() transfers each group to its preferred leader immediately. */
int cluster_rebalance(struct cluster *cluster, struct error *error);
/* cluster_set_groups() requests that the data groups are split until there are n. The request is
 * in effect once cluster_view.groups_wished shows it, and may be repeated until then. If
 * only_check is true, it is only validated. */
int cluster_set_groups(struct cluster *cluster, uint32_t n, bool only_check, struct error *error);

/* cluster_recover_unsafe() recovers from the permanent loss of a majority. This node continues
 * alone with its own data as a new cluster, and writes that only the other nodes had are lost. If
 * the membership group still has a leader, the cluster is kept, and only the groups that can no
 * longer elect a leader are recovered in this way. The node exits, and the recovery takes place at
 * its next start.
 *
 * The call is refused in these cases, of which partial overrides the last two:
 * - Every group has a leader.
 * - Another surviving node has more data.
 * - A new cluster is needed and this node lacks a group. */
int cluster_recover_unsafe(struct cluster *cluster, bool partial, struct error *error);

/* cluster_restart_lost() restarts without keys every data group of which no member has a replica.
 * The groups start shortly after it returns. If another node must do this, it only sets ret->node.
 * Errors: LOOM_E_BUSY if the call should be repeated, and LOOM_E_STATE if data may still exist. */
struct lost_groups {
    char node[CLUSTER_NAME_BYTES];
    uint32_t n;
    uint16_t ids[WAL_NODE_GROUPS_MAX];
};
int cluster_restart_lost(struct cluster *cluster, struct lost_groups *ret, struct error *error);
/* cluster_check_recover() and cluster_check_restart_lost() make the checks of these two functions
 * on any member, and change nothing. They return the affected groups, as if the unreachable members
 * that are leaving had been removed. A recovery of no groups forms a new cluster. */
int cluster_check_recover(struct cluster *cluster, bool partial, struct lost_groups *ret,
                          struct error *error);
int cluster_check_restart_lost(struct cluster *cluster, struct lost_groups *ret,
                               struct error *error);
#define CLUSTER_UNCONFIRMED                                                                        \
    "this node has not confirmed its membership since it started: it is waiting for "              \
    "the leader of the membership group"

/* cluster_transfer_all() transfers leadership of every group to other nodes, in the third phase of
 * shutdown. It returns the number of groups that this node still leads. Call it repeatedly until it
 * returns 0 or the shutdown times out. A node that is scaled away first leaves the cluster, and the
 * result is not 0 until it has been removed. */
uint32_t cluster_transfer_all(struct cluster *cluster, uint64_t now_ms);

#endif
