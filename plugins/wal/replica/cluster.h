/* cluster.h - several nodes, one cache: what the modules see of the room's other half.
 *
 *   mesh (sockets, plugins/cluster)  <->  cluster: peers, frames  <->  groups, under their locks
 *
 * The cluster knows bytes and time, no sockets: the simulator in tests/sim runs a dozen nodes in
 * one thread through the same functions.  One thread of the node is the cluster's, the mesh's; it
 * has a submit queue of its own, on which commands run that other nodes forward.
 *
 * Times are clock_boot_ms(), read for each call.
 *
 * Loans (base/loan.h).  A frame's payload is good until cluster_frame() returns, an entry's until
 * it has been applied.  Requests, entries at hand and held messages own their bytes.
 */
#ifndef PLUGINS_WAL_REPLICA_CLUSTER_H
#define PLUGINS_WAL_REPLICA_CLUSTER_H

#include "core/command/broadcast.h"
#include "plugins/wal/replica/replica.h"
#include "plugins/wal/replica/transport/link.h"

#define CLUSTER_NAME_BYTES 128u    /* of a node's name or host, with its zero */
#define CLUSTER_PORT_OFFSET 10000u /* peers' port less clients' port, where none is configured */

struct cluster;
struct submit_queue; /* submit_queue.h */
struct request;      /* request.h */

struct cluster_settings {
    const char *host;     /* how others reach this node: its stable name, or an address */
    uint16_t peer_port;   /* where the mesh listens */
    uint16_t client_port; /* for CLUSTER SLOTS and MOVED */
    uint32_t expect;      /* members of the first start */
    uint32_t replicas;    /* of each group */
    uint32_t election_ms, heartbeat_ms; /* the same on every node */
    uint32_t wait_ms;             /* how long a command waits for a leader before -CLUSTERDOWN */
    uint64_t max_staleness_ms;    /* of reads of a READONLY connection */
    uint64_t replace_after_ms;    /* a member unreachable for so long is replaced; 0: never */
    uint32_t scrub_interval_ms;   /* between two comparisons of all data; 0: only when asked */
    uint64_t transfer_rate_bytes; /* of snapshots to other nodes, a second; 0: no limit */
    uint32_t chunk_bytes;         /* of large values and replies; 0: the default.  For tests */
    bool lease;                   /* reads by the leader's lease */
    bool redirect;                /* MOVED for all clients, instead of forwarding */
    const char *secret;           /* all members have the same; NULL: none */
    /* [any-thread] call cluster_turn() soon, on the cluster's thread: there is something to send,
     * or to do. */
    void (*wake)(void *arg);
    /* Run the program anew: its empty folder has been adapted to the cluster that it joins.
     * Returns only if that cannot be done.  May be NULL. */
    void (*restart)(void);
    void *arg;
    /* The members have changed: who they are now, in one or more sentences.  On the cluster's
     * thread, which holds its lock.  May be NULL. */
    void (*members_changed)(void *owner, const char *sentence);
    void *owner;
};

/* cluster_open - after replica_open(), before replica_recover().  [init] */
int cluster_open(struct replica *replica, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error);
void cluster_close(struct cluster *cluster); /* before replica_close() */
/* cluster_start - recovered, and the cluster's submit queue is open: begin to take part. */
void cluster_start(struct cluster *cluster, struct submit_queue *queue, uint64_t now_ms);

/* ---- the mesh: links to peers ------------------------------------------------------------------
 *
 * On every new connection both sides first send one LINK_HELLO frame (cluster_hello()); nothing
 * else is believed before it.  cluster_meet() judges the other side's: whose link this is.  There
 * is one link per pair of nodes: when there are two, the one stays that was dialled by the node
 * with the smaller id.
 */
enum cluster_meeting {
    CLUSTER_MEET_KEEP,   /* this connection is the link now; close the peer's older one, if any */
    CLUSTER_MEET_SECOND, /* there is a better one: close this, quietly */
    CLUSTER_MEET_REFUSED /* wrong cluster, wrong secret, a retired disk, ourselves: error says */
};
size_t cluster_hello(struct cluster *cluster, const uint8_t nonce[16], char *at, size_t room);
/* cluster_hello_name - who the other side says it is, and whether that is this node's own name;
 * nothing is judged or noted.  LOOM_E_INVALID: it is no hello. */
int cluster_hello_name(const struct cluster *cluster, struct slice hello,
                       char ret[CLUSTER_NAME_BYTES], bool *ret_is_own, struct error *error);
enum cluster_meeting cluster_meet(struct cluster *cluster, struct slice hello, bool dialled,
                                  uint64_t now_ms, uint32_t *ret_peer, struct error *error);
/* Who dials proves first that it knows the secret, and the mesh lets it meet the cluster only then:
 * a stranger takes no member's link or place, and gets no proof that it could show elsewhere.
 * cluster_vet - as cluster_meet() would judge the hello, changing nothing: LOOM_E_INVALID.
 * cluster_vet_proof - is this, the frame after it, the answer to our nonce?  LOOM_E_INVALID. */
int cluster_vet(struct cluster *cluster, struct slice hello, struct error *error);
int cluster_vet_proof(struct cluster *cluster, struct slice hello, const uint8_t nonce[16],
                      uint8_t kind, struct slice payload, struct error *error);
/* cluster_link_up - what is put into the peer's link_out from now on goes over this connection.
 * cluster_link_down - it is gone: what was on it is lost. */
void cluster_link_up(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
void cluster_link_down(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
/* cluster_out - what waits to be sent to the peer; NULL: no such peer.  Good for the cluster's
 * life. */
struct link_out *cluster_out(struct cluster *cluster, uint32_t peer);
/* cluster_frame - one whole message of a peer.  LOOM_E_INVALID: close the link. */
int cluster_frame(struct cluster *cluster, uint32_t peer, uint8_t kind, uint16_t stream,
                  struct slice payload, uint64_t now_ms, struct error *error);

/* What the mesh should be connected to. */
struct cluster_target {
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_NAME_BYTES];
    uint16_t port;
    bool linked; /* there is a link */
    bool dials;  /* its connections stay: it should be the first to dial when a link is lost */
    bool wanted; /* a member: try often; else found by discovery only */
};
/* cluster_discovered - what the discovery plugin says, already vetted; replaces the last set. */
void cluster_discovered(struct cluster *cluster, const struct cluster_target *all, size_t n);
size_t cluster_targets(struct cluster *cluster, struct cluster_target *ret, size_t room);

/* ---- the cluster's thread ------------------------------------------------------------------ */

/* cluster_turn - after submit_queue_time(): everything that is due: timers of groups, waiting
 * commands, gossip, transfers; then the submit queue's turn.  Returns when to come again. */
uint64_t cluster_turn(struct cluster *cluster, uint64_t now_ms);
/* cluster_stalled - a script keeps this thread from its turn (base/stall.h).  The other nodes are
 * told so; for CLUSTER_EXCUSED_MS no leader is deposed, or gives up, over this node's silence.  It
 * only puts a message into each link. */
#define CLUSTER_EXCUSED_MS 1000u
void cluster_stalled(struct cluster *cluster, uint64_t now_ms);
/* cluster_done - the done() hook of the cluster's submit queue. */
void cluster_done(void *cluster, struct request *request);

/* ---- broadcasts: what modules tell all other nodes, past the logs ------------------------------
 *
 * LINK_BROADCAST, from protocol 2 on: the stream says the topic, the payload is the module's.  What
 * each function promises stands at its place in struct broadcast_ops.
 */
void cluster_listen(struct cluster *cluster, enum broadcast_topic topic,
                    int (*heard)(void *arg, struct slice payload), void *arg);
uint32_t cluster_broadcast(struct cluster *cluster, enum broadcast_topic topic,
                           const struct slice *parts, size_t n_parts);
bool cluster_send(struct cluster *cluster, uint64_t id, enum broadcast_topic topic,
                  const struct slice *parts, size_t n_parts);
void cluster_relay(struct cluster *cluster, const struct partition *p, enum broadcast_topic topic,
                   const struct slice *parts, size_t n_parts);
bool cluster_carries(const struct cluster *cluster, enum broadcast_topic topic);
uint64_t cluster_self(const struct cluster *cluster);
bool cluster_leads(struct cluster *cluster, const struct partition *p);
void cluster_fence_cleared(struct cluster *cluster);
const char *cluster_broadcast_refusal(struct cluster *cluster);

/* ---- looking: [any-thread], for INFO, CLUSTER ..., health, metrics ------------------------- */

struct cluster_node {
    uint64_t id;
    char id_text[41]; /* as Redis prints one: 40 hex digits, of the disk's incarnation */
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_NAME_BYTES];
    uint16_t client_port, peer_port;
    bool self, linked, joining, leaving;
    double phi;
    uint32_t breaker;   /* 0 closed, 1 open, 2 half open */
    uint32_t n_member;  /* groups */
    uint64_t lag;       /* entries it is behind in the groups that we lead, the worst */
    uint64_t forwarded; /* commands sent to it */
};
struct cluster_group {
    uint32_t group;
    uint64_t term, commit, applied, last;
    uint64_t leader; /* node id; 0: unknown */
    bool leads, member, installing;
    uint32_t n_members;
    uint64_t members[8]; /* ids; voters first */
    uint32_t n_voters;
    uint16_t slot_first, slot_last;
    const char *plan;   /* what its leader does next, or why it waits; empty: nothing, or unknown */
    uint64_t plan_node; /* whom that is about; 0: no node */
};
struct cluster_view {
    bool formed;   /* it belongs to a cluster */
    bool quorum;   /* every group has a leader that we know of */
    char why[256]; /* why not, for -CLUSTERDOWN and /readyz */
    char id_text[33];
    uint64_t epoch;
    uint32_t n_nodes, n_groups;
    uint64_t elections, forwards, transfers; /* of snapshots */
    uint64_t reads_index, reads_lease, uncertain, replies_repeated;
};
void cluster_view(struct cluster *cluster, struct cluster_view *ret);
size_t cluster_nodes(struct cluster *cluster, struct cluster_node *ret, size_t room);
uint64_t cluster_leader(struct cluster *cluster, uint32_t group); /* without its lock; 0: unknown */
bool cluster_group(struct cluster *cluster, uint32_t group, struct cluster_group *ret);
/* cluster_is_removed - this node was removed from the cluster, and knows it: it has no part in
 * anything any more.  [any-thread] */
bool cluster_is_removed(const struct cluster *c);

/* ---- backups: [any-thread] ------------------------------------------------------------------- */

/* cluster_holds_all - 0: this node is a member of every group.  LOOM_E_STATE: it is not; the
 * sentence names one that is. */
int cluster_holds_all(struct cluster *cluster, struct error *error);
/* cluster_barrier - a number.  cluster_barrier_reached - of the groups that this node is a member
 * of it has applied everything that was answered, by any node, before it got that number. */
uint64_t cluster_barrier(struct cluster *cluster);
bool cluster_barrier_reached(const struct cluster *cluster, uint64_t number);

/* ---- operators ------------------------------------------------------------------------------- */

/* [any-thread]; LOOM_E_STATE, LOOM_E_INVALID with a sentence.
 *
 * Each begins something; cluster_progress() shows how far it is. */

/* cluster_leave - the member is to go: its groups move away, then it is removed. */
int cluster_leave(struct cluster *cluster, const char *name, struct error *error);
/* cluster_transfer - the group is to be led by this node, for a while at least. */
int cluster_transfer(struct cluster *cluster, uint32_t group, const char *name,
                     struct error *error);
/* cluster_drain - this node is to lead nothing (on), until told otherwise or restarted. */
int cluster_drain(struct cluster *cluster, const char *name, bool on, struct error *error);
/* cluster_rebalance - groups go to their preferred leaders now. */
int cluster_rebalance(struct cluster *cluster, struct error *error);

struct cluster_progress {
    uint32_t n_moving;             /* groups whose members are not yet those that the ring wants */
    uint32_t n_unknown;            /* groups without a recent report */
    uint32_t n_away;               /* groups not led by the node that should */
    uint32_t n_joining, n_leaving; /* nodes */
};
void cluster_progress(struct cluster *cluster, struct cluster_progress *ret);

/* cluster_installs - groups whose snapshots this node is sending or receiving.  Returns how many
 * are in ret, at most room. */
struct cluster_install {
    uint32_t group;
    uint64_t peer; /* id */
    bool sending;
    const char *doing; /* a word or two */
    uint64_t done_bytes, all_bytes;
};
size_t cluster_installs(struct cluster *cluster, struct cluster_install *ret, size_t room);
/* cluster_recover_unsafe - a majority is lost for good: this node goes on alone with what it has,
 * as a new cluster, and what only the others had is gone.  Where the registry still has a leader
 * the cluster stays, and this is done in those groups only that cannot get one any more.  The node
 * ends, and does so when it is started again.  Refused while every group has a leader; where
 * another survivor has more; and for a new cluster where this node lacks a group.  partial: the
 * last two do not matter. */
int cluster_recover_unsafe(struct cluster *cluster, bool partial, struct error *error);

/* cluster_transfer_all - hand leadership of every group away (shutdown, phase three); returns how
 * many are still led here.  Call again until 0, or until there is no more time. */
uint32_t cluster_transfer_all(struct cluster *cluster, uint64_t now_ms);

#endif
