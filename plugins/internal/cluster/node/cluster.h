/* This header is the interface through which modules use the clustered mode of the WAL node.
 *
 *   cluster bus (bus/bus.h)  <->  cluster: peers, frames  <->  groups, under their locks
 *
 * The cluster code handles only bytes and time and never uses a socket. The simulator in tests/sim
 * can therefore run a dozen nodes in one thread through the same functions.
 *
 * Thread: The cluster thread is the thread that runs the cluster bus. It has its own submit queue,
 * which passes the commands that other nodes forward to the workers (wal/write/worker.h). It never
 * waits for a partition lock, so that elections do not depend on the duration of a command.
 *
 * Times are values of clock_boot_ms() that the caller reads for each call.
 *
 * Ownership: Payloads are borrowed buffers (base/buffer_poison.h). A frame's payload is valid until
 * cluster_frame() returns, and an entry's payload until the entry has been applied. Requests,
 * cached entries and held messages own their bytes. */
#ifndef PLUGINS_INTERNAL_CLUSTER_NODE_CLUSTER_H
#define PLUGINS_INTERNAL_CLUSTER_NODE_CLUSTER_H

#include "core/command/broadcast.h"
#include "plugins/internal/cluster/placement/members.h"
#include "plugins/internal/cluster/transport/link.h"
#include "plugins/internal/wal/wal_node.h"

#define CLUSTER_NAME_BYTES 128u       /* Size of a node name, including the NUL. */
#define CLUSTER_HOST_BYTES 254u       /* Size of the longest name in DNS, including the NUL. */
#define CLUSTER_GROUP_MEMBERS_MAX 32u /* Number of voters and learners that a group can have. */
/* By default, the peer port is the client port plus this offset. */
#define CLUSTER_PORT_OFFSET 10000u

struct cluster;
struct submit_queue; /* Defined in state/delivery.h. */
struct request;      /* Defined in state/request.h. */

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
    /* replace_file() is disk_replace() with a time limit, for a file that the cluster thread need
     * not wait for. It is NULL with a simulated disk. */
    int (*replace_file)(const char *dir, const char *name, const void *at, size_t bytes,
                        uint32_t wait_ms);
};

/* cluster_replicas() returns the number of replicas that is in effect. Any thread may call it. */
uint32_t cluster_replicas(const struct cluster *cluster);
/* cluster_set_exec_by_group() changes that setting. Any thread may call it. */
void cluster_set_exec_by_group(struct cluster *cluster, bool is_on);
/* cluster_open() switches the WAL node to clustered mode. Call it during startup, after
 * wal_node_open() and before wal_node_recover(). */
int cluster_open(struct wal_node *wal_node, const struct cluster_settings *settings,
                 struct cluster **ret, struct error *error);
/* cluster_close() frees the cluster. Call it before wal_node_close(). */
void cluster_close(struct cluster *cluster);
/* cluster_start() makes the node begin to take part in the cluster. Call it once recovery is
 * complete and the cluster's submit queue is open. */
void cluster_start(struct cluster *cluster, struct submit_queue *queue, uint64_t now_ms);

/* ---- the cluster bus: links to peers ------------------------------------------------------------
 *
 * On a new connection, each side first sends one LINK_HELLO frame, which cluster_hello() builds. No
 * other frame is accepted before it. cluster_accept_hello() validates the other side's hello and
 * identifies the peer. Each pair of nodes has one link. If two connections exist, the connection
 * that the node with the smaller id opened is kept. */
enum cluster_hello_result {
    /* This connection becomes the link. Close any older connection to the peer. */
    CLUSTER_HELLO_ACCEPTED,
    /* A preferred connection exists. Close this connection without logging. */
    CLUSTER_HELLO_DUPLICATE,
    /* The peer is refused: wrong cluster, wrong secret, retired disk, or this node itself. The
     * error has the reason. */
    CLUSTER_HELLO_REFUSED
};
#define CLUSTER_OWN_CONNECTION "peer refused: the connection leads back to this node"
/* cluster_hello() writes this node's LINK_HELLO payload to at and returns its length in bytes.
 * nonce is the challenge with which the peer must prove that it has the cluster secret. */
size_t cluster_hello(struct cluster *cluster, const uint8_t nonce[16], char *at, size_t capacity);
/* cluster_hello_name() extracts the node name from a hello and reports whether it is this node's
 * own name. It neither validates nor records the peer. It returns LOOM_E_INVALID if the hello is
 * malformed. */
int cluster_hello_name(const struct cluster *cluster, struct loom_slice hello,
                       char ret[CLUSTER_NAME_BYTES], bool *ret_is_own, struct error *error);
/* cluster_accept_hello() validates a peer's hello and stores the peer's index in *ret_peer. dialled
 * is true if this node opened the connection. */
enum cluster_hello_result cluster_accept_hello(struct cluster *cluster, struct loom_slice hello,
                                               bool dialled, uint64_t now_ms, uint32_t *ret_peer,
                                               struct error *error);
/* The node that opens a connection must first prove that it has the cluster secret. Only then does
 * the cluster bus call cluster_accept_hello(). An unauthenticated connection therefore cannot take
 * over a member's link or peer slot, and it obtains no proof that it could replay elsewhere.
 *
 * cluster_validate_hello() checks a hello as cluster_accept_hello() would, but changes nothing.
 * cluster_validate_proof() checks that the frame after the hello is the correct response to our
 * nonce. Both return LOOM_E_INVALID if the check fails. */
int cluster_validate_hello(struct cluster *cluster, struct loom_slice hello, struct error *error);
int cluster_validate_proof(struct cluster *cluster, struct loom_slice hello,
                           const uint8_t nonce[16], uint8_t kind, struct loom_slice payload,
                           struct error *error);
/* cluster_set_secrets() replaces the secrets. `second` may be empty. It returns false if the node
 * would get its first secret or lose its last. Any thread may call it.
 *
 * The change takes effect when cluster_take_secrets() returns true. cluster_review_proof() must
 * then be called for each connected peer. It proves the new secrets to the peer, or returns
 * LOOM_E_INVALID if the peer has proven none of them. The connection must then be closed. */
bool cluster_set_secrets(struct cluster *cluster, const char *secret, const char *second);
bool cluster_take_secrets(struct cluster *cluster);
int cluster_review_proof(struct cluster *cluster, uint32_t peer, struct error *error);
/* cluster_link_up() reports that data queued in the peer's link_out is sent over the new connection
 * from now on. cluster_link_down() reports that the connection has closed and that its unsent data
 * is lost. */
void cluster_link_up(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
void cluster_link_down(struct cluster *cluster, uint32_t peer, uint64_t now_ms);
/* cluster_peer_address() records the remote IP address of a peer's new connection. */
void cluster_peer_address(struct cluster *cluster, uint32_t peer, const char *ip);
/* cluster_out() returns the output queue of a peer, or NULL if the peer does not exist. The queue
 * is valid until the cluster is closed. */
struct link_out *cluster_out(struct cluster *cluster, uint32_t peer);
/* cluster_pause_ms() returns the silence that a peer has announced (transport/cadence.h). */
uint32_t cluster_pause_ms(struct cluster *cluster, uint32_t peer);
/* cluster_frame() processes one complete message from a peer. If it returns LOOM_E_INVALID, the
 * caller must close the link. */
int cluster_frame(struct cluster *cluster, uint32_t peer, uint8_t kind, uint16_t channel,
                  struct loom_slice payload, uint64_t now_ms, struct error *error);

/* A cluster_target is a node to which the cluster bus should be connected. */
struct cluster_target {
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_HOST_BYTES];
    /* Only for cluster_discovered(): the node's location, or empty strings if it is unknown. */
    char zone[MEMBERS_LABEL_BYTES], machine[MEMBERS_LABEL_BYTES];
    uint16_t port;
    bool linked; /* True if a link to the node exists. */
    /* True if connections that this node opens take precedence, so it should reconnect first when
     * the link is lost. */
    bool dials;
    /* True for a member, which is retried often. False for a node that only discovery has found. */
    bool wanted;
    uint64_t answered_id; /* The node that last answered at this address, or 0. */
};
/* cluster_target_answered() records which node has sent a hello from a target's address. Discovery
 * may list a node, also this one, under any alias. [cluster thread] */
void cluster_target_answered(struct cluster *cluster, const struct cluster_target *target,
                             struct loom_slice hello);
/* cluster_discovered() replaces the set of nodes that the discovery plugin has found. The caller
 * has already validated them. The set may include this node. [cluster thread] */
void cluster_discovered(struct cluster *cluster, const struct cluster_target *all, size_t n);
/* cluster_targets() stores up to capacity nodes to connect to in ret and returns their number. */
size_t cluster_targets(struct cluster *cluster, struct cluster_target *ret, size_t capacity);
/* cluster_next_lost_target() finds the next node that discovery lists, that was once connected, and
 * that no longer is. *cursor starts at 0. It returns false if there is none. [any-thread] */
bool cluster_next_lost_target(struct cluster *cluster, size_t *cursor, struct cluster_target *ret);

/* ---- scaling (membership/scale.h, any thread) ------------------------------------------------ */

/* This is a struct loom_scale (discovery.h). With a count of 0 it says nothing about any node. */
struct cluster_scale {
    char prefix[CLUSTER_NAME_BYTES];
    uint32_t first, count;
    uint64_t asked_ms; /* The scale was in effect at this time or later. */
};
void cluster_scaled(struct cluster *cluster, const struct cluster_scale *scale);
/* cluster_is_scaled_away() returns true if this node is not meant to run according to the scale. */
bool cluster_is_scaled_away(struct cluster *cluster);
/* cluster_misses_member() returns true if a member is unreachable or stopping. The caller should
 * then report the scale frequently. */
bool cluster_misses_member(struct cluster *cluster);
/* cluster_awaits_voters() returns true if a group with fewer than three voters is getting more. The
 * group would lose its majority if one of its voters stopped now. */
bool cluster_awaits_voters(struct cluster *cluster);
/* cluster_forbid_restart() keeps a stopping process from calling settings.restart(). */
void cluster_forbid_restart(struct cluster *cluster);

/* ---- the cluster's thread ------------------------------------------------------------------ */

/* cluster_run_once() does all work that is due: Raft timers, waiting commands, gossip and snapshot
 * transfers. It then flushes the cluster's submit queue. Call it after submit_queue_set_time(). It
 * returns the time at which it must be called again. */
uint64_t cluster_run_once(struct cluster *cluster, uint64_t now_ms);
/* cluster_holds_group_lock() returns true if the calling thread holds the lock of a group. It is
 * meant for assertions, and always returns false if the C library does not record the owner of a
 * mutex. */
bool cluster_holds_group_lock(const struct cluster *cluster);
/* cluster_done() is the done() hook of the cluster's submit queue. */
void cluster_done(void *cluster, struct request *request);

/* ---- broadcasts: messages from modules to all other nodes, outside the Raft logs ----------------
 *
 * A broadcast is a LINK_BROADCAST frame. The frame's channel
 * identifies the topic, and the module defines the payload. Each function is documented at the
 * corresponding member of struct broadcast_ops. */
void cluster_listen(struct cluster *cluster, enum broadcast_topic topic,
                    int (*receive)(void *arg, struct loom_slice payload), void *arg);
uint32_t cluster_broadcast(struct cluster *cluster, enum broadcast_topic topic,
                           const struct loom_slice *parts, size_t n_parts);
bool cluster_send(struct cluster *cluster, uint64_t id, enum broadcast_topic topic,
                  const struct loom_slice *parts, size_t n_parts);
void cluster_relay(struct cluster *cluster, const struct partition *p, enum broadcast_topic topic,
                   const struct loom_slice *parts, size_t n_parts);
/* cluster_receive_broadcast() passes a LINK_BROADCAST frame to the listener of its topic. */
int cluster_receive_broadcast(struct cluster *c, uint16_t channel, struct loom_slice payload,
                              struct error *error);
bool cluster_is_formed(const struct cluster *cluster);
uint64_t cluster_self(const struct cluster *cluster);
bool cluster_leads(struct cluster *cluster, const struct partition *p);
uint64_t cluster_leaders_version(const struct cluster *cluster);
void cluster_fence_cleared(struct cluster *cluster);
const char *cluster_broadcast_refusal(struct cluster *cluster, size_t message_bytes);

/* ---- status for INFO, CLUSTER, health checks and metrics (any thread) ------------------------ */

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
    uint64_t reads_index, reads_lease, uncertain, replies_repeated;
};
void cluster_view(struct cluster *cluster, struct cluster_view *ret);
size_t cluster_nodes(struct cluster *cluster, struct cluster_node *ret, size_t capacity);
/* cluster_leader() returns the node id of a group's leader, or 0 if it is unknown. It does not take
 * the group's lock. */
uint64_t cluster_leader(struct cluster *cluster, uint32_t group);
/* cluster_group() returns false if no group has this id. cluster_data_groups() describes all data
 * groups in the order of their slots, and returns their number. */
bool cluster_group(struct cluster *cluster, uint32_t group, struct cluster_group *ret);
uint32_t cluster_data_groups(struct cluster *cluster,
                             struct cluster_group ret[WAL_NODE_GROUPS_MAX]);
/* cluster_nth_group() describes the data group at a position in that order. It returns false if
 * there are fewer groups. A loop over the positions misses no slot, even during a split. */
bool cluster_nth_group(struct cluster *cluster, uint32_t position, struct cluster_group *ret);
/* cluster_is_removed() returns true once this node has learned that it was removed from the
 * cluster. A removed node takes no further part in it. Any thread may call this function. */
bool cluster_is_removed(const struct cluster *c);

/* A reason for which a node could not connect or join. A refused node keeps trying. */
#define CLUSTER_REFUSALS_MAX 8u
#define CLUSTER_REFUSAL_MS 6000u /* A refusal that does not recur for this long is over. */
struct cluster_refusal {
    uint64_t first_ms, last_ms;
    int code;
    char peer[CLUSTER_NAME_BYTES], reason[400];
};
/* cluster_note_refusal() records a refusal by this node or by the peer. The caller does not hold
 * the cluster's lock. cluster_refusals() returns those that are not over. */
void cluster_note_refusal(struct cluster *c, const char *peer, const struct error *reason);
size_t cluster_refusals(struct cluster *c, struct cluster_refusal ret[CLUSTER_REFUSALS_MAX]);

/* ---- backups (any thread) -------------------------------------------------------------------- */

/* cluster_barrier() starts a read barrier and returns its number. cluster_barrier_reached() returns
 * true once this node has applied, in each group of which it is a member, every write that any node
 * acknowledged before that barrier started. */
uint64_t cluster_barrier(struct cluster *cluster);
bool cluster_barrier_reached(const struct cluster *cluster, uint64_t number);
/* cluster_barrier_index() returns the index of the group's entry for the last barrier that was
 * reached. It returns 0 if this node was not a member then, or if its copy is quarantined. */
uint64_t cluster_barrier_index(struct cluster *cluster, uint32_t group);

/* ---- operators ------------------------------------------------------------------------------- */

/* Any thread may call these functions. They fail with LOOM_E_STATE or LOOM_E_INVALID and an error
 * message. Each only starts an operation, and cluster_progress() reports how far it has
 * advanced. */

/* cluster_leave() starts the removal of the named node. Its groups move to other nodes first. */
int cluster_leave(struct cluster *cluster, const char *name, struct error *error);
/* cluster_check_leave() makes the checks of cluster_leave(), and changes nothing. */
int cluster_check_leave(struct cluster *cluster, const char *name, struct error *error);
/* cluster_is_leaving() returns true if the removal of the named node is committed, or complete. */
bool cluster_is_leaving(struct cluster *cluster, const char *name);
/* cluster_transfer() makes the named node the leader of a group, at least temporarily. */
int cluster_transfer(struct cluster *cluster, uint32_t group, const char *name,
                     struct error *error);
/* cluster_drain() with on set makes the named node give up leadership of all groups. This lasts
 * until the call is reversed or the node restarts. */
int cluster_drain(struct cluster *cluster, const char *name, bool on, struct error *error);
/* cluster_check_replicas() validates a new number of voters for each group. */
int cluster_check_replicas(struct cluster *cluster, uint32_t replicas, struct error *error);
/* cluster_note_pending_edit() states whether this node's files have a cluster-wide setting that has
 * not taken effect yet. */
void cluster_note_pending_edit(struct cluster *cluster, bool is_pending);
/* cluster_rebalance() transfers each group to its preferred leader immediately. */
int cluster_rebalance(struct cluster *cluster, struct error *error);
/* cluster_set_groups() requests that the data groups are split until there are n. The request is
 * in effect once cluster_view.groups_wished shows it, and may be repeated until then. If
 * only_check is true, it is only validated. */
int cluster_set_groups(struct cluster *cluster, uint32_t n, bool only_check, struct error *error);

struct cluster_progress {
    /* Number of groups with members that still differ from the hash ring's placement. */
    uint32_t n_moving;
    uint32_t n_unknown; /* Number of groups without a recent report. */
    uint32_t
        n_off_preferred_leader; /* Number of groups that are not led by their preferred leader. */
    uint32_t n_joining, n_leaving; /* Numbers of nodes that are joining and leaving. */
};
void cluster_progress(struct cluster *cluster, struct cluster_progress *ret);

/* cluster_installs() lists the snapshot transfers that this node is sending or receiving. It stores
 * at most capacity of them in ret and returns their number. */
struct cluster_install {
    uint32_t group;
    uint64_t peer; /* Node id of the other side. */
    bool sending;
    const char *phase; /* Name of the current phase, in a word or two. */
    uint64_t done_bytes, all_bytes;
    /* For a sender: the attempts that broke off, unless this one is further than all of them. */
    uint32_t n_failures;
};
size_t cluster_installs(struct cluster *cluster, struct cluster_install *ret, size_t capacity);
/* cluster_recover_unsafe() recovers from the permanent loss of a majority. This node continues
 * alone with its own data as a new cluster, and writes that only the other nodes had are lost. If
 * the membership group still has a leader, the cluster is kept, and only the groups that can no
 * longer elect a leader are recovered in this way. The node exits, and the recovery takes place at
 * its next start.
 *
 * The call is refused in these cases, of which partial overrides the last two:
 * - Every group has a leader.
 * - Another surviving node has more data.
 * - A new cluster is needed and this node lacks a group. */
int cluster_recover_unsafe(struct cluster *cluster, bool partial, struct error *error);

/* cluster_restart_lost() restarts without keys every data group of which no member has a replica.
 * The groups start shortly after it returns. If another node must do this, it only sets ret->node.
 * Errors: LOOM_E_BUSY if the call should be repeated, and LOOM_E_STATE if data may still exist. */
struct lost_groups {
    char node[CLUSTER_NAME_BYTES];
    uint32_t n;
    uint16_t ids[WAL_NODE_GROUPS_MAX];
};
int cluster_restart_lost(struct cluster *cluster, struct lost_groups *ret, struct error *error);
/* cluster_check_recover() and cluster_check_restart_lost() make the checks of these two functions
 * on any member, and change nothing. They return the affected groups, as if the unreachable members
 * that are leaving had been removed. A recovery of no groups forms a new cluster. */
int cluster_check_recover(struct cluster *cluster, bool partial, struct lost_groups *ret,
                          struct error *error);
int cluster_check_restart_lost(struct cluster *cluster, struct lost_groups *ret,
                               struct error *error);
#define CLUSTER_UNCONFIRMED                                                                        \
    "this node has not confirmed its membership since it started: it is waiting for "              \
    "the leader of the membership group"

/* cluster_transfer_all() transfers leadership of every group to other nodes, in the third phase of
 * shutdown. It returns the number of groups that this node still leads. Call it repeatedly until it
 * returns 0 or the shutdown times out. A node that is scaled away first leaves the cluster, and the
 * result is not 0 until it has been removed. */
uint32_t cluster_transfer_all(struct cluster *cluster, uint64_t now_ms);

#define CLUSTER_TWO_ZONES                                                                          \
    "the voting nodes are in two zones, so one of them holds a majority of every group. Zones "    \
    "are ignored until a node runs in a third zone"

/* A read replica counts as too small only if the keys exceed its limit by more than this factor.
 * Their size is an estimate, and a full cache must accept a read replica of its own size. */
#define CLUSTER_READER_MARGIN 1.1

#endif
