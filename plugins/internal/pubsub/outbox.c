/* This file delivers the messages in subscribers' outboxes to their sockets. */
#include "plugins/internal/pubsub/outbox.h"

#include <inttypes.h>
#include <sched.h>
#include <sys/socket.h>

#include "core/base/log.h"
#include "core/base/mem.h"
#include "core/server/conn_memory.h"
#include "core/server/conn_requests.h"

/* Maximum number of sockets borrowed from one thread. If more subscribers are ready, that thread is
 * woken instead. */
#define BORROWED_MAX 4u
#define BORROWED_IOVECS 16

void outbox_discard(struct subscriber *s)
{
    if (s->is_ready) LIST_REMOVE(s, ready);
    s->is_ready = false;
    conn_memory_add(s->conn, s->outbox_charge, 0);
    s->outbox_charge = 0;
    reply_free(&s->outbox);
    s->outbox = (struct reply){0};
}

void outbox_move(struct subscriber *s, struct reply *to)
{
    if (!s->is_ready || s->outbox.failed != REPLY_NO_FAILURE) return;
    reply_move_rest(to, &s->outbox, 0);
    outbox_discard(s);
}

static void outbox_disconnect(struct broker *b, struct conn *conn, bool is_too_costly)
{
    if (is_too_costly) {
        LOG_WARN("pubsub",
                 "subscriber patterns too slow: closing client %" PRIu64
                 ", because matching its patterns would hold up the node. Use fewer or shorter "
                 "patterns, or begin them with a literal prefix",
                 conn->session.id);
        conn_close(conn, "its patterns are too slow");
        return;
    }
    if (LOAD_RELAXED(conn->evicted_kib) != 0) {
        conn_memory_evict(conn);
        return;
    }
    METRIC_ADD(conn->loop->stats.output_overruns, 1);
    LOG_WARN("pubsub",
             "subscriber output limit exceeded: closing client %" PRIu64
             ", because its pending messages exceed %" PRIu64
             " bytes or the available memory. Make the client read faster, or raise "
             "server.subscriber_buffer_max",
             conn->session.id, LOAD_RELAXED(b->buffer_max_bytes));
    conn_close(conn, "the subscriber output limit was exceeded");
}

static void await_borrower(struct broker *b, const struct subscriber *s)
{
    /* The wait is short, because a borrower makes only one non-blocking write. */
    while (LOAD_RELAXED(s->socket_access) == SOCKET_BORROWED) {
        pthread_mutex_unlock(&b->lock);
        sched_yield();
        pthread_mutex_lock(&b->lock);
    }
}

void outbox_reclaim_socket(struct broker *b, struct subscriber *s, struct reply *to)
{
    if (__atomic_load_n(&s->socket_access, __ATOMIC_ACQUIRE) == SOCKET_OWNED) return;
    pthread_mutex_lock(&b->lock);
    await_borrower(b, s);
    struct reply *unsent = s->unsent;

    s->unsent = NULL;
    STORE_RELAXED(s->socket_access, SOCKET_OWNED);
    pthread_mutex_unlock(&b->lock);
    if (unsent == NULL) return;
    if (to != NULL) reply_move_rest(to, unsent, 0);
    reply_free(unsent);
    mem_free(MEM_BUFFER, unsent);
}

void outbox_reclaim(struct conn *conn)
{
    outbox_reclaim_socket(broker_of(conn->loop->server), subscriber_of(conn), &conn->loop->reply);
}

/* outbox_lend() allows other threads to write to the socket if the connection is idle. */
static void outbox_lend(struct conn *conn)
{
    if (conn->closing == CONN_OPEN && conn->output == NULL && !conn_has_requests(conn))
        __atomic_store_n(&subscriber_of(conn)->socket_access, SOCKET_BORROWABLE, __ATOMIC_RELEASE);
}

/* outbox_send_next() sends the outbox of the next subscriber in `sending`, and returns false if
 * none is left. It holds no lock while it writes to the socket. */
static bool outbox_send_next(struct broker *b, struct mailbox *mailbox)
{
    pthread_mutex_lock(&b->lock);
    struct subscriber *s = LIST_FIRST(&mailbox->sending);
    struct reply pushes = {0};
    bool is_too_costly = s != NULL && s->is_too_costly;

    if (s != NULL) {
        /* Take the socket back, so that no borrower can send later messages before these. */
        await_borrower(b, s);
        if (s->unsent == NULL) STORE_RELAXED(s->socket_access, SOCKET_OWNED);
        pushes = s->outbox;
        s->outbox = (struct reply){0};
        outbox_discard(s);
        METRIC_ADD(b->n_disconnected, pushes.failed != REPLY_NO_FAILURE);
    }
    pthread_mutex_unlock(&b->lock);
    if (s == NULL) return false;
    /* Closing the connection frees s, so s must not be used below. */
    struct conn *conn = s->conn;

    if (pushes.failed != REPLY_NO_FAILURE || is_too_costly) {
        outbox_disconnect(b, conn, is_too_costly);
    } else if (conn->closing == CONN_OPEN && conn_begin_reply(conn)) {
        reply_move_rest(&conn->loop->reply, &pushes, 0);
        conn_send_reply(conn, false);
        outbox_lend(conn);
    }
    reply_free(&pushes);
    return true;
}

/* outbox_send_all() serves only the subscribers that are ready now, so that continuous publishing
 * cannot monopolize the thread. */
static void outbox_send_all(struct loop *loop, void *arg)
{
    struct broker *b = arg;
    struct mailbox *mailbox = &b->mailboxes[loop->index];

    /* Serve the queued commands first, because a subscribe confirmation may be waiting for the end
     * of this event-loop iteration. */
    conn_serve_reads(loop);
    pthread_mutex_lock(&b->lock);
    mailbox->posted = false;
    for (struct subscriber *s = LIST_FIRST(&mailbox->ready), *next; s != NULL; s = next) {
        next = LIST_NEXT(s, ready);
        /* Skip a client with pending replies. Replies held back by the store's fence (observer.h)
         * may contain confirmations and earlier messages. */
        if (loop->queue == NULL && requests_are_pending(s->conn)) continue;
        LIST_REMOVE(s, ready);
        LIST_INSERT_HEAD(&mailbox->sending, s, ready);
    }
    pthread_mutex_unlock(&b->lock);
    while (outbox_send_next(b, mailbox)) continue;
}

static void outbox_wake(struct broker *b, struct loop *loop)
{
    struct mailbox *mailbox = &b->mailboxes[loop->index];

    if (!mailbox->posted && !LIST_EMPTY(&mailbox->ready))
        mailbox->posted = loop_post(loop, outbox_send_all, b) == 0;
}

/* outbox_empty_if_evicted() frees the messages of a subscriber that its thread is going to close,
 * because that thread may be the one that keeps publishing. */
static void outbox_empty_if_evicted(struct subscriber *s)
{
    if (LOAD_RELAXED(s->conn->evicted_kib) == 0) return;
    conn_memory_add(s->conn, s->outbox_charge, 0);
    s->outbox_charge = 0;
    reply_free(&s->outbox);
    s->outbox.failed = REPLY_OVER_LIMIT;
}

bool outbox_charge(struct broker *b, struct subscriber *s, uint32_t n_sharing)
{
    struct server *server = s->conn->loop->server;
    size_t before = s->outbox_charge;

    s->outbox_charge = s->outbox.capacity + s->outbox.blobs_capacity * sizeof *s->outbox.blobs +
                       s->outbox.blob_bytes / n_sharing;
    conn_memory_add(s->conn, before, s->outbox_charge);
    if (s->outbox_charge <= before || !conn_memory_enforce(server)) return false;
    for (uint32_t i = 0; i < LOAD_RELAXED(server->n_loops); i++) {
        LIST_FOREACH (s, &b->mailboxes[i].ready, ready) outbox_empty_if_evicted(s);
        LIST_FOREACH (s, &b->mailboxes[i].sending, ready) outbox_empty_if_evicted(s);
    }
    return true;
}

struct reply *outbox_open(struct broker *b, struct subscriber *s)
{
    struct conn *conn = s->conn;

    if (!s->is_ready) {
        uint64_t max = LOAD_RELAXED(b->buffer_max_bytes), unsent = LOAD_RELAXED(conn->output_bytes);

        reply_begin(&s->outbox, 2, unsent < max ? max - unsent : 1);
        LIST_INSERT_HEAD(&b->mailboxes[conn->loop->index].ready, s, ready);
        s->is_ready = true;
        if (!b->wakes_later) outbox_wake(b, conn->loop);
    }
    outbox_empty_if_evicted(s);
    s->outbox.proto = LOAD_RELAXED(conn->session.proto);
    return &s->outbox;
}

void outbox_fail(struct broker *b, struct subscriber *s)
{
    outbox_open(b, s)->failed = REPLY_OVER_LIMIT;
    outbox_wake(b, s->conn->loop);
}

/* may_borrow() returns true if the mailbox has only a few ready subscribers and all their sockets
 * can be borrowed. Tracking clients are excluded, because a message must not overtake an
 * invalidation. TLS clients are excluded, because only the owning thread may use a TLS session. */
static bool may_borrow(const struct mailbox *mailbox)
{
    const struct subscriber *s = NULL;
    uint32_t n = 0;

    LIST_FOREACH (s, &mailbox->ready, ready)
        if (++n > BORROWED_MAX ||
            __atomic_load_n(&s->socket_access, __ATOMIC_ACQUIRE) != SOCKET_BORROWABLE ||
            s->unsent != NULL || s->outbox.failed != REPLY_NO_FAILURE ||
            client_used_slots(s->conn) != 1u << subscriber_ops.slot || s->conn->filter != NULL)
            return false;
    return n > 0 && !mailbox->posted;
}

/* borrow_and_write() writes a subscriber's outbox directly to its socket. It releases the lock
 * during the write, which is safe because the subscriber cannot be freed while its socket is
 * borrowed. */
static void borrow_and_write(struct broker *b, struct subscriber *s, struct loop *current_loop,
                             struct reply *pushes)
{
    struct iovec iovecs[BORROWED_IOVECS];

    *pushes = s->outbox;
    s->outbox = (struct reply){0};
    outbox_discard(s);
    STORE_RELAXED(s->socket_access, SOCKET_BORROWED);
    pthread_mutex_unlock(&b->lock);
    const struct msghdr message = {.msg_iov = iovecs,
                                   .msg_iovlen = reply_iovecs(pushes, 0, iovecs, BORROWED_IOVECS)};
    ssize_t n = sendmsg(s->conn->fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL);

    if (n > 0) {
        METRIC_ADD(current_loop->stats.bytes_out, (uint64_t)n);
        reply_cut(pushes, (size_t)n);
    }
    pthread_mutex_lock(&b->lock);
    STORE_RELAXED(s->socket_access, SOCKET_BORROWABLE);
    if (reply_waiting(pushes) > 0) {
        /* Leave the rest to the owning thread. If the write failed, that thread gets the same
         * error. */
        s->unsent = pushes;
        outbox_open(b, s);
    } else {
        reply_free(pushes);
        mem_free(MEM_BUFFER, pushes);
    }
}

void outbox_dispatch(struct loop *loop)
{
    struct server *server = loop->server;
    struct broker *b = broker_of(server);
    struct reply *pushes;

    pthread_mutex_lock(&b->lock);
    for (uint32_t i = 0; i < LOAD_RELAXED(server->n_loops); i++) {
        struct mailbox *mailbox = &b->mailboxes[i];

        if (i == loop->index) continue;
        for (uint32_t n = 0; n < BORROWED_MAX && may_borrow(mailbox); n++)
            if ((pushes = mem_alloc(MEM_BUFFER, sizeof *pushes)) != NULL)
                borrow_and_write(b, LIST_FIRST(&mailbox->ready), loop, pushes);
        outbox_wake(b, server->loops[i]);
    }
    bool has_local =
        !b->mailboxes[loop->index].posted && !LIST_EMPTY(&b->mailboxes[loop->index].ready);

    pthread_mutex_unlock(&b->lock);
    if (has_local) outbox_send_all(loop, b);
}

void outbox_tick(struct server *server)
{
    struct broker *b = broker_of(server);

    if (LOAD_RELAXED(b->n_clients) == 0 && LOAD_RELAXED(b->n_monitors) == 0) return;
    pthread_mutex_lock(&b->lock);
    for (uint32_t i = 0; i < LOAD_RELAXED(server->n_loops); i++) outbox_wake(b, server->loops[i]);
    pthread_mutex_unlock(&b->lock);
}
