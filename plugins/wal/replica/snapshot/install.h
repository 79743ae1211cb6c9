/* install.h - snapshots of groups to and from other nodes; install_private.h draws it. */
#ifndef PLUGINS_WAL_REPLICA_SNAPSHOT_INSTALL_H
#define PLUGINS_WAL_REPLICA_SNAPSHOT_INSTALL_H

#include "plugins/wal/replica/group/member.h"

int installs_open(struct cluster *c, struct error *error); /* and sweeps what a crash has left */
void installs_close(struct cluster *c);
/* install_wanted - group locked, it leads: the engine says that a peer needs this snapshot.  Said
 * again and again while that is so.  Or a quarantined peer has asked for it, of any member: then
 * the term is INSTALL_TERM_REPAIR, and neither side's engine hears of it. */
#define INSTALL_TERM_REPAIR 0u
void install_wanted(struct cluster *c, struct group *group, const struct adapter_message *message);
int install_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                  struct error *error); /* LINK_SNAPSHOT */
/* installs_turn - returns when to come again. */
uint64_t installs_turn(struct cluster *c, uint64_t now_ms);
void install_peer_lost(struct cluster *c, struct peer *peer);
/* install_snapshot_done - group locked, it is installing: the snapshotter has made a snapshot of
 * the whole node durable, in which group stands at index. */
void install_snapshot_done(struct cluster *c, struct group *group, uint64_t index);
/* install_keeps - from this index on entries are needed by a member that is being sent a snapshot;
 * UINT64_MAX: none is.  [any-thread] */
uint64_t install_keeps(struct cluster *c, uint32_t group);
/* installs_load - a group is being loaded: no checkpoint now.  installs_wait - some are, or are
 * loaded, and wait for a snapshot of this node.  [any-thread] */
bool installs_load(const struct cluster *c);
bool installs_wait(const struct cluster *c);

#endif
