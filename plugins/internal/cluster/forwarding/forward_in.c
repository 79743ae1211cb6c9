/* This file receives the commands that other nodes forward to this node.
 *
 * The commands become ordinary requests of the cluster's submit queue. The replies are sent when
 * the last request of a batch is done. A command is forwarded at most one hop. It is addressed to
 * the leader of the term that the batch names, and a node that is not and cannot become that leader
 * returns it (route.c). */
#include <stdio.h>

#include "core/base/mem.h"
#include "core/command/arguments.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/cluster/forwarding/forward.h"
#include "plugins/internal/cluster/forwarding/upload.h"
#include "plugins/internal/wal/files/headroom.h"
#include "plugins/internal/wal/records/transaction_log.h"
#include "plugins/internal/wal/state/request_execute.h"
#include "plugins/internal/wal/write/batch.h"

/* Header size of a reply message. Each reply in it has its own header too. */
#define HEAD_BYTES 12u
#define REPLY_HEAD_MAX_BYTES (5u + FORWARD_TIME_BYTES) /* Maximum header size of one reply. */
#define MESSAGE_BYTES_MAX (1u << 20) /* Size limit of a message with several replies. */
#define CHUNK_IOVECS 64
/* Chunks, and the replies of a batch beyond this size, wait while the link has more than this many
 * bytes queued, because queued replies cannot be canceled. */
#define CHUNK_BACKLOG_BYTES (8u << 20)
#define YIELD_MAX_MS 100u /* Other replies could keep the queue that long forever. */

/* A forwarded_batch holds the requests that another node sent in one message. The `owner` of each
 * request is its slot. */
struct forwarded_batch {
    struct forwarded_batch *next; /* Next batch in cluster->forwarding->pending_replies. */
    uint32_t peer, group, n;
    /* Number of unfinished requests. It is atomic because other threads free requests during
     * shutdown. */
    uint32_t n_left;
    uint32_t n_replied; /* Number of requests for which a reply has been sent. */
    /* Progress of the large replies, which are sent in chunks after all other replies. */
    uint32_t chunk_slot, chunk_offset;
    uint64_t connection_id, id;
    uint64_t replied_bytes; /* The size of the messages that have been sent, without chunks. */
    uint64_t sent_ms;       /* The time of the last message or chunk. */
    /* Wait id of the store's fence. The replies are held until the fence has passed it. */
    uint64_t wait_id;
    struct slot {
        struct forwarded_batch *batch;
        struct request *request; /* NULL once the reply is sent or the request is freed. */
        bool in_chunks;
    } slots[];
};

/* free_slot() frees the slot's request, which must have no other owner. */
static void free_slot(struct slot *slot)
{
    if (slot->request == NULL) return;
    slot->request->origin = REQUEST_OF_CLIENT;
    request_free(slot->request);
    slot->request = NULL;
}

static void forwarded_free(struct forwarded_batch *batch)
{
    for (uint32_t i = 0; i < batch->n; i++) free_slot(&batch->slots[i]);
    mem_free(MEM_CONN, batch);
}

/* forwarded_count_down() counts one request as finished. It returns true if that was the last
 * request. */
static bool forwarded_count_down(struct forwarded_batch *batch)
{
    return __atomic_sub_fetch(&batch->n_left, 1, __ATOMIC_ACQ_REL) == 0;
}

/* forward_forget() is called when such a request is freed unfinished during shutdown. Any thread
 * may call it. */
static void forward_forget(struct request *request)
{
    struct slot *slot = request->owner;

    slot->request = NULL;
    if (forwarded_count_down(slot->batch)) forwarded_free(slot->batch);
}

/* ---- replies --------------------------------------------------------------------------------- */

static size_t reply_bytes(const struct request *request)
{
    if (request->bounced || request->is_stale || request->silent) return 0;
    return request->long_reply != NULL ? reply_waiting(request->long_reply)
                                       : request->inline_reply_bytes;
}

static char *put_reply(const struct slot *slot, char *at)
{
    struct request *request = slot->request;
    const struct reply reply = request_peek_reply(request);
    size_t bytes = slot->in_chunks ? 0 : reply_bytes(request);
    uint8_t status = slot->in_chunks ? FORWARD_IN_CHUNKS : FORWARD_ANSWERED;

    if (request->is_stale) status = FORWARD_STALE;
    if (request->bounced)
        status = request->repeated && request->once ? FORWARD_ASK_AGAIN : FORWARD_NOT_TAKEN;
    at = le_put(le_put(at, status, 1), FORWARD_TIME_BYTES + bytes, 4);
    at = le_put(at, request->took_ns, FORWARD_TIME_BYTES);
    reply_flatten(&reply, 0, at, bytes);
    return at + bytes;
}

/* replace_oversized_reply() replaces a reply that does not fit into any message with an error. */
static void replace_oversized_reply(struct submit_queue *queue, struct request *request)
{
    size_t bytes = reply_bytes(request);

    pending_reply_clear(&request->head);
    reply_begin(&queue->reply, request->proto, 0);
    reply_error(&queue->reply,
                REQUEST_REPLY_LOST "of %zu bytes is too large to send between nodes; "
                                   "request less data at a time",
                bytes);
    request_keep_reply(request, &queue->reply);
}

/* next_replies() returns the number of replies in the next message, and stores an upper bound of
 * its size in *ret_bytes. */
static uint32_t next_replies(struct submit_queue *queue, struct forwarded_batch *batch,
                             size_t *ret_bytes)
{
    size_t bytes = HEAD_BYTES;
    uint32_t n = 0;

    for (; batch->n_replied + n < batch->n; n++) {
        struct slot *slot = &batch->slots[batch->n_replied + n];
        struct request *request = slot->request;

        if (reply_bytes(request) > LINK_MESSAGE_MAX - HEAD_BYTES - REPLY_HEAD_MAX_BYTES)
            replace_oversized_reply(queue, request);
        slot->in_chunks = request->long_reply != NULL &&
                          upload_is_large(queue->wal_node->cluster, reply_bytes(request));
        size_t more = REPLY_HEAD_MAX_BYTES + (slot->in_chunks ? 0 : reply_bytes(request));

        if (n > 0 && bytes + more > MESSAGE_BYTES_MAX) break;
        bytes += more;
    }
    *ret_bytes = bytes;
    return n;
}

static bool must_yield(const struct cluster *c, const struct peer *peer,
                       const struct forwarded_batch *batch)
{
    return link_out_bytes(peer->out) > CHUNK_BACKLOG_BYTES &&
           LOAD_RELAXED(c->now_ms) < batch->sent_ms + YIELD_MAX_MS;
}

/* send_next_replies() sends one message of replies. It returns false if memory is exhausted or the
 * link is full. */
static bool send_next_replies(const struct cluster *c, struct peer *peer,
                              struct forwarded_batch *batch)
{
    struct slot *slots = &batch->slots[batch->n_replied];
    size_t bytes;
    uint32_t n = next_replies(c->queue, batch, &bytes);

    /* The size 0 gives replies priority over large log entries, which could starve them. */
    if (bytes >= LINK_COMPRESS_MIN && link_out_is_backlogged(peer->out, 0)) return false;
    if (batch->replied_bytes > CHUNK_BACKLOG_BYTES && must_yield(c, peer, batch)) return false;
    char *all = mem_alloc(MEM_LOG, bytes), *at = all;

    if (all == NULL) return false;
    at = le_put(le_put(at, batch->id, 8), n, 4);
    for (uint32_t i = 0; i < n; i++) at = put_reply(&slots[i], at);
    const struct loom_slice whole = slice_of(all, (size_t)(at - all));
    bool sent =
        peer_send(peer, LINK_REPLY, (uint16_t)(LINK_CHANNEL_REPLY + batch->group), &whole, 1);

    mem_free(MEM_LOG, all);
    if (!sent) return false;
    for (uint32_t i = 0; i < n; i++)
        if (!slots[i].in_chunks) free_slot(&slots[i]);
    batch->n_replied += n;
    batch->replied_bytes += whole.len;
    batch->sent_ms = LOAD_RELAXED(c->now_ms);
    return true;
}

/* send_reply_chunk() sends the next chunk of a large reply, unless the link is congested. */
static void send_reply_chunk(const struct cluster *c, struct peer *peer,
                             struct forwarded_batch *batch)
{
    struct slot *slot = &batch->slots[batch->chunk_slot];
    struct reply *reply = slot->request->long_reply;
    struct iovec iovecs[CHUNK_IOVECS];
    char head[HEAD_BYTES + 12], *at = le_put(le_put(head, batch->id, 8), 0, 4);
    struct loom_slice parts[1 + CHUNK_IOVECS] = {slice_of(head, sizeof head)};
    size_t n = reply_iovecs(reply, 0, iovecs, CHUNK_IOVECS), bytes = 0;

    at = le_put(le_put(at, batch->chunk_slot, 4), batch->chunk_offset + reply_waiting(reply), 4);
    le_put(at, batch->chunk_offset, 4);
    for (size_t i = 0; i < n; i++) {
        size_t available = upload_chunk_bytes(c) - bytes;

        parts[1 + i] = slice_of(iovecs[i].iov_base, iovecs[i].iov_len);
        if (parts[1 + i].len > available) parts[1 + i].len = available;
        bytes += parts[1 + i].len;
    }
    if (must_yield(c, peer, batch) || link_out_is_backlogged(peer->out, 0) ||
        !peer_send(peer, LINK_REPLY, LINK_CHANNEL_LARGE_REPLY, parts, 1 + n))
        return;
    reply_cut(reply, bytes);
    batch->sent_ms = LOAD_RELAXED(c->now_ms);
    batch->chunk_offset += (uint32_t)bytes;
    if (reply_waiting(reply) > 0) return;
    free_slot(slot);
    batch->chunk_offset = 0;
}

/* is_fenced() returns true if the replies must wait for the store's fence. It sets
 * c->forwarding->fenced before the final check, so that the cluster thread is woken when the fence
 * clears. */
static bool is_fenced(struct cluster *c, const struct forwarded_batch *batch)
{
    const struct fence *fence = store_fence(c->wal_node->store);

    if (!fence_holds(fence, batch->wait_id)) return false;
    STORE_SEQ_CST(c->forwarding->fenced, true);
    return fence_holds(fence, batch->wait_id);
}

/* send_replies() sends as many replies of a batch as possible. It returns true if the batch is
 * finished and freed. If the peer's link was lost, the peer no longer waits and the replies are
 * dropped. */
static bool send_replies(struct cluster *c, struct forwarded_batch *batch)
{
    struct peer *peer = &c->transport->peers[batch->peer];
    bool waits = peer->connection_id == batch->connection_id && peer_is_linked(peer);

    if (waits && is_fenced(c, batch)) return false;
    while (waits && batch->n_replied < batch->n)
        if (!link_accepts(peer->out, LINK_REPLY) || !send_next_replies(c, peer, batch))
            return false;
    for (; waits && batch->chunk_slot < batch->n; batch->chunk_slot++) {
        if (batch->slots[batch->chunk_slot].request == NULL) continue;
        /* Only one chunk is sent in each event-loop iteration, because this thread must also send
         * heartbeats. */
        send_reply_chunk(c, peer, batch);
        return false;
    }
    forwarded_free(batch);
    return true;
}

void forward_send_replies(struct cluster *c)
{
    for (struct forwarded_batch **at = &c->forwarding->pending_replies, *batch;
         (batch = *at) != NULL;) {
        struct forwarded_batch *next = batch->next;

        if (send_replies(c, batch)) *at = next;
        else at = &batch->next;
    }
}

/* drop_replies() processes a cancellation. A reply that has not been announced is sent empty,
 * because the replies are identified by their order. */
static void drop_replies(struct cluster *c, const struct peer *peer, uint64_t id,
                         struct loom_slice wanted)
{
    struct forwarded_batch *batch = c->forwarding->pending_replies;

    while (batch != NULL && (batch->id != id || batch->peer != peer->index ||
                             batch->connection_id != peer->connection_id))
        batch = batch->next;
    for (uint32_t i = 0; batch != NULL && i < batch->n; i++) {
        if (i / 8 < wanted.len && ((uint8_t)wanted.data[i / 8] >> i % 8 & 1)) continue;
        if (i >= batch->n_replied) batch->slots[i].request->silent = true;
        else free_slot(&batch->slots[i]);
        if (i == batch->chunk_slot) batch->chunk_offset = 0;
    }
}

void forward_close(struct cluster *c)
{
    for (struct forwarded_batch *batch = c->forwarding->pending_replies, *next; batch != NULL;
         batch = next) {
        next = batch->next;
        forwarded_free(batch);
    }
    c->forwarding->pending_replies = NULL;
}

void forward_done(struct cluster *c, struct request *request)
{
    struct forwarded_batch *batch = ((struct slot *)request->owner)->batch,
                           **last = &c->forwarding->pending_replies;

    if (request->logged) batch->wait_id = fence_wait_id(store_fence(c->wal_node->store));
    if (!forwarded_count_down(batch)) return;
    for (uint32_t i = 0; i < batch->n; i++) {
        if (batch->slots[i].request != NULL) continue;
        forwarded_free(batch); /* A request was dropped because the node is shutting down. */
        return;
    }
    if (send_replies(c, batch)) return;
    while (*last != NULL) last = &(*last)->next;
    *last = batch;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* An intake is the state needed to turn the records of one message into requests. */
struct intake {
    struct cluster *c;
    struct group *group;
    struct forwarded_batch *batch;
    struct session session;
    struct record_reader reader;
    struct unpack clients; /* Client ids of the requests that have FORWARD_NAMED. */
    struct unpack depths;  /* It is empty if all depths are 0. */
    uint32_t depth;        /* The depth of the request that is being read. */
    bool is_repeated;      /* True if that request may have been executed. */
    uint64_t peer_id, term, message_bytes;
    struct record_number numbered; /* The last session id and sequence number read. */
};

/* new_refusal() creates a request that already has an error reply. An unacceptable command, for
 * example from a newer release, must fail only for its own client. It must not close the link that
 * all clients share. */
static struct request *new_refusal(struct intake *t, const char *why)
{
    struct submit_queue *queue = t->c->queue;

    reply_begin(&queue->reply, t->session.proto, 0);
    /* An earlier leader may have had the command, and executed it. */
    reply_error(&queue->reply, "%s command refused by leader '%s': %s",
                t->is_repeated ? "UNCERTAIN possibly executed" : "ERR forwarded",
                t->c->wal_node->node_id, why);
    return request_new_completed(queue, &queue->reply, false);
}

/* may_copy() returns true if there is memory for a command that has arrived. The sender's window
 * limits those of ordinary size, and they can wait only after the copy, so they are prepaid. */
static bool may_copy(size_t bytes)
{
    return mem_is_available(bytes) || (bytes <= 2 * MEM_LARGE_BYTES && mem_prepay(bytes, 0));
}

/* new_oversized() creates a request with the error for a command that does not fit in memory. */
static struct request *new_oversized(struct intake *t)
{
    struct submit_queue *queue = t->c->queue;

    reply_begin(&queue->reply, t->session.proto, 0);
    reply_error(&queue->reply, "%s",
                t->is_repeated
                    ? "UNCERTAIN the leader has no memory for this resent command: it may or "
                      "may not have been executed"
                    : REQUEST_NO_MEMORY);
    return request_new_completed(queue, &queue->reply, false);
}

static struct request *new_request(struct intake *t, const struct record *record)
{
    struct submit_queue *queue = t->c->queue;
    struct call call = {.session = &t->session, .argc = record->argc, .argv = record->argv};
    const struct command *command = command_resolve(record->argc, record->argv);
    struct store_key key, *of = NULL;
    struct call inner;
    char why[200];

    call.command = command;
    call.wait_id = record->wait_id;
    if (command == NULL || !(command->flags & COMMAND_ROUTED)) {
        snprintf(why, sizeof why,
                 "unknown command '%.*s'. The leader lacks its plugin, or runs an older release",
                 (int)(record->argv[0].len < 64 ? record->argv[0].len : 64), record->argv[0].data);
        return new_refusal(t, why);
    }
    if (dedup_is_command(command) && dedup_inner(&call, &inner, why, sizeof why) != NULL)
        return new_refusal(t, why);
    if (command->first_key > 0 && command->first_key == command->last_key &&
        !(command->flags & COMMAND_ALL_KEYS)) {
        struct loom_slice name = record->argv[command->first_key];

        if (name.len > STORE_KEY_MAX) return new_refusal(t, "the key is too long");
        store_key_make(t->c->wal_node->store, name, record->db, &key);
        of = &key;
        if (group_map_id_at(&t->c->wal_node->map, key.partition->index, t->depth) !=
            t->group->index)
            return new_refusal(t, "the key belongs to another group");
    }
    size_t bytes = arguments_size(&call).bytes;

    /* A refusal needs as much memory as a small request. */
    if (bytes > sizeof(struct request) && !may_copy(bytes)) return new_oversized(t);
    struct request *request = request_new(queue, &call, of);

    mem_prepay_end();
    if (request == NULL) return NULL;
    request->logged = command->flags & COMMAND_LOGGED;
    return request;
}

static struct request *new_exec(struct intake *t, const struct record *record, struct error *error)
{
    struct submit_queue *queue = t->c->queue;
    static const struct loom_slice argv[] = {{"exec", 4}};
    struct call call = {.store = t->c->wal_node->store,
                        .session = &t->session,
                        .executor = queue->executor,
                        .reply = &queue->reply,
                        .argc = 1,
                        .argv = argv,
                        .command = command_find(argv[0])};
    struct transaction *transaction;
    struct request *request;
    /* The size is unknown until the transaction has been copied, but the message limits it. */
    if (!link_prepay(t->message_bytes)) return NULL;
    int rc = transaction_decode(&t->reader, record, &call, &transaction, error);

    mem_prepay_end();
    if (rc != 0) return rc == LOOM_E_UNSUPPORTED ? new_refusal(t, error->text) : NULL;
    if (transaction_bytes(transaction) > MEM_STEP_BYTES && !may_copy(0)) {
        transaction_destroy(transaction);
        return new_oversized(t);
    }
    request = request_new(queue, &call, NULL);
    if (request == NULL) {
        transaction_destroy(transaction);
        return NULL;
    }
    request_set_transaction(request, transaction);
    return request;
}

static int take_one(struct intake *t, uint8_t flags, struct slot *slot, struct error *error)
{
    struct record record = {0};
    uint64_t upload = 0;
    struct request *request = NULL;
    int rc = record_read(&t->reader, &record, error);

    if (rc == 1 && record.kind == RECORD_UPLOAD) {
        upload = record.upload;
        rc = record_read(&t->reader, &record, error);
    }
    if (rc == 0)
        return error_set(error, LOOM_E_INVALID,
                         "invalid forwarded batch: it has fewer commands than its header states");
    if (rc < 0) return rc;
    t->depth = unpack_u8(&t->depths);
    if (!group_map_is_valid(&t->c->wal_node->map, t->group->index, t->depth))
        return error_set(error, LOOM_E_INVALID,
                         "invalid forwarded batch: group %u cannot have the depth %u",
                         t->group->index, t->depth);
    t->session.db = record.db;
    t->session.proto = flags & FORWARD_PROTO3 ? 3 : 2;
    t->session.no_touch = flags & FORWARD_NO_TOUCH;
    t->is_repeated = flags & FORWARD_REPEATED;
    error->code = 0;
    if (record.kind == RECORD_COMMAND && record.db < STORE_DBS) request = new_request(t, &record);
    else if (record.kind == RECORD_EXEC) request = new_exec(t, &record, error);
    else if (record.kind == RECORD_CHUNK) request = request_new_chunk(t->c->queue, record.chunk);
    else
        error_set(error, LOOM_E_INVALID, "invalid forwarded batch: unexpected record of kind %d",
                  (int)record.kind);
    if (request == NULL)
        return error->code != 0 ? error->code
                                : error_set(error, LOOM_E_NOMEM,
                                            "cannot accept a forwarded command: out of memory");
    if (record.permissions.len != 0 &&
        (rc = permissions_parse(record.permissions, &request->permissions)) != 0) {
        request_free(request);
        return error_set(error, rc, "cannot load the ACL permissions of a forwarded script: %s",
                         error_name(rc));
    }
    if (request->logged && request->chunk_bytes == 0) request->upload = upload;
    request_set_history(request, &record.history);
    request->origin = REQUEST_OF_PEER;
    request->forget = forward_forget;
    request->owner = slot;
    request->node = t->peer_id;
    if (flags & FORWARD_NAMED) request->client = unpack_u64(&t->clients);
    request->is_monitored = request->client & FORWARD_MONITORED;
    request->client &= ~FORWARD_MONITORED;
    request->is_suspect = flags & FORWARD_SUSPECT;
    request->is_fanned_out = flags & FORWARD_FANNED_OUT;
    request->tracks = flags & FORWARD_TRACKS;
    request->follows = flags & FORWARD_FOLLOWS;
    request->from = (uint8_t)(1 + t->batch->peer);
    request->term = t->term;
    request_set_route(request, t->group->index, t->depth);
    if (record.numbered.session_id != 0 && !request->done) {
        request->once = request->logged || request_may_keep_read(request->command);
        request->repeated = flags & FORWARD_REPEATED;
        request->first_in_message = t->numbered.session_id == 0;
        request->session_id = record.numbered.session_id;
        request->number = record.numbered.number;
        request->acknowledged = record.numbered.acknowledged;
        t->numbered = record.numbered;
    }
    *slot = (struct slot){.batch = t->batch, .request = request};
    return 0;
}

static void forwarded_submit(struct submit_queue *queue, const struct forwarded_batch *batch)
{
    for (uint32_t i = 0; i < batch->n; i++) {
        struct request *request = batch->slots[i].request;

        submit_queue_count(queue, request);
        if (request->done) request_deliver(queue, request);
        else submit_queue_add(queue, request, batch->group, queue->now_ms);
    }
}

static void acknowledged(struct group *group, uint64_t session_id, uint64_t number)
{
    stall_lock(&group->lock);
    replies_forget(replies_of(&group->replies, session_id), number);
    pthread_mutex_unlock(&group->lock);
}

int forward_receive(struct cluster *c, struct peer *peer, uint16_t channel, struct loom_slice in,
                    struct error *error)
{
    uint32_t group = (uint32_t)channel - LINK_CHANNEL_FORWARD;

    if (!cluster_may_have_data_group(c, group))
        return error_set(error, LOOM_E_INVALID,
                         "invalid forwarded batch: channel %u does not belong to a data group",
                         channel);
    uint32_t n = in.len >= FORWARD_HEAD_BYTES ? (uint32_t)le_get(in.data + 16, 4) : 0;
    struct intake t = {
        .c = c, .group = cluster_group_at(c, group), .peer_id = peer->id, .message_bytes = in.len};
    size_t head_bytes = FORWARD_HEAD_BYTES + 2 * (size_t)n;
    int rc = 0;

    if (n == 0 && in.len == FORWARD_HEAD_BYTES) {
        acknowledged(t.group, le_get(in.data, 8), le_get(in.data + 8, 8));
        return 0;
    }
    if (n == 0 && in.len > FORWARD_HEAD_BYTES) {
        drop_replies(c, peer, le_get(in.data, 8),
                     slice_of(in.data + FORWARD_HEAD_BYTES, in.len - FORWARD_HEAD_BYTES));
        return 0;
    }
    for (uint32_t i = 0; i < n && head_bytes <= in.len; i++)
        if (in.data[FORWARD_HEAD_BYTES + i] & FORWARD_NAMED) head_bytes += 8;
    if (n == 0 || n > FORWARD_REQUESTS_MAX || in.len < head_bytes)
        return error_set(
            error, LOOM_E_INVALID,
            "invalid forwarded batch: the number of commands does not match the message");
    t.batch = mem_zalloc(MEM_CONN, sizeof *t.batch + n * sizeof(struct slot));
    if (t.batch == NULL)
        return error_set(error, LOOM_E_NOMEM, "cannot accept a forwarded batch: out of memory");
    *t.batch = (struct forwarded_batch){.peer = peer->index,
                                        .group = group,
                                        .n = n,
                                        .n_left = n,
                                        .connection_id = peer->connection_id,
                                        .id = le_get(in.data, 8)};
    t.term = le_get(in.data + 8, 8);
    session_init(&t.session, 0);
    t.session.authenticated = true;
    t.clients =
        unpack_of(slice_of(in.data + FORWARD_HEAD_BYTES + n, in.len - FORWARD_HEAD_BYTES - n));
    t.depths = unpack_of(slice_of(in.data + head_bytes - n, n));
    record_read_begin(&t.reader, slice_of(in.data + head_bytes, in.len - head_bytes));
    for (uint32_t i = 0; rc == 0 && i < n; i++)
        rc = take_one(&t, (uint8_t)in.data[FORWARD_HEAD_BYTES + i], &t.batch->slots[i], error);
    record_reader_free(&t.reader);
    if (rc != 0) {
        forwarded_free(t.batch);
        return rc == LOOM_E_NOMEM ? rc : LOOM_E_INVALID;
    }
    if (t.numbered.session_id != 0)
        acknowledged(t.group, t.numbered.session_id, t.numbered.acknowledged);
    forwarded_submit(c->queue, t.batch);
    return 0;
}
