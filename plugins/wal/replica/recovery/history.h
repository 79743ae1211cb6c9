/* history.h - what the log says of the groups of a clustered node, gathered while it is read:
 * entries that may not be committed, or that another leader's have replaced.
 *
 * A standalone node has committed everything that its log holds; a member of a cluster learns from
 * its leader what is.  Entries are applied here only as far as the log itself says so (LOG_COMMIT);
 * the rest is applied when the group has a leader again.
 *
 * Where a standalone node becomes the first of a cluster, the log begins with what it wrote then:
 * all of that is committed, and is applied in the order of the log, over all groups, since one
 * command may stand in several (multi_group.c).
 */
#ifndef PLUGINS_WAL_REPLICA_RECOVERY_HISTORY_H
#define PLUGINS_WAL_REPLICA_RECOVERY_HISTORY_H

#include "plugins/wal/replica/cluster_private.h"
#include "plugins/wal/replica/state/apply.h"

struct history;
struct history *history_open(struct replica *r, struct applier *applier, struct error *error);
void history_close(struct history *history);
/* history_begin - a snapshot has been loaded: the group stood there.  foreign: another node took
 * it, and this folder was restored from a backup. */
int history_begin(struct history *history, const struct snapshot_group *group, bool foreign,
                  struct error *error);
/* history_frame - the next frame of the log.  *ret_stamp_ms rises with what was applied. */
int history_frame(struct history *history, const struct log_frame *frame, bool last,
                  uint64_t *ret_stamp_ms, struct error *error);
/* history_start - everything was read, the log is open: start every group with what there is. Where
 * this node goes on alone (force_new_cluster.c), its groups are told so first. */
int history_start(struct history *history, uint64_t *ret_stamp_ms, struct error *error);

#endif
