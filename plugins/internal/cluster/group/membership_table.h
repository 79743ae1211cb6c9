/* The state machine of the membership group is the membership table (members.h).
 *
 * Two copies of the table are in memory. cluster->groups->applied_members is the result of applying
 * the Raft log, if this node is a member of the membership group. cluster->members is the newest
 * table that this node has, from the log or from another node. The table with the higher epoch is
 * newer. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_MEMBERSHIP_TABLE_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_MEMBERSHIP_TABLE_H

#include "plugins/internal/cluster/group/group_layer.h"

/* membership_table_apply() applies one entry of the membership group to the membership table. The
 * caller holds the group's lock. */
int membership_table_apply(struct cluster *c, uint64_t index, struct loom_slice payload,
                           struct error *error);
/* membership_table_load() loads the membership table from a snapshot, where it is a single record.
 * An empty slice means that no entry has been applied. membership_table_capture() appends that
 * record to a checkpoint, and its caller holds the group's lock. */
int membership_table_load(struct cluster *c, struct loom_slice records, struct error *error);
int membership_table_capture(struct cluster *c, struct checkpoint_records *records,
                             struct error *error);
/* membership_table_epoch() returns the epoch of the membership table. Any thread may call it. */
uint64_t membership_table_epoch(struct cluster *c);
/* membership_table_changed() must be called, with c->lock held, after c->members has changed. */
void membership_table_changed(struct cluster *c);
/* membership_table_state() returns the state of a node in the membership table. Any thread may call
 * it. */
enum member_state membership_table_state(struct cluster *c, uint64_t id);

#endif
