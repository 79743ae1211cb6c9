/* This file handles a group in which every voter has evicted keys during its recovery, as after all
 * nodes have restarted in smaller containers. No member can then send a snapshot to the others.
 *
 * One voter, the source, becomes the leader and logs the eviction of each key that it lacks. Its
 * remaining keys then are what the log describes, and the others install its snapshot. These are
 * ordinary entries, so a crash, an election or a member that returns with all keys does no harm.
 *
 * A node takes no snapshot while any of its groups lacks keys. The source is therefore always the
 * member with the lowest id, so that two nodes never wait for each other's snapshots. */
#include "plugins/internal/cluster/check/check_private.h"

#include "plugins/internal/wal/records/log_entry.h"

/* The node stops only after this time, because a report may be out of date. */
#define ORPHANED_MS 3000u

/* is_orphaned() returns true if this voter knows that no voter has a usable copy. */
static bool is_orphaned(struct check *check)
{
    const struct voters *voters = &check->group->member->voters;

    for (uint32_t i = 0; i < voters->n_others; i++) {
        const struct check_voter *voter = check_voter_of(check, voters->others[i]);

        if (voter == NULL || voter->state != CHECK_QUARANTINED) return false;
    }
    return voters->self;
}

/* source_of() returns the id of the source, or 0 if that would be a learner, which cannot lead. No
 * node waits for the snapshot of a read replica, so these do not count. */
static uint64_t source_of(const struct check *check)
{
    const struct voters *voters = &check->group->member->voters;
    uint64_t id = check->group->replica->self;

    for (uint32_t i = 0; i < voters->n_others + voters->n_learners; i++) {
        const struct peer *peer = peer_of_id(check->all->c, voters->others[i]);

        if (voters->others[i] > id) continue;
        if (i < voters->n_others) id = voters->others[i];
        else if (peer != NULL && !LOAD_RELAXED(peer->is_reader)) return 0;
    }
    return id;
}

static bool can_be_source(const struct check *check)
{
    return LOAD_RELAXED(check->group->keeps_rest) && check->saved_state == CHECK_CONSISTENT &&
           load_is_usable(&check->group->replica->eviction);
}

uint64_t missing_poll(struct check *check, uint64_t now_ms)
{
    struct group *group = check->group;
    uint64_t source = source_of(check);
    bool is_source = source == group->replica->self, has_no_copy = is_orphaned(check);
    struct error error;

    if (LOAD_RELAXED(group->keeps_rest)) member_add_job(group, JOB_MISSING);
    if (!has_no_copy || (source != 0 && (!is_source || can_be_source(check))))
        check->orphaned_ms = 0;
    else if (check->orphaned_ms == 0) check->orphaned_ms = now_ms;
    if (check->orphaned_ms != 0 && now_ms >= check->orphaned_ms + ORPHANED_MS) {
        error_set(&error, LOOM_E_CONFIG,
                  "not enough memory to load the data: no member of group %u can hold its keys. "
                  "Nothing was lost. Give this node its former memory until the others are ready",
                  group->index);
        replica_broken(group->replica, &error);
    }
    return has_no_copy && !is_source && raft_state(group->raft) == RAFT_LEADER ? source : 0;
}

/* may_log() returns true if this node leads as the source, and has applied its whole log. */
static bool may_log(struct check *check)
{
    const struct group *group = check->group;

    return raft_ready(group->raft) && group->applied == group->last_index && is_orphaned(check) &&
           source_of(check) == group->replica->self && can_be_source(check);
}

/* log_evictions() proposes the next part of the list, or ends the quarantine after the last. */
static void log_evictions(struct check *check)
{
    struct group *group = check->group;
    struct replica *r = group->replica;
    struct effects fx = {r->store, .first_partition = group->first_partition,
                         .n_partitions = group->n_partitions};
    uint64_t term = raft_term(group->raft), offset = check->missing_offset;

    /* Another leader may have overwritten the entries of an earlier term. */
    if (check->missing_term != term) offset = 0;
    pthread_mutex_unlock(&group->lock);
    log_entry_begin(&fx, &r->epochs);
    int rc = missing_keys_log(&r->eviction.missing, &offset, &fx);

    log_entry_finish(&fx, group_timestamp(group, 0), 0);
    stall_lock(&group->lock);
    bool is_current = raft_term(group->raft) == term && may_log(check) && !fx.has_failed;

    if (rc == LOOM_E_IO) STORE_RELAXED(r->eviction.is_unusable, true);
    if (is_current && rc == 0) {
        quarantine_end(check,
                       "no member had all keys, so those that did not fit here were evicted");
    } else if (is_current && rc == 1 &&
               member_submit(group, RAFT_COMMAND, slice_of(fx.redo.at, fx.redo.bytes)) == 0) {
        check->missing_term = term;
        check->missing_offset = offset;
    }
    effects_free(&fx);
}

void check_missing_step(struct group *group)
{
    struct check *check = &cluster_of(group)->checks->groups[group->index];

    if (!group->lacks_keys || !group->keeps_rest) return;
    if (may_log(check)) {
        log_evictions(check);
    } else if (group->fitting_index != 0) { /* The snapshots that will come need the memory. */
        pthread_mutex_unlock(&group->lock);
        group_drop_rest(group);
        stall_lock(&group->lock);
    }
}
