/* outbox.c - see outbox.h. */
#include "modules/pubsub/outbox.h"

#include <inttypes.h>

#include "core/base/log.h"
#include "core/server/conn_requests.h"

void outbox_discard(struct subscriber *s)
{
    if (s->is_ready) LIST_REMOVE(s, ready);
    s->is_ready = false;
    reply_free(&s->outbox);
    s->outbox = (struct reply){0};
}

void outbox_move(struct subscriber *s, struct reply *to)
{
    if (!s->is_ready || s->outbox.failed != REPLY_WELL) return;
    reply_move_rest(to, &s->outbox, 0);
    outbox_discard(s);
}

static void outbox_cut_off(struct broker *b, struct conn *conn)
{
    METRIC_ADD(conn->loop->stats.output_overruns, 1);
    LOG_WARN("pubsub",
             "client %" PRIu64 " reads too slowly: more than %" PRIu64 " bytes of messages wait "
             "(server.subscriber_buffer_max), or there is no memory for them: closed",
             conn->session.id, METRIC_READ(b->buffer_max_bytes));
    conn_close(conn, "messages over their limit");
}

/* outbox_send_next - false: there was none.  No lock is held while a socket is written to. */
static bool outbox_send_next(struct broker *b, struct mailbox *mailbox)
{
    pthread_mutex_lock(&b->lock);
    struct subscriber *s = LIST_FIRST(&mailbox->sending);
    struct reply pushes = {0};

    if (s != NULL) {
        pushes = s->outbox;
        s->outbox = (struct reply){0};
        outbox_discard(s);
        METRIC_ADD(b->n_cut_off, pushes.failed != REPLY_WELL);
    }
    pthread_mutex_unlock(&b->lock);
    if (s == NULL) return false;
    struct conn *conn = s->conn; /* s ends with it */

    if (pushes.failed != REPLY_WELL) {
        outbox_cut_off(b, conn);
    } else if (conn->closing == CONN_OPEN && conn_begin_reply(conn)) {
        reply_move_rest(&conn->loop->reply, &pushes, 0);
        conn_send_reply(conn, false);
    }
    reply_free(&pushes);
    return true;
}

/* outbox_send_all - to those that are ready now: publishers that go on cannot keep the thread. */
static void outbox_send_all(struct loop *loop, void *arg)
{
    struct broker *b = arg;
    struct mailbox *mailbox = &b->mailboxes[loop->index];

    conn_serve_turn(loop); /* a confirmation may still wait for the end of the turn */
    pthread_mutex_lock(&b->lock);
    mailbox->posted = false;
    for (struct subscriber *s = LIST_FIRST(&mailbox->ready), *next; s != NULL; s = next) {
        next = LIST_NEXT(s, ready);
        /* Replies that the store's fence keeps back may hold confirmations and earlier messages. */
        if (loop->queue == NULL && requests_are_under_way(s->conn)) continue;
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

struct reply *outbox_open(struct broker *b, struct subscriber *s)
{
    struct conn *conn = s->conn;

    if (!s->is_ready) {
        uint64_t max = METRIC_READ(b->buffer_max_bytes), unsent = METRIC_READ(conn->output_bytes);

        reply_begin(&s->outbox, 2, unsent < max ? max - unsent : 1);
        LIST_INSERT_HEAD(&b->mailboxes[conn->loop->index].ready, s, ready);
        s->is_ready = true;
        outbox_wake(b, conn->loop);
    }
    s->outbox.proto = METRIC_READ(conn->session.proto);
    return &s->outbox;
}

void outbox_tick(struct server *server, uint64_t every_ms)
{
    struct broker *b = broker_of(server);

    (void)every_ms;
    if (METRIC_READ(b->n_clients) == 0 && METRIC_READ(b->n_monitors) == 0) return;
    pthread_mutex_lock(&b->lock);
    for (uint32_t i = 0; i < METRIC_READ(server->n_loops); i++) outbox_wake(b, server->loops[i]);
    pthread_mutex_unlock(&b->lock);
}
