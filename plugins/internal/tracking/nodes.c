/* This file passes invalidations between nodes. See tracking.h and README.md.
 *
 * Each BROADCAST_TRACKING message begins with: u8 type | u64 id of the sender. The rest is:
 *
 *   ASK     u64 time | u32 lease
 *           A node that has readers sends this to all nodes, eight times per lease period.
 *   ANSWER  series | u64 the time from the ASK
 *           It is ordered after all CHANGE messages that were sent earlier.
 *   CHANGE  series | u64 client | u8 scope | key
 *           The node that applies a write for its client sends this invalidation. With SCOPE_READ,
 *           it instead reports that a script of the receiver's client has read the key.
 *   ACK     u64 session | u64 fence sequence number
 *           The sender has written the invalidations up to this number to its clients.
 *
 *   series: u64 session | u64 number of CHANGE messages in it | u64 newest fence sequence number
 *
 * Suppose that a node sends ASK at some time and receives the ANSWER with no CHANGE missing. It
 * then holds a lease from the answering node, counted from that time. The answering node waits for
 * ACKs for a quarter longer than the lease. */
#include "core/server/conn_requests.h"
#include "plugins/common/pack.h"
#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/tracking/tracking.h"

#define HEAD_BYTES 48u
#define ASKS_PER_LEASE 8u
#define LEASE_MAX_MS 60000u

enum { SCOPE_KEY, SCOPE_ALL, SCOPE_READ };

static uint64_t with_margin(uint64_t lease_ms) { return lease_ms + lease_ms / 4; }

static struct pack message_begin(const struct tracking *t, char at[HEAD_BYTES], uint8_t type)
{
    struct pack p = pack_into(at, HEAD_BYTES);

    pack_u8(&p, type);
    pack_u64(&p, t->server->broadcast->self(t->server->cluster));
    return p;
}

static void message_send(const struct tracking *t, const struct tracking_node *to,
                         const struct pack *head, struct loom_slice rest)
{
    t->server->broadcast->to_one(t->server->cluster, to->id, BROADCAST_TRACKING,
                                 (struct loom_slice[]){packed(head), rest}, rest.len > 0 ? 2 : 1);
}

static struct tracking_node *node_find(struct tracking *t, uint64_t id)
{
    for (uint32_t i = 0; i < t->n_nodes; i++)
        if (t->nodes[i].id == id) return &t->nodes[i];
    return NULL;
}

/* node_get() finds or allocates the slot for a node. It may reuse the slot of a node that has been
 * unresponsive for longer than any lease. It returns NULL if no slot is available. */
static struct tracking_node *node_get(struct tracking *t, uint64_t id, uint64_t now_ms)
{
    struct tracking_node *node = node_find(t, id);

    for (uint32_t i = 0; node == NULL && i < CLUSTER_NODES_MAX; i++) {
        if (i < t->n_nodes && (t->nodes[i].outbound.session != 0 ||
                               now_ms < t->nodes[i].received_ms + 2 * LEASE_MAX_MS))
            continue;
        t->nodes[i] = (struct tracking_node){.id = id};
        node = &t->nodes[i];
        if (i == t->n_nodes) t->n_nodes++;
    }
    if (node != NULL) node->received_ms = now_ms;
    return node;
}

/* ---- sending --------------------------------------------------------------------------------- */

static void pack_series(struct pack *p, const struct tracking_outbound *outbound)
{
    pack_u64(p, outbound->session);
    pack_u64(p, outbound->n_sent);
    pack_u64(p, outbound->sent_seq);
}

void nodes_send_invalidation(struct tracking *t, const struct loom_slice *key)
{
    if (t->n_outbound == 0) return;
    uint64_t seq = fence_raise(t);

    for (struct tracking_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        struct tracking_outbound *outbound = &node->outbound;
        char at[HEAD_BYTES];
        struct pack p = message_begin(t, at, NODES_CHANGE);

        if (outbound->session == 0) continue;
        if (outbound->acked_seq >= outbound->sent_seq) outbound->acked_seq = seq - 1;
        outbound->sent_seq = seq;
        /* Count the message even if it is dropped, so that the next message reveals the gap. */
        outbound->n_sent++;
        pack_series(&p, outbound);
        pack_u64(&p, store_writer.node == node->id ? store_writer.client : 0);
        pack_u8(&p, key == NULL ? SCOPE_ALL : SCOPE_KEY);
        message_send(t, node, &p, key != NULL ? *key : slice_of("", 0));
    }
}

void nodes_send_read(struct tracking *t, struct loom_slice key)
{
    struct tracking_node *node = node_find(t, store_writer.node);
    char at[HEAD_BYTES];
    struct pack p = message_begin(t, at, NODES_CHANGE);

    if (node == NULL || node->outbound.session == 0) return;
    node->outbound.n_sent++;
    pack_series(&p, &node->outbound);
    pack_u64(&p, store_writer.client);
    pack_u8(&p, SCOPE_READ);
    message_send(t, node, &p, key);
}

static void receive_ask(struct tracking *t, struct tracking_node *node, struct unpack *u)
{
    struct tracking_outbound *outbound = &node->outbound;
    uint64_t asked_ms = unpack_u64(u), lease_ms = unpack_u32(u);
    char at[HEAD_BYTES];
    struct pack p = message_begin(t, at, NODES_ANSWER);

    if (lease_ms > LEASE_MAX_MS) u->bad = true;
    if (u->bad) return;
    if (outbound->session == 0) {
        *outbound = (struct tracking_outbound){0};
        random_entropy(&outbound->session, sizeof outbound->session);
        outbound->session |= 1;
        t->n_outbound++;
        tracking_observe(t);
    }
    outbound->wait_ms = with_margin(lease_ms);
    outbound->until_ms = node->received_ms + outbound->wait_ms;
    pack_series(&p, outbound);
    pack_u64(&p, asked_ms);
    message_send(t, node, &p, slice_of("", 0));
}

static void receive_ack(struct tracking_outbound *outbound, struct unpack *u)
{
    uint64_t session = unpack_u64(u), seq = unpack_u64(u);

    if (!u->bad && session == outbound->session && seq > outbound->acked_seq)
        outbound->acked_seq = seq;
}

uint64_t nodes_wait_ms(const struct tracking *t)
{
    uint64_t ms = with_margin(t->lease_ms);

    for (uint32_t i = 0; i < t->n_nodes; i++)
        if (t->nodes[i].outbound.session != 0 && t->nodes[i].outbound.wait_ms > ms)
            ms = t->nodes[i].outbound.wait_ms;
    return ms;
}

uint64_t nodes_acknowledge(struct tracking *t, uint64_t sent_seq)
{
    uint64_t acked = UINT64_MAX;

    for (struct tracking_node *node = t->nodes; node < t->nodes + t->n_nodes; node++) {
        const struct tracking_outbound *outbound = &node->outbound;
        struct tracking_inbound *inbound = &node->inbound;

        while (inbound->ack.peer_seq != 0 && inbound->ack.local_seq <= sent_seq) {
            char at[HEAD_BYTES];
            struct pack p = message_begin(t, at, NODES_ACK);

            pack_u64(&p, inbound->session);
            pack_u64(&p, inbound->ack.peer_seq);
            message_send(t, node, &p, slice_of("", 0));
            inbound->ack = inbound->next_ack;
            inbound->next_ack = (struct pending_ack){0};
        }
        if (outbound->session != 0 && outbound->acked_seq < outbound->sent_seq &&
            outbound->acked_seq < acked)
            acked = outbound->acked_seq;
    }
    return acked;
}

/* ---- the lease ------------------------------------------------------------------------------- */

static void caches_drop(struct tracking *t)
{
    METRIC_ADD(t->n_drops, t->n_readers > 0);
    table_invalidate(t, NULL, 0);
    invalidations_wake(t);
}

static uint64_t known_leaders_version(const struct tracking *t)
{
    return t->server->broadcast->leaders_version(t->server->cluster);
}

/* A change of leader cannot wait for the next tick. Reads go to the new leader at once, and it
 * sends no invalidations to this node until it has received an ASK. */
bool nodes_check_lease(struct tracking *t)
{
    if (t->server->cluster == NULL) return true;
    if (t->has_lease &&
        (clock_boot_ms() >= t->lease_expiry_ms || t->leaders_version != known_leaders_version(t))) {
        t->has_lease = false;
        caches_drop(t);
    }
    return t->has_lease;
}

static uint64_t node_until_ms(struct tracking *t, uint64_t id)
{
    const struct tracking_node *node = node_find(t, id);

    if (id == t->server->broadcast->self(t->server->cluster)) return UINT64_MAX;
    return node != NULL ? node->inbound.until_ms : 0;
}

/* group_until_ms() returns when this node's lease for one Raft group expires. It needs a lease from
 * the leader and from a majority of the voters. Without the majority, the voters could have elected
 * a leader that is unknown here. */
static uint64_t group_until_ms(struct tracking *t, const struct broadcast_group *group)
{
    uint64_t majority_ms = 0, leader_ms = node_until_ms(t, group->leader);

    for (uint32_t i = 0; i < group->n_voters; i++) {
        uint64_t ms = node_until_ms(t, group->voters[i]);
        uint32_t n = 0;

        for (uint32_t k = 0; k < group->n_voters; k++)
            n += node_until_ms(t, group->voters[k]) >= ms;
        if (n > group->n_voters / 2 && ms > majority_ms) majority_ms = ms;
    }
    return majority_ms < leader_ms ? majority_ms : leader_ms;
}

/* update_lease() recomputes this node's lease over all Raft groups. Call it without the lock,
 * because it locks the groups. A new term also invalidates all caches, because the old leader may
 * have applied writes without sending their invalidations. */
static void update_lease(struct tracking *t)
{
    uint64_t until_ms = UINT64_MAX, fingerprint = 0, version = known_leaders_version(t);
    bool leads[CLUSTER_NODES_MAX] = {false};
    struct broadcast_group group = {0};

    for (uint32_t i = 0; !group.is_last; i++) {
        if (!t->server->broadcast->group(t->server->cluster, i, &group)) return;
        pthread_mutex_lock(&t->lock);
        const struct tracking_node *leader = node_find(t, group.leader);
        uint64_t ms = group_until_ms(t, &group);

        if (leader != NULL) leads[leader - t->nodes] = true;
        pthread_mutex_unlock(&t->lock);
        until_ms = ms < until_ms ? ms : until_ms;
        fingerprint =
            hash_key((uint64_t[]){group.term, group.leader}, 2 * sizeof(uint64_t), 0, fingerprint);
    }
    pthread_mutex_lock(&t->lock);
    bool had_lease = nodes_check_lease(t), has_lease = clock_boot_ms() < until_ms;

    for (uint32_t i = 0; i < t->n_nodes; i++) t->nodes[i].inbound.leads = leads[i];
    if (had_lease != has_lease || (has_lease && fingerprint != t->leaders_fingerprint))
        caches_drop(t);
    t->has_lease = has_lease;
    t->lease_expiry_ms = until_ms;
    t->leaders_fingerprint = fingerprint;
    t->leaders_version = version;
    pthread_mutex_unlock(&t->lock);
    if (has_lease && !had_lease) requests_wake(t->server);
}

static void broadcast_ask(struct tracking *t, uint64_t now_ms)
{
    char at[HEAD_BYTES];
    struct pack p = message_begin(t, at, NODES_ASK);

    if (now_ms < t->asked_ms + t->lease_ms / ASKS_PER_LEASE) return;
    t->asked_ms = now_ms;
    pack_u64(&p, now_ms);
    pack_u32(&p, (uint32_t)t->lease_ms);
    t->server->broadcast->to_all(t->server->cluster, BROADCAST_TRACKING,
                                 (struct loom_slice[]){packed(&p)}, 1);
}

bool nodes_request_lease(struct tracking *t)
{
    uint64_t now_ms = clock_boot_ms();

    if (nodes_check_lease(t) || !t->server->broadcast->is_formed(t->server->cluster)) return true;
    if (now_ms >= t->waiting_since_ms + 2 * t->lease_ms) t->waiting_since_ms = now_ms;
    broadcast_ask(t, now_ms);
    return now_ms >= t->waiting_since_ms + t->lease_ms;
}

void nodes_tick(struct tracking *t)
{
    uint64_t now_ms = clock_boot_ms();

    pthread_mutex_lock(&t->lock);
    bool asks = t->n_readers > 0 || now_ms < t->waiting_since_ms + t->lease_ms;

    for (uint32_t i = 0; i < t->n_nodes; i++) {
        struct tracking_outbound *outbound = &t->nodes[i].outbound;

        if (outbound->session == 0 || now_ms < outbound->until_ms) continue;
        METRIC_ADD(t->n_timeouts, outbound->acked_seq < outbound->sent_seq);
        outbound->session = 0;
        t->n_outbound--;
    }
    if (asks) {
        broadcast_ask(t, now_ms);
    } else if (t->has_lease) {
        /* Without readers, this node stops renewing its lease. The last wait for it has succeeded,
         * so the next reader must wait again. */
        t->has_lease = false;
        t->waiting_since_ms = 0;
    }
    pthread_mutex_unlock(&t->lock);
    if (asks) update_lease(t);
}

/* ---- receiving ------------------------------------------------------------------------------- */

/* receive_inbound() processes an ANSWER or a CHANGE, and invalidates all caches if messages were
 * lost. A new, empty session from a node that is not known to be a leader is exempt. If that node
 * has become a leader, the caches are invalidated when its term becomes known. */
static void receive_inbound(struct tracking *t, struct tracking_inbound *inbound, bool is_change,
                            struct unpack *u)
{
    uint64_t session = unpack_u64(u), n_sent = unpack_u64(u), seq = unpack_u64(u);
    uint64_t number = unpack_u64(u);
    uint8_t scope = is_change ? unpack_u8(u) : SCOPE_KEY;
    const struct loom_slice key = unpack_rest(u);

    if (key.len > STORE_KEY_MAX || (!is_change && number > clock_boot_ms())) u->bad = true;
    if (u->bad) return;
    if (session != inbound->session) inbound->ack = inbound->next_ack = (struct pending_ack){0};
    if ((session != inbound->session || n_sent != inbound->n_received + is_change) &&
        t->has_lease && (inbound->leads || n_sent > 0))
        caches_drop(t);
    inbound->session = session;
    inbound->n_received = n_sent;
    if (scope == SCOPE_READ) nodes_track_read(t, number, key);
    else if (is_change) table_invalidate(t, scope != SCOPE_KEY ? NULL : &key, number);
    else inbound->until_ms = number + t->lease_ms;
    invalidations_wake(t);
    *(inbound->ack.peer_seq == 0 ? &inbound->ack : &inbound->next_ack) =
        (struct pending_ack){seq, LOAD_RELAXED(t->fence->raised)};
}

int nodes_receive(void *arg, struct loom_slice payload)
{
    struct tracking *t = arg;
    struct unpack u = unpack_of(payload);
    uint8_t type = unpack_u8(&u);
    uint64_t id = unpack_u64(&u);

    if (u.bad || id == 0) return LOOM_E_INVALID;
    pthread_mutex_lock(&t->lock);
    struct tracking_node *node = node_get(t, id, clock_boot_ms());

    /* Ignore the message. The sender gets no answer and therefore no lease from this node. */
    if (node == NULL) type = 0;
    if (type == NODES_ASK) receive_ask(t, node, &u);
    if (type == NODES_ACK) receive_ack(&node->outbound, &u);
    if (type == NODES_ANSWER || type == NODES_CHANGE)
        receive_inbound(t, &node->inbound, type == NODES_CHANGE, &u);
    fence_advance(t);
    bool may_gain_lease = type == NODES_ANSWER && !t->has_lease;

    pthread_mutex_unlock(&t->lock);
    if (may_gain_lease) update_lease(t);
    return u.bad ? LOOM_E_INVALID : 0;
}

void nodes_track_read(struct tracking *t, uint64_t client, struct loom_slice key)
{
    struct tracker *reader = tracker_find(t, client);

    if (reader == NULL || !LOAD_RELAXED(reader->tracks_scripts) || reader->mode == 0 ||
        (reader->mode & MODE_BCAST))
        return;
    if (!nodes_check_lease(t) || table_add(t, reader, key, false) != 0)
        invalidation_add(t, reader, &key, 0, true);
    table_trim(t, TRIM_PER_KEY);
}
