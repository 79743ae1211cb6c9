/* A struct member is the state of one Raft group on one node of a cluster. The comment on each part
 * names the file that maintains it.
 *
 * Thread: The caller holds the group's lock unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_MEMBER_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_MEMBER_H

#include "plugins/internal/cluster/group/entry_cache.h"
#include "plugins/internal/cluster/group/follower.h"
#include "plugins/internal/cluster/group/forward_sessions.h"
#include "plugins/internal/cluster/group/membership_table.h"
#include "plugins/internal/cluster/group/reads.h"
#include "plugins/internal/wal/files/snapshot.h"

/* The voters of the latest configuration, committed or not (member_ready.c). */
struct voters {
    uint64_t others[RAFT_MEMBERS_MAX]; /* The other voters, followed by the other learners. */
    uint32_t n_others, n_learners;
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
    /* For each peer, the range of entries last sent over the connection `connection_id`. */
    struct sent {
        uint64_t connection_id, term, first, last, ms;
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

/* The state of the group's data in the store (install_receive.c). */
enum member_data {
    DATA_LIVE, /* The data matches the Raft log. */
    /* Another node's snapshot is partly loaded. No checkpoint may be taken meanwhile. */
    DATA_LOADING,
    /* Another node's snapshot is fully loaded, but no local snapshot contains it yet. */
    DATA_UNSAVED
};

/* A job is work on the group's data that another thread leaves to the worker, because it needs
 * partition locks or takes time in proportion to the data. */
enum member_job {
    JOB_CLEAR = 1,   /* Remove the keys of a group that this node has left. */
    JOB_INSTALL = 2, /* Load the next part of another node's snapshot. */
    JOB_SCRUB = 4,   /* Do the next step of a scrub. */
    JOB_SEARCH = 8,  /* Continue the search for the key that makes two digests differ. */
    JOB_SPLIT = 16,  /* Halve a group of which this node has no replica. */
    JOB_MISSING = 32 /* Log the evictions of the recovery, or drop the keys that it has left. */
};

/* A leadership transfer that waits for the leader's batches to be committed (member.c). */
struct handover {
    uint64_t id; /* The next leader, or 0 if no transfer is waiting. */
    uint64_t until_ms;
    bool is_urgent; /* True if the transfer does not wait for a slow command. */
};

/* A barrier that the worker proposes after the current batch (member_ready.c). */
struct wanted_barrier {
    uint64_t term; /* The term in which it was requested, or 0 if none is wanted. */
    size_t bytes;
    char payload[16];
};

/* The state of the group's splits (split.c). */
struct member_split {
    uint64_t proposed_index; /* The split that this leader has proposed last, or 0. */
    /* The entries up to this split are applied even while a repair is awaited. */
    uint64_t needed_index;
    uint32_t wanted_depth; /* The depth that JOB_SPLIT is to reach. */
    bool is_halving;       /* True during JOB_SPLIT. Raft messages are ignored meanwhile. */
    bool is_unsaved;       /* True while a restart would forget that this child exists (atomic). */
    /* The end (atomic) and the latest start of this node's attempts to become the first leader. */
    uint64_t campaign_until_ms, campaign_ms;
};

/* The worker's wait for the memory to apply an entry or to load a snapshot (member_apply.c). */
struct memory_wait {
    uint64_t until_ms; /* The end of the wait, or 0 if the last attempt has succeeded. */
    uint64_t retry_ms; /* The time of the next attempt, or 0 if it is due. */
    uint32_t jobs;     /* The jobs that become due at retry_ms. */
    bool has_timed_out;
};

struct member {
    struct entry_cache cache;
    struct voters voters;
    struct election election;
    struct outbox outbox;
    struct lease lease;
    struct staleness staleness;
    struct reads reads;
    struct follower follower;
    struct forward_sessions sessions;
    struct handover handover;
    struct wanted_barrier wanted_barrier;
    struct member_split split;
    struct memory_wait memory_wait;
    bool awaits_tick;      /* True from a full-size part until the next member_tick(). */
    uint32_t jobs;         /* The bits of enum member_job that are due. */
    enum member_data data; /* Other threads read this atomically. */
    uint64_t n_resets;     /* It grows before the data are replaced or removed (atomic). */
    bool
        /* True for the membership group, which has no partitions (membership_table.h). */
        is_membership_group;
    /* member_advance.c maintains the following members. */
    uint64_t leads;         /* Atomic. Read it with member_leads(). */
    uint64_t ready_applied; /* A new leader may serve reads once this index is applied. */
    uint64_t barrier_index; /* The leader opens no batch until this entry is applied. */
    bool is_applying;       /* True while the worker applies the next entry. */
    /* Time at which a follower wakes a worker for its committed entries, or 0 (atomic). */
    uint64_t apply_due_ms;
    uint64_t hinted;       /* Commit index last written to the WAL in a WAL_COMMIT frame. */
    uint64_t hinted_bytes; /* The value of cache.appended_bytes at that time. */
};

static inline struct cluster *cluster_of(const struct group *g) { return g->wal_node->cluster; }
static inline const struct member_hooks *hooks_of(const struct group *g)
{
    return cluster_of(g)->groups->hooks;
}
/* member_leads() returns true if this node is the group's leader, is ready, and accepts proposals.
 * Any thread may call this function and member_installing(). */
static inline bool member_leads(const struct group *g) { return LOAD_ACQUIRE(g->member->leads); }
static inline bool member_installing(const struct member *m)
{
    return LOAD_RELAXED(m->data) != DATA_LIVE;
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
/* A lost group restarts with entry 1 (lost_groups.c), in a term that is a multiple of this. */
#define MEMBER_RESTART_TERMS (UINT64_C(1) << 16)
/* member_may_use_snapshot() returns false if a snapshot whose last entry has this term may be from
 * before such a restart. Its indexes then belong to another log. It needs no lock. */
static inline bool member_may_use_snapshot(const struct group *group, uint64_t term)
{
    return term / MEMBER_RESTART_TERMS >=
           LOAD_RELAXED(group->member->election.term) / MEMBER_RESTART_TERMS;
}
/* member_bootstrap() starts a new group on one of its initial members. It writes config as the
 * first entry of the Raft log and waits until that is durable. */
int member_bootstrap(struct group *group, const struct raft_config *config, uint64_t term,
                     struct error *error);
/* member_advance() reports durable entries to the engine, releases committed batches, and wakes a
 * worker if there is work. If queue is NULL, nothing is released. It never releases the lock. */
void member_advance(struct submit_queue *queue, struct group *group);
/* member_prepay() calls mem_prepay() for the worker's next step, given the size of its input and
 * the growth that the input declares. If it returns false, the step must be left for later.
 * Otherwise the caller calls mem_prepay_end() after the step. */
bool member_prepay(struct group *group, uint64_t input_bytes, uint64_t growth_bytes);
/* member_is_drained() returns true if no batch of this leader is being executed or awaits its
 * commit. */
bool member_is_drained(const struct group *group);
/* member_admits_messages() returns true if this node may take the entries and the snapshots of the
 * group. The caller holds no lock. */
bool member_admits_messages(struct group *group);
/* member_receive() processes a Raft message from a peer. It takes the group's lock. */
int member_receive(struct submit_queue *queue, struct group *group, struct peer *peer,
                   struct loom_slice payload, uint64_t now_ms, struct error *error);
/* member_tick() runs the group's timers. It takes the group's lock. */
void member_tick(struct submit_queue *queue, struct group *group, uint64_t now_ms);
/* member_change() and member_transfer() call raft_change() and raft_transfer() and process the
 * resulting update. They take the group's lock. If the leader has unresolved batches,
 * member_transfer() only stops it from opening more. The transfer then begins when they are
 * committed, or after one election timeout. */
int member_change(struct submit_queue *queue, struct group *group, enum raft_change change,
                  const struct raft_member *member, uint64_t now_ms, struct error *error);
int member_transfer(struct submit_queue *queue, struct group *group, uint64_t id, uint64_t now_ms,
                    struct error *error);
/* member_transfer_planned() is member_transfer() for a healthy leader. Its election timeout counts
 * only from the end of a running batch, whose slow command would otherwise fail. The transfer is
 * dropped if the target fails meanwhile. */
int member_transfer_planned(struct submit_queue *queue, struct group *group, uint64_t id,
                            uint64_t now_ms, struct error *error);
/* member_recall() abandons all batches (group.h). Their requests and the waiting reads return to
 * their forwarding sessions, so that they are sent again. The leader's tickets are denied. It
 * returns false if the worker still has requests, which it returns when its batch ends. */
bool member_recall(struct group *group);
/* member_drop_batches() calls member_recall() and frees the batches without an undo, because the
 * group's data are about to be replaced. The group must have no worker. */
void member_drop_batches(struct group *group);
/* member_forget() drops the group's Raft log after this node has ceased to be a member, and makes
 * the worker remove the data. It takes the group's lock. LOOM_E_BUSY means that it must be called
 * again. */
int member_forget(struct submit_queue *queue, struct group *group, struct error *error);

/* ---- member_write.c
 * --------------------------------------------------------------------------- */

/* member_may_execute() returns true if this node is the leader and may open a batch. */
bool member_may_execute(const struct group *group);
/* member_may_read() returns true if this node is the leader and may open a batch without writes. */
bool member_may_read(const struct group *group);
/* member_execute() executes requests and any due housekeeping as one batch, and begins to propose
 * it. The caller is the group's worker, and the lock is released meanwhile. */
void member_execute(struct submit_queue *queue, struct group *group, struct request *requests);
/* member_propose_next() proposes the next part of the batch that member_unproposed() returns. It
 * returns false if it cannot. */
bool member_propose_next(struct group *group);
/* member_is_yielding() returns true if the worker must let the cluster thread run before
 * the next part. A part is compressed and copied with the group's lock held. That lock is not fair,
 * so a long series of parts would stop the heartbeats of all groups. */
bool member_is_yielding(const struct group *group);

/* ---- member_apply.c
 * --------------------------------------------------------------------------- */

/* member_is_paused() returns true if nothing is applied, because a snapshot will replace the
 * data. */
bool member_is_paused(const struct group *group);
/* member_pass_committed() advances over the committed entries that need no worker. */
void member_pass_committed(struct submit_queue *queue, struct group *group);
/* member_has_entries() returns true if a committed entry needs the worker. member_apply() applies
 * some such entries, and returns false if there are none. The lock is released meanwhile. */
bool member_has_entries(const struct group *group);
bool member_apply(struct submit_queue *queue, struct group *group);
/* member_undo() is group_undo_batches() with an error message. It fails only if the operating
 * system has refused memory or a data type is faulty. The node must then stop. */
int member_undo(struct group *group, struct error *error);

/* ---- member_ready.c, member_post.c ----------------------------------------------------------- */

/* member_handle_ready() carries out an update from the engine (etcd calls this a "Ready"). It
 * writes to the WAL, sends messages and records state changes. */
void member_handle_ready(struct group *group, const struct raft_update *update);
/* member_write_meta() logs a term and a vote. Messages are held until they are durable. */
void member_write_meta(struct group *group, uint64_t term, uint64_t vote);
/* member_read_config() refreshes member.voters from the engine's latest configuration. */
void member_read_config(struct group *group);
/* member_submit() proposes an entry, which then has the index raft_last_index(). LOOM_E_BUSY and
 * LOOM_E_STATE mean that this node cannot propose at the moment. */
int member_submit(struct group *group, enum raft_entry_type type, struct loom_slice payload);
/* member_submit_barrier() proposes an entry that changes no data. It returns the entry's index, or
 * 0 if this node cannot propose at the moment. */
uint64_t member_submit_barrier(struct group *group, struct loom_slice payload);
/* member_request_barrier() is member_submit_barrier() for a leader's other threads. If a batch is
 * in the way, it leaves the barrier to the worker, which calls member_propose_barrier() between
 * batches. It then returns the index of the next entry, which is the barrier or precedes it. */
uint64_t member_request_barrier(struct group *group, struct loom_slice payload);
bool member_propose_barrier(struct group *group);
/* member_send() sends one message of an update, or holds it until the term and vote are durable.
 * member_send_held() sends the held messages if the term and vote have become durable.
 * member_drop_held() discards the held messages. */
void member_send(struct group *group, const struct raft_message *message);
void member_send_held(struct group *group);
void member_drop_held(struct member *member);
/* member_add_job() makes the group's worker do a job soon. */
void member_add_job(struct group *group, enum member_job job);
/* member_unproposed() returns the sealed batch that is not completely proposed yet, or NULL. */
struct write_batch *member_unproposed(const struct group *group);
/* member_abandon() returns the requests of a batch to their sessions. */
void member_abandon(struct group *group, struct write_batch *batch);

#endif
