/* This file implements PUBLISH and SPUBLISH, including the broadcast to other nodes, and PUBSUB. */
#include "core/command/call.h"
#include "core/command/pending_reply.h"
#include "core/protocol/reply_reader.h"
#include "core/server/cmd_defs.h"
#include "plugins/common/glob.h"
#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/pubsub/backlog.h"
#include "plugins/internal/pubsub/pubsub.h"

#define HEAD_BYTES 3u

int publish_receive(void *arg, struct loom_slice payload)
{
    const uint8_t *head = (const uint8_t *)payload.data;

    if (payload.len < HEAD_BYTES || (head[0] != TOPIC_CHANNEL && head[0] != TOPIC_SHARD))
        return LOOM_E_INVALID;
    size_t n = head[1] | (size_t)head[2] << 8, left = payload.len - HEAD_BYTES;

    if (n > left) return LOOM_E_INVALID;
    backlog_publish(arg, head[0], slice_of(head + HEAD_BYTES, n),
                    slice_of(head + HEAD_BYTES + n, left - n));
    return 0;
}

static void publish_to_nodes(struct server *server, const struct loom_slice *parts, size_t n_parts)
{
    if (server->cluster == NULL) return;
    uint32_t n_dropped =
        server->broadcast->to_all(server->cluster, BROADCAST_MESSAGE, parts, n_parts);

    if (n_dropped > 0)
        __atomic_fetch_add(&broker_of(server)->n_dropped, n_dropped, __ATOMIC_RELAXED);
}

static void publish_held(void *server, struct loom_slice payload)
{
    publish_to_nodes(server, &payload, 1);
    publish_receive(broker_of(server), payload);
}

/* A message from a script or a transaction is held until their writes can no longer be undone. */
static void publish_message(struct call *call, enum topic_kind kind)
{
    struct server *server = server_of(call);
    struct loom_slice channel = call->argv[1], text = call->argv[2];
    const uint8_t head[HEAD_BYTES] = {kind, (uint8_t)channel.len, (uint8_t)(channel.len >> 8)};
    const struct loom_slice parts[] = {slice_of(head, sizeof head), channel, text};

    if (channel.len > BROKER_NAME_MAX) {
        call_error(call, "channel is too long: %zu bytes, the limit is %u", channel.len,
                   BROKER_NAME_MAX);
        return;
    }
    /* The simulator and the tools run commands without a server. */
    if (server == NULL) {
        reply_int(call->reply, 0);
        return;
    }
    struct broker *b = broker_of(server);

    if (effects_hold(publish_held, server, parts, 3)) {
        reply_int(call->reply, (int64_t)broker_count_receivers(b, kind, channel));
        return;
    }
    const char *refusal = server->cluster != NULL && !call->detached
                              ? server->broadcast->refusal(server->cluster, text.len)
                              : NULL;

    if (refusal != NULL) {
        reply_error(call->reply, "%s", refusal);
        return;
    }
    if (!backlog_flush(b)) {
        reply_error(call->reply, REQUEST_TIMED_OUT "earlier messages are still being delivered");
        return;
    }
    publish_to_nodes(server, parts, 3);
    struct loop *current_loop = call->detached ? NULL : conn_of(call->session)->loop;

    reply_int(call->reply, (int64_t)broker_publish(b, current_loop, kind, channel, text));
}

static void run_publish(struct call *call) { publish_message(call, TOPIC_CHANNEL); }
static void run_spublish(struct call *call) { publish_message(call, TOPIC_SHARD); }

/* ---- PUBSUB ---------------------------------------------------------------------------------- */

static uint64_t topics_write(struct broker *b, enum topic_kind kind, struct reply *to)
{
    const struct topic *topic;

    pthread_mutex_lock(&b->lock);
    LIST_FOREACH (topic, &b->all[kind], of_kind) reply_bulk(to, topic->name, topic->bytes);
    uint64_t n = b->n_topics[kind];

    pthread_mutex_unlock(&b->lock);
    return n;
}

/* topics_match() works on a copy of the names, because it may take too long to hold the lock. */
static void topics_match(struct call *call, enum topic_kind kind)
{
    struct glob *glob = glob_compile(call->argv[2], BROKER_NAME_MAX, false);
    struct reply names = {0};
    uint64_t n = 0;

    reply_begin(&names, 2, 0);
    topics_write(broker_of(server_of(call)), kind, &names);
    if (glob == NULL || names.failed) {
        call_failed(call, LOOM_E_NOMEM);
    } else {
        size_t header_offset = reply_later(call->reply);

        for (struct loom_slice rest = slice_of(names.at, names.bytes); rest.len > 0;) {
            const struct loom_slice name = reply_read(&rest).text;

            if (!glob_match(glob, name)) continue;
            reply_bulk(call->reply, name.data, name.len);
            n++;
        }
        reply_array_at(call->reply, header_offset, n);
    }
    reply_free(&names);
    glob_free(glob);
}

static void topics_list(struct call *call, enum topic_kind kind)
{
    if (call->argc > 3) {
        call_bad_subcommand(call, "PUBSUB");
    } else if (call->argc == 3) {
        topics_match(call, kind);
    } else {
        size_t header_offset = reply_later(call->reply);

        reply_array_at(call->reply, header_offset,
                       topics_write(broker_of(server_of(call)), kind, call->reply));
    }
}

/* count_for_client() counts a topic's subscribers on all nodes. A cluster-aware client asks every
 * node and adds up the replies, so it gets only the local count. An ioredis Cluster requests the
 * slot map on another connection, so it is recognized by its library and its subscriptions. */
static uint64_t count_for_client(const struct broker *b, const struct session *session,
                                 const struct topic *topic)
{
    if (topic == NULL) return 0;
    bool is_ioredis_cluster = (topic->has_ioredis_cluster || topic->has_remote_ioredis_cluster) &&
                              session->lib_name != NULL &&
                              strncmp(session->lib_name, "ioredis", strlen("ioredis")) == 0;

    if (b->counts_locally || session->cluster_client || is_ioredis_cluster)
        return topic->n_subscriptions;
    return topic->n_subscriptions + topic->n_remote;
}

static void topics_count(struct call *call, enum topic_kind kind)
{
    struct broker *b = broker_of(server_of(call));

    reply_array(call->reply, 2 * (uint64_t)(call->argc - 2));
    pthread_mutex_lock(&b->lock);
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct topic *topic = broker_find(b, kind, call->argv[i]);

        reply_bulk(call->reply, call->argv[i].data, call->argv[i].len);
        reply_int(call->reply, (int64_t)count_for_client(b, call->session, topic));
    }
    pthread_mutex_unlock(&b->lock);
}

static void run_channels(struct call *call) { topics_list(call, TOPIC_CHANNEL); }
static void run_shardchannels(struct call *call) { topics_list(call, TOPIC_SHARD); }
static void run_numsub(struct call *call) { topics_count(call, TOPIC_CHANNEL); }
static void run_shardnumsub(struct call *call) { topics_count(call, TOPIC_SHARD); }

static void run_numpat(struct call *call)
{
    const struct broker *b = broker_of(server_of(call));

    reply_int(call->reply, (int64_t)LOAD_RELAXED(b->n_topics[TOPIC_PATTERN]));
}

/* ---- command table --------------------------------------------------------------------------- */

#define PUBSUB_COMMAND(name, run, arity, flags, since, syntax, ...)                                \
    CMD_DEF(name, run, arity, COMMAND_LOADING | (flags), "pubsub", since, syntax, __VA_ARGS__)
#define PUBLISHES (COMMAND_FAST | COMMAND_PUBLISHES)

static const struct command pubsub_subcommands[] = {
    PUBSUB_COMMAND("pubsub|channels", run_channels, -2, 0, "2.8.0", "[pattern]",
                   "Lists the channels that have a subscriber on any node."),
    PUBSUB_COMMAND("pubsub|numpat", run_numpat, 2, 0, "2.8.0", "",
                   "Counts the patterns that have a subscriber on any node."),
    PUBSUB_COMMAND("pubsub|numsub", run_numsub, -2, 0, "2.8.0", "[channel [channel ...]]",
                   "Counts the subscribers of each channel across all nodes."),
    PUBSUB_COMMAND("pubsub|shardchannels", run_shardchannels, -2, 0, "7.0.0", "[pattern]",
                   "Lists the shard channels that have a subscriber on any node."),
    PUBSUB_COMMAND("pubsub|shardnumsub", run_shardnumsub, -2, 0, "7.0.0",
                   "[shardchannel [shardchannel ...]]",
                   "Counts the subscribers of each shard channel across all nodes."),
    PUBSUB_COMMAND("pubsub|help", cmd_help, 2, 0, "6.2.0", "", "Lists the subcommands.",
                   .excluded_categories = LOOM_CATEGORY_PUBSUB),
    CMD_END,
};

const struct command command_defs_publish[] = {
    PUBSUB_COMMAND("publish", run_publish, 3, PUBLISHES, "2.0.0", "channel message",
                   "Sends a message to the channel's subscribers on every node.",
                   .shape = SHAPE_CHANNEL),
    PUBSUB_COMMAND("spublish", run_spublish, 3, PUBLISHES, "7.0.0", "shardchannel message",
                   "Sends a message to the shard channel's subscribers on every node.",
                   .shape = SHAPE_CHANNEL),
    CMD_CONTAINER("pubsub", pubsub_subcommands, "pubsub", "2.8.0",
                  "Inspects pub/sub channels and subscriptions."),
    CMD_END,
};
