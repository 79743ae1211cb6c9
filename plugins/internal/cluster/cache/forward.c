/* This file sends requests to the owners of their groups, and takes the replies.
 *
 * A write is never sent twice. If its connection closes, other clients may already have read and
 * overwritten its value, which a second execution would bring back. */
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/cluster/cache/forward_frame.h"

#define CLIENT_SLOTS 64u

/* take_back() puts the unanswered requests of a batch in front of the waiting requests. */
static void take_back(struct cache_queue *q, uint32_t group)
{
    struct cache_stream *s = &q->streams[group];

    group_set_remove(&q->sent, group);
    if (s->sent.first != NULL) {
        *s->sent.last = s->waiting.first;
        if (s->waiting.first == NULL) s->waiting.last = s->sent.last;
        s->waiting.first = s->sent.first;
        group_set_add(&q->waiting, group);
    }
    s->sent = (struct request_list){NULL, &s->sent.first};
}

/* ---- sending --------------------------------------------------------------------------------- */

static uint32_t add_batch(struct cache_queue *q, uint32_t group)
{
    struct cache_stream *s = &q->streams[group];
    uint32_t n = 0;

    s->batch = ++q->last_batch;
    cache_put(&q->out, group, 2);
    cache_put(&q->out, s->batch, 8);
    cache_put(&q->out, q->routes[group].generation, 8);
    size_t count_at = q->out.bytes;

    cache_put(&q->out, 0, 4);
    for (; s->waiting.first != NULL && q->records.bytes < CACHE_MESSAGE_BYTES; n++) {
        struct request *t = request_pop(&s->waiting.first);

        cache_put(&q->out,
                  (t->no_touch ? CACHE_NO_TOUCH : 0) | (t->proto == 3 ? CACHE_PROTO3 : 0) |
                      (t->tracks ? CACHE_TRACKS : 0) | (t->is_monitored ? CACHE_MONITORED : 0) |
                      (t->repeated ? CACHE_REPEATED : 0),
                  1);
        cache_put(&q->out, t->client, 8);
        request_encode(t, 0, &q->records);
        request_list_add(&s->sent, t);
    }
    if (s->waiting.first == NULL) s->waiting.last = &s->waiting.first;
    if (!q->out.failed) le_put(q->out.at + count_at, n, 4);
    group_set_add(&q->sent, group);
    return n;
}

/* send_batches() sends one message to a peer, and removes the groups in it from *groups. */
static void send_batches(struct cache_queue *q, struct peer *peer, struct group_set *groups,
                         uint64_t now_ms)
{
    const struct cache_metadata *metadata = &q->cache->metadata;
    uint64_t epoch = __atomic_load_n(&peer->epoch, __ATOMIC_ACQUIRE), n_requests = 0;
    uint64_t own = LOAD_RELAXED(metadata->version), seen = LOAD_RELAXED(metadata->awaited_version);
    uint32_t n = q->cache->n_groups;
    struct group_set added = {{0}};

    reply_begin(&q->out, 2, 0);
    cache_put(&q->out, own > seen ? own : seen, 8);
    cache_put(&q->out, 0, 4);
    for (uint32_t i = group_set_next(groups, 0); i < n && q->records.bytes < CACHE_MESSAGE_BYTES;
         i = group_set_next(groups, i + 1)) {
        if (q->routes[i].node != peer->index) continue;
        q->streams[i].peer = peer->index;
        q->streams[i].epoch = epoch;
        n_requests += add_batch(q, i);
        group_set_remove(groups, i);
        group_set_add(&added, i);
    }
    const struct loom_slice parts[] = {{q->out.at, q->out.bytes},
                                       {q->records.at, q->records.bytes}};

    if (!q->out.failed) le_put(q->out.at + 8, q->out.bytes - 12, 4);
    bool is_sent =
        !q->out.failed && !q->records.failed && !link_out_full(peer->out) &&
        peer_send(peer, LINK_FORWARD, (uint16_t)(LINK_CHANNEL_FORWARD + q->queue->index), parts, 2);

    record_reset(&q->records);
    for (uint32_t i = 0; !is_sent && i < n; i++) {
        if (!group_set_has(&added, i)) continue;
        take_back(q, i);
        q->streams[i].retry_ms = now_ms + CACHE_RETRY_MS;
    }
    if (!is_sent) return;
    __atomic_fetch_add(&q->cache->cluster->n_forwards, n_requests, __ATOMIC_RELAXED);
    __atomic_fetch_add(&peer->n_forwarded, n_requests, __ATOMIC_RELAXED);
}

void cache_forward(struct cache_queue *q, struct group_set *groups, uint64_t now_ms)
{
    struct cluster *c = q->cache->cluster;
    uint32_t i = group_set_next(groups, 0);

    if (i >= q->cache->n_groups) return;
    for (; i < q->cache->n_groups; i = group_set_next(groups, 0))
        send_batches(q, &c->peers[q->routes[i].node], groups, now_ms);
    cluster_wake(c);
}

/* ---- replies --------------------------------------------------------------------------------- */

/* Cache mode has no terms, so an unconfirmed request keeps its version in `term`. */
void cache_finish(struct cache_queue *q, struct request *request, uint64_t version)
{
    request_keep_reply(request, &q->queue->reply);
    if (!cache_is_metadata_write(request->command)) {
        request_deliver(q->queue, request);
        return;
    }
    request->term = version;
    request->until_ms =
        clock_boot_ms() + cache_grant_ms(q->cache) + q->cache->cluster->settings.wait_ms;
    request->next = q->unconfirmed;
    q->unconfirmed = request;
}

void cache_confirm(struct cache_queue *q, uint64_t now_ms)
{
    uint64_t version = LOAD_RELAXED(q->cache->metadata.confirmed_version);

    for (struct request **at = &q->unconfirmed; *at != NULL;) {
        if ((*at)->term <= version) request_deliver(q->queue, request_pop(at));
        else if (now_ms < (*at)->until_ms) at = &(*at)->next;
        else
            request_fail(q->queue, request_pop(at),
                         "UNCERTAIN the change has not reached all nodes in time: it may or may "
                         "not take effect");
    }
}

/* take_result() returns false if the result is malformed. */
static bool take_result(struct cache_queue *q, uint32_t peer, uint64_t version, struct unpack *u)
{
    uint32_t group = unpack_u16(u);
    uint64_t batch = unpack_u64(u);
    uint32_t n = unpack_u32(u);

    if (u->bad || group >= q->cache->n_groups) return false;
    struct cache_stream *s = &q->streams[group];
    bool is_awaited = group_set_has(&q->sent, group) && s->batch == batch && s->peer == peer;

    for (uint32_t i = 0; i < n; i++) {
        uint64_t took_ns = unpack_u64(u);
        struct loom_slice reply = unpack_slice(u, unpack_u32(u));

        if (u->bad || (is_awaited && s->sent.first == NULL)) return false;
        if (!is_awaited) continue;
        struct request *request = request_pop(&s->sent.first);

        request->took_ns = took_ns;
        pending_reply_begin(&q->queue->reply, request->proto);
        reply_raw(&q->queue->reply, reply.data, reply.len);
        cache_finish(q, request, version);
    }
    if (is_awaited && n == 0) s->retry_ms = clock_boot_ms() + CACHE_RETRY_MS;
    if (is_awaited) take_back(q, group);
    return true;
}

void cache_take_replies(struct cache_queue *q, const struct cache_message *message)
{
    struct unpack u = unpack_of(slice_of(message->at, message->bytes));
    uint64_t version = unpack_u64(&u);

    cache_await_metadata(q->cache, version);
    while (!u.bad && unpack_left(&u) > 0) u.bad = !take_result(q, message->peer, version, &u);
    if (u.bad) STORE_RELAXED(q->cache->nodes[message->peer].must_reconnect, true);
}

/* ---- lost connections ------------------------------------------------------------------------ */

static bool may_change_data(const struct request *request)
{
    return request->transaction != NULL ||
           (request->command->flags & (COMMAND_WRITE | COMMAND_SCRIPT));
}

/* recall_batch() fails the writes of a lost batch, and routes its reads again. A read fails too if
 * a write of its client follows, because the read must not see that write. */
static void recall_batch(struct cache_queue *q, uint32_t group)
{
    struct cache_stream *s = &q->streams[group];
    struct request *requests = s->sent.first;
    uint32_t n_writes[CLIENT_SLOTS] = {0};

    for (const struct request *t = requests; t != NULL; t = t->next)
        n_writes[t->client % CLIENT_SLOTS] += may_change_data(t);
    s->sent = (struct request_list){NULL, &s->sent.first};
    while (requests != NULL) {
        struct request *t = request_pop(&requests);

        if (may_change_data(t)) {
            n_writes[t->client % CLIENT_SLOTS]--;
            __atomic_fetch_add(&q->cache->cluster->n_uncertain, 1, __ATOMIC_RELAXED);
            request_fail(q->queue, t,
                         "UNCERTAIN the connection to the owner of the key was lost: this command "
                         "may or may not have been executed");
        } else if (n_writes[t->client % CLIENT_SLOTS] > 0) {
            request_fail(q->queue, t, "TRYAGAIN the connection to the owner of the key was lost");
        } else {
            request_list_add(&s->sent, t);
        }
    }
    take_back(q, group);
}

void cache_recall(struct cache_queue *q)
{
    uint32_t n = q->cache->n_groups;

    for (uint32_t i = group_set_next(&q->sent, 0); i < n; i = group_set_next(&q->sent, i + 1)) {
        const struct peer *peer = &q->cache->cluster->peers[q->streams[i].peer];

        if (!peer_is_linked(peer) || LOAD_RELAXED(peer->epoch) != q->streams[i].epoch)
            recall_batch(q, i);
    }
}
