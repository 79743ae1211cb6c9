/* These functions decide which part of a group's Raft log is kept around a snapshot. Recovery needs
 * the entries after the snapshot. Some trailing entries before it are kept for members that lag
 * slightly. The functions implement callbacks of struct sequencer, and the caller holds the group's
 * lock. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_TRAILING_H
#define PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_TRAILING_H

#include "plugins/internal/wal/state/node.h"

/* trailing_position() stores the group's Raft state for a checkpoint in *ret. It returns the WAL
 * position from which recovery must read for this group, or UINT64_MAX if all entries are
 * applied. */
uint64_t trailing_position(struct group *group, struct snapshot_group *ret);
/* trailing_trim() reports a durable snapshot to the Raft engine and discards the older entries. */
int trailing_trim(struct group *group, const struct snapshot_group *g, struct error *error);
/* trailing_wal_needed() returns the WAL position of the oldest retained entry, or UINT64_MAX. */
uint64_t trailing_wal_needed(const struct group *group);

#endif
