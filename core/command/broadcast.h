/* broadcast.h - what modules tell the other nodes, past the logs: all that they know of a cluster.
 *
 * At most once, and in order within a topic and a link.  A node without a link hears nothing.  The
 * table is server->broadcast, for a node whose server->cluster is not NULL.
 * Thread: [any-thread], but for what is marked.
 */
#ifndef CORE_COMMAND_BROADCAST_H
#define CORE_COMMAND_BROADCAST_H

#include "core/base/bytes.h"

#define CLUSTER_NODES_MAX 64u

struct cluster;
struct partition;

enum broadcast_topic {
    BROADCAST_MESSAGE,
    BROADCAST_SCRIPT,
    BROADCAST_EVENTS, /* this and the next ones: from protocol 3 on */
    BROADCAST_TRACKING,
    BROADCAST_WAIT,
    BROADCAST_CENSUS,
    BROADCAST_USERS, /* from protocol 4 on */
    BROADCAST_TOPICS
};

struct broadcast_node {
    uint64_t id;
    bool linked, leaving;
};

struct broadcast_group {
    uint64_t term, leader; /* its id; 0: unknown */
    uint64_t voters[8];
    uint32_t n_voters;
    bool is_last; /* of those that hold keys */
};

struct broadcast_ops {
    /* listen - heard() runs on the cluster's thread with a borrowed payload; an error closes the
     * link.  [init] */
    void (*listen)(struct cluster *cluster, enum broadcast_topic topic,
                   int (*heard)(void *arg, struct slice payload), void *arg);
    /* to_all - one message of several parts.  Returns for how many nodes it was dropped: a link
     * over its watermark keeps the rest of its room for Raft.  to_one - false: dropped. */
    uint32_t (*to_all)(struct cluster *cluster, enum broadcast_topic topic,
                       const struct slice *parts, size_t n_parts);
    bool (*to_one)(struct cluster *cluster, uint64_t id, enum broadcast_topic topic,
                   const struct slice *parts, size_t n_parts);
    /* relay - where the partition's group is led: the same to the nodes that are none of its
     * members.  Only while an entry of that group is applied. */
    void (*relay)(struct cluster *cluster, const struct partition *p, enum broadcast_topic topic,
                  const struct slice *parts, size_t n_parts);
    /* carries - do all members know the topic?  Until then nothing of it is sent. */
    bool (*carries)(const struct cluster *cluster, enum broadcast_topic topic);
    /* refusal - the error for a client whose message would not reach a node that is believed alive;
     * NULL: there is none such. */
    const char *(*refusal)(struct cluster *cluster);
    /* fence_cleared - answers to other nodes may wait for the store's fence. */
    void (*fence_cleared)(struct cluster *cluster);
    /* self - this node's id.  others - how many are in ret.  leads - is this node the last leader
     * that it knows of for the partition's group?  group - takes its lock; false: there is none. */
    uint64_t (*self)(const struct cluster *cluster);
    size_t (*others)(struct cluster *cluster, struct broadcast_node ret[CLUSTER_NODES_MAX]);
    bool (*leads)(struct cluster *cluster, const struct partition *p);
    bool (*group)(struct cluster *cluster, uint32_t index, struct broadcast_group *ret);
};

#endif
