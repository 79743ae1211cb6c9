/* This file quarantines a member whose keys do not fit into its process. That shows when it starts,
 * or when it catches up with entries from before the leaders knew its limit. The leaders then evict
 * for it, and another member sends it a snapshot (check_quarantine.c).
 *
 * A node takes no snapshot while any of its groups lacks keys. It therefore gives up all its groups
 * together, so that no other member waits for a snapshot from it. */
#include "plugins/internal/cluster/check/check_private.h"

#include "core/base/log.h"
#include "core/store/restore.h"

static void await_keys(struct check *check, const char *how)
{
    check->saved_state = check->state;
    check->group->oversized_index = check->group->applied;
    STORE_RELAXED(check->awaits_keys, true);
    STORE_RELAXED(check->state, CHECK_QUARANTINED);
    LOG_WARN("check",
             "the data do not fit in the process: this node %s without its keys of group %u. The "
             "group evicts down to this node's limit, and a member then sends it a snapshot",
             how, check->group->index);
}

void check_await_keys(struct group *group)
{
    await_keys(&cluster_of(group)->checks->groups[group->index], "starts");
}

/* give_up_keys() only marks a group. Its worker drops the keys if the memory is still needed
 * (group_keeps_rest()), by which time no command reads them. */
static void give_up_keys(struct check *check)
{
    struct group *group = check->group;

    stall_lock(&group->lock);
    if (group->member != NULL && group->raft != NULL && group->applied > 0 && !check->awaits_keys) {
        await_keys(check, "continues");
        quarantine_forget_sums(check);
        group->fitting_index = check->missing_term = 0;
        STORE_RELAXED(group->keeps_rest, true);
        STORE_RELEASE(group->lacks_keys, true);
        member_advance(NULL, group);
    }
    pthread_mutex_unlock(&group->lock);
}

/* has_other_copy() returns true if another voter has the group's keys, and can keep them. */
static bool has_other_copy(struct check *check)
{
    struct check_voter *voters[RAFT_MEMBERS_MAX];

    for (uint32_t i = 0, n = check_voters(check, true, voters); i < n; i++)
        if (voters[i]->state == CHECK_CONSISTENT && !voters[i]->is_unfit &&
            !voters[i]->exceeds_limit && voters[i]->keeps_up &&
            voters[i]->applied >= voters[i]->first_commit)
            return true;
    return false;
}

/* A node that has fallen behind gives up its keys early if others can take over the groups that it
 * leads. Otherwise it first uses its reserve, because all nodes may be short of memory at once. */
void check_memory_poll(struct checks *all)
{
    struct wal_node *w = all->c->wal_node;
    bool may_drop = !store_has_tier(w->store) && store_restore_phase(w->store) == RESTORE_OFF;
    bool is_needed = false, lags = false, installs = false;

    all->exceeds_limit = may_drop && load_exceeds_limit(w->store);
    DATA_GROUPS_EACH (i, w) {
        struct check *check = &all->groups[i];
        struct group *group = check->group;

        stall_lock(&group->lock);
        if (group->member != NULL && group->raft != NULL) {
            bool follows = raft_leader(group->raft) != 0 && raft_state(group->raft) != RAFT_LEADER;

            may_drop &= !group->member->voters.sole;
            is_needed |= member_leads(group) && !has_other_copy(check);
            lags |= group->member->memory_wait.until_ms != 0 && group->applied < group->commit &&
                    (follows || check_is_behind(check));
            installs |= member_installing(group->member);
        }
        pthread_mutex_unlock(&group->lock);
    }
    STORE_RELAXED(all->may_drop_keys, may_drop);
    bool is_due =
        __atomic_exchange_n(&all->must_drop_keys, false, __ATOMIC_RELAXED) || (lags && !is_needed);

    /* An installation ends only with a snapshot of this node. It needs no other node by now, so
     * the groups that must drop their keys can wait for it. */
    if (!is_due || !may_drop || installs || !load_is_tight(0) || !load_could_evict(w->store))
        return;
    all->is_unfit = true; /* It keeps no list of the keys that it drops. */
    DATA_GROUPS_EACH (i, w) give_up_keys(&all->groups[i]);
    __atomic_store_n(&all->c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
}
