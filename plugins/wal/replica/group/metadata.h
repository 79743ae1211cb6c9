/* metadata.h - the state of the metadata group: the registry of members.h.
 *
 * There are two copies in memory: what the log says (cluster->applied_members), where this node is
 * a member of that group; and the newest that this node knows of (cluster->members), from the log
 * or from another member.  The epoch tells which is newer.
 */
#ifndef PLUGINS_WAL_REPLICA_GROUP_METADATA_H
#define PLUGINS_WAL_REPLICA_GROUP_METADATA_H

#include "plugins/wal/replica/cluster_private.h"

/* metadata_apply - an entry of the metadata group: to c->members.  Its group is locked. */
int metadata_apply(struct cluster *c, uint64_t index, struct slice payload, struct error *error);
/* metadata_load, metadata_capture - the metadata group's state, as a snapshot holds it: one record.
 * An empty slice: nothing has been applied.  metadata_capture - with the group's lock held. */
int metadata_load(struct cluster *c, struct slice records, struct error *error);
int metadata_capture(struct cluster *c, struct checkpoint_records *records, struct error *error);
uint64_t metadata_epoch(struct cluster *c); /* of the registry; [any-thread] */
/* metadata_changed - c->lock is held: c->members is another one now. */
void metadata_changed(struct cluster *c);
enum member_state metadata_state(struct cluster *c, uint64_t id); /* [any-thread] */

#endif
