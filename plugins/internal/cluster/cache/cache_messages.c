/* This file has the table of the messages that a node receives in cache mode (node/dispatch.h). */
#include "core/base/mem.h"
#include "core/base/mem_limit.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/membership/addresses.h"

/* A peer has one batch in flight for each group and thread, unless it keeps reconnecting. */
#define INBOX_BYTES_MAX (1024ull << 20)

/* pass_to_queue() copies a message of commands or replies to the inbox of an I/O thread. */
static int pass_to_queue(struct cache_queue *q, const struct peer_message *m)
{
    const struct loom_slice payload = m->payload;
    struct cache_message *message =
        link_prepay(payload.len) ? mem_alloc(MEM_LOG, sizeof *message + payload.len) : NULL;

    mem_prepay_end();
    if (message == NULL)
        return error_set(m->error, LOOM_E_NOMEM, "cannot accept forwarded commands: out of memory");
    *message = (struct cache_message){.peer = m->peer->index,
                                      .kind = m->kind,
                                      .channel = m->channel,
                                      .connection_id = m->peer->connection_id,
                                      .bytes = payload.len};
    memcpy(message->at, payload.data, payload.len);
    pthread_mutex_lock(&q->queue->inbox_lock);
    bool is_open = q->queue->open, is_full = is_open && q->inbox_bytes > INBOX_BYTES_MAX;

    if (is_open && !is_full) {
        *q->inbox_end = message;
        q->inbox_end = &message->next;
        STORE_RELAXED(q->inbox_bytes, q->inbox_bytes + payload.len);
        message = NULL;
    }
    pthread_mutex_unlock(&q->queue->inbox_lock);
    mem_free(MEM_LOG, message);
    submit_queue_wake_worker(q->queue);
    if (!is_full) return 0;
    return error_set(m->error, LOOM_E_LIMIT,
                     "cannot accept forwarded commands: an I/O thread has a backlog of 1 GiB");
}

/* The channels of commands and replies identify the submit queue that sent the commands. */
static int on_cache_forward(struct peer_message *m)
{
    struct cache_mode *cache = cache_of(m->c);
    uint32_t thread = (uint32_t)m->channel - LINK_CHANNEL_FORWARD;

    if (thread >= WAL_NODE_QUEUES_MAX) return LOOM_E_INVALID;
    return pass_to_queue(cache->queues[(m->peer->index + thread) % cache->wal_node->n_queues], m);
}

static int on_cache_reply(struct peer_message *m)
{
    struct cache_mode *cache = cache_of(m->c);
    uint32_t thread = (uint32_t)m->channel - LINK_CHANNEL_REPLY;

    return thread < cache->wal_node->n_queues ? pass_to_queue(cache->queues[thread], m)
                                              : LOOM_E_INVALID;
}

static int validity(bool is_valid) { return is_valid ? 0 : LOOM_E_INVALID; }

static int on_heartbeat(struct peer_message *m)
{
    return validity(cache_receive_heartbeat(cache_of(m->c), m->peer, &m->body, m->now_ms));
}

static int on_grants(struct peer_message *m)
{
    return validity(cache_receive_grants(cache_of(m->c), m->peer, &m->body, m->now_ms));
}

static int on_table_request(struct peer_message *m)
{
    if (cache_of(m->c)->table.n_voters > 0) cache_send_table(cache_of(m->c), m->peer);
    return 0;
}

static int on_table(struct peer_message *m)
{
    return validity(cache_receive_table(cache_of(m->c), &m->body));
}

static int on_metadata_request(struct peer_message *m)
{
    cache_send_metadata(cache_of(m->c), m->peer);
    return 0;
}

static int on_metadata(struct peer_message *m)
{
    return validity(cache_receive_metadata(cache_of(m->c), &m->body));
}

static int on_other_gossip(struct peer_message *m) { return validity(!m->body.bad); }

const struct peer_row cache_messages[] = {
    {ROW_KIND(LINK_FORWARD), FROM_LINKED, PROTOCOL_1_0, on_cache_forward, 0},
    {ROW_KIND(LINK_REPLY), FROM_LINKED, PROTOCOL_1_0, on_cache_reply, 0},
    {ROW(LINK_GOSSIP, CACHE_HEARTBEAT), FROM_LINKED, PROTOCOL_1_0, on_heartbeat, 0},
    {ROW(LINK_GOSSIP, CACHE_GRANTS), FROM_LINKED, PROTOCOL_1_0, on_grants, 0},
    {ROW(LINK_GOSSIP, CACHE_GET_TABLE), FROM_LINKED, PROTOCOL_1_0, on_table_request, 0},
    {ROW(LINK_GOSSIP, CACHE_TABLE), FROM_LINKED, PROTOCOL_1_0, on_table, 0},
    {ROW(LINK_GOSSIP, CACHE_GET_METADATA), FROM_LINKED, PROTOCOL_1_0, on_metadata_request, 0},
    {ROW(LINK_GOSSIP, CACHE_METADATA), FROM_LINKED, PROTOCOL_1_0, on_metadata, 0},
    {ROW_KIND(LINK_GOSSIP), FROM_LINKED, PROTOCOL_1_0, on_other_gossip, 0},

    {ROW_TOPIC(BROADCAST_MESSAGE), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SCRIPT), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_EVENTS), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_TRACKING), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SUBSCRIBER_COUNTS), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_USERS), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_MONITOR), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_ESTIMATES), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SURVEY), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_TOPIC(BROADCAST_SETTINGS), FROM_LINKED, PROTOCOL_1_0, dispatch_broadcast, 0},
    {ROW_KIND(LINK_BROADCAST), FROM_LINKED, PROTOCOL_1_0, dispatch_ignore, 0},

    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_PROOF), FROM_CONNECTED, PROTOCOL_1_0, dispatch_proof, 0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_ASK_ADDRESS), FROM_LINKED, PROTOCOL_1_0,
     addresses_on_question, 0},
    {ROW(LINK_BOOTSTRAP, BOOTSTRAP_MSG_ADDRESS), FROM_LINKED, PROTOCOL_1_0, addresses_on_answer, 0},
    {0}};

int cache_frame(struct cluster *c, uint32_t peer, uint8_t kind, uint16_t channel,
                struct loom_slice payload, uint64_t now_ms, struct error *error)
{
    if (peer_is_linked(&c->transport->peers[peer]) &&
        LOAD_RELAXED(cache_of(c)->nodes[peer].must_reconnect))
        return error_set(error, LOOM_E_IO,
                         "forwarded commands were lost: a message was invalid, or did not fit into "
                         "memory or the send queue");
    return dispatch_frame(cache_messages, c, peer, kind, channel, payload, now_ms, error);
}
