/* This file implements unsafe recovery: a node makes itself the only member of Raft groups, keeping
 * its local data, and other nodes then join it. There are three cases:
 *
 * - The data directory was restored from a backup. It has no file `cluster`, and its groups list
 *   other members. The node forms a new cluster.
 * - The membership group has lost its majority. An operator runs the recovery on the most
 *   up-to-date survivor, which forms a cluster with a new id.
 * - Only some data groups have lost their majority. An operator runs the recovery on a survivor of
 *   each. The cluster id stays, because a majority of the membership group has recorded that the
 *   lost nodes can never return.
 *
 * The decision is first saved in the file `cluster`. At the next start, one atomic batch in the WAL
 * makes this node the only member of the groups, in a new term. With a new cluster id, the batch
 * also removes all other nodes from the membership table. Finally the file `cluster` is updated
 * again. After a crash between these steps, the procedure is repeated.
 *
 * The new id keeps diverged clusters apart. The handshake (hello.c) refuses a node of the old
 * cluster, or a node that was recovered separately.
 *
 * To find the most up-to-date survivor, nodes that see a group without a leader send each other the
 * last log entry of each group:
 *
 *   LINK_RECONCILE  u8 RECONCILE_LOG_ENDS | u16 n | n x (u64 term | u64 index)
 *
 * Term 0 with index LOG_END_LOADING means that the node is installing a snapshot, which a restart
 * would discard. */
#include "plugins/internal/cluster/membership/reconciler.h"

#include <stdio.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/common/sm.h"

#define SEND_INTERVAL_MS 1000u
/* A group must be without a leader for this many election timeouts before recovery is allowed. */
#define SETTLE_ELECTIONS 10u
/* Delay before the process exits, so that the reply reaches the operator. */
#define EXIT_DELAY_MS 500u
#define LOG_END_BYTES (3 + CLUSTER_GROUPS_MAX * 16)

/* The thread that runs the operator's command moves the state into and out of FORCE_CHECKING. The
 * cluster thread makes the later transitions. force.groups and force.granted_ms do not change after
 * FORCE_CHECKING. */
static const struct sm_state states[] = {
    [FORCE_IDLE] = {"idle", SM_TO(FORCE_CHECKING)},
    [FORCE_CHECKING] = {"checking", SM_TO(FORCE_GRANTED) | SM_TO(FORCE_IDLE)},
    [FORCE_GRANTED] = {"granted", SM_TO(FORCE_SAVED) | SM_TO(FORCE_IDLE)},
    [FORCE_SAVED] = {"saved", 0}, /* The decision is on disk, and the process exits. */
};

/* ---- the file -------------------------------------------------------------------------------- */

bool force_is_new_cluster(const struct cluster *c)
{
    return c->membership->identity_file->state == CLUSTER_FILE_DETACHED;
}

bool force_is_sole_voter(const struct cluster *c, uint32_t group)
{
    return force_is_new_cluster(c) || (group < WAL_NODE_IDS_MAX &&
                                       group_set_has(&c->membership->identity_file->forced, group));
}

static int force_write(struct cluster *c, enum cluster_file_state state,
                       const struct cluster_file *next, struct error *error)
{
    if (cluster_file_update(c, state, next)) return 0;
    return error_set(error, LOOM_E_IO, "unsafe recovery failed: cannot write %s/cluster",
                     c->wal_node->dir);
}

int force_new_cluster(struct cluster *c, struct error *error)
{
    struct cluster_file next = cluster_file_with_new_id(c);

    if (next.state == CLUSTER_FILE_NOTHING) next.single_until = c->membership->recovered;
    return force_write(c, CLUSTER_FILE_DETACHED, &next, error);
}

/* force_sole_voter() records on disk that this node is to become the only member of `groups`. The
 * cluster id does not change. */
static int force_sole_voter(struct cluster *c, const struct group_set *groups, struct error *error)
{
    struct cluster_file next = *c->membership->identity_file;

    next.forced = *groups;
    return force_write(c, CLUSTER_FILE_STARTED, &next, error);
}

int force_done(struct cluster *c, struct error *error)
{
    return force_sole_voter(c, &(struct group_set){0}, error);
}

/* ---- the membership command ------------------------------------------------------------------ */

int force_command(struct cluster *c, char *at, struct error *error)
{
    struct members_command command = membership_table_command(c, MEMBERS_DETACH, NULL);
    uint32_t n_others = 0;

    pthread_mutex_lock(&c->lock);
    command.epoch = c->members->epoch;
    /* Without the file `members`, only the log has the overrides. A restored backup keeps none. */
    if (c->members->record.bytes > 0 &&
        c->membership->identity_file->single_until != c->membership->recovered)
        command.record = settings_record_bytes(&c->members->record);
    for (uint32_t i = 0; i < c->members->n; i++)
        n_others += c->members->all[i].id != c->wal_node->self;
    pthread_mutex_unlock(&c->lock);
    snprintf(command.text, sizeof command.text,
             "forced a new single-node cluster on '%s': %u former members were removed",
             c->wal_node->node_id, n_others);
    LOG_WARN("cluster", "%s", command.text);
    return members_command_encode(&command, at, error);
}

/* ---- comparing the logs of survivors --------------------------------------------------------- */

static bool all_groups_have_leaders(struct cluster *c)
{
    struct cluster_view view;

    cluster_view(c, &view);
    return view.formed && view.n_leaderless == 0 && !cluster_is_removed(c);
}

static void send_log_ends(struct cluster *c)
{
    char at[LOG_END_BYTES];
    struct pack p = pack_into(at, sizeof at);

    uint32_t n = wal_node_n_ids(c->wal_node);

    pack_u8(&p, RECONCILE_LOG_ENDS);
    pack_u16(&p, (uint16_t)n);
    for (uint32_t i = 0; i < n; i++) {
        struct log_end log_end = log_end_of(cluster_group_at(c, i));

        pack_u64(&p, log_end.term);
        pack_u64(&p, log_end.index);
    }
    peers_send_control_all(c, LINK_RECONCILE, packed(&p));
}

void force_receive_log_ends(struct cluster *c, struct peer *peer, struct unpack *u, uint64_t now_ms)
{
    uint32_t n = unpack_u16(u), n_max = wal_node_ids_max(c->wal_node);

    if (n > n_max || unpack_left(u) < n * 16) return;
    pthread_mutex_lock(&c->lock);
    if (peer->log_ends == NULL)
        peer->log_ends = mem_zalloc(MEM_OTHER, n_max * sizeof *peer->log_ends);
    peer->log_ends_ms = peer->log_ends != NULL ? now_ms : 0;
    for (uint32_t i = 0; peer->log_ends != NULL && i < n; i++) {
        peer->log_ends[i].term = unpack_u64(u);
        peer->log_ends[i].index = unpack_u64(u);
        if (peer->log_ends[i].index == LOG_END_LOADING) peer->log_ends_ms = 0;
    }
    pthread_mutex_unlock(&c->lock);
}

/* compare_logs() compares the peer's log of group i with ours. It sets *ret to 1 if the peer's log
 * is more up-to-date, to 0 if they are equal, and to -1 otherwise. It returns LOOM_E_BUSY if the
 * peer has not reported its logs recently. */
static int compare_logs(struct cluster *c, const struct peer *peer, uint32_t i, int *ret,
                        struct error *error)
{
    struct log_end local = log_end_of(cluster_group_at(c, i));

    pthread_mutex_lock(&c->lock);
    bool reported = log_ends_are_fresh(c, peer);
    struct log_end remote = reported ? peer->log_ends[i] : local;
    pthread_mutex_unlock(&c->lock);
    if (remote.term != local.term) *ret = remote.term > local.term ? 1 : -1;
    else *ret = (remote.index > local.index) - (remote.index < local.index);
    if (reported) return 0;
    return error_set(error, LOOM_E_BUSY,
                     "unsafe recovery refused: surviving node '%s' has not reported its Raft logs "
                     "yet. Try again in a few seconds",
                     peer->name);
}

/* ---- forming a new cluster ------------------------------------------------------------------- */

/* check_groups() refuses the recovery if this node has no data for some group, because all keys of
 * that group would be lost. */
static int check_groups(struct cluster *c, struct error *error)
{
    uint32_t n = 0, first = 0;

    DATA_GROUPS_EACH (i, c->wal_node)
        if (cluster_has_group(c, i) && log_end_of(cluster_group_at(c, i)).index == 0 && n++ == 0)
            first = i;
    if (n == 0) return 0;
    return error_set(error, LOOM_E_STATE,
                     "unsafe recovery refused: this node has no data for %u groups (the first is "
                     "group %u), so their keys would be lost. Run the command on another survivor, "
                     "or add --partial to accept the loss",
                     n, first);
}

/* check_peer() refuses the recovery if the peer has a more up-to-date log than this node in any
 * group. */
static int check_peer(struct cluster *c, const struct peer *peer, struct error *error)
{
    int more;

    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        if (compare_logs(c, peer, i, &more, error) != 0) return LOOM_E_BUSY;
        if (more > 0)
            return error_set(
                error, LOOM_E_STATE,
                "unsafe recovery refused: surviving node '%s' has newer data for group %u. Run the "
                "command on that node, or add --partial to continue with the data of this node",
                peer->name, i);
    }
    return 0;
}

/* ---- recovering individual groups ------------------------------------------------------------ */

/* check_lost() returns 0 if an unreachable voter has been removed from the membership table and so
 * can never return. If the voter is LEAVING, the function proposes its removal and returns
 * LOOM_E_BUSY, unless only_check is true. */
static int check_lost(struct cluster *c, uint32_t i, const struct raft_member *member,
                      bool only_check, struct error *error)
{
    struct members_command command = {.kind = MEMBERS_REMOVE, .id = member->id};
    enum member_state state = membership_table_state(c, member->id);

    if (state == MEMBER_REMOVED || (state == MEMBER_LEAVING && only_check)) return 0;
    if (state != MEMBER_LEAVING)
        return error_set(error, LOOM_E_STATE,
                         "unsafe recovery refused: group %u is waiting for node '%s'. If its disk "
                         "is lost, start that node with an empty data directory or remove it "
                         "(loomctl cluster remove), then try again",
                         i, member->address);
    membership_table_propose(c, &command, NULL);
    return error_set(error, LOOM_E_BUSY,
                     "unsafe recovery refused: group %u is waiting for the lost member '%s' to be "
                     "removed from the cluster. Try again in a few seconds",
                     i, member->address);
}

static bool is_read_replica(struct cluster *c, uint64_t id)
{
    pthread_mutex_lock(&c->lock);
    const struct members_node *node = members_find(c->members, id);
    bool is_reader = node != NULL && node->labels.is_reader;

    pthread_mutex_unlock(&c->lock);
    return is_reader;
}

/* check_forced_group() returns 0 if this node may become the only member of a leaderless group.
 * This requires that the group can never regain a majority, and that this node has the most
 * up-to-date log. If two logs are equal, the node with the smaller id is chosen. */
static int check_forced_group(struct cluster *c, uint32_t i, bool only_check, struct error *error)
{
    struct group *group = cluster_group_at(c, i);
    uint32_t n_voters = 0, n_present = 0;
    struct raft_config config;
    int rc = 0, more = -1;

    stall_lock(&group->lock);
    raft_config_latest(group->raft, &config);
    pthread_mutex_unlock(&group->lock);
    for (uint32_t k = 0; rc == 0 && k < config.n; k++) {
        const struct raft_member *member = &config.members[k];
        const struct peer *peer = peer_of_id(c, member->id);
        bool self = member->id == c->wal_node->self, present = peer_is_present(peer);

        if (member->role == RAFT_VOTER) n_voters++, n_present += self || present;
        /* An absent read replica may have applied entries that this node lacks. It would keep them
         * when it returns. */
        bool is_absent_learner = !present && member->role != RAFT_VOTER;

        if (self || (is_absent_learner && !is_read_replica(c, member->id))) continue;
        rc = present ? compare_logs(c, peer, i, &more, error)
                     : check_lost(c, i, member, only_check, error);
        bool is_better_survivor =
            present && (more > 0 || (more == 0 && member->id < c->wal_node->self));

        if (rc == 0 && is_better_survivor)
            rc = error_set(error, LOOM_E_STATE,
                           "unsafe recovery refused: node '%s' is the survivor that must recover "
                           "group %u. Run the command on that node",
                           peer->name, i);
    }
    if (rc == 0 && 2 * n_present > n_voters)
        rc = error_set(
            error, LOOM_E_STATE,
            "unsafe recovery refused: group %u has a majority and will elect a leader soon", i);
    return rc;
}

/* choose_forced_groups() stores in *ret the groups that this node may recover. If there are none,
 * it returns the error for one of the groups. */
static int choose_forced_groups(struct cluster *c, bool only_check, struct group_set *ret,
                                struct error *error)
{
    int rc = error_set(error, LOOM_E_STATE,
                       "unsafe recovery refused: this node is not a member of any group that has "
                       "no leader. Run the command on a member (see loomctl cluster status)");

    *ret = (struct group_set){0};
    DATA_GROUPS_EACH (i, c->wal_node) {
        const struct member *m = cluster_group_at(c, i)->member;

        if (cluster_is_led(c, i) || m == NULL || !LOAD_RELAXED(m->voters.belongs)) continue;
        if (check_forced_group(c, i, only_check, error) == 0) group_set_add(ret, i);
        else rc = error->code;
    }
    return group_set_count(ret) > 0 ? 0 : rc;
}

/* ---- the operator's request ------------------------------------------------------------------ */

/* election_wait_elapsed() returns true if there has been no leader for so long that none will be
 * elected. */
static bool election_wait_elapsed(const struct cluster *c, uint64_t since_ms)
{
    return since_ms != 0 &&
           LOAD_RELAXED(c->now_ms) - since_ms >= SETTLE_ELECTIONS * c->settings.election_ms;
}

static int check_self(struct cluster *c, struct error *error)
{
    if (bootstrap_state(c) != BOOTSTRAP_FORMED)
        return error_set(error, LOOM_E_STATE,
                         "unsafe recovery refused: this node is not in a cluster");
    if (cluster_is_removed(c))
        return error_set(error, LOOM_E_STATE,
                         "unsafe recovery refused: this node was removed from the cluster, so its "
                         "data is stale");
    if (all_groups_have_leaders(c))
        return error_set(
            error, LOOM_E_STATE,
            "unsafe recovery refused: every group has a leader, so no majority is lost. To replace "
            "a member, use loomctl cluster remove and start a new node");
    if (!election_wait_elapsed(c, LOAD_RELAXED(c->membership->force.leaderless_ms)))
        return error_set(error, LOOM_E_BUSY,
                         "unsafe recovery refused: a leader was lost only recently, and an "
                         "election may still succeed. Try again in a few seconds");
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++)
        if (log_end_of(cluster_group_at(c, i)).index == LOG_END_LOADING)
            return error_set(error, LOOM_E_BUSY,
                             "unsafe recovery refused: this node is installing a snapshot of group "
                             "%u, which a restart would discard. Try again in a few seconds",
                             i);
    return 0;
}

/* check_membership_group() returns 0 if the membership group has lost its majority. Only then is a
 * new cluster needed. */
static int check_membership_group(struct cluster *c, struct error *error)
{
    struct cluster_group membership;
    char missing[256] = "";
    uint32_t n_present = 0;

    cluster_group(c, wal_node_membership_id(c->wal_node), &membership);
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < membership.n_voters && i < membership.n_members; i++) {
        uint64_t id = membership.members[i];
        const struct members_node *node = members_find(c->members, id);
        size_t n = strlen(missing);

        if (id == c->wal_node->self || peer_is_present(peer_of_id(c, id))) n_present++;
        else
            snprintf(missing + n, sizeof missing - n, "%s'%s'",
                     n > 0 ? ", " : "; unreachable voters: ",
                     node != NULL ? node->name : "(removed node)");
    }
    pthread_mutex_unlock(&c->lock);
    if (2 * n_present <= membership.n_voters &&
        election_wait_elapsed(c, LOAD_RELAXED(c->membership->force.membership_leaderless_ms)))
        return 0;
    return error_set(error, LOOM_E_BUSY,
                     "unsafe recovery refused: the membership group has no leader but may still "
                     "elect one%s. Try again in a few seconds",
                     missing);
}

/* check_all() returns 0 if this node may run an unsafe recovery, and stores the affected groups in
 * *ret. An empty set means all groups, as a new cluster. */
static int check_all(struct cluster *c, bool partial, bool only_check, struct group_set *ret,
                     struct error *error)
{
    int rc = check_self(c, error);

    if (rc != 0) return rc;
    if (cluster_is_led(c, wal_node_membership_id(c->wal_node)))
        return choose_forced_groups(c, only_check, ret, error);
    rc = check_membership_group(c, error);
    if (rc != 0 || partial) return rc;
    rc = check_groups(c, error);
    for (uint32_t i = 0; rc == 0 && i < cluster_n_peers(c); i++)
        if (peer_is_present(&c->transport->peers[i]) &&
            c->transport->peers[i].bootstrap == BOOTSTRAP_FORMED)
            rc = check_peer(c, &c->transport->peers[i], error);
    return rc;
}

static int force_begin(struct cluster *c, struct error *error)
{
    enum force_state idle = FORCE_IDLE;

    if (__atomic_compare_exchange_n(&c->membership->force.state, &idle, FORCE_CHECKING, false,
                                    __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
        return 0;
    return error_set(error, LOOM_E_BUSY,
                     "unsafe recovery refused: another request is in progress. If the node does "
                     "not exit, try again in a few seconds");
}

static void force_decide(struct cluster *c, bool is_granted, const struct group_set *groups,
                         bool restarts_empty)
{
    c->membership->force.groups = *groups;
    c->membership->force.restarts_empty = restarts_empty;
    c->membership->force.granted_ms = LOAD_RELAXED(c->now_ms) | 1;
    SM_MOVE(states, c->membership->force.state, is_granted ? FORCE_GRANTED : FORCE_IDLE);
    if (is_granted) cluster_wake(c);
}

int cluster_recover_unsafe(struct cluster *c, bool partial, struct error *error)
{
    struct group_set groups = {0};
    int rc = force_begin(c, error);

    if (rc != 0) return rc;
    rc = check_all(c, partial, false, &groups, error);
    force_decide(c, rc == 0, &groups, false);
    return rc;
}

int cluster_restart_lost(struct cluster *c, struct lost_groups *ret, struct error *error)
{
    struct group_set groups = {0};
    int rc = force_begin(c, error);

    if (rc != 0) return rc;
    *ret = (struct lost_groups){0};
    rc = check_self(c, error);
    if (rc == 0) rc = lost_groups_choose(c, false, ret, error);
    for (uint32_t i = 0; i < ret->n; i++) group_set_add(&groups, ret->ids[i]);
    force_decide(c, rc == 0 && ret->n > 0, &groups, true);
    return rc;
}

int cluster_check_recover(struct cluster *c, bool partial, struct lost_groups *ret,
                          struct error *error)
{
    struct group_set groups = {0};
    int rc = check_all(c, partial, true, &groups, error);

    *ret = (struct lost_groups){0};
    DATA_GROUPS_EACH (i, c->wal_node)
        if (group_set_has(&groups, i)) ret->ids[ret->n++] = (uint16_t)i;
    return rc;
}

int cluster_check_restart_lost(struct cluster *c, struct lost_groups *ret, struct error *error)
{
    int rc = check_self(c, error);

    *ret = (struct lost_groups){0};
    return rc != 0 ? rc : lost_groups_choose(c, true, ret, error);
}

/* force_save() writes the decision to the file `cluster`. If it creates a new cluster id, messages
 * from the old cluster are rejected from now on. The Raft groups change at the next start. */
static bool force_save(struct cluster *c)
{
    uint32_t n = group_set_count(&c->membership->force.groups);
    struct error error;

    if ((n > 0 ? force_sole_voter(c, &c->membership->force.groups, &error)
               : force_new_cluster(c, &error)) != 0) {
        LOG_ERROR("cluster", "%s", error.text);
        return false;
    }
    if (n > 0)
        LOG_WARN("cluster",
                 "unsafe recovery requested by an operator: this node will become the only member "
                 "of %u groups",
                 n);
    else
        LOG_WARN("cluster", "unsafe recovery requested by an operator: this node will form a new "
                            "single-node cluster without the other members");
    return true;
}

static void track_leaderless(uint64_t *since_ms, bool led, uint64_t now_ms)
{
    if (led) STORE_RELAXED(*since_ms, 0);
    else if (LOAD_RELAXED(*since_ms) == 0) STORE_RELAXED(*since_ms, now_ms);
}

/* watch_leaders() tracks how long groups have been without a leader. While any group has none, it
 * sends the ends of this node's Raft logs to all peers. */
static void watch_leaders(struct cluster *c, uint64_t now_ms)
{
    bool all_led;

    if (bootstrap_state(c) != BOOTSTRAP_FORMED || now_ms < c->membership->force.next_notify_ms)
        return;
    c->membership->force.next_notify_ms = now_ms + SEND_INTERVAL_MS;
    all_led = all_groups_have_leaders(c);
    track_leaderless(&c->membership->force.leaderless_ms, all_led, now_ms);
    track_leaderless(&c->membership->force.membership_leaderless_ms,
                     all_led || cluster_is_led(c, wal_node_membership_id(c->wal_node)), now_ms);
    if (!all_led) send_log_ends(c);
}

void force_tick(struct cluster *c, uint64_t now_ms)
{
    enum force_state state = __atomic_load_n(&c->membership->force.state, __ATOMIC_ACQUIRE);
    struct error error;

    if (state == FORCE_IDLE || state == FORCE_CHECKING) watch_leaders(c, now_ms);
    lost_groups_confirm(c);
    if (state == FORCE_GRANTED) {
        if (c->membership->force.restarts_empty)
            lost_groups_restart(c, &c->membership->force.groups);
        state = !c->membership->force.restarts_empty && force_save(c) ? FORCE_SAVED : FORCE_IDLE;
        SM_MOVE(states, c->membership->force.state, state);
    }
    if (state != FORCE_SAVED || now_ms < c->membership->force.granted_ms + EXIT_DELAY_MS) return;
    error_set(&error, LOOM_E_STATE,
              "unsafe recovery prepared in %s: the lost members will be removed at the next start. "
              "Restart this node",
              c->wal_node->dir);
    wal_node_broken(c->wal_node, &error);
}
