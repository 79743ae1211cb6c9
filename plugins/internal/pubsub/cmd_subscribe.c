/* This file implements SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE and the matching UNSUBSCRIBE commands.
 * Instead of one reply, they send a confirmation for each name. */
#include "core/base/mem.h"
#include "core/server/cmd_defs.h"
#include "core/server/conn_memory.h"
#include "plugins/internal/acl/permissions.h"
#include "plugins/internal/common/reply_helpers.h"
#include "plugins/internal/pubsub/outbox.h"
#include "plugins/internal/pubsub/pubsub.h"

static void subscriber_flush(struct conn *conn)
{
    struct broker *b = broker_of(conn->loop->server);

    pthread_mutex_lock(&b->lock);
    outbox_move(subscriber_of(conn), &conn->loop->reply);
    pthread_mutex_unlock(&b->lock);
}

static void subscriber_end(struct conn *conn, bool is_unlinked)
{
    struct broker *b = broker_of(conn->loop->server);
    struct subscriber *s = subscriber_of(conn);

    (void)is_unlinked;
    outbox_reclaim_socket(b, s, NULL);
    for (enum topic_kind kind = 0; kind < TOPIC_PREFIX; kind++)
        while (!LIST_EMPTY(&s->subscriptions[kind])) {
            /* Lock for each subscription separately, because a client may have a million of
             * them. */
            pthread_mutex_lock(&b->lock);
            broker_unsubscribe(b, s, kind, topic_name(LIST_FIRST(&s->subscriptions[kind])->topic));
            pthread_mutex_unlock(&b->lock);
        }
    pthread_mutex_lock(&b->lock);
    monitor_end(b, s);
    outbox_discard(s);
    pthread_mutex_unlock(&b->lock);
    mem_free(MEM_CONN, s);
    conn->session.is_subscriber = false;
    client_set_data(conn, &subscriber_ops, NULL);
}

/* This function needs no lock. Only the subscriber's own thread modifies its lists, and a topic's
 * name never changes. */
static bool subscriber_has_permissions(struct conn *conn)
{
    static const struct loom_slice monitor = {"monitor", 7};
    const struct session *session = &conn->session;
    const struct subscription *each;

    for (enum topic_kind kind = 0; kind < TOPIC_PREFIX; kind++)
        LIST_FOREACH (each, &subscriber_of(conn)->subscriptions[kind], of_subscriber)
            if (!permissions_allow_channel(session->permissions, topic_name(each->topic),
                                           kind == TOPIC_PATTERN))
                return false;
    return !session->monitors || permissions_allow(session->permissions, command_find(monitor), 1,
                                                   &monitor, session->db, &(struct refusal){0});
}

struct client_ops subscriber_ops = {.before_reply = outbox_reclaim,
                                    .before_commands = subscriber_flush,
                                    .permissions_changed = subscriber_has_permissions,
                                    .ended = subscriber_end};

struct subscriber *subscriber_get(struct call *call)
{
    struct conn *conn = conn_of(call->session);
    struct subscriber *s = subscriber_of(conn);

    if (s != NULL) return s;
    if ((s = mem_zalloc(MEM_CONN, sizeof *s)) == NULL) {
        call_failed(call, LOOM_E_NOMEM);
        return NULL;
    }
    s->conn = conn;
    conn->loop->executor.subscriber_commands =
        "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET";
    conn->session.is_subscriber = true;
    client_set_data(conn, &subscriber_ops, s);
    return s;
}

/* confirmation_begin() writes a confirmation except for its final count, and returns the buffer for
 * that count. The confirmation follows earlier messages, except inside the reply array of EXEC.
 * Like a message, it is sent even with CLIENT REPLY OFF. */
static struct reply *confirmation_begin(struct broker *b, struct call *call,
                                        const struct loom_slice *name)
{
    struct subscriber *s = subscriber_of(conn_of(call->session));
    struct reply *out = call->silent ? outbox_open(b, s) : call->reply;

    if (out == &s->conn->loop->reply && !call->locked) outbox_move(s, out);
    reply_push(out, 3);
    reply_text(out, call->command->name);
    if (name != NULL) reply_bulk(out, name->data, name->len);
    else reply_null(out);
    return out;
}

static int64_t confirmation_count(const struct session *session, enum topic_kind kind)
{
    const uint32_t *n = session->n_subscriptions;

    return kind == TOPIC_SHARD ? n[TOPIC_SHARD] : n[TOPIC_CHANNEL] + n[TOPIC_PATTERN];
}

static void subscribe_all(struct call *call, enum topic_kind kind)
{
    struct broker *b = broker_of(server_of(call));
    struct subscriber *s;

    for (uint32_t i = 1; i < call->argc; i++)
        if (call->argv[i].len > BROKER_NAME_MAX) {
            call_error(call, "channel or pattern is too long: %zu bytes, the limit is %u",
                       call->argv[i].len, BROKER_NAME_MAX);
            return;
        }
    if ((s = subscriber_get(call)) == NULL) return;
    size_t old_bytes = s->bytes;

    for (uint32_t i = 1; i < call->argc; i++) {
        pthread_mutex_lock(&b->lock);
        int rc = broker_subscribe(b, s, kind, call->argv[i]);

        if (rc == 0)
            reply_int(confirmation_begin(b, call, &call->argv[i]),
                      confirmation_count(call->session, kind));
        pthread_mutex_unlock(&b->lock);
        if (rc == LOOM_E_LIMIT)
            call_error(call,
                       "too many subscriptions: the memory limit for one client's subscriptions is "
                       "%u bytes",
                       SUBSCRIBER_BYTES_MAX);
        else if (rc != 0) call_failed(call, rc);
    }
    if (s->bytes > old_bytes) conn_memory_limit_growth(s->conn->loop);
}

/* unsubscribe_one() removes one subscription and confirms it. `name` is NULL if the client had no
 * subscription to remove. It may point into the topic that this call frees. */
static void unsubscribe_one(struct call *call, enum topic_kind kind, const struct loom_slice *name)
{
    struct broker *b = broker_of(server_of(call));
    struct session *session = call->session;

    pthread_mutex_lock(&b->lock);
    struct reply *out = confirmation_begin(b, call, name);

    if (name != NULL) broker_unsubscribe(b, subscriber_of(conn_of(session)), kind, *name);
    reply_int(out, confirmation_count(session, kind));
    /* Inside EXEC, discard queued messages. A RESP2 client that is no longer subscribed would
     * mistake them for replies. */
    if (session->proto == 2 && !session_is_subscribed(session) && call->locked)
        outbox_discard(subscriber_of(conn_of(session)));
    pthread_mutex_unlock(&b->lock);
}

static void unsubscribe_all(struct call *call, enum topic_kind kind)
{
    const struct subscriber *s = subscriber_get(call);

    if (s == NULL) return;
    for (uint32_t i = 1; i < call->argc; i++) unsubscribe_one(call, kind, &call->argv[i]);
    if (call->argc > 1) return;
    if (LIST_EMPTY(&s->subscriptions[kind])) unsubscribe_one(call, kind, NULL);
    while (!LIST_EMPTY(&s->subscriptions[kind])) {
        const struct loom_slice name = topic_name(LIST_FIRST(&s->subscriptions[kind])->topic);

        unsubscribe_one(call, kind, &name);
    }
}

static void run_subscribe(struct call *call) { subscribe_all(call, TOPIC_CHANNEL); }
static void run_psubscribe(struct call *call) { subscribe_all(call, TOPIC_PATTERN); }
static void run_ssubscribe(struct call *call) { subscribe_all(call, TOPIC_SHARD); }
static void run_unsubscribe(struct call *call) { unsubscribe_all(call, TOPIC_CHANNEL); }
static void run_punsubscribe(struct call *call) { unsubscribe_all(call, TOPIC_PATTERN); }
static void run_sunsubscribe(struct call *call) { unsubscribe_all(call, TOPIC_SHARD); }

#define SUBSCRIBE_COMMAND(name, run, arity, since, syntax, ...)                                    \
    CMD_DEF(name, run, arity, COMMAND_LOADING | COMMAND_SUBSCRIBED, "pubsub", since, syntax,       \
            __VA_ARGS__)

const struct command command_defs_subscribe[] = {
    SUBSCRIBE_COMMAND("subscribe", run_subscribe, -2, "2.0.0", "channel [channel ...]",
                      "Subscribes to the given channels.", .shape = SHAPE_CHANNELS),
    SUBSCRIBE_COMMAND("psubscribe", run_psubscribe, -2, "2.0.0", "pattern [pattern ...]",
                      "Subscribes to all channels that match the given patterns.",
                      .shape = SHAPE_CHANNEL_PATTERNS),
    SUBSCRIBE_COMMAND("ssubscribe", run_ssubscribe, -2, "7.0.0", "shardchannel [shardchannel ...]",
                      "Subscribes to the given shard channels.", .shape = SHAPE_CHANNELS),
    SUBSCRIBE_COMMAND("unsubscribe", run_unsubscribe, -1, "2.0.0", "[channel [channel ...]]",
                      "Unsubscribes from the given channels, or from all channels."),
    SUBSCRIBE_COMMAND("punsubscribe", run_punsubscribe, -1, "2.0.0", "[pattern [pattern ...]]",
                      "Unsubscribes from the given patterns, or from all patterns."),
    SUBSCRIBE_COMMAND("sunsubscribe", run_sunsubscribe, -1, "7.0.0",
                      "[shardchannel [shardchannel ...]]",
                      "Unsubscribes from the given shard channels, or from all shard channels."),
    CMD_END,
};
