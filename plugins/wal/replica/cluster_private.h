/* cluster_private.h - the state of a cluster's node that the rooms share.
 *
 * Order of locks: cluster->lock (peers' identities, leaders, targets) is a leaf, as are a link's
 * and a submit queue's inbox.  A group's lock may be held when those are taken; never two groups'.
 */
#ifndef PLUGINS_WAL_REPLICA_CLUSTER_PRIVATE_H
#define PLUGINS_WAL_REPLICA_CLUSTER_PRIVATE_H

#include "plugins/wal/replica/cluster.h"
#include "plugins/wal/replica/codec/message.h"
#include "plugins/wal/replica/codec/protocol.h"
#include "plugins/wal/replica/membership/cluster_time.h"
#include "plugins/wal/replica/placement/members.h"
#include "plugins/wal/replica/transport/peer.h"

#define CLUSTER_GROUPS_MAX (REPLICA_GROUPS_MAX + 1) /* data groups, and the metadata group */

/* NONE: the node is in no cluster.  ACCEPTED: it has voted for one, or belongs to one that has not
 * opened to clients yet. */
enum bootstrap_state { BOOTSTRAP_NONE, BOOTSTRAP_ACCEPTED, BOOTSTRAP_FORMED };

struct cluster {
    struct replica *replica;
    struct cluster_settings settings;
    char *host, *secret;
    struct submit_queue *queue; /* the cluster's thread's */
    struct message_in in;       /* the cluster's thread's: what is being received */
    bool started;
    uint32_t n_all; /* groups, the metadata group included */
    pthread_mutex_t lock;
    struct peer peers[CLUSTER_NODES_MAX];
    uint32_t n_peers;                               /* atomic: places in use */
    struct leader_hint leaders[CLUSTER_GROUPS_MAX]; /* under lock */
    struct members *members; /* the registry as this node knows it; under lock.  Where the metadata
                              * group is a member here it is applied from its log */
    struct members *applied_members; /* what the metadata group's log says; under lock */
    bool removed;                    /* atomic: members says that this node was removed */
    struct cluster_target *discovered;
    size_t n_discovered;
    /* folder.c: the file `cluster`, and what other threads may read of it */
    struct folder *folder;
    enum bootstrap_state formed; /* atomic: bootstrap_state() */
    bool belongs;                /* atomic: cluster_belongs() */
    bool log_known;              /* what the log holds has been looked at */
    bool pristine;  /* relaxed: no cluster and an empty folder: it may found one, or join one */
    uint8_t id[16]; /* zeros with BOOTSTRAP_NONE */

    struct reconciler *reconciler; /* reconciler.c */
    uint64_t recovered;            /* position in the log at the start */
    struct installs *installs;     /* install.c */
    struct rounds *rounds;         /* reads.c */
    struct checks *checks;         /* check.c */
    struct cluster_time time;
    struct broadcast_listener {
        int (*heard)(void *arg, struct slice payload); /* NULL: its module is left out */
        void *arg;
    } listeners[BROADCAST_TOPICS];
    uint64_t now_ms;           /* of the turn; relaxed */
    uint64_t excused_until_ms; /* a script has kept this node from its groups: cluster_stalled() */
    uint32_t protocol;         /* atomic: protocol_in_force() */
    uint64_t next_protocol_ms, next_gossip_ms;
    uint8_t nonces[128][16]; /* of our hellos, not answered yet: hello.c */
    uint32_t next_nonce;
    uint64_t full_at;      /* where the log was when it stopped accepting; 0: it accepts */
    uint64_t next_join_ms; /* join.c */
    uint64_t listen_until_ms, next_warning_ms; /* bootstrap.c */
    struct force {                             /* force_new_cluster.c */
        enum force_state { FORCE_IDLE, FORCE_CHECKING, FORCE_GRANTED, FORCE_SAVED } state;
        uint64_t granted_ms, next_tell_ms;
        struct group_set groups; /* none: the whole cluster */
        uint64_t leaderless_ms;  /* relaxed: since when a group has had no leader; 0: all have */
        uint64_t headless_ms;    /* the same, of the metadata group alone */
    } force;
    uint32_t stopping;       /* atomic: this node is going, and wants to lead nothing */
    uint32_t gossip_soon;    /* atomic: something changed that others should know at once */
    uint64_t next_batch;     /* atomic: numbers of forwarded batches */
    uint64_t stream;         /* names this node's streams, from this start on: not 0 */
    struct foreign *answers; /* forward_in.c: to batches of other nodes, not sent yet */
    bool fenced;             /* atomic: some of those wait for the store's fence */
    uint64_t looked_ms;      /* cluster_turn(): when it last did what need not be done every time */
    uint64_t n_elections, n_forwards, n_transfers, n_reads_index, n_uncertain; /* atomic */
    uint64_t n_replies_repeated;                                               /* atomic */
};

static inline struct group *cluster_group_at(const struct cluster *c, uint32_t i)
{
    return &c->replica->groups[i];
}
static inline uint32_t cluster_n_peers(const struct cluster *c)
{
    return __atomic_load_n(&c->n_peers, __ATOMIC_ACQUIRE);
}
static inline enum bootstrap_state bootstrap_state(const struct cluster *c)
{
    return __atomic_load_n(&c->formed, __ATOMIC_ACQUIRE);
}
/* cluster_belongs - this node takes part in the groups of a cluster, be that open to clients or
 * not yet.  Its id stays from then on. */
static inline bool cluster_belongs(const struct cluster *c)
{
    return __atomic_load_n(&c->belongs, __ATOMIC_ACQUIRE);
}
/* peer_is_ours - it has said that it belongs to our cluster, or has voted for it. */
static inline bool peer_is_ours(const struct cluster *c, const struct peer *peer)
{
    return peer->bootstrap != BOOTSTRAP_NONE && bootstrap_state(c) != BOOTSTRAP_NONE &&
           memcmp(peer->cluster_id, c->id, 16) == 0;
}
/* protocol_in_force - every member understands this version, and always will.  Nodes learn of it
 * one after the other: ask before sending or proposing, never when receiving or applying.
 * [any-thread], one load. */
static inline bool protocol_in_force(const struct cluster *c, enum protocol version)
{
    return __atomic_load_n(&c->protocol, __ATOMIC_ACQUIRE) >= version;
}
static inline void cluster_wake(const struct cluster *c)
{
    if (__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) c->settings.wake(c->settings.arg);
}

#define CLUSTER_REMOVED "this node was removed from the cluster; empty its folder to join anew"

#endif
