/* This header defines the state of a cluster node that the subdirectories of this plugin share.
 *
 * Locks: cluster->lock protects the peers' identities, the leader hints and the targets. It is a
 * leaf lock, as are the locks of a link and of a submit queue's inbox. A thread may hold one
 * group's lock while it takes a leaf lock. It must never hold the locks of two groups. */
#ifndef PLUGINS_INTERNAL_CLUSTER_NODE_CLUSTER_PRIVATE_H
#define PLUGINS_INTERNAL_CLUSTER_NODE_CLUSTER_PRIVATE_H

#include "plugins/internal/cluster/membership/cluster_time.h"
#include "plugins/internal/cluster/membership/fitness.h"
#include "plugins/internal/cluster/node/cluster.h"
#include "plugins/internal/cluster/placement/members.h"
#include "plugins/internal/cluster/transport/message.h"
#include "plugins/internal/cluster/transport/peer.h"
#include "plugins/internal/cluster/transport/protocol.h"

#define CLUSTER_GROUPS_MAX WAL_NODE_IDS_MAX
#define SECRET_BYTES 513u /* The size of the longest cluster.secret, with its NUL. */

/* In BOOTSTRAP_NONE the node belongs to no cluster. In BOOTSTRAP_ACCEPTED it has voted for a
 * cluster, or belongs to a cluster that does not serve clients yet. In BOOTSTRAP_FORMED the cluster
 * serves clients. */
enum bootstrap_state { BOOTSTRAP_NONE, BOOTSTRAP_ACCEPTED, BOOTSTRAP_FORMED };

/* These functions replace the parts of a status that describe Raft. */
struct cluster_view_ops {
    void (*view)(struct cluster *c, struct cluster_view *view);
    void (*group)(struct cluster *c, struct cluster_group *group);
    void (*nodes)(struct cluster *c, struct cluster_node *nodes, size_t n);
};

/* A node defers a snapshot that does not fit (snapshot/install_receive.c). Meanwhile it reports the
 * keys as present, so that the leaders evict (membership/awaited_keys.c). The wait is bounded,
 * because the keys may be protected. Only the cluster thread uses this. */
#define DEFERRAL_MS 120000u
struct deferral {
    uint64_t until_ms;  /* The end of the wait, or 0. After it, the node accepts any snapshot. */
    uint64_t applied;   /* The group's applied index when the wait began. */
    uint64_t key_bytes; /* The memory per key in the other members' copies, or 0. */
};

/* This struct connects the tables to the protocol of the settings (settings/protocol.h). The lock
 * of the cluster protects the members that are not atomic. */
struct record_state {
    /* The record that this node uses. Until it has a table, that is a record made from its files. A
     * new cluster begins with this record. */
    struct settings_record applied;
    uint64_t applied_id; /* The id of `applied`. Atomic. */
    /* The id of a record that will not be lost, and that no older one can take the place of on this
     * node. With Raft, it is in the file `members`. For cache mode, see cache/leases.c. Atomic. */
    uint64_t secured_id;
    /* The leader of the membership group makes this the next record, if it can before the time. */
    struct settings_record proposed;
    uint64_t proposed_until_ms;
    /* True from a start without the file `members` until the node has applied a current record. It
     * serves no client and takes part in no data group meanwhile. Atomic. */
    bool is_awaited;
    bool has_failed; /* True if the newest record cannot be applied. Atomic. */
    /* wake() is called after a change of the table or of secured_id. It may be NULL. */
    void (*wake)(void *arg);
    void *arg;
};

struct cluster {
    struct wal_node *wal_node;
    /* These two members are NULL except in cache mode, where no group has a member or a Raft. */
    struct cache_mode *cache;
    const struct cluster_view_ops *view_ops;
    struct cluster_settings settings;
    char *host;
    bool must_not_restart; /* See cluster_forbid_restart() (relaxed atomic). */
    bool has_secret;       /* True if peers are authenticated. It never changes. */
    /* The secrets in use, which belong to the cluster thread, and their replacement, which `lock`
     * protects. An empty string means that there is no such secret. */
    char secrets[SECRETS_MAX][SECRET_BYTES], new_secrets[SECRETS_MAX][SECRET_BYTES];
    bool has_new_secrets;       /* Atomic. */
    struct submit_queue *queue; /* Submit queue of the cluster thread. */
    struct message_in in; /* The Raft message being parsed. Only the cluster thread uses it. */
    bool started;
    pthread_mutex_t lock;
    struct peer peers[CLUSTER_NODES_MAX];
    uint32_t n_peers; /* Number of slots of peers[] in use (atomic). */
    /* Last known leader of each group. Protected by lock. */
    struct leader_hint leaders[CLUSTER_GROUPS_MAX];
    uint64_t leaders_version; /* Number of changes to the data groups in leaders[] (atomic). */
    /* The newest membership table known to this node. If the node is a member of the membership
     * group, the table is applied from that group's Raft log. Protected by lock. */
    struct members *members;
    /* The membership table as applied from the membership group's Raft log. Protected by lock. */
    struct members *applied_members;
    bool removed; /* True if the membership table lists this node as removed (atomic). */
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
    /* The cluster identity file (`cluster`, see cluster_file.c), followed by copies of its contents
     * that other threads may read. */
    struct cluster_file *identity_file;
    enum bootstrap_state formed; /* Atomic. Read it with bootstrap_state(). */
    bool belongs;                /* Atomic. Read it with cluster_belongs(). */
    bool wal_examined;           /* True once the contents of the WAL have been examined. */
    /* True if the node has no cluster and an empty data directory, so it may bootstrap or join a
     * cluster (relaxed atomic). */
    bool pristine;
    uint8_t id[16]; /* Cluster id. All zeros in BOOTSTRAP_NONE. */

    struct reconciler *reconciler; /* Private state of reconciler.c. */
    uint64_t recovered;            /* WAL position at startup. */
    struct installs *installs;     /* Snapshot transfers (install.c). */
    bool split_is_unsaved;         /* True until a snapshot is requested after a split (atomic). */
    struct rounds *rounds;         /* ReadIndex rounds (reads.c). */
    struct checks *checks;         /* Consistency checks (check.c). */
    struct read_report *read_report; /* READONLY reads to report to leaders (read_report.c). */
    struct cluster_time time;
    struct fitness fitness;
    struct level_reports *level_reports; /* The members' levels (level_report.c). */
    struct broadcast_listener {
        /* NULL if the topic's module is not loaded. */
        int (*receive)(void *arg, struct loom_slice payload);
        void *arg;
    } listeners[BROADCAST_TOPICS];
    uint64_t now_ms;   /* Time of the current event-loop iteration (relaxed atomic). */
    uint32_t protocol; /* Cluster-wide protocol version (atomic). See protocol_is_active(). */
    uint64_t next_protocol_ms, next_gossip_ms;
    struct cadence gossip;   /* The part of the gossip that all peers get. */
    uint8_t nonces[128][16]; /* Nonces of our hellos that have no response yet (hello.c). */
    uint32_t next_nonce;
    /* WAL position at which the WAL stopped accepting writes, or 0 while it accepts them. */
    uint64_t full_at;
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
        uint64_t
            membership_leaderless_ms; /* Like leaderless_ms, but for the membership group only. */
    } force;
    /* True while record.is_awaited is. It is also true from a restart with one replica per group
     * until this node knows that it is still a member, because its groups need no quorum, and may
     * have been restarted elsewhere. Relaxed atomic. */
    bool is_unconfirmed;
    struct deferral deferrals[CLUSTER_GROUPS_MAX];
    /* The smallest size of the awaited keys that still did not fit, and the time since which they
     * have had it, or 0 (membership/awaited_keys.c). */
    uint64_t oversized_bytes, oversized_ms;
    /* The smallest size of the data since memory ran out, or 0 (relaxed atomic). */
    uint64_t shortage_start_bytes;
    struct record_state record;
    bool has_pending_edit; /* See cluster_note_pending_edit(). Relaxed atomic. */
    int64_t memory_limit;  /* As in struct cluster_node. Relaxed atomic. */
    /* Non-zero if this node is shutting down and must not lead any group (atomic). */
    uint32_t stopping;
    /* Non-zero if a state change should be gossiped immediately (atomic). */
    uint32_t gossip_soon;
    /* When the leader of group 0, or this node, was first and last seen to be slow (atomic). */
    uint64_t slow_first_ms, slow_last_ms;
    /* When the local reads were last watched, and whether one was running (slow_command.h). */
    uint64_t reads_polled_ms;
    bool has_running_read;
    /* Counter from which the ids of forwarded batches are derived (atomic). */
    uint64_t next_batch;
    /* Id of this node's forwarding sessions. It is random for each start and never 0. */
    uint64_t forward_session_id;
    /* Batches from other nodes with replies that are not sent yet (forward_in.c). */
    struct forwarded_batch *pending_replies;
    bool fenced;            /* True if some of these replies wait for the store's fence (atomic). */
    uint64_t timers_ran_ms; /* Time at which cluster_run_once() last ran the timers. */
    /* A node rests while nothing but heartbeats arrive. See may_rest() in cluster.c. */
    struct {
        bool
            is_disturbed; /* True if anything else has happened since review_ms (relaxed atomic). */
        bool was_disturbed; /* The same for the heartbeat interval before that. */
        uint64_t review_ms, due_ms, wal_position;
    } rest;
    /* Statistics counters (atomic). */
    uint64_t n_elections, n_forwards, n_transfers, n_reads_index, n_uncertain;
    /* Number of kept replies returned for resent commands (atomic). */
    uint64_t n_replies_repeated;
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
static inline uint32_t cluster_n_peers(const struct cluster *c)
{
    return __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE);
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
/* peer_is_ours() returns true if the peer has reported that it belongs to our cluster or has voted
 * for it. */
static inline bool peer_is_ours(const struct cluster *c, const struct peer *peer)
{
    return peer->bootstrap != BOOTSTRAP_NONE && bootstrap_state(c) != BOOTSTRAP_NONE &&
           memcmp(peer->cluster_id, c->id, 16) == 0;
}
/* protocol_is_active() returns true if every member supports this version of the peer protocol, now
 * and in the future. Nodes learn this at different times. Therefore check it before sending or
 * proposing, and never when receiving or applying. Any thread may call it, and it costs one atomic
 * load. */
static inline bool protocol_is_active(const struct cluster *c, enum protocol version)
{
    return __atomic_load_n(&c->protocol, __ATOMIC_ACQUIRE) >= version;
}
/* cluster_disturb() makes the next cluster_run_once() do all its work. Any thread may call it. */
static inline void cluster_disturb(struct cluster *c)
{
    if (!LOAD_RELAXED(c->rest.is_disturbed)) STORE_RELAXED(c->rest.is_disturbed, true);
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

/* cluster_may_join_group() returns false while this node must stay out of a Raft group. */
static inline bool cluster_may_join_group(const struct cluster *c, uint32_t i)
{
    return !LOAD_ACQUIRE(c->record.is_awaited) || i == wal_node_membership_id(c->wal_node);
}
/* cluster_proposed_record() returns the record that should replace `present`, or an empty slice.
 * The caller holds c->lock. */
static inline struct loom_slice cluster_proposed_record(const struct cluster *c,
                                                        const struct settings_record *present,
                                                        uint64_t now_ms)
{
    const struct loom_slice next = settings_record_bytes(&c->record.proposed);
    bool is_due = now_ms < c->record.proposed_until_ms && settings_record_follows(next, present);

    return is_due ? next : slice_of("", 0);
}
/* cluster_wake_settings() needs c->lock. */
static inline void cluster_wake_settings(const struct cluster *c)
{
    if (c->record.wake != NULL) c->record.wake(c->record.arg);
}

#define CLUSTER_REMOVED                                                                            \
    "this node was removed from the cluster; empty its data directory to join again"

/* cluster_redirects() returns true if cluster.routing = redirect applies to the session. */
static inline bool cluster_redirects(const struct cluster *c, const struct session *session)
{
    return c->settings.redirect && !session->needs_forwarding;
}

#endif
