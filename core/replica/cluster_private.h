/* cluster_private.h - what the files of the clustered half of this room share.
 *
 *   cluster.c   the whole: opened, started, its turn, frames to where they belong, pictures of it
 *   peer.c      who the other nodes are: links, gossip, who leads what, whom to connect to
 *   hello.c     the first words on a connection, whose it is, and that it knows the secret
 *   form.c      how a cluster comes to be; founding.c: the file that says whose this folder is
 *   regress.c   disks that have less than they had
 *   join.c      how a node gets into a cluster that is there
 *   takeover.c  one node goes on alone with what it has: from a backup, or all that is left
 *   member*.c   one group on this node: what the engine says is done, entries are applied
 *   message.c   the engine's messages as bytes
 *   reads.c     reads that are linearizable: rounds, leases
 *   barrier.c   waiting until this node has applied all that was answered before
 *   route.c     where a command goes: proposed here, read here, forwarded, parked
 *   forward.c   commands for other nodes, commands of other nodes
 *   install.c   snapshots to and from other nodes
 *   check*.c    whether the members of a group hold the same; check.h
 *   steer.c     what this node knows of all groups, and says of those it leads; the turn of:
 *   registry.c  the metadata group: its state, and what its leader proposes
 *   shift.c     members of groups come and go, one step at a time, leaders go home
 *   operate.c   what operators ask for; a picture of the nodes
 *   split.c     commands over several groups
 *
 * Order of locks: cluster->lock (peers' identities, leaders, targets) is a leaf, as are a link's
 * and a lane's inbox.  A group's lock may be held when those are taken; never two groups'.
 */
#ifndef CORE_REPLICA_CLUSTER_PRIVATE_H
#define CORE_REPLICA_CLUSTER_PRIVATE_H

#include "core/replica/breaker.h"
#include "core/replica/check.h"
#include "core/replica/cluster.h"
#include "core/replica/cluster_time.h"
#include "core/replica/detector.h"
#include "core/replica/group.h"
#include "core/replica/members.h"
#include "core/replica/message.h"
#include "core/replica/pack.h"
#include "core/replica/protocol.h"
#include "core/replica/split.h"

#define CLUSTER_GROUPS_MAX (REPLICA_GROUPS_MAX + 1) /* data groups, and the metadata group */
#define CLUSTER_FORWARDS_MAX 1024u                  /* batches under way to one peer */

struct members;                                            /* members.h */
enum form_state { FORM_NONE, FORM_ACCEPTED, FORM_FORMED }; /* NONE: it is in no cluster */

struct stand {
    uint64_t term, index; /* 0: nothing; term 0, index STAND_SOON: a snapshot is being loaded */
};
#define STAND_SOON UINT64_MAX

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
    bool suspected;   /* relaxed: its detector's opinion, at the last turn */
    bool removed;     /* relaxed: from the cluster, the registry said when we heard of it last */
    bool pristine;    /* it belongs to no cluster, and its folder is empty */
    bool dialled;     /* by us */
    uint16_t version; /* of the peer protocol, that is spoken with it */
    bool upgraded;    /* PROTOCOL_NEWEST is in force in its cluster, it says */
    uint8_t form;     /* enum form_state */
    uint8_t cluster_id[16];      /* FORM_FORMED: its cluster's */
    uint8_t nonce[16];           /* of its hello */
    uint32_t n_groups, replicas; /* as its folder and its configuration say */
    uint64_t members_epoch;      /* of its registry */
    uint64_t members_sent_ms;
    uint64_t connected_ms, linked_ms, heard_ms, down_ms;
    uint64_t epoch; /* of connections */
    struct link_out *out;
    struct acked { /* regress.c: for each group, when the connection began */
        uint64_t term, index;
        uint64_t said; /* what we told it that our disk holds; UINT64_MAX: nothing */
    } *acked;
    struct stand *stands; /* takeover.c: for each group, the last entry it has; cluster->lock */
    uint64_t stands_ms;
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
    struct lane *lane;    /* the cluster's thread's */
    struct message_in in; /* the cluster's thread's: what is being received */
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
    struct form *form;         /* form.c */
    struct steer *steer;       /* steer.c */
    uint64_t recovered;        /* position in the log at the start */
    struct installs *installs; /* install.c */
    struct rounds *rounds;     /* reads.c */
    struct checks *checks;     /* check.c */
    struct barrier *barrier;   /* barrier.c */
    struct cluster_time time;
    uint64_t now_ms;   /* of the turn; relaxed */
    uint32_t protocol; /* atomic: protocol_in_force() */
    uint64_t next_protocol_ms, next_gossip_ms;
    uint8_t nonces[128][16]; /* of our hellos, not answered yet: hello.c */
    uint32_t next_nonce;
    uint64_t full_at;          /* where the log was when it stopped accepting; 0: it accepts */
    uint64_t next_join_ms;     /* join.c */
    uint64_t takeover_ms;      /* takeover.c: atomic: when it was asked for; 0: it was not;
                                * UINT64_MAX: somebody asks, and may be told no */
    struct group_set takeover; /* in which groups; none: the whole cluster */
    bool taking_over;          /* it is in the file */
    uint64_t next_stand_ms;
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

/* ---- form.c ---------------------------------------------------------------------------------- */

int form_open(struct cluster *c, struct error *error); /* reads the folder */
void form_close(struct cluster *c);
enum form_state form_state(const struct cluster *c); /* [any-thread] */
/* form_pristine - no cluster, and an empty folder: it may found one, or join one.  [any-thread] */
bool form_pristine(const struct cluster *c);
/* form_cluster_id - zeros until formed. */
const uint8_t *form_cluster_id(const struct cluster *c);
/* Who was there when this node's cluster was founded, or when it joined it. */
struct founder {
    uint64_t id;
    uint8_t uuid[16];
    uint16_t peer_port, client_port;
    char name[CLUSTER_NAME_BYTES], host[CLUSTER_NAME_BYTES];
};
struct founding {
    uint8_t id[16]; /* the cluster's */
    uint32_t n_groups, replicas, n;
    struct founder all[CLUSTER_NODES_MAX]; /* by name */
};
/* form_founding - NULL: there is none. */
const struct founding *form_founding(const struct cluster *c);
/* form_joined - the registry has us: this folder is the cluster's from now on. */
int form_joined(struct cluster *c, const struct founding *founding, struct error *error);
/* form_single_until - what the log holds before this position was written by a node of its own:
 * committed, and to be applied in the log's own order. */
uint64_t form_single_until(const struct cluster *c);
/* form_link_up - tell the peer what it has to know. */
void form_link_up(struct cluster *c, struct peer *peer, uint64_t now_ms);
/* What a LINK_FORM message says, its first byte. */
enum form_says {
    FORM_SAYS_PROOF = 1,
    FORM_SAYS_VOTE,
    FORM_SAYS_SENTENCE,
    FORM_SAYS_HAVE,
    FORM_SAYS_REGRESSED
};
void form_turn(struct cluster *c, uint64_t now_ms);
int form_heard(struct cluster *c, struct peer *peer, uint8_t kind, struct slice payload,
               uint64_t now_ms, struct error *error); /* LINK_FORM, LINK_JOIN */

/* ---- regress.c ------------------------------------------------------------------------------- */

/* regress_remember - what the peer has acknowledged to us so far.  regress_say - what our disk
 * holds. Both when the link is there. */
void regress_remember(struct cluster *c, struct peer *peer);
void regress_say(struct cluster *c, struct peer *peer);
int regress_heard(struct cluster *c, struct peer *peer, struct unpack *u, struct error *error);
int regress_accused(struct cluster *c, const struct peer *peer, struct unpack *u,
                    struct error *error);

/* ---- join.c ---------------------------------------------------------------------------------- */

/* join_turn - nothing is known here, and there is a cluster: ask to become a member. */
void join_turn(struct cluster *c, uint64_t now_ms);
int join_heard(struct cluster *c, struct peer *peer, struct slice payload, uint64_t now_ms,
               struct error *error); /* LINK_JOIN */
/* join_refused - what a FORM_SAYS_SENTENCE says. */
void join_refused(struct cluster *c, const struct peer *peer, struct slice sentence);

/* ---- takeover.c ------------------------------------------------------------------------------ */

/* takeover_alone - durably: a new cluster, of this node alone; its groups do not know it yet.
 * takeover_is_alone - so it is.  takeover_is_lone - of this group this node is to be the only
 * member: with all others, or in the cluster that there is.  takeover_done - the groups know it. */
int takeover_alone(struct cluster *c, struct error *error);
bool takeover_is_alone(const struct cluster *c);
bool takeover_is_lone(const struct cluster *c, uint32_t group);
int takeover_done(struct cluster *c, struct error *error);
/* takeover_command - what the metadata group's log is to say of it: into at, room for
 * MEMBERS_COMMAND_BYTES; how many. */
int takeover_command(struct cluster *c, char *at, struct error *error);
void takeover_turn(struct cluster *c, uint64_t now_ms);
void takeover_heard(struct cluster *c, struct peer *peer, struct unpack *u, uint64_t now_ms);

/* ---- member.c: all with the group's lock held, unless said otherwise ------------------------- */

/* member_open - a gate and a cache, from what recovery found. */
struct member_boot {
    struct gate_boot boot;
    uint64_t applied, applied_term;      /* entries up to here are in the store */
    uint64_t commit;                     /* known */
    const uint64_t *positions, *bundles; /* of boot.entries: where their frames and bundles begin */
};
int member_open(struct group *group, const struct member_boot *boot, struct error *error);
void member_close(struct group *group);
/* member_bootstrap - the group's first start on a founding member: this configuration is its log.
 */
int member_bootstrap(struct group *group, const struct gate_config *config, struct error *error);
/* member_submit - the group's buffer is proposed as one entry.  0: it is in the log and (entry may
 * be NULL) in the queue; LOOM_E_BUSY, LOOM_E_STATE: not now. */
int member_submit(struct lane *lane, struct group *group, struct entry *entry);
/* member_obey - do what an update says. */
void member_obey(struct lane *lane, struct group *group, const struct gate_update *update,
                 struct entry *proposed);
/* member_advance - what is durable is told to the engine, what is committed is applied. */
void member_advance(struct lane *lane, struct group *group);
/* member_receive - a message of a peer.  Takes the lock. */
int member_receive(struct lane *lane, struct group *group, struct peer *peer, struct slice payload,
                   uint64_t now_ms, struct error *error);
/* member_check.c: member_check - could what a GATE_APPEND brings be applied?  LOOM_E_INVALID. */
int member_check(struct group *group, const struct peer *peer, const struct gate_message *message,
                 struct error *error);
/* member_election.c: member_count_election - before member->term_now is the update's. */
void member_count_election(struct group *group, const struct gate_update *update);
/* member_tick - time has passed.  Takes the lock. */
void member_tick(struct lane *lane, struct group *group, uint64_t now_ms);
/* member_change, member_transfer - gate_change(), gate_transfer(), and what follows.  Take the
 * lock. */
int member_change(struct lane *lane, struct group *group, enum gate_change change,
                  const struct gate_member *member, uint64_t now_ms, struct error *error);
int member_transfer(struct lane *lane, struct group *group, uint64_t id, uint64_t now_ms,
                    struct error *error);
/* member_leads - it leads, is ready, and takes proposals. */
bool member_leads(const struct group *group);
/* member_waits - does a client wait for anything that was proposed here? */
bool member_waits(const struct group *group);
/* member_drop_queue - nobody will tell here what becomes of what was proposed: so their clients are
 * told. */
void member_drop_queue(struct lane *lane, struct group *group);
/* member_forget - this node is no member of the group any more: its data and its log are dropped.
 */
int member_forget(struct lane *lane, struct group *group, struct error *error);

/* member_broken - this node cannot go on. */
static inline void member_broken(struct group *group, const struct error *error)
{
    replica_broken(group->replica, error);
}
/* member_post.c: member_send - one message of an update.  member_release - those that waited for
 * term and vote to be durable, if they are.  member_unhold - forget those. */
void member_send(struct group *group, const struct gate_message *message);
void member_release(struct group *group);
void member_unhold(struct member *member);

/* ---- reads.c --------------------------------------------------------------------------------- */

int rounds_open(struct cluster *c, struct error *error);
void rounds_close(struct cluster *c);
/* reads_add - group locked, it leads: tasks (reads, in order) run once leadership since now is
 * confirmed.  follows: and what has been proposed is applied. */
void reads_add(struct lane *lane, struct group *group, struct task *tasks, bool follows);
/* reads_confirm - the same for a follower that says it is in our term: follower_answer() then. */
void reads_confirm(struct lane *lane, struct group *group, struct peer *peer, uint64_t number);
/* reads_run - group locked: those whose time has come. */
void reads_run(struct lane *lane, struct group *group);
/* All with the group locked.  reads_before - those that came before an entry of the queue, which is
 * applied now.  reads_ask_again - it leads, again: whoever waits wants to know whether it did when
 * he came.  reads_take - all of them, to be routed again. */
void reads_before(struct lane *lane, struct group *group, const struct entry *entry);
void reads_ask_again(struct group *group);
struct task *reads_take(struct group *group);
/* reads_fail - group locked: nobody will know whether this entry is applied; those that came before
 * it could see it, if they were tried again. */
void reads_fail(struct lane *lane, struct group *group, const struct entry *entry);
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

/* route - tasks of one group, in their order, to wherever they go.  No lock is held. */
void route(struct lane *lane, struct group *group, struct task *tasks, uint64_t now_ms);
/* route_answer - the task is done: with this error.  route_uncertain - and nobody knows whether
 * what it wanted has happened.  route_overtaken - a read that would see what came behind it. */
void route_answer(struct lane *lane, struct task *task, const char *error);
void route_uncertain(struct lane *lane, struct task *task);
void route_overtaken(struct lane *lane, struct task *task);
/* route_park - group locked: these wait for a leader, among those that do, in their order. */
void route_park(struct group *group, struct task *tasks);
/* route_return - n tasks that went to another node are answered, or are these and want another
 * way.  way: as forward_send() was told.  Takes the lock. */
void route_return(struct group *group, uint64_t way, uint32_t n, struct task *tasks);
/* route_may_repeat - a read of which nothing was heard: it may go another way now, unless its
 * client has sent a change behind it, which it would see.  [any-thread] */
bool route_may_repeat(const struct group *group, const struct task *task);
/* route_parked - group's parked tasks get another try, or are told that there is no leader.  No
 * lock is held. */
void route_parked(struct lane *lane, struct group *group, uint64_t now_ms);
/* route_look - what becomes of a command that touches these groups.  exec: it is EXEC or WATCH,
 * which belong to their connection and are never redirected. */
enum route_way {
    ROUTE_ON,     /* a task, on its way */
    ROUTE_NOW,    /* read it here, now */
    ROUTE_SPLIT,  /* it is for several groups */
    ROUTE_REFUSED /* with what why says */
};
enum route_way route_look(struct lane *lane, const struct call *call, bool exec,
                          const struct group_set *groups, char *why, size_t room);

/* ---- forward.c ------------------------------------------------------------------------------- */

/* forward_send - to the leader of a term.  Returns those that are not sent. */
struct forward_way {
    uint64_t term, way; /* way: for route_return() */
};
struct task *forward_send(struct lane *lane, struct peer *peer, uint32_t group,
                          const struct forward_way *way, struct task *tasks);
/* forward_term - of a task that another node has sent: the term whose leader it wants. */
uint64_t forward_term(const struct task *task);
int forward_heard(struct cluster *c, struct peer *peer, uint8_t kind, uint16_t stream,
                  struct slice payload, uint64_t now_ms, struct error *error);
void forward_done(struct cluster *c, struct task *task); /* one that another node has forwarded */
/* forward_forget - such a task is freed without having been done: this node is going. */
void forward_forget(struct task *task);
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
void install_wanted(struct cluster *c, struct group *group, const struct gate_message *message);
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
/* installs_load - a group is being loaded: no cut now.  installs_wait - some are, or are loaded,
 * and wait for a snapshot of this node.  [any-thread] */
bool installs_load(const struct cluster *c);
bool installs_wait(const struct cluster *c);

/* ---- steer.c, registry.c --------------------------------------------------------------------- */

int steer_open(struct cluster *c, struct error *error);
void steer_close(struct cluster *c);
void steer_turn(struct cluster *c, uint64_t now_ms);
int steer_heard(struct cluster *c, struct peer *peer, uint8_t kind, struct slice payload,
                uint64_t now_ms, struct error *error); /* LINK_STEER, LINK_MEMBERS */
/* steer_apply - an entry of the metadata group: to c->members.  Its group is locked. */
int steer_apply(struct cluster *c, uint64_t index, struct slice payload, struct error *error);
/* steer_load, steer_save - the metadata group's state, as a snapshot holds it: one record.  An
 * empty slice: nothing has been applied.  steer_save - with the group's lock held. */
int steer_load(struct cluster *c, struct slice records, struct error *error);
int steer_save(struct cluster *c, struct cut_records *records, struct error *error);
uint64_t steer_epoch(struct cluster *c); /* of the registry; [any-thread] */
/* steer_news - c->lock is held: c->members is another one now. */
void steer_news(struct cluster *c);
/* steer_drained - this node is to lead nothing: an operator wants it so, or its disk is full. */
bool steer_drained(const struct cluster *c);
/* steer_propose - have a command of members.h proposed by the metadata group's leader, wherever it
 * is.  0: on its way. */
int steer_propose(struct cluster *c, struct slice command);

#endif
