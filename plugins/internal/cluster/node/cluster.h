/* This header is the interface through which modules use the clustered mode of the WAL node.
 *
 *   cluster bus (bus/bus.h)  <->  cluster: peers, frames  <->  groups, under their locks
 *
 * The cluster code handles only bytes and time and never uses a socket. The simulator in tests/sim
 * can therefore run a dozen nodes in one thread through the same functions.
 *
 * Thread: The cluster thread is the thread that runs the cluster bus. It has its own submit queue,
 * which passes the commands that other nodes forward to the workers (wal/write/worker.h). It never
 * waits for a partition lock, so that elections do not depend on the duration of a command.
 *
 * Times are values of clock_boot_ms() that the caller reads for each call.
 *
 * Ownership: Payloads are borrowed buffers (core/base/buffer_poison.h). A frame's payload is valid
 * until cluster_frame() returns, and an entry's payload until the entry has been applied. Requests,
 * cached entries and held messages own their bytes. */
#ifndef PLUGINS_INTERNAL_CLUSTER_NODE_CLUSTER_H
#define PLUGINS_INTERNAL_CLUSTER_NODE_CLUSTER_H

#include "plugins/internal/cluster/membership/admin.h"
#include "plugins/internal/cluster/membership/hello.h"
#include "plugins/internal/cluster/membership/scale.h"
#include "plugins/internal/cluster/membership/targets.h"
#include "plugins/internal/cluster/membership/view.h"
#include "plugins/internal/cluster/transport/link.h"

struct submit_queue; /* Defined in state/delivery.h. */
struct request;      /* Defined in state/request.h. */

/* cluster_open() switches the WAL node to clustered mode. Call it during startup, after
 * wal_node_open() and before wal_node_recover(). */
int cluster_open(struct wal_node *wal_node, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error);
/* cluster_close() frees the cluster. Call it before wal_node_close(). */
void cluster_close(struct cluster *cluster);
/* cluster_start() makes the node begin to take part in the cluster. Call it once recovery is
 * complete and the cluster's submit queue is open. */
void cluster_start(struct cluster *cluster, struct submit_queue *queue, uint64_t now_ms);

/* ---- the cluster bus: links to peers, after the handshake (membership/hello.h) --------------- */

/* cluster_link_up() reports that data queued in the peer's link_out is sent over the new connection
 * from now on. cluster_link_down() reports that the connection has closed and that its unsent data
 * is lost. */
void cluster_link_up(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
void cluster_link_down(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
/* cluster_out() returns the output queue of a peer, or NULL if the peer does not exist. The queue
 * is valid until the cluster is closed. */
struct link_out *cluster_out(struct cluster *cluster, uint32_t peer);
/* cluster_pause_ms() returns the silence that a peer has announced (transport/cadence.h). */
uint32_t cluster_pause_ms(struct cluster *cluster, uint32_t peer);
/* cluster_frame() processes one complete message from a peer. If it returns LOOM_E_INVALID, the
 * caller must close the link. */
int cluster_frame(struct cluster *cluster, uint32_t peer, uint8_t kind, uint16_t channel,
                  struct loom_slice payload, uint64_t now_ms, struct error *error);

/* ---- the cluster's thread ------------------------------------------------------------------ */

/* cluster_run_once() does all work that is due: Raft timers, waiting commands, gossip and snapshot
 * transfers. It then flushes the cluster's submit queue. Call it after submit_queue_set_time(). It
 * returns the time at which it must be called again. */
uint64_t cluster_run_once(struct cluster *cluster, uint64_t now_ms);
/* cluster_holds_group_lock() returns true if the calling thread holds the lock of a group. It is
 * meant for assertions, and always returns false if the C library does not record the owner of a
 * mutex. */
bool cluster_holds_group_lock(const struct cluster *cluster);
/* cluster_done() is the done() hook of the cluster's submit queue. */
void cluster_done(void *cluster, struct request *request);

/* ---- broadcasts: messages from modules to all other nodes, outside the Raft logs ----------------
 *
 * A broadcast is a LINK_BROADCAST frame. The frame's channel
 * identifies the topic, and the module defines the payload. Each function is documented at the
 * corresponding member of struct broadcast_ops. */
void cluster_listen(struct cluster *cluster, uint32_t topic,
                    int (*receive)(void *arg, struct loom_slice payload), void *arg);
bool cluster_send(struct cluster *cluster, uint64_t id, uint32_t topic,
                  const struct loom_slice *parts, size_t n_parts);
void cluster_relay(struct cluster *cluster, const struct partition *p, uint32_t topic,
                   const struct loom_slice *parts, size_t n_parts);
bool cluster_is_formed(const struct cluster *cluster);
uint64_t cluster_self(const struct cluster *cluster);
bool cluster_leads(struct cluster *cluster, const struct partition *p);
uint64_t cluster_leaders_version(const struct cluster *cluster);
void cluster_fence_cleared(struct cluster *cluster);
const char *cluster_broadcast_refusal(struct cluster *cluster, size_t message_bytes);

/* ---- status (any thread). membership/view.h has the rest. ------------------------------------ */

/* cluster_leader() returns the node id of a group's leader, or 0 if it is unknown. It does not take
 * the group's lock. */
uint64_t cluster_leader(struct cluster *cluster, uint32_t group);

#endif
