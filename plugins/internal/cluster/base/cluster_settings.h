/* This header defines the limits of a cluster, and the settings with which a node opens it. */
#ifndef PLUGINS_INTERNAL_CLUSTER_BASE_CLUSTER_SETTINGS_H
#define PLUGINS_INTERNAL_CLUSTER_BASE_CLUSTER_SETTINGS_H

#include "core/command/broadcast.h"
#include "plugins/internal/cluster/placement/members.h"
#include "plugins/internal/common/state_file.h"

#define CLUSTER_NAME_BYTES 128u       /* Size of a node name, including the NUL. */
#define CLUSTER_HOST_BYTES 254u       /* Size of the longest name in DNS, including the NUL. */
#define CLUSTER_GROUP_MEMBERS_MAX 32u /* Number of voters and learners that a group can have. */
/* By default, the peer port is the client port plus this offset. */
#define CLUSTER_PORT_OFFSET 10000u

struct cluster_settings {
    const char *host;       /* Stable host name or address at which other nodes reach this node. */
    uint16_t peer_port;     /* Port on which the cluster bus listens. */
    uint16_t client_port;   /* Port reported in CLUSTER SLOTS and MOVED replies. */
    uint16_t sentinel_port; /* Port reported in SENTINEL SENTINELS, or 0. */
    uint32_t expect;        /* Number of nodes required to bootstrap the cluster. */
    uint32_t replicas;      /* Number of members of each Raft group. */
    struct node_labels labels; /* The zone, machine and role of this node. */
    bool discovers_labels;     /* True if discovery supplies the zones and machines of nodes. */
    /* Election timeout and heartbeat interval. They must be equal on all nodes. */
    uint32_t election_ms, heartbeat_ms;
    /* Time for which a command waits for a leader before it fails with -CLUSTERDOWN. */
    uint32_t wait_ms;
    uint64_t max_staleness_ms; /* Maximum age of the data that a READONLY connection may read. */
    /* A member that is unreachable for this long is replaced. 0 disables replacement. */
    uint64_t replace_after_ms;
    /* Interval between scrubs (comparisons of all data). With 0, scrubs run only on request. */
    uint32_t scrub_interval_ms;
    /* Limit in bytes per second for sending snapshots to other nodes. 0 means unlimited. */
    uint64_t transfer_rate_bytes;
    /* Chunk size for large values and replies. Only tests set it; 0 selects the default. */
    uint32_t chunk_bytes;
    /* The duration of a lease in cache mode (plugins/internal/cluster/cache), or 0 with
     * replication. */
    uint32_t cache_lease_ms;
    bool lease;    /* True if a leader may serve reads under its lease. */
    bool redirect; /* True if all clients get MOVED instead of having their commands forwarded. */
    bool exec_by_group; /* See forwarding/divide.h. It is a relaxed atomic. */
    bool auto_rejoin;   /* See membership/rejoin.c. */
    /* The initial secret, or NULL if peers are not authenticated, and an optional second secret.
     * Two nodes connect if they have one secret in common. */
    const char *secret, *second_secret;
    /* wake() must cause cluster_run_once() to be called soon on the cluster thread, because output
     * or other work is pending. Any thread may call it. */
    void (*wake)(void *arg);
    /* restart() re-executes the program after its data directory has been prepared for the
     * cluster that it joins. It returns only on failure. It may be NULL. */
    void (*restart)(void);
    void *arg;
    /* members_changed() receives a human-readable description of the members after each membership
     * change. It runs on the cluster thread with the cluster's lock held. It may be NULL. */
    void (*members_changed)(void *owner, const char *description);
    void *owner;
    /* save_file() is state_file_write() with a time limit, for a file that the cluster thread need
     * not wait for. It is NULL with a simulated disk. */
    int (*save_file)(const char *dir, enum state_file file, struct loom_slice body,
                     uint32_t wait_ms);
};

#endif
