/* plan.h - the next step of one group towards where it belongs: view and wish in, one step out.
 *
 * The first of these that is due is taken:
 *
 *   its leader is asked to go    by an operator, or to stop: leadership is handed over
 *   a voter's disk is gone       it is removed: it would only make a majority larger
 *   a standby is not wanted      it is removed
 *   a standby is wanted          it catches up, then votes
 *   a wanted node is missing     it becomes a standby      (in few groups at once: it costs a copy)
 *   all that are wanted vote     another voter is removed; the leader hands over to be removed
 *   the members are right        leadership goes to the preferred node
 *
 * Whatever the view: no change of members begins while another is under way; after a change more
 * than half of the voters answer; the same view and wish give the same plan.  So a leader needs no
 * memory, and the next one goes on where the last one stopped.
 *
 * Thread: [any-thread], pure.
 */
#ifndef PLUGINS_WAL_REPLICA_PLACEMENT_PLAN_H
#define PLUGINS_WAL_REPLICA_PLACEMENT_PLAN_H

#include "plugins/wal/replica/placement/ring.h"
#include "plugins/wal/replica/raft/adapter.h"

enum plan_role { PLAN_OUTSIDE, PLAN_STANDBY, PLAN_VOTER };

struct plan_node {
    uint64_t id;
    enum plan_role role;
    enum adapter_catch_up catching;
    uint64_t lag; /* entries that it lacks */
    bool linked;
    bool answers; /* within the last election timeout: a link may be dead without our knowing */
    bool willing; /* to lead: it is not stopping, drained or quarantined */
    bool lost;    /* it was removed, or another node has taken its name: it never comes back */
};

struct plan_view { /* the leader's */
    uint64_t self;
    uint32_t n;
    struct plan_node nodes[ADAPTER_MEMBERS_MAX + RING_REPLICAS_MAX]; /* members, and the wanted */
    bool changing, transferring; /* the last change is not committed; it is being handed over */
    bool steady;                 /* the preferred node has been able to lead for a while */
    bool may_add, may_transfer;  /* not too many other groups do so now */
};

struct plan_wish {
    const uint64_t *ids; /* the voters, the preferred leader first */
    uint32_t n;          /* 0: not known */
    uint64_t asked;      /* an operator wants this node to lead; 0: none */
    bool held;           /* an operator wants the leader to stay */
    bool resign;         /* the leader is to lead nothing */
};

/* The numbers are those of a report: reconciler.h. */
enum plan_step {
    PLAN_DONE,
    PLAN_ADD,
    PLAN_CATCH_UP,
    PLAN_PROMOTE,
    PLAN_REMOVE,
    PLAN_TRANSFER,
    /* No action, for a reason that passes by itself, */
    PLAN_WAIT_COMMIT,
    PLAN_WAIT_TRANSFER,
    PLAN_WAIT_CATCH_UP,
    PLAN_WAIT_TURN,
    PLAN_WAIT_STEADY,
    PLAN_WAIT_REGISTRY,
    /* or for one that may last. */
    PLAN_WAIT_NODE,
    PLAN_WAIT_MAJORITY,
    PLAN_WAIT_HEIR,
    PLAN_WAIT_PREFERRED,
    PLAN_WAIT_OPERATOR,
    PLAN_STEPS
};

struct plan {
    enum plan_step step;
    uint64_t id; /* of the node that it is about; 0: none */
};

struct plan plan_group(const struct plan_view *view, const struct plan_wish *wish);
/* plan_is_placed - the members are those that are wanted, and all vote. */
bool plan_is_placed(const struct plan_view *view, const struct plan_wish *wish);
bool plan_wants(const struct plan_wish *wish, uint64_t id);
const struct plan_node *plan_find(const struct plan_view *view, uint64_t id); /* NULL: not there */
/* plan_text - for operators: what the group does.  The node's name may follow, after a colon. */
const char *plan_text(enum plan_step step);

#endif
