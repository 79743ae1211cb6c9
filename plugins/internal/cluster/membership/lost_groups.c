/* This file restarts data groups without keys after all their replicas are lost permanently.
 *
 * Two Raft groups must never serve the same slots. The following rules ensure that:
 * - Every node in the membership table has reported that it has no log for the group. An
 *   unreachable node must first be removed from the table. If it returns, the members ignore its
 *   messages, and it stops serving as soon as it learns of its removal.
 * - Only the oldest member that may vote restarts groups, so concurrent requests cannot start a
 *   group twice.
 *
 * That member bootstraps each group as its only voter. The reconciler then places the group as
 * usual. */
#include "plugins/internal/cluster/membership/reconciler.h"

#include <stdio.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/group/split.h"

#define REFUSED "cannot restart lost groups: "

/* nth_member() copies the i-th oldest member, and returns false if there is none. */
static bool nth_member(struct cluster *c, uint32_t i, struct members_node *ret)
{
    pthread_mutex_lock(&c->lock);
    bool exists = i < c->members->n;

    if (exists) *ret = c->members->all[i];
    pthread_mutex_unlock(&c->lock);
    return exists;
}

/* check_no_survivor() fails if the node has a replica of a group without a leader. Such a replica
 * may also hold the slots of other groups, if it has not applied a split. */
static int check_no_survivor(struct cluster *c, const struct members_node *node,
                             struct error *error)
{
    for (uint32_t i = 0; i < wal_node_ids_max(c->wal_node); i++) {
        bool has_log = false;

        if (cluster_is_led(c, i)) continue;
        if (!log_ends_has_log(c, node->id, i, &has_log))
            return error_set(error, LOOM_E_BUSY,
                             REFUSED "node '%s' has not reported its Raft logs yet", node->name);
        if (has_log)
            return error_set(error, LOOM_E_STATE,
                             REFUSED "group %u has no leader, but node '%s' still has its data. "
                                     "Save that group first with loomctl cluster recover --unsafe",
                             i, node->name);
    }
    return 0;
}

/* check_members() returns 0 if all members are reachable and none has data of a leaderless group.
 * Once nothing else is in the way, it removes the unreachable members that are leaving, unless
 * only_check is true. */
static int check_members(struct cluster *c, bool only_check, struct error *error)
{
    struct members_node node, leaving = {0};

    for (uint32_t i = 0; nth_member(c, i, &node); i++) {
        int rc = 0;

        if (node_is_present(c, node.id)) rc = check_no_survivor(c, &node, error);
        else if (node.state == MEMBER_LEAVING) leaving = node;
        else
            rc = error_set(error, LOOM_E_STATE,
                           REFUSED "node '%s' is unreachable and may have their data. If its disk "
                                   "is lost, start it with an empty data directory or remove it "
                                   "(loomctl cluster remove), then try again",
                           node.name);
        if (rc != 0) return rc;
    }
    if (leaving.id == 0 || only_check) return 0;
    membership_table_propose(c, &(struct members_command){.kind = MEMBERS_REMOVE, .id = leaving.id},
                             NULL);
    return error_set(error, LOOM_E_BUSY, REFUSED "the lost member '%s' is still being removed",
                     leaving.name);
}

int lost_groups_choose(struct cluster *c, bool only_check, struct lost_groups *ret,
                       struct error *error)
{
    struct members_node oldest = {0};
    int rc;

    if (!cluster_is_led(c, wal_node_membership_id(c->wal_node)))
        return error_set(error, LOOM_E_BUSY,
                         REFUSED "the membership group has no leader. If it has lost its majority, "
                                 "use loomctl cluster recover --unsafe");
    if ((rc = check_members(c, only_check, error)) != 0) return rc;
    for (uint32_t i = 0; nth_member(c, i, &oldest); i++)
        if (!oldest.labels.is_reader) break;
    if (oldest.id != c->wal_node->self && !only_check) {
        snprintf(ret->node, sizeof ret->node, "%s", oldest.name);
        return 0;
    }
    DATA_GROUPS_EACH (i, c->wal_node) {
        int depth = group_map_routed_depth(&c->wal_node->map, i);

        if (depth < 0 || cluster_is_led(c, i)) continue;
        /* A node without a replica has not followed the group's splits. */
        if (only_check || split_reach(c, i, (uint32_t)depth)) ret->ids[ret->n++] = (uint16_t)i;
        else rc = error_set(error, LOOM_E_BUSY, REFUSED "group %u is still being opened", i);
    }
    return rc;
}

static int restart_group(struct cluster *c, uint32_t i, struct error *error)
{
    struct group *group = cluster_group_at(c, i);
    struct raft_config config = {.n = 1,
                                 .members = {{.id = c->wal_node->self, .role = RAFT_VOTER}}};

    snprintf(config.members[0].address, RAFT_ADDRESS_BYTES, "%s", c->wal_node->node_id);
    pthread_mutex_lock(&c->lock);
    /* Other nodes ignore a leader whose term is older than one that they remember. The last term
     * of a lost group may be unknown, so each epoch of the membership table reserves a range. */
    uint64_t term = c->members->epoch * MEMBER_RESTART_TERMS;

    if (c->transport->leaders[i].term > term) term = c->transport->leaders[i].term;
    pthread_mutex_unlock(&c->lock);
    stall_lock(&group->lock);
    bool is_empty = group->last_index == 0 && group->applied == 0 && !group->worker.is_active &&
                    !member_installing(group->member);

    if (raft_term(group->raft) > term) term = raft_term(group->raft);
    pthread_mutex_unlock(&group->lock);
    term = (term / MEMBER_RESTART_TERMS + 1) * MEMBER_RESTART_TERMS;
    if (!is_empty) return 0; /* The operator sees that the group has no leader, and tries again. */
    LOG_WARN("cluster", "lost group restarted by an operator: group %u begins again without keys",
             i);
    return member_bootstrap(group, &config, term, error);
}

void lost_groups_restart(struct cluster *c, const struct group_set *groups)
{
    struct error error;

    DATA_GROUPS_EACH (i, c->wal_node)
        if (group_set_has(groups, i) && restart_group(c, i, &error) != 0) {
            wal_node_broken(c->wal_node, &error);
            return;
        }
}

/* The leader's own table is old if it has lost the file `members` too, so all peers count. */
static bool has_newest_table(struct cluster *c)
{
    uint32_t group = wal_node_membership_id(c->wal_node);
    uint64_t epoch = membership_table_epoch(c);
    const struct peer *leader = peer_of_id(c, leader_of(c, group));

    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + cluster_n_peers(c); peer++)
        if (peer_is_linked(peer) && peer_is_ours(c, peer) && peer->members_epoch > epoch)
            return false;
    return cluster_is_led(c, group) &&
           (leader != NULL ? leader->members_epoch != 0 : member_leads(cluster_group_at(c, group)));
}

void lost_groups_confirm(struct cluster *c)
{
    if (!LOAD_RELAXED(c->membership->is_unconfirmed) || !has_newest_table(c)) return;
    pthread_mutex_lock(&c->lock);
    bool has_applied = members_state(c->members, c->wal_node->self) != MEMBER_UNKNOWN &&
                       settings_record_id(&c->members->record) == c->groups->record.applied_id;
    pthread_mutex_unlock(&c->lock);
    if (!has_applied) return;
    STORE_RELEASE(c->groups->record.is_awaited, false);
    STORE_RELAXED(c->membership->is_unconfirmed, false);
    /* A group that this node alone is a member of can now serve. */
    DATA_GROUPS_EACH (i, c->wal_node) STORE_RELEASE(cluster_group_at(c, i)->waiting, 1);
    cluster_wake(c);
}
