/* cluster_private.h - what the files of the clustered half of this room share.
 *
 *   cluster.c   the whole: opened, started, its turn, frames to where they belong, pictures of it
 *   peer.c      who the other nodes are: links, gossip, who leads what, whom to connect to
 *   hello.c     the first words on a connection, whose it is, and that it knows the secret
 *   bootstrap.c      how a cluster comes to be; roster.c: the file that says whose this folder is
 *   log_loss.c   disks that have less than they had
 *   join.c      how a node gets into a cluster that is there
 *   force_new_cluster.c  one node goes on alone with what it has
 *   member*.c   one group on this node: what the engine says is done, entries are applied
 *   message.c   the engine's messages as bytes
 *   reads.c     reads that are linearizable: rounds, leases
 *   barrier.c   waiting until this node has applied all that was answered before
 *   route.c     where a command goes: proposed here, read here, forwarded, parked
 *   forward.c   commands for other nodes, commands of other nodes
 *   install.c   snapshots to and from other nodes
 *   check*.c    whether the members of a group hold the same; check.h
 *   reconciler.c     what this node knows of all groups, and says of those it leads; the turn of:
 *   registry.c  the metadata group: its state, and what its leader proposes
 *   membership_change.c     members of groups come and go, one step at a time, leaders go home
 *   operate.c   what operators ask for; a picture of the nodes
 *   scatter.c     commands over several groups
 *
 * Order of locks: cluster->lock (peers' identities, leaders, targets) is a leaf, as are a link's
 * and a submit queue's inbox.  A group's lock may be held when those are taken; never two groups'.
 */
#ifndef CORE_REPLICA_CLUSTER_PRIVATE_H
#define CORE_REPLICA_CLUSTER_PRIVATE_H

#include "core/replica/check/check.h"
#include "core/replica/cluster.h"
#include "core/replica/codec/message.h"
#include "core/replica/codec/pack.h"
#include "core/replica/group/group.h"
#include "core/replica/membership/cluster_time.h"
#include "core/replica/membership/protocol.h"
#include "core/replica/placement/members.h"
#include "core/replica/stream/scatter.h"
#include "core/replica/transport/breaker.h"
#include "core/replica/transport/detector.h"

#define CLUSTER_GROUPS_MAX (REPLICA_GROUPS_MAX + 1) /* data groups, and the metadata group */
#define CLUSTER_FORWARDS_MAX 1024u                  /* batches under way to one peer */

struct members; /* members.h */
enum bootstrap_state {
    BOOTSTRAP_NONE,
    BOOTSTRAP_ACCEPTED,
    BOOTSTRAP_FORMED
}; /* NONE: it is in no cluster */

struct log_end {
    uint64_t term,
        index; /* 0: nothing; term 0, index LOG_END_LOADING: a snapshot is being loaded */
};
#define LOG_END_LOADING UINT64_MAX

/* Another node.  Found by its place in cluster->peers, which never changes; the place is another
 * node's once this one has been gone for long and belongs to no cluster.  Written by the cluster's
 * thread: who it is, and its detector, under cluster->lock; its breaker under forward_lock. */
struct peer {
    uint32_t index;
    uint64_t id; /* 0: the place is free */
    uint8_t uuid[16];
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_NAME_BYTES];
    uint16_t peer_port, client_port;
    /* relaxed.  connected: there is a connection; linked: and it has proven that it knows the
     * secret, where there is one; stopping: it said that it is going */
    bool connected, linked, stopping;
    bool suspected;    /* relaxed: its detector's opinion, at the last turn */
    bool removed;      /* relaxed: from the cluster, the registry said when we heard of it last */
    bool pristine;     /* it belongs to no cluster, and its folder is empty */
    bool dialled;      /* by us */
    uint16_t version;  /* of the peer protocol, that is spoken with it */
    bool upgraded;     /* PROTOCOL_NEWEST is in force in its cluster, it says */
    uint8_t bootstrap; /* enum bootstrap_state */
    uint8_t cluster_id[16];      /* BOOTSTRAP_FORMED: its cluster's */
    uint8_t nonce[16];           /* of its hello */
    uint32_t n_groups, replicas; /* as its folder and its configuration say */
    uint64_t members_epoch;      /* of its registry */
    uint64_t members_sent_ms;
    uint64_t connected_ms, linked_ms, heard_ms, down_ms;
    uint64_t epoch; /* of connections */
    struct link_out *out;
    struct acked { /* log_loss.c: for each group, when the connection began */
        uint64_t term, index;
        uint64_t said; /* what we told it that our disk holds; UINT64_MAX: nothing */
    } *acked;
    struct log_end
        *log_ends; /* force_new_cluster.c: for each group, the last entry it has; cluster->lock */
    uint64_t log_ends_ms;
    struct detector detector;
    struct breaker breaker;
    uint64_t read_round; /* the newest read round it has answered, and in which groups it agreed */
    struct group_set read_agreed;
    /* forwarded to it: forward.c, under its lock */
    pthread_mutex_t forward_lock;
    struct forward_batch *forwards;
    uint32_t n_forwards;
    uint64_t n_forwarded; /* commands, ever; relaxed */
};

/* What is known of who leads a group; the highest term wins. */
struct leader_hint {
    uint64_t term, id;
};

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
    bool removed;            /* atomic: it says that this node was: cluster_is_removed() */
    struct cluster_target *discovered;
    size_t n_discovered;
    struct bootstrap *bootstrap;   /* bootstrap.c */
    struct reconciler *reconciler; /* reconciler.c */
    uint64_t recovered;            /* position in the log at the start */
    struct installs *installs;     /* install.c */
    struct rounds *rounds;         /* reads.c */
    struct checks *checks;         /* check.c */
    struct barrier *barrier;       /* barrier.c */
    struct cluster_time time;
    uint64_t now_ms;   /* of the turn; relaxed */
    uint32_t protocol; /* atomic: protocol_in_force() */
    uint64_t next_protocol_ms, next_gossip_ms;
    uint8_t nonces[128][16]; /* of our hellos, not answered yet: hello.c */
    uint32_t next_nonce;
    uint64_t full_at;      /* where the log was when it stopped accepting; 0: it accepts */
    uint64_t next_join_ms; /* join.c */
    uint64_t force_ms;     /* force_new_cluster.c: atomic: when it was asked for; 0: it was not;
                                * UINT64_MAX: somebody asks, and may be told no */
    struct group_set force_groups; /* in which groups; none: the whole cluster */
    bool force_saved;              /* it is in the file */
    uint64_t next_log_ends_ms;
    uint64_t leaderless_ms;  /* relaxed: since when a group has had no leader; 0: all have */
    uint64_t headless_ms;    /* the same, of the metadata group alone */
    uint32_t stopping;       /* atomic: this node is going, and wants to lead nothing */
    uint32_t gossip_soon;    /* atomic: something changed that others should know at once */
    uint64_t next_batch;     /* atomic: numbers of forwarded batches */
    uint64_t next_look_ms;   /* at those that are not answered */
    struct foreign *answers; /* forward_in.c: to batches of other nodes, not sent yet */
    uint64_t looked_ms;      /* cluster_turn(): when it last did what need not be done every time */
    uint64_t n_elections, n_forwards, n_transfers, n_reads_index, n_uncertain; /* atomic */
};

static inline struct group *cluster_group_at(const struct cluster *c, uint32_t i)
{
    return &c->replica->groups[i];
}
static inline void cluster_wake(const struct cluster *c)
{
    if (__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) c->settings.wake(c->settings.arg);
}

#define CLUSTER_REMOVED "this node was removed from the cluster; empty its folder to join anew"

/* cluster_is_led - as far as is known here, by a node that can be reached.  Takes the group's lock.
 */
bool cluster_is_led(struct cluster *c, uint32_t group);

/* ---- peer.c ---------------------------------------------------------------------------------- */

int peers_open_all(struct cluster *c, struct error *error);
void peers_close_all(struct cluster *c);
/* peer_of_id - NULL: not met, or ourselves.  [any-thread] */
struct peer *peer_of_id(struct cluster *c, uint64_t id);
/* peer_send - one message.  false: dropped.  [any-thread] */
bool peer_send(struct peer *peer, uint8_t kind, uint16_t stream, const struct slice *parts,
               size_t n_parts);
/* leader_of - who leads a group, as far as is known here; 0: nobody.  Ourselves too.  [any-thread]
 */
uint64_t leader_of(struct cluster *c, uint32_t group);
struct leader_hint leader_now(struct cluster *c, uint32_t group); /* and in which term */
/* peer_reachable - there is a link to it, and it says something now and then.  [any-thread] */
bool peer_reachable(const struct peer *peer);
void peers_suspect(struct cluster *c, uint64_t now_ms); /* ask the detectors */
/* leader_heard - somebody (or our own engine) says that id leads in term. */
void leader_heard(struct cluster *c, uint32_t group, uint64_t term, uint64_t id);
int peer_gossip_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                      struct error *error);
void peer_gossip(struct cluster *c, uint64_t now_ms); /* to everybody, when due */

/* peer_admits - may a message of this kind be believed?  Before it has proven that it knows the
 * secret, the proof only. */
bool peer_admits(const struct peer *peer, uint8_t kind);
/* peer_linked - it may be talked to from now on. */
void peer_linked(struct cluster *c, struct peer *peer, uint64_t now_ms);
/* peer_send_members - our registry, unless it was sent a moment ago. */
void peer_send_members(struct cluster *c, struct peer *peer, uint64_t now_ms);
/* peer_place - the place of a node that said hello; NULL: there is none left. */
struct peer *peer_place(struct cluster *c, uint64_t id, uint64_t now_ms);
/* peer_most_are_here - are we connected with so many nodes that, with us, they are more than half
 * of those that discovery names? */
bool peer_most_are_here(struct cluster *c, uint32_t *ret_here, uint32_t *ret_all);
/* peer_address - "host:port", "[IPv6]:port", as members.h has it.  peer_address_split - false: not
 * one. */
void peer_address(const char *host, uint16_t port, char *ret, size_t room);
bool peer_address_split(const char *address, char *ret_host, size_t room, uint16_t *ret_port);

/* ---- hello.c --------------------------------------------------------------------------------- */

/* hello_prove - say that we know the secret.  hello_proof_heard - so it says. */
void hello_prove(struct cluster *c, struct peer *peer);
int hello_proof_heard(struct cluster *c, struct peer *peer, struct slice proof, uint64_t now_ms,
                      struct error *error);

/* ---- bootstrap.c ----------------------------------------------------------------------------- */

int bootstrap_open(struct cluster *c, struct error *error); /* reads the folder */
void bootstrap_close(struct cluster *c);
enum bootstrap_state bootstrap_state(const struct cluster *c); /* [any-thread] */
/* bootstrap_pristine - no cluster, and an empty folder: it may found one, or join one.
 * [any-thread] */
bool bootstrap_pristine(const struct cluster *c);
/* bootstrap_cluster_id - zeros until formed. */
const uint8_t *bootstrap_cluster_id(const struct cluster *c);
/* Who was there when this node's cluster was founded, or when it joined it. */
struct founder {
    uint64_t id;
    uint8_t uuid[16];
    uint16_t peer_port, client_port;
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_NAME_BYTES];
};
struct roster {
    uint8_t id[16]; /* the cluster's */
    uint32_t n_groups, replicas, n;
    struct founder all[CLUSTER_NODES_MAX]; /* by name */
};
/* bootstrap_roster - NULL: there is none. */
const struct roster *bootstrap_roster(const struct cluster *c);
/* bootstrap_joined - the registry has us: this folder is the cluster's from now on. */
int bootstrap_joined(struct cluster *c, const struct roster *roster, struct error *error);
/* bootstrap_single_until - what the log holds before this position was written by a node of its
 * own: committed, and to be applied in the log's own order. */
uint64_t bootstrap_single_until(const struct cluster *c);
/* bootstrap_link_up - tell the peer what it has to know. */
void bootstrap_link_up(struct cluster *c, struct peer *peer, uint64_t now_ms);
/* What a LINK_BOOTSTRAP message says, its first byte. */
enum bootstrap_says {
    BOOTSTRAP_SAYS_PROOF = 1,
    BOOTSTRAP_SAYS_VOTE,
    BOOTSTRAP_SAYS_SENTENCE,
    BOOTSTRAP_SAYS_HAVE,
    BOOTSTRAP_SAYS_LOG_LOST
};
void bootstrap_turn(struct cluster *c, uint64_t now_ms);
int bootstrap_heard(struct cluster *c, struct peer *peer, uint8_t kind, struct slice payload,
                    uint64_t now_ms, struct error *error); /* LINK_BOOTSTRAP, LINK_JOIN */

/* ---- log_loss.c ------------------------------------------------------------------------------ */

/* log_loss_remember - what the peer has acknowledged to us so far.  log_loss_say - what our disk
 * holds. Both when the link is there. */
void log_loss_remember(struct cluster *c, struct peer *peer);
void log_loss_say(struct cluster *c, struct peer *peer);
int log_loss_heard(struct cluster *c, struct peer *peer, struct unpack *u, struct error *error);
int log_loss_accused(struct cluster *c, const struct peer *peer, struct unpack *u,
                     struct error *error);

/* ---- join.c ---------------------------------------------------------------------------------- */

/* join_turn - nothing is known here, and there is a cluster: ask to become a member. */
void join_turn(struct cluster *c, uint64_t now_ms);
int join_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
               struct error *error); /* LINK_JOIN */
/* join_refused - what a BOOTSTRAP_SAYS_SENTENCE says. */
void join_refused(struct cluster *c, const struct peer *peer, struct slice sentence);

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

/* ---- member.c: all with the group's lock held, unless said otherwise ------------------------- */

/* member_open - an adapter and a cache, from what recovery found. */
struct member_boot {
    struct adapter_boot boot;
    uint64_t applied, applied_term;      /* entries up to here are in the store */
    uint64_t commit;                     /* known */
    const uint64_t *positions, *bundles; /* of boot.entries: where their frames and bundles begin */
};
int member_open(struct group *group, const struct member_boot *boot, struct error *error);
void member_close(struct group *group);
/* member_bootstrap - the group's first start on a first member: this configuration is its log.
 */
int member_bootstrap(struct group *group, const struct adapter_config *config, struct error *error);
/* member_submit - the group's buffer is proposed as one entry.  0: it is in the log and (entry may
 * be NULL) in the queue; LOOM_E_BUSY, LOOM_E_STATE: not now. */
int member_submit(struct submit_queue *queue, struct group *group, struct entry *entry);
/* member_handle_ready - do what an update says. */
void member_handle_ready(struct submit_queue *queue, struct group *group,
                         const struct adapter_update *update, struct entry *proposed);
/* member_advance - what is durable is told to the engine, what is committed is applied. */
void member_advance(struct submit_queue *queue, struct group *group);
/* member_receive - a message of a peer.  Takes the lock. */
int member_receive(struct submit_queue *queue, struct group *group, struct peer *peer,
                   struct slice payload, uint64_t now_ms, struct error *error);
/* member_check.c: member_check - could what a ADAPTER_APPEND brings be applied?  LOOM_E_INVALID. */
int member_check(struct group *group, const struct peer *peer,
                 const struct adapter_message *message, struct error *error);
/* member_election.c: member_count_election - before member->term_now is the update's. */
void member_count_election(struct group *group, const struct adapter_update *update);
/* member_tick - time has passed.  Takes the lock. */
void member_tick(struct submit_queue *queue, struct group *group, uint64_t now_ms);
/* member_change, member_transfer - adapter_change(), adapter_transfer(), and what follows.  Take
 * the lock. */
int member_change(struct submit_queue *queue, struct group *group, enum adapter_change change,
                  const struct adapter_member *member, uint64_t now_ms, struct error *error);
int member_transfer(struct submit_queue *queue, struct group *group, uint64_t id, uint64_t now_ms,
                    struct error *error);
/* member_leads - it leads, is ready, and takes proposals. */
bool member_leads(const struct group *group);
/* member_waits - does a client wait for anything that was proposed here? */
bool member_waits(const struct group *group);
/* member_drop_queue - nobody will tell here what becomes of what was proposed: so their clients are
 * told. */
void member_drop_queue(struct submit_queue *queue, struct group *group);
/* member_forget - this node is no member of the group any more: its data and its log are dropped.
 */
int member_forget(struct submit_queue *queue, struct group *group, struct error *error);

/* member_broken - this node cannot go on. */
static inline void member_broken(struct group *group, const struct error *error)
{
    replica_broken(group->replica, error);
}
/* member_post.c: member_send - one message of an update.  member_release - those that waited for
 * term and vote to be durable, if they are.  member_unhold - forget those. */
void member_send(struct group *group, const struct adapter_message *message);
void member_release(struct group *group);
void member_unhold(struct member *member);

/* ---- reads.c --------------------------------------------------------------------------------- */

int rounds_open(struct cluster *c, struct error *error);
void rounds_close(struct cluster *c);
/* reads_add - group locked, it leads: requests (reads, in order) run once leadership since now is
 * confirmed.  follows: and what has been proposed is applied. */
void reads_add(struct submit_queue *queue, struct group *group, struct request *requests,
               bool follows);
/* reads_confirm - the same for a follower that says it is in our term: follower_answer() then. */
void reads_confirm(struct submit_queue *queue, struct group *group, struct peer *peer,
                   uint64_t number);
/* reads_run - group locked: those whose time has come. */
void reads_run(struct submit_queue *queue, struct group *group);
/* All with the group locked.  reads_before - those that came before an entry of the queue, which is
 * applied now.  reads_ask_again - it leads, again: whoever waits wants to know whether it did when
 * he came.  reads_take - all of them, to be routed again. */
void reads_before(struct submit_queue *queue, struct group *group, const struct entry *entry);
void reads_ask_again(struct group *group);
struct request *reads_take(struct group *group);
/* reads_fail - group locked: nobody will know whether this entry is applied; those that came before
 * it could see it, if they were tried again. */
void reads_fail(struct submit_queue *queue, struct group *group, const struct entry *entry);
/* reads_turn - begin a round, if one is wanted.  Returns when to come again; UINT64_MAX: never. */
uint64_t reads_turn(struct cluster *c, uint64_t now_ms);
int reads_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                struct error *error); /* LINK_ECHO */
/* reads_lease - may a read run here and now, without asking anybody?  [any-thread] */
bool reads_lease(const struct group *group, uint64_t now_ms);

/* ---- barrier.c ------------------------------------------------------------------------------- */

int barrier_open(struct cluster *c, struct error *error);
void barrier_close(struct cluster *c);
void barrier_turn(struct cluster *c, uint64_t now_ms);
/* barrier_asked - a peer wants one of a group that we lead, it thinks.  barrier_heard - its answer.
 */
void barrier_asked(struct cluster *c, struct peer *peer, uint32_t group, uint64_t number);
void barrier_heard(struct cluster *c, uint32_t group, struct unpack *u);

/* ---- route.c --------------------------------------------------------------------------------- */

/* route - requests of one group, in their order, to wherever they go.  No lock is held. */
void route(struct submit_queue *queue, struct group *group, struct request *requests,
           uint64_t now_ms);
/* route_answer - the request is done: with this error.  route_uncertain - and nobody knows whether
 * what it wanted has happened.  route_overtaken - a read that would see what came behind it. */
void route_answer(struct submit_queue *queue, struct request *request, const char *error);
void route_uncertain(struct submit_queue *queue, struct request *request);
void route_overtaken(struct submit_queue *queue, struct request *request);
/* route_park - group locked: these wait for a leader, among those that do, in their order. */
void route_park(struct group *group, struct request *requests);
/* route_return - n requests that went to another node are answered, or are these and want another
 * way.  way: as forward_send() was told.  Takes the lock. */
void route_return(struct group *group, uint64_t way, uint32_t n, struct request *requests);
/* route_may_repeat - a read of which nothing was heard: it may go another way now, unless its
 * client has sent a change behind it, which it would see.  [any-thread] */
bool route_may_repeat(const struct group *group, const struct request *request);
/* route_parked - group's parked requests get another try, or are told that there is no leader.  No
 * lock is held. */
void route_parked(struct submit_queue *queue, struct group *group, uint64_t now_ms);
/* route_look - what becomes of a command that touches these groups.  exec: it is EXEC or WATCH,
 * which belong to their connection and are never redirected. */
enum route_way {
    ROUTE_ON,      /* a request, on its way */
    ROUTE_NOW,     /* read it here, now */
    ROUTE_SCATTER, /* it is for several groups */
    ROUTE_REFUSED  /* with what why says */
};
enum route_way route_look(struct submit_queue *queue, const struct call *call, bool exec,
                          const struct group_set *groups, char *why, size_t room);

/* ---- forward.c ------------------------------------------------------------------------------- */

/* forward_send - to the leader of a term.  Returns those that are not sent. */
struct forward_way {
    uint64_t term, way; /* way: for route_return() */
};
struct request *forward_send(struct submit_queue *queue, struct peer *peer, uint32_t group,
                             const struct forward_way *way, struct request *requests);
/* forward_term - of a request that another node has sent: the term whose leader it wants. */
uint64_t forward_term(const struct request *request);
int forward_heard(struct cluster *c, struct peer *peer, uint8_t kind, uint16_t stream,
                  struct slice payload, uint64_t now_ms, struct error *error);
void forward_done(struct cluster *c,
                  struct request *request); /* one that another node has forwarded */
/* forward_forget - such a request is freed without having been done: this node is going. */
void forward_forget(struct request *request);
void forward_close(struct cluster *c);                   /* forget what nobody will be told */
void forward_lost(struct cluster *c, struct peer *peer); /* its link is gone */
void forward_turn(struct cluster *c, uint64_t now_ms);   /* those without an answer for too long */

/* ---- install.c, install_send.c, install_receive.c -------------------------------------------- */

int installs_open(struct cluster *c, struct error *error); /* and sweeps what a crash has left */
void installs_close(struct cluster *c);
/* install_wanted - group locked, it leads: the engine says that a peer needs this snapshot.  Said
 * again and again while that is so.  Or a quarantined peer has asked for it, of any member: then
 * the term is INSTALL_TERM_REPAIR, and neither side's engine hears of it. */
#define INSTALL_TERM_REPAIR 0u
void install_wanted(struct cluster *c, struct group *group, const struct adapter_message *message);
int install_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
                  struct error *error); /* LINK_SNAPSHOT */
/* installs_turn - returns when to come again. */
uint64_t installs_turn(struct cluster *c, uint64_t now_ms);
void install_peer_lost(struct cluster *c, struct peer *peer);
/* install_snapshot_done - group locked, it is installing: the snapshotter has made a snapshot of
 * the whole node durable, in which group stands at index. */
void install_snapshot_done(struct cluster *c, struct group *group, uint64_t index);
/* install_keeps - from this index on entries are needed by somebody who is being sent a snapshot;
 * UINT64_MAX: nobody is.  [any-thread] */
uint64_t install_keeps(struct cluster *c, uint32_t group);
/* installs_load - a group is being loaded: no checkpoint now.  installs_wait - some are, or are
 * loaded, and wait for a snapshot of this node.  [any-thread] */
bool installs_load(const struct cluster *c);
bool installs_wait(const struct cluster *c);

/* ---- reconciler.c, registry.c ---------------------------------------------------------------- */

int reconciler_open(struct cluster *c, struct error *error);
void reconciler_close(struct cluster *c);
void reconciler_turn(struct cluster *c, uint64_t now_ms);
int reconciler_heard(struct cluster *c, struct peer *peer, uint8_t kind, struct slice payload,
                     uint64_t now_ms, struct error *error); /* LINK_RECONCILE, LINK_MEMBERS */
/* metadata_apply - an entry of the metadata group: to c->members.  Its group is locked. */
int metadata_apply(struct cluster *c, uint64_t index, struct slice payload, struct error *error);
/* metadata_load, metadata_capture - the metadata group's state, as a snapshot holds it: one record.
 * An empty slice: nothing has been applied.  metadata_capture - with the group's lock held. */
int metadata_load(struct cluster *c, struct slice records, struct error *error);
int metadata_capture(struct cluster *c, struct checkpoint_records *records, struct error *error);
uint64_t metadata_epoch(struct cluster *c); /* of the registry; [any-thread] */
/* metadata_changed - c->lock is held: c->members is another one now. */
void metadata_changed(struct cluster *c);
/* reconciler_drained - this node is to lead nothing: an operator wants it so, or its disk is
 * full. */
bool reconciler_drained(const struct cluster *c);
/* registry_propose - have a command of members.h proposed by the metadata group's leader, wherever
 * it is.  0: on its way. */
int registry_propose(struct cluster *c, struct slice command);

#endif
