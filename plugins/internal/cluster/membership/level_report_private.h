/* This header is shared by level_report.c and awaited_keys.c. Only the cluster thread uses it. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_LEVEL_REPORT_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_LEVEL_REPORT_PRIVATE_H

#include "core/store/pool.h"
#include "plugins/internal/cluster/membership/membership_layer.h"
#include "plugins/internal/wal/write/share.h"

struct group_report {
    struct levels levels;
    /* The node had applied at least this index when it measured its copy of the group. It is 0
     * while the copy is being replaced. */
    uint64_t applied;
    int64_t used_bytes, used_items;
    uint64_t sample_index, sample_term; /* The node's newest sample (share_sample()). */
    int64_t sample_bytes;
    /* The bytes by which the node's copy was larger than this node's copy of the same keys, which
     * may be negative, and its size at that time. They are not sent. */
    int64_t overhead_bytes, compared_bytes;
};

struct level_report {
    uint64_t id;      /* Id of the node, or 0 if there is no report. */
    uint64_t time_ms; /* Time at which the report was computed or received. */
    bool has_tier;
    int64_t max_bytes, max_items;
    uint64_t restore_stamp;
    /* These are sums over the groups, and are not sent. See outdated_in() and overhead_bytes. */
    struct levels outdated;
    int64_t overhead_bytes;
    uint32_t n_groups;           /* A report from before a split lacks the new groups. */
    struct group_report *groups; /* Indexed by the ordinal of a group (group_map.h). */
    uint32_t pools;              /* The mask of the node's pools. */
    enum pool_evicts evicts;     /* The keys that the node's policy for this pool may evict. */
};

/* These are the reports of all nodes about one pool. */
struct pool_reports {
    const struct pool *pool;
    struct level_report own, peers[CLUSTER_NODES_MAX];
    int64_t used_bytes, used_items; /* The node's usage when `own` was computed. */
    bool changed;                   /* True if a report has arrived since the shares were set. */
    struct cadence cadence, received[CLUSTER_NODES_MAX]; /* They belong to `own` and `peers`. */
    uint64_t repeat_ms;   /* Time at which an unchanged report is sent again. */
    uint64_t combined_ms; /* Time at which the shares were set. */
    /* This node's levels from the last time that each group had a leader. */
    struct levels when_led[WAL_NODE_GROUPS_MAX];
    /* For each group, the most advanced copy that any node has reported. */
    struct newest_copy {
        uint64_t applied;
        int64_t bytes, items; /* The bytes are those that this node's copy would have. */
    } newest[WAL_NODE_GROUPS_MAX];
    struct group_report all[]; /* Storage for the `groups` of all reports. */
};

struct level_reports {
    struct pool_reports *of[STORE_POOLS]; /* NULL until this node first uses the pool. */
    /* For each peer, the mask of the pools that have the policy none, as of time_ms. */
    struct {
        uint32_t pools;
        uint64_t time_ms;
    } lossless[CLUSTER_NODES_MAX];
    uint32_t kept_dbs; /* The databases that this node keeps only because of a peer's policy. */
    uint64_t next_warning_ms;
};

static inline const struct pool_part *part_in(const struct pool *pool, uint32_t partition)
{
    return store_partition(pool->store, partition)->parts[pool->index];
}

static inline enum pool_evicts evicts_of(const struct pool *pool)
{
    return __atomic_load_n(&part_in(pool, 0)->evicts, __ATOMIC_ACQUIRE);
}

/* awaited_keys_exist() returns true if this node needs space for keys of a group that it has not
 * got. awaited_keys_tick() finds out from which entry on they fit, and maintains struct
 * deferral. */
bool awaited_keys_exist(const struct cluster *c, const struct group *group);
void awaited_keys_tick(struct cluster *c, uint64_t now_ms);

#endif
