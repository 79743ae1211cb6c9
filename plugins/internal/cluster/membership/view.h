/* These functions describe the cluster for INFO, CLUSTER, health checks and metrics.
 * Thread: any. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_VIEW_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_VIEW_H

#include "plugins/internal/cluster/base/cluster_settings.h"
#include "plugins/internal/wal/wal_node.h"

struct cluster_node {
    uint64_t id;
    /* Node id in Redis' format: 40 hex digits derived from the disk's incarnation. */
    char id_text[41];
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_HOST_BYTES];
    uint16_t client_port, peer_port;
    uint16_t sentinel_port; /* 0 if the node has none, or has not connected to this node yet. */
    bool self, linked, joining, leaving;
    struct node_labels labels; /* The zone, machine and role that the membership table lists. */
    bool wants_reader;         /* True if the node is known to have node.role = reader. */
    /* The node's memory limit in bytes. It is 0 if unknown, or if a storage backend extends it. */
    int64_t memory_limit;
    enum disk_fault disk_fault;
    /* Suspicion level from the phi accrual failure detector. */
    double phi;
    bool is_breaker_open; /* True if the peer is disconnected or suspected. */
    uint32_t n_member;    /* Number of groups of which the node is a member. */
    uint64_t lag;       /* The node's largest lag, in entries, in any group that this node leads. */
    uint64_t forwarded; /* Number of commands forwarded to the node. */
};
struct cluster_group {
    uint32_t group;
    uint64_t term, commit, applied, last;
    uint64_t leader; /* Node id of the leader, or 0 if it is unknown. */
    bool leads, member, installing;
    uint32_t n_members;
    uint64_t
        members[CLUSTER_GROUP_MEMBERS_MAX]; /* Node ids of the members, with the voters first. */
    uint32_t n_voters;
    uint16_t slot_first, slot_last;
    /* The leader's next membership step, or its reason to wait. Empty if there is none or it is
     * unknown. */
    const char *plan;
    uint8_t plan_step;  /* The same as an enum plan_step. It is PLAN_DONE in cache mode. */
    uint64_t plan_node; /* Id of the node to which the plan refers, or 0. */
};
struct cluster_view {
    bool formed;      /* True if this node belongs to a cluster. */
    bool quorum;      /* True if every group has a known leader. */
    bool ready;       /* True if this node is a member and reaches the leader of some data group. */
    bool awaits_keys; /* True if this node has started without keys, because they did not fit. */
    uint32_t replicas;  /* The number of voters that each data group should have. */
    bool is_cache;      /* True in cache mode, where the leader of a group is its owner. */
    bool lists_too_few; /* In cache mode: discovery lists fewer than half of the voters. */
    /* In cache mode: the numbers of voters, and of those that are alive and may vote. */
    uint32_t n_voters, n_voting;
    uint64_t generations;  /* In cache mode: how often this node has begun a group empty. */
    uint32_t n_leaderless; /* Number of groups without a reachable leader. */
    uint32_t n_unserved;   /* Number of data groups among them. */
    char why[256]; /* Reason why there is no quorum, for -CLUSTERDOWN and the health checks. */
    char id_text[33];
    uint64_t epoch;
    uint32_t n_nodes, n_groups; /* n_groups counts the data groups that exist. */
    uint32_t groups_wished;     /* This exceeds n_groups while groups are being split. */
    uint32_t membership_id;     /* The id of the membership group. */
    /* Numbers of elections, forwarded commands and snapshot transfers. */
    uint64_t elections, forwards, transfers;
    uint64_t commits; /* Number of entries that this node has committed as a leader. */
    uint64_t reads_index, reads_lease, uncertain, replies_repeated;
};
void cluster_view(struct cluster *cluster, struct cluster_view *ret);
size_t cluster_nodes(struct cluster *cluster, struct cluster_node *ret, size_t capacity);
/* cluster_group() returns false if no group has this id. cluster_data_groups() describes all data
 * groups in the order of their slots, and returns their number. */
bool cluster_group(struct cluster *cluster, uint32_t group, struct cluster_group *ret);
uint32_t cluster_data_groups(struct cluster *cluster,
                             struct cluster_group ret[WAL_NODE_GROUPS_MAX]);
/* cluster_nth_group() describes the data group at a position in that order. It returns false if
 * there are fewer groups. A loop over the positions misses no slot, even during a split. */
bool cluster_nth_group(struct cluster *cluster, uint32_t position, struct cluster_group *ret);
/* cluster_replicas() returns the number of replicas that is in effect. Any thread may call it. */
uint32_t cluster_replicas(const struct cluster *cluster);

struct cluster_progress {
    /* Number of groups with members that still differ from the hash ring's placement. */
    uint32_t n_moving;
    uint32_t n_unknown; /* Number of groups without a recent report. */
    uint32_t
        n_off_preferred_leader; /* Number of groups that are not led by their preferred leader. */
    uint32_t n_joining, n_leaving; /* Numbers of nodes that are joining and leaving. */
};
void cluster_progress(struct cluster *cluster, struct cluster_progress *ret);

#define CLUSTER_TWO_ZONES                                                                          \
    "the voting nodes are in two zones, so one of them holds a majority of every group. Zones "    \
    "are ignored until a node runs in a third zone"

/* A read replica counts as too small only if the keys exceed its limit by more than this factor.
 * Their size is an estimate, and a full cache must accept a read replica of its own size. */
#define CLUSTER_READER_MARGIN 1.1

#endif
