/* This file implements the operator commands that remove a node, transfer leadership, drain a node,
 * rebalance the leaders and split the groups. */
#include "plugins/internal/cluster/membership/reconciler.h"

#include <stdio.h>

#include "core/base/clock.h"

/* send_to_node() delivers a LINK_RECONCILE message to node `id`, which may be this node. */
static void send_to_node(struct cluster *c, uint64_t id, const char *at, size_t bytes,
                         peer_handler *handle_here)
{
    struct peer_message m = {
        .c = c, .body = unpack_of(slice_of(at, bytes)), .now_ms = LOAD_RELAXED(c->now_ms)};

    unpack_u8(&m.body); /* A handler receives the body after the subtype. */
    if (id == c->wal_node->self) handle_here(&m);
    else peer_send_control(peer_of_id(c, id), LINK_RECONCILE, slice_of(at, bytes));
    cluster_wake(c);
}

/* node_named() returns the id of the member with this name. If none exists, it sets the error and
 * returns 0. */
static uint64_t node_named(struct cluster *c, const char *name, struct error *error)
{
    const struct members_node *node;
    uint64_t id;

    pthread_mutex_lock(&c->lock);
    node = members_named(c->members, name);
    id = node != NULL ? node->id : 0;
    pthread_mutex_unlock(&c->lock);
    if (id == 0)
        error_set(error, LOOM_E_INVALID, "unknown node: no cluster member is named '%s'", name);
    return id;
}

int cluster_check_leave(struct cluster *c, const char *name, struct error *error)
{
    uint64_t id = node_named(c, name, error);

    if (id == 0) return LOOM_E_INVALID;
    pthread_mutex_lock(&c->lock);
    uint32_t n_left = members_n_voting(c->members, id);
    pthread_mutex_unlock(&c->lock);
    if (n_left > 0) return 0;
    return error_set(error, LOOM_E_STATE,
                     "cannot remove '%s': it is the last node, and one node must hold the data",
                     name);
}

int cluster_leave(struct cluster *c, const char *name, struct error *error)
{
    struct members_command command = {.kind = MEMBERS_LEAVE, .id = node_named(c, name, error)};
    int rc = command.id != 0 ? cluster_check_leave(c, name, error) : LOOM_E_INVALID;

    if (rc == 0) rc = membership_table_propose(c, &command, error);
    if (rc != 0) return rc;
    command = (struct members_command){.kind = MEMBERS_AUDIT, .at_ms = clock_unix_ms()};
    snprintf(command.text, sizeof command.text, "removal of %s requested on node %s", name,
             c->wal_node->node_id);
    membership_table_propose(c, &command, &(struct error){0});
    return 0;
}

bool cluster_is_leaving(struct cluster *c, const char *name)
{
    pthread_mutex_lock(&c->lock);
    const struct members_node *node = members_named(c->members, name);
    bool is_leaving = node == NULL || node->state == MEMBER_LEAVING;

    pthread_mutex_unlock(&c->lock);
    return is_leaving;
}

int cluster_transfer(struct cluster *c, uint32_t group, const char *name, struct error *error)
{
    uint64_t to = node_named(c, name, error), leader;

    if (to == 0) return LOOM_E_INVALID;
    if (!cluster_has_group(c, group))
        return error_set(error, LOOM_E_INVALID, "invalid group %u: the highest group number is %u",
                         group, wal_node_n_ids(c->wal_node) - 1);
    leader = leader_of(c, group);
    if (leader == to) return 0;
    if (leader == 0 || !node_is_present(c, leader))
        return error_set(error, LOOM_E_STATE,
                         "cannot transfer leadership of group %u: it has no reachable leader",
                         group);
    if (!node_is_present(c, to))
        return error_set(
            error, LOOM_E_STATE,
            "cannot transfer leadership of group %u: the target node '%s' is unreachable", group,
            name);
    const struct fitness_report target = fitness_of(c, to), present = fitness_of(c, leader);

    if (target.is_stuck)
        return error_set(error, LOOM_E_STATE,
                         "cannot transfer leadership of group %u: a command on '%s' does not "
                         "return. Wait for it, or restart that node",
                         group, name);
    if (target.is_on_probation && fitness_penalty(&target) > fitness_penalty(&present))
        return error_set(error, LOOM_E_STATE,
                         "cannot transfer leadership of group %u: '%s' reaches fewer members or "
                         "sources than the leader. Run loomctl doctor",
                         group, name);
    char at[11] = {RECONCILE_HOLD};

    le_put(le_put(at + 1, group, 2), to, 8);
    send_to_node(c, to, at, 3, reconciler_on_hold);
    at[0] = RECONCILE_TRANSFER;
    send_to_node(c, leader, at, sizeof at, reconciler_on_transfer);
    return 0;
}

int cluster_drain(struct cluster *c, const char *name, bool on, struct error *error)
{
    uint64_t id = node_named(c, name, error);
    const char at[2] = {RECONCILE_DRAIN, (char)on};

    if (id == 0) return LOOM_E_INVALID;
    if (!node_is_present(c, id))
        return error_set(error, LOOM_E_STATE,
                         "cannot change the drain state of '%s': the node is unreachable", name);
    send_to_node(c, id, at, sizeof at, reconciler_on_drain);
    return 0;
}

/* check_split_to() fails unless n groups are possible. The caller holds c->lock. */
static int check_split_to(struct cluster *c, uint32_t n, struct error *error)
{
    const struct members *m = c->members;
    uint32_t wished = members_wished_groups(m);

    if (n < wished)
        return error_set(error, LOOM_E_INVALID,
                         "cannot reduce the number of groups from %u to %u: groups are never"
                         " merged. To get fewer groups, copy the data to a new cluster with "
                         "loomctl copy",
                         wished, n);
    if ((n & (n - 1)) != 0 || n > WAL_NODE_GROUPS_MAX)
        return error_set(error, LOOM_E_INVALID,
                         "invalid number of groups %u: a split doubles the groups, so use a "
                         "power of two from %u to %u",
                         n, wished, WAL_NODE_GROUPS_MAX);
    if (n == wished) return 0;
    if (store_mismatched(c->wal_node->store) != 0)
        return error_set(error, LOOM_E_STATE,
                         "cannot split the groups: the nodes differ in the setting sharded "
                         "of database %d. Give it the same value on every node",
                         __builtin_ctz(store_mismatched(c->wal_node->store)));
    for (const struct members_node *node = m->all; node < m->all + m->n; node++) {
        const struct peer *peer = peer_of_id(c, node->id);
        uint32_t most = node->id == c->wal_node->self ? c->wal_node->map.n_groups_max
                        : peer != NULL                ? peer->n_groups_max
                                                      : 0;

        if (most == 0 && node->state != MEMBER_LEAVING)
            return error_set(error, LOOM_E_STATE,
                             "cannot split the groups: storage.partitions of '%s' is unknown, "
                             "because that node is unreachable. Start it or remove it first",
                             node->name);
        if (most != 0 && most < n)
            return error_set(error, LOOM_E_INVALID,
                             "too few partitions for %u groups: storage.partitions allows %u on "
                             "'%s'. Set it to at least %u on every node with a rolling restart",
                             n, most, node->name, n);
    }
    return 0;
}

int cluster_set_groups(struct cluster *c, uint32_t n, bool only_check, struct error *error)
{
    struct members_command command = {
        .kind = MEMBERS_SET, .setting = MEMBERS_WISHED_GROUPS, .value = n};

    if (bootstrap_state(c) != BOOTSTRAP_FORMED)
        return error_set(error, LOOM_E_STATE,
                         "cannot split the groups: the cluster has not formed yet");
    pthread_mutex_lock(&c->lock);
    int rc = check_split_to(c, n, error);
    bool is_new = n > members_wished_groups(c->members);
    pthread_mutex_unlock(&c->lock);
    if (rc != 0 || !is_new || only_check) return rc;
    rc = membership_table_propose(c, &command, error);
    if (rc != 0) return rc;
    command = (struct members_command){.kind = MEMBERS_AUDIT, .at_ms = clock_unix_ms()};
    snprintf(command.text, sizeof command.text, "split into %u groups requested on node %s", n,
             c->wal_node->node_id);
    membership_table_propose(c, &command, &(struct error){0});
    return 0;
}

int cluster_rebalance(struct cluster *c, struct error *error)
{
    const char at[1] = {RECONCILE_REBALANCE};

    if (bootstrap_state(c) != BOOTSTRAP_FORMED)
        return error_set(error, LOOM_E_STATE, "cannot rebalance: the cluster has not formed yet");
    peers_send_control_all(c, LINK_RECONCILE, slice_of(at, sizeof at));
    send_to_node(c, c->wal_node->self, at, sizeof at, reconciler_on_rebalance);
    return 0;
}

int cluster_check_replicas(struct cluster *c, uint32_t replicas, struct error *error)
{
    pthread_mutex_lock(&c->lock);
    uint32_t n_voting = members_n_voting(c->members, 0), before = c->members->replicas;
    pthread_mutex_unlock(&c->lock);
    if (replicas > n_voting && replicas > before)
        return error_set(error, LOOM_E_STATE,
                         "cannot change the number of replicas: %u replicas need as many voting "
                         "nodes, but the cluster has %u. Add nodes first",
                         replicas, n_voting);
    return 0;
}

void cluster_note_pending_edit(struct cluster *c, bool is_pending)
{
    STORE_RELAXED(c->groups->record.has_pending_edit, is_pending);
}
