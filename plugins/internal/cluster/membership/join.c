/* This file lets an empty node join an existing cluster.
 *
 *   LINK_JOIN  no payload, because the hello message describes the node
 *
 * The node sends join requests to the members repeatedly. A member that receives one proposes
 * adding the node to the membership table. If a member with the same name has lost its disk, the
 * node replaces that member instead. Members send their membership table to the joining node. Once
 * the node finds itself in the table, it records the cluster in its data directory. */

#include <inttypes.h>

#include "core/base/log.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/wal/recovery/identity.h"

#define JOIN_RETRY_MS 500u
#define REASON_BYTES 400u

/* ---- sending requests ------------------------------------------------------------------------ */

static void report_cannot_join(struct cluster *c, const struct peer *peer, const struct error *why)
{
    LOG_ERROR("cluster", "%s", why->text);
    cluster_note_refusal(c, peer->name, why);
}

/* adopt_group_count() handles an empty data directory that was created for a different number of
 * groups than the cluster has. It rewrites the node's identity file and restarts the process. */
static void adopt_group_count(struct cluster *c, const struct peer *peer)
{
    struct wal_node *w = c->wal_node;
    uint32_t n_local = w->map.n_initial;
    struct error error;

    if (LOAD_RELAXED(c->membership->must_not_restart)) return;
    if (peer->n_groups > w->map.n_groups_max) {
        error_set(&error, LOOM_E_CONFIG,
                  "cannot join the cluster of '%s': it has %u groups, but storage.partitions "
                  "allows only %u on this node. Set it to at least the number of groups",
                  peer->name, peer->n_groups, w->map.n_groups_max);
        report_cannot_join(c, peer, &error);
        return;
    }
    /* Withdraw the vote first, because it records the old number of groups. */
    if (!c->membership->pristine && !cluster_file_update(c, CLUSTER_FILE_NOTHING, NULL)) return;
    if (identity_write(w, peer->n_groups, &error) == 0) {
        LOG_INFO("cluster",
                 "restarting this empty node to adopt the cluster's number of groups (%u)",
                 peer->n_groups);
        if (c->settings.restart != NULL) c->settings.restart();
        error_set(&error, LOOM_E_CONFIG,
                  "restart required: the cluster has %u groups, but the empty data directory was "
                  "created for %u. The directory has been converted. Start the node again",
                  peer->n_groups, n_local);
    }
    wal_node_broken(w, &error);
}

/* is_join_target() returns true if the peer is in the cluster that this node voted for, or in an
 * open cluster. Joining an open cluster is safe even after a vote for another. The open cluster
 * formed without our vote, and the other cluster cannot open sooner because this node has left
 * it. */
static bool is_join_target(const struct cluster *c, const struct peer *peer)
{
    if (!peer_is_linked(peer)) return false;
    if (peer_is_ours(c, peer)) return peer->members_epoch > 0;
    return peer->bootstrap == BOOTSTRAP_FORMED && !cluster_belongs(c);
}

/* choose_member() returns a peer for the next join request, and rotates through the candidates. It
 * returns NULL if no peer is in a cluster, or if the peers are in different clusters. */
static struct peer *choose_member(struct cluster *c, uint64_t attempt)
{
    struct peer *members[CLUSTER_NODES_MAX];
    uint32_t n = cluster_n_peers(c), n_members = 0;

    for (uint32_t i = 0; i < n; i++)
        if (is_join_target(c, &c->transport->peers[i]))
            members[n_members++] = &c->transport->peers[i];
    for (uint32_t i = 1; i < n_members; i++)
        if (memcmp(members[i]->cluster_id, members[0]->cluster_id, 16) != 0) {
            struct error why;

            error_set(&why, LOOM_E_STATE,
                      "cannot join a cluster: peers '%s' and '%s' are in different clusters",
                      members[0]->name, members[i]->name);
            report_cannot_join(c, members[i], &why);
            return NULL;
        }
    return n_members > 0 ? members[attempt % n_members] : NULL;
}

void join_tick(struct cluster *c, uint64_t now_ms)
{
    struct peer *peer = choose_member(c, now_ms / JOIN_RETRY_MS);
    const struct members *m = c->members;

    if (peer == NULL) return;
    struct cluster_file next = {.n_groups = peer->n_groups};

    memcpy(next.id, peer->cluster_id, 16);
    pthread_mutex_lock(&c->lock);
    bool known = memcmp(m->cluster, next.id, 16) == 0 &&
                 members_state(m, c->wal_node->self) != MEMBER_UNKNOWN;
    next.replicas = m->replicas;
    pthread_mutex_unlock(&c->lock);
    if (!cluster_belongs(c) && next.n_groups != c->wal_node->map.n_initial) {
        adopt_group_count(c, peer);
    } else if (!known && now_ms >= c->membership->next_join_ms) {
        c->membership->next_join_ms = now_ms + JOIN_RETRY_MS;
        peer_send(peer, LINK_JOIN, LINK_CHANNEL_CONTROL, NULL, 0);
    } else if (known && !cluster_belongs(c) &&
               cluster_file_update(c,
                                   peer->bootstrap == BOOTSTRAP_FORMED ? CLUSTER_FILE_STARTED
                                                                       : CLUSTER_FILE_JOINED,
                                   &next)) {
        LOG_INFO("cluster", "joined the cluster through peer '%s'", peer->name);
    }
}

void join_refused(struct cluster *c, const struct peer *peer, struct loom_slice reason)
{
    if (cluster_belongs(c)) return;
    LOG_ERROR("cluster", "join request refused by '%s': %.*s", peer->name,
              (int)(reason.len < REASON_BYTES ? reason.len : REASON_BYTES), reason.data);
}

/* ---- handling requests ----------------------------------------------------------------------- */

static void send_refusal(struct cluster *c, struct peer *peer, const struct error *error)
{
    const uint8_t kind = BOOTSTRAP_MSG_JOIN_REFUSED;
    const struct loom_slice parts[] = {slice_of(&kind, 1),
                                       slice_of(error->text, strlen(error->text))};

    peer_send(peer, LINK_BOOTSTRAP, LINK_CHANNEL_CONTROL, parts, 2);
    cluster_note_refusal(c, peer->name, error);
}

int join_check_partitions(const struct cluster *c, const struct peer *peer, struct error *error)
{
    uint32_t n = members_wished_groups(c->members);

    if (peer->n_groups_max >= n) return 0;
    return error_set(error, LOOM_E_INVALID,
                     "too few partitions on '%s': the cluster has %u groups, but "
                     "storage.partitions allows only %u on that node. Set it to at least the "
                     "number of groups",
                     peer->name, n, peer->n_groups_max);
}

/* join_decide() decides on a join request. It returns 0 if the command in *ret should be proposed,
 * 1 if the table already lists the peer as a member or as removed, or a negative error code if the
 * request is refused. The caller holds c->lock. */
static int join_decide(struct cluster *c, const struct peer *peer, struct members_command *ret,
                       struct error *error)
{
    const struct members_node *named = members_named(c->members, peer->name);
    const struct peer *holder;

    if (members_state(c->members, peer->id) != MEMBER_UNKNOWN) return 1;
    if (join_check_partitions(c, peer, error) != 0) return LOOM_E_INVALID;
    *ret = membership_table_command(c, MEMBERS_ADD, peer);
    if (members_check_role(c->members, named != NULL ? named->id : peer->id, &peer->labels, error))
        return LOOM_E_STATE;
    /* The table would refuse the command too, but the peer would never learn why. */
    if (c->members->n == MEMBERS_MAX)
        return error_set(error, LOOM_E_LIMIT,
                         "cannot add node '%s': the cluster already has the maximum of %d members. "
                         "Remove one first, even if this node replaces it",
                         peer->name, MEMBERS_MAX);
    if (named == NULL) return 0;
    holder = peer_of_id(c, named->id);
    if (named->id == c->wal_node->self ||
        (peer_is_linked(holder) && named->state != MEMBER_LEAVING))
        return error_set(error, LOOM_E_STATE,
                         "duplicate node name '%s': it is used by the connected member %016" PRIx64
                         " and by the joining node %016" PRIx64
                         ". Change node.id on the joining node",
                         peer->name, named->id, peer->id);
    ret->kind = MEMBERS_REPLACE;
    ret->old = named->id;
    return 0;
}

void join_receive(struct cluster *c, struct peer *peer, uint64_t now_ms)
{
    struct members_command command;
    struct error why;
    int rc;

    if (!cluster_belongs(c) || membership_table_epoch(c) == 0) return; /* The peer will retry. */
    pthread_mutex_lock(&c->lock);
    rc = join_decide(c, peer, &command, &why);
    pthread_mutex_unlock(&c->lock);
    if (rc == 1) membership_table_send(c, peer, now_ms);
    else if (rc != 0 || membership_table_propose(c, &command, &why) == LOOM_E_INVALID)
        send_refusal(c, peer, &why);
}
