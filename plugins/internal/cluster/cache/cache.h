/* This header is the interface of cache mode, in which each group of slots has one copy, in the
 * memory of its owner. README.md explains the protocol.
 *
 * Cache mode shares the handshake, the peers, the submit queues and the splitting of commands with
 * a replicated cluster. It replaces Raft and the WAL with leases. Like the replication code, it
 * uses no sockets, so that the simulator can run it.
 *
 * Thread: The functions that take a struct cluster run on the cluster thread, and the functions
 * that take a submit queue run on the queue's thread. The others are for startup and shutdown. */
#ifndef PLUGINS_INTERNAL_CLUSTER_CACHE_CACHE_H
#define PLUGINS_INTERNAL_CLUSTER_CACHE_CACHE_H

#include "plugins/internal/cluster/node/cluster.h"
#include "plugins/internal/wal/write/submit_queue.h"

struct cache_mode;

/* cache_mode_open() makes each partition of an empty store a group, or returns LOOM_E_NOMEM. */
int cache_mode_open(struct store *store, const char *name, struct cache_mode **ret,
                    struct error *error);
/* cache_attach() is cluster_open() for cache mode. settings->cache_lease_ms must not be 0. */
int cache_attach(struct cache_mode *cache, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error);
/* cache_mode_close() also frees the cluster. All queues must be closed. It accepts NULL. */
void cache_mode_close(struct cache_mode *cache);

/* cache_force_formation() makes this node form a cluster without the nodes that it waits for, once
 * its grants have expired. It returns LOOM_E_STATE if the node has a majority. If only_check is
 * true, nothing changes. [any-thread] */
int cache_force_formation(struct cluster *c, bool only_check, struct error *error);

/* cache_copy_users() implements copy_users() of struct broadcast_ops. [any-thread] */
bool cache_copy_users(struct cluster *c, struct metadata *to);

/* ---- the cluster thread: cluster.h describes these functions under the prefix cluster_ ------- */

void cache_start(struct cluster *c, struct submit_queue *unused, uint64_t now_ms);
int cache_frame(struct cluster *c, uint32_t peer, uint8_t kind, uint16_t channel,
                struct loom_slice payload, uint64_t now_ms, struct error *error);
void cache_link_down(struct cluster *c, uint32_t peer, uint64_t now_ms);
uint64_t cache_run_once(struct cluster *c, uint64_t now_ms);
/* cache_release_all() gives up all leases, so that other nodes need not wait for them to expire.
 * It returns 1 while the node should stay to vote or to reply, and otherwise 0. */
uint32_t cache_release_all(struct cluster *c, uint64_t now_ms);

/* ---- the I/O threads: request_ops.h describes these functions -------------------------------- */

/* cache_queue_open() returns NULL if memory is exhausted. Open all queues before cache_start().
 * Commands enter the queue through submit_queue_propose(). */
struct submit_queue *cache_queue_open(struct cache_mode *cache, struct executor *executor,
                                      const struct submit_queue_hooks *hooks, struct error *error);
void cache_queue_close(struct submit_queue *queue);
void cache_queue_flush(struct submit_queue *queue, uint64_t now_ms);
void cache_queue_run(struct submit_queue *queue, uint64_t now_ms);
bool cache_queue_congested(const struct submit_queue *queue);

#endif
