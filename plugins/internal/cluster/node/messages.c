/* This file has the table of the messages that a node receives in replicated mode (dispatch.h). */
#include "plugins/internal/cluster/forwarding/forward.h"
#include "plugins/internal/cluster/forwarding/slow_command.h"
#include "plugins/internal/cluster/membership/addresses.h"
#include "plugins/internal/cluster/membership/level_report.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/cluster/node/dispatch.h"
#include "plugins/internal/cluster/node/node_layer.h"
#include "plugins/internal/cluster/snapshot/install.h"

/* Limit on WAL bytes that are buffered in memory but not yet durable. */
#define WAL_BUFFERED_MAX_BYTES (16u << 20)

/* wal_is_backed_up() returns true if the WAL cannot take more entries from leaders. This is the
 * case when the disk is full and the reserved space is used up, or when too much unwritten data is
 * buffered in memory. The caller then drops messages that carry entries, and the leader resends
 * them. Messages without entries are shorter and are always processed. */
static bool wal_is_backed_up(struct cluster *c)
{
    const struct wal *log = c->wal_node->log;
    uint64_t position = wal_position(log);

    if (wal_is_behind(log)) return true;
    if (wal_accepts(log)) {
        c->node->full_at = 0;
        return LOAD_RELAXED(c->wal_node->disk_stalled) &&
               position - wal_durable_position(log) > WAL_BUFFERED_MAX_BYTES;
    }
    if (c->node->full_at == 0) c->node->full_at = position;
    return position - c->node->full_at > c->wal_node->settings.segment_bytes / 4 ||
           position - wal_durable_position(log) > WAL_BUFFERED_MAX_BYTES;
}

static int on_raft(struct peer_message *m)
{
    struct cluster *c = m->c;
    uint32_t group = (uint32_t)m->channel - LINK_CHANNEL_GROUP;

    if (m->channel < LINK_CHANNEL_GROUP || group >= wal_node_ids_max(c->wal_node))
        return error_set(
            m->error, LOOM_E_INVALID,
            "invalid Raft message: group %u does not exist (the highest possible id is %u)", group,
            wal_node_ids_max(c->wal_node) - 1);
    if (cluster_group_at(c, group)->member == NULL) return 0; /* The group has not started yet. */
    if (!member_admits_messages(cluster_group_at(c, group))) return 0;
    if (wal_is_backed_up(c) && m->payload.len > MESSAGE_HEAD_MAX) return 0;
    /* The leader also resends the entries that must wait for a snapshot on this node. */
    if (m->payload.len > MESSAGE_HEAD_MAX && group != wal_node_membership_id(c->wal_node) &&
        wal_position(c->wal_node->log) > LOAD_RELAXED(c->wal_node->limits.entries_until))
        return 0;
    return member_receive(c->queue, cluster_group_at(c, group), m->peer, m->payload, m->now_ms,
                          m->error);
}

static int on_forward(struct peer_message *m)
{
    return forward_receive(m->c, m->peer, m->channel, m->payload, m->error);
}

static int on_reply(struct peer_message *m)
{
    return forward_replied(m->c, m->peer, m->payload, m->now_ms, m->error);
}

static int on_echo(struct peer_message *m)
{
    return reads_receive(m->c, m->peer, m->payload, m->now_ms, m->error);
}

static int on_read(struct peer_message *m)
{
    return follower_receive(m->c, m->peer, m->payload, m->error);
}

static int on_gossip(struct peer_message *m)
{
    return gossip_receive(m->c, m->peer, m->payload, m->now_ms, m->error);
}

static int on_time(struct peer_message *m)
{
    return cluster_time_receive(m->c, m->payload, m->now_ms, m->error);
}

static int on_snapshot(struct peer_message *m)
{
    return install_receive_message(m->c, m->peer, m->payload, m->now_ms, m->error);
}

static int on_members(struct peer_message *m)
{
    return reconciler_receive_members(m->c, m->peer, m->payload, m->error);
}

static int on_join(struct peer_message *m)
{
    join_receive(m->c, m->peer, m->now_ms);
    return 0;
}

static int on_join_refused(struct peer_message *m)
{
    join_refused(m->c, m->peer, unpack_rest(&m->body));
    return 0;
}

static int on_log_state(struct peer_message *m)
{
    return log_loss_receive_state(m->c, m->peer, &m->body, m->error);
}

static int on_log_lost(struct peer_message *m)
{
    return log_loss_receive_report(m->c, m->peer, &m->body, m->error);
}

static int on_released_vote(struct peer_message *m)
{
    bootstrap_receive_release(m->c, m->peer, unpack_rest(&m->body));
    return 0;
}

static int on_levels(struct peer_message *m)
{
    level_report_receive(m->c, m->peer, &m->body, m->now_ms);
    return 0;
}

static int on_log_ends(struct peer_message *m)
{
    force_receive_log_ends(m->c, m->peer, &m->body, m->now_ms);
    return 0;
}

static int on_slow(struct peer_message *m) { return slow_command_receive(m->c, m->payload); }

static int on_barrier(struct peer_message *m)
{
    uint32_t group;

    if (reconciler_take_group(m, &group))
        barrier_receive_request(m->c, m->peer, group, unpack_u64(&m->body));
    return 0;
}

static int on_barrier_reply(struct peer_message *m)
{
    uint32_t group;

    if (reconciler_take_group(m, &group)) barrier_receive_reply(m->c, group, &m->body);
    return 0;
}

static int on_member_query(struct peer_message *m)
{
    uint32_t group;

    if (reconciler_take_group(m, &group))
        membership_receive_query(m->c, m->peer, group, unpack_u64(&m->body));
    return 0;
}

static int on_not_member(struct peer_message *m)
{
    uint32_t group;

    if (reconciler_take_group(m, &group))
        membership_receive_not_member(m->c, group, &m->body, m->now_ms);
    return 0;
}

#define RAFT_ROW (ROW_ROUTINE | ROW_ACTIVATES)

const struct peer_row replicated_messages[] = {
    {ROW(LINK_RAFT, RAFT_APPEND), FROM_MEMBER, PROTOCOL_1_0, on_raft, RAFT_ROW},
    {ROW(LINK_RAFT, RAFT_APPEND_RESULT), FROM_MEMBER, PROTOCOL_1_0, on_raft, RAFT_ROW},
    {ROW_KIND(LINK_FORWARD), FROM_ANY_MEMBER, PROTOCOL_1_0, on_forward, ROW_ACTIVATES},
    {ROW_KIND(LINK_REPLY), FROM_OURS, PROTOCOL_1_0, on_reply, ROW_ACTIVATES},
    {ROW(LINK_ECHO, ECHO_PING), FROM_MEMBER, PROTOCOL_1_0, on_echo, ROW_ACTIVATES},
    {ROW(LINK_ECHO, ECHO_PONG), FROM_MEMBER, PROTOCOL_1_0, on_echo, ROW_ACTIVATES},
    {ROW(LINK_READ, READ_ASK), FROM_MEMBER, PROTOCOL_1_0, on_read, ROW_ACTIVATES},
    {ROW(LINK_READ, READ_INDEX), FROM_MEMBER, PROTOCOL_1_0, on_read, ROW_ACTIVATES},
    {ROW(LINK_READ, READ_COMMIT), FROM_MEMBER, PROTOCOL_1_0, on_read, ROW_ACTIVATES},
    {ROW_KIND(LINK_GOSSIP), FROM_LINKED, PROTOCOL_1_0, on_gossip, ROW_ROUTINE},
    {ROW_KIND(LINK_TIME), FROM_MEMBER, PROTOCOL_1_0, on_time, ROW_ROUTINE},

    {ROW_TOPIC(BROADCAST_MESSAGE), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SCRIPT), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_EVENTS), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_TRACKING), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_WAIT), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SUBSCRIBER_COUNTS), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_USERS), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SLOW), FROM_MEMBER, PROTOCOL_1_0, on_slow, 0},
    {ROW_TOPIC(BROADCAST_MONITOR), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_ESTIMATES), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SURVEY), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, ROW_ROUTINE},
    {ROW_TOPIC(BROADCAST_SETTINGS), FROM_MEMBER, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_KIND(LINK_BROADCAST), FROM_LINKED, PROTOCOL_1_0, dispatch_ignore, 0},

    {ROW(LINK_RAFT, RAFT_VOTE), FROM_MEMBER, PROTOCOL_1_0, on_raft, RAFT_ROW},
    {ROW(LINK_RAFT, RAFT_VOTE_RESULT), FROM_MEMBER, PROTOCOL_1_0, on_raft, RAFT_ROW},
    {ROW(LINK_RAFT, RAFT_INSTALL), FROM_MEMBER, PROTOCOL_1_0, on_raft, RAFT_ROW},
    {ROW(LINK_RAFT, RAFT_TIMEOUT_NOW), FROM_MEMBER, PROTOCOL_1_0, on_raft, RAFT_ROW},

    {ROW(LINK_SNAPSHOT, INSTALL_BEGIN), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},
    {ROW(LINK_SNAPSHOT, INSTALL_CHUNK), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},
    {ROW(LINK_SNAPSHOT, INSTALL_END), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},
    {ROW(LINK_SNAPSHOT, INSTALL_RESUME), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},
    {ROW(LINK_SNAPSHOT, INSTALL_ACK), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},
    {ROW(LINK_SNAPSHOT, INSTALL_REFUSE), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},
    {ROW(LINK_SNAPSHOT, INSTALL_VERIFIED), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},
    {ROW(LINK_SNAPSHOT, INSTALL_INSTALLED), FROM_MEMBER, PROTOCOL_1_0, on_snapshot, ROW_ACTIVATES},

    {ROW(LINK_RECONCILE, RECONCILE_PROPOSE), FROM_MEMBER, PROTOCOL_1_0, reconciler_on_proposal, 0},
    {ROW(LINK_RECONCILE, RECONCILE_REPORT), FROM_MEMBER, PROTOCOL_1_0, reconciler_on_report,
     ROW_ROUTINE},
    {ROW(LINK_RECONCILE, RECONCILE_QUERY_MEMBER), FROM_MEMBER, PROTOCOL_1_0, on_member_query, 0},
    {ROW(LINK_RECONCILE, RECONCILE_NOT_MEMBER), FROM_MEMBER, PROTOCOL_1_0, on_not_member, 0},
    {ROW(LINK_RECONCILE, RECONCILE_TRANSFER), FROM_MEMBER, PROTOCOL_1_0, reconciler_on_transfer, 0},
    {ROW(LINK_RECONCILE, RECONCILE_HOLD), FROM_MEMBER, PROTOCOL_1_0, reconciler_on_hold, 0},
    {ROW(LINK_RECONCILE, RECONCILE_DRAIN), FROM_MEMBER, PROTOCOL_1_0, reconciler_on_drain, 0},
    {ROW(LINK_RECONCILE, RECONCILE_REBALANCE), FROM_MEMBER, PROTOCOL_1_0, reconciler_on_rebalance,
     0},
    {ROW(LINK_RECONCILE, RECONCILE_LOG_ENDS), FROM_MEMBER, PROTOCOL_1_0, on_log_ends, 0},
    {ROW(LINK_RECONCILE, RECONCILE_BARRIER), FROM_MEMBER, PROTOCOL_1_0, on_barrier, 0},
    {ROW(LINK_RECONCILE, RECONCILE_BARRIER_REPLY), FROM_MEMBER, PROTOCOL_1_0, on_barrier_reply, 0},
    {ROW(LINK_RECONCILE, RECONCILE_LEVELS), FROM_MEMBER, PROTOCOL_1_0, on_levels, ROW_ROUTINE},
    {ROW_KIND(LINK_RECONCILE), FROM_LINKED, PROTOCOL_1_0, dispatch_ignore, 0},

    {ROW_KIND(LINK_JOIN), FROM_LINKED, PROTOCOL_1_0, on_join, 0},
    {ROW_KIND(LINK_MEMBERS), FROM_LINKED, PROTOCOL_1_0, on_members, 0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_PROOF), FROM_CONNECTED, PROTOCOL_1_0, dispatch_proof,
     ROW_ROUTINE},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_JOIN_REFUSED), FROM_LINKED, PROTOCOL_1_0, on_join_refused,
     0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_LOG_STATE), FROM_LINKED, PROTOCOL_1_0, on_log_state, 0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_LOG_LOST), FROM_LINKED, PROTOCOL_1_0, on_log_lost, 0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_RELEASE_VOTE), FROM_LINKED, PROTOCOL_1_0, on_released_vote,
     0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_ASK_ADDRESS), FROM_LINKED, PROTOCOL_1_0,
     addresses_on_question, 0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_ADDRESS), FROM_LINKED, PROTOCOL_1_0, addresses_on_answer, 0},
    {ROW_KIND(LINK_BOOTSTRAP), FROM_LINKED, PROTOCOL_1_0, dispatch_ignore, 0},
    {0}};

int cluster_frame(struct cluster *c, uint32_t peer, uint8_t kind, uint16_t channel,
                  struct loom_slice payload, uint64_t now_ms, struct error *error)
{
    return dispatch_frame(replicated_messages, c, peer, kind, channel, payload, now_ms, error);
}
