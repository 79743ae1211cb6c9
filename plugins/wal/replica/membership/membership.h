/* membership.h - how nodes meet, form a cluster, join it, or part from it.  Thread: the cluster's,
 * or the recovery's before that runs. */
#ifndef PLUGINS_WAL_REPLICA_MEMBERSHIP_MEMBERSHIP_H
#define PLUGINS_WAL_REPLICA_MEMBERSHIP_MEMBERSHIP_H

#include "plugins/wal/replica/group/member.h"
#include "plugins/wal/replica/membership/folder.h"

/* ---- hello.c, gossip.c, targets.c ------------------------------------------------------------ */

/* hello_prove - say that we know the secret.  hello_proof_heard - so it says. */
void hello_prove(struct cluster *c, struct peer *peer);
int hello_proof_heard(struct cluster *c, struct peer *peer, struct slice message, uint64_t now_ms,
                      struct error *error);
/* hello_accept - it may be talked to from now on. */
void hello_accept(struct cluster *c, struct peer *peer, uint64_t now_ms);
int peer_gossip_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                      struct error *error);
void peer_gossip(struct cluster *c, uint64_t now_ms); /* to all peers, when due */
/* targets_n_nodes - how many there are: that discovery names, or that are linked, and this one. */
uint32_t targets_n_nodes(struct cluster *c);

/* ---- bootstrap.c, join.c --------------------------------------------------------------------- */

/* What a LINK_BOOTSTRAP message says, its first byte. */
enum bootstrap_says {
    BOOTSTRAP_SAYS_PROOF = 1,
    BOOTSTRAP_SAYS_ROSTER, /* by which earlier releases founded a cluster */
    BOOTSTRAP_SAYS_SENTENCE,
    BOOTSTRAP_SAYS_HAVE,
    BOOTSTRAP_SAYS_LOG_LOST,
    BOOTSTRAP_SAYS_RELEASED
};
void bootstrap_turn(struct cluster *c, uint64_t now_ms);
/* bootstrap_vote_seen - in its gossip: it is released if this node has given that id up. */
void bootstrap_vote_seen(struct cluster *c, struct peer *peer);
void bootstrap_released(struct cluster *c, const struct peer *peer, struct slice id);
void bootstrap_roster_heard(struct cluster *c, const struct peer *peer, uint64_t now_ms);
/* bootstrap_has_all - the nodes that a first start waits for have joined. */
bool bootstrap_has_all(struct cluster *c);
/* join_turn - where there is a cluster whose registry lacks this node: ask to become a member. */
void join_turn(struct cluster *c, uint64_t now_ms);
void join_pack(const struct cluster *c, struct pack *p); /* LINK_JOIN */
void join_heard(struct cluster *c, struct peer *peer, uint64_t now_ms);
/* join_refused - what a BOOTSTRAP_SAYS_SENTENCE says. */
void join_refused(struct cluster *c, const struct peer *peer, struct slice sentence);

/* ---- log_loss.c ------------------------------------------------------------------------------ */

/* log_loss_remember - what the peer has acknowledged to us so far.  log_loss_say - what our disk
 * holds. Both when the link is there. */
void log_loss_remember(struct cluster *c, struct peer *peer);
void log_loss_say(struct cluster *c, struct peer *peer);
int log_loss_heard(struct cluster *c, struct peer *peer, struct unpack *u, struct error *error);
int log_loss_accused(struct cluster *c, const struct peer *peer, struct unpack *u,
                     struct error *error);

/* ---- force_new_cluster.c --------------------------------------------------------------------- */

/* force_new_cluster - durably: a new cluster, of this node alone; its groups do not know it yet.
 * force_is_new_cluster - so it is.  force_is_sole_voter - of this group this node is to be the only
 * member: with all others, or in the cluster that there is.  force_done - the groups know it. */
int force_new_cluster(struct cluster *c, struct error *error);
bool force_is_new_cluster(const struct cluster *c);
bool force_is_sole_voter(const struct cluster *c, uint32_t group);
int force_done(struct cluster *c, struct error *error);
/* force_command - what the metadata group's log is to say of it: into at, room for
 * MEMBERS_COMMAND_BYTES; how many. */
int force_command(struct cluster *c, char *at, struct error *error);
void force_turn(struct cluster *c, uint64_t now_ms);
void force_heard(struct cluster *c, struct peer *peer, struct unpack *u, uint64_t now_ms);

/* ---- agreement.c ----------------------------------------------------------------------------- */

struct agreement {
    uint32_t protocol; /* enum protocol */
    struct epochs epochs;
};
/* agreement_offer, agreement_meet - the end of a hello; that of an older release is empty.
 * agreement_check - does the peer know all that is in force?  LOOM_E_INVALID with the sentence. */
void agreement_offer(const struct cluster *c, struct pack *p);
int agreement_meet(const struct cluster *c, const char *who, struct slice offer,
                   struct peer_epochs *ret, struct error *error);
int agreement_check(const struct cluster *c, const char *who, const struct peer_epochs *peer,
                    struct error *error);
/* agreement_now - what may be put in force in the cluster of that id. */
struct agreement agreement_now(struct cluster *c, const uint8_t id[16]);

#endif
