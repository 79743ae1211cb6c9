/* This file defines the module "pubsub": its settings, its statistics and its hooks. */
#include "core/server/module.h"

#include "core/base/clock.h"
#include "plugins/internal/common/peer_messages.h"
#include "plugins/internal/pubsub/api.h"
#include "plugins/internal/pubsub/backlog.h"
#include "plugins/internal/pubsub/keyspace.h"
#include "plugins/internal/pubsub/outbox.h"
#include "plugins/internal/pubsub/pubsub.h"
#include "plugins/internal/pubsub/subscriber_counts.h"

extern const struct module pubsub_module;

struct pubsub {
    struct broker broker;
    struct keyspace keyspace;
    struct subscriber_counts counts;
};

struct broker *broker_of(const struct server *server)
{
    return &((struct pubsub *)module_state(server, &pubsub_module))->broker;
}

struct keyspace *keyspace_of(const struct server *server)
{
    return &((struct pubsub *)module_state(server, &pubsub_module))->keyspace;
}

static struct subscriber_counts *counts_of(const struct server *server)
{
    return &((struct pubsub *)module_state(server, &pubsub_module))->counts;
}

struct pubsub_config {
    uint64_t buffer_max_bytes;   /* Can be changed at run time. */
    const char *keyspace_events; /* Can be changed at run time. */
};

static const struct pubsub_config *pubsub_config(const struct server *server)
{
    return config_values(server->config, pubsub_module.options);
}

static int pubsub_apply_events(struct server *server, struct error *error)
{
    (void)error;
    keyspace_apply(server, pubsub_config(server)->keyspace_events);
    return 0;
}

static int pubsub_apply_limit(struct server *server, struct error *error)
{
    uint64_t bytes = pubsub_config(server)->buffer_max_bytes;

    (void)error;
    STORE_RELAXED(broker_of(server)->buffer_max_bytes, bytes != 0 ? bytes : SIZE_MAX / 4);
    return 0;
}

#define CONFIG_VALUES struct pubsub_config
/* clang-format off */
static const struct config_def pubsub_settings[] = {
    CONFIG_DEF("server", "subscriber_buffer_max", SIZE, buffer_max_bytes, "32MiB",
        0, TIB_BYTES,
        "The maximum size of the messages that may wait for one subscriber. A subscriber that "
        "reads too slowly and exceeds it is disconnected. 0 means no limit.",
        .apply = pubsub_apply_limit),
    CONFIG_DEF("server", "keyspace_events", STR, keyspace_events, "", 0, 0,
        "The keyspace notifications to publish, as the letters of Redis' notify-keyspace-events. "
        "Empty disables notifications.",
        .verify = keyspace_verify, .accepts = "any letters from " KEYSPACE_LETTERS,
        .apply = pubsub_apply_events,
        .redis = "notify-keyspace-events", .get = keyspace_get, .set = keyspace_set,
        .scope = CONFIG_CLUSTER_WIDE,
        .option.flags = LOOM_OPTION_UNPROTECTED),
    {0},
};
/* clang-format on */

static int pubsub_attach(struct server *server, struct error *error)
{
    struct broker *b = broker_of(server);

    random_entropy(&b->seed, sizeof b->seed);
    if (server->cluster != NULL) {
        b->counts_locally =
            strcmp(config_find(server->config, "cluster.routing")->text, "redirect") == 0;
        server->broadcast->listen(server->cluster, BROADCAST_MESSAGE, publish_receive, b);
        server->broadcast->listen(server->cluster, BROADCAST_MONITOR, monitor_receive, b);
    }
    subscriber_counts_attach(counts_of(server), b, server->broadcast, server->cluster);
    keyspace_attach(server, pubsub_config(server)->keyspace_events);
    return pubsub_apply_limit(server, error);
}

static void pubsub_tick(struct server *server, uint64_t every_ms)
{
    (void)every_ms;
    outbox_tick(server);
    backlog_tick(broker_of(server));
    subscriber_counts_tick(counts_of(server), clock_boot_ms());
}

static int pubsub_serve(struct server *server, struct error *error)
{
    backlog_set_server(broker_of(server), server);
    return keyspace_serve(server, error);
}

static void pubsub_detach(struct server *server)
{
    backlog_set_server(broker_of(server), NULL);
    subscriber_counts_detach(counts_of(server));
}

static void pubsub_close(struct server *server)
{
    backlog_free(broker_of(server));
    subscriber_counts_free(counts_of(server));
}

static void pubsub_announce(struct server *server, const char *channel, const char *text)
{
    backlog_publish(broker_of(server), TOPIC_CHANNEL, slice_of(channel, strlen(channel)),
                    slice_of(text, strlen(text)));
}

static void pubsub_client_statistics(struct statistics_reader *f)
{
    STATISTIC(f, "pubsub_clients", LOAD_RELAXED(broker_of(f->server)->n_clients),
              GAUGE("loomcache_pubsub_clients",
                    "Number of clients that have at least one subscription."));
}

static void pubsub_statistics(struct statistics_reader *f)
{
    const struct broker *b = broker_of(f->server);

    STATISTIC(
        f, "pubsub_channels", LOAD_RELAXED(b->n_topics[TOPIC_CHANNEL]),
        GAUGE("loomcache_pubsub_channels", "Number of channels with a subscriber on any node."));
    STATISTIC(
        f, "pubsub_patterns", LOAD_RELAXED(b->n_topics[TOPIC_PATTERN]),
        GAUGE("loomcache_pubsub_patterns", "Number of patterns with a subscriber on any node."));
    STATISTIC(f, "pubsubshard_channels", LOAD_RELAXED(b->n_topics[TOPIC_SHARD]),
              GAUGE("loomcache_pubsub_shard_channels",
                    "Number of shard channels with a subscriber on any node."));
    STATISTIC(f, "pubsub_delivered_messages", LOAD_RELAXED(b->n_delivered),
              COUNTER("loomcache_pubsub_delivered_total",
                      "Number of pub/sub messages queued for subscribers on this node."));
    STATISTIC(f, "pubsub_dropped_messages", LOAD_RELAXED(b->n_dropped),
              COUNTER("loomcache_pubsub_dropped_total",
                      "Number of pub/sub messages dropped because the link to another node was "
                      "congested, too many waited for slow patterns, or memory was exhausted."));
    STATISTIC(
        f, "pubsub_closed_clients", LOAD_RELAXED(b->n_disconnected),
        COUNTER(
            "loomcache_pubsub_closed_total",
            "Number of subscribers disconnected for reading too slowly, or for slow patterns."));
}

const struct module pubsub_module = {
    .name = "pubsub",
    .state_bytes = sizeof(struct pubsub),
    .options =
        &(const struct config_table){pubsub_settings, .values_bytes = sizeof(struct pubsub_config)},
    .commands = (const struct command *const[]){command_defs_subscribe, command_defs_publish,
                                                command_defs_monitor, NULL},
    .statistics =
        (const struct statistics_source[]){
            {.section = STATISTICS_CLIENTS, .report = pubsub_client_statistics},
            {.section = STATISTICS_STATS, .report = pubsub_statistics},
            {0}},
    .start = {[MODULE_ATTACH] = pubsub_attach, [MODULE_SERVE] = pubsub_serve},
    .stop = {[MODULE_DETACH] = pubsub_detach, [MODULE_CLOSE] = pubsub_close},
    .tick = pubsub_tick,
    .client = &subscriber_ops,
    .before_sleep = outbox_dispatch,
    .filters = {&monitor_filter},
    .services =
        (const struct service[]){{SERVICE_PUBSUB, &(const struct pubsub_api){pubsub_announce}},
                                 {0}},
};
