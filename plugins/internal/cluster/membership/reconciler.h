/* The reconciler moves Raft groups between nodes until they match the placement of the hash ring.
 * This header is shared by reconciler.c, membership_table.c, membership_change.c and admin.c.
 *
 *   LINK_RECONCILE  u8 kind, then:
 *     PROPOSE       a membership command (members.h), for the leader of the membership group
 *     REPORT        u64 epoch | u16 n | n x (u16 group | u64 term | u8 done | u8 n | n x u64 id |
 *                   u8 step | u64 id | u8 voters)     see plan.h for the step and its id
 *                   A leader sends the status of its groups to all peers every second and
 *                   whenever a plan changes.
 *     QUERY_MEMBER  u16 group | u64 time     is the sender still a member of the group?
 *     NOT_MEMBER    u16 group | u64 time     the reply if it is not. The split history
 *                                          (split.h) follows.
 *     TRANSFER      u16 group | u64 id       transfer leadership to this node
 *     HOLD          u16 group                keep the leadership for some time
 *     DRAIN         u8 on
 *     REBALANCE
 *     LOG_ENDS      see force_new_cluster.c
 *     BARRIER, BARRIER_REPLY   see barrier.c
 *     LEVELS        see level_report.h */
#ifndef PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_RECONCILER_H
#define PLUGINS_INTERNAL_CLUSTER_MEMBERSHIP_RECONCILER_H

#include "plugins/internal/cluster/membership/membership.h"
#include "plugins/internal/cluster/placement/plan.h"
#include "plugins/internal/cluster/transport/peer_message.h"

#define RECONCILE_BOOTSTRAP_TICK_MS                                                                \
    10u                          /* Interval between ticks until the cluster opens to clients. */
#define RECONCILE_FRESH_MS 5000u /* A report older than this is ignored. */
#define RECONCILE_MEMBERS_MAX CLUSTER_GROUP_MEMBERS_MAX

/* The latest status that a leader reported for its group. */
struct report {
    uint64_t received_ms; /* Time when the report was received, or 0 if there is none. */
    uint64_t term, epoch;
    bool done;                           /* True if the members match the placement of the ring. */
    uint32_t n, n_voters;                /* Numbers of members and of voters. */
    uint64_t ids[RECONCILE_MEMBERS_MAX]; /* The voters come first. */
    struct plan plan;
};

/* The state that membership_change.c keeps for one group. */
struct membership_change {
    /* Result of the last tick. It is zeroed if this node was not the leader. */
    struct report report;
    uint64_t unsteady_ms; /* Last time that the preferred leader was unable to lead the group. */
    /* Until this time, leadership stays here because an operator requested it. Relaxed atomic. */
    uint64_t hold_until_ms;
    uint64_t
        requested_leader; /* Id of the node that an operator requested as leader, or 0. Atomic. */
    uint64_t queried_ms;  /* Time of the last RECONCILE_QUERY_MEMBER message for this group. */
};

struct barrier { /* The state of the barrier rounds (barrier.c). */
    /* Numbers of the last requested and the last completed round. Atomic. */
    uint64_t requested, reached;
    /* Number of the current round, which is complete when it equals `reached`. Only the cluster
     * thread uses it. */
    uint64_t running;
    struct barrier_group {
        /* Time of the request, and position of the barrier entry. index is 0 until the leader
         * replies. */
        uint64_t requested_ms, term, index;
        bool done;
    } groups[CLUSTER_GROUPS_MAX];
    /* For each group, the barrier entry that was applied in the last round, or 0. Atomic. */
    uint64_t passed[CLUSTER_GROUPS_MAX];
};

struct reconciler {
    /* Storage for cluster->members and cluster->groups->applied_members. */
    struct members newest, applied;
    struct members incoming; /* Scratch space for decoding a LINK_MEMBERS message. */
    /* `ring` is the placement computed from the membership table of this epoch. */
    uint64_t placed_epoch;
    struct ring ring;
    /* The read replicas of that table, and the ids and failure domains of all its nodes. */
    uint32_t n_readers, n_placed;
    uint64_t readers[MEMBERS_READERS_MAX], placed_ids[MEMBERS_MAX];
    uint8_t domains[MEMBERS_MAX];
    struct report reports[CLUSTER_GROUPS_MAX]; /* Protected by cluster->lock. */
    struct membership_change changes[CLUSTER_GROUPS_MAX];
    struct barrier barrier;
    uint32_t drained, rebalance; /* Flags set by operator commands. Atomic. */
    bool checked; /* True once the file `members` has been checked against the cluster id. */
    uint64_t next_ms, next_report_ms, next_save_ms, next_proposal_ms, next_removed_ms;
    uint64_t next_leave_ms, next_stranded_ms;
    /* True once this process has seen itself as an active member in a current table. */
    bool was_active;
    bool is_departing; /* True once this stopping node waits for its own removal. */
    uint64_t saved_epoch, proposed_epoch;
    uint64_t spread_id; /* The last settings record that membership_table_spread() has handled. */
    /* Time since which this node has led the membership group without any node joining. */
    uint64_t watched_ms;
    uint64_t watched_n_joined;
    bool proposed;
};

/* reconciler_placement() points *ret to the ids of the desired members of a group, preferred leader
 * first. It returns their number, or 0 if the placement is not known. */
uint32_t reconciler_placement(const struct cluster *c, uint32_t group, const uint64_t **ret);
/* reconciler_send() sends a LINK_RECONCILE message with a group index and `n` 64-bit numbers. `n`
 * is at most 3. */
void reconciler_send(struct peer *peer, enum reconciler_kind kind, uint32_t group,
                     const uint64_t *numbers, size_t n);
/* report_is_current() returns true if the report is recent and based on the newest membership table
 * that this node has. The caller holds c->lock. */
bool report_is_current(const struct cluster *c, const struct report *report);
/* report_has_member() returns true if the report lists node `id` as a member. */
bool report_has_member(const struct report *report, uint64_t id);
/* cluster_is_led() returns true if the group's last known leader is this node or a reachable peer.
 * It may take the group's lock. */
bool cluster_is_led(struct cluster *c, uint32_t group);

/* membership_table_tick() proposes the next pending change of the membership table, if this node
 * leads the membership group. */
void membership_table_tick(struct cluster *c, uint64_t now_ms);
/* membership_table_leave() requests the removal of this node if it is scaled away. It returns true
 * while the node should wait for that removal, and must be called again. */
bool membership_table_leave(struct cluster *c, uint64_t now_ms);
/* membership_table_read() and membership_table_save() read and write the file `members`, which
 * caches the membership table across restarts. */
void membership_table_read(struct cluster *c);
void membership_table_save(struct cluster *c, uint64_t now_ms);
/* membership_table_spread() saves a table with a new settings record at once, because a client may
 * be waiting. The leader of the membership group also sends it to all peers. */
void membership_table_spread(struct cluster *c, uint64_t now_ms);
/* membership_table_send() sends our membership table to the peer, unless it was sent very
 * recently. */
void membership_table_send(struct cluster *c, struct peer *peer, uint64_t now_ms);

/* membership_tick() executes one step for each group that this node leads. `fresh` is true if
 * reconciler_placement() is up to date. It returns true if a plan has changed. */
bool membership_tick(struct cluster *c, bool fresh, uint64_t now_ms);
/* membership_query_stale() queries the leaders of groups that this node seems to have been removed
 * from. membership_receive_query() answers such a query on the leader.
 * membership_receive_not_member() handles the answer and deletes the local replica. */
void membership_query_stale(struct cluster *c, uint64_t now_ms);
void membership_receive_query(struct cluster *c, struct peer *peer, uint32_t group,
                              uint64_t when_ms);
void membership_receive_not_member(struct cluster *c, uint32_t group, struct unpack *u,
                                   uint64_t now_ms);

void barrier_tick(struct cluster *c, uint64_t now_ms);
/* barrier_receive_request() appends a barrier entry for a peer if this node leads the group.
 * barrier_receive_reply() handles the leader's reply. */
void barrier_receive_request(struct cluster *c, struct peer *peer, uint32_t group, uint64_t number);
void barrier_receive_reply(struct cluster *c, uint32_t group, struct unpack *u);

int reconciler_open(struct cluster *c, struct error *error);
void reconciler_close(struct cluster *c);
void reconciler_tick(struct cluster *c, uint64_t now_ms);
/* reconciler_take_group() reads the group with which a message begins. It returns false if this
 * node does not know that group. The message is then ignored. */
bool reconciler_take_group(struct peer_message *m, uint32_t *ret);
peer_handler reconciler_on_proposal, reconciler_on_report;
/* These functions handle the requests of operators. Any thread may call them. */
peer_handler reconciler_on_transfer, reconciler_on_hold, reconciler_on_drain,
    reconciler_on_rebalance;
int reconciler_receive_members(struct cluster *c, struct peer *peer, struct loom_slice payload,
                               struct error *error); /* Handles a LINK_MEMBERS message. */
/* reconciler_drained() returns true if this node must not lead any group, because an operator
 * drained it, its disk is full or stalled, or it cannot apply the cluster-wide settings. */
bool reconciler_drained(const struct cluster *c);
/* membership_table_command() builds a command of the given kind with all details of `peer`, or of
 * this node if `peer` is NULL. The cluster fields come from the file `cluster`. For MEMBERS_DETACH,
 * the caller must still set the text. */
struct members_command membership_table_command(const struct cluster *c, enum members_kind kind,
                                                const struct peer *peer);
/* membership_table_propose() submits a command to the leader of the membership group, which may be
 * another node. A result of 0 means that the command was submitted, not that it is committed.
 * Errors: LOOM_E_STATE if it cannot be submitted now, and LOOM_E_INVALID if the command is
 * invalid. */
int membership_table_propose(struct cluster *c, const struct members_command *command,
                             struct error *error);

#endif
