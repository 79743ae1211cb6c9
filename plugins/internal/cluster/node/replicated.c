/* This file implements the sequencer of a cluster node. A command goes to the leader of its group
 * (forwarding/route.h), and Raft decides the order (group/member.h). */
#include <stdio.h>

#include "core/command/transaction.h"
#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/forwarding/divide.h"
#include "plugins/internal/cluster/forwarding/reroute.h"
#include "plugins/internal/cluster/forwarding/route.h"
#include "plugins/internal/cluster/forwarding/scatter.h"
#include "plugins/internal/cluster/forwarding/script_route.h"
#include "plugins/internal/cluster/forwarding/submit_call.h"
#include "plugins/internal/cluster/forwarding/upload.h"
#include "plugins/internal/cluster/group/read_report.h"
#include "plugins/internal/cluster/group/split.h"
#include "plugins/internal/cluster/membership/membership_layer.h"
#include "plugins/internal/cluster/node/history.h"
#include "plugins/internal/cluster/snapshot/install.h"
#include "plugins/internal/cluster/snapshot/trailing.h"
#include "plugins/internal/common/command_helpers.h"
#include "plugins/internal/wal/state/request_execute.h"
#include "plugins/internal/wal/write/batch.h"
#include "plugins/internal/wal/write/group.h"

/* A value of session->reads_batch that matches no batch, because batch ids are odd. */
#define READS_IN_NO_BATCH 2u

/* ---- entries --------------------------------------------------------------------------------- */

static bool replicated_leads(const struct group *group)
{
    return __atomic_load_n(&group->member, __ATOMIC_ACQUIRE) != NULL && member_leads(group);
}

static bool replicated_applies(const struct group *group)
{
    const struct member *m = __atomic_load_n(&group->member, __ATOMIC_ACQUIRE);

    return m != NULL && LOAD_RELAXED(m->voters.belongs) && !check_is_quarantined(group);
}

/* end_abandoned() is for a leader with abandoned batches of its own term. It proposes a barrier,
 * which ends any incomplete payload. Applying the barrier undoes and drops the batches. */
static bool end_abandoned(struct group *group)
{
    struct member *m = group->member;
    bool has_abandoned = group->head != NULL && group->head->is_abandoned;

    if (!member_leads(group) || !has_abandoned || group->applied < m->barrier_index) return false;
    m->barrier_index = member_submit_barrier(group, slice_of(NULL, 0));
    return m->barrier_index != 0;
}

/* clear_keys() keeps its job set until it has finished, because the job pauses the member. */
static void clear_keys(struct group *group)
{
    ASSERT(group->worker.is_active);
    pthread_mutex_unlock(&group->lock);
    for (uint32_t i = 0; i < group->n_partitions; i++) group_clear_partition(group, i);
    stall_lock(&group->lock);
    group->member->jobs &= ~(uint32_t)JOB_CLEAR;
}

/* run_jobs() does one step of each job that is due, and returns false if there is none. */
static bool run_jobs(struct group *group)
{
    uint32_t jobs = group->member->jobs;

    group->member->jobs &= JOB_CLEAR;
    if (jobs & JOB_CLEAR) clear_keys(group);
    if (jobs & JOB_SPLIT) split_empty_group(group);
    if (jobs & JOB_INSTALL) install_load_step(group);
    if (jobs & JOB_SCRUB) check_scrub_step(group);
    if (jobs & JOB_SEARCH) check_search_step(group);
    if (jobs & JOB_MISSING) check_missing_step(group);
    return group_free_garbage(group) || jobs != 0;
}

static bool replicated_work(struct submit_queue *queue, struct group *group)
{
    /* The barrier comes first, because applying may drop a batch that is only partly proposed. */
    bool has_worked = end_abandoned(group);

    has_worked |= member_propose_barrier(group);
    has_worked |= run_jobs(group);
    has_worked |= member_apply(queue, group);
    if (member_leads(group) &&
        group->versions.table.clock >> VERSIONS_TERM_SHIFT != raft_term(group->raft))
        versions_restart(&group->versions, raft_term(group->raft));
    if (member_is_yielding(group)) return has_worked;
    return member_propose_next(group) || route_work(queue, group) || has_worked;
}

static bool replicated_settle(struct group *group, bool may_undo)
{
    const struct member *m = group->member;
    struct error error;

    if (m != NULL && (m->jobs & JOB_CLEAR)) return false;
    if (may_undo && member_undo(group, &error) != 0) {
        wal_node_broken(group->wal_node, &error);
        return false;
    }
    return !group_has_changes(group);
}

/* ---- choosing where a command runs ----------------------------------------------------------- */

static bool redirect_client(struct submit_queue *queue, const struct call *call,
                            struct group *group, char *why, size_t capacity)
{
    struct cluster *c = queue->wal_node->cluster;
    /* As on a Redis replica, a write after READONLY is redirected. A detached call has no client
     * that could follow a redirection. */
    bool wants = (cluster_redirects(c, call->session) && !call->detached) ||
                 call->session->cluster_client ||
                 (call->session->readonly && (call->command->flags & COMMAND_WRITE));
    const struct peer *peer = wants ? peer_of_id(c, leader_of(c, group->index)) : NULL;

    return peer_reachable(peer) && !member_leads(group) &&
           submit_describe_move(c, call, peer, why, capacity);
}

/* stale_read() returns true if a READONLY connection may read this member's data, which must not be
 * older than cluster.max_staleness. */
static bool stale_read(const struct call *call, const struct group *group, uint64_t now_ms)
{
    return call->session->readonly && !call->session->tracks && follower_is_fresh(group, now_ms);
}

enum route_choice {
    ROUTE_ON,       /* The command becomes a request and is routed to the leader. */
    ROUTE_NOW,      /* The command is a read that runs locally and immediately. */
    ROUTE_FOLLOWER, /* The command is a script that this follower runs until it writes. */
    ROUTE_SCATTER,  /* The command spans several groups and must be split. */
    ROUTE_REFUSED   /* The command is refused with the error in `why`. */
};

/* choose_route() decides where a command for a group runs. group is NULL if the command spans
 * several groups. exec is true for EXEC and WATCH, which are bound to their connection and are
 * never redirected. */
static enum route_choice choose_route(struct submit_queue *queue, const struct call *call,
                                      bool exec, struct group *group, char *why, size_t capacity)
{
    struct cluster *c = queue->wal_node->cluster;
    /* A script always needs a request, which restricts it to its group. */
    bool reads = !exec && (call->command->flags & (COMMAND_READ | COMMAND_SCRIPT)) == COMMAND_READ;
    uint64_t now_ms = clock_boot_ms();

    if (bootstrap_state(c) != BOOTSTRAP_FORMED) {
        snprintf(why, capacity,
                 "CLUSTERDOWN the cluster has not formed yet: this node is waiting for %u nodes to "
                 "connect to each other",
                 c->settings.expect);
        return ROUTE_REFUSED;
    }
    if (cluster_is_removed(c) || LOAD_RELAXED(c->membership->is_unconfirmed)) {
        snprintf(why, capacity, "CLUSTERDOWN %s",
                 cluster_is_removed(c) ? CLUSTER_REMOVED : CLUSTER_UNCONFIRMED);
        return ROUTE_REFUSED;
    }
    if ((store_mismatched(call->store) >> call->session->db & 1) && call->command->first_key != 0 &&
        wal_node_n_groups(queue->wal_node) > 1) {
        snprintf(why, capacity, REQUEST_MISMATCHED, call->session->db, call->session->db);
        return ROUTE_REFUSED;
    }
    if (group == NULL) return ROUTE_SCATTER;
    /* The depth is read last, because the lease says nothing about keys that a split has taken. */
    bool is_independent_read =
        reads && !call->met_hazard && call->session->waiting == SESSION_CLEAR;
    bool may_read_here =
        is_independent_read && (reads_lease(group, now_ms) || stale_read(call, group, now_ms));

    if (may_read_here &&
        __atomic_load_n(&group->depth, __ATOMIC_ACQUIRE) == queue_depth_of(queue, group->index)) {
        if (call->session->readonly == 0) METRIC_ADD(queue->n_reads_lease, 1);
        else if (!member_leads(group)) read_report_enable(c, call->now_ms);
        return ROUTE_NOW;
    }
    if (command_runs_script(call->command) && stale_read(call, group, now_ms) &&
        !member_leads(group))
        return ROUTE_FOLLOWER;
    if (!exec && redirect_client(queue, call, group, why, capacity)) return ROUTE_REFUSED;
    return ROUTE_ON;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* propose_watch() submits a WATCH. refusal is the error reply if the WATCH cannot be routed, or
 * NULL. */
static enum execute_action propose_watch(struct submit_queue *queue, struct call *call,
                                         uint32_t group, const char *refusal, struct request **ret)
{
    struct cluster *c = queue->wal_node->cluster;
    char why[400];

    if (session_in_multi(call->session)) return EXECUTE_NOW;
    if (refusal == NULL && LOAD_RELAXED(call->executor->loading)) refusal = REQUEST_LOADING;
    if (refusal == NULL && choose_route(queue, call, true, cluster_group_at(c, group), why,
                                        sizeof why) == ROUTE_REFUSED)
        refusal = why;
    return submit_watch(queue, call, group, refusal, ret);
}

/* is_supported_by_all() returns true if every member has the command. Otherwise the leader may
 * still run an older release. Before the cluster has formed, only built-in commands qualify. The
 * future members will run this release, but they may have different plugins. */
static bool is_supported_by_all(struct cluster *c, const struct command *command)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED) return command->set == EPOCH_OWN_SET;
    return command_is_active(command, &c->wal_node->epochs);
}

static bool is_too_new(struct cluster *c, const struct call *call)
{
    if (dedup_is_command(call->command))
        return !is_supported_by_all(c, command_find(call->argv[2]));
    if (!call_is_exec(call)) return !is_supported_by_all(c, call->command);
    for (const struct queued *q = call->session->transaction->first; q != NULL; q = q->next)
        if (!is_supported_by_all(c, q->command)) return true;
    return false;
}

/* supports_wait_ids() returns true if blocking commands for this group may have wait ids, which
 * preserve the order of blocked clients. A node that is not a member of the group could not
 * determine when its client is next. */
static bool supports_wait_ids(const struct submit_queue *queue, uint32_t group)
{
    struct wal_node *w = queue->wal_node;

    return bootstrap_state(w->cluster) == BOOTSTRAP_FORMED && replicated_applies(&w->groups[group]);
}

/* may_follow() returns false if a write must wait for its client's earlier reads. A read that is
 * sent again after a failover must not see a write that its client sent later. If the read is in
 * the same batch as the write, its reply is logged instead (route.c). If it was in an earlier batch
 * or its reply cannot be logged, the write waits for that reply. */
static bool may_follow(struct submit_queue *queue, const struct call *call, bool scattered)
{
    struct session *session = call->session;

    if (session->waiting == SESSION_CLEAR) session->reads_batch = 0;
    if ((call->command->flags & COMMAND_ROUTED) == COMMAND_READ) {
        if (scattered || !request_may_keep_read(call->command))
            session->reads_batch = READS_IN_NO_BATCH;
        else if (session->reads_batch == 0) session->reads_batch = queue->batch;
        return true;
    }
    if (session->reads_batch == 0) return true;
    if (session->reads_batch != queue->batch) return false;
    queue->mixed = true;
    /* With one group, all of the client's reads precede this write in the same batch. */
    if (queue->routes.n_groups == 1) session->reads_batch = 0;
    return true;
}

static enum execute_action replicated_propose(struct submit_queue *queue, struct call *call,
                                              const struct store_key *key, struct request **ret)
{
    struct wal_node *w = queue->wal_node;
    bool strict = call->session->cluster_client || cluster_redirects(w->cluster, call->session);
    enum scatter_where where = SCATTER_ONE;
    const char *error = NULL;
    uint32_t group = 0;
    char why[400];

    if (key != NULL) group = queue->routes.of[key->partition->index].id;
    else if (call_is_exec(call)) where = divide_classify(queue, call, &group, &error);
    else where = scatter_classify(queue, call, strict, &group, &error);
    if (where == SCATTER_NOWHERE) return here_or_held(call);
    if (call->command->flags & COMMAND_WATCHES)
        return propose_watch(queue, call, group, error, ret);
    if (where == SCATTER_REFUSED) return submit_queue_refuse(queue, call, error, ret);
    if (is_too_new(w->cluster, call)) return submit_queue_refuse(queue, call, COMMAND_TOO_NEW, ret);
    if (call->wait_id != 0 && (where != SCATTER_ONE || !supports_wait_ids(queue, group)))
        call->wait_id = 0;
    enum route_choice choice =
        choose_route(queue, call, call_is_exec(call),
                     where == SCATTER_ONE ? &w->groups[group] : NULL, why, sizeof why);

    if (choice == ROUTE_NOW) return EXECUTE_NOW;
    if (choice == ROUTE_REFUSED) return submit_queue_refuse(queue, call, why, ret);
    if (!may_follow(queue, call, choice == ROUTE_SCATTER)) return EXECUTE_HOLD;
    if (choice == ROUTE_SCATTER && call_is_exec(call))
        return divide_propose(queue, call, strict, ret);
    if (choice == ROUTE_SCATTER) return scatter_propose(queue, call, strict, ret);
    if (choice == ROUTE_FOLLOWER) return script_propose(queue, call, group, true, ret);
    if (key == NULL && script_is_keyless(queue, call))
        return script_propose(queue, call, group, script_may_move(queue, call), ret);
    return submit_call(queue, call, key, group, ret);
}

static struct request *replicated_part_done(struct submit_queue *queue, struct request *part)
{
    if (part->origin == REQUEST_OF_SCATTER) return scatter_done(queue, part);
    if (part->origin == REQUEST_OF_EXEC) return divide_done(queue, part);
    if (part->origin == REQUEST_OF_SCRIPT) return script_done(queue, part);
    ASSERT(part->origin == REQUEST_OF_READS || part->owner != NULL);
    if (part->origin == REQUEST_OF_READS) route_ticket_done(queue, part);
    else upload_done(queue, part);
    return NULL;
}

/* ---- the tables ------------------------------------------------------------------------------ */

static bool replicated_is_loading(const struct group *group)
{
    return group->member != NULL && group->member->data == DATA_LOADING;
}

static const struct history_ops replicated_history = {.open = history_open,
                                                      .begin = history_begin,
                                                      .frame = history_frame,
                                                      .is_sole_copy = history_is_sole_copy,
                                                      .start = history_start,
                                                      .close = history_close};

static const struct snapshot_section_ops replicated_section = {
    .capture = membership_table_capture,
    .load = membership_table_load,
    .group_is_loading = replicated_is_loading,
    .installs_loading = installs_loading,
    .installs_pending = installs_pending};

const struct sequencer sequencer_replicated = {.propose = replicated_propose,
                                               .submit = route,
                                               .history = &replicated_history,
                                               .section = &replicated_section,
                                               .term = raft_term,
                                               .part_done = replicated_part_done,
                                               .before_work = read_report_record,
                                               .reroute = reroute,
                                               .barrier = cluster_barrier,
                                               .barrier_reached = cluster_barrier_reached,
                                               .barrier_index = cluster_barrier_index,
                                               .leads = replicated_leads,
                                               .applies = replicated_applies,
                                               .advance = member_advance,
                                               .work = replicated_work,
                                               .settle = replicated_settle,
                                               .position = trailing_position,
                                               .checkpointed = trailing_trim,
                                               .wal_needed = trailing_wal_needed};
