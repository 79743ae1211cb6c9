/* struct cluster is the handle that every function of this plugin receives. It holds the few things
 * that all layers use, and points to the state of each layer. The header LAYER/LAYER_layer.h
 * defines that state, so a file can touch only its own layer and the lower ones.
 *
 * Locks: cluster->lock protects the peers' identities, the leader hints and the targets. It is a
 * leaf lock, as are the locks of a link and of a submit queue's inbox. A thread may hold one
 * group's lock while it takes a leaf lock. It must never hold the locks of two groups. */
#ifndef PLUGINS_INTERNAL_CLUSTER_BASE_CLUSTER_BASE_H
#define PLUGINS_INTERNAL_CLUSTER_BASE_CLUSTER_BASE_H

#include "plugins/internal/cluster/base/cluster_settings.h"
#include "plugins/internal/wal/state/node.h"

#define CLUSTER_GROUPS_MAX WAL_NODE_IDS_MAX

/* In BOOTSTRAP_NONE the node belongs to no cluster. In BOOTSTRAP_ACCEPTED it has voted for a
 * cluster, or belongs to a cluster that does not serve clients yet. In BOOTSTRAP_FORMED the cluster
 * serves clients. */
enum bootstrap_state { BOOTSTRAP_NONE, BOOTSTRAP_ACCEPTED, BOOTSTRAP_FORMED };

struct cluster {
    struct wal_node *wal_node;
    /* The layers, from the lowest up. These pointers never change while the cluster is open. */
    struct transport_layer *transport;
    struct group_layer *groups;
    struct checks *checks;
    struct snapshot_layer *snapshots;
    struct forwarding_layer *forwarding;
    struct membership_layer *membership;
    struct node_layer *node;
    /* NULL except in cache mode, where no group has a member or a Raft. */
    struct cache_mode *cache;

    struct cluster_settings settings;
    struct submit_queue *queue; /* Submit queue of the cluster thread. */
    bool started;
    bool is_disturbed; /* See cluster_disturb(). Relaxed atomic. */
    uint64_t now_ms;   /* Time of the current event-loop iteration (relaxed atomic). */
    pthread_mutex_t lock;
    /* The newest membership table known to this node. If the node is a member of the membership
     * group, the table is applied from that group's Raft log. Protected by lock. */
    struct members *members;
    /* These are copies from the file `cluster` (cluster_file.c), for the other threads. */
    enum bootstrap_state formed; /* Atomic. Read it with bootstrap_state(). */
    bool belongs;                /* Atomic. Read it with cluster_belongs(). */
    uint8_t id[16];              /* Cluster id, or zeros. Other threads hold lock to read it. */
};

static inline struct group *cluster_group_at(const struct cluster *c, uint32_t i)
{
    return &c->wal_node->groups[i];
}
/* cluster_has_group() returns true if a group with this id is known to exist. While groups are
 * being split, some ids below wal_node_n_ids() are not in use yet. */
static inline bool cluster_has_group(const struct cluster *c, uint32_t i)
{
    return i == wal_node_membership_id(c->wal_node) ||
           (i < wal_node_n_ids(c->wal_node) && group_map_routed_depth(&c->wal_node->map, i) >= 0);
}
/* cluster_may_have_data_group() validates an id from a peer, which may know of a later split. */
static inline bool cluster_may_have_data_group(const struct cluster *c, uint32_t i)
{
    return i != wal_node_membership_id(c->wal_node) && i < wal_node_ids_max(c->wal_node);
}
static inline bool cluster_is_cache(const struct cluster *c)
{
    return c->settings.cache_lease_ms != 0;
}
static inline enum bootstrap_state bootstrap_state(const struct cluster *c)
{
    return __atomic_load_n(&c->formed, __ATOMIC_ACQUIRE);
}
/* cluster_belongs() returns true if this node takes part in the groups of a cluster, even if that
 * cluster does not serve clients yet. The cluster id does not change after that. */
static inline bool cluster_belongs(const struct cluster *c)
{
    return __atomic_load_n(&c->belongs, __ATOMIC_ACQUIRE);
}
/* cluster_disturb() makes the next cluster_run_once() do all its work. Any thread may call it. */
static inline void cluster_disturb(struct cluster *c)
{
    if (!LOAD_RELAXED(c->is_disturbed)) STORE_RELAXED(c->is_disturbed, true);
}
/* cluster_wake_to_send() makes the cluster thread write the queued messages. cluster_wake() also
 * makes it look for other work. Any thread may call them. */
static inline void cluster_wake_to_send(const struct cluster *c)
{
    if (__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) c->settings.wake(c->settings.arg);
}
static inline void cluster_wake(struct cluster *c)
{
    cluster_disturb(c);
    cluster_wake_to_send(c);
}

/* cluster_redirects() returns true if cluster.routing = redirect applies to the session. */
static inline bool cluster_redirects(const struct cluster *c, const struct session *session)
{
    return c->settings.redirect && !session->needs_forwarding;
}

#endif
