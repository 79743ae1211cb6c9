/* This file handles a group in which every voter has evicted keys during its recovery, as after all
 * nodes have restarted in smaller containers. No member can then send a snapshot to the others.
 *
 * One voter, the evictor, becomes the leader and logs the eviction of each key that it lacks. Its
 * remaining keys then are what the log describes, and the others install its snapshot. These are
 * ordinary entries, so a crash, an election or a member that returns with all keys does no harm.
 *
 * A node takes no snapshot while any of its groups lacks keys, so two nodes must not be evictors
 * for each other. The evictor is therefore the voter with the lowest id among those that can be the
 * evictor of all their groups. A voter that returns after one with a higher id has begun is unfit
 * for all of its groups. */
#include "plugins/internal/cluster/check/check_private.h"

#include <inttypes.h>
#include <sys/param.h>

#include "core/base/log.h"
#include "plugins/internal/wal/records/log_entry.h"
#include "plugins/internal/wal/write/group.h"

#define SETTLE_MS 3000u /* In this time, all voters learn of a change in the reports. */
#define STUCK_MS 5000u  /* A member that lags for this long without progress needs a snapshot. */
#define GONE_MS 30000u  /* A silent voter is awaited for this long, because it may be loading. */

/* ---- choosing the evictor -------------------------------------------------------------------- */

/* A voter has no record until it has connected. */
static bool is_gone(const struct check *check, const struct check_voter *voter, uint64_t now_ms)
{
    uint64_t since_ms = voter != NULL ? voter->reported_ms : 0;

    return now_ms > MAX(since_ms, check->group->member->lease.started_ms) + GONE_MS;
}

/* is_orphaned() returns true if this voter knows that no voter can provide a current copy. */
static bool is_orphaned(struct check *check, uint64_t now_ms)
{
    const struct voters *voters = &check->group->member->voters;

    for (uint32_t i = 0; i < voters->n_others; i++) {
        const struct check_voter *voter = check_voter_of(check, voters->others[i]);

        if (is_gone(check, voter, now_ms)) continue;
        if (voter == NULL || !(voter->state == CHECK_QUARANTINED || voter->is_unfit)) return false;
    }
    return voters->self;
}

/* evictor_of() returns the id of the evictor, or 0. A learner cannot lead, and others may wait for
 * its snapshots unless it is a read replica. There is therefore no evictor if its id is lower. */
static uint64_t evictor_of(struct check *check, uint64_t now_ms)
{
    const struct voters *voters = &check->group->member->voters;
    uint64_t id = check->is_unfit ? UINT64_MAX : check->group->wal_node->self;

    for (uint32_t i = 0; i < voters->n_others + voters->n_learners; i++) {
        const struct peer *peer = peer_of_id(check->all->c, voters->others[i]);
        const struct check_voter *voter = check_voter_of(check, voters->others[i]);

        if (voters->others[i] > id || peer == NULL || LOAD_RELAXED(peer->is_reader)) continue;
        if (i >= voters->n_others) return 0;
        if (voter != NULL && !voter->is_unfit && !is_gone(check, voter, now_ms)) id = voter->id;
    }
    return id != UINT64_MAX ? id : 0;
}

bool missing_is_unsaved_evictor(const struct check *check)
{
    return check->missing_term != 0 && !check->is_unfit &&
           wal_node_lacks_keys(check->group->wal_node);
}

/* is_late() returns true if a voter with a higher id became the evictor while this one was absent.
 * This node will wait for that voter's snapshot, so that voter must not have to wait for this. */
static bool is_late(struct check *check)
{
    const struct voters *voters = &check->group->member->voters;

    for (uint32_t i = 0; i < voters->n_others; i++) {
        const struct check_voter *voter = check_voter_of(check, voters->others[i]);

        if (voter != NULL && voter->is_unsaved_evictor && voter->id > check->group->wal_node->self)
            return true;
    }
    return false;
}

/* update_fitness() sets check->is_unfit, which the other voters learn from the reports. */
static void update_fitness(struct check *check, uint64_t now_ms)
{
    const struct group *group = check->group;

    if (group->applied != check->moved_index || raft_leader(group->raft) == 0 ||
        member_is_paused(group) || !check_is_behind(check))
        check->moved_ms = now_ms;
    check->moved_index = group->applied;
    check->is_unfit = check->state == CHECK_QUARANTINED || now_ms > check->moved_ms + STUCK_MS;
    if (!group->lacks_keys) return;
    if (now_ms > check->moved_ms + STUCK_MS || !LOAD_RELAXED(group->keeps_rest) || is_late(check) ||
        check->saved_state != CHECK_CONSISTENT || !load_is_usable(&group->wal_node->eviction))
        check->all->is_unfit = true;
    check->is_unfit = check->all->is_unfit;
}

static void stop_without_evictor(const struct group *group)
{
    struct error error;

    error_set(&error, LOOM_E_CONFIG,
              "not enough memory to load the data: no voter of group %u has kept all keys that it "
              "needs. Nothing was lost. Restart this node. If it stops again, give it its former "
              "memory until the others are ready",
              group->index);
    wal_node_broken(group->wal_node, &error);
}

uint64_t missing_poll(struct check *check, uint64_t now_ms)
{
    struct group *group = check->group;
    bool was_orphaned = check->is_orphaned;

    update_fitness(check, now_ms);
    check->is_orphaned = group->lacks_keys && is_orphaned(check, now_ms);
    if (group->lacks_keys && LOAD_RELAXED(group->keeps_rest)) member_add_job(group, JOB_MISSING);
    if (raft_leader(group->raft) == 0) check->leaderless_ms = now_ms;
    /* An edited policy may protect the keys. Only the other nodes' files can confirm the edit. */
    bool awaits_edit = LOAD_RELAXED(check->all->c->groups->record.has_pending_edit) &&
                       now_ms < check->leaderless_ms + GONE_MS;

    if (check->is_orphaned && (!was_orphaned || check_is_behind(check) || awaits_edit))
        check->all->settled_ms = now_ms + SETTLE_MS;
    if (!check->is_orphaned || raft_state(group->raft) != RAFT_LEADER) return 0;
    check->source = 0; /* A leader awaits no snapshot. */
    /* An evictor that has begun goes on, even if a voter with a lower id returns. */
    if (check->missing_term == raft_term(group->raft) && !check->is_unfit) return 0;
    uint64_t evictor = evictor_of(check, now_ms);

    if (evictor != 0 && evictor != group->wal_node->self) return evictor;
    if (now_ms < check->all->settled_ms) return 0;
    if (evictor == 0) {
        stop_without_evictor(group);
        return 0;
    }
    /* Another leader may have overwritten the entries of an earlier term. */
    check->missing_term = raft_term(group->raft);
    check->missing_offset = 0;
    LOG_WARN("check",
             "no voter has all keys: group %u evicts those that did not fit on this node. The node "
             "has evicted %" PRIu64 " keys of all its groups while it loaded them",
             group->index, LOAD_RELAXED(group->wal_node->eviction.n_keys));
    return 0;
}

/* ---- the evictor ----------------------------------------------------------------------------- */

/* may_log() returns true if this node leads as the evictor, and has applied its whole log. */
static bool may_log(const struct check *check)
{
    const struct group *group = check->group;

    return check->missing_term == raft_term(group->raft) && raft_ready(group->raft) &&
           group->applied == group->last_index && group->keeps_rest &&
           load_is_usable(&group->wal_node->eviction);
}

/* log_evictions() proposes the next part of the list, or ends the quarantine after the last. */
static void log_evictions(struct check *check)
{
    struct group *group = check->group;
    struct wal_node *w = group->wal_node;
    struct effects fx = {w->store, .first_partition = group->first_partition,
                         .n_partitions = group->n_partitions};
    uint64_t term = raft_term(group->raft), offset = check->missing_offset;

    pthread_mutex_unlock(&group->lock);
    log_entry_begin(&fx, &w->epochs);
    int rc = missing_keys_log(&w->eviction.missing, &offset, &fx);

    log_entry_finish(&fx, group_timestamp(group, 0), 0);
    stall_lock(&group->lock);
    bool is_current = raft_term(group->raft) == term && may_log(check) && !fx.has_failed;

    if (rc == LOOM_E_IO) STORE_RELAXED(w->eviction.is_unusable, true);
    if (is_current && rc == 0) {
        quarantine_end(check, "the keys that did not fit on this node have been evicted");
    } else if (is_current && rc == 1 &&
               member_submit(group, RAFT_COMMAND, slice_of(fx.redo.at, fx.redo.bytes)) == 0) {
        check->missing_offset = offset;
    }
    effects_free(&fx);
}

void check_missing_step(struct group *group)
{
    struct check *check = &cluster_of(group)->checks->groups[group->index];

    /* The writes of a former leader must be committed or undone before their keys go. */
    if (!group->lacks_keys || group_has_changes(group)) return;
    pthread_mutex_unlock(&group->lock);
    group_keeps_rest(group); /* Another group's snapshot may need the memory. */
    stall_lock(&group->lock);
    if (may_log(check)) log_evictions(check);
}
