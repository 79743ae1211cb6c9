/* peer.h - the other nodes: their links, and which of them leads which group. */
#ifndef PLUGINS_WAL_REPLICA_TRANSPORT_PEER_H
#define PLUGINS_WAL_REPLICA_TRANSPORT_PEER_H

#include "core/base/pack.h"
#include "plugins/wal/replica/cluster.h"
#include "plugins/wal/replica/state/node.h"
#include "plugins/wal/replica/transport/breaker.h"
#include "plugins/wal/replica/transport/detector.h"

/* PROVING: connected, but the peer has not proven yet that it knows the secret. */
enum peer_link { PEER_DOWN, PEER_PROVING, PEER_LINKED };

/* Of the command plugins that this node has, as its hello said. */
struct peer_epochs {
    struct epochs newest, in_force;
};

/* Another node.  Found by its place in cluster->peers, which never changes; the place is another
 * node's once this one has been gone for long and belongs to no cluster.  Written by the cluster's
 * thread: who it is, and its detector, under cluster->lock; its breaker under forward_lock. */
struct peer {
    uint32_t index;
    uint64_t id; /* 0: the place is free */
    uint8_t uuid[16];
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_NAME_BYTES];
    uint16_t peer_port, client_port;
    enum peer_link link; /* relaxed */
    bool stopping;       /* relaxed: it said that it is going */
    bool suspected;      /* relaxed: its detector's opinion, at the last turn */
    bool removed;        /* relaxed: from the cluster, the registry said when we heard of it last */
    bool pristine;       /* it belongs to no cluster, and its folder is empty */
    bool dialled;        /* by us */
    uint16_t version;    /* of the peer protocol, that is spoken with it */
    uint16_t protocol;   /* that is in force in its cluster, it says */
    struct peer_epochs epochs;
    uint8_t bootstrap;           /* enum bootstrap_state */
    uint8_t cluster_id[16];      /* but for BOOTSTRAP_NONE: its cluster's */
    uint8_t nonce[16];           /* of its hello */
    uint32_t n_groups, replicas; /* as its folder and its configuration say */
    uint64_t members_epoch;      /* of its registry */
    uint64_t members_sent_ms;
    uint64_t excused_until_ms; /* it has said that a script keeps it from its groups */
    uint64_t connected_ms, linked_ms, down_ms;
    uint64_t epoch; /* of connections */
    struct link_out *out;
    struct acked { /* log_loss.c: for each group, when the connection began */
        uint64_t term, index;
        uint64_t said; /* what we told it that our disk holds; UINT64_MAX: nothing */
    } *acked;
    struct log_end *log_ends; /* force_new_cluster.c: by group; under cluster->lock */
    uint64_t log_ends_ms;
    struct detector detector;
    struct breaker breaker;
    uint64_t read_round; /* the newest read round it has answered, and in which groups it agreed */
    struct group_set read_agreed;
    pthread_mutex_t forward_lock;
    uint64_t n_forwarded; /* commands, ever; relaxed */
};

/* What is known of who leads a group; the highest term wins. */
struct leader_hint {
    uint64_t term, id;
};

/* peer_is_linked - false for NULL.  [any-thread] */
static inline bool peer_is_linked(const struct peer *peer)
{
    return peer != NULL && METRIC_READ(peer->link) == PEER_LINKED;
}
/* peer_is_present - and not only to be told that it was removed. */
static inline bool peer_is_present(const struct peer *peer)
{
    return peer_is_linked(peer) && !METRIC_READ(peer->removed);
}
void peer_set_link(struct peer *peer, enum peer_link link);
/* node_is_present - it is this node, or a peer that is linked. */
bool node_is_present(struct cluster *c, uint64_t id);

void peers_open_all(struct cluster *c);
void peers_close_all(struct cluster *c);
/* peer_of_id - NULL: not met, or ourselves.  [any-thread] */
struct peer *peer_of_id(struct cluster *c, uint64_t id);
/* peer_send - one message.  false: dropped, or peer is NULL.  [any-thread] */
bool peer_send(struct peer *peer, uint8_t kind, uint16_t stream, const struct slice *parts,
               size_t n_parts);
/* peer_tell - the same for a short one, on the stream of its kind: reads, or control. */
bool peer_tell(struct peer *peer, enum link_kind kind, struct slice message);
void peers_tell_all(struct cluster *c, enum link_kind kind, struct slice message);
/* leader_of - a group's leader, which may be this node; 0: unknown.  [any-thread] */
uint64_t leader_of(struct cluster *c, uint32_t group);
struct leader_hint leader_now(struct cluster *c, uint32_t group); /* and in which term */
/* peer_reachable - it is linked and not suspected; false for NULL.  [any-thread] */
bool peer_reachable(const struct peer *peer);
void peers_suspect(struct cluster *c, uint64_t now_ms); /* ask the detectors */
/* leader_heard - a peer (or our own engine) says that id leads in term. */
void leader_heard(struct cluster *c, uint32_t group, uint64_t term, uint64_t id);
/* peer_admits - may a message of this kind be believed?  Before it has proven that it knows the
 * secret, the proof only. */
bool peer_admits(const struct peer *peer, uint8_t kind);
/* peer_place - the place of a node that said hello; NULL: there is none left. */
struct peer *peer_place(struct cluster *c, uint64_t id, uint64_t now_ms);
/* peer_address - "host:port", "[IPv6]:port", as members.h has it.  peer_address_split - false: not
 * one. */
void peer_address(const char *host, uint16_t port, char *ret, size_t room);
bool peer_address_split(const char *address, char *ret_host, size_t room, uint16_t *ret_port);

#endif
