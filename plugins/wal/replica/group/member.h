/* member.h - one group on one node of a cluster.  Each part of struct member names the file that
 * maintains it.  Thread: under the group's lock, unless said. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_MEMBER_H
#define PLUGINS_WAL_REPLICA_GROUP_MEMBER_H

#include "plugins/wal/replica/group/cache.h"
#include "plugins/wal/replica/group/follower.h"
#include "plugins/wal/replica/group/metadata.h"
#include "plugins/wal/replica/group/reads.h"
#include "plugins/wal/replica/group/streams.h"

struct voters { /* member_ready.c: the configuration in force, committed or not */
    uint64_t others[ADAPTER_MEMBERS_MAX];
    uint32_t n_others;
    bool belongs; /* atomic reads: this node is a member, */
    bool self;    /* a voter, */
    bool sole;    /* atomic reads: the only one */
};

struct election {            /* member_ready.c */
    uint64_t term;           /* atomic: the engine's, for read rounds */
    uint64_t vote;           /* in that term, as the log has it */
    uint64_t deadline_ms;    /* atomic: adapter_tick() then */
    struct leader_hint told; /* to leader_heard(), last */
    bool pre_voting;         /* for an election that has been counted */
};

struct outbox {             /* member_post.c */
    uint64_t meta_position; /* of the newest LOG_META; messages are held until it is durable */
    struct held_message *held, **held_last;
    size_t n_held, held_bytes;
    struct sent { /* by peer: the entries it was sent last, over its connection number `epoch` */
        uint64_t epoch, term, first, last, ms;
        uint32_t pause_ms; /* before they are sent again */
    } sent[CLUSTER_NODES_MAX];
};

struct lease {    /* member.c */
    struct echo { /* a leader's own time, as a follower gives it back */
        uint64_t term, ms;
    } echo, echoes[CLUSTER_NODES_MAX]; /* this node's; at the leader, each peer's */
    uint64_t until_ms;                 /* atomic */
    uint64_t forfeited_term;           /* the leader has been told to hand over in this term */
    uint64_t started_ms;               /* promises of before are forgotten */
};

struct staleness {             /* member.c: how far a follower is behind */
    uint64_t commit, heard_ms; /* as the leader said last, and when it said so, by our clock */
    uint64_t fresh_ms;     /* atomic: when the store last had all that the leader had committed */
    struct apart {         /* how far our clock is ahead of that of a term's leader, at most */
        uint64_t term, ms; /* it may be behind: then ms wraps */
        uint64_t since_ms;
    } apart;
};

enum member_data {               /* install_load.c: what the store holds of the group */
                   DATA_LIVE,    /* what the log says */
                   DATA_LOADING, /* half of another node's snapshot: no checkpoint meanwhile */
                   DATA_UNSAVED  /* all of it, but no snapshot of this node has it yet */
};

struct member {
    struct cache cache;
    struct voters voters;
    struct election election;
    struct outbox outbox;
    struct lease lease;
    struct staleness staleness;
    struct reads reads;
    struct follower follower;
    struct streams streams;
    enum member_data data; /* atomic reads */
    bool metadata;         /* this is the metadata group: no partitions, see metadata.h */
    /* member_advance.c */
    struct applier *applier; /* for entries without requests */
    uint64_t leads;          /* atomic: member_leads() */
    uint64_t ready_applied;  /* reads may be served once this index is applied */
    uint64_t hinted;         /* commit index that the log says */
};

static inline struct cluster *cluster_of(const struct group *g) { return g->replica->cluster; }
/* member_leads - it leads, is ready, and takes proposals.  [any-thread], as the next. */
static inline bool member_leads(const struct group *g) { return METRIC_READ(g->member->leads); }
static inline bool member_installing(const struct member *m)
{
    return METRIC_READ(m->data) != DATA_LIVE;
}
static inline uint32_t member_majority(const struct member *m)
{
    return (m->voters.n_others + m->voters.self) / 2 + 1;
}

/* member_open - an adapter and a cache, from what recovery found. */
struct member_boot {
    struct adapter_boot boot;
    uint64_t applied, applied_term;      /* entries up to here are in the store */
    const uint64_t *positions, *bundles; /* of boot.entries: where their frames and bundles begin */
};
int member_open(struct group *group, const struct member_boot *boot, struct error *error);
void member_close(struct group *group);
/* member_bootstrap - the group's first start on a first member: this configuration is its log.
 */
int member_bootstrap(struct group *group, const struct adapter_config *config, struct error *error);
/* member_advance - what is durable is told to the engine, what is committed is applied. */
void member_advance(struct submit_queue *queue, struct group *group);
/* member_receive - a message of a peer.  Takes the lock. */
int member_receive(struct submit_queue *queue, struct group *group, struct peer *peer,
                   struct slice payload, uint64_t now_ms, struct error *error);
/* member_tick - time has passed.  Takes the lock. */
void member_tick(struct submit_queue *queue, struct group *group, uint64_t now_ms);
/* member_change, member_transfer - adapter_change(), adapter_transfer(), and what follows.  Take
 * the lock. */
int member_change(struct submit_queue *queue, struct group *group, enum adapter_change change,
                  const struct adapter_member *member, uint64_t now_ms, struct error *error);
int member_transfer(struct submit_queue *queue, struct group *group, uint64_t id, uint64_t now_ms,
                    struct error *error);
/* member_recall - what was proposed here and the reads that wait go back into their streams, to be
 * repeated.  Entries that are committed all the same are applied from their bytes. */
void member_recall(struct group *group);
/* member_step_down - member_recall(), of a node that leads no more.  false: not yet, for it alone
 * can finish some of them; the next leader's log will soon say whether they are committed. */
bool member_step_down(struct group *group);
/* member_forget - this node is no member of the group any more: its data and its log are dropped.
 */
int member_forget(struct submit_queue *queue, struct group *group, struct error *error);

/* ---- member_ready.c, member_post.c ----------------------------------------------------------- */

/* member_handle_ready - do what an update says: log, send, take note (etcd's "Ready"). */
void member_handle_ready(struct group *group, const struct adapter_update *update);
void member_read_config(struct group *group);
/* member_submit - propose a command.  0: it is in the log and (entry may be NULL) in the queue;
 * LOOM_E_BUSY, LOOM_E_STATE: not now. */
int member_submit(struct group *group, struct slice payload, struct entry *entry);
/* member_submit_barrier - propose an entry that changes no data.  Its index; 0: not now. */
uint64_t member_submit_barrier(struct group *group, struct slice payload);
/* member_send - one message of an update.  member_release - those that waited for
 * term and vote to be durable, if they are.  member_unhold - forget those. */
void member_send(struct group *group, const struct adapter_message *message);
void member_release(struct group *group);
void member_unhold(struct member *member);

#endif
