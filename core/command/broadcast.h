/* This header is the interface through which modules send messages to other nodes outside the Raft
 * logs. It is the only view of the cluster that these modules have.
 *
 * A message is delivered at most once. Messages of one topic on one link arrive in order. A node
 * that has no link to the sender does not receive the message. The function table is
 * server->broadcast, and may be used only if server->cluster is not NULL. The topics are numbered
 * in plugins/internal/common/peer_messages.h.
 *
 * Thread: any, unless a function is marked otherwise. */
#ifndef CORE_COMMAND_BROADCAST_H
#define CORE_COMMAND_BROADCAST_H

#include "core/base/bytes.h"

#define CLUSTER_NODES_MAX 128u

struct call;
struct cluster;
struct metadata;
struct module;
struct partition;
struct survey;

/* This struct describes another node of the cluster. */
struct broadcast_node {
    uint64_t id;
    /* `linked` is true if the cluster bus has a connection to the node. */
    bool linked, leaving;
};

/* This struct describes one Raft group. */
struct broadcast_group {
    uint64_t term, leader; /* The Raft term, and the leader's node id (0 if unknown). */
    uint64_t voters[8];
    uint32_t n_voters;
    bool is_last; /* True for the last of the groups that hold keys. */
};

struct broadcast_ops {
    /* listen() registers on_message() for a topic. The callback runs on the cluster's thread, and
     * the payload is valid only during the call. If it returns an error, the link is closed. Call
     * listen() only during startup. */
    void (*listen)(struct cluster *cluster, uint32_t topic,
                   int (*on_message)(void *arg, struct loom_slice payload), void *arg);
    /* to_all() sends one message, which is the concatenation of `parts`, to all other nodes. It
     * returns the number of nodes for which the message was dropped. A link drops messages when its
     * send buffer is above the watermark, because the remaining space is reserved for Raft. */
    uint32_t (*to_all)(struct cluster *cluster, uint32_t topic, const struct loom_slice *parts,
                       size_t n_parts);
    /* to_one() sends such a message to the node `id`. It returns false if the message was
     * dropped. */
    bool (*to_one)(struct cluster *cluster, uint64_t id, uint32_t topic,
                   const struct loom_slice *parts, size_t n_parts);
    /* relay() sends such a message to the nodes that are not members of the partition's Raft group.
     * It has an effect only on the leader of that group, and may be called only for a committed
     * change of the group. */
    void (*relay)(struct cluster *cluster, const struct partition *p, uint32_t topic,
                  const struct loom_slice *parts, size_t n_parts);
    /* is_formed() returns true if the cluster has formed. Until then, no message is sent. */
    bool (*is_formed)(const struct cluster *cluster);
    /* refusal() returns the error reply for a client if a message would not reach some node that is
     * considered alive. It returns NULL if all such nodes are reachable. */
    const char *(*refusal)(struct cluster *cluster, size_t message_bytes);
    /* fence_cleared() notifies the cluster that the store's fence has been cleared, so that replies
     * to other nodes that were waiting for the fence can be sent. */
    void (*fence_cleared)(struct cluster *cluster);
    /* self() returns the id of this node. */
    uint64_t (*self)(const struct cluster *cluster);
    /* others() stores the other nodes in ret[] and returns their number. */
    size_t (*others)(struct cluster *cluster, struct broadcast_node ret[CLUSTER_NODES_MAX]);
    /* leads() returns true if this node is the last known leader of the partition's Raft group. */
    bool (*leads)(struct cluster *cluster, const struct partition *p);
    /* slow_ms() returns for how long a slow command has been delaying the requests of this node
     * for Raft group 0, or 0 if there is no such command. */
    uint64_t (*slow_ms)(const struct cluster *cluster);
    /* copy_users() is only for cache mode. It adds the node's copy of the ACL users to *to. It
     * returns false if that copy may be outdated, or if memory is exhausted. */
    bool (*copy_users)(struct cluster *cluster, struct metadata *to);
    /* group() describes the Raft group `index` in *ret, and takes that group's lock to do so. It
     * returns false if no such group exists. */
    bool (*group)(struct cluster *cluster, uint32_t index, struct broadcast_group *ret);
    /* leaders_version() returns a number that changes whenever the known leader of a data group
     * changes, before any request is sent to the new leader. It takes no lock. */
    uint64_t (*leaders_version)(const struct cluster *cluster);
    /* survey() is the part of survey_run() (core/server/survey.h) that asks the other nodes. */
    void (*survey)(struct call *call, const struct module *module, struct loom_slice question,
                   void (*finish)(struct call *call, const struct survey *survey));
};

#endif
