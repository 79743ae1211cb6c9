/* This file passes invalidations from the thread that writes a key to the receiver's socket.
 * tracking.h defines the terms.
 *
 * Invalidations are queued as protocol-independent records, because only the receiver's own thread
 * can determine its RESP version. Each record in before_replies is covered by a sequence number of
 * the store's fence. The fence holds back the replies to writes until that thread has sent the
 * record. */
#include "core/base/mem_limit.h"
#include "core/server/conn_suspend.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/tracking/tracking.h"

/* Size limit of a receiver's buffer. On overflow, its records are replaced by one invalidation of
 * all keys. */
#define INVALIDATIONS_BYTES_MAX (4u << 20)
/* The limit while no memory is available. One write can have thousands of receivers. */
#define INVALIDATIONS_SCARCE_BYTES_MAX 256u

enum invalidation_kind { INVALIDATE_KEY, INVALIDATE_ALL, REDIRECT_BROKEN };

/* The header of a queued record. It is stored unaligned, and its payload follows. */
struct invalidation {
    uint32_t series;
    uint16_t bytes;
    uint16_t kind; /* An enum invalidation_kind. */
};

/* ---- the fence ------------------------------------------------------------------------------- */

uint64_t fence_raise(struct tracking *t)
{
    return __atomic_add_fetch(&t->fence->raised, 1, __ATOMIC_SEQ_CST);
}

static uint64_t cap_before_seq(uint64_t sent, uint64_t waiting)
{
    return waiting != 0 && waiting <= sent ? waiting - 1 : sent;
}

void fence_advance(struct tracking *t)
{
    uint64_t sent = cap_before_seq(LOAD_RELAXED(t->fence->raised), t->owed_seq);

    for (uint32_t i = 0; i < t->server->n_loops; i++) {
        sent = cap_before_seq(sent, t->mailboxes[i].ready_seq);
        sent = cap_before_seq(sent, t->mailboxes[i].sending_seq);
    }
    uint64_t acked = nodes_acknowledge(t, sent), cleared = acked < sent ? acked : sent;

    if (cleared < t->timed_out_seq) cleared = t->timed_out_seq;
    if (cleared <= LOAD_RELAXED(t->fence->cleared)) return;
    STORE_SEQ_CST(t->fence->cleared, cleared);
    requests_wake(t->server);
    if (t->server->cluster != NULL) t->server->broadcast->fence_cleared(t->server->cluster);
}

/* fence_tick() stops waiting for a thread or node that has stalled for longer than the lease
 * allows. That is safe, because on resuming it first sends its pending invalidations or invalidates
 * all keys. */
void fence_tick(struct tracking *t, uint64_t now_ms)
{
    table_settle(t);
    bool is_held = fence_holds(t->fence, t->marked_seq);

    if (!is_held || now_ms >= t->marked_ms + nodes_wait_ms(t)) {
        METRIC_ADD(t->n_timeouts, is_held);
        t->timed_out_seq = t->marked_seq;
        t->marked_seq = LOAD_RELAXED(t->fence->raised);
        t->marked_ms = now_ms;
    }
    fence_advance(t);
}

/* ---- queueing -------------------------------------------------------------------------------- */

static void invalidation_write(struct reply *to, struct invalidation record, const void *at)
{
    to->limit = mem_is_available(MEM_LARGE_BYTES) ? INVALIDATIONS_BYTES_MAX
                                                  : INVALIDATIONS_SCARCE_BYTES_MAX;
    reply_raw(to, &record, sizeof record);
    reply_raw(to, at, record.bytes);
}

/* is_repeated() returns true if the record equals the newest one in the buffer. That happens when a
 * command modifies a key in several steps. */
static bool is_repeated(const struct reply *in, size_t last_at, struct invalidation record,
                        const void *at)
{
    return in->failed == REPLY_NO_FAILURE && in->bytes == last_at + sizeof record + record.bytes &&
           memcmp(in->at + last_at, &record, sizeof record) == 0 &&
           memcmp(in->at + last_at + sizeof record, at, record.bytes) == 0;
}

static void invalidation_enqueue(struct tracking *t, struct tracker *receiver,
                                 struct invalidation record, const void *at, bool after_replies)
{
    struct tracker_mailbox *mailbox = &t->mailboxes[receiver->conn->loop->index];
    struct reply *to = after_replies ? &receiver->after_replies : &receiver->before_replies;

    if (is_repeated(to, receiver->last_at[after_replies], record, at)) return;
    receiver->last_at[after_replies] = to->bytes;
    invalidation_write(to, record, at);
    METRIC_ADD(t->n_invalidations, 1);
    if (!after_replies && mailbox->ready_seq == 0) mailbox->ready_seq = fence_raise(t);
    if (!receiver->is_ready) LIST_INSERT_HEAD(&mailbox->ready, receiver, of_mailbox);
    receiver->is_ready = true;
}

static void report_broken_redirect(struct tracking *t, struct tracker *reader)
{
    reader->is_broken = true;
    if (LOAD_RELAXED(reader->conn->session.proto) == 3)
        invalidation_enqueue(t, reader,
                             (struct invalidation){0, sizeof reader->redirect, REDIRECT_BROKEN},
                             &reader->redirect, false);
}

void invalidation_add(struct tracking *t, struct tracker *reader, const struct loom_slice *key,
                      uint32_t series, bool after_replies)
{
    struct tracker *receiver = reader->redirect != 0 ? tracker_find(t, reader->redirect) : reader;
    struct invalidation record = {series, key ? (uint16_t)key->len : 0,
                                  key ? INVALIDATE_KEY : INVALIDATE_ALL};

    if (receiver == NULL) report_broken_redirect(t, reader);
    else if (reader->redirect != 0 || LOAD_RELAXED(reader->conn->session.proto) == 3)
        invalidation_enqueue(t, receiver, record, key ? key->data : "",
                             after_replies && receiver == reader);
}

/* invalidations_take() moves both buffers out of the receiver and removes it from its mailbox. */
static void invalidations_take(struct tracker *receiver, struct reply *ret_before,
                               struct reply *ret_after)
{
    *ret_before = receiver->before_replies;
    *ret_after = receiver->after_replies;
    receiver->before_replies = receiver->after_replies = (struct reply){0};
    if (receiver->is_ready) LIST_REMOVE(receiver, of_mailbox);
    receiver->is_ready = false;
}

void invalidations_discard(struct tracking *t, struct tracker *receiver)
{
    struct reply before_replies, after_replies;
    struct tracker *reader;

    if (!receiver->is_ready) return;
    invalidations_take(receiver, &before_replies, &after_replies);
    reply_free(&before_replies);
    reply_free(&after_replies);
    LIST_FOREACH (reader, &t->readers, of_readers)
        if (reader->redirect == receiver->id && reader != receiver)
            report_broken_redirect(t, reader);
    invalidations_wake(t);
}

/* ---- encoding and sending -------------------------------------------------------------------- */

static void encode_header(struct reply *to)
{
    reply_push(to, to->proto == 3 ? 2 : 3);
    if (to->proto != 3) reply_text(to, "message");
    reply_text(to, to->proto == 3 ? "invalidate" : "__redis__:invalidate");
}

static struct invalidation invalidation_read(const struct reply *in, size_t at)
{
    struct invalidation record;

    memcpy(&record, in->at + at, sizeof record);
    return record;
}

/* encode_keys() encodes the record at offset `at` and the rest of its series as one message. It
 * returns the offset of the next record. */
static size_t encode_keys(const struct reply *in, size_t at, struct reply *to)
{
    struct invalidation record = invalidation_read(in, at);
    uint32_t series = record.series;
    uint64_t n = 0;

    encode_header(to);
    size_t header_offset = reply_later(to);

    do {
        reply_bulk(to, in->at + at + sizeof record, record.bytes);
        at += sizeof record + record.bytes;
        n++;
    } while (series != 0 && at < in->bytes &&
             (record = invalidation_read(in, at)).series == series);
    reply_array_at(to, header_offset, n);
    return at;
}

/* invalidations_encode() encodes the queued records as push messages. A RESP2 client receives them
 * only while it is subscribed. */
static void invalidations_encode(const struct conn *conn, const struct reply *in, struct reply *to)
{
    if (conn->session.proto != 3 && !session_is_subscribed(&conn->session)) return;
    to->proto = conn->session.proto;
    for (size_t at = 0; at < in->bytes || in->failed != REPLY_NO_FAILURE;) {
        struct invalidation record = {.kind = INVALIDATE_ALL};
        int64_t id;

        if (in->failed == REPLY_NO_FAILURE) record = invalidation_read(in, at);
        if (record.kind == INVALIDATE_KEY) {
            at = encode_keys(in, at, to);
            continue;
        }
        if (record.kind == INVALIDATE_ALL) {
            encode_header(to);
            reply_null(to);
        } else if (to->proto == 3) {
            memcpy(&id, in->at + at + sizeof record, sizeof id);
            reply_push(to, 2);
            reply_text(to, "tracking-redir-broken");
            reply_int(to, id);
        }
        if (in->failed != REPLY_NO_FAILURE) return;
        at += sizeof record + record.bytes;
    }
}

/* append_pushes() moves the messages behind the replies that the connection still awaits. */
static void append_pushes(struct conn *conn, struct reply *pushes)
{
    if (!requests_are_pending(conn)) {
        reply_move_rest(&conn->loop->reply, pushes, 0);
        return;
    }
    struct pending_reply *queued = pending_reply_new_done(pushes, false);

    if (queued != NULL) requests_append(conn->requests, queued);
    else conn_close(conn, "out of memory for queued replies");
}

/* A read in progress may return a value that has just been invalidated, and its key is no longer
 * tracked. The invalidation is therefore sent again after that reply. Waiting for the read instead
 * could deadlock, because an earlier write on this connection may be waiting for another
 * connection's invalidation. */
void invalidations_send(struct conn *conn)
{
    struct tracking *t = tracking_of(conn->loop->server);
    struct tracker *receiver = tracker_of(conn);
    struct reply before_replies, after_replies, later = {0};

    pthread_mutex_lock(&t->lock);
    if (t->n_readers > 0) nodes_check_lease(t);
    if (conn->closing >= CONN_LINGERING) invalidations_discard(t, receiver);
    invalidations_take(receiver, &before_replies, &after_replies);
    /* An owed invalidation of all keys must precede this reply. An overflow is encoded as one. */
    if (t->owed_seq != 0 && receiver->mode != 0 && receiver->redirect == 0)
        before_replies.failed = REPLY_OVER_LIMIT;
    pthread_mutex_unlock(&t->lock);
    if (!conn_has_requests(conn)) receiver->has_reads = false;
    invalidations_encode(conn, &before_replies, &conn->loop->reply);
    if (receiver->has_reads) invalidations_encode(conn, &before_replies, &later);
    invalidations_encode(conn, &after_replies, &later);
    if (later.failed != REPLY_NO_FAILURE)
        conn_close(conn, "cannot send tracking invalidations: out of memory");
    else if (reply_waiting(&later) > 0) append_pushes(conn, &later);
    reply_free(&before_replies);
    reply_free(&after_replies);
    reply_free(&later);
}

void invalidations_append(struct conn *conn)
{
    struct tracking *t = tracking_of(conn->loop->server);
    struct tracker *receiver = tracker_of(conn);
    struct reply after_replies = {0};

    pthread_mutex_lock(&t->lock);
    if (receiver != NULL && !requests_are_pending(conn)) {
        after_replies = receiver->after_replies;
        receiver->after_replies = (struct reply){0};
    }
    invalidations_wake(t);
    pthread_mutex_unlock(&t->lock);
    invalidations_encode(conn, &after_replies, &conn->loop->reply);
    reply_free(&after_replies);
}

/* ---- the threads ----------------------------------------------------------------------------- */

/* mailbox_send() sends the invalidations of the receivers that are ready now. It holds no lock
 * while it writes to a socket. */
static void mailbox_send(struct loop *loop, void *arg)
{
    struct tracking *t = arg;
    struct tracker_mailbox *mailbox = &t->mailboxes[loop->index];
    struct tracker *receiver;

    pthread_mutex_lock(&t->lock);
    mailbox->posted = false;
    mailbox->sending_seq = mailbox->ready_seq;
    mailbox->ready_seq = 0;
    while ((receiver = LIST_FIRST(&mailbox->ready)) != NULL) {
        LIST_REMOVE(receiver, of_mailbox);
        LIST_INSERT_HEAD(&mailbox->sending, receiver, of_mailbox);
    }
    while ((receiver = LIST_FIRST(&mailbox->sending)) != NULL) {
        struct conn *conn = receiver->conn;

        pthread_mutex_unlock(&t->lock);
        /* This calls invalidations_send(), which removes the receiver from the list. */
        conn_begin_reply(conn);
        pthread_mutex_lock(&t->lock);
    }
    mailbox->sending_seq = 0;
    fence_advance(t);
    pthread_mutex_unlock(&t->lock);
}

void invalidations_wake(struct tracking *t)
{
    for (uint32_t i = 0; i < t->server->n_loops; i++) {
        struct tracker_mailbox *mailbox = &t->mailboxes[i];

        if (!mailbox->posted && (!LIST_EMPTY(&mailbox->ready) || mailbox->ready_seq != 0))
            mailbox->posted = loop_post(t->server->loops[i], mailbox_send, t) == 0;
    }
}
