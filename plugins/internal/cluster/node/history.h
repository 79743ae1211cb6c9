/* A history rebuilds the Raft log of each group of a cluster node while the WAL is read. The WAL
 * may contain entries that are uncommitted or that a later leader has overwritten.
 *
 * On a standalone node, every entry in the WAL is committed. A cluster member instead learns the
 * commit index from its leader. Recovery therefore applies entries only up to the commit index that
 * the WAL records (WAL_COMMIT). The rest is applied when the group has a leader again.
 *
 * If a standalone node became the first node of a cluster, its WAL begins with entries from its
 * standalone time. They are all committed. The entries of group 0 then hold the writes of all
 * groups, so they are never sent to another member, which gets a snapshot of each group instead. */
#ifndef PLUGINS_INTERNAL_CLUSTER_NODE_HISTORY_H
#define PLUGINS_INTERNAL_CLUSTER_NODE_HISTORY_H

#include "plugins/internal/wal/state/apply.h"

struct history;
struct history *history_open(struct wal_node *w, struct error *error);
void history_close(struct history *history);
/* history_begin() sets the starting state of a group from the loaded snapshot. `from_other_node` is
 * true if another node took the snapshot, which means that the data directory was restored from a
 * backup. */
int history_begin(struct history *history, const struct snapshot_group *group, bool from_other_node,
                  struct error *error);
/* history_frame() processes the next WAL frame. `last` is true for the last frame of an atomic
 * batch. *ret_stamp_ms is raised to the newest timestamp that is applied. */
int history_frame(struct history *history, const struct wal_frame *frame, bool last,
                  uint64_t *ret_stamp_ms, struct error *error);
/* history_is_sole_copy() returns true if the node's data will be the only copy of new groups,
 * because it was standalone until now, or because of an unsafe recovery. */
bool history_is_sole_copy(const struct history *history);
/* history_start() starts every group from its recovered state, after the whole WAL has been read
 * and opened. If an unsafe recovery is pending (force_new_cluster.c), it first makes this node the
 * only member of the affected groups. */
int history_start(struct history *history, uint64_t *ret_stamp_ms, struct error *error);

#endif
