/* This file implements the planner for membership changes and leadership transfers (plan.h). */
#include "plugins/internal/cluster/placement/plan.h"

/* A learner may lack at most this many entries when it is promoted to voter. */
#define PROMOTE_LAG 256u
/* The preferred leader may lack at most this many entries when leadership moves to it only for
 * balance. */
#define PREFERRED_LAG 100u

const char *plan_text(enum plan_step step)
{
    static const char *const texts[PLAN_STEPS] = {
        [PLAN_DONE] = "",
        [PLAN_ADD] = "adds a learner",
        [PLAN_CATCH_UP] = "replicates to a learner",
        [PLAN_PROMOTE] = "promotes a learner to voter",
        [PLAN_REMOVE] = "removes a member",
        [PLAN_TRANSFER] = "transfers leadership",
        [PLAN_WAIT_COMMIT] = "waits for the last membership change to commit",
        [PLAN_WAIT_TRANSFER] = "waits for the leadership transfer to complete",
        [PLAN_WAIT_DATA] = "waits for a voter to get its data",
        [PLAN_WAIT_CATCH_UP] = "waits for a learner to catch up",
        [PLAN_WAIT_OTHER_GROUPS] = "waits for other groups to finish moving",
        [PLAN_WAIT_STEADY] = "waits for the preferred leader to be stable",
        [PLAN_WAIT_MEMBERSHIP] = "waits for the latest membership table",
        [PLAN_WAIT_NODE] = "waits for an unreachable node",
        [PLAN_WAIT_MAJORITY] =
            "waits because the next change would leave no reachable majority of voters",
        [PLAN_WAIT_TRANSFER_TARGET] = "waits for a voter that can take over leadership",
        [PLAN_WAIT_PREFERRED] =
            "waits for the preferred leader, which is unreachable, lagging or drained",
        [PLAN_WAIT_OPERATOR] =
            "keeps the leader chosen by an operator instead of the preferred leader",
        [PLAN_SPLIT] = "splits in two",
        [PLAN_WAIT_CHECK] = "waits with its split until its replicas are consistent",
        [PLAN_WAIT_READER_MEMORY] =
            "does not add a read replica whose memory limit is too small for all keys",
        [PLAN_WAIT_MEMORY] = "does not add a node whose limits are too small for the restored keys",
        [PLAN_WAIT_FITNESS] =
            "waits until the preferred leader has reached its peers and sources for a minute",
    };

    return texts[step];
}

const struct plan_node *plan_find(const struct plan_view *view, uint64_t id)
{
    for (uint32_t i = 0; i < view->n; i++)
        if (view->nodes[i].id == id) return &view->nodes[i];
    return NULL;
}

bool plan_is_desired(const struct plan_desired *desired, uint64_t id)
{
    for (uint32_t i = 0; i < desired->n; i++)
        if (desired->ids[i] == id) return true;
    return false;
}

bool plan_is_reader(const struct plan_desired *desired, uint64_t id)
{
    for (uint32_t i = 0; i < desired->n_readers; i++)
        if (desired->readers[i] == id) return true;
    return false;
}

bool plan_is_placed(const struct plan_view *view, const struct plan_desired *desired)
{
    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++) {
        bool is_placed_voter = at->role == PLAN_VOTER && plan_is_desired(desired, at->id);
        bool is_placed_reader = at->role == PLAN_LEARNER && plan_is_reader(desired, at->id);

        if (!is_placed_voter && !is_placed_reader) return false;
    }
    return view->n == desired->n + desired->n_readers;
}

/* ---- members --------------------------------------------------------------------------------- */

static bool is_live(const struct plan_view *view, const struct plan_node *node)
{
    return node->id == view->self || (node->linked && node->responsive);
}

/* safe_change() returns `step` if a majority of the resulting voters is responsive. Otherwise it
 * returns PLAN_WAIT_MAJORITY. */
static struct plan safe_change(const struct plan_view *view, enum plan_step step,
                               const struct plan_node *node)
{
    uint32_t n_voters = 0, n_live = 0;

    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++) {
        bool votes = at == node ? step == PLAN_PROMOTE : at->role == PLAN_VOTER;

        n_voters += votes;
        n_live += votes && is_live(view, at);
    }
    return (struct plan){2 * n_live > n_voters ? step : PLAN_WAIT_MAJORITY, node->id};
}

/* The action that one node requires. The most urgent action comes first. */
enum need {
    NEED_END_CATCH_UP, /* The Raft engine accepts no other change until the catch-up ends. */
    NEED_REMOVE_LOST,
    NEED_REMOVE_LEARNER,
    NEED_VOTE,
    NEED_ADD,
    NEED_MEMORY, /* Adding the node would evict restored keys. */
    /* The node is disconnected. No voter that may return is removed before its replacement is a
     * voter. */
    NEED_RETURN,
    NEED_REMOVE_UNREACHABLE,
    NEED_REMOVE,
    NEED_ADD_READER,
    NEED_NOTHING
};

static enum need need_of(const struct plan_view *view, const struct plan_node *node,
                         const struct plan_desired *desired)
{
    bool wanted = plan_is_desired(desired, node->id);

    if (node->id == view->self) return NEED_NOTHING;
    if (node->role == PLAN_VOTER) {
        if (node->lost && !node->linked) return NEED_REMOVE_LOST;
        return wanted ? NEED_NOTHING : is_live(view, node) ? NEED_REMOVE : NEED_REMOVE_UNREACHABLE;
    }
    if (node->catching == RAFT_CATCH_UP_RUNNING) return NEED_END_CATCH_UP;
    /* A read replica that is down must not delay any other change. */
    if (plan_is_reader(desired, node->id))
        return node->role == PLAN_OUTSIDE && node->linked && node->fit == PLAN_FIT_ENOUGH
                   ? NEED_ADD_READER
                   : NEED_NOTHING;
    if (!wanted) return NEED_REMOVE_LEARNER;
    if (node->fit != PLAN_FIT_ENOUGH) return NEED_MEMORY;
    return !node->linked ? NEED_RETURN : node->role == PLAN_LEARNER ? NEED_VOTE : NEED_ADD;
}

/* plan_members() returns the next membership change. It returns PLAN_DONE if no node other than the
 * leader needs a change. */
static struct plan plan_members(const struct plan_view *view, const struct plan_desired *desired)
{
    const struct plan_node *node = NULL;
    enum need first = NEED_NOTHING;

    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++) {
        enum need need = need_of(view, at, desired);

        if (need < first) first = need, node = at;
    }
    if (node == NULL) return (struct plan){PLAN_DONE, 0};
    if (first == NEED_ADD_READER)
        return view->may_add ? safe_change(view, PLAN_ADD, node)
                             : (struct plan){PLAN_WAIT_OTHER_GROUPS, node->id};
    if (!plan_is_desired(desired, node->id) || first == NEED_REMOVE_LOST)
        return safe_change(view, PLAN_REMOVE, node);
    if (!node->linked) return (struct plan){PLAN_WAIT_NODE, node->id};
    if (first == NEED_END_CATCH_UP) return (struct plan){PLAN_WAIT_CATCH_UP, node->id};
    if (first == NEED_MEMORY)
        return (struct plan){
            node->fit == PLAN_FIT_UNKNOWN ? PLAN_WAIT_MEMBERSHIP : PLAN_WAIT_MEMORY, node->id};
    if (first == NEED_ADD)
        return view->may_add ? safe_change(view, PLAN_ADD, node)
                             : (struct plan){PLAN_WAIT_OTHER_GROUPS, node->id};
    if (node->catching == RAFT_CATCH_UP_FINISHED && node->lag <= PROMOTE_LAG)
        return safe_change(view, PLAN_PROMOTE, node);
    return (struct plan){PLAN_CATCH_UP, node->id};
}

/* may_split() returns false while a change is needed that is more urgent than a split. */
static bool may_split(const struct plan_view *view)
{
    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++)
        if (at->role == PLAN_VOTER ? at->lost && !at->linked && at->id != view->self
                                   : at->catching == RAFT_CATCH_UP_RUNNING)
            return false;
    return view->is_consistent;
}

/* ---- the leader ------------------------------------------------------------------------------ */

static bool is_transfer_target(const struct plan_view *view, const struct plan_node *node)
{
    return node != NULL && node->id != view->self && node->role == PLAN_VOTER && node->linked;
}

/* best_transfer_target() picks the most up-to-date voter that may lead. If `desired` is not NULL,
 * only desired voters are considered. It returns PLAN_DONE if there is no candidate.
 *
 * If no candidate is responsive, the plan is to wait. A transfer to a partitioned node would leave
 * clients unserved for an election timeout. */
static struct plan best_transfer_target(const struct plan_view *view,
                                        const struct plan_desired *desired)
{
    struct plan plan = {PLAN_DONE, 0};
    uint64_t lag = UINT64_MAX;

    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++) {
        bool is_unwanted = desired != NULL && !plan_is_desired(desired, at->id);

        if (!is_transfer_target(view, at) || !at->may_lead || is_unwanted) continue;
        uint64_t its_lag = at->lag + (at->has_backlog || at->is_on_probation ? PREFERRED_LAG : 0);

        if (at->responsive && its_lag < lag) {
            plan = (struct plan){PLAN_TRANSFER, at->id};
            lag = its_lag;
        } else if (plan.step == PLAN_DONE) {
            plan.step = PLAN_WAIT_TRANSFER_TARGET;
        }
    }
    return plan;
}

static bool is_ready_to_lead(const struct plan_node *node)
{
    return node->may_lead && node->responsive && node->lag <= PREFERRED_LAG && !node->has_backlog;
}

/* fittest_voter() returns the desired voter to which the leader should yield, or NULL. The order of
 * the ring decides between equals, so that they share the groups. */
static const struct plan_node *fittest_voter(const struct plan_view *view,
                                             const struct plan_desired *desired)
{
    const struct plan_node *best = NULL;

    for (uint32_t i = 0; i < desired->n; i++) {
        const struct plan_node *at = plan_find(view, desired->ids[i]);

        if (!is_transfer_target(view, at) || !at->is_fitter || !is_ready_to_lead(at)) continue;
        if (best == NULL || at->penalty < best->penalty) best = at;
    }
    return best;
}

static struct plan plan_leader(const struct plan_view *view, const struct plan_desired *desired)
{
    const struct plan_node *node = plan_find(view, desired->ids[0]);
    struct plan plan = {PLAN_TRANSFER, desired->ids[0]};

    if (plan.id == view->self) return (struct plan){PLAN_DONE, 0};
    if (!plan_is_desired(desired, view->self)) {
        plan = best_transfer_target(view, desired);
        if (plan.step == PLAN_DONE) plan.step = PLAN_WAIT_TRANSFER_TARGET;
    } else if (!is_transfer_target(view, node) || !is_ready_to_lead(node)) {
        plan.step = PLAN_WAIT_PREFERRED;
    } else if (node->is_on_probation || node->penalty > plan_find(view, view->self)->penalty) {
        plan.step = PLAN_WAIT_FITNESS;
    } else if (desired->leader_pinned || !view->steady) {
        plan.step = desired->leader_pinned ? PLAN_WAIT_OPERATOR : PLAN_WAIT_STEADY;
    }
    if (plan.step == PLAN_TRANSFER && !view->may_transfer) plan.step = PLAN_WAIT_OTHER_GROUPS;
    return plan;
}

/* has_successor() returns true if a desired voter that responds is in the node's failure domain. */
static bool has_successor(const struct plan_view *view, const struct plan_desired *desired,
                          const struct plan_node *node)
{
    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++) {
        bool is_voter_in_domain =
            node->domain != 0 && at->domain == node->domain && at->role == PLAN_VOTER;

        if (is_voter_in_domain && is_live(view, at) && plan_is_desired(desired, at->id))
            return true;
    }
    return false;
}

/* plan_replaced() removes a voter as soon as its successor votes. Until then their domain has two
 * of four votes, and the group would not survive its loss. It returns PLAN_DONE if no such voter
 * can be removed now. */
static struct plan plan_replaced(const struct plan_view *view, const struct plan_desired *desired)
{
    uint32_t n_voters = 0;

    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++) {
        if (at->catching == RAFT_CATCH_UP_RUNNING) return (struct plan){PLAN_DONE, 0};
        n_voters += at->role == PLAN_VOTER;
    }
    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++) {
        bool is_surplus =
            n_voters > desired->n && at->role == PLAN_VOTER && !plan_is_desired(desired, at->id);

        if (!is_surplus || !has_successor(view, desired, at)) continue;
        struct plan plan = at->id == view->self ? best_transfer_target(view, desired)
                                                : safe_change(view, PLAN_REMOVE, at);

        if (plan.step == PLAN_REMOVE || plan.step == PLAN_TRANSFER) return plan;
    }
    return (struct plan){PLAN_DONE, 0};
}

/* keep_copy() postpones a removal that would leave fewer usable copies. A voter's log does not show
 * whether its keys fit into its memory. A voter that is down without the data is removed instead,
 * because it only raises the quorum. It is added again when it returns. */
static struct plan keep_copy(const struct plan_view *view, const struct plan_desired *desired,
                             struct plan plan)
{
    const struct plan_node *node = plan.step == PLAN_REMOVE ? plan_find(view, plan.id) : NULL;

    if (node == NULL || node->role != PLAN_VOTER || !is_live(view, node) || node->lacks_data)
        return plan;
    for (const struct plan_node *at = view->nodes; at < view->nodes + view->n; at++)
        if (at->lacks_data && at->role == PLAN_VOTER && plan_is_desired(desired, at->id))
            return at->linked ? (struct plan){PLAN_WAIT_DATA, at->id}
                              : safe_change(view, PLAN_REMOVE, at);
    return plan;
}

struct plan plan_group(const struct plan_view *view, const struct plan_desired *desired)
{
    struct plan transfer = desired->resign ? best_transfer_target(view, NULL)
                                           : (struct plan){PLAN_DONE, 0},
                plan;

    if (view->transferring) return (struct plan){PLAN_WAIT_TRANSFER, 0};
    if (is_transfer_target(view, plan_find(view, desired->requested_leader)))
        return (struct plan){PLAN_TRANSFER, desired->requested_leader};
    if (transfer.step == PLAN_TRANSFER) return transfer;
    const struct plan_node *fittest = fittest_voter(view, desired);

    /* Clients are failing, so this does not wait for the transfers of other groups. */
    if (fittest != NULL) return (struct plan){PLAN_TRANSFER, fittest->id};
    if (desired->n == 0)
        return transfer.step != PLAN_DONE ? transfer : (struct plan){PLAN_WAIT_MEMBERSHIP, 0};
    if (view->changing) return (struct plan){PLAN_WAIT_COMMIT, 0};
    /* The split comes first, so that a new member receives only the half that it will keep. */
    if (desired->split && may_split(view)) return (struct plan){PLAN_SPLIT, 0};
    plan = plan_replaced(view, desired);
    if (plan.step == PLAN_DONE) plan = plan_members(view, desired);
    if (plan.step != PLAN_DONE) return keep_copy(view, desired, plan);
    if (desired->split && !desired->resign) return (struct plan){PLAN_WAIT_CHECK, 0};
    if (desired->resign) return (struct plan){PLAN_WAIT_TRANSFER_TARGET, 0};
    plan = plan_leader(view, desired);
    for (uint32_t i = 0; plan.step == PLAN_DONE && i < view->n; i++)
        if (view->nodes[i].fit == PLAN_FIT_TOO_SMALL)
            plan = (struct plan){PLAN_WAIT_READER_MEMORY, view->nodes[i].id};
    return plan;
}
