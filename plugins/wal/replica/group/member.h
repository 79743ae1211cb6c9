/* A struct member is the state of one Raft group on one node of a cluster. The comment on each part
 * names the file that maintains it.
 *
 * Thread: The caller holds the group's lock unless stated otherwise. */
#ifndef PLUGINS_WAL_REPLICA_GROUP_MEMBER_H
#define PLUGINS_WAL_REPLICA_GROUP_MEMBER_H

#include "plugins/wal/replica/group/cache.h"
#include "plugins/wal/replica/group/follower.h"
#include "plugins/wal/replica/group/forward_sessions.h"
#include "plugins/wal/replica/group/membership_table.h"
#include "plugins/wal/replica/group/reads.h"

/* The voters of the latest configuration, committed or not (member_ready.c). */
struct voters {
    uint64_t others[RAFT_MEMBERS_MAX];
    uint32_t n_others;
    bool belongs; /* True if this node is a member. Other threads read it atomically. */
    bool self;    /* True if this node is a voter. */
    bool sole;    /* True if this node is the only voter. Other threads read it atomically. */
};

/* Election state (member_ready.c). */
struct election {
    uint64_t term;        /* Atomic copy of the engine's current term, for ReadIndex rounds. */
    uint64_t vote;        /* This node's vote in that term, as written to the WAL. */
    uint64_t deadline_ms; /* Time of the next raft_tick() (atomic). */
    struct leader_hint reported; /* The leader that was last reported to leader_update(). */
    bool pre_voting; /* True during the pre-vote of an election that has already been counted. */
};

/* Outgoing Raft messages (member_post.c). */
struct outbox {
    /* WAL position after the newest WAL_META frame. Messages are held until it is durable. */
    uint64_t meta_position;
    struct held_message *held, **held_last;
    size_t n_held, held_bytes;
    /* For each peer, the range of entries last sent over its connection number `epoch`. */
    struct sent {
        uint64_t epoch, term, first, last, ms;
        uint32_t pause_ms; /* Time to wait before these entries are sent again. */
    } sent[CLUSTER_NODES_MAX];
};

/* The leader lease (member.c). */
struct lease {
    /* A send time from the leader's clock, which a follower echoes in its responses. echo is
     * the value that this node returns. On a leader, echoes has the value from each peer. */
    struct echo {
        uint64_t term, ms;
    } echo, echoes[CLUSTER_NODES_MAX];
    uint64_t until_ms; /* Time at which the lease expires (atomic). */
    /* Term in which this node started a leadership transfer. It takes no more leases in that
     * term. */
    uint64_t forfeited_term;
    /* Start time of this member. It has no record of leases that it granted earlier. */
    uint64_t started_ms;
};

/* How far a follower lags its leader (member.c). */
struct staleness {
    /* The leader's last reported commit index, and its send time by the local clock. */
    uint64_t commit, sent_ms;
    /* Last time at which the store held every entry that the leader had committed (atomic). */
    uint64_t fresh_ms;
    /* Upper bound of the offset by which the local clock is ahead of the clock of a term's
     * leader. */
    struct clock_offset {
        uint64_t term, ms; /* If the local clock is behind, ms wraps around. */
        uint64_t since_ms;
    } offset;
};

/* The state of the group's data in the store (install_load.c). */
enum member_data {
    DATA_LIVE, /* The data matches the Raft log. */
    /* Another node's snapshot is partly loaded. No checkpoint may be taken meanwhile. */
    DATA_LOADING,
    /* Another node's snapshot is fully loaded, but no local snapshot contains it yet. */
    DATA_UNSAVED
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
    struct forward_sessions sessions;
    enum member_data data; /* Other threads read this atomically. */
    bool
        is_membership_group; /* True for the metadata group, which has no partitions (membership_table.h). */
    /* member_advance.c maintains the following members. */
    struct applier *applier; /* Applies entries for which no local request waits. */
    uint64_t leads;          /* Atomic. Read it with member_leads(). */
    uint64_t ready_applied;  /* A new leader may serve reads once this index is applied. */
    uint64_t hinted;         /* Commit index last written to the WAL in a WAL_COMMIT frame. */
};

static inline struct cluster *cluster_of(const struct group *g) { return g->replica->cluster; }
/* member_leads() returns true if this node is the group's leader, is ready, and accepts proposals.
 * Any thread may call this function and member_installing(). */
static inline bool member_leads(const struct group *g) { return METRIC_READ(g->member->leads); }
static inline bool member_installing(const struct member *m)
{
    return METRIC_READ(m->data) != DATA_LIVE;
}
static inline uint32_t member_majority(const struct member *m)
{
    return (m->voters.n_others + m->voters.self) / 2 + 1;
}

/* A member_boot is the recovered state from which member_open() creates the Raft engine and the
 * entry cache. */
struct member_boot {
    struct raft_boot boot;
    /* Index and term of the last entry that is applied to the store. */
    uint64_t applied, applied_term;
    /* For each of boot.entries, the WAL positions of its frame and of its atomic batch. */
    const uint64_t *positions, *batch_positions;
};
int member_open(struct group *group, const struct member_boot *boot, struct error *error);
void member_close(struct group *group);
/* member_bootstrap() starts a new group on one of its initial members. It writes config as the
 * first entry of the Raft log and waits until that is durable. */
int member_bootstrap(struct group *group, const struct raft_config *config, struct error *error);
/* member_advance() reports durable entries to the engine and applies committed entries. If queue is
 * NULL, nothing is applied. */
void member_advance(struct submit_queue *queue, struct group *group);
/* member_receive() processes a Raft message from a peer. It takes the group's lock. */
int member_receive(struct submit_queue *queue, struct group *group, struct peer *peer,
                   struct slice payload, uint64_t now_ms, struct error *error);
/* member_tick() runs the group's timers. It takes the group's lock. */
void member_tick(struct submit_queue *queue, struct group *group, uint64_t now_ms);
/* member_change() and member_transfer() call raft_change() and raft_transfer() and process the
 * resulting update. They take the group's lock. */
int member_change(struct submit_queue *queue, struct group *group, enum raft_change change,
                  const struct raft_member *member, uint64_t now_ms, struct error *error);
int member_transfer(struct submit_queue *queue, struct group *group, uint64_t id, uint64_t now_ms,
                    struct error *error);
/* member_recall() returns the requests proposed here, and the waiting reads, to their forwarding
 * sessions so that they are sent again. If their entries are committed anyway, they are applied
 * from their payloads. */
void member_recall(struct group *group);
/* member_step_down() calls member_recall() on a node that is no longer the leader. It returns
 * false, and recalls nothing yet, if only this node can complete some of the requests. The next
 * leader's log will soon show whether they are committed. */
bool member_step_down(struct group *group);
/* member_forget() drops the group's data and Raft log after this node has ceased to be a member. It
 * takes the group's lock. */
int member_forget(struct submit_queue *queue, struct group *group, struct error *error);

/* ---- member_ready.c, member_post.c ----------------------------------------------------------- */

/* member_handle_ready() carries out an update from the engine (etcd calls this a "Ready"). It
 * writes to the WAL, sends messages and records state changes. */
void member_handle_ready(struct group *group, const struct raft_update *update);
/* member_read_config() refreshes member.voters from the engine's latest configuration. */
void member_read_config(struct group *group);
/* member_submit() proposes a command. On success the command is in the log and entry, unless it is
 * NULL, is in the group's queue. LOOM_E_BUSY and LOOM_E_STATE mean that this node cannot propose at
 * the moment. */
int member_submit(struct group *group, struct slice payload, struct entry *entry);
/* member_submit_barrier() proposes an entry that changes no data. It returns the entry's index, or
 * 0 if this node cannot propose at the moment. */
uint64_t member_submit_barrier(struct group *group, struct slice payload);
/* member_send() sends one message of an update, or holds it until the term and vote are durable.
 * member_send_held() sends the held messages if the term and vote have become durable.
 * member_drop_held() discards the held messages. */
void member_send(struct group *group, const struct raft_message *message);
void member_send_held(struct group *group);
void member_drop_held(struct member *member);

#endif
