/* trailing.h - a member's log around a checkpoint: what a recovery needs of it, and what stays at
 * hand for members that are a little behind.  Slots of struct sequencer. */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_TRAILING_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_TRAILING_H

#include "plugins/wal/replica/state/node.h"

uint64_t trailing_position(struct group *group, struct snapshot_group *ret);
int trailing_trim(struct group *group, const struct snapshot_group *g, struct error *error);
uint64_t trailing_log_needed(const struct group *group);

#endif
