/* This file detects a node that has lost Raft log entries that it had acknowledged. That happens if
 * an old copy of the data directory is restored, or if the disk loses writes that it reported as
 * synced.
 *
 *   LINK_BOOTSTRAP  u8 BOOTSTRAP_MSG_LOG_STATE | u16 n | n x (u64 term | u64 last)  for each group
 *                   u8 BOOTSTRAP_MSG_LOG_LOST | u16 group | u64 index    the receiver must stop
 *
 * An entry that a leader counted towards a commit must stay on that node. Otherwise several such
 * nodes could elect a leader that lacks the entry. Each leader therefore records the peer's match
 * index when a connection begins. The entries up to that index were acknowledged on an earlier
 * connection, so they were durable. The peer reports its log before it has received any request on
 * the new connection. If that log is shorter and no later term can have truncated it, the peer has
 * lost data. The peer then shuts down and must rejoin as a new member with a new id.
 *
 * A leader that was elected in the meantime has no such record and detects nothing. The check only
 * guards against operational mistakes, and Raft's safety proof does not rely on it.
 *
 * If persistence.sync is interval or never, nodes acknowledge entries that are not on disk yet, and
 * the operator has accepted that risk. The leader's match index would then stay too high and block
 * replication forever. The leader therefore transfers leadership, and the next leader probes the
 * peer's log again. */

#include <inttypes.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "plugins/internal/cluster/membership/membership.h"

#define LOG_STATE_BYTES (3 + CLUSTER_GROUPS_MAX * 16)

/* ---- acknowledged entries -------------------------------------------------------------------- */

void log_loss_remember(struct cluster *c, struct peer *peer)
{
    if (peer->acked == NULL)
        peer->acked = mem_alloc(MEM_OTHER, wal_node_ids_max(c->wal_node) * sizeof *peer->acked);
    if (peer->acked == NULL) return; /* Without memory, the check is skipped. */
    for (uint32_t i = 0; i < wal_node_ids_max(c->wal_node); i++) {
        struct group *group = cluster_group_at(c, i);

        peer->acked[i] = (struct acked){.reported = UINT64_MAX};
        if (!__atomic_load_n(&c->started, __ATOMIC_ACQUIRE)) continue;
        stall_lock(&group->lock);
        if (group->raft != NULL && raft_state(group->raft) == RAFT_LEADER)
            peer->acked[i] = (struct acked){raft_term(group->raft),
                                            raft_match_index(group->raft, peer->id), UINT64_MAX};
        pthread_mutex_unlock(&group->lock);
    }
}

/* ---- reported log state ---------------------------------------------------------------------- */

void log_loss_send_state(struct cluster *c, struct peer *peer)
{
    char at[LOG_STATE_BYTES];
    struct pack p = pack_into(at, sizeof at);

    uint32_t n = wal_node_n_ids(c->wal_node);

    pack_u8(&p, BOOTSTRAP_MSG_LOG_STATE);
    pack_u16(&p, (uint16_t)n);
    for (uint32_t i = 0; i < n; i++) {
        struct group *group = cluster_group_at(c, i);
        uint64_t term = UINT64_MAX, last = 0; /* These values mean that the state is unknown. */

        stall_lock(&group->lock);
        if (group->member != NULL && group->raft != NULL && !member_installing(group->member)) {
            term = raft_term(group->raft);
            last = raft_persisted_index(group->raft);
        }
        pthread_mutex_unlock(&group->lock);
        pack_u64(&p, term);
        pack_u64(&p, last);
        if (peer->acked != NULL) peer->acked[i].reported = term == UINT64_MAX ? term : last;
    }
    peer_send_control(peer, LINK_BOOTSTRAP, packed(&p));
}

static void log_loss_send_report(struct peer *peer, uint32_t group, uint64_t last, uint64_t index)
{
    char at[16];
    struct pack p = pack_into(at, sizeof at);

    LOG_ERROR("cluster",
              "data loss detected on peer '%s': its Raft log for group %u ends at entry %" PRIu64
              ", but it had acknowledged entry %" PRIu64,
              peer->name, group, last, index);
    pack_u8(&p, BOOTSTRAP_MSG_LOG_LOST);
    pack_u16(&p, (uint16_t)group);
    pack_u64(&p, index);
    peer_send_control(peer, LINK_BOOTSTRAP, packed(&p));
}

/* another_voter() returns a connected voter other than node `id` and this node, or 0 if none
 * exists. */
static uint64_t another_voter(struct cluster *c, struct group *group, uint64_t id)
{
    struct raft_config config;

    stall_lock(&group->lock);
    raft_config_latest(group->raft, &config);
    pthread_mutex_unlock(&group->lock);
    for (uint32_t i = 0; i < config.n; i++) {
        const struct peer *peer = peer_of_id(c, config.members[i].id);
        bool is_other_peer = peer != NULL && peer->id != id;

        if (config.members[i].role == RAFT_VOTER && is_other_peer && peer_is_linked(peer))
            return peer->id;
    }
    return 0;
}

/* reset_match_index() discards the leader's stale match index for the peer by transferring
 * leadership. If no other voter is available, it removes the peer from the group, and
 * membership_change.c adds it again. */
static void reset_match_index(struct cluster *c, const struct peer *peer, uint32_t i)
{
    struct group *group = cluster_group_at(c, i);
    const struct raft_member member = {.id = peer->id};
    uint64_t now_ms = LOAD_RELAXED(c->now_ms), to = another_voter(c, group, peer->id);
    struct error error;
    int rc = to != 0 ? member_transfer(c->queue, group, to, now_ms, &error)
                     : member_change(c->queue, group, RAFT_REMOVE, &member, now_ms, &error);

    if (rc != 0) LOG_WARN("cluster", "%s", error.text);
}

static void log_loss_found(struct cluster *c, struct peer *peer, uint32_t i, uint64_t last)
{
    struct group *group = cluster_group_at(c, i);
    uint64_t index = peer->acked[i].index;

    stall_lock(&group->lock);
    bool leads_still = group->raft != NULL && raft_state(group->raft) == RAFT_LEADER &&
                       raft_term(group->raft) == peer->acked[i].term;
    pthread_mutex_unlock(&group->lock);
    if (!leads_still) return;
    if (LOAD_RELAXED(c->wal_node->sync) == WAL_SYNC_ALWAYS) {
        log_loss_send_report(peer, i, last, index);
        return;
    }
    LOG_WARN("cluster",
             "unsynced entries lost on peer: group %u, node '%s', entries %" PRIu64 " to %" PRIu64
             ". The current persistence.sync setting acknowledges entries before they are on disk",
             i, peer->name, last + 1, index);
    reset_match_index(c, peer, i);
}

int log_loss_receive_state(struct cluster *c, struct peer *peer, struct unpack *u,
                           struct error *error)
{
    uint32_t n = unpack_u16(u);

    if (!cluster_belongs(c) || peer->acked == NULL) return 0;
    if (n > wal_node_ids_max(c->wal_node) || unpack_left(u) < n * 16)
        return error_set(
            error, LOOM_E_INVALID,
            "invalid log state message: peer '%s' reports %u groups, but this node has at most %u",
            peer->name, n, wal_node_ids_max(c->wal_node));
    for (uint32_t i = 0; i < n; i++) {
        uint64_t term = unpack_u64(u), last = unpack_u64(u);
        struct acked *acked = &peer->acked[i];

        if (acked->index > 0 && term <= acked->term && last < acked->index)
            log_loss_found(c, peer, i, last);
        acked->index = 0; /* From now on, only acknowledgments on this connection count. */
    }
    return 0;
}

/* is_implausible() returns true if a report of lost entries contradicts the log state that this
 * node sent when the connection began. A correct leader bases its report on that state. Without
 * this check, any peer that sends corrupt numbers could shut this node down. */
static bool is_implausible(const struct cluster *c, const struct peer *peer, uint32_t group,
                           uint64_t index)
{
    return group >= wal_node_ids_max(c->wal_node) ||
           (peer->acked != NULL && index <= peer->acked[group].reported);
}

int log_loss_receive_report(struct cluster *c, const struct peer *peer, struct unpack *u,
                            struct error *error)
{
    uint32_t group = unpack_u16(u);
    uint64_t index = unpack_u64(u);
    struct error why;

    if (!cluster_belongs(c)) return 0;
    if (u->bad || is_implausible(c, peer, group, index))
        return error_set(
            error, LOOM_E_INVALID,
            "invalid data loss report: peer '%s' claims that this node lost entry %" PRIu64
            " of group %u, which contradicts the log state that this node sent",
            peer->name, index, group);
    rejoin_as_new(c, "the data directory lacks entries that this node has acknowledged");
    error_set(
        &why, LOOM_E_CORRUPT,
        "data loss detected in %s: group %u no longer has entry %" PRIu64
        ", which this node acknowledged to '%s'. An old copy of the data directory was restored, "
        "or the disk lost synced writes. Move the directory away to rejoin as a new node",
        c->wal_node->dir, group, index, peer->name);
    wal_node_broken(c->wal_node, &why);
    return 0;
}
