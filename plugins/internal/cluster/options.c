/* This file defines and validates the [cluster] settings, and derives defaults from
 * LOOMCACHE_NODES. */
#include "plugins/internal/cluster/options.h"

#include <string.h>
#include <strings.h>

#include "core/plugin/bundled.h"
#include "core/server/server.h"
#include "plugins/internal/cluster/clustering.h"
#include "plugins/internal/cluster/forwarding/reach.h"
#include "plugins/internal/cluster/settings/settings.h"
#include "plugins/internal/tls/api.h"
#include "plugins/internal/wal/options.h"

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

/* imply_cache_mode() changes the defaults that do not suit cache mode. Each partition is a group
 * there, and more groups spread the keys more evenly. */
static int imply_cache_mode(struct config *config, struct error *error)
{
    static const char *const implied[][2] = {{"cluster.enabled", "true"},
                                             {"server.persistence_enabled", "false"},
                                             {"cluster.replicas", "1"},
                                             {"cluster.exec_by_group", "true"},
                                             {"storage.partitions", "64"}};
    const struct ini_entry *mode = ini_find(config_sources(config), "cluster", "mode");
    int rc = 0;

    if (mode == NULL || strcasecmp(mode->value, "cache") != 0) return 0;
    for (size_t i = 0; i < sizeof implied / sizeof *implied && rc == 0; i++)
        rc = config_imply(config, implied[i][0], implied[i][1], "[cluster] mode = cache", error);
    return rc;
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
    return rc != 0 ? rc : imply_cache_mode(config, error);
}

static int check_sentinel_port(const struct config *config, struct error *error)
{
    static const char *const others[] = {"server.port", "tls.port", "health.port"};
    const struct cluster_config *own = cluster_config(config);
    const char *conflict = NULL;

    if (own->sentinel_port == 0) return 0;
    if (!config->server.enabled || config_client_port(config) == 0)
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid configuration: [cluster] sentinel_port is set, but the node has "
            "no client port to advertise. Open [server] port, or remove sentinel_port");
    if (own->enabled && own->sentinel_port == config_cluster_port(config))
        conflict = "cluster.port";
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        const struct config_key *key = config_find(config, others[i]);

        if (key != NULL && key->value.as.integer == own->sentinel_port) conflict = others[i];
    }
    if (conflict == NULL) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "port conflict: cluster.sentinel_port and %s are both %u. Change one of them",
                     conflict, own->sentinel_port);
}

static int check_required_plugins(struct error *error)
{
    BUNDLED_EACH (entry)
        if ((entry->flags & BUNDLED_CLUSTER_REQUIRED) && bundled_is_left_out(entry))
            return error_set(error, LOOM_E_CONFIG,
                             "invalid configuration: [cluster] enabled = true needs the bundled "
                             "plugin %s (%s), because every member must deliver all notifications. "
                             "Remove %s from [plugins] disable",
                             entry->name, entry->file, entry->name);
    return 0;
}

/* find_policy_none() looks at the policy of the node and at those of the databases. */
static const struct config_key *find_policy_none(const struct config *config)
{
    const struct config_key *key;

    for (size_t i = 0; (key = config_key_at(config, i)) != NULL; i++)
        if (key->def.can_evict && strcmp(config_policy_plugin(key->text), "none") == 0) break;
    return key;
}

/* check_cache_mode() refuses the settings that expect a key to stay. */
static int check_cache_mode(const struct config *config, struct error *error)
{
    const struct config_key *lossless = find_policy_none(config);
    const char *conflict = NULL;
    char policy[128];

    snprintf(policy, sizeof policy, "[%s] policy = none, because any key may be lost at any time",
             lossless != NULL ? lossless->def.section : "");
    if (config->server.persistence_enabled)
        conflict = "[server] persistence_enabled = true, because it keeps keys in memory only";
    else if (lossless != NULL) conflict = policy;
    else if (cluster_config(config)->role == CONFIG_ROLE_READER)
        conflict = "[node] role = reader, because it has no replicas";
    else if (cluster_config(config)->replicas != 1)
        conflict = "more than one of [cluster] replicas, because it keeps one copy of each key";
    else if (config_is_derived(config_find(config, "storage.partitions")))
        conflict = "[storage] partitions = auto, because all nodes need the same number";
    if (conflict == NULL) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "invalid configuration: [cluster] mode = cache cannot be used with %s. Remove "
                     "that setting, or set mode = replicated",
                     conflict);
}

static int check_cluster(const struct config *config, struct error *error)
{
    const struct cluster_config *own = cluster_config(config);
    const struct config_key *health = config_find(config, "health.port");
    uint32_t port = config_cluster_port(config);

    if (!own->enabled && own->n_listed > 0) {
        error_set(error, LOOM_E_CONFIG,
                  "invalid configuration: " NODES " lists cluster members, but cluster mode "
                  "is disabled. Enable the cluster, or unset the variable");
        return config_wrap_error(config, "cluster.enabled", LOOM_E_CONFIG, error);
    }
    if (check_sentinel_port(config, error) != 0) return LOOM_E_CONFIG;
    if (!own->enabled) return 0;
    if (config_is_cache(config) && check_cache_mode(config, error) != 0) return LOOM_E_CONFIG;
    if (!config->server.persistence_enabled && !config_is_cache(config))
        return error_set(
            error, LOOM_E_CONFIG,
            "invalid configuration: [cluster] enabled = true needs [server] persistence_enabled = "
            "true. Without persistence, a node would lose acknowledged writes when it restarts. "
            "For a cache without disks, set [cluster] mode = cache");
    if (*own->secret == '\0' && *own->second_secret != '\0')
        return error_set(error, LOOM_E_CONFIG,
                         "invalid configuration: [cluster] second_secret is set, but secret is "
                         "empty. Set secret");
    if (check_required_plugins(error) != 0) return LOOM_E_CONFIG;
    if (own->heartbeat_ms > own->election_timeout_ms / 2)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid configuration: [cluster] heartbeat = %s is more than half of "
                         "election_timeout = %s, so one late heartbeat would start an election",
                         config_find(config, "cluster.heartbeat")->text,
                         config_find(config, "cluster.election_timeout")->text);
    if (port == 0)
        return error_set(error, LOOM_E_CONFIG,
                         "invalid configuration: the default peer port, [server] port = %u plus "
                         "10000, is not a valid port. Set [cluster] port",
                         config->server.port);
    if (port == config_second_port(config))
        return error_set(
            error, LOOM_E_CONFIG,
            "port conflict: [cluster] port and [tls] port are both %u. Change one of them", port);
    if (port == config->server.port || (health != NULL && port == health->value.as.integer))
        return error_set(
            error, LOOM_E_CONFIG,
            "port conflict: [cluster] port and [%s] port are both %u. Change one of them",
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
    if (own->replicas % 2 == 0 && !config_is_cache(config))
        config_warn(config,
                    "[cluster] replicas = %u is even, so a group cannot tolerate more failures "
                    "than with %u replicas",
                    own->replicas, own->replicas - 1);
    if (own->expect < own->replicas && !config_is_cache(config))
        config_warn(config,
                    "[cluster] expect = %u is less than replicas = %u: each group starts with only "
                    "%u replicas and gets more as nodes join",
                    own->expect, own->replicas, own->expect);
    if (own->expect % 2 == 0)
        config_warn(config,
                    "[cluster] expect = %u is even, so the new cluster cannot tolerate more "
                    "failures than with %u nodes",
                    own->expect, own->expect - 1);
    if (config_cluster_is_open(config))
        config_warn(config,
                    "unprotected peer port: [cluster] secret is empty and bind = %.100s. Anyone "
                    "who can reach port %u can join the cluster, and read and write without a "
                    "password. Set a secret unless the network is trusted",
                    config_cluster_bind(config), config_cluster_port(config));
}

static bool is_only_for_raft(const char *name)
{
    static const char *const names[] = {"cluster.lease", "cluster.max_staleness",
                                        "cluster.replace_after", "cluster.scrub_interval",
                                        "cluster.transfer_rate"};

    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        if (strcmp(names[i], name) == 0) return true;
    return false;
}

static const char *cluster_why_unused(const struct config *config, const struct config_key *key)
{
    if (strcmp(key->name, "cluster.cache_lease") == 0 && !config_is_cache(config))
        return "[cluster] mode is not cache";
    if (is_only_for_raft(key->name) && config_is_cache(config)) return "[cluster] mode is cache";
    if (strcmp(key->name, "cluster.client_view") == 0 &&
        cluster_config(config)->routing == CONFIG_ROUTING_REDIRECT)
        return "[cluster] routing is redirect";
    if (cluster_config(config)->enabled || strcmp(key->name, "cluster.sentinel_name") == 0 ||
        strcmp(key->name, "cluster.sentinel_port") == 0 || strcmp(key->name, "node.zone") == 0)
        return NULL;
    return "[cluster] enabled is false";
}

static int verify_bind_or_none(const struct option_value *value, struct error *error)
{
    return *value->as.text == '\0' ? 0 : config_verify_bind(value, error);
}

static int verify_host(const struct option_value *value, struct error *error)
{
    if (value->as.text[strspn(value->as.text, CONFIG_ID_LETTERS ":")] == '\0') return 0;
    return error_set(error, LOOM_E_CONFIG, "expected one host name or IP address, without a port");
}

static int apply_exec_by_group(struct server *server, struct error *error)
{
    (void)error;
    if (server->cluster != NULL)
        cluster_set_exec_by_group(server->cluster, cluster_config(server->config)->exec_by_group);
    return 0;
}

static int apply_secrets(struct server *server, struct error *error)
{
    const struct config *config = server->config;
    const struct cluster_config *own = cluster_config(config);

    if (server->cluster == NULL) return 0;
    if (config_find(config, "cluster.secret")->origin == CONFIG_FROM_CLIENT ||
        config_find(config, "cluster.second_secret")->origin == CONFIG_FROM_CLIENT)
        return error_set(error, LOOM_E_CONFIG,
                         "each node reads the cluster secret from its own configuration. Change it "
                         "there, and send SIGHUP");
    if (cluster_set_secrets(server->cluster, own->secret, own->second_secret)) return 0;
    return error_set(error, LOOM_E_CONFIG,
                     "a reload can replace the secret, but cannot add or remove it. Restart all "
                     "nodes");
}

static int can_apply_replicas(struct server *server, struct error *error)
{
    return cluster_check_replicas(server->cluster, cluster_config(server->config)->replicas, error);
}

#define ACCEPTS_LABEL "up to 63 letters, digits, dots, dashes and underscores"
static const char *const role_choices[] = {"voter", "reader", NULL};
static const char *const mode_choices[] = {"replicated", "cache", NULL};
static const char *const routing_choices[] = {"forward", "redirect", NULL};
static const char *const view_choices[] = {"auto", "standalone", "raft", NULL};

/* No node follows a primary in the way of Redis, not even a read replica. */
static void get_no_primary(const struct config *config, const struct config_key *key, char *ret)
{
    (void)config, (void)key;
    *ret = '\0';
}

#define CONFIG_VALUES struct cluster_config
/* clang-format off */
static const struct config_def definitions[] = {
    CONFIG_DEF("node", "zone", STR, zone, "", 0, 63,
        "The availability zone of this node. With three or more zones, the voters of each Raft "
        "group are spread over them. HELLO and INFO report it as availability_zone. If it is "
        "empty, the discovery plugin may supply it.",
        .verify = config_verify_id, .accepts = ACCEPTS_LABEL),
    CONFIG_DEF("node", "machine", STR, machine, "", 0, 63,
        "The machine on which this node runs. With fewer than three zones, the voters of each "
        "Raft group are spread over the machines. If it is empty, the discovery plugin may "
        "supply it.",
        .verify = config_verify_id, .accepts = ACCEPTS_LABEL),
    CONFIG_DEF("node", "role", CHOICE, role, "voter", 0, 0,
        "In a cluster, a reader is a read replica: it holds a copy of all keys and serves reads, "
        "but never votes or leads.",
        .option.choices = role_choices, .redis = "replicaof", .redis_old_name = "slaveof",
        .get = get_no_primary),

    CONFIG_DEF("cluster", "enabled", BOOL, enabled, "false", 0, 0,
        "Runs this node as a member of a cluster. This requires [server] persistence_enabled, "
        "except in cache mode.",
        .redis = "cluster-enabled", .get = config_get_plain),
    CONFIG_DEF("cluster", "mode", CHOICE, mode, "replicated", 0, 0,
        "replicated keeps every write on the disks of several nodes. cache keeps one copy of each "
        "key in memory, and loses the keys of a node that fails. Use the same value on every node.",
        .option.choices = mode_choices),
    CONFIG_DEF("cluster", "cache_lease", MS, cache_lease_ms, "1500ms", 400, 10 * MINUTE_MS,
        "In cache mode, a node serves its keys for this long without contact to a majority. "
        "Other nodes take over after 1.25 times this long. Use the same value on every node."),
    CONFIG_DEF("cluster", "expect", U32, expect, "3", 1, 128,
        "This many nodes must be connected to each other before a new cluster is bootstrapped."),
    CONFIG_DEF("cluster", "replicas", U32, replicas, "3", 1, 7,
        "Each Raft group is replicated on this many nodes. Use an odd number.",
        .apply = config_read_on_use, .can_apply = can_apply_replicas, .scope = CONFIG_CLUSTER_WIDE),
    CONFIG_DEF("cluster", "port", U32, port, "0", 0, 65535,
        "Other nodes connect to this TCP port. 0 means [server] port plus 10000, which is the "
        "port that other nodes try by default."),
    CONFIG_DEF("cluster", "bind", STR, bind, "", 0, 1024,
        "The peer port listens on these addresses, written as in [server] bind. Empty means the "
        "same addresses as [server] bind.",
        .verify = verify_bind_or_none, .accepts = "empty, or addresses as in [server] bind"),
    CONFIG_DEF("cluster", "host", STR, host, "", 0, CLUSTER_HOST_BYTES - 1,
        "Other nodes reach this node at this host name or address. Empty means the host that "
        "discovery lists for node.id, or else the host name of the machine.",
        .verify = verify_host, .accepts = "a host name or an IP address"),
    CONFIG_DEF("cluster", "routing", CHOICE, routing, "forward", 0, 0,
        "Selects how a command for a key on another node is handled: forward sends it to that "
        "node, and redirect replies with MOVED.",
        .option.choices = routing_choices, .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("cluster", "client_view", CHOICE, client_view, "auto", 0, 0,
        "Selects the mode and the role in INFO and HELLO. With auto, every node is a master, and "
        "the mode is standalone unless the cluster is sharded. With standalone, a sharded cluster "
        "also has that mode. raft is like auto, but a node that leads no group is a replica. Use "
        "raft for clients that are given the address of every node.",
        .option.choices = view_choices, .apply = client_view_apply, .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("cluster", "exec_by_group", BOOL, exec_by_group, "false", 0, 0,
        "Divides a transaction or a blocking pop whose keys are in several Raft groups among these "
        "groups, instead of refusing it with CROSSSLOT. It is then atomic only within each group. "
        "The default is true in cache mode.",
        .apply = apply_exec_by_group, .scope = CONFIG_CLUSTER_WIDE),
    CONFIG_DEF("cluster", "election_timeout", MS, election_timeout_ms, "300ms", 50, MINUTE_MS,
        "A follower starts an election after this long without a message from its leader. Use "
        "the same value on every node.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("cluster", "heartbeat", MS, heartbeat_ms, "100ms", 10, MINUTE_MS,
        "A leader sends heartbeats at this interval. It must be at most half of election_timeout.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("cluster", "wait", MS, wait_ms, "3s", 0, 10 * MINUTE_MS,
        "A command waits this long for a leader before it fails with CLUSTERDOWN. 0 means that "
        "it does not wait."),
    CONFIG_DEF("cluster", "max_staleness", MS, max_staleness_ms, "10s", 0, DAY_MS,
        "After READONLY, a follower serves reads only if its data is at most this old."),
    CONFIG_DEF("cluster", "replace_after", MS, replace_after_ms, "0", 0, 30 * DAY_MS,
        "A member that is unreachable for this long is removed, and its groups move to other "
        "nodes. 0 disables this.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("cluster", "leave_timeout", MS, leave_timeout_ms, "4min", 0, DAY_MS,
        "If discovery reports that a stopping node has been scaled away, the node waits this long "
        "for its groups to move to other nodes. Another stopping node waits as long for a group "
        "to reach three voters. 0 disables both, and the removal of such nodes."),
    CONFIG_DEF("cluster", "auto_rejoin", BOOL, auto_rejoin, "false", 0, 0,
        "If a starting node learns that it was removed, or that its data directory is an old copy, "
        "it sets its data aside and joins as a new node."),
    CONFIG_DEF("cluster", "scrub_interval", MS, scrub_interval_ms, "10min", 0, 30 * DAY_MS,
        "The members compare all their data (a scrub) once in this interval. 0 means only on "
        "request."),
    CONFIG_DEF("cluster", "transfer_rate", SIZE, transfer_rate_bytes, "64MiB", 0, 1024 * TIB_BYTES,
        "Snapshots are sent to other nodes at no more than this many bytes per second. 0 means "
        "no limit.",
        .verify = wal_verify_rate, .accepts = WAL_ACCEPTS_RATE),
    CONFIG_DEF("cluster", "lease", BOOL, lease, "false", 0, 0,
        "Lets a leader serve reads without contacting a majority. This is safe only if the "
        "clocks of all nodes run at the same rate.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("cluster", "sentinel_name", STR, sentinel_name, "mymaster", 1, 127,
        "Clients that are configured for Redis Sentinel use this master name. It also applies "
        "to a standalone node.",
        .scope = CONFIG_LOCAL_ALIKE),
    CONFIG_DEF("cluster", "sentinel_port", U32, sentinel_port, "0", 0, 65535,
        "An additional client port on which INFO, HELLO and ROLE describe a Redis Sentinel, as "
        "StackExchange.Redis requires. It has the addresses, users and TLS mode of the client "
        "port. 0 disables it. It also applies to a standalone node."),
    CONFIG_DEF("cluster", "secret", STR, secret, "", 0, 512,
        "Nodes must prove that they have this shared secret before they can connect. Empty "
        "means that any node can join. Use secret_file to read it from a file. SIGHUP "
        "can replace a secret, but CONFIG SET cannot.",
        .secret = true, .apply = apply_secrets, .always_applied = true, .with_section = true),
    CONFIG_DEF("cluster", "second_secret", STR, second_secret, "", 0, 512,
        "Another secret, for use while cluster.secret is being replaced. Two nodes connect if "
        "they have one secret in common. Use second_secret_file to read it from a file.",
        .secret = true, .apply = apply_secrets, .always_applied = true, .with_section = true),
    {0},
};
/* clang-format on */

static void cluster_loaded(struct config *config)
{
    config_add_port(config, config_find(config, "cluster.sentinel_port"));
    if (cluster_config(config)->enabled)
        config->node.mode = config_is_cache(config) ? NODE_CACHE : NODE_REPLICATED;
}

const struct config_table cluster_options = {.defs = definitions,
                                             .values_bytes = sizeof(struct cluster_config),
                                             .prepare = imply_cluster,
                                             .loaded = cluster_loaded,
                                             .check = check_cluster,
                                             .reloaded = settings_reloaded,
                                             .warn = warn_cluster,
                                             .why_unused = cluster_why_unused};
