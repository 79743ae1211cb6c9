/* This file handles a member with data that differs from the majority. The member stops serving,
 * transfers leadership and searches for the differing key. It then requests a snapshot from a
 * member with a copy that a scrub has confirmed.
 *
 * Only the data is replaced. The Raft log is intact and may be one of only two copies of an
 * acknowledged write. The member therefore continues to vote. If it is elected, it transfers
 * leadership again. */
#include "plugins/internal/cluster/check/check_private.h"

void quarantine_forget_sums(struct check *check)
{
    check->sums.first = check->sums.end = check->sums.scrub_index = 0;
    check->entry_vote.index = check->scrub_vote.index = 0;
    check->confirmed_index = 0;
    check->scrub.obsolete = true;
    check->scrub.end_ms = 0;
}

void quarantine_set_state(struct check *check, enum check_state state, uint64_t index,
                          const char *why)
{
    static const char *const words[] = {[CHECK_CONSISTENT] = "consistent again",
                                        [CHECK_DISPUTED] =
                                            "disputed (no majority of members has the same data)",
                                        [CHECK_QUARANTINED] = "quarantined"};
    struct cluster *c = check->all->c;

    STORE_RELAXED(check->state, state);
    check->differs_index = index;
    check->source = 0;
    check->forced = false;
    if (state == CHECK_QUARANTINED) quarantine_forget_sums(check);
    evidence_add(check, "%s: %s", words[state], why);
    member_advance(NULL, check->group); /* This updates the result of member_leads(). */
    __atomic_store_n(&c->transport->gossip_soon, 1, __ATOMIC_RELEASE);
    cluster_wake(c);
}

void quarantine_end(struct check *check, const char *why)
{
    STORE_RELEASE(check->group->lacks_keys, false);
    STORE_RELAXED(check->awaits_keys, false);
    quarantine_forget_sums(check);
    if (check->state == CHECK_CONSISTENT) return;
    quarantine_set_state(check, CHECK_CONSISTENT, 0, why);
    /* A scrub confirms the new copy and ends any dispute among the other members. */
    check->scrub.asked = true;
}

void check_search_step(struct group *group)
{
    struct check *check = &cluster_of(group)->checks->groups[group->index];
    struct partition *searched = check->searched;
    struct digest_search search = check->search;

    if (searched == NULL) return;
    pthread_mutex_unlock(&group->lock);
    bool is_done = digest_search(searched, &search);

    stall_lock(&group->lock);
    /* Another vote may have started a new search meanwhile. */
    if (check->searched != searched || check->search.difference.sum != search.difference.sum)
        return;
    check->search = search;
    if (!is_done) {
        member_add_job(group, JOB_SEARCH);
        return;
    }
    if (check->search.found)
        evidence_add(check, "the key that differs is '%.*s'", check->search.key_bytes,
                     check->search.key);
    check->searched = NULL;
}

/* choose_source() selects the member from which to install a snapshot. Equal entry checksums prove
 * nothing about a member's other keys. The source must therefore have passed a scrub that is not
 * older than the difference. Otherwise corruption on the source could gain a majority.
 *
 * A member that only lacks its keys has seen no difference, and trusts a source like any member
 * that lags. It asks for a snapshot up to its applied index, so it first applies the evictions. */
static void choose_source(struct check *check, struct check_voter *const *voters, uint32_t n)
{
    const struct group *group = check->group;
    bool is_early =
        group->lacks_keys && (group->fitting_index == 0 || group->applied < group->fitting_index);
    uint64_t source = 0;
    bool disputed = false;

    for (uint32_t i = 0; i < n; i++) {
        disputed |= voters[i]->state == CHECK_DISPUTED;
        bool has_good_copy = voters[i]->state == CHECK_CONSISTENT && !voters[i]->is_unfit &&
                             voters[i]->confirmed_index >= check->differs_index;

        if (has_good_copy && (source == 0 || voters[i]->id == check->source))
            source = voters[i]->id;
    }
    check->scrub.asked = source == 0 && !disputed;
    check->source = check->searched == NULL && !is_early ? source : 0;
}

/* best_successor() returns the id of the usable voter with the longest log, or 0. */
static uint64_t best_successor(struct check *check)
{
    struct check_voter *voters[RAFT_MEMBERS_MAX];
    struct raft *raft = check->group->raft;
    uint32_t n = check_voters(check, true, voters);
    uint64_t id = 0;

    for (uint32_t i = 0; i < n; i++)
        if (!voters[i]->is_unfit &&
            (id == 0 || raft_match_index(raft, voters[i]->id) > raft_match_index(raft, id)))
            id = voters[i]->id;
    return id;
}

uint64_t quarantine_poll(struct check *check)
{
    struct check_voter *voters[RAFT_MEMBERS_MAX];
    struct group *group = check->group;

    if (check->searched != NULL) member_add_job(group, JOB_SEARCH);
    if (check->state != CHECK_CONSISTENT && group->member->voters.sole && !group->lacks_keys &&
        !member_installing(group->member))
        quarantine_set_state(check, CHECK_CONSISTENT, 0, "no other copy of the group remains");
    bool is_quarantined = check->state == CHECK_QUARANTINED;

    if (raft_state(group->raft) == RAFT_LEADER) return is_quarantined ? best_successor(check) : 0;
    if (is_quarantined && !check->forced)
        choose_source(check, voters, check_voters(check, true, voters));
    return 0;
}

/* ---- an operator decides --------------------------------------------------------------------- */

static int reinstall_from(struct check *check, uint64_t source, bool only_check,
                          struct error *error)
{
    const struct group *group = check->group;
    const struct check_voter *voter = check_voter_of(check, source);

    if (group->raft == NULL || check->state == CHECK_CONSISTENT)
        return error_set(
            error, LOOM_E_STATE,
            "cannot reinstall group %u: it is neither quarantined nor disputed on this node",
            group->index);
    if (member_installing(group->member))
        return error_set(
            error, LOOM_E_STATE,
            "cannot reinstall group %u: a snapshot is already being installed on this node",
            group->index);
    if (group->lacks_keys)
        return error_set(error, LOOM_E_STATE, "cannot reinstall group %u: " WAL_NODE_LACKS_KEYS,
                         group->index);
    if (source == group->wal_node->self) {
        if (only_check) return 0;
        quarantine_forget_sums(check);
        quarantine_set_state(check, CHECK_CONSISTENT, 0, "an operator chose this node's copy");
        return 0;
    }
    if (voter == NULL || voter->state == CHECK_QUARANTINED)
        return error_set(
            error, LOOM_E_STATE,
            "invalid source for the reinstall: the node %s group %u. Choose another member",
            voter == NULL ? "is not a voter of" : "has a quarantined copy of", group->index);
    if (only_check) return 0;
    quarantine_set_state(check, CHECK_QUARANTINED, check->differs_index,
                         "an operator chose another member's copy");
    check->source = source;
    check->forced = true;
    return 0;
}

int check_request_reinstall(struct cluster *c, uint32_t group, uint64_t source, bool only_check,
                            struct error *error)
{
    int rc;

    if (!wal_node_is_data_group(c->wal_node, group))
        return error_set(error, LOOM_E_INVALID, "cannot reinstall group %u: no such group", group);
    stall_lock(&cluster_group_at(c, group)->lock);
    rc = reinstall_from(&c->checks->groups[group], source, only_check, error);
    pthread_mutex_unlock(&cluster_group_at(c, group)->lock);
    return rc;
}
