/* The planner chooses the next step that moves one Raft group towards its desired members and
 * leader. Its inputs are the leader's view of the group and the desired state. A learner is a
 * non-voting member.
 *
 * The first rule that applies determines the step:
 *
 *   an operator or a shutdown displaces the leader   transfer leadership
 *   a desired voter can do more than the leader      transfer leadership, even if it is pinned
 *   a voter's disk is permanently lost               remove it: it only enlarges the majority
 *   the group is too wide                            split it, once no learner is catching up
 *   a learner is not desired                         remove it
 *   a voter has a successor in its failure domain    remove it, so that the domain has one vote
 *   a learner is desired                             let it catch up, then promote it to voter
 *   a desired node is missing                        add it as a learner (in few groups at a time,
 *                                                    because the group's data must be copied)
 *   all desired nodes are voters                     remove another voter; if that is the leader,
 *                                                    transfer leadership first
 *   a read replica is missing                        add it as a learner, which it remains
 *   the members are as desired                       transfer leadership to the preferred node
 *
 * A voter that has the data is not removed while a desired voter lacks them.
 *
 * Three properties hold for every input. No membership change starts while another is in progress.
 * After a change, a majority of the voters is responsive. The same inputs give the same plan. A
 * leader therefore keeps no planning state, and a new leader continues where its predecessor
 * stopped.
 *
 * Thread: [any-thread]. The functions are pure. */
#ifndef PLUGINS_INTERNAL_CLUSTER_PLACEMENT_PLAN_H
#define PLUGINS_INTERNAL_CLUSTER_PLACEMENT_PLAN_H

#include "plugins/internal/cluster/placement/members.h"
#include "plugins/internal/cluster/raft/raft.h"

enum plan_role { PLAN_OUTSIDE, PLAN_LEARNER, PLAN_VOTER };

/* Whether a node has enough memory for the keys that it would get. */
enum plan_fit { PLAN_FIT_ENOUGH, PLAN_FIT_UNKNOWN, PLAN_FIT_TOO_SMALL };

struct plan_node {
    uint64_t id;
    enum plan_role role;
    enum plan_fit fit; /* It is set only for a node that is not a member yet. */
    enum raft_catch_up catching;
    uint64_t lag;     /* Number of log entries that the node lacks. */
    bool has_backlog; /* True if it has many entries that it has not applied yet. */
    bool lacks_data;  /* True for a voter that has no usable copy of the data yet. */
    bool linked;
    /* True if the node responded within the last election timeout. A connection can be dead without
     * having been closed. */
    bool responsive;
    bool may_lead; /* True if the node may lead: it is not stopping, drained or quarantined. */
    /* True if the node will never return: it was removed, or another node has taken its name. */
    bool lost;
    uint32_t penalty;     /* What the node cannot do as a leader (membership/fitness.h). */
    bool is_fitter;       /* True if its penalty has been lower than the leader's for some time. */
    bool is_on_probation; /* True if it has recently had a higher penalty than another node. */
    uint32_t domain;      /* The number of its failure domain (ring.h), or 0 if that is unknown. */
};

struct plan_view { /* The state of a group as its leader sees it. */
    uint64_t self;
    uint32_t n;
    /* The current members and the desired nodes. */
    struct plan_node nodes[RAFT_MEMBERS_MAX + RING_REPLICAS_MAX + MEMBERS_READERS_MAX];
    /* True while a membership change is uncommitted, and while a leadership transfer is in
     * progress, respectively. */
    bool changing, transferring;
    bool steady; /* True if the preferred leader has been able to lead for some time. */
    /* True if few enough other groups are adding a member or transferring leadership,
     * respectively. */
    bool may_add, may_transfer;
    bool is_consistent; /* False if the replicas differ in their data or settings. */
};

/* The desired members and leader of a group. */
struct plan_desired {
    const uint64_t *ids;       /* Ids of the desired voters, with the preferred leader first. */
    uint32_t n;                /* Number of ids, or 0 if the placement is not known. */
    uint64_t requested_leader; /* Id of the node that an operator requested as leader, or 0. */
    bool leader_pinned;        /* True if an operator chose the current leader, so it stays. */
    bool split;                /* True if the group should be halved. */
    bool resign;               /* True if the current leader should not lead any group. */
    const uint64_t *readers;   /* Ids of the read replicas, which are desired as learners. */
    uint32_t n_readers;
};

/* The numbers of these steps are sent to other nodes in status reports (reconciler.h). */
enum plan_step {
    PLAN_DONE,
    PLAN_ADD,
    PLAN_CATCH_UP,
    PLAN_PROMOTE,
    PLAN_REMOVE,
    PLAN_TRANSFER,
    /* The following steps wait for a condition that resolves itself. */
    PLAN_WAIT_COMMIT,
    PLAN_WAIT_TRANSFER,
    PLAN_WAIT_CATCH_UP,
    PLAN_WAIT_OTHER_GROUPS,
    PLAN_WAIT_STEADY,
    PLAN_WAIT_MEMBERSHIP,
    /* The following steps wait for a condition that may persist. */
    PLAN_WAIT_NODE,
    PLAN_WAIT_MAJORITY,
    PLAN_WAIT_TRANSFER_TARGET,
    PLAN_WAIT_PREFERRED,
    PLAN_WAIT_OPERATOR,
    PLAN_SPLIT,
    PLAN_WAIT_CHECK,
    PLAN_WAIT_READER_MEMORY,
    PLAN_WAIT_MEMORY,
    PLAN_WAIT_DATA,
    PLAN_WAIT_FITNESS,
    PLAN_STEPS
};

struct plan {
    enum plan_step step;
    uint64_t id; /* Id of the node that the step concerns, or 0. */
};

/* plan_group() returns the next step for the group, or the reason why it has to wait. */
struct plan plan_group(const struct plan_view *view, const struct plan_desired *desired);
/* plan_is_placed() returns true if the members are exactly the desired voters and read replicas. */
bool plan_is_placed(const struct plan_view *view, const struct plan_desired *desired);
/* plan_is_desired() returns true if node `id` is one of the desired voters. */
bool plan_is_desired(const struct plan_desired *desired, uint64_t id);
bool plan_is_reader(const struct plan_desired *desired, uint64_t id);
/* Returns NULL if the node is not in the view. */
const struct plan_node *plan_find(const struct plan_view *view, uint64_t id);
/* plan_text() describes a step for operators, as a phrase with the group as its subject. The caller
 * may append a colon and the name of the node. */
const char *plan_text(enum plan_step step);

#endif
