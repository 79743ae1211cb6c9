/* This header declares the table of peers (the other nodes), their connection states, and the last
 * known leader of each Raft group. */
#ifndef PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PEER_H
#define PLUGINS_INTERNAL_CLUSTER_TRANSPORT_PEER_H

#include "plugins/internal/cluster/base/cluster_base.h"
#include "plugins/internal/cluster/transport/cadence.h"
#include "plugins/internal/cluster/transport/detector.h"
#include "plugins/internal/cluster/transport/link.h"

/* The state of the connection to a peer. PEER_AUTHENTICATING means that the peer is connected but
 * has not yet proven that it has the cluster secret. */
#define PEER_IP_BYTES 48u /* Size of an IPv6 address as text, with its NUL. */

enum peer_link { PEER_DOWN, PEER_AUTHENTICATING, PEER_LINKED };

#define SECRETS_MAX 2u
#define PROOF_BYTES 32u

/* A peer's proof of each of its secrets, and the nonce of this node that they answer. */
struct peer_proofs {
    uint8_t nonce[16], all[SECRETS_MAX][PROOF_BYTES];
    size_t n;
};

/* The epochs (core/command/epoch.h) that a peer reported in its hello message, for each command
 * plugin that this node has too. */
struct peer_epochs {
    struct epochs newest, in_force;
};

/* A peer is another node. Its index in cluster->transport->peers never changes. The slot is reused
 * for a different node only after the peer has been disconnected for a long time and is not a
 * member.
 * Thread: The cluster thread writes the struct. cluster->lock protects the peer's identity and its
 * detector. */
struct peer {
    uint32_t index;
    uint64_t id; /* Node id, or 0 if the slot is free. */
    uint8_t uuid[16];
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_HOST_BYTES];
    char ip[PEER_IP_BYTES]; /* The remote address of the connection, or empty if unknown. */
    uint16_t peer_port, client_port, sentinel_port;
    enum peer_link link; /* Connection state. Accessed with relaxed atomics. */
    bool stopping;       /* True if the peer announced that it is stopping. Relaxed atomic. */
    bool is_exiting;     /* Like `stopping`, but false for a drained peer. Relaxed atomic. */
    bool suspected;      /* The failure detector's result at its last evaluation. Relaxed atomic. */
    /* True if the membership table listed the peer as removed when last checked. Relaxed atomic. */
    bool removed;
    /* The enum disk_fault that the peer last reported. Relaxed atomic. */
    uint8_t disk_fault;
    bool pristine;     /* True if the peer is in no cluster and its data directory is empty. */
    bool outbound;     /* True if this node opened the connection. */
    uint16_t version;  /* Version of the peer protocol negotiated with the peer. */
    uint16_t protocol; /* Protocol version that the peer reports as active in its cluster. */
    /* The unsharded databases in the last hello, and those that differ from this node's according
     * to the last authenticated hello. */
    uint32_t unsharded_dbs, mismatched_dbs;
    struct peer_epochs epochs;
    uint8_t bootstrap;      /* The peer's enum bootstrap_state. */
    uint8_t cluster_id[16]; /* Id of the peer's cluster. Not valid with BOOTSTRAP_NONE. */
    uint8_t nonce[16];      /* Nonce from the peer's hello message. */
    struct peer_proofs proofs;
    uint32_t n_groups;         /* Number of groups in the peer's data directory. */
    uint32_t n_groups_max;     /* The most groups that the peer allows, or 0 before its hello. */
    struct node_labels labels; /* The labels in the peer's hello message. */
    bool is_reader;            /* A copy of labels.is_reader for other threads. Relaxed atomic. */
    int64_t memory_limit;      /* As in struct cluster_node. Relaxed atomic. */
    uint64_t members_epoch;    /* Epoch of the peer's membership table. */
    uint64_t members_sent_ms;
    struct peer_cadence cadence;
    uint64_t connected_ms, linked_ms, down_ms;
    uint64_t connection_id; /* Counter that distinguishes successive connections to the peer. */
    struct link_out *out;
    /* For each group, the log position that the peer had acknowledged when the connection began.
     * log_loss.c uses it. */
    struct acked {
        uint64_t term, index;
        /* Last log index that this node reported to the peer as being on its own disk, or
         * UINT64_MAX if it reported none. */
        uint64_t reported;
    } *acked;
    /* End of the peer's log for each group, used by force_new_cluster.c. Protected by
     * cluster->lock. */
    struct log_end *log_ends;
    uint64_t log_ends_ms;
    struct detector detector;
    /* Latest ReadIndex round that the peer answered. read_agreed holds the groups in which it
     * confirmed this node's term. */
    uint64_t read_round;
    struct group_set read_agreed;
    uint64_t n_forwarded; /* Total number of commands forwarded to the peer. Relaxed atomic. */
};

/* The last known leader of a group. Information from a higher term replaces it. */
struct leader_hint {
    uint64_t term, id;
};

/* peer_is_linked() returns true if the peer is connected and authenticated. It returns false for
 * NULL. [any-thread] */
static inline bool peer_is_linked(const struct peer *peer)
{
    return peer != NULL && LOAD_RELAXED(peer->link) == PEER_LINKED;
}
/* peer_is_present() returns true if the peer is connected and has not been removed. A removed node
 * may stay connected only to learn of its removal. */
static inline bool peer_is_present(const struct peer *peer)
{
    return peer_is_linked(peer) && !LOAD_RELAXED(peer->removed);
}
void peer_set_link(struct peer *peer, enum peer_link link);
/* node_is_present() returns true if `id` is this node or a connected peer. */
bool node_is_present(struct cluster *c, uint64_t id);

void peers_open_all(struct cluster *c);
void peers_close_all(struct cluster *c);
/* peer_of_id() returns the peer with this id. It returns NULL for this node's own id and for a node
 * that has not connected. [any-thread] */
struct peer *peer_of_id(struct cluster *c, uint64_t id);
/* peer_send() queues one message for the peer. It returns false if the message was dropped or
 * `peer` is NULL. [any-thread] */
bool peer_send(struct peer *peer, uint8_t kind, uint16_t channel, const struct loom_slice *parts,
               size_t n_parts);
/* peer_send_control() is peer_send() for a short message. It uses the read channel for LINK_ECHO
 * and LINK_READ, and the control channel for other kinds. */
bool peer_send_control(struct peer *peer, enum link_kind kind, struct loom_slice message);
void peers_send_control_all(struct cluster *c, enum link_kind kind, struct loom_slice message);
/* leader_of() returns the id of a group's leader, which may be this node, or 0 if the leader is
 * unknown. [any-thread] */
uint64_t leader_of(struct cluster *c, uint32_t group);
/* Like leader_of(), but also returns the term. */
struct leader_hint leader_with_term(struct cluster *c, uint32_t group);
/* peer_reachable() returns true if the peer is connected and not suspected of having failed. It
 * returns false for NULL. [any-thread] */
bool peer_reachable(const struct peer *peer);
/* Updates each peer's `suspected` flag from its failure detector. */
void peers_update_suspicion(struct cluster *c, uint64_t now_ms);
/* peer_disk_fault() returns the state of a reachable peer's disk, and otherwise DISK_FAULT_NONE.
 * [any-thread] */
enum disk_fault peer_disk_fault(const struct peer *peer);
/* peers_count_disk_faults() updates wal_node.majority_at_fault. */
void peers_count_disk_faults(struct cluster *c);
/* leader_set() replaces the last known leader of a group. The caller holds the cluster's lock. */
void leader_set(struct cluster *c, uint32_t group, uint64_t term, uint64_t id);
/* leader_update() records that node `id` leads the group in `term`, as reported by a peer or by the
 * local Raft engine. Reports from older terms are ignored. */
void leader_update(struct cluster *c, uint32_t group, uint64_t term, uint64_t id);
/* peer_find_or_add() returns the slot of a node that sent a hello message, and assigns a free slot
 * if it has none. It returns NULL if the table is full or memory is exhausted. */
struct peer *peer_find_or_add(struct cluster *c, uint64_t id, uint64_t now_ms);
/* peer_address() formats "host:port" or "[IPv6]:port", the form that the membership table stores.
 * peer_address_split() parses that form and returns false if the address is invalid. */
void peer_address(const char *host, uint16_t port, char *ret, size_t capacity);
bool peer_address_split(const char *address, char *ret_host, size_t capacity, uint16_t *ret_port);

/* cluster_broadcast() implements to_all() of struct broadcast_ops. [any-thread] */
uint32_t cluster_broadcast(struct cluster *cluster, uint32_t topic, const struct loom_slice *parts,
                           size_t n_parts);

#endif
