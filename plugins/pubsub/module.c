/* This file defines the module "pubsub": its settings, its statistics and its hooks. */
#include "core/server/module.h"

#include "core/base/clock.h"
#include "plugins/pubsub/census.h"
#include "plugins/pubsub/keyspace.h"
#include "plugins/pubsub/outbox.h"
#include "plugins/pubsub/pubsub.h"

extern const struct module pubsub_module;

struct pubsub {
    struct broker broker;
    struct keyspace keyspace;
    struct census census;
};

struct broker *broker_of(const struct server *server)
{
    return &((struct pubsub *)module_state(server, &pubsub_module))->broker;
}

struct keyspace *keyspace_of(const struct server *server)
{
    return &((struct pubsub *)module_state(server, &pubsub_module))->keyspace;
}

static struct census *census_of(const struct server *server)
{
    return &((struct pubsub *)module_state(server, &pubsub_module))->census;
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
    (void)error;
    METRIC_SET(broker_of(server)->buffer_max_bytes, pubsub_config(server)->buffer_max_bytes);
    return 0;
}

#define CONFIG_VALUES struct pubsub_config
/* clang-format off */
static const struct config_row pubsub_settings[] = {
    CONFIG_ROW("server", "subscriber_buffer_max", SIZE, buffer_max_bytes, "32MiB",
        64 * KIB_BYTES, TIB_BYTES,
        "Bytes of messages waiting for one subscriber that reads too slowly; beyond, it is closed.",
        .apply = pubsub_apply_limit),
    CONFIG_ROW("server", "keyspace_events", STR, keyspace_events, "", 0, 0,
        "Which changes of keys are published, in Redis' letters. CONFIG SET counts for all nodes.",
        .verify = keyspace_verify, .accepts = "letters out of " KEYSPACE_LETTERS,
        .apply = pubsub_apply_events,
        .redis = "notify-keyspace-events", .get = keyspace_get, .set = keyspace_set),
    {0},
};
/* clang-format on */

static int pubsub_attach(struct server *server, struct error *error)
{
    struct broker *b = broker_of(server);

    random_entropy(&b->seed, sizeof b->seed);
    if (server->cluster != NULL)
        server->broadcast->listen(server->cluster, BROADCAST_MESSAGE, publish_heard, b);
    census_attach(census_of(server), b, server->broadcast, server->cluster);
    keyspace_attach(server, pubsub_config(server)->keyspace_events);
    return pubsub_apply_limit(server, error);
}

static void pubsub_tick(struct server *server, uint64_t every_ms)
{
    outbox_tick(server, every_ms);
    keyspace_tick(server);
    census_tick(census_of(server), clock_boot_ms());
}

static void pubsub_detach(struct server *server) { census_detach(census_of(server)); }
static void pubsub_close(struct server *server) { census_free(census_of(server)); }

static void pubsub_announce(struct server *server, const char *channel, const char *text)
{
    broker_publish(broker_of(server), NULL, TOPIC_CHANNEL, slice_of(channel, strlen(channel)),
                   slice_of(text, strlen(text)));
}

static void pubsub_client_facts(struct facts *f)
{
    FACT(f, "pubsub_clients", METRIC_READ(broker_of(f->server)->n_clients),
         GAUGE("loomcache_pubsub_clients", "Clients that have a subscription."));
}

static void pubsub_stats_facts(struct facts *f)
{
    const struct broker *b = broker_of(f->server);

    FACT(f, "pubsub_channels", METRIC_READ(b->n_topics[TOPIC_CHANNEL]),
         GAUGE("loomcache_pubsub_channels", "Channels with a subscriber at any node."));
    FACT(f, "pubsub_patterns", METRIC_READ(b->n_topics[TOPIC_PATTERN]),
         GAUGE("loomcache_pubsub_patterns", "Patterns with a subscriber at any node."));
    FACT(f, "pubsubshard_channels", METRIC_READ(b->n_topics[TOPIC_SHARD]),
         GAUGE("loomcache_pubsub_shard_channels", "Shard channels with a subscriber at any node."));
    FACT(f, "pubsub_delivered_messages", METRIC_READ(b->n_delivered),
         COUNTER("loomcache_pubsub_delivered_total", "Messages handed to subscribers."));
    FACT(f, "pubsub_dropped_messages", METRIC_READ(b->n_dropped),
         COUNTER("loomcache_pubsub_dropped_total",
                 "Messages not sent to another node because its link was backed up."));
    FACT(f, "pubsub_closed_clients", METRIC_READ(b->n_cut_off),
         COUNTER("loomcache_pubsub_closed_total", "Subscribers closed for reading too slowly."));
}

const struct module pubsub_module = {
    .name = "pubsub",
    .state_bytes = sizeof(struct pubsub),
    .options =
        &(const struct config_table){pubsub_settings, .values_bytes = sizeof(struct pubsub_config)},
    .commands = (const struct command *const[]){command_rows_subscribe, command_rows_publish,
                                                command_rows_monitor, NULL},
    .facts = (const struct fact_source[]){{.section = FACTS_CLIENTS, .state = pubsub_client_facts},
                                          {.section = FACTS_STATS, .state = pubsub_stats_facts},
                                          {0}},
    .start = {[MODULE_ATTACH] = pubsub_attach, [MODULE_SERVE] = keyspace_serve},
    .stop = {[MODULE_DETACH] = pubsub_detach, [MODULE_CLOSE] = pubsub_close},
    .tick = pubsub_tick,
    .subscriber_served = subscriber_flush,
    .subscriber_ended = subscriber_end,
    .subscriber_addressed = outbox_reclaim,
    .subscriber_is_allowed = subscriber_keeps_rights,
    .before_sleep = outbox_dispatch,
    .command_arrived = monitor_arrived,
    .command_nested = monitor_nested,
    .announced = pubsub_announce,
};
