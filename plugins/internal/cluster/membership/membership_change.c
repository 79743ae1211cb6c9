/* This file runs the planner (plan.h) for each group that this node leads, and executes the
 * resulting step. The Raft engine still refuses a step that is unsafe, in which case the next tick
 * tries again. */
#include "plugins/internal/cluster/membership/reconciler.h"

#include <inttypes.h>
#include <stdio.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/cluster/membership/level_report.h"

/* At most this many groups led by this node may be changing their members at the same time. */
#define MOVING_MAX 2u
#define STEADY_MS 2000u /* The preferred leader must have been able to lead for this long. */
#define QUERY_INTERVAL_MS 2000u
/* After this many election timeouts without a message from a leader, this node may have been
 * removed from the group. */
#define SILENT_ELECTIONS 4u

/* The current state of a group that this node leads. */
struct group_view {
    struct plan_view plan;
    struct raft_config config;
    uint64_t term;
    uint32_t depth;
};

/* ---- the view -------------------------------------------------------------------------------- */

/* is_lost() returns true if node `id` was removed or another node has taken its name. */
static bool is_lost(struct cluster *c, uint64_t id)
{
    pthread_mutex_lock(&c->lock);
    const struct members_node *node = members_find(c->members, id);
    bool lost = node != NULL ? members_named(c->members, node->name) != node
                             : members_state(c->members, id) == MEMBER_REMOVED;
    pthread_mutex_unlock(&c->lock);
    return lost;
}

static uint32_t domain_of(const struct reconciler *s, uint64_t id)
{
    for (uint32_t i = 0; i < s->n_placed; i++)
        if (s->placed_ids[i] == id) return 1u + s->domains[i];
    return 0;
}

/* read_placement() sets the desired members of a group. Every read replica follows every data
 * group. */
static void read_placement(const struct cluster *c, uint32_t group, struct plan_desired *ret)
{
    ret->n = reconciler_placement(c, group, &ret->ids);
    ret->readers = c->membership->reconciler->readers;
    if (ret->n > 0 && group != wal_node_membership_id(c->wal_node))
        ret->n_readers = c->membership->reconciler->n_readers;
}

/* view_node() appends node `id` to the view. The caller holds the group's lock. */
static void view_node(const struct group *group, uint64_t id, enum plan_role role, uint64_t now_ms,
                      struct group_view *view)
{
    struct cluster *c = cluster_of(group);
    const struct peer *peer = peer_of_id(c, id);
    struct plan_node *node = &view->plan.nodes[view->plan.n++];

    *node = (struct plan_node){.id = id, .role = role, .lost = is_lost(c, id)};
    node->domain = domain_of(c->membership->reconciler, id);
    if (role == PLAN_LEARNER) node->catching = raft_catch_up(group->raft, id);
    if (role != PLAN_OUTSIDE) node->lacks_data = check_lacks_data(group, id);
    if (id == c->wal_node->self) node->penalty = fitness_penalty(&c->membership->fitness.own);
    if (!peer_is_present(peer)) return;
    node->linked = true;
    node->penalty = fitness_penalty(&c->membership->fitness.peers[peer->index]);
    node->is_on_probation = c->membership->fitness.peers[peer->index].is_on_probation;
    node->is_fitter = fitness_is_fitter(c, peer);
    if (role == PLAN_OUTSIDE) return;
    const struct echo *echo = &group->member->lease.echoes[peer->index];

    node->lag = group->last_index - raft_match_index(group->raft, id);
    node->responsive = echo->term == view->term && echo->ms + c->settings.election_ms >= now_ms;
    node->has_backlog = check_has_backlog(group, id);
    node->may_lead = !peer->stopping && check_may_lead(group, id);
}

static bool is_committed(const struct group *group, const struct raft_config *config)
{
    struct raft_config committed;
    struct loom_slice payload;
    bool same = raft_config_committed(group->raft, group->commit, &payload) > 0 &&
                raft_config_decode(payload, &committed, NULL) == 0 && committed.n == config->n;

    for (uint32_t i = 0; same && i < config->n; i++)
        same = committed.members[i].id == config->members[i].id &&
               committed.members[i].role == config->members[i].role;
    return same;
}

/* view_group() fills *ret with the state of the group. It returns false if this node is not the
 * leader. */
static bool view_group(struct group *group, const struct plan_desired *desired, uint64_t now_ms,
                       struct group_view *ret)
{
    uint64_t self = group->wal_node->self;

    if (group->member == NULL ||
        (!member_leads(group) && leader_of(cluster_of(group), group->index) != self))
        return false;
    stall_lock(&group->lock);
    bool transferring = group->raft != NULL && raft_transferring(group->raft);
    bool leads = transferring || (group->raft != NULL && member_leads(group));

    if (leads) {
        raft_config_latest(group->raft, &ret->config);
        ret->term = raft_term(group->raft);
        ret->depth = group->depth;
        ret->plan = (struct plan_view){
            .self = self,
            .is_consistent =
                check_is_consistent(group) && store_mismatched(group->wal_node->store) == 0,
            .transferring = transferring,
            .changing = !is_committed(group, &ret->config) || split_is_pending(group) ||
                        group->member->wanted_barrier.term == ret->term};
        for (uint32_t i = 0; i < ret->config.n; i++) {
            const struct raft_member *at = &ret->config.members[i];

            view_node(group, at->id, at->role == RAFT_VOTER ? PLAN_VOTER : PLAN_LEARNER, now_ms,
                      ret);
        }
        for (uint32_t i = 0; i < desired->n; i++)
            if (plan_find(&ret->plan, desired->ids[i]) == NULL)
                view_node(group, desired->ids[i], PLAN_OUTSIDE, now_ms, ret);
        for (uint32_t i = 0; i < desired->n_readers; i++)
            if (plan_find(&ret->plan, desired->readers[i]) == NULL)
                view_node(group, desired->readers[i], PLAN_OUTSIDE, now_ms, ret);
    }
    pthread_mutex_unlock(&group->lock);
    return leads;
}

/* view_fits() keeps out a node that would make the leader evict keys to fit into it. */
static void view_fits(struct cluster *c, const struct plan_desired *desired, uint64_t now_ms,
                      struct plan_view *view)
{
    for (struct plan_node *at = view->nodes; at < view->nodes + view->n; at++)
        if (at->role == PLAN_OUTSIDE && at->linked)
            at->fit =
                level_report_fit(c, peer_of_id(c, at->id), plan_is_reader(desired, at->id), now_ms);
}

/* ---- one step -------------------------------------------------------------------------------- */

/* name_of() builds the address string of a new member for the Raft configuration. This is the
 * node's name, followed by its id if the member that it replaces still uses that name. */
static void name_of(struct cluster *c, const struct raft_config *config, uint64_t id, char *ret)
{
    const struct members_node *node;

    pthread_mutex_lock(&c->lock);
    node = members_find(c->members, id);
    snprintf(ret, RAFT_ADDRESS_BYTES, "%s", node != NULL ? node->name : "");
    pthread_mutex_unlock(&c->lock);
    for (uint32_t i = 0; i < config->n; i++)
        if (strcmp(config->members[i].address, ret) == 0) {
            ret[RAFT_ADDRESS_BYTES - 20] = '\0';
            snprintf(ret + strlen(ret), 20, ".%016" PRIx64, id);
            return;
        }
}

/* transfer() waits for a slow command, unless this node is stopping or its disk has failed. */
static int transfer(struct group *group, uint64_t id, uint64_t now_ms, struct error *error)
{
    struct cluster *c = cluster_of(group);

    if (LOAD_RELAXED(c->membership->stopping) ||
        wal_node_disk_fault(c->wal_node) != DISK_FAULT_NONE)
        return member_transfer(c->queue, group, id, now_ms, error);
    return member_transfer_planned(c->queue, group, id, now_ms, error);
}

static void take_step(struct group *group, const struct group_view *view, struct plan plan,
                      uint64_t now_ms)
{
    static const enum raft_change changes[] = {[PLAN_ADD] = RAFT_ADD,
                                               [PLAN_CATCH_UP] = RAFT_CATCH_UP,
                                               [PLAN_PROMOTE] = RAFT_PROMOTE,
                                               [PLAN_REMOVE] = RAFT_REMOVE};
    struct cluster *c = cluster_of(group);
    struct raft_member member = {.id = plan.id};
    struct error error;
    int rc;

    if (plan.step == PLAN_DONE || (plan.step > PLAN_TRANSFER && plan.step != PLAN_SPLIT)) return;
    if (plan.step == PLAN_ADD) name_of(c, &view->config, plan.id, member.address);
    if (plan.step == PLAN_TRANSFER) rc = transfer(group, plan.id, now_ms, &error);
    else if (plan.step == PLAN_SPLIT) rc = member_split(c->queue, group, &error);
    else rc = member_change(c->queue, group, changes[plan.step], &member, now_ms, &error);
    /* This log line bypasses the rate limit, because tests count it. It cannot flood the log, since
     * each step takes a Raft round trip. */
    if (rc == 0 && log_level_enabled(LOOM_LOG_DEBUG))
        log_line(&(struct log_site){0}, LOOM_LOG_DEBUG, "cluster",
                 "reconfiguration step: group %u %s: node %016" PRIx64, group->index,
                 plan_text(plan.step), plan.id);
    if (rc == 0) return;
    bool is_refusal =
        rc == LOOM_E_BUSY || rc == LOOM_E_STATE || rc == LOOM_E_LIMIT || rc == LOOM_E_INVALID;

    if (is_refusal) LOG_DEBUG("cluster", "group reconfiguration postponed: %s", error.text);
    else wal_node_broken(c->wal_node, &error);
}

/* ---- all groups ------------------------------------------------------------------------------ */

static bool is_moving(const struct membership_change *change)
{
    enum plan_step step = change->report.plan.step;

    return step == PLAN_ADD || step == PLAN_CATCH_UP || step == PLAN_WAIT_CATCH_UP ||
           step == PLAN_WAIT_COMMIT;
}

LOOM_STATIC_ASSERT(RECONCILE_MEMBERS_MAX >= RAFT_MEMBERS_MAX, "a report lists every member");

static struct report report_of(const struct group_view *view, const struct plan_desired *desired,
                               struct plan plan, uint64_t now_ms)
{
    struct report report = {.received_ms = now_ms,
                            .term = view->term,
                            .done = plan_is_placed(&view->plan, desired) && !desired->split,
                            .plan = plan};

    const struct raft_member *all = view->config.members;

    for (uint32_t i = 0; i < view->config.n; i++)
        if (all[i].role == RAFT_VOTER) report.ids[report.n++] = all[i].id;
    report.n_voters = report.n;
    for (uint32_t i = 0; i < view->config.n; i++)
        if (all[i].role != RAFT_VOTER) report.ids[report.n++] = all[i].id;
    return report;
}

/* is_too_wide() returns true if the placement has more groups than there are at this depth. */
static bool is_too_wide(const struct cluster *c, uint32_t group, uint32_t depth)
{
    return group != wal_node_membership_id(c->wal_node) &&
           c->wal_node->map.n_initial << depth < c->membership->reconciler->ring.n_groups;
}

bool membership_tick(struct cluster *c, bool fresh, uint64_t now_ms)
{
    struct membership_change *changes = c->membership->reconciler->changes;
    bool rebalance =
        __atomic_exchange_n(&c->membership->reconciler->rebalance, 0, __ATOMIC_RELAXED);
    bool stopping = LOAD_RELAXED(c->membership->stopping), transferred = false, changed = false;
    /* During bootstrap there is no data to copy and no client to disturb, so steps are not
     * throttled. */
    bool unthrottled = bootstrap_state(c) != BOOTSTRAP_FORMED;
    uint32_t n_moving = 0;
    struct group_view view;

    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) n_moving += is_moving(&changes[i]);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        struct membership_change *change = &changes[i];
        struct plan_desired desired = {.resign = stopping || reconciler_drained(c)};
        struct plan plan = {PLAN_DONE, 0};
        const struct report before = change->report;

        if (rebalance) STORE_RELAXED(change->hold_until_ms, 0);
        if (rebalance) change->unsteady_ms = 0;
        /* A request that came too late must not move the group when this node next leads it. */
        if (LOAD_RELAXED(change->requested_leader) != 0 && leader_of(c, i) != c->wal_node->self)
            STORE_RELAXED(change->requested_leader, 0);
        if (fresh && !stopping) read_placement(c, i, &desired);
        n_moving -= is_moving(change);
        change->report = (struct report){0};
        if (view_group(cluster_group_at(c, i), &desired, now_ms, &view)) {
            desired.requested_leader =
                __atomic_exchange_n(&change->requested_leader, 0, __ATOMIC_RELAXED);
            desired.leader_pinned = now_ms < LOAD_RELAXED(change->hold_until_ms);
            desired.split = desired.n > 0 && is_too_wide(c, i, view.depth);
            view.plan.steady = unthrottled || now_ms - change->unsteady_ms > STEADY_MS;
            view.plan.may_add = unthrottled || n_moving < MOVING_MAX;
            view.plan.may_transfer = unthrottled || !transferred;
            if (i != wal_node_membership_id(c->wal_node))
                view_fits(c, &desired, now_ms, &view.plan);
            plan = plan_group(&view.plan, &desired);
            take_step(cluster_group_at(c, i), &view, plan, now_ms);
            change->report = report_of(&view, &desired, plan, now_ms);
        }
        if (plan.step != PLAN_WAIT_STEADY && plan.step != PLAN_WAIT_OTHER_GROUPS)
            change->unsteady_ms = now_ms;
        n_moving += is_moving(change);
        transferred |= plan.step == PLAN_TRANSFER;
        changed |= plan.step != before.plan.step || plan.id != before.plan.id ||
                   change->report.term != before.term;
    }
    return changed;
}

uint32_t cluster_transfer_all(struct cluster *c, uint64_t now_ms)
{
    uint32_t n = 0;

    if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) return 0;
    /* A stopping leader changes no members, so the node leaves before it counts as stopping. */
    if (!LOAD_RELAXED(c->membership->stopping) && membership_table_leave(c, now_ms)) return 1;
    if (!__atomic_exchange_n(&c->membership->stopping, 1, __ATOMIC_RELAXED)) {
        __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
        gossip_send(c, now_ms);
    }
    membership_tick(c, false, now_ms);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        enum plan_step step = c->membership->reconciler->changes[i].report.plan.step;

        n += step == PLAN_TRANSFER || step == PLAN_WAIT_TRANSFER ||
             step == PLAN_WAIT_TRANSFER_TARGET;
    }
    return n;
}

/* ---- groups that this node has left ---------------------------------------------------------- */

/* is_stale_replica() returns true if this node holds data of group i, the ring does not place the
 * group here, and no leader has contacted this node for some time. */
static bool is_stale_replica(struct cluster *c, uint32_t i, uint64_t now_ms)
{
    struct group *group = cluster_group_at(c, i);
    struct plan_desired desired = {0};
    bool stale;

    read_placement(c, i, &desired);
    if (desired.n == 0 || plan_is_desired(&desired, c->wal_node->self) ||
        plan_is_reader(&desired, c->wal_node->self))
        return false;
    stall_lock(&group->lock);
    stale = group->member != NULL && group->raft != NULL && !member_installing(group->member) &&
            raft_state(group->raft) != RAFT_LEADER &&
            (group->last_index > 0 || group->applied > 0) &&
            now_ms - group->member->staleness.sent_ms > SILENT_ELECTIONS * c->settings.election_ms;
    pthread_mutex_unlock(&group->lock);
    return stale;
}

void membership_query_stale(struct cluster *c, uint64_t now_ms)
{
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        struct membership_change *change = &c->membership->reconciler->changes[i];
        struct peer *peer;

        if (now_ms - change->queried_ms < QUERY_INTERVAL_MS || !is_stale_replica(c, i, now_ms))
            continue;
        peer = peer_of_id(c, leader_of(c, i));
        if (peer == NULL) continue;
        change->queried_ms = now_ms;
        reconciler_send(peer, RECONCILE_QUERY_MEMBER, i, &now_ms, 1);
    }
}

/* send_not_member() waits until the leader has applied every split that precedes the removal. */
static void send_not_member(struct group *group, struct peer *peer, uint64_t when_ms)
{
    char at[11 + SPLIT_HISTORY_BYTES];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, RECONCILE_NOT_MEMBER);
    pack_u16(&p, group->index);
    pack_u64(&p, when_ms);
    stall_lock(&group->lock);
    bool is_current = member_leads(group) && !split_is_pending(group);

    split_history_pack(&p, group->depth, group->splits);
    pthread_mutex_unlock(&group->lock);
    if (is_current) peer_send_control(peer, LINK_RECONCILE, packed(&p));
}

void membership_receive_query(struct cluster *c, struct peer *peer, uint32_t i, uint64_t when_ms)
{
    struct group_view view;
    bool leads_stable_group =
        view_group(cluster_group_at(c, i), &(struct plan_desired){0}, 0, &view) &&
        !view.plan.changing && !view.plan.transferring;

    if (leads_stable_group && plan_find(&view.plan, peer->id) == NULL)
        send_not_member(cluster_group_at(c, i), peer, when_ms);
}

void membership_receive_not_member(struct cluster *c, uint32_t i, struct unpack *u, uint64_t now_ms)
{
    struct membership_change *change = &c->membership->reconciler->changes[i];
    struct group *group = cluster_group_at(c, i);
    uint64_t when_ms = unpack_u64(u);
    struct split_history splits;
    struct error error;

    split_history_unpack(u, &splits);
    if (u->bad) return;

    /* If this node had been added to the group again meanwhile, the leader would have contacted
     * it. */
    if (when_ms == 0 || change->queried_ms != when_ms || !is_stale_replica(c, i, now_ms)) return;
    change->queried_ms = now_ms;
    stall_lock(&group->lock);
    bool must_apply = split_must_apply(group, &splits);

    pthread_mutex_unlock(&group->lock);
    if (must_apply) return; /* The next query drops the parent alone. */
    int rc = member_forget(c->queue, group, &error);

    if (rc == 0) LOG_INFO("cluster", "replica deleted: group %u has moved to other nodes", i);
    else if (rc != LOOM_E_BUSY) wal_node_broken(c->wal_node, &error);
}
