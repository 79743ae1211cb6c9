/* This file forwards commands to the node that leads their group and receives the replies.
 *
 * Each batch is one message, and forward_in.c is the receiving side. A reply is accepted only while
 * its batch is in flight. Once a command has been sent again, a refusal from the old leader may no
 * longer be true. */
#include "plugins/internal/cluster/forwarding/forward.h"

#include <string.h>

#include "core/base/blob.h"
#include "core/base/mem.h"
#include "plugins/internal/wal/files/headroom.h"

#define BATCHES_MAX 1024u /* Maximum number of batches in flight for one group. */
#define WINDOW_BYTES_MIN (256u << 10)
/* After this time without a reply, the leader may be waiting for an acknowledgment of its kept
 * replies. */
#define ACKNOWLEDGE_AFTER_MS 10u
#define CANCEL_MESSAGE_BYTES (256u << 10) /* Smaller replies are not worth a cancellation. */

/* A forward_batch is a message of forwarded requests that waits for its replies. */
struct forward_batch {
    struct forward_batch *next;
    uint64_t id; /* Batch id. The id modulo WAL_NODE_IDS_MAX is the group. */
    uint64_t sent_ms, bytes;
    /* Sequence number that can be acknowledged once all earlier batches have their replies. */
    uint64_t acknowledged;
    uint32_t n, n_left;
    /* Number of replies received. The replies to one batch may span several messages. */
    uint32_t n_answered;
    /* The reply that is arriving in chunks. The next line has the index of its request and the
     * bytes received. */
    struct blob *large;
    uint32_t large_request, large_bytes;
    bool has_unwanted;          /* True if a reply has been refused, or has lost its client. */
    struct request *requests[]; /* An element is NULL once its request has a reply. */
};

static struct request *batch_take(struct forward_batch *batch, uint32_t i)
{
    struct request *request = batch->requests[i];

    batch->requests[i] = NULL;
    batch->n_left--;
    request->next = NULL;
    return request;
}

/* batch_end() removes and frees a batch. It returns the requests that have no reply. */
static struct request *batch_end(struct forward_sessions *all, struct forward_batch *batch)
{
    struct request_list left = {NULL, &left.first};
    struct forward_batch **at = &all->batches, *before = NULL;

    for (uint32_t i = 0; batch->n_left > 0; i++)
        if (batch->requests[i] != NULL) request_list_add(&left, batch_take(batch, i));
    for (; *at != batch; at = &before->next) before = *at;
    *at = batch->next;
    if (all->last_batch == batch) all->last_batch = before;
    STORE_RELAXED(all->n_batches, all->n_batches - 1);
    all->batch_bytes -= batch->bytes;
    blob_drop(batch->large);
    mem_free(MEM_CONN, batch);
    return left.first;
}

void forward_drop(struct group *group)
{
    struct forward_sessions *all = group->member != NULL ? &group->member->sessions : NULL;

    while (all != NULL && all->batches != NULL) request_free_all(batch_end(all, all->batches));
}

/* ---- the target ------------------------------------------------------------------------------ */

/* target_peer() returns the peer to which commands are forwarded. It returns NULL if no target is
 * set or if the connection that carried the batches has closed. */
static struct peer *target_peer(const struct group *group)
{
    const struct forward_target *target = &group->member->sessions.target;
    struct peer *peer = peer_of_id(cluster_of(group), target->id);

    return peer_is_linked(peer) && LOAD_RELAXED(peer->connection_id) == target->connection_id
               ? peer
               : NULL;
}

void forward_mark_slow(struct group *group, uint64_t number)
{
    for (struct forward_batch *b = group->member->sessions.batches; b != NULL; b = b->next)
        for (uint32_t i = 0; i < b->n; i++) {
            struct request *r = b->requests[i];

            if (r != NULL && request_may_be_slow(r) &&
                number == (request_is_numbered(r) ? r->number : 0))
                r->is_suspect = true;
        }
}

/* note_lost_leader() makes a request suspect if it has now been in flight to two leaders that were
 * lost. This stops a command that crashes a node at once. */
static void note_lost_leader(const struct forward_batch *batch, uint32_t term)
{
    for (uint32_t i = 0; i < batch->n; i++) {
        struct request *r = batch->requests[i];

        if (r == NULL || !request_may_be_slow(r)) continue;
        r->is_suspect |= r->lost_term != 0 && r->lost_term != term;
        r->lost_term = term;
    }
}

/* recall_batches() returns all requests in flight to their session. is_lost is true if their
 * leader has failed. */
static void recall_batches(struct group *group, bool is_lost)
{
    struct forward_sessions *all = &group->member->sessions;

    while (all->batches != NULL) {
        if (is_lost) note_lost_leader(all->batches, (uint32_t)all->target.term);
        forward_sessions_put_back(group, batch_end(all, all->batches), true);
    }
}

bool forward_set_target(struct group *group, struct forward_target target)
{
    struct cluster *c = cluster_of(group);
    struct forward_sessions *all = &group->member->sessions;

    if (memcmp(&target, &all->target, sizeof target) == 0) return true;
    struct peer *old = peer_of_id(c, all->target.id);

    if (target.id != 0 && target.id != c->wal_node->self && !member_recall(group)) return false;
    recall_batches(group, old != NULL && !peer_is_linked(old));
    all->target = target;
    return true;
}

bool forward_awaits_suspect(struct group *group, struct forward_target target, uint64_t now_ms)
{
    struct forward_sessions *all = &group->member->sessions;
    uint64_t wait_ms = cluster_of(group)->settings.wait_ms;

    if (all->batches == NULL || memcmp(&target, &all->target, sizeof target) != 0) return false;
    if (all->suspected_ms != 0) return now_ms < all->suspected_ms + wait_ms;
    all->suspected_ms = now_ms;
    /* The deadlines count from now, so that a later recall does not double the wait. */
    for (struct forward_batch *b = all->batches; b != NULL; b = b->next)
        for (uint32_t i = 0; i < b->n; i++)
            if (b->requests[i] != NULL) forward_mark_repeated(b->requests[i], now_ms + wait_ms);
    return true;
}

/* ---- sending --------------------------------------------------------------------------------- */

static bool batch_send(struct group *group, struct peer *peer, const struct forward_batch *batch)
{
    struct forward_sessions *all = &group->member->sessions;
    struct record_buffer *b = &group->buffer;
    char *head = mem_alloc(MEM_LOG, FORWARD_HEAD_BYTES + (size_t)batch->n * (1 + 8 + 1)), *flags,
         *end;

    /* A request of a peer is returned to that peer, and is never forwarded again. */
    ASSERT(batch->n > 0 && batch->requests[0]->origin != REQUEST_OF_PEER);
    if (head == NULL) return false;
    flags = le_put(le_put(le_put(head, batch->id, 8), all->target.term, 8), batch->n, 4);
    end = flags + batch->n;
    record_reset(b);
    for (uint32_t i = 0; i < batch->n; i++) {
        const struct request *r = batch->requests[i];

        flags[i] =
            (char)((r->no_touch ? FORWARD_NO_TOUCH : 0) | (r->follows ? FORWARD_FOLLOWS : 0) |
                   (r->proto == 3 ? FORWARD_PROTO3 : 0) |
                   (r->repeated && r->once ? FORWARD_REPEATED : 0));
        flags[i] |=
            (char)((r->is_suspect ? FORWARD_SUSPECT : 0) | (r->tracks ? FORWARD_TRACKS : 0));
        if (r->tracks || request_may_be_slow(r)) {
            flags[i] |= (char)(FORWARD_NAMED | (r->is_fanned_out ? FORWARD_FANNED_OUT : 0));
            end = le_put(end, r->client | (r->is_monitored ? FORWARD_MONITORED : 0), 8);
        }
        request_encode(r, all->batches->acknowledged, b);
    }
    for (uint32_t i = 0; i < batch->n; i++) end = le_put(end, batch->requests[i]->depth, 1);
    const struct loom_slice parts[] = {slice_of(head, (size_t)(end - head)),
                                       slice_of(b->at, b->bytes)};
    bool sent = !b->failed && peer_send(peer, LINK_FORWARD,
                                        (uint16_t)(LINK_CHANNEL_FORWARD + group->index), parts, 2);

    mem_free(MEM_LOG, head);
    record_reset(b); /* Resetting the buffer releases its memory if it is large. */
    return sent;
}

/* first_kept() returns the first request for which the leader keeps the reply, or else the first
 * request. A resent read may be older than writes that already have their replies. It must not
 * prevent these replies from being acknowledged. */
static const struct request *first_kept(const struct request *requests)
{
    for (const struct request *t = requests; t != NULL; t = t->next)
        if (t->once) return t;
    return requests;
}

uint64_t forward_window_bytes(const struct group *group)
{
    return headroom_part(16 * wal_node_n_groups(group->wal_node), WINDOW_BYTES_MIN, UINT64_MAX);
}

struct request *forward_send(struct group *group, struct request *requests, uint64_t now_ms)
{
    struct cluster *c = cluster_of(group);
    struct forward_sessions *all = &group->member->sessions;
    struct peer *peer = target_peer(group);
    uint32_t n = request_count(requests);
    bool has_capacity = peer != NULL && all->n_batches != BATCHES_MAX &&
                        all->batch_bytes <= forward_window_bytes(group);

    ASSERT(n <= FORWARD_REQUESTS_MAX);
    if (n == 0 || !has_capacity || link_out_full(peer->out)) return requests;
    struct forward_batch *batch = mem_alloc(MEM_CONN, sizeof *batch + n * sizeof(struct request *));

    if (batch == NULL) return requests;
    *batch = (struct forward_batch){
        .id = __atomic_add_fetch(&c->forwarding->next_batch, WAL_NODE_IDS_MAX, __ATOMIC_RELAXED) +
              group->index,
        .sent_ms = now_ms,
        .acknowledged = first_kept(requests)->number - 1,
        .n = n};
    for (struct request *request = requests; request != NULL; request = request->next) {
        batch->requests[batch->n_left++] = request;
        batch->bytes += request_sent_bytes(request);
    }
    all->batch_bytes += batch->bytes;
    *(all->last_batch != NULL ? &all->last_batch->next : &all->batches) = batch;
    all->last_batch = batch;
    STORE_RELAXED(all->n_batches, all->n_batches + 1);
    if (!batch_send(group, peer, batch)) return batch_end(all, batch);
    __atomic_fetch_add(&c->forwarding->n_forwards, n, __ATOMIC_RELAXED);
    __atomic_fetch_add(&peer->n_forwarded, n, __ATOMIC_RELAXED);
    cluster_wake(c);
    return NULL;
}

/* acknowledge() sends an explicit acknowledgment of the replies received. Normally each forwarded
 * command carries this acknowledgment. But if the leader delays the oldest batch because it keeps
 * too many replies, no further command may follow. The message is repeated at every check, because
 * a leader that is not ready drops it. */
static void acknowledge(struct group *group, struct peer *peer)
{
    struct forward_sessions *all = &group->member->sessions;
    uint64_t number = all->batches->acknowledged;
    char at[FORWARD_HEAD_BYTES];
    const struct loom_slice message = slice_of(at, sizeof at);

    le_put(le_put(le_put(at, cluster_of(group)->forwarding->forward_session_id, 8), number, 8), 0,
           4);
    peer_send(peer, LINK_FORWARD, (uint16_t)(LINK_CHANNEL_FORWARD + group->index), &message, 1);
}

void forward_check_batches(struct group *group, uint64_t now_ms)
{
    struct forward_sessions *all = &group->member->sessions;
    uint64_t wait_ms = cluster_of(group)->settings.wait_ms;
    struct peer *peer = target_peer(group);

    if (all->batches == NULL || peer == NULL) return;
    if (now_ms > (all->batches->sent_ms > all->slow_ms ? all->batches->sent_ms : all->slow_ms) +
                     (wait_ms > FORWARD_REPLY_TIMEOUT_MS ? wait_ms : FORWARD_REPLY_TIMEOUT_MS))
        recall_batches(group, true);
    else if (now_ms >= all->batches->sent_ms + ACKNOWLEDGE_AFTER_MS &&
             memcmp(&all->target, &all->refused, sizeof all->target) != 0)
        acknowledge(group, peer);
}

/* ---- replies --------------------------------------------------------------------------------- */

/* learn_split() records the split that has made a request stale. It returns false if this node has
 * too few partitions for it. */
static bool learn_split(const struct group *group, const struct request *request)
{
    struct group_map *map = &group->wal_node->map;

    if (!group_map_is_valid(map, group->index, request->depth + 1u)) return false;
    group_map_learn(map, group->index, request->depth + 1u);
    return true;
}

/* The reply of a blocking command also tells this node to give up its place in the queue. */
static bool is_unwanted(const struct request *request)
{
    return request_is_abandoned(request) && !(request->command->flags & COMMAND_BLOCKS);
}

/* read_replies() reads the replies to the next n requests of a batch. It returns false if the
 * message does not contain exactly n replies. */
static bool read_replies(struct group *group, struct forward_batch *batch, uint32_t n,
                         struct unpack *u)
{
    struct forward_sessions *all = &group->member->sessions;
    struct submit_queue *queue = cluster_of(group)->queue;
    struct request_list answered = {NULL, &answered.first};

    for (; n > 0; n--, batch->n_answered++) {
        uint8_t status = unpack_u8(u);
        struct unpack body = unpack_of(unpack_slice(u, unpack_u32(u)));
        uint64_t took_ns = unpack_u64(&body);

        if (u->bad || body.bad) break;
        /* The reply has already arrived in chunks. */
        if (batch->requests[batch->n_answered] == NULL) continue;
        batch->requests[batch->n_answered]->took_ns = took_ns;
        if (status == FORWARD_IN_CHUNKS) continue;
        struct request *request = batch_take(batch, batch->n_answered);

        if (status == FORWARD_STALE && learn_split(group, request)) {
            request->is_stale = true;
            request_list_add(&answered, request);
            continue;
        }
        if (status != FORWARD_ANSWERED) {
            all->refused = all->target;
            forward_sessions_put_back(group, request, status != FORWARD_NOT_TAKEN);
            continue;
        }
        reply_begin(&queue->reply, request->proto, 0);
        if (unpack_left(&body) == 0 && is_unwanted(request))
            reply_error(&queue->reply, REQUEST_ABANDONED);
        else reply_raw(&queue->reply, body.at, unpack_left(&body));
        request_keep_reply(request, &queue->reply);
        request_list_add(&answered, request);
    }
    request_deliver_all(queue, answered.first);
    return n == 0 && unpack_left(u) == 0;
}

#define RELAY_COPY_MAX_BYTES 4096u

/* relay_reply() appends a blob that contains RESP. Long strings in it are sent without copying. */
static void relay_reply(struct reply *reply, struct blob *blob)
{
    const char *at = blob_data(blob), *from = at, *end = at + blob->bytes, *newline;

    while ((newline = memchr(at, '\n', (size_t)(end - at))) != NULL) {
        uint64_t n = 0;
        bool sized = (*at == '$' || *at == '=') && newline - at > 2 &&
                     bytes_to_u64(slice_of(at + 1, (size_t)(newline - at) - 2), &n) &&
                     n < (uint64_t)(end - newline);

        at = newline + 1;
        if (!sized) continue;
        if (n > RELAY_COPY_MAX_BYTES) {
            reply_raw(reply, from, (size_t)(at - from));
            reply_blob_raw(reply, blob, at, n);
            from = at + n;
        }
        at += n;
    }
    reply_raw(reply, from, (size_t)(end - from));
}

/* read_chunk() reads one chunk of a large reply. It returns false if the chunk is malformed. After
 * a gap, the reply is treated as lost. */
static bool read_chunk(struct submit_queue *queue, struct forward_batch *batch, struct unpack *u)
{
    uint32_t i = unpack_u32(u), bytes = unpack_u32(u), offset = unpack_u32(u);
    struct loom_slice chunk = unpack_rest(u);
    bool is_out_of_bounds = bytes > LINK_MESSAGE_MAX || offset + chunk.len > bytes;

    if (chunk.len == 0 || i >= batch->n || is_out_of_bounds) return false;
    if (batch->requests[i] == NULL) return true;
    if (offset == 0 && (batch->large == NULL || batch->large_request != i)) {
        blob_drop(batch->large);
        batch->large = mem_is_available(bytes) ? blob_new(bytes) : NULL;
        batch->large_request = i;
        batch->large_bytes = 0;
        batch->has_unwanted |= batch->large == NULL;
        if (batch->large == NULL) request_fail(queue, batch_take(batch, i), REQUEST_REPLY_NOT_SENT);
    }
    if (batch->large == NULL || batch->large_request != i || batch->large_bytes != offset)
        return true;
    if (batch->large->bytes != bytes) return false;
    memcpy(blob_data(batch->large) + offset, chunk.data, chunk.len);
    batch->large_bytes += (uint32_t)chunk.len;
    if (batch->large_bytes < bytes) return true;
    struct request *request = batch_take(batch, i);
    bool was_refusable = mem_set_refusable(true); /* A reply of short strings is copied whole. */

    reply_begin(&queue->reply, request->proto, 0);
    relay_reply(&queue->reply, batch->large);
    mem_set_refusable(was_refusable);
    request_keep_reply(request, &queue->reply);
    blob_drop(batch->large);
    batch->large = NULL;
    request_deliver(queue, request);
    return true;
}

/* drop_unwanted() sets the bits of the replies that are still wanted. It ends the other requests if
 * their chunks have been announced. Before that, a request may still have to be sent again. */
static void drop_unwanted(struct submit_queue *queue, struct forward_batch *batch, char *wanted)
{
    for (uint32_t i = 0; i < batch->n; i++) {
        if (batch->requests[i] == NULL) continue;
        if (!is_unwanted(batch->requests[i])) {
            wanted[i / 8] |= (char)(1 << i % 8);
            continue;
        }
        batch->has_unwanted = true;
        if (i < batch->n_answered) request_fail(queue, batch_take(batch, i), REQUEST_ABANDONED);
    }
}

/* cancel_unwanted() tells the leader which replies to drop: all if `batch` is NULL. A few bytes of
 * reads can ask for gigabytes, which would occupy the link and the window of requests for minutes.
 * The next reply repeats a cancellation that could not be sent. */
static void cancel_unwanted(const struct group *group, struct peer *peer, uint64_t id,
                            struct forward_batch *batch)
{
    char message[FORWARD_HEAD_BYTES + FORWARD_REQUESTS_MAX / 8 + 1] = {0};
    size_t bytes = FORWARD_HEAD_BYTES + (batch != NULL ? batch->n / 8 : 0) + 1;

    le_put(message, id, 8);
    if (batch != NULL) drop_unwanted(cluster_of(group)->queue, batch, message + FORWARD_HEAD_BYTES);
    if (batch == NULL || batch->has_unwanted)
        peer_send(peer, LINK_FORWARD, (uint16_t)(LINK_CHANNEL_FORWARD + group->index),
                  (struct loom_slice[]){slice_of(message, bytes)}, 1);
}

int forward_replied(struct cluster *c, struct peer *peer, struct loom_slice in, uint64_t now_ms,
                    struct error *error)
{
    struct unpack u = unpack_of(in);
    uint64_t id = unpack_u64(&u);
    uint32_t n = unpack_u32(&u);
    bool fits = true, is_large = n == 0 || in.len >= CANCEL_MESSAGE_BYTES;

    if (u.bad)
        return error_set(error, LOOM_E_INVALID,
                         "invalid reply to forwarded commands: the message has only %zu bytes",
                         in.len);
    if (!wal_node_is_data_group(c->wal_node, id % WAL_NODE_IDS_MAX)) return 0;
    struct group *group = cluster_group_at(c, id % WAL_NODE_IDS_MAX);
    struct forward_sessions *all = &group->member->sessions;

    stall_lock(&group->lock);
    /* A reply that arrives over a newer connection is ignored, because the earlier batches may
     * never have reached the leader. */
    struct forward_batch *batch = target_peer(group) == peer ? all->batches : NULL;

    while (batch != NULL && batch->id != id) batch = batch->next;
    if (batch != NULL) {
        fits = n == 0 ? read_chunk(c->queue, batch, &u)
                      : n <= batch->n - batch->n_answered && read_replies(group, batch, n, &u);
        batch->sent_ms = now_ms; /* More replies are coming, so the timeout restarts. */
    }
    if (is_large || (batch != NULL && batch->has_unwanted)) cancel_unwanted(group, peer, id, batch);
    if (batch != NULL && batch->n_left == 0) batch_end(all, batch);
    pthread_mutex_unlock(&group->lock);
    return fits ? 0
                : error_set(error, LOOM_E_INVALID,
                            "invalid reply to forwarded commands: it does not match the batch that "
                            "was sent");
}
