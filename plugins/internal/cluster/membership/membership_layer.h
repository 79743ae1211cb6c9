/* This header defines the state of the membership layer. "lock" means cluster->lock. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_MEMBERSHIP_LAYER_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_MEMBERSHIP_LAYER_H

#include "plugins/internal/cluster/forwarding/forwarding_layer.h"
#include "plugins/internal/cluster/membership/admin.h"
#include "plugins/internal/cluster/membership/cluster_time.h"
#include "plugins/internal/cluster/membership/fitness.h"
#include "plugins/internal/cluster/membership/hello.h"
#include "plugins/internal/cluster/membership/scale.h"
#include "plugins/internal/cluster/membership/targets.h"
#include "plugins/internal/cluster/membership/view.h"
#include "plugins/internal/cluster/snapshot/snapshot_layer.h"

#define SECRET_BYTES 513u /* The size of the longest cluster.secret, with its NUL. */

/* These functions replace the parts of a status that describe Raft. */
struct cluster_view_ops {
    void (*view)(struct cluster *c, struct cluster_view *view);
    void (*group)(struct cluster *c, struct cluster_group *group);
    void (*nodes)(struct cluster *c, struct cluster_node *nodes, size_t n);
};

struct membership_layer {
    const struct cluster_view_ops *view_ops; /* NULL except in cache mode. */
    bool must_not_restart;                   /* See cluster_forbid_restart() (relaxed atomic). */
    bool has_secret; /* True if peers are authenticated. It never changes. */
    /* The secrets in use, which belong to the cluster thread, and their replacement, which `lock`
     * protects. An empty string means that there is no such secret. */
    char secrets[SECRETS_MAX][SECRET_BYTES], new_secrets[SECRETS_MAX][SECRET_BYTES];
    bool has_new_secrets; /* Atomic. */
    struct cluster_target *discovered;
    size_t n_discovered;
    struct cluster_scale scale;                            /* Protected by lock. */
    struct cluster_refusal refusals[CLUSTER_REFUSALS_MAX]; /* Protected by lock. */
    struct { /* The addresses that peers have supplied (addresses.c). */
        struct learned_address {
            char name[CLUSTER_NAME_BYTES], ip[PEER_IP_BYTES];
            uint16_t port;
            uint64_t until_ms;
        } learned[CLUSTER_NODES_MAX]; /* Protected by lock. */
        uint64_t next_ms;
        uint32_t n_asked;
    } addresses;
    struct cluster_file *identity_file; /* The contents of the file `cluster` (cluster_file.c). */
    bool wal_examined;                  /* True once the contents of the WAL have been examined. */
    /* True if the node has no cluster and an empty data directory, so it may bootstrap or join a
     * cluster (relaxed atomic). */
    bool pristine;
    struct reconciler *reconciler; /* Private state of reconciler.c. */
    uint64_t recovered;            /* WAL position at startup. */
    struct cluster_time time;
    struct fitness fitness;
    struct level_reports *level_reports; /* The members' levels (level_report.c). */
    uint64_t next_protocol_ms, next_gossip_ms;
    struct cadence gossip;   /* The part of the gossip that all peers get. */
    uint8_t nonces[128][16]; /* Nonces of our hellos that have no response yet (hello.c). */
    uint32_t next_nonce;
    uint64_t next_join_ms;                     /* Time of the next join attempt (join.c). */
    uint64_t listen_until_ms, next_warning_ms; /* Timers of bootstrap.c. */
    /* State of a forced recovery after the loss of a majority (force_new_cluster.c). */
    struct force {
        enum force_state { FORCE_IDLE, FORCE_CHECKING, FORCE_GRANTED, FORCE_SAVED } state;
        uint64_t granted_ms, next_notify_ms;
        struct group_set groups; /* Groups to recover. An empty set means the whole cluster. */
        bool restarts_empty;     /* True if the groups have no replica left (lost_groups.c). */
        /* Time since which some group has had no leader, or 0 if all groups have a leader (relaxed
         * atomic). */
        uint64_t leaderless_ms;
        uint64_t membership_leaderless_ms; /* The same for the membership group only. */
    } force;
    /* True while record.is_awaited is. It is also true from a restart with one replica per group
     * until this node knows that it is still a member, because its groups need no quorum, and may
     * have been restarted elsewhere. Relaxed atomic. */
    bool is_unconfirmed;
    /* The smallest size of the awaited keys that still did not fit, and the time since which they
     * have had it, or 0 (membership/awaited_keys.c). */
    uint64_t oversized_bytes, oversized_ms;
    int64_t memory_limit; /* As in struct cluster_node. Relaxed atomic. */
    /* Non-zero if this node is shutting down and must not lead any group (atomic). */
    uint32_t stopping;
};

#endif
