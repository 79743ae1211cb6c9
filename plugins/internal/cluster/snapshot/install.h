/* These functions transfer snapshots of Raft groups between nodes (InstallSnapshot in the Raft
 * paper). install_private.h describes the protocol. */
#ifndef PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_INSTALL_H
#define PLUGINS_INTERNAL_CLUSTER_SNAPSHOT_INSTALL_H

#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/snapshot/snapshot_layer.h"

/* Also deletes partial files left by a crash. */
int installs_open(struct cluster *c, struct error *error);
void installs_close(struct cluster *c);
/* install_request_send() schedules sending a snapshot to a peer. The caller holds the group's lock.
 * The leader's Raft engine requests this repeatedly for as long as the peer needs the snapshot.
 *
 * A quarantined peer can also request a snapshot, from any member. The term is then
 * INSTALL_TERM_REPAIR, and the Raft engines of both nodes are bypassed. */
void install_request_send(struct cluster *c, struct group *group,
                          const struct raft_message *message);
int install_receive_message(struct cluster *c, struct peer *peer, struct loom_slice payload,
                            uint64_t now_ms,
                            struct error *error); /* Handles a LINK_SNAPSHOT message. */
/* installs_tick() advances all transfers. It returns the time, in ms, when it must be called
 * again. */
uint64_t installs_tick(struct cluster *c, uint64_t now_ms);
void install_peer_lost(struct cluster *c, struct peer *peer);
/* install_load_step() clears one partition of the old data, or loads one block of the new data. The
 * caller is the group's worker, and the group's lock is released meanwhile. */
void install_load_step(struct group *group);
/* install_snapshot_done() completes an installation. It is called when a local snapshot that
 * contains the group up to `index` has become durable. The caller holds the lock of the group,
 * which is installing a snapshot. */
void install_snapshot_done(struct cluster *c, struct group *group, uint64_t index);
/* install_first_needed() returns the first log index that a member still needs while it receives a
 * snapshot of the group. It returns UINT64_MAX if no snapshot is being sent. [any-thread] */
uint64_t install_first_needed(struct cluster *c, uint32_t group);
/* installs_loading() returns true while a received snapshot is being loaded, during which no
 * checkpoint may start. installs_pending() returns true while any group is being loaded or is
 * waiting for a local snapshot to make it durable. [any-thread] */
bool installs_loading(const struct cluster *c);
bool installs_pending(const struct cluster *c);

/* cluster_installs() lists the snapshot transfers that this node is sending or receiving. It stores
 * at most capacity of them in ret and returns their number. */
struct cluster_install {
    uint32_t group;
    uint64_t peer; /* Node id of the other side. */
    bool sending;
    const char *phase; /* Name of the current phase, in a word or two. */
    uint64_t done_bytes, all_bytes;
    /* For a sender: the attempts that broke off, unless this one is further than all of them. */
    uint32_t n_failures;
};
size_t cluster_installs(struct cluster *cluster, struct cluster_install *ret, size_t capacity);

#endif
