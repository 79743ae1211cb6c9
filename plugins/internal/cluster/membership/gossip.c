/* This file implements gossip: each node periodically reports its own state and the groups that it
 * leads.
 *
 *   LINK_GOSSIP  u8 flags | u16 active protocol version | u8 enum bootstrap_state |
 *                cluster id[16] | u64 membership epoch |
 *                u16 n | n x (u16 group | u64 term)    the groups that it leads and can serve
 *                | u16 bytes | tagged fields (fields.h)
 *   flags:       1 the node is stopping or drained, 2 its data directory is empty, 4 it is stopping
 *
 * After a split, the field GOSSIP_FIELD_DEPTHS has the sender's routes:
 *
 *   u8 the depth that all groups have reached | (u16 group | u8 depth) for each deeper group
 * While the disk of the sender has a fault, the field GOSSIP_FIELD_FAULTS is a u8 enum disk_fault.
 *
 * The message continues with the checksums of the groups that both nodes hold (check_report.c).
 *
 * Gossip is sent immediately after a change, and otherwise as cadence.h describes. It is used for
 * forwarding and for status output. Raft does not depend on it. */
#include <inttypes.h>
#include <sys/param.h>

#include "plugins/internal/cluster/check/check.h"
#include "plugins/internal/cluster/membership/reconciler.h"
#include "plugins/internal/cluster/transport/fields.h"

/* A removed node stays connected this long, so that it learns of its removal. */
#define REMOVED_GRACE_MS 3000u
#define FLAG_STOPPING 1u
#define GOSSIP_EMPTY 2u
#define GOSSIP_EXITING 4u
#define GOSSIP_BYTES (64 + CLUSTER_GROUPS_MAX * 10)
#define FIELDS_BYTES 4096u

/* update_leaders() records the peer as the leader of the `n` groups listed in `u`. For any other
 * group that was recorded as led by this peer, the leader becomes unknown. */
static void update_leaders(struct cluster *c, const struct peer *peer, struct unpack *u, uint32_t n)
{
    bool leads[CLUSTER_GROUPS_MAX] = {false};

    for (uint32_t i = 0; i < n; i++) {
        uint32_t group = unpack_u16(u);
        uint64_t term = unpack_u64(u);

        if (u->bad || group >= wal_node_ids_max(c->wal_node)) return;
        leads[group] = true;
        leader_update(c, group, term, peer->id);
    }
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++)
        if (c->transport->leaders[i].id == peer->id && !leads[i])
            leader_set(c, i, c->transport->leaders[i].term, 0);
    pthread_mutex_unlock(&c->lock);
}

static size_t write_gossip(struct cluster *c, char *at, size_t capacity)
{
    struct pack p = pack_into(at, capacity);
    bool leaves = LOAD_RELAXED(c->membership->stopping) || reconciler_drained(c);
    uint32_t flags =
        (leaves ? FLAG_STOPPING : 0) | (LOAD_RELAXED(c->membership->pristine) ? GOSSIP_EMPTY : 0);
    char *n_at;
    uint16_t n = 0;

    pack_u8(&p, (uint8_t)(flags | (LOAD_RELAXED(c->membership->stopping) ? GOSSIP_EXITING : 0)));
    pack_u16(&p, (uint16_t)c->transport->protocol);
    pack_u8(&p, (uint8_t)bootstrap_state(c));
    pack_bytes(&p, c->id, 16);
    pack_u64(&p, membership_table_epoch(c));
    n_at = p.at;
    pack_u16(&p, 0);
    for (uint32_t i = 0; i < wal_node_n_ids(c->wal_node); i++) {
        const struct member *m = cluster_group_at(c, i)->member;

        if (m == NULL || !LOAD_ACQUIRE(m->leads)) continue;
        pack_u16(&p, (uint16_t)i);
        pack_u64(&p, LOAD_RELAXED(m->election.term));
        n++;
    }
    le_put(n_at, n, 2);
    return packed(&p).len;
}

static void write_depths(struct group_map *map, struct pack *fields)
{
    struct group_route routes[STORE_PARTITIONS_MAX];
    char at[1 + 3 * STORE_PARTITIONS_MAX];
    struct pack p = pack_into(at, sizeof at);
    uint32_t min_depth = LOAD_RELAXED(map->min_depth);

    if (group_map_copy_routes(map, routes) == 0) return;
    pack_u8(&p, (uint8_t)min_depth);
    for (uint32_t i = 0; i < map->n_partitions; i++) {
        if (routes[i].depth <= min_depth || (i > 0 && routes[i].id == routes[i - 1].id)) continue;
        pack_u16(&p, routes[i].id);
        pack_u8(&p, routes[i].depth);
    }
    field_put(fields, GOSSIP_FIELD_DEPTHS, packed(&p));
}

/* learn_depths() ignores depths for which this node has too few partitions. The peers refuse such a
 * node. */
static void learn_depths(struct group_map *map, struct loom_slice field)
{
    struct unpack u = unpack_of(field);
    uint32_t min_depth = unpack_u8(&u);

    if (min_depth > LOAD_RELAXED(map->min_depth) && group_map_is_valid(map, 0, min_depth))
        for (uint32_t i = 0; i < map->n_initial << min_depth; i++)
            group_map_learn(map, group_map_id(map, i), min_depth);
    while (unpack_left(&u) >= 3) {
        uint32_t id = unpack_u16(&u), depth = unpack_u8(&u);

        if (group_map_is_valid(map, id, depth)) group_map_learn(map, id, depth);
    }
}

/* write_fields() writes the tagged fields with their length, and returns the number of bytes. */
static size_t write_fields(struct cluster *c, char at[FIELDS_BYTES])
{
    struct pack p = pack_into(at + 2, FIELDS_BYTES - 2);
    const char fault = (char)wal_node_disk_fault(c->wal_node);

    write_depths(&c->wal_node->map, &p);
    if (fault != 0) field_put(&p, GOSSIP_FIELD_FAULTS, slice_of(&fault, 1));
    if (fitness_encode(c) != 0) field_put_number(&p, GOSSIP_FIELD_FITNESS, fitness_encode(c));
    ASSERT(!p.full);
    le_put(at, packed(&p).len, 2);
    return 2 + packed(&p).len;
}

/* The membership table is sent in reply to gossip, and a bootstrap counts the votes in it. */
static bool is_in_step(struct cluster *c, const struct peer *peer, uint64_t epoch)
{
    return bootstrap_state(c) == BOOTSTRAP_FORMED && peer->bootstrap == BOOTSTRAP_FORMED &&
           peer->members_epoch == epoch && !peer->removed;
}

/* send_gossip_to() adds the pause to the fields in parts[1], and sends parts[3] as the report. */
static void send_gossip_to(struct peer *peer, struct loom_slice parts[4], char *fields,
                           uint32_t pause_ms)
{
    char at[11];
    struct pack p = pack_into(at, sizeof at);

    if (pause_ms != 0) field_put_number(&p, GOSSIP_FIELD_PAUSE, pause_ms);
    parts[2] = packed(&p);
    le_put(fields, parts[1].len - 2 + parts[2].len, 2);
    peer_send(peer, LINK_GOSSIP, LINK_CHANNEL_CONTROL, parts, 4);
}

static void gossip_round(struct cluster *c, bool is_urgent, uint64_t now_ms)
{
    char at[GOSSIP_BYTES], fields[FIELDS_BYTES];
    struct loom_slice parts[4] = {slice_of(at, write_gossip(c, at, sizeof at)),
                                  slice_of(fields, write_fields(c, fields))};
    bool is_beat = now_ms >= c->membership->next_gossip_ms;
    uint64_t epoch = membership_table_epoch(c);

    if (is_urgent) cadence_restart(&c->membership->gossip, now_ms);
    bool is_new = cadence_note(&c->membership->gossip, parts, 2, now_ms);

    if (is_beat)
        c->membership->next_gossip_ms = cadence_next_ms(c, now_ms, c->settings.heartbeat_ms);
    for (struct peer *peer = c->transport->peers; peer < c->transport->peers + cluster_n_peers(c);
         peer++) {
        if (!peer_is_linked(peer)) continue;
        bool is_due = is_urgent || cadence_is_due(c, peer, now_ms);

        if (!is_due && (!is_beat || cadence_is_active(peer, now_ms))) continue;
        /* A report that is not sent equals the previous one, so it has no new checksums. */
        parts[3] = check_report(c, peer, now_ms);
        bool has_changed = cadence_note(&peer->cadence.report, &parts[3], 1, now_ms) || is_new ||
                           !is_in_step(c, peer, epoch);

        if (is_due || has_changed)
            send_gossip_to(peer, parts, fields, cadence_plan(c, peer, has_changed, now_ms));
    }
}

uint64_t gossip_send(struct cluster *c, uint64_t now_ms)
{
    const struct peer *end = c->transport->peers + cluster_n_peers(c);
    bool is_urgent = LOAD_RELAXED(c->transport->gossip_soon) &&
                     __atomic_exchange_n(&c->transport->gossip_soon, 0, __ATOMIC_ACQ_REL);
    bool is_due = is_urgent || now_ms >= c->membership->next_gossip_ms;

    for (const struct peer *peer = c->transport->peers; peer < end && !is_due; peer++)
        is_due = peer_is_linked(peer) && cadence_is_due(c, peer, now_ms);
    if (is_due) gossip_round(c, is_urgent, now_ms);
    uint64_t next_ms = c->membership->next_gossip_ms;

    for (const struct peer *peer = c->transport->peers; peer < end; peer++)
        if (peer_is_linked(peer) && peer->cadence.due_ms < next_ms) next_ms = peer->cadence.due_ms;
    return next_ms;
}

/* learn_faults() clears the peer's faults if the field is absent. */
static void learn_faults(struct peer *peer, struct loom_slice field)
{
    struct unpack u = unpack_of(field);
    uint8_t disk_fault = unpack_u8(&u);

    if (disk_fault > DISK_FAULT_LOST) return;
    STORE_RELAXED(peer->disk_fault, disk_fault);
}

/* check_belongs() returns an error if the connection must be closed. Since the handshake, either
 * node may have joined a cluster or been removed. A removed peer is first sent the membership
 * table, so that it learns of its removal even if it was down at the time. */
static int check_belongs(struct cluster *c, struct peer *peer, uint64_t now_ms, struct error *error)
{
    enum member_state state;
    uint64_t epoch;

    if (!cluster_belongs(c)) return 0;
    if (peer->version < c->transport->protocol)
        return error_set(error, LOOM_E_INVALID,
                         "unsupported version of the peer protocol: '%s' supports version %u, "
                         "but the cluster requires %u. Upgrade that node",
                         peer->name, peer->version, c->transport->protocol);
    if (agreement_check(c, peer->name, &peer->epochs, error) != 0) return LOOM_E_INVALID;
    if (peer->bootstrap == BOOTSTRAP_FORMED && !peer_is_ours(c, peer))
        return error_set(error, LOOM_E_INVALID,
                         "cluster id mismatch: peer '%s' has joined another cluster", peer->name);
    pthread_mutex_lock(&c->lock);
    state = members_state(c->members, peer->id);
    epoch = c->members->epoch;
    /* A node that asks to join gets the reason in the reply to its request. */
    int rc = state != MEMBER_UNKNOWN ? join_check_partitions(c, peer, error) : 0;
    pthread_mutex_unlock(&c->lock);
    if (rc != 0) return rc;
    STORE_RELAXED(peer->removed, state == MEMBER_REMOVED);
    if (peer_is_ours(c, peer) && peer->members_epoch < epoch)
        membership_table_send(c, peer, now_ms);
    bool is_informed_or_overdue =
        peer->members_epoch >= epoch || now_ms - peer->linked_ms >= 3 * REMOVED_GRACE_MS;

    if (state == MEMBER_REMOVED && now_ms - peer->linked_ms >= REMOVED_GRACE_MS &&
        is_informed_or_overdue)
        return error_set(error, LOOM_E_INVALID,
                         "peer refused: '%s' (id %016" PRIx64 ") was removed from the cluster",
                         peer->name, peer->id);
    return 0;
}

int gossip_receive(struct cluster *c, struct peer *peer, struct loom_slice payload, uint64_t now_ms,
                   struct error *error)
{
    struct unpack u = unpack_of(payload);
    uint8_t flags = unpack_u8(&u);
    uint16_t protocol = unpack_u16(&u);
    uint8_t bootstrap = unpack_u8(&u), id[16];
    uint64_t epoch;
    uint32_t n;

    unpack_bytes(&u, id, 16);
    epoch = unpack_u64(&u);
    n = unpack_u16(&u);
    struct unpack leaders = unpack_of(unpack_slice(&u, n * 10));
    struct loom_slice fields = unpack_slice(&u, unpack_u16(&u));

    if (u.bad || bootstrap > BOOTSTRAP_FORMED || n > CLUSTER_GROUPS_MAX)
        return error_set(error, LOOM_E_INVALID, "invalid gossip message from peer (%zu bytes)",
                         payload.len);
    /* The peer's newer membership table may include this node, so retry the join now. */
    if (epoch > peer->members_epoch) c->membership->next_join_ms = 0;
    if (epoch > peer->members_epoch || peer->suspected) cluster_disturb(c);
    pthread_mutex_lock(&c->lock);
    detector_heartbeat(&peer->detector, now_ms);
    peer->detector.pause_ms =
        (uint32_t)MIN(field_number(fields, GOSSIP_FIELD_PAUSE, 0), CADENCE_IDLE_MAX_MS);
    peer->bootstrap = bootstrap;
    memcpy(peer->cluster_id, id, 16);
    peer->members_epoch = epoch;
    peer->protocol = protocol < peer->version ? protocol : peer->version;
    STORE_RELAXED(peer->stopping, (flags & FLAG_STOPPING) != 0);
    STORE_RELAXED(peer->is_exiting, (flags & GOSSIP_EXITING) != 0);
    STORE_RELAXED(peer->pristine, (flags & GOSSIP_EMPTY) != 0);
    pthread_mutex_unlock(&c->lock);
    learn_faults(peer, field_value(fields, GOSSIP_FIELD_FAULTS));
    fitness_receive(c, peer, field_number(fields, GOSSIP_FIELD_FITNESS, 0));
    bootstrap_vote_seen(c, peer);
    if (cluster_belongs(c) && peer_is_ours(c, peer) && !peer->removed) {
        learn_depths(&c->wal_node->map, field_value(fields, GOSSIP_FIELD_DEPTHS));
        update_leaders(c, peer, &leaders, n);
        if (check_report_receive(c, peer, &u, error) != 0) return LOOM_E_INVALID;
    }
    return check_belongs(c, peer, now_ms, error);
}

void reconciler_send(struct peer *peer, enum reconciler_kind kind, uint32_t group,
                     const uint64_t *numbers, size_t n)
{
    char at[3 + 3 * 8];
    struct pack p = pack_into(at, sizeof at);

    pack_u8(&p, (uint8_t)kind);
    pack_u16(&p, (uint16_t)group);
    for (size_t i = 0; i < n; i++) pack_u64(&p, numbers[i]);
    peer_send_control(peer, LINK_RECONCILE, packed(&p));
}
