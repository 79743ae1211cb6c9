/* This file bootstraps a cluster exactly once, even if nodes crash meanwhile. One node, the
 * bootstrap node, creates a single-node cluster. The others join it like any later node (join.c).
 * The diagram shows the states in the file `cluster`:
 *
 *                              votes           has enough votes      has created every group
 *   bootstrap node   nothing <------> accepted -------------> formed -------+
 *                            released                                       v    opens to clients
 *   other nodes      nothing <------> accepted -------------------------> joined --------> started
 *                       |                      is in the membership table                   ^
 *                       +----------- is in the membership table of an open cluster ---------+
 *   sent to peers    NONE             ACCEPTED, with the cluster id ......................  FORMED
 *
 * The empty node with the smallest name generates a cluster id that begins with its own node id,
 * and votes for it. It does so once it sees enough empty nodes: at least cluster.expect, and more
 * than half of all discovered nodes. A few wiped nodes of a larger cluster therefore do not
 * bootstrap a second cluster while they are partitioned from the rest. A node also waits briefly
 * after startup. Discovery may list only the wiped nodes, but existing members connect to them
 * within half a second.
 *
 * Each node has one vote, which it stores on disk and reports in its gossip. The bootstrap node
 * proceeds when the number of votes meets the same two conditions. If it sees an existing cluster
 * or a smaller cluster id, it permanently abandons its own id, and only then releases its voters.
 * No node is therefore counted for two clusters, and split votes converge.
 *
 * The cluster opens to clients when the expected nodes have joined and the groups have moved to
 * them, or to enough of them. The leader of the membership group decides this, and the others learn
 * it by gossip.
 *
 *   LINK_BOOTSTRAP  u8 BOOTSTRAP_MSG_RELEASE_VOTE | id[16] */
#include <inttypes.h>
#include <stdio.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/cluster/membership/scale.h"

#define WARN_EVERY_MS 30000u
/* A node waits this long after startup before it bootstraps. Members of an existing cluster connect
 * sooner. */
#define LISTEN_MS 1000u

static bool may_warn(struct cluster *c, uint64_t now_ms)
{
    if (now_ms < c->membership->next_warning_ms) return false;
    c->membership->next_warning_ms = now_ms + WARN_EVERY_MS;
    return true;
}

/* ---- the state of the peers ------------------------------------------------------------------ */

struct survey {
    /* Numbers of nodes that could vote and of nodes that voted for our cluster id. Both include
     * this node. */
    uint32_t n_empty, n_votes;
    /* The compatible bootstrap node with the smallest cluster id, or NULL. */
    const struct peer *bootstrap_node;
    bool first; /* True if this node has the smallest name among the empty voting nodes. */
    bool busy;  /* True if some peer has voted or is in a cluster. */
    bool rival; /* True if a peer voted for a smaller cluster id than ours. */
    /* True if a peer is in an open cluster, and if that cluster has our id, respectively. */
    bool formed, ours_formed;
};

static bool is_compatible(struct cluster *c, const struct peer *peer, uint64_t now_ms)
{
    struct error why;

    if (peer->n_groups == c->wal_node->map.n_initial) return true;
    error_set(&why, LOOM_E_CONFIG,
              "cannot bootstrap: peer '%s' has %u groups, but this node has %u. cluster.groups "
              "must be the same on all nodes",
              peer->name, peer->n_groups, c->wal_node->map.n_initial);
    if (may_warn(c, now_ms)) LOG_WARN("cluster", "%s", why.text);
    cluster_note_refusal(c, peer->name, &why);
    return false;
}

static struct survey survey_peers(struct cluster *c, uint64_t now_ms)
{
    struct survey s = {.n_empty = 1, .n_votes = 1, .first = !c->settings.labels.is_reader};

    for (const struct peer *peer = c->transport->peers;
         peer < c->transport->peers + cluster_n_peers(c); peer++) {
        if (!peer_is_linked(peer)) continue;
        s.busy |= peer->bootstrap != BOOTSTRAP_NONE;
        s.n_votes += peer_is_ours(c, peer);
        if (peer->bootstrap == BOOTSTRAP_FORMED) {
            s.formed = true;
            s.ours_formed |= peer_is_ours(c, peer);
        } else if (peer->bootstrap == BOOTSTRAP_ACCEPTED) {
            s.rival |= memcmp(peer->cluster_id, c->id, 16) < 0;
            bool has_lowest_id = s.bootstrap_node == NULL ||
                                 memcmp(peer->cluster_id, s.bootstrap_node->cluster_id, 16) < 0;

            if (bootstrap_node_of(peer->cluster_id) == peer->id && is_compatible(c, peer, now_ms) &&
                has_lowest_id)
                s.bootstrap_node = peer;
        } else if (peer->pristine && is_compatible(c, peer, now_ms)) {
            s.n_empty++;
            s.first &= peer->labels.is_reader || strcmp(c->wal_node->node_id, peer->name) < 0;
        }
    }
    return s;
}

static bool are_enough(struct cluster *c, uint32_t n, uint64_t now_ms)
{
    uint32_t n_all = targets_n_nodes(c);

    if (n >= c->settings.expect && 2 * n <= n_all && may_warn(c, now_ms))
        LOG_WARN("cluster",
                 "cannot bootstrap yet: only %u of the %u discovered nodes are connected and "
                 "empty, but more than half are required",
                 n, n_all);
    if (n < c->settings.expect || 2 * n <= n_all) return false;
    /* An orchestrator lists every node, including this one. Without its list, a node that was added
     * with cluster.expect = 1 would form a second cluster. */
    if (c->settings.discovers_labels && c->membership->n_discovered == 0) {
        if (may_warn(c, now_ms))
            LOG_WARN("cluster", "cannot bootstrap yet: discovery has not listed any node, and a "
                                "cluster may already exist. Check the log for discovery errors");
        return false;
    }
    bool has_first = scale_has_first_node(c);

    if (!has_first && may_warn(c, now_ms))
        LOG_WARN("cluster", "cannot bootstrap yet: the node with the lowest number is not "
                            "connected, and may already belong to a cluster. Start that node");
    return has_first;
}

/* ---- votes ----------------------------------------------------------------------------------- */

/* cast_vote() records a vote for the cluster id of `bootstrap_node`. If that is NULL, this node
 * becomes the bootstrap node and votes for a new id. */
static void cast_vote(struct cluster *c, const struct peer *bootstrap_node, uint64_t now_ms)
{
    struct cluster_file next = cluster_file_with_new_id(c);

    if (bootstrap_node != NULL) memcpy(next.id, bootstrap_node->cluster_id, 16);
    else le_put((char *)next.id, c->wal_node->self, 8);
    if (!cluster_file_update(c, CLUSTER_FILE_ACCEPTED, &next)) return;
    LOG_INFO("cluster", "bootstrap started: the bootstrap node is '%s'",
             bootstrap_node != NULL ? bootstrap_node->name : c->wal_node->node_id);
    c->membership->next_warning_ms = now_ms + WARN_EVERY_MS;
}

static void withdraw_vote(struct cluster *c)
{
    if (cluster_file_update(c, CLUSTER_FILE_NOTHING, NULL))
        LOG_INFO(
            "cluster",
            "bootstrap restarted: the bootstrap node abandoned its cluster in favor of another");
}

void bootstrap_vote_seen(struct cluster *c, struct peer *peer)
{
    char at[17] = {BOOTSTRAP_MSG_RELEASE_VOTE};

    if (peer->bootstrap != BOOTSTRAP_ACCEPTED ||
        bootstrap_node_of(peer->cluster_id) != c->wal_node->self || peer_is_ours(c, peer))
        return;
    memcpy(at + 1, peer->cluster_id, 16);
    peer_send_control(peer, LINK_BOOTSTRAP, slice_of(at, sizeof at));
}

void bootstrap_receive_release(struct cluster *c, const struct peer *peer, struct loom_slice id)
{
    if (c->membership->identity_file->state == CLUSTER_FILE_ACCEPTED &&
        bootstrap_node_of(c->id) == peer->id && slice_equal(id, slice_of(c->id, 16)))
        withdraw_vote(c);
}

/* ---- the initial single-node cluster --------------------------------------------------------- */

static void inspect_raft_logs(struct cluster *c)
{
    struct error error;
    /* sole_voter stays true if this node is the only voter of every non-empty group. */
    bool empty = true, sole_voter = true;

    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        struct group *group = cluster_group_at(c, i);

        stall_lock(&group->lock);
        if (group->last_index > 0 || group->applied > 0) {
            empty = false;
            sole_voter &= group->member != NULL && group->member->voters.sole;
        }
        pthread_mutex_unlock(&group->lock);
    }

    c->membership->wal_examined = true;
    for (uint32_t i = 0; i < cluster_n_peers(c); i++)
        log_loss_send_state(c, &c->transport->peers[i]);
    if (c->membership->identity_file->state != CLUSTER_FILE_NOTHING) return;
    if (empty) {
        cluster_file_publish(c);
    } else if (sole_voter) { /* The data comes from a standalone node, which needs no votes. */
        struct cluster_file next = cluster_file_with_new_id(c);

        next.single_until = c->membership->recovered;
        /* If the file cannot be written, the next tick tries again. */
        c->membership->wal_examined = cluster_file_update(c, CLUSTER_FILE_FORMED, &next);
    } else {
        error_set(&error, LOOM_E_CORRUPT,
                  "missing cluster file: %s/cluster does not exist, but the Raft groups have other "
                  "members. Restore the file, or empty the data directory to rejoin as a new node",
                  c->wal_node->dir);
        wal_node_broken(c->wal_node, &error);
    }
}

/* begin_groups() bootstraps every empty Raft group with this node as its only voter. It can be
 * repeated after a crash, because it skips non-empty groups and no group moves to another node
 * before it has finished. */
static void begin_groups(struct cluster *c)
{
    struct raft_config config = {1, {{.id = c->wal_node->self, .role = RAFT_VOTER}}};
    struct error error;
    int rc = 0;

    snprintf(config.members[0].address, RAFT_ADDRESS_BYTES, "%s", c->wal_node->node_id);
    for (uint32_t i = 0; rc == 0 && i <= c->wal_node->map.n_initial; i++) {
        struct group *group = cluster_group_at(c, i);

        stall_lock(&group->lock);
        bool empty = group->last_index == 0 && group->applied == 0;
        pthread_mutex_unlock(&group->lock);
        if (empty) rc = member_bootstrap(group, &config, 1, &error);
    }
    if (rc == 0) cluster_file_update(c, CLUSTER_FILE_JOINED, NULL);
    else if (rc != LOOM_E_NOMEM) wal_node_broken(c->wal_node, &error);
}

/* ---- opening --------------------------------------------------------------------------------- */

/* n_expected() returns the number of nodes that must join before the cluster opens. A cluster
 * converted from a standalone node has no bootstrap node and waits for no other node. The caller
 * holds c->lock. */
static uint32_t n_expected(const struct cluster *c)
{
    return members_state(c->members, bootstrap_node_of(c->id)) != MEMBER_UNKNOWN
               ? c->settings.expect
               : 1;
}

bool bootstrap_has_all(struct cluster *c)
{
    pthread_mutex_lock(&c->lock);
    bool all = bootstrap_state(c) == BOOTSTRAP_FORMED || c->members->n_joined >= n_expected(c);
    pthread_mutex_unlock(&c->lock);
    return all;
}

/* may_open() returns true if the cluster can open to clients. Normally every group must have moved
 * as far as it can. A member may stay unreachable for a long time, so in that case it is enough
 * that the majority of each group has its final size. */
static bool may_open(struct cluster *c)
{
    bool may = member_leads(cluster_group_at(c, wal_node_membership_id(c->wal_node))) &&
               bootstrap_has_all(c);
    bool all_reachable = true;

    pthread_mutex_lock(&c->lock);
    uint32_t n_voters = c->members->replicas < n_expected(c) ? c->members->replicas : n_expected(c);

    /* Read replicas count toward cluster.expect, but cannot become voters. */
    if (n_voters > members_n_voting(c->members, 0)) n_voters = members_n_voting(c->members, 0);
    for (const struct members_node *node = c->members->all; node < c->members->all + c->members->n;
         node++)
        all_reachable &= node->id == c->wal_node->self || peer_reachable(peer_of_id(c, node->id));
    for (uint32_t i = 0; may && i < wal_node_n_ids(c->wal_node); i++) {
        const struct report *report = &c->membership->reconciler->reports[i];
        enum plan_step step = report->plan.step;

        may = report_is_current(c, report) && step != PLAN_WAIT_COMMIT && report->n_voters > 0 &&
              report->n_voters / 2 >= n_voters / 2 &&
              (!all_reachable || step == PLAN_DONE || step >= PLAN_WAIT_NODE);
    }
    pthread_mutex_unlock(&c->lock);
    return may;
}

static void open_cluster(struct cluster *c)
{
    char id[ID_TEXT_BYTES];

    id_text(c->id, id);
    if (cluster_file_update(c, CLUSTER_FILE_STARTED, NULL))
        LOG_INFO("cluster", "cluster formed: id %s, %u groups with %u replicas each", id,
                 c->membership->identity_file->n_groups, c->membership->identity_file->replicas);
}

/* ---- periodic work --------------------------------------------------------------------------- */

static bool may_bootstrap(struct cluster *c, const struct survey *s, uint64_t now_ms)
{
    if (s->busy || now_ms < c->membership->listen_until_ms) return false;
    return are_enough(c, s->n_empty, now_ms) && s->first;
}

void bootstrap_tick(struct cluster *c, uint64_t now_ms)
{
    if (!c->membership->wal_examined) {
        c->membership->listen_until_ms = now_ms + LISTEN_MS;
        if (c->membership->identity_file->state != CLUSTER_FILE_NOTHING)
            c->membership->next_warning_ms = now_ms + WARN_EVERY_MS;
        inspect_raft_logs(c);
    }
    bool is_bootstrap_node = c->membership->identity_file->state == CLUSTER_FILE_ACCEPTED &&
                             bootstrap_node_of(c->id) == c->wal_node->self;

    /* A node in state CLUSTER_FILE_FORMED has data or soon will, so it must not join another
     * cluster. */
    bool may_join =
        !is_bootstrap_node && c->membership->identity_file->state != CLUSTER_FILE_FORMED;

    if (may_join && (c->membership->pristine || bootstrap_state(c) != BOOTSTRAP_NONE))
        join_tick(c, now_ms);
    if (bootstrap_state(c) == BOOTSTRAP_FORMED) return;
    const struct survey s = survey_peers(c, now_ms);

    if (c->membership->pristine && !s.formed) {
        if (s.bootstrap_node != NULL || may_bootstrap(c, &s, now_ms))
            cast_vote(c, s.bootstrap_node, now_ms);
    } else if (is_bootstrap_node) {
        if (s.formed || s.rival) withdraw_vote(c);
        else if (now_ms >= c->membership->listen_until_ms && are_enough(c, s.n_votes, now_ms))
            cluster_file_update(c, CLUSTER_FILE_FORMED, NULL);
    } else if (c->membership->identity_file->state == CLUSTER_FILE_JOINED &&
               (s.ours_formed || may_open(c))) {
        open_cluster(c);
    }
    if (c->membership->identity_file->state == CLUSTER_FILE_FORMED) begin_groups(c);
    if (bootstrap_state(c) == BOOTSTRAP_ACCEPTED && may_warn(c, now_ms))
        LOG_WARN("cluster",
                 "cannot open the cluster to clients yet: bootstrap node %016" PRIx64
                 " needs %u nodes and has %u. Run loomctl cluster status for details",
                 bootstrap_node_of(c->id), c->settings.expect, s.n_votes);
}
