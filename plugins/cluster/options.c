/* This file defines and validates the [cluster] settings, and derives defaults from
 * LOOMCACHE_NODES. */
#include "plugins/cluster/options.h"

#include <string.h>

#include "core/plugin/bundled.h"
#include "plugins/tls/api.h"
#include "plugins/wal/options.h"
#include "plugins/wal/replica/cluster.h"

#define NODES "LOOMCACHE_NODES"

uint32_t config_cluster_port(const struct config *config)
{
    uint32_t port = config_client_port(config) + CLUSTER_PORT_OFFSET;

    if (cluster_config(config)->port != 0) return cluster_config(config)->port;
    return config_client_port(config) != 0 && port <= 65535 ? port : 0;
}

const char *config_cluster_bind(const struct config *config)
{
    return *cluster_config(config)->bind != '\0' ? cluster_config(config)->bind
                                                 : config->server.bind;
}

/* imply_cluster() enables cluster mode if LOOMCACHE_NODES is set, because a list of nodes means one
 * cluster rather than separate caches. The entries are only counted here. The discovery plugin
 * parses and validates them. */
static int imply_cluster(struct config *config, char *const *environment, struct error *error)
{
    struct cluster_config *own = config_values(config, &cluster_options);
    char expect[16] = "";
    const char *const implied[][2] = {{"cluster.enabled", "true"},
                                      {"cluster.expect", expect},
                                      {"server.persistence_enabled", "true"},
                                      {"discovery.plugin", "env"}};
    int rc = 0;

    for (; *environment != NULL && own->n_listed == 0; environment++) {
        if (strncmp(*environment, NODES "=", strlen(NODES "=")) != 0) continue;
        for (const char *c = *environment + strlen(NODES "="); *c != '\0'; c += strcspn(c, ",")) {
            c += strspn(c, ", \t\r\n");
            if (*c != '\0') own->n_listed++;
        }
    }
    snprintf(expect, sizeof expect, "%u", own->n_listed);
    for (size_t i = 0; i < sizeof implied / sizeof *implied && own->n_listed > 0 && rc == 0; i++)
        rc = config_imply(config, implied[i][0], implied[i][1], "environment " NODES, error);
    return rc;
}

/* check_logged_plugins() requires all bundled plugins with replicated commands. Every member must
 * be able to apply every log entry and to execute every forwarded command. */
static int check_logged_plugins(struct error *error)
{
    BUNDLED_EACH (entry)
        if ((entry->flags & BUNDLED_LOGGED) && bundled_is_left_out(entry))
            return error_set(error, LOOM_E_CONFIG,
                             "[cluster] enabled = true needs the bundled plugin %s (%s), because "
                             "all members must run the same commands. Remove %s from [plugins] "
                             "disable and from [plugins] commands",
                             entry->name, entry->file, entry->name);
    return 0;
}

static int check_cluster(const struct config *config, struct error *error)
{
    const struct cluster_config *own = cluster_config(config);
    const struct config_key *health = config_find(config, "health.port");
    uint32_t port = config_cluster_port(config);

    if (!own->enabled && own->n_listed > 0) {
        error_set(error, LOOM_E_CONFIG,
                  NODES " lists the members of a cluster, but this node would be a separate "
                        "cache: enable the cluster, or unset the variable");
        return config_blame(config, "cluster.enabled", LOOM_E_CONFIG, error);
    }
    if (!own->enabled) return 0;
    if (!config->server.persistence_enabled)
        return error_set(error, LOOM_E_CONFIG,
                         "[cluster] enabled = true needs [server] persistence_enabled = true: a "
                         "node that forgets with a restart what it has acknowledged would let the "
                         "cluster lose writes");
    if (check_logged_plugins(error) != 0) return LOOM_E_CONFIG;
    if (own->heartbeat_ms > own->election_timeout_ms / 2)
        return error_set(error, LOOM_E_CONFIG,
                         "[cluster] heartbeat = %s is more than half of election_timeout = %s: one "
                         "that comes late would be an election",
                         config_find(config, "cluster.heartbeat")->text,
                         config_find(config, "cluster.election_timeout")->text);
    if (port == 0)
        return error_set(error, LOOM_E_CONFIG,
                         "[cluster] port = 0 would be [server] port = %u and 10000, which is no "
                         "port: set [cluster] port",
                         config->server.port);
    if (port == config_second_port(config))
        return error_set(error, LOOM_E_CONFIG,
                         "[cluster] port and [tls] port are both %u: change one", port);
    if (port == config->server.port || (health != NULL && port == health->value.as.whole))
        return error_set(error, LOOM_E_CONFIG,
                         "[cluster] port and [%s] port are both %u: change one",
                         port == config->server.port ? "server" : "health", port);
    return 0;
}

bool config_cluster_is_open(const struct config *config)
{
    return *cluster_config(config)->secret == '\0' &&
           tls_configured_mode(config, "tls.peers") != TLS_ON &&
           config_is_remote(config_cluster_bind(config));
}

/* warn_cluster() warns about settings that are valid but probably unintended. */
static void warn_cluster(struct config *config)
{
    const struct cluster_config *own = cluster_config(config);

    if (!own->enabled) return;
    if (own->replicas % 2 == 0)
        config_warn(config,
                    "[cluster] replicas = %u: an even number survives no more failures than %u",
                    own->replicas, own->replicas - 1);
    if (own->expect < own->replicas)
        config_warn(config,
                    "[cluster] expect = %u is less than replicas = %u: each group begins with %u "
                    "copies, and gets more as nodes join",
                    own->expect, own->replicas, own->expect);
    if (own->expect % 2 == 0)
        config_warn(config,
                    "[cluster] expect = %u: a cluster that begins with an even number of nodes "
                    "survives no more failures than with %u",
                    own->expect, own->expect - 1);
    if (config_cluster_is_open(config))
        config_warn(config,
                    "[cluster] secret is empty and bind = %.100s: whoever reaches port %u can join "
                    "the cluster, and read and write without a password; set one unless that "
                    "network is trusted",
                    config_cluster_bind(config), config_cluster_port(config));
}

static int verify_bind_or_none(const struct option_value *value, struct error *error)
{
    return *value->as.text == '\0' ? 0 : config_verify_bind(value, error);
}

static int verify_host(const struct option_value *value, struct error *error)
{
    if (value->as.text[strspn(value->as.text, CONFIG_ID_LETTERS ":")] == '\0') return 0;
    return error_set(error, LOOM_E_CONFIG, "expected one name or address, without a port");
}

static const char *const routing_choices[] = {"forward", "redirect", NULL};

#define CONFIG_VALUES struct cluster_config
/* clang-format off */
static const struct config_row rows[] = {
    CONFIG_ROW("cluster", "enabled", BOOL, enabled, "false", 0, 0,
        "Whether this node is one of several; needs [server] persistence_enabled.",
        .redis = "cluster-enabled", .get = config_get_plain),
    CONFIG_ROW("cluster", "expect", U32, expect, "3", 1, 64,
        "Nodes that must have found each other before a new cluster begins."),
    CONFIG_ROW("cluster", "replicas", U32, replicas, "3", 1, 7,
        "Nodes that have a copy of each group; an odd number."),
    CONFIG_ROW("cluster", "port", U32, port, "0", 0, 65535,
        "TCP port for the other nodes; 0: 10000 more than [server] port, where they expect it."),
    CONFIG_ROW("cluster", "bind", STR, bind, "", 0, 1024,
        "Addresses of that port, as in [server] bind; empty: the same ones.",
        .verify = verify_bind_or_none, .accepts = "nothing, or as [server] bind"),
    CONFIG_ROW("cluster", "host", STR, host, "", 0, 127,
        "Name or address at which the others reach this node; empty: what discovery says of its "
        "node.id, else the host name.",
        .verify = verify_host, .accepts = "a name or an address"),
    CONFIG_ROW("cluster", "routing", CHOICE, routing, "forward", 0, 0,
        "What becomes of a command whose data are elsewhere: forward it, or redirect the client "
        "(MOVED).",
        .option.choices = routing_choices),
    CONFIG_ROW("cluster", "election_timeout", MS, election_timeout_ms, "300ms", 50, MINUTE_MS,
        "How long a group hears nothing from its leader before it elects another; the same on "
        "every node."),
    CONFIG_ROW("cluster", "heartbeat", MS, heartbeat_ms, "100ms", 10, MINUTE_MS,
        "How often a leader is heard; at most half of election_timeout."),
    CONFIG_ROW("cluster", "wait", MS, wait_ms, "3s", 0, 10 * MINUTE_MS,
        "How long a command waits for a leader before it is answered CLUSTERDOWN."),
    CONFIG_ROW("cluster", "max_staleness", MS, max_staleness_ms, "10s", 0, DAY_MS,
        "How old the data may be that a connection reads after READONLY."),
    CONFIG_ROW("cluster", "replace_after", MS, replace_after_ms, "0", 0, 30 * DAY_MS,
        "Replace a member that has been unreachable for this long; 0: never by itself."),
    CONFIG_ROW("cluster", "scrub_interval", MS, scrub_interval_ms, "10min", 0, 30 * DAY_MS,
        "Compare all data among the members once in this time; 0: only when asked."),
    CONFIG_ROW("cluster", "transfer_rate", SIZE, transfer_rate_bytes, "64MiB", 0, 1024 * TIB_BYTES,
        "Bytes a second of snapshots that are sent to other nodes; 0: no limit.",
        .verify = durable_verify_rate, .accepts = DURABLE_ACCEPTS_RATE),
    CONFIG_ROW("cluster", "lease", BOOL, lease, "false", 0, 0,
        "Let leaders read without asking the others, trusting that clocks run at one speed."),
    CONFIG_ROW("cluster", "sentinel_name", STR, sentinel_name, "mymaster", 1, 127,
        "The master's name for clients that are configured for Sentinel; on a single node too."),
    CONFIG_ROW("cluster", "secret", STR, secret, "", 0, 512,
        "What every node of the cluster must know to be let in; empty: anybody is. "
        "secret_file names a file with it.",
        .secret = true),
    {0},
};
/* clang-format on */

const struct config_table cluster_options = {.rows = rows,
                                             .values_bytes = sizeof(struct cluster_config),
                                             .prepare = imply_cluster,
                                             .check = check_cluster,
                                             .warn = warn_cluster};
