/* This header declares the handshake between nodes, gossip, cluster bootstrap, joining and unsafe
 * recovery.
 * Thread: The cluster thread, or the recovery thread before the cluster thread starts. */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_MEMBERSHIP_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_MEMBERSHIP_H

#include "plugins/internal/cluster/group/member.h"
#include "plugins/internal/cluster/membership/cluster_file.h"

/* ---- hello.c, gossip.c, targets.c ------------------------------------------------------------ */

/* hello_prove() sends the peer a proof of each of our secrets. hello_receive_proof() verifies the
 * peer's proofs and accepts the peer, or returns LOOM_E_INVALID. */
void hello_prove(struct cluster *c, struct peer *peer);
int hello_receive_proof(struct cluster *c, struct peer *peer, struct loom_slice message,
                        uint64_t now_ms, struct error *error);
/* hello_accept() completes the handshake. From then on, all messages can be exchanged with the
 * peer. */
void hello_accept(struct cluster *c, struct peer *peer, uint64_t now_ms);
/* gossip_receive() handles a LINK_GOSSIP message. It returns LOOM_E_INVALID if the connection must
 * be closed. */
int gossip_receive(struct cluster *c, struct peer *peer, struct loom_slice payload, uint64_t now_ms,
                   struct error *error);
/* gossip_send() sends gossip to the peers for which it is due, and returns the time of the next. */
uint64_t gossip_send(struct cluster *c, uint64_t now_ms);
/* targets_n_nodes() estimates the number of nodes, including this one. It returns the number of
 * discovered nodes or of connected nodes, whichever is larger. */
uint32_t targets_n_nodes(struct cluster *c);
/* targets_labels() returns the labels that the membership table should list for `peer`, or for this
 * node if it is NULL. A node's own settings take precedence over discovery. `listed` holds the
 * node's current labels in the table, or is NULL. Call it on the cluster thread or with c->lock. */
struct node_labels targets_labels(const struct cluster *c, const struct peer *peer,
                                  const struct node_labels *listed);
/* targets_n_discovered() counts only this node and the nodes that discovery lists. */
uint32_t targets_n_discovered(struct cluster *c);
/* targets_set_answered() sets answered_id for a discovered address. The caller holds c->lock. */
void targets_set_answered(struct cluster *c, const struct cluster_target *address, uint64_t id);
/* targets_is_running() returns true if the target is this node or a connected peer. Either may have
 * taken over the address of a dead node. */
bool targets_is_running(const struct cluster *c, const struct cluster_target *target);
/* targets_include() returns true for this node and for one that discovery lists. */
bool targets_include(struct cluster *c, uint64_t id, const char *name, const char *host,
                     uint16_t port);
/* targets_first_absent() returns a discovered node that is neither this one nor a peer whose
 * element of is_alive is true, or NULL. Both functions run on the cluster thread. */
const struct cluster_target *targets_first_absent(const struct cluster *c, const bool *is_alive);

/* ---- bootstrap.c, join.c --------------------------------------------------------------------- */

/* bootstrap_tick() advances the bootstrap state machine (bootstrap.c). */
void bootstrap_tick(struct cluster *c, uint64_t now_ms);
/* bootstrap_vote_seen() handles the vote in a peer's gossip. If the peer voted for a cluster id
 * that this node has abandoned, it releases that vote. */
void bootstrap_vote_seen(struct cluster *c, struct peer *peer);
/* bootstrap_receive_release() withdraws this node's vote for cluster `id` if the sender is its
 * bootstrap node. */
void bootstrap_receive_release(struct cluster *c, const struct peer *peer, struct loom_slice id);
/* bootstrap_has_all() returns true if all nodes expected for the first start have joined. */
bool bootstrap_has_all(struct cluster *c);
/* join_tick() sends a join request if a peer is in a cluster that does not list this node yet. */
void join_tick(struct cluster *c, uint64_t now_ms);
void join_receive(struct cluster *c, struct peer *peer, uint64_t now_ms);
/* join_refused() logs the reason given in a BOOTSTRAP_MSG_JOIN_REFUSED message. */
void join_refused(struct cluster *c, const struct peer *peer, struct loom_slice reason);
/* join_check_partitions() returns LOOM_E_INVALID if the peer has fewer partitions than the cluster
 * has groups. The caller holds c->lock. */
int join_check_partitions(const struct cluster *c, const struct peer *peer, struct error *error);

/* rejoin_as_new() restarts the process without its data (rejoin.c). It returns if
 * cluster.auto_rejoin is off, if this node is scaled away, or after an error. */
void rejoin_as_new(struct cluster *c, const char *reason);

/* ---- log_loss.c ------------------------------------------------------------------------------ */

/* log_loss_remember() records the entries that the peer has acknowledged so far.
 * log_loss_send_state() sends the peer the last persisted index of each group. Both are called when
 * a connection has been established. */
void log_loss_remember(struct cluster *c, struct peer *peer);
void log_loss_send_state(struct cluster *c, struct peer *peer);
/* log_loss_receive_state() compares the peer's log state with its earlier acknowledgments.
 * log_loss_receive_report() shuts this node down when a leader reports that it has lost entries.
 * Both return LOOM_E_INVALID for an invalid message. */
int log_loss_receive_state(struct cluster *c, struct peer *peer, struct unpack *u,
                           struct error *error);
int log_loss_receive_report(struct cluster *c, const struct peer *peer, struct unpack *u,
                            struct error *error);

/* ---- log_ends.c ------------------------------------------------------------------------------ */

#define LOG_END_LOADING UINT64_MAX /* The index while a snapshot is being installed. */

struct log_end {
    uint64_t term, index; /* Last entry of the Raft log, or zeros if the log is empty. */
};

/* log_end_of() returns the last entry of this node's log of the group. It locks the group. */
struct log_end log_end_of(struct group *group);
/* log_ends_are_fresh() returns true if the peer has reported its logs recently. The caller holds
 * c->lock. */
bool log_ends_are_fresh(const struct cluster *c, const struct peer *peer);
/* log_ends_has_log() sets *ret to true if node `id` has a Raft log or a snapshot of the group. It
 * returns false if that node has not reported its logs recently. */
bool log_ends_has_log(struct cluster *c, uint64_t id, uint32_t group, bool *ret);

/* ---- force_new_cluster.c --------------------------------------------------------------------- */

/* force_new_cluster() records on disk that this node forms a new single-node cluster. The Raft
 * groups are changed afterwards, during recovery. force_is_new_cluster() returns true while that
 * change is pending. force_is_sole_voter() returns true if this node must become the only member of
 * `group`, in a new cluster or in the existing cluster. force_done() records that the groups have
 * been changed. */
int force_new_cluster(struct cluster *c, struct error *error);
bool force_is_new_cluster(const struct cluster *c);
bool force_is_sole_voter(const struct cluster *c, uint32_t group);
int force_done(struct cluster *c, struct error *error);
/* force_command() encodes the MEMBERS_DETACH command for the log of the membership group. `at` must
 * hold MEMBERS_COMMAND_BYTES. It returns the number of bytes, or a negative error code. */
int force_command(struct cluster *c, char *at, struct error *error);
/* lost_groups_choose() makes the checks of cluster_restart_lost(). The cluster thread then calls
 * lost_groups_restart(). lost_groups_confirm() clears c->membership->is_unconfirmed once this
 * node's membership table is as new as that of the membership group's leader. */
int lost_groups_choose(struct cluster *c, bool only_check, struct lost_groups *ret,
                       struct error *error);
void lost_groups_restart(struct cluster *c, const struct group_set *groups);
void lost_groups_confirm(struct cluster *c);
/* force_tick() tracks leaderless groups and carries out a granted unsafe recovery. */
void force_tick(struct cluster *c, uint64_t now_ms);
void force_receive_log_ends(struct cluster *c, struct peer *peer, struct unpack *u,
                            uint64_t now_ms);

/* ---- agreement.c ----------------------------------------------------------------------------- */

struct agreement {
    uint32_t protocol; /* An enum protocol value. */
    struct epochs epochs;
};
/* agreement_offer() writes the plugin list of a hello message. agreement_receive() parses and
 * checks a peer's list. agreement_check() checks that the peer supports the active epochs. Both
 * checks return LOOM_E_INVALID for an incompatible peer. */
void agreement_offer(const struct cluster *c, struct pack *p);
int agreement_receive(const struct cluster *c, const char *peer_name, struct loom_slice offer,
                      struct peer_epochs *ret, struct error *error);
int agreement_check(const struct cluster *c, const char *peer_name, const struct peer_epochs *peer,
                    struct error *error);

/* unsharded_check() returns LOOM_E_INVALID to refuse a peer with these unsharded databases.
 * unsharded_update() derives store_mismatched() from the peers. Call it when a peer has connected,
 * and periodically. */
int unsharded_check(const struct cluster *c, const char *peer_name, uint32_t dbs,
                    struct error *error);
void unsharded_update(struct cluster *c);
/* agreement_offer_types() writes the hello fields that list the bundled data types.
 * agreement_check_types() returns LOOM_E_INVALID if only one of the two nodes omits such a type. */
void agreement_offer_types(struct pack *p);
int agreement_check_types(const char *peer_name, struct loom_slice fields, struct error *error);
/* agreement_skip() consumes a plugin list. It sets u->bad if the list is malformed. */
void agreement_skip(struct unpack *u);
/* agreement_of_voters() returns the newest protocol version that all connected nodes support.
 * agreement_of_peers() returns the newest that is active here or on a peer of cluster `id`. */
uint32_t agreement_of_voters(struct cluster *c);
uint32_t agreement_of_peers(struct cluster *c, const uint8_t id[16]);
/* agreement_now() returns the newest protocol version and plugin epochs that can be activated in
 * cluster `id`. */
struct agreement agreement_now(struct cluster *c, const uint8_t id[16]);

#endif
