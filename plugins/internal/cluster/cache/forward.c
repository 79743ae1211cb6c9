/* This file sends requests to the owners of their groups, executes them there, and takes the
 * replies.
 *
 * A write is never sent twice. If its connection closes, other clients may already have read and
 * overwritten its value, which a second execution would bring back. */
#include "core/base/mem.h"
#include "core/command/transaction.h"
#include "core/protocol/reply.h"
#include "core/store/extension.h"
#include "plugins/common/pack.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/cluster/cache/cache_private.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "plugins/internal/wal/state/prefetch.h"

/* Commands travel to the owner of their group in the following messages. A message has
 * one batch for each of several groups. Its channel identifies the sender's submit queue.
 *
 *   LINK_FORWARD  u64 awaited version of the metadata | u32 bytes of the batches | batches |
 *                 the records of all commands (plugins/internal/wal/records/forward_record.h)
 *   batch         u16 group | u64 id | u64 generation | u32 n | n x (u8 flags | u64 client)
 *
 *   LINK_REPLY    u64 version of the metadata | results
 *   result        u16 group | u64 id | u32 n | n x (u64 run time in ns | u32 bytes | reply)
 *
 * A result covers the first n commands of its batch. The others were not executed, and the sender
 * routes them again. Integers are little-endian. */

enum {
    CACHE_NO_TOUCH = 1,
    CACHE_PROTO3 = 2,
    CACHE_TRACKS = 4,
    CACHE_MONITORED = 8,
    CACHE_FANNED_OUT = 16
};

#define CACHE_MESSAGE_BYTES (4u << 20)

/* is_message_full() returns true if no command or reply may be added to a message of this size.
 * Each I/O thread can have a message in flight for each group, and the receiver must hold them
 * all. */
static bool is_message_full(const struct cache_queue *q, size_t bytes)
{
    return bytes >= MEM_STEP_BYTES &&
           bytes >=
               headroom_part(4 * q->cache->n_groups * LOAD_RELAXED(q->queue->wal_node->n_queues), 0,
                             CACHE_MESSAGE_BYTES);
}

/* cache_put() appends a number of the given width to a message. */
static inline void cache_put(struct reply *message, uint64_t value, size_t bytes)
{
    char *at = reply_reserve(message, bytes);

    if (at != NULL) reply_commit(message, le_put(at, value, bytes));
}

#define CLIENT_SLOTS 64u

/* take_back() puts the unanswered requests of a batch in front of the waiting requests. */
static void take_back(struct cache_queue *q, uint32_t group)
{
    struct cache_stream *s = &q->streams[group];

    group_set_remove(&q->sent, group);
    __atomic_fetch_sub(&q->cache->nodes[s->peer].n_batches, 1, __ATOMIC_RELAXED);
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
    while (s->waiting.first != NULL && !is_message_full(q, q->records.bytes)) {
        if (s->waiting.first->bytes > MEM_LARGE_BYTES &&
            write_must_wait(&q->queue->write_wait, q->queue->wal_node->store, s->waiting.first,
                            q->queue->now_ms))
            break;
        if (n > 0 && !request_can_be_sent(s->waiting.first)) break;
        struct request *t = request_pop(&s->waiting.first);

        /* The large replies of a client that has gone would delay all requests behind them. */
        if (request_is_abandoned(t) && t->transaction == NULL && command_only_reads(t->command)) {
            request_fail(q->queue, t, REQUEST_ABANDONED);
            continue;
        }
        if (!request_can_be_sent(t)) {
            request_fail(q->queue, t, REQUEST_NO_MEMORY);
            continue;
        }
        n++;
        cache_put(&q->out,
                  (t->no_touch ? CACHE_NO_TOUCH : 0) | (t->proto == 3 ? CACHE_PROTO3 : 0) |
                      (t->tracks ? CACHE_TRACKS : 0) | (t->is_monitored ? CACHE_MONITORED : 0) |
                      (t->is_fanned_out ? CACHE_FANNED_OUT : 0),
                  1);
        cache_put(&q->out, t->client, 8);
        request_encode(t, 0, &q->records);
        request_list_add(&s->sent, t);
    }
    if (s->waiting.first == NULL) s->waiting.last = &s->waiting.first;
    if (!q->out.failed) le_put(q->out.at + count_at, n, 4);
    group_set_add(&q->sent, group);
    __atomic_fetch_add(&q->cache->nodes[s->peer].n_batches, 1, __ATOMIC_SEQ_CST);
    return n;
}

/* send_batches() sends one message to a peer, and removes the groups in it from *groups. */
static void send_batches(struct cache_queue *q, struct peer *peer, struct group_set *groups,
                         uint64_t now_ms)
{
    const struct cache_metadata *metadata = &q->cache->metadata;
    uint64_t connection_id = __atomic_load_n(&peer->connection_id, __ATOMIC_ACQUIRE),
             n_requests = 0;
    uint64_t own = LOAD_RELAXED(metadata->version), seen = LOAD_RELAXED(metadata->awaited_version);
    uint32_t n = q->cache->n_groups;
    struct group_set added = {{0}};

    reply_begin(&q->out, 2, 0);
    cache_put(&q->out, own > seen ? own : seen, 8);
    cache_put(&q->out, 0, 4);
    for (uint32_t i = group_set_next(groups, 0); i < n && !is_message_full(q, q->records.bytes);
         i = group_set_next(groups, i + 1)) {
        if (q->routes[i].node != peer->index) continue;
        q->streams[i].peer = peer->index;
        q->streams[i].connection_id = connection_id;
        q->streams[i].sent_ms = now_ms;
        n_requests += add_batch(q, i);
        group_set_remove(groups, i);
        group_set_add(&added, i);
    }
    const struct loom_slice parts[] = {{q->out.at, q->out.bytes},
                                       {q->records.at, q->records.bytes}};

    if (!q->out.failed) le_put(q->out.at + 8, q->out.bytes - 12, 4);
    /* Either this thread sees that the peer stops, or the peer learns that it must wait for the
     * batches, which are already counted. */
    bool is_sent =
        !__atomic_load_n(&peer->stopping, __ATOMIC_SEQ_CST) && !q->out.failed &&
        !q->records.failed && !link_out_full(peer->out) &&
        peer_send(peer, LINK_FORWARD, (uint16_t)(LINK_CHANNEL_FORWARD + q->queue->index), parts, 2);

    record_reset(&q->records);
    for (uint32_t i = 0; !is_sent && i < n; i++) {
        if (!group_set_has(&added, i)) continue;
        take_back(q, i);
        q->streams[i].retry_ms = now_ms + CACHE_RETRY_MS;
    }
    if (!is_sent) return;
    __atomic_fetch_add(&q->cache->cluster->forwarding->n_forwards, n_requests, __ATOMIC_RELAXED);
    __atomic_fetch_add(&peer->n_forwarded, n_requests, __ATOMIC_RELAXED);
}

void cache_forward(struct cache_queue *q, struct group_set *groups, uint64_t now_ms)
{
    struct cluster *c = q->cache->cluster;
    uint32_t i = group_set_next(groups, 0);

    if (i >= q->cache->n_groups) return;
    for (; i < q->cache->n_groups; i = group_set_next(groups, 0))
        send_batches(q, &c->transport->peers[q->routes[i].node], groups, now_ms);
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

static bool may_change_data(const struct request *request)
{
    return request->transaction != NULL ||
           (request->command->flags & (COMMAND_WRITE | COMMAND_SCRIPT));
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
        /* A large reply ends its batch, so the rest of a burst is still here and can wait. */
        const struct request *next = s->sent.first != NULL ? s->sent.first : s->waiting.first;

        s->expected_reply_bytes =
            next != NULL && next->command == request->command && may_change_data(next) ? reply.len
                                                                                       : 0;
        pending_reply_begin(&q->queue->reply, request->proto);
        /* A write cannot run again, so its reply may use the margin that a read leaves. */
        if (reply.len <= MEM_STEP_BYTES || mem_is_available(reply.len) ||
            (may_change_data(request) &&
             mem_available_bytes() + (int64_t)mem_limit_get().wanted_bytes >= (int64_t)reply.len))
            reply_raw(&q->queue->reply, reply.data, reply.len);
        else reply_error(&q->queue->reply, REQUEST_REPLY_NOT_SENT);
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
            __atomic_fetch_add(&q->cache->cluster->forwarding->n_uncertain, 1, __ATOMIC_RELAXED);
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
        const struct peer *peer = &q->cache->cluster->transport->peers[q->streams[i].peer];

        if (!peer_is_linked(peer) ||
            LOAD_RELAXED(peer->connection_id) != q->streams[i].connection_id)
            recall_batch(q, i);
    }
}

/* ---- executing forwarded commands ------------------------------------------------------------ */

/* This section executes the commands that other nodes forward, and sends the replies. An I/O thread
 * does that, so that a slow command does not delay the leases. */

#define REPLY_BYTES_MAX (LINK_MESSAGE_MAX - 2 * CACHE_MESSAGE_BYTES)

/* An intake is the state of reading one message. */
struct intake {
    struct cache_queue *q;
    struct unpack batches;
    struct record_reader records;
    uint64_t peer_id;
    struct error error;
    bool has_written;
    bool awaits_values; /* True if a command may need a value from the storage backend. */
};

/* read_request() reads the next command into *ret, which borrows the arguments. It leaves
 * ret->command NULL if this node lacks the command, and returns false for invalid input. */
static bool read_request(struct intake *t, struct request *ret)
{
    static const struct loom_slice exec[] = {{"exec", 4}};
    struct submit_queue *queue = t->q->queue;
    uint8_t flags = unpack_u8(&t->batches);
    struct record record = {0};

    *ret = (struct request){.queue = queue,
                            .client = unpack_u64(&t->batches),
                            .node = t->peer_id,
                            .proto = flags & CACHE_PROTO3 ? 3 : 2,
                            .no_touch = flags & CACHE_NO_TOUCH,
                            .tracks = flags & CACHE_TRACKS,
                            .is_monitored = flags & CACHE_MONITORED,
                            .is_fanned_out = flags & CACHE_FANNED_OUT};
    if (t->batches.bad || record_read(&t->records, &record, &t->error) != 1) return false;
    request_set_history(ret, &record.history);
    if (record.permissions.len != 0 &&
        permissions_parse(record.permissions, &ret->permissions) != 0)
        return false;
    if (record.kind == RECORD_COMMAND && record.db < STORE_DBS) {
        const struct command *command = command_resolve(record.argc, record.argv);

        if (command != NULL && (command->flags & COMMAND_ROUTED) && !dedup_is_command(command))
            ret->command = command;
        ret->db = record.db;
        ret->argc = record.argc;
        ret->argv = (struct loom_slice *)(uintptr_t)record.argv;
        for (uint32_t i = 0; i < record.argc; i++) ret->bytes += record.argv[i].len;
        return true;
    }
    if (record.kind != RECORD_EXEC) return false;
    struct call call = {.store = queue->wal_node->store, .session = &queue->session};
    int rc = transaction_decode(&t->records, &record, &call, &ret->transaction, &t->error);

    if (rc == 0) ret->command = command_find(exec[0]);
    if (rc == 0) ret->bytes = transaction_bytes(ret->transaction);
    ret->argc = 1;
    ret->argv = (struct loom_slice *)(uintptr_t)exec;
    return rc == 0 || rc == LOOM_E_UNSUPPORTED;
}

static void release_forwarded(const struct request *request)
{
    if (request->permissions != NULL) permissions_drop(request->permissions);
    if (request->transaction != NULL) transaction_destroy(request->transaction);
}

struct batch_head {
    uint64_t id, generation;
    uint32_t group, n;
};

static struct batch_head read_batch_head(struct unpack *u)
{
    uint32_t group = unpack_u16(u);
    uint64_t id = unpack_u64(u), generation = unpack_u64(u);

    return (struct batch_head){id, generation, group, unpack_u32(u)};
}

/* start_fetches() starts to read the values of a whole message from the storage backend, so that
 * the reads overlap. It returns false if all values are known to be in memory. */
static bool start_fetches(struct cache_queue *q, struct unpack batches, struct loom_slice records)
{
    struct store *store = q->queue->wal_node->store;
    struct intake t = {.q = q, .batches = batches};
    bool is_valid = true, may_miss = false;

    record_read_begin(&t.records, records);
    while (is_valid && !t.batches.bad && unpack_left(&t.batches) > 0) {
        for (uint32_t n = read_batch_head(&t.batches).n; is_valid && n > 0; n--) {
            struct request r;

            is_valid = read_request(&t, &r);
            if (r.transaction != NULL) may_miss = true;
            else if (r.command != NULL)
                may_miss |= store_tier(store)->fetch_ahead(store, r.command, r.argc, r.argv, r.db,
                                                           q->queue->now_ms) != TIER_READY;
            release_forwarded(&r);
        }
    }
    record_reader_free(&t.records);
    return may_miss;
}

static void await_values(const struct submit_queue *queue, const struct request *request)
{
    struct request of_peer = *request;
    struct store *store = queue->wal_node->store;

    /* No fetch starts during a write backlog, and none ends on a hung disk. Waiting would delay
     * this thread once for every command. */
    if (store_tier(store)->is_congested(store)) return;
    of_peer.origin = REQUEST_OF_PEER;
    prefetch_requests(store, &of_peer, 1, queue->now_ms);
}

/* answer_request() executes a request and appends its reply. It returns false if it did neither. */
static bool answer_request(struct intake *t, uint32_t group, struct request *request)
{
    struct reply *reply = &t->q->queue->reply, *out = &t->q->out;
    const char *error = NULL;

    if (t->awaits_values) await_values(t->q->queue, request);
    if (request->command == NULL)
        error = "ERR unknown command at the owner of the key. That node lacks its plugin, or "
                "runs an older release";
    else if (!cache_execute(t->q->queue, group, request)) return false;
    else if (reply->failed == REPLY_NOMEM) error = REQUEST_REPLY_NOT_SENT;
    else if (reply->failed || reply_waiting(reply) > REPLY_BYTES_MAX)
        error = REQUEST_REPLY_LOST "is too large to send between nodes";
    else if (reply_waiting(reply) > MEM_STEP_BYTES && !headroom_has_copies(reply_waiting(reply), 3))
        error = REQUEST_REPLY_NOT_SENT;
    t->has_written |= request->command != NULL && !(request->command->flags & COMMAND_READ);
    if (error != NULL) {
        reply_begin(reply, request->proto, 0);
        reply_error(reply, "%s", error);
    }
    size_t bytes = reply_waiting(reply);

    cache_put(out, request->took_ns, 8);
    cache_put(out, bytes, 4);
    char *at = reply_reserve(out, bytes);

    if (at != NULL) reply_flatten(reply, 0, at, bytes);
    if (at != NULL) reply_commit(out, at + bytes);
    reply_begin(reply, 2, 0); /* This releases the values to which the reply refers. */
    return true;
}

static bool serve_batch(struct intake *t, uint64_t now_ms)
{
    struct cache_mode *cache = t->q->cache;
    struct reply *out = &t->q->out;
    const struct batch_head head = read_batch_head(&t->batches);
    uint32_t group = head.group, n_answered = 0;

    if (t->batches.bad || group >= cache->n_groups) return false;
    bool is_valid = true, may_execute = cache_has_generation(cache, group, head.generation, now_ms);

    cache_put(out, group, 2);
    cache_put(out, head.id, 8);
    size_t count_at = out->bytes;

    cache_put(out, 0, 4);
    for (uint32_t i = 0; is_valid && i < head.n; i++) {
        struct request request;

        is_valid = read_request(t, &request);
        may_execute = may_execute && is_valid && !out->failed &&
                      !is_message_full(t->q, out->bytes) && answer_request(t, group, &request);
        n_answered += may_execute;
        release_forwarded(&request);
    }
    if (!out->failed) le_put(out->at + count_at, n_answered, 4);
    return is_valid;
}

/* The sender of a batch waits until it gets the result or loses the connection. */
static void drop_connection(struct cache_queue *q, uint32_t peer)
{
    STORE_RELAXED(q->cache->nodes[peer].must_reconnect, true);
}

static void send_results(struct cache_queue *q, const struct cache_message *to,
                         struct loom_slice bytes)
{
    struct peer *peer = &q->cache->cluster->transport->peers[to->peer];
    uint16_t channel = (uint16_t)(to->channel - LINK_CHANNEL_FORWARD + LINK_CHANNEL_REPLY);

    if (LOAD_RELAXED(peer->connection_id) != to->connection_id || !peer_is_linked(peer)) return;
    if (!peer_send(peer, LINK_REPLY, channel, &bytes, 1)) drop_connection(q, to->peer);
    cluster_wake(q->cache->cluster);
}

/* hold_results() keeps the replies until the invalidations of their writes have been delivered. */
static void hold_results(struct cache_queue *q, const struct cache_message *to, uint64_t wait_id)
{
    struct cache_message *held = mem_alloc(MEM_LOG, sizeof *held + q->out.bytes);

    if (held == NULL) {
        drop_connection(q, to->peer);
        return;
    }
    *held = *to;
    held->next = q->held;
    held->wait_id = wait_id;
    held->bytes = q->out.bytes;
    memcpy(held->at, q->out.at, q->out.bytes);
    q->held = held;
}

void cache_send_held(struct cache_queue *q)
{
    const struct fence *fence = store_fence(q->queue->wal_node->store);

    /* The flag is set before the check, so that this thread is woken when the fence advances. */
    if (q->held != NULL) STORE_SEQ_CST(q->cache->cluster->forwarding->fenced, true);
    for (struct cache_message **at = &q->held, *held; (held = *at) != NULL;) {
        if (fence_holds(fence, held->wait_id)) {
            at = &held->next;
            continue;
        }
        *at = held->next;
        send_results(q, held, slice_of(held->at, held->bytes));
        mem_free(MEM_LOG, held);
    }
}

void cache_refuse(struct cache_queue *q, const struct cache_message *message, const char *error)
{
    struct unpack u = unpack_of(slice_of(message->at, message->bytes));
    struct reply out = {0};

    unpack_u64(&u);
    struct unpack batches = unpack_of(unpack_slice(&u, unpack_u32(&u)));

    cache_put(&out, LOAD_RELAXED(q->cache->metadata.version), 8);
    while (!batches.bad && unpack_left(&batches) > 0) {
        const struct batch_head head = read_batch_head(&batches);

        unpack_slice(&batches, (size_t)head.n * (1 + 8));
        cache_put(&out, head.group, 2);
        cache_put(&out, head.id, 8);
        cache_put(&out, head.n, 4);
        for (uint32_t i = 0; !batches.bad && i < head.n; i++) {
            cache_put(&out, 0, 8);
            cache_put(&out, strlen(error) + strlen("-\r\n"), 4);
            reply_error(&out, "%s", error);
        }
    }
    if (u.bad || batches.bad || out.failed) drop_connection(q, message->peer);
    else send_results(q, message, slice_of(out.at, out.bytes));
    reply_free(&out);
}

void cache_serve(struct cache_queue *q, const struct cache_message *message)
{
    const struct peer *peer = &q->cache->cluster->transport->peers[message->peer];
    struct unpack u = unpack_of(slice_of(message->at, message->bytes));
    struct intake t = {.q = q, .peer_id = LOAD_RELAXED(peer->id)};
    uint64_t now_ms = clock_boot_ms();

    /* The sender has given these commands up, and its clients may have sent newer writes. */
    if (LOAD_RELAXED(peer->connection_id) != message->connection_id || !peer_is_linked(peer))
        return;
    cache_await_metadata(q->cache, unpack_u64(&u));
    t.batches = unpack_of(unpack_slice(&u, unpack_u32(&u)));
    const struct loom_slice records = unpack_rest(&u);

    t.awaits_values =
        store_has_tier(q->queue->wal_node->store) && start_fetches(q, t.batches, records);
    record_read_begin(&t.records, records);
    reply_begin(&q->out, 2, 0);
    cache_put(&q->out, 0, 8);
    while (!u.bad && unpack_left(&t.batches) > 0) u.bad = !serve_batch(&t, now_ms);
    record_reader_free(&t.records);
    uint64_t wait_id = t.has_written ? fence_wait_id(store_fence(q->queue->wal_node->store)) : 0;

    if (u.bad || q->out.failed) {
        drop_connection(q, message->peer);
    } else {
        le_put(q->out.at, LOAD_RELAXED(q->cache->metadata.version), 8);
        if (wait_id != 0) hold_results(q, message, wait_id);
        else send_results(q, message, slice_of(q->out.at, q->out.bytes));
    }
    reply_begin(&q->out, 2, 0); /* This frees a large buffer. */
}
